package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/finding"
	"ebb/internal/metadata"
	"ebb/internal/reconcile"
	"ebb/internal/session"
	"ebb/operators"
	"ebb/pdclient"
)

type pdResumeOptions struct {
	changeOptions
	wait  time.Duration
	risks []string
	// offline are the IDs of dropped stores to set Offline.
	offline []uint
}

const riskMissingStores = "missing-stores"

func newPDResumeCommand(env *Env) *cobra.Command {
	opts := pdResumeOptions{changeOptions: changeOptions{keepsTopology: true, readsItself: true}}

	c := &cobra.Command{
		Use:   "resume [CLUSTER]",
		Short: "Let PD schedule again after a restore",
		Long: `After ebb pd restore PD neither moves nor removes anything. This command waits until all
stores send heartbeats and PD knows all Regions, and then sets the limits of scheduling as
they were. Stores that were being scaled in are Up until then, and set Offline again.

PD does not know a store that joined after the backup, and would replace its peers.
Restart that store first: it then registers with PD again.

PD has a store again that was removed after the backup, and would move Regions onto it.
The command refuses while PD has a store that the topology has dropped. Set such stores
Offline with --offline, or keep them with --accept-risk=dropped-stores.` +
			changingStatus(),
		Example: `  ebb pd resume prod
  ebb pd resume -t topology.yaml --yes`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return opts.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return r.Run(ctx, reconcile.Operation{Propose: opts.resume}, nil)
			})
		},
	}

	opts.registerCluster(c)
	opts.registerConfirm(c)
	registerRisks(c, &opts.risks)
	c.Flags().BoolVarP(&opts.verbose, "verbose", "v", false, "also list the checks that passed")
	c.Flags().DurationVar(&opts.wait, "wait-stores", 3*time.Minute, "longest wait for the stores")
	c.Flags().UintSliceVar(&opts.offline, "offline", nil,
		"set the stores with these `IDS` Offline first; only for stores that the topology has dropped")

	return c
}

// resume waits for PD and the stores, and makes the change that ends a restore.
func (o *pdResumeOptions) resume(ctx context.Context, p *reconcile.Pass) error {
	var plan *change.Plan

	err := o.reporter.await(ctx, "PD and the stores", o.wait, func() (back bool, err error) {
		plan, err = o.plan(ctx, p.Session)

		return err != nil || plan == nil || plan.Findings[0].Result == finding.OK, err
	})
	if err != nil {
		return err
	}

	if plan == nil {
		p.Sayf("PD is not held back by a restore: nothing to do")
		return nil
	}

	confirmation := &reconcile.Confirmation{Plan: plan, Question: "Let PD schedule again?"}
	if err := p.Apply(ctx, &reconcile.Change{Plan: plan, Confirmation: confirmation}); err != nil {
		return err
	}

	p.Sayf("PD schedules again.")

	return nil
}

