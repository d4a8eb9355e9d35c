package cmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/cli/ui"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// storePicker describes the list that a command shows on a terminal if -N is missing.
type storePicker struct {
	question string
	// isEligible reports whether the store belongs in the list. now is PD's time.
	isEligible func(s *cluster.Store, now time.Time) bool
	// emptyMessage, emptyHint and emptyKind form the error for an empty list. The command of emptyAction ends
	// the hint.
	emptyMessage string
	emptyHint    string
	emptyAction  advice.Action
	emptyKind    failure.Kind
}

var (
	scaleInPicker = &storePicker{
		question:     "Which stores do you want to scale in?",
		isEligible:   func(s *cluster.Store, _ time.Time) bool { return s.State == cluster.Up },
		emptyMessage: "no store is Up",
		emptyHint:    "see",
		emptyAction:  advice.Display,
		emptyKind:    failure.Refused,
	}
	cancelPicker = &storePicker{
		question: "Which stores do you want to set Up again?",
		isEligible: func(s *cluster.Store, _ time.Time) bool {
			return s.State == cluster.Offline && !s.PhysicallyDestroyed
		},
		emptyMessage: "nothing to cancel: no store is Offline",
		emptyKind:    failure.None,
	}
)

// newSilentStorePicker returns a picker for the stores that send no heartbeats. verb appears in its
// messages.
func newSilentStorePicker(verb string) *storePicker {
	return &storePicker{
		question:     "Which stores do you want to " + verb + "?",
		isEligible:   (*cluster.Store).Silent,
		emptyMessage: "nothing to " + verb + ": no store has stopped sending heartbeats",
		emptyHint:    "take running stores offline with",
		emptyAction:  advice.ScaleIn,
		emptyKind:    failure.Refused,
	}
}

// pickNodes prompts for a selection of nodes and returns their store IDs. It refreshes the session
// afterwards, because the prompt can stay open for a long time.
func pickNodes(
	ctx context.Context, env *Env, r *reconcile.Reconciler, question string, nodes []topology.Node,
) (names []string, err error) {
	chosen := []int{0}
	if len(nodes) > 1 {
		chosen, err = env.Prompter.Choose(ctx, question, formatNodeOptions(nodes, r.Session().Snap))
	}

	switch {
	case errors.Is(err, ui.ErrInterrupted), ctx.Err() != nil:
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("prompt for nodes: %w", err)
	case len(chosen) == 0:
		return nil, failure.WithHint(failure.ErrDeclined, "nothing was selected; press Space to select a line")
	}

	var shown []string
	for _, i := range chosen {
		names = append(names, nodes[i].Store.ID.String()) // unlike an address, an ID is never ambiguous
		shown = append(shown, nodes[i].Name())
	}

	env.chosenStores = strings.Join(names, ",") // IDs, because an address can be reused
	fmt.Fprintf(env.Streams.Err, "selected: -N %s\n", ui.Clean(strings.Join(shown, ",")))

	return names, r.Refresh(ctx)
}

// emptyError returns the result of a command that has no eligible store.
func (c *storePicker) emptyError(env *Env, sess *session.Session) error {
	if c.emptyKind == failure.None {
		fmt.Fprintln(env.Streams.Err, c.emptyMessage)
		return failure.None.New(c.emptyMessage, "")
	}

	return c.emptyKind.New(c.emptyMessage, "%s %v", c.emptyHint, c.emptyAction.On(sess.ClusterArgs))
}

// formatNodeOptions returns one aligned line per node, omitting empty columns. Every node must have a
// store.
func formatNodeOptions(nodes []topology.Node, snap *cluster.Snapshot) []string {
	cell := func(text string) ui.Cell { return ui.Text("", 0, text).Optional() }

	rows := lists.Map(nodes, func(n topology.Node) []ui.Cell {
		s, silent := n.Store, ""
		if age, _ := s.HeartbeatAge(snap.ReadAt); s.Silent(snap.ReadAt) {
			silent = "no heartbeat for " + humanize.Age(age)
		}

		return lists.Map([]string{
			n.Name(), "store " + s.ID.String(), snap.Zone(s), s.StateName,
			humanize.CountWithNoun(s.RegionCount, "Region"), humanize.FormatMiB(s.RegionSizeMiB), silent,
		}, cell)
	})

	return ui.TableLines(rows, 0, false)
}
