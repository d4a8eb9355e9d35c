package cmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"ebb/internal/failure"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/session"
	"ebb/internal/ui"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// offer is what a verb offers at a terminal when -N names no node.
type offer struct {
	question string
	// eligible reports whether the verb may be meant for a store; now is PD's clock.
	eligible func(s *cluster.Store, now time.Time) bool
	// none says that no store is eligible, and ends the verb with kind.
	none string
	hint string
	kind failure.Kind
}

var (
	chooseLeaving = &offer{
		question: "Which stores do you want to scale in?",
		eligible: func(s *cluster.Store, _ time.Time) bool { return s.State == cluster.Up },
		none:     "no store is Up",
		hint:     "see ebb display",
		kind:     failure.Refused,
	}
	chooseReturning = &offer{
		question: "Which stores do you want to set Up again?",
		eligible: func(s *cluster.Store, _ time.Time) bool {
			return s.State == cluster.Offline && !s.PhysicallyDestroyed
		},
		none: "nothing to cancel: no store is Offline",
		kind: failure.None,
	}
)

// chooseSilent offers the stores that send no heartbeats, to a verb that only such are meant for.
func chooseSilent(verb string) *offer {
	return &offer{
		question: "Which stores do you want to " + verb + "?",
		eligible: (*cluster.Store).Silent,
		none:     "nothing to " + verb + ": every store sends heartbeats, or has never sent one",
		hint:     "take running stores offline with ebb scale-in",
		kind:     failure.Refused,
	}
}

// choose lets the operator choose among nodes, and reads the cluster once more: an operator
// takes time, and the plan is to be made of what is so now.
func choose(
	ctx context.Context, env *Env, t *session.Session, question string, nodes []topology.Node,
) (names []string, err error) {
	chosen := []int{0}
	if len(nodes) > 1 {
		chosen, err = env.Prompter.Choose(ctx, question, nodeOptions(nodes, t.Snap))
	}

	switch {
	case errors.Is(err, ui.ErrInterrupted), ctx.Err() != nil:
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("ask which nodes are meant: %w", err)
	case len(chosen) == 0:
		return nil, failure.WithHint(failure.ErrDeclined, "no line was marked: the space bar marks one")
	}

	var shown []string
	for _, i := range chosen {
		names = append(names, nodes[i].Store.ID.String()) // never ambiguous, which an address may be
		shown = append(shown, nodes[i].Name())
	}

	env.chosen = strings.Join(names, ",") // what has an address can change
	fmt.Fprintf(env.Streams.Err, "chosen: -N %s\n", ui.Clean(strings.Join(shown, ",")))

	return names, t.Refresh(ctx)
}

// nothing ends a verb that has no store to offer.
func (c *offer) nothing(env *Env) error {
	if c.kind == failure.None {
		fmt.Fprintln(env.Streams.Err, c.none)
		return failure.None.New(c.none, "")
	}

	return c.kind.New(c.none, c.hint)
}

// nodeOptions describes nodes that have a store on one line each. Empty columns are left out.
func nodeOptions(nodes []topology.Node, snap *cluster.Snapshot) []string {
	cell := func(text string) ui.Cell { return ui.Text("", 0, text).Optional() }

	rows := lists.Map(nodes, func(n topology.Node) []ui.Cell {
		s, silent := n.Store, ""
		if age, _ := s.HeartbeatAge(snap.ReadAt); s.Silent(snap.ReadAt) {
			silent = "silent for " + humanize.Age(age)
		}

		return lists.Map([]string{
			n.Name(), "store " + s.ID.String(), snap.Zone(s), s.StateName,
			humanize.Counted(s.RegionCount, "Region"), humanize.FormatMiB(s.RegionSizeMiB), silent,
		}, cell)
	})

	return ui.TableLines(rows, 0, false)
}