// await tries again and again until something is there, or the time is over. It returns the error of
// the last try.
func (r *reporter) await(
	ctx context.Context, what string, limit time.Duration, try func() (bool, error),
) error {
	for end := r.env.Now().Add(limit); ; {
		there, err := try()

		lasting := errors.Is(err, pdclient.ErrOtherCluster) || is[*pdclient.GatewayOffError](err) ||
			errors.Is(err, errNotDropped)
		if there && err == nil || lasting || r.env.Now().After(end) {
			return err
		}

		r.once(fmt.Sprintf("waiting for %s, %s at most", what, limit))

		if err := r.env.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// plan returns the steps that end a restore; nil if no restore holds PD back.
func (o *pdResumeOptions) plan(ctx context.Context, t *session.Session) (*change.Plan, error) {
	held, err := t.PD.Keys().Value(ctx, metadata.SchedulingKey)
	if held == nil {
		return nil, err
	}

	snap, err := t.PD.Snapshot(ctx)
	if err != nil {
		return nil, err
	}

	if err := cmp.Or(snap.Unread[cluster.FieldMembers], snap.Unread[cluster.FieldSchedule]); err != nil {
		return nil, err
	}

	t.MatchAddresses(ctx, snap)

	if err := o.checkOffline(t, snap); err != nil {
		return nil, err
	}

	settings, leaving, err := metadata.ReadHeld(held, snap.Schedule.HaltScheduling)
	if err != nil {
		return nil, err
	}

	dropped := slices.DeleteFunc(droppedStores(t, snap), (*cluster.Store).Leaving)

	findings, regionsBack, err := o.storesBack(ctx, t, snap, dropped)
	if err != nil {
		return nil, err
	}

	plan := change.NewPlan("pd resume", snap)
	plan.View.Title = "let PD schedule again"
	plan.Findings = findings
	plan.Unmoved = func(ctx context.Context) error { return o.nothingNew(ctx, t, plan) }

	mustLeave := o.planDropped(plan, t, dropped, leaving, regionsBack)

	for _, id := range leaving {
		if slices.Contains(mustLeave, id) {
			continue
		}

		plan.Add(change.Step{
			Kind:    decommission.StepDeleteStore,
			StoreID: id,
			Group:   id.String(),
			Text:    fmt.Sprintf("set store %d Offline again", id),
			Do: func(ctx context.Context) (string, error) {
				// PD would make it Tombstone with the Regions that it does not know.
				if plan.Findings[0].Result != finding.OK {
					why := fmt.Sprintf("not all Regions are back; later: ebb scale-in %s -N %d",
						t.Flags, id)

					return "", &change.SkipError{Why: why}
				}

				return "", t.PD.DeleteStore(ctx, id)
			},
		})
	}

	plan.Add(change.Step{
		Kind:   "resume",
		Always: len(mustLeave) == 0, // else PD would move Regions onto a store that is still Up
		Text:   "set the limits of scheduling as they were",
		Do:     func(ctx context.Context) (string, error) { return "", t.PD.SetConfig(ctx, settings) },
	})

	// After a failure the note stays, so that the same command goes on.
	plan.Add(change.Step{
		Kind: "end-restore",
		Text: "note that the restore is over",
		Do: func(ctx context.Context) (string, error) {
			return "", t.PD.Keys().Write(ctx, metadata.SchedulingKey, nil)
		},
	})

	return plan, nil
}

// nothingNew is an error if something is missing now that the plan has not shown.
func (o *pdResumeOptions) nothingNew(ctx context.Context, t *session.Session, shown *change.Plan) error {
	now, err := o.plan(ctx, t)
	if err != nil || now == nil {
		return cmp.Or[error](
			err,
			&change.MovedError{Verb: shown.Verb, Changes: []string{"PD schedules"}},
		)
	}

	for _, f := range now.Findings {
		same := func(was finding.Finding) bool { return was.Key().Covers(f.Key()) }

		if f.Result != finding.OK && !slices.ContainsFunc(shown.Findings, same) {
			return &change.MovedError{Verb: shown.Verb, Changes: []string{f.Summary}}
		}
	}

	return nil
}

// storesBack finds what PD does not know or receives no heartbeats from, or else that all is there.
// A dropped store is not waited for unless the operator keeps it. regionsBack reports whether PD knows
// all Regions and their leaders.
func (o *pdResumeOptions) storesBack(
	ctx context.Context, t *session.Session, snap *cluster.Snapshot, dropped []*cluster.Store,
) (found []finding.Finding, regionsBack bool, err error) {
	missing := func(variant, summary string, next advice.Advice, stores ...cluster.StoreID) {
		found = append(found, finding.Finding{
			Name:     riskMissingStores,
			Result:   finding.Problem,
			Summary:  summary,
			Evidence: []string{"PD would replace the replicas that it misses"},
			Next:     next,
			Variant:  variant,
			Concerns: stores,
			Risk:     riskMissingStores,
			Accepted: slices.Contains(o.risks, riskMissingStores),
		})
	}

	stats, err := t.PD.RegionStats(ctx)
	if err = cmp.Or(err, t.PD.RegionGap(ctx)); err != nil && !is[*pdclient.RegionGapError](err) {
		return nil, false, err
	}

	stats = cmp.Or(stats, new(cluster.RegionStats))
	gap := err != nil || stats.Regions == 0 // these Regions can have peers on any store

	for _, s := range snap.Stores {
		if joins := s.Unheard() && s.RegionCount == 0; joins || s.Gone() || s.Live(snap.ReadAt) {
			continue
		}

		kept := slices.Contains(o.risks, riskDroppedStores) && !slices.Contains(o.offlineIDs(), s.ID)
		if !kept && slices.Contains(cluster.StoreIDs(dropped), s.ID) {
			continue
		}

		next := advice.New("start it; if it was removed after the backup, remove it again with %v",
			advice.ForceRemove.On(t.Flags, s.ID))
		if !gap && stats.PeerCount[s.ID] == 0 {
			next = advice.New("no Region has a peer there, so do not start it: %v", advice.ScaleIn.On(t.Flags, s.ID))
		}

		missing("silent", fmt.Sprint("no heartbeats from store ", s.ID), next, s.ID)
	}

	for _, n := range t.UnregisteredNodes(snap) {
		missing("unknown-node:"+n.Name(), n.Name()+" is not known to PD", advice.Text(t.RestartAdvice(&n)))
	}

	for _, g := range operators.GoneStores(stats, snap.Stores) {
		if g.State == operators.StateUnknown {
			missing("unknown-store", fmt.Sprintf("Regions have peers on store %d, which PD does not know", g.ID),
				advice.New(`restart it, one store at a time. If it ends with "duplicated store address", `+
					"PD has an older store at its address: remove that one with %v",
					advice.ForceRemove.On(t.Flags).WithNodes("ID")), g.ID)
		}
	}

	const again = "start the missing stores, and run this again"

	switch {
	case gap:
		missing("unreported-regions", "PD has not received heartbeats of all Regions yet", advice.Text(again))

	case stats.Leaders() < stats.Regions:
		missing("no-leader", "some Regions have no leader", advice.Text(again))

	case len(found) == 0:
		summary := fmt.Sprintf("all stores are back, and PD knows all %d Regions", stats.Regions)
		found = append(found, finding.Finding{
			Name:    "stores-back",
			Result:  finding.OK,
			Summary: summary,
		})
	}

	return found, !gap && stats.Leaders() >= stats.Regions, nil
}
