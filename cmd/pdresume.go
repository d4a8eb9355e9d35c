package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/metadata"
	"ebb/internal/ui"
	"ebb/operators"
	"ebb/pdclient"
)

type pdResumeOptions struct {
	changeOptions
	wait  time.Duration
	risks []string
}

const (
	verbPDResume      = "pd resume"
	riskMissingStores = "missing-stores"
)

func newPDResumeCommand(env *Env) *cobra.Command {
	var opts pdResumeOptions
	c := &cobra.Command{
		Use:   "resume [CLUSTER]",
		Short: "Let PD schedule again after a restore",
		Long: `After ebb pd restore PD neither moves nor removes anything. This command waits until all
stores send heartbeats and PD knows all Regions, and then sets the limits of scheduling as
they were. Stores that were being scaled in are Up until then, and set Offline again.

PD does not know a store that joined after the backup, and would replace its peers.
Restart that store first: it then registers with PD again.` +
			exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage, ExitCannotTell, ExitDeclined, ExitPartly,
				ExitUnreachable, ExitLocked, ExitInterrupted),
		Example: `  ebb pd resume prod
  ebb pd resume -t topology.yaml --yes`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			if err := opts.checkConfirmable(env); err != nil {
				return err
			}

			return runPDResume(c.Context(), env, &opts, args)
		},
	}

	opts.registerCluster(c)
	opts.registerConfirm(c)
	c.Flags().DurationVar(&opts.wait, "wait-stores", 3*time.Minute, "longest wait for the stores")
	registerRisks(c, &opts.risks)

	return c
}

// pdResumeDocument is printed by ebb pd resume.
type pdResumeDocument struct {
	envelope
	// Settings are set again; empty when PD schedules already.
	Settings map[string]any `json:"settings"`
	// Leaving are stores that were leaving when PD was lost. They are set Offline again.
	Leaving []uint64 `json:"leaving"`
	// Missing says what is not back yet.
	Missing []string `json:"missing"`
	Regions int      `json:"regions"`
}

func runPDResume(ctx context.Context, env *Env, opts *pdResumeOptions, args []string) error {
	r := newReporter(env, &opts.outputOptions)
	t, err := opts.open(env, args)
	if err != nil {
		return err
	}

	if err := awaitPD(ctx, env, r, t, opts.wait); err != nil {
		return err
	}

	settings, err := t.pd.Keys().Value(ctx, metadata.SchedulingKey)
	if err != nil {
		return err
	}

	doc := pdResumeDocument{envelope: head("pd-resume")}
	if settings == nil {
		r.line("PD is not held back by a restore: nothing to do")
		return opts.printJSON(ctx, env, doc)
	}

	snap, err := awaitStores(ctx, env, r, t, opts.wait, &doc)
	if err != nil {
		return err
	}

	schedule, err := t.pd.ScheduleConfig(ctx)
	if err != nil {
		return err
	}

	held, err := metadata.ReadHeld(settings, schedule.HaltScheduling)
	if err != nil {
		return err
	}

	doc.Settings, doc.Leaving = held.Settings, held.Leaving
	if err := opts.printJSON(ctx, env, doc); err != nil {
		return err
	}

	if err := opts.judge(r, &doc); err != nil {
		return err
	}

	ok, err := opts.ask(ctx, r, func() (bool, error) { return env.Prompter.Confirm(ctx, "Let PD schedule again?") })
	if err != nil || !ok {
		return err
	}

	if err = env.apply(ctx, t, r, planResume(t, snap, &doc), nil); err == nil {
		r.line("PD schedules again.")
	}

	return err
}

// judge says what is missing, and refuses unless that risk was accepted.
func (o *pdResumeOptions) judge(r *reporter, doc *pdResumeDocument) error {
	if len(doc.Missing) == 0 {
		r.line("All stores are back, and PD knows all %d Regions.", doc.Regions)
		return nil
	}

	for _, missing := range doc.Missing {
		r.line("  %s", missing)
	}

	if slices.Contains(o.risks, riskMissingStores) {
		return nil
	}

	return refused(errors.New("stores or Regions are still missing, and PD would replace their replicas"),
		"start the missing stores and run this again; if they are lost for good: --accept-risk "+riskMissingStores)
}

// awaitsResume reports whether PD schedules nothing because it was restored.
func (t *target) awaitsResume(ctx context.Context, snap *cluster.Snapshot) (waits bool) {
	if conf := snap.Schedule; snap.Members != nil && conf != nil &&
		(conf.HaltScheduling || conf.ReplicaScheduleLimit == 0) {
		settings, _ := t.pd.Keys().Value(ctx, metadata.SchedulingKey) // without an answer the advice is the usual one
		waits = settings != nil
	}

	return waits
}

