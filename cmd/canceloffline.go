package cmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/lists"
	"ebb/internal/session"
	"ebb/internal/ui"
	"ebb/topology"
)

func newCancelOfflineCommand(env *Env) *cobra.Command {
	opts := changeOptions{offer: chooseReturning, keepsTopology: true}
	c := &cobra.Command{
		Use:        "cancel-offline [CLUSTER] -N NODE[,NODE]",
		Short:      "Cancel a scale-in and set the stores Up again",
		SuggestFor: []string{"cancel-delete", "recommission", "undo"},
		Long: `Set stores that are Offline back to Up. Regions that are still on them stay there. ebb
also restores what the scale-in changed: the store limits, which PD forgets when its
leader changes, the evict-leader scheduler, and the offline mark in the topology. Without
-N, a terminal offers the Offline stores to choose from.

A store that is Tombstone, or was removed by force, cannot be set Up again.` +
			changingStatus(),
		Example: `  ebb cancel-offline prod -N 10.0.1.7:20160
  ebb cancel-offline -t topology.yaml -N 4 --dry-run -o json`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return opts.run(c, env, args, func(ctx context.Context, l *loop) error {
				if err := l.takeNamed(ctx); err != nil {
					return err
				}

				return l.reach(ctx, goal{verb: decommission.VerbCancelOffline, destination: upAgain, first: planCancel})
			})
		},
	}

	opts.register(c)

	return c
}

// planCancel proposes the change that sets the stores Up, and restores what their scale-in has changed.
func planCancel(ctx context.Context, l *loop, stores []*storeProgress) (*proposal, error) {
	env, t, snap, nodes := l.env, l.target, l.target.Snap, nodesOf(stores)

	history, err := t.UndoRecords(ctx)
	if err != nil {
		return nil, err
	}

	env.sayWhoBegan(history, lists.Where(session.StoreIDs(nodes), func(id cluster.StoreID) bool {
		return snap.Store(id).Leaving()
	}))

	req := t.NewRequest(nodes)
	if err := markStays(t, &req); err != nil {
		env.say(kindWarning, "%v: the offline mark stays in the topology; run the same command again to remove it", err)
		req.Topology = ""
	}

	plan := decommission.PlanCancel(snap, diagnose.EarlyTombstones(ctx, t.PD, snap), req, history)

	done := func(ctx context.Context) error {
		l.advance(stores, upAgain)
		env.SampleStores(string(decommission.PhaseCameBack), snap, session.StoreIDs(nodes))

		if plan.Changes() == 0 || snap.Unread[cluster.FieldEvictLeader] != nil {
			return nil //nolint:nilerr // the same command can still need the record
		}

		return env.forget(ctx, session.StoreIDs(nodes))
	}

	text := fmt.Sprintf("Set %s Up again?", cluster.StoresText(session.StoreIDs(nodes)))

	return &proposal{question: env.yesOrNo(plan, text), plan: plan, done: done}, nil
}

// sayWhoBegan says who has begun the scale-in of stores, and when: it can be the work of a colleague.
// The stores of one person and one minute have one line.
func (e *Env) sayWhoBegan(history decommission.UndoRecords, ids []cluster.StoreID) {
	occasion := func(id cluster.StoreID) string {
		return history[id].Actor + " " + e.date(history[id].Since)
	}

	for _, ids := range lists.Groups(ids, occasion) {
		stores := cluster.StoresText(ids)

		if begun, byEbb := history[ids[0]]; byEbb {
			e.say(kindNote, "%s began the scale-in of %s %s ago (%s)",
				begun.Actor, stores, ui.Age(e.Now().Sub(begun.Since)), e.date(begun.Since))
		} else {
			e.say(kindNote, "the scale-in of %s was begun without ebb", stores)
		}
	}
}

// markStays says why the topology cannot be edited now, if a node has tiup's offline
// mark. That is no reason to leave a store Offline.
func markStays(t *session.Session, req *decommission.Request) error {
	var marked []string
	for _, t := range req.Targets {
		if t.Marked {
			marked = append(marked, t.Node)
		}
	}

	if len(marked) == 0 {
		return nil
	}

	if err := t.File.CheckScaleOut(); err != nil {
		return err
	}

	_, _, err := topology.SetOffline(t.File.Path, t.File.Data, marked, false)

	return err
}
