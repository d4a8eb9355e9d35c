package orphans

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/operators"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

const (
	// concurrentRemovals is the number of Regions that are changed concurrently. A removal moves no data.
	concurrentRemovals = 8
	// maxSnapshotAge is well below the 20s after which a store without heartbeats is not live.
	maxSnapshotAge = 2 * time.Second
	// maxProbeAge is longer, because a probe of the stores can take seconds.
	maxProbeAge = 10 * time.Second
)

// RemoveOptions are the options of [Remove].
type RemoveOptions struct {
	Options
	// IncludeWait also removes the peers that PD would replace by itself.
	IncludeWait bool
	// ShowEmptyPlan is called in place of the confirmation if no peer can be removed. It must be set.
	ShowEmptyPlan func(Plan) error
}

// Plan is the document of the confirmation of [Remove]. Its JSON form is that of the change.Plan.
type Plan struct {
	*change.Plan
	// Removed are the orphans that have a step, and Kept are the others.
	Removed []operators.Orphan `json:"-"`
	Kept    []operators.Orphan `json:"-"`
	// Consequences is a paragraph on the effects of the removal.
	Consequences string `json:"-"`
	// Advise is [Survey.Advise], for the kept peers.
	Advise func(operators.Tally) advice.Advice `json:"-"`
}

// Remove finds the orphans, asks for confirmation, and removes those that are safe to remove. It checks each
// Region again immediately before its change, with the lock held. The error is of the kind failure.Refused
// if no orphan is safe to remove, and failure.Partial if orphans remain after the removals.
func Remove(ctx context.Context, r *reconcile.Reconciler, opts RemoveOptions) error {
	s, err := Find(ctx, r.Session(), opts.Options)
	if err != nil {
		return err
	}

	plan, total := s.planRemoval(opts.IncludeWait), len(s.Report.Orphans)
	if len(plan.Steps) == 0 {
		if total == 0 {
			r.Env().Resultf("no Region has a peer%s", cmp.Or(s.Report.DescribeFilter(), " on a removed store"))
		}

		if err := opts.ShowEmptyPlan(plan); err != nil {
			return err
		}

		return s.NoneSafeError()
	}

	removed, err := apply(ctx, r, plan)
	if _, isPartial := errors.AsType[*change.PartialError](err); err != nil && !isPartial {
		return err
	}

	ctx, end := reconcile.CleanupContext(ctx)
	defer end()

	s.stats = new(cluster.RegionStats) // the earlier counts include the removed peers
	if f := diagnose.CheckUnderReplicated(ctx, s.sess.PD, s.sess.Snap, s.stats, s.sess.ClusterArgs); f != nil {
		r.Env().Remarkf("%s", f.Summary)
		r.Env().NextStepf("%s", f.Hint())
	}

	if removed == total {
		r.Env().Resultf("removed %s", humanize.CountWithNoun(removed, "orphan peer"))
		return nil
	}

	return failure.Partial.New(
		fmt.Sprintf("%s: %s removed, %d remain", plan.Command, humanize.CountWithNoun(removed, "orphan peer"), total-removed),
		"run the same command again: ebb checks the remaining peers and resumes")
}

// apply runs a plan once the user has typed the number of its peers. It returns how many were removed.
func apply(ctx context.Context, r *reconcile.Reconciler, plan Plan) (removed int, err error) {
	phrase := reconcile.Phrase{Action: "apply this plan", Text: humanize.Plural(len(plan.Removed), "peer")}

	var count atomic.Int64

	for i, step := range plan.Steps {
		plan.Steps[i].Do = func(ctx context.Context) (string, error) {
			note, err := step.Do(ctx)
			if err == nil {
				count.Add(1)
			}

			return note, err
		}
	}

	err = r.ApplyOnce(ctx, nil, &reconcile.Confirmation{
		Plan: plan.Plan, Document: plan, Phrases: []reconcile.Phrase{phrase}, Change: &reconcile.Change{Plan: plan.Plan},
	})

	return int(count.Load()), err
}

func (s *Survey) planRemoval(includeWait bool) Plan {
	plan := Plan{Plan: change.NewPlan(OpApply, s.sess.Snap), Consequences: s.describeConsequences(), Advise: s.Advise}
	plan.Concurrency = concurrentRemovals
	plan.View.Activity = "removing the orphan peers"

	rm := &remover{Client: s.sess.PD, survey: s, mu: semaphore.NewWeighted(1)}

	for _, o := range s.Report.Orphans {
		if o.Verdict == operators.Safe || o.Verdict == operators.Wait && includeWait {
			plan.Removed = append(plan.Removed, o)
			plan.Add(newRemovalStep(o, rm))
		} else {
			plan.Kept = append(plan.Kept, o)
		}
	}

	return plan
}

func (s *Survey) describeConsequences() string {
	var text string

	if slices.ContainsFunc(s.Report.Stores, func(g operators.RemovedStore) bool { return g.Address == "" }) {
		text += "ebb has no address for some of these stores and cannot check whether they are still running. " +
			"The majority is counted without them. "
	}

	if why := s.sess.Snap.SchedulingStopReason(); why != "" {
		return text + "PD will not add new replicas: " + why + "."
	}

	return text + "PD will add a new replica where a placement rule requires one and a store can accept it."
}

// remover implements operators.Remover. It is safe for concurrent use.
type remover struct {
	*pdclient.Client

	// mu guards the times, and the snapshot and the evaluator of the survey. It is held during requests,
	// and a wait for a sync.Mutex would stop the clock of testing/synctest.
	mu     *semaphore.Weighted
	survey *Survey
	// readAt and probedAt are the local times of the last refresh. They are zero at first, so that the
	// first removal uses no facts from before the confirmation.
	readAt, probedAt time.Time
}

// Latest refreshes the facts that are too old: a confirmation can take hours, and thousands of removals
// take minutes. It reads PD last, so that a slow probe does not age the snapshot.
func (r *remover) Latest(ctx context.Context) (operators.Evaluator, error) {
	_ = r.mu.Acquire(context.WithoutCancel(ctx), 1) // it fails only if the context ends
	defer r.mu.Release(1)

	s, now := r.survey, r.survey.sess.Env.Now

	if now().Sub(r.readAt) < maxSnapshotAge {
		return s.evaluator, nil
	}

	if now().Sub(r.probedAt) >= maxProbeAge {
		s.probeStores(ctx)
		r.probedAt = now()
	}

	started := now()

	sess, err := s.sess.ReadOnce(ctx)
	if err != nil {
		return s.evaluator, err
	}

	if err := s.evaluator.SetSnapshot(sess.Snap); err != nil {
		return s.evaluator, err
	}

	s.sess, r.readAt = sess, started

	return s.evaluator, nil
}

func (r *remover) Sleep(ctx context.Context, d time.Duration) error {
	return r.survey.sess.Env.Sleep(ctx, d)
}