func planResume(t *target, snap *cluster.Snapshot, doc *pdResumeDocument) *change.Plan {
	plan := &change.Plan{Verb: verbPDResume, ClusterID: snap.Members.ClusterID, Unmoved: func(ctx context.Context) error {
		snap, err := t.pd.Snapshot(ctx)
		if err != nil {
			return err
		}

		now, _, err := missing(ctx, t, snap)

		text := func(missing string) string { return strings.TrimLeft(missing, "0123456789") }
		if err == nil && slices.ContainsFunc(now, func(m string) bool {
			return !slices.ContainsFunc(doc.Missing, func(was string) bool { return text(was) == text(m) })
		}) {
			err = &change.MovedError{Verb: verbPDResume, Changes: now}
		}

		return err
	}}

	for _, id := range doc.Leaving {
		plan.Add(change.Step{
			Kind:    decommission.StepDeleteStore,
			StoreID: cluster.StoreID(id),
			Group:   fmt.Sprint("store ", id),
			Text:    fmt.Sprintf("set store %d Offline again", id),
			Do: func(ctx context.Context) (string, error) {
				if len(doc.Missing) > 0 { // PD would make it Tombstone with the Regions that it does not know
					return "", &change.SkipError{Why: fmt.Sprintf("not all Regions are back; later: ebb scale-in %s -N %d",
						t.flags, id)}
				}

				return "", t.pd.DeleteStore(ctx, cluster.StoreID(id))
			},
		})
	}

	plan.Add(change.Step{Kind: "resume", Always: true, Text: "let PD schedule again", Do: func(ctx context.Context) (string, error) {
		if err := t.pd.SetConfig(ctx, doc.Settings); err != nil {
			return "", fmt.Errorf("switch scheduling on: %w", err)
		}

		return "", t.pd.Keys().Write(ctx, metadata.SchedulingKey, nil)
	}})

	return plan
}

func (o *outputOptions) printJSON(ctx context.Context, env *Env, document any) error {
	return o.show(ctx, env, document, func(*ui.Output) error { return nil })
}

// awaitPD waits until PD has a leader. New PDs take some seconds to elect one.
func awaitPD(ctx context.Context, env *Env, r *reporter, t *target, wait time.Duration) error {
	for end := env.Now().Add(wait); ; {
		_, err := t.pd.Leader(ctx)
		if err == nil || errors.Is(err, pdclient.ErrOtherCluster) || !env.Now().Before(end) {
			return err
		}

		r.once("waiting for PD, " + wait.String() + " at most")

		if err := env.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// awaitStores waits until nothing is missing any more, or the time is over.
func awaitStores(
	ctx context.Context, env *Env, r *reporter, t *target, wait time.Duration, doc *pdResumeDocument,
) (*cluster.Snapshot, error) {
	for end := env.Now().Add(wait); ; {
		snap, err := t.pd.Snapshot(ctx)
		if err == nil && snap.Members == nil {
			err = snap.Unread["members"]
		}

		if err == nil {
			doc.Missing, doc.Regions, err = missing(ctx, t, snap)
		}

		if err == nil && len(doc.Missing) == 0 || !env.Now().Before(end) {
			return snap, err // PD itself may have needed the time
		}

		r.once("waiting for the stores, " + wait.String() + " at most")

		if err := env.Sleep(ctx, 2*time.Second); err != nil {
			return nil, err
		}
	}
}

// unheardRegions are led by stores that PD does not know, or have not reported yet.
const unheardRegions = "PD has not received heartbeats of all Regions yet"

// missing lists what PD does not know, or does not hear from, and what to do about it.
func missing(ctx context.Context, t *target, snap *cluster.Snapshot) (list []string, regions int, err error) {
	stats, err := t.pd.RegionStats(ctx)
	if err == nil {
		err = t.pd.RegionGap(ctx)
	}

	if err != nil && !is[*pdclient.RegionGapError](err) {
		return nil, 0, err
	}

	stats = cmp.Or(stats, new(cluster.RegionStats))
	gap := err != nil || stats.Regions == 0

	list = missingStores(t, snap, stats, gap)
	switch leaderless := stats.Regions - stats.Leaders(); {
	case gap:
		list = append(list, unheardRegions)
	case leaderless > 0 && len(list) == 0:
		list = append(list, cluster.Plural(leaderless, "Region")+" without a leader")
	}

	return list, stats.Regions, nil
}

// missingStores lists the stores that are not back. gap: PD lacks Regions, which can have peers on any store.
func missingStores(t *target, snap *cluster.Snapshot, stats *cluster.RegionStats, gap bool) (list []string) {
	silent := cluster.StoresThat(snap.Stores, func(s *cluster.Store) bool {
		joins := s.Unheard() && s.RegionCount == 0
		return s.State != cluster.Tombstone && !s.Live(snap.ReadAt) && !joins
	})

	for _, id := range cluster.StoreIDs(silent) {
		next := "start the process; if the store was removed after the backup, remove it again with ebb force-remove"
		if !gap && stats.PeerCount[id] == 0 { // its Regions have left it after the backup
			next = "no Region has a peer there, so do not start it; remove it with ebb force-remove"
		}

		list = append(list, fmt.Sprintf("no heartbeats from store %d: %s", id, next))
	}

	for _, n := range t.awaitedNodes(snap) {
		list = append(list, fmt.Sprintf("%s is not known to PD: %s", n.Name(), restartOf(&n)))
	}

	var unknown []cluster.StoreID
	for _, g := range operators.GoneStores(stats, snap.Stores) {
		if g.State == operators.StateUnknown {
			unknown = append(unknown, g.ID)
		}
	}

	if len(unknown) > 0 {
		list = append(list, "Regions have peers on store "+cluster.IDList(unknown)+", which PD does not know: restart these stores one by one. "+
			`If one ends with "duplicated store address", PD has an older store at its address: remove that one with ebb force-remove`)
	}

	return list
}
