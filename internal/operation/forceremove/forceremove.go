// Package forceremove removes dead stores without a migration. A [removal] takes their nodes out of the
// topology, and a [rebuild] starts a new store in place of one. Package fence proves that the stores cannot run,
// and package loss that every Region keeps its majority.
package forceremove

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/observe/evidence"
	"ebb/internal/operation/drain"
	"ebb/internal/operation/fence"
	"ebb/internal/plan/change"
	"ebb/internal/session"
)

// Options configure [Run] and [Resume]. They are not stored in a job.
type Options struct {
	Fence fence.Options
	// Reporter must be set.
	Reporter Reporter
	// Timeout limits the wait for PD; 0 means no limit. Interval is the polling interval.
	Timeout, Interval time.Duration
}

// Reporter shows the results that are not part of fencing.
type Reporter interface {
	// ShowAlternatives lists the recovery options after a removal that was not approved.
	ShowAlternatives([]Alternative)
}

// A command is the part of one run of force-remove that a [removal] and a [rebuild] share.
type command struct {
	Options
	request *reconcile.JobRequest
	// alternatives are those of the plan. They are shown if it is not approved.
	alternatives []Alternative
}

// Run fences the named stores, marks them as destroyed in PD, waits until PD has replaced their
// peers, and removes them from the topology. risks are the values of --accept-risk.
func Run(ctx context.Context, r *reconcile.Reconciler, intent job.Intent, risks []string, opts Options) error {
	jobs, err := r.LoadJobs(ctx)
	if err != nil {
		return err
	}

	nodes, err := r.FindUnremovedStores(ctx, jobs, opts.Fence.Names)
	if err != nil {
		return err
	}

	if intent.Rebuild {
		if err := r.CheckRebuilt(jobs); err != nil {
			return err
		}

		nodes = selectRebuiltStores(r.Session().Snap, jobs, opts.Fence.Names, nodes)
	}

	for _, n := range nodes {
		if r.Session().Snap.Store(n.Store.ID) == nil {
			return failure.Refused.Wrap(fmt.Errorf("force-remove %s: PD no longer has a record of it", n.Store),
				"to clean up: %v", advice.Prune.On(r.Session().ClusterArgs, n.Store.ID))
		}
	}

	request, err := r.NewJobRequest(ctx, jobs, reconcile.Selection{Intent: intent, Names: opts.Fence.Names, Nodes: nodes, Risks: risks})
	if err != nil || len(request.Nodes) == 0 {
		return err
	}

	return run(ctx, r, command{Options: opts, request: request})
}

// Resume continues a job of force-remove.
func Resume(ctx context.Context, r *reconcile.Reconciler, request *reconcile.JobRequest, opts Options) error {
	if _, err := r.Session().FindStores(session.NodeNames(request.Nodes)); err != nil {
		return err
	}

	return run(ctx, r, command{Options: opts, request: request})
}

func run(ctx context.Context, r *reconcile.Reconciler, c command) error {
	if c.request.Command.Rebuild {
		return (&rebuild{command: c}).run(ctx, r)
	}

	return (&removal{command: c, note: r.Note}).run(ctx, r)
}

// showAlternatives lists the recovery options after a plan that was not approved.
func (c *command) showAlternatives(r *reconcile.Reconciler) {
	if !r.IsApproved() {
		c.Reporter.ShowAlternatives(c.alternatives)
	}
}

// repeatCommand returns the command that continues the work.
func (c *command) repeatCommand(r *reconcile.Reconciler) advice.Command {
	return r.RepeatCommand().WithStores(session.StoreIDs(c.request.Nodes)...)
}

// newMonitor returns the monitor of the stores, and the tasks that run while PD replaces their peers.
func (c *command) newMonitor(r *reconcile.Reconciler) (*drain.Monitor, []reconcile.Task) {
	speed := c.request.Command.Speed

	monitor := &drain.Monitor{Operation: change.OpForceRemove, Interval: c.Interval}
	if speed != job.DefaultSpeed {
		monitor.WithoutEbb = []string{drain.WithoutTuner}
	}

	tuner := drain.NewTuner(&r.Session().Env, monitor, speed)

	return monitor, []reconcile.Task{monitor.WaitForTombstone(job.Removed), monitor.Unblock(), tuner.Task(), tuner.RestoreTask()}
}

// newFencer returns the fencer for the stores of a pass. It refuses while their replicas cannot be evaluated.
func (c *command) newFencer(ctx context.Context, p *reconcile.Pass) (*fence.Fencer, error) {
	if err := checkVotersKnown(ctx, p.Session); err != nil {
		return nil, err
	}

	f := c.Fence.NewFencer(ctx, p, change.OpForceRemove)
	f.Cluster.Request.Works = evidence.NewRequest(ctx, p.Session, f.Nodes).Works

	return f, nil
}

// pdctlCommand returns the start of a pd-ctl command line for the leader of PD.
func pdctlCommand(sess *session.Session) string {
	if url := sess.Snap.LeaderURL(); url != "" {
		return sess.PDCtlCommand(url)
	}

	return "pd-ctl"
}

// newConfirmation completes a plan that ends with the stores marked as destroyed, and asks for the address of each.
// action is the format of that question, for the ID of a store. report, which can be nil, has the forecast of the
// repair. The caller adds Change.Verify, and the steps of later tasks.
func (c *command) newConfirmation(
	ctx context.Context, p *reconcile.Pass, planner *planner, report *diagnose.Report, action string,
) *reconcile.Confirmation {
	plan := planner.plan
	c.alternatives = plan.Alternatives

	report = cmp.Or(report, new(diagnose.Report))
	plan.Replicas = report.Replicas
	drain.PlanSpeed(ctx, p.Session, plan.Plan, report.Forecast, c.request.Command.Speed, true)

	confirmation := &reconcile.Confirmation{
		Plan:       plan.Plan,
		Document:   plan,
		Spec:       c.request.Spec(p.Stores),
		HasStarted: plan.PendingSteps() == 0,
		Change:     &reconcile.Change{Plan: new(*plan.Plan)},
	}

	for _, s := range p.Stores {
		confirmation.Phrases = append(confirmation.Phrases, reconcile.Phrase{
			Action: fmt.Sprintf(action, s.ID),
			Text:   cmp.Or(s.Node.Address(), s.ID.String()), // a destroyed store may have no valid address
		})
	}

	return confirmation
}

// checkVotersKnown refuses while PD lacks a store that the topology has and Regions need, as after a
// restore from an old backup: its replicas look lost, and can be the newest ones.
func checkVotersKnown(ctx context.Context, sess *session.Session) error {
	unregistered := sess.UnregisteredNodes(sess.Snap)
	if len(unregistered) == 0 {
		return nil
	}

	node := &unregistered[0]
	unknown := "force-remove: PD has no record of " + node.Name()
	hint := sess.AdviseOnUnregistered(node)

	stats, err := sess.PD.RegionStats(ctx)
	if err != nil {
		return failure.Inconclusive.Wrap(
			fmt.Errorf("%s, and ebb could not count the peers of all Regions: %w; nothing was changed", unknown, err), "%v", hint)
	}

	for id, peers := range stats.PeerCount {
		if peers > 0 && sess.Snap.Store(id) == nil {
			return failure.Refused.New(unknown+", and Regions have peers on a store that is unknown to PD; nothing was changed", "%v", hint)
		}
	}

	return nil
}
