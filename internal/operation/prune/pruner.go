package prune

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/observe/survey"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Pruner removes Tombstone stores from their hosts, the topology and PD.
type Pruner struct {
	Options Options
	// Request is the request of the running operation.
	Request *reconcile.JobRequest
	// Unattended postpones each store that cannot be torn down now, instead of refusing all. One
	// confirmation then covers all stores.
	Unattended bool

	// hasLeftOutAll is set if the command has selected stores, and may remove none of them.
	hasLeftOutAll bool
	// keptTargets is set once a node was removed without the approval to edit Prometheus.
	keptTargets atomic.Bool
}

// Task returns the task that tears down Tombstone stores in the background, as far as the spec approves.
func (pr *Pruner) Task() reconcile.Task {
	return reconcile.Task{
		Name: "teardown",
		Mode: reconcile.Background,
		Due:  dueForTeardown,
		Run: reconcile.Retrying(func(ctx context.Context, p *reconcile.Pass) error {
			spec := p.Spec()

			planner, err := pr.prepare(ctx, p, func(s reconcile.Store) (Scope, error) {
				return approvedScope(&spec, s), nil
			})
			if err != nil {
				return err
			}

			planner.Approved = true

			planned, err := pr.planChange(ctx, p, planner)
			if err != nil || planned == nil {
				return err
			}

			return p.Apply(ctx, planned)
		}),
	}
}

// dueForTeardown selects the Tombstone stores, except those whose host is busy: they can share directories.
func dueForTeardown(stores reconcile.Stores) reconcile.Stores {
	return stores.In(job.Tombstone).Except(func(s reconcile.Store) bool {
		return slices.ContainsFunc(stores, func(other reconcile.Store) bool {
			return other.Busy && cluster.HostOf(other.Node.Address()) == cluster.HostOf(s.Node.Address())
		})
	})
}

// Propose inspects the hosts, and returns the plan that tears the stores down, or nil if there is nothing to do.
func (pr *Pruner) Propose(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
	planner, err := pr.prepare(ctx, p, pr.proposedScope)
	if err != nil {
		return nil, err
	}

	stores := p.Stores // planChange leaves out those that have to wait

	planned, err := pr.planChange(ctx, p, planner)

	switch {
	case err != nil:
		return nil, err
	case planned == nil:
		return pr.proposeRetries(ctx, p, planner), nil
	}

	planned.Plan.Steps = append(planned.Plan.Steps, pr.retrySteps(ctx, planner)...)

	if !pr.Options.Destroyed {
		planned.Plan.Findings = append(planned.Plan.Findings, survey.NoteMachineNeeds(ctx, p.Session, stores.Nodes())...)
	}

	confirmation := pr.confirmation(stores, planner, planned.Plan)
	confirmation.Change = planned

	return confirmation, nil
}

// keyOf returns the [Teardown.Key] of a store.
func keyOf(s reconcile.Store) string { return session.NodeName(s.Node) }

// storesOf returns the stores that a teardown removes.
func storesOf(td *Teardown, stores reconcile.Stores) reconcile.Stores {
	return stores.Where(func(s reconcile.Store) bool { return keyOf(s) == td.Key() })
}

// prepare selects the paths and units to delete with each store of a pass.
func (pr *Pruner) prepare(
	ctx context.Context, p *reconcile.Pass, scopeOf func(reconcile.Store) (Scope, error),
) (*Planner, error) {
	sess := p.Session
	if sess.Snap.Members == nil {
		return nil, fmt.Errorf("read the PD members: %w", sess.Snap.Unread[cluster.FieldMembers])
	}

	site, err := p.Site(ctx, pr.Options.SSH)
	if err != nil {
		return nil, err
	}

	disks, err := state.ReadDisks(ctx, sess.State)
	if err != nil {
		return nil, err
	}

	planner := &Planner{
		Site:            site,
		Scopes:          make(map[string]Scope),
		SkipUnreachable: pr.Options.SkipUnreachable,
		Destroyed:       pr.Options.Destroyed,
		PostponeAll:     pr.Unattended,
		Concurrent:      p.AllStores().Where(func(s reconcile.Store) bool { return s.Busy }).IDs(),
		Monitoring:      pr.newTargetEditor(p, site),
		Disks:           disks,
		Confirmed:       pr.Options.Confirmed,
		Status:          sess.Status.StoreStatusVia,
	}

	for _, s := range p.Stores {
		scope, err := scopeOf(s)
		if err != nil {
			return nil, err
		}

		scope.RemoveTargets = scope.RemoveTargets && pr.mayRemoveTargets(sess.Topology)
		planner.Scopes[keyOf(s)] = scope
	}

	planner.Select(p.Stores.Nodes())

	return planner, p.CheckEditable(p.Stores, true)
}

// planChange returns the change that runs the teardowns and records the phase that each store has reached.
// It returns nil if nothing is left to do for the stores.
func (pr *Pruner) planChange(ctx context.Context, p *reconcile.Pass, planner *Planner) (*reconcile.Change, error) {
	removedEarlier := len(p.Stores) == 0 && len(pr.Options.Names) > 0

	hasWork := len(planner.Teardowns) > 0
	if !hasWork {
		hasWork, _ = planner.CanRemoveTombstones()
	}

	if removedEarlier || !hasWork {
		pr.finish(p, planner)
		return nil, nil
	}

	if hosts, _ := locations(planner.Teardowns); hosts != nil { // the inspection can be slow
		p.ReportOnce("inspecting " + humanize.AbbreviateList(hosts) + " …")
	}

	plan, err := planner.Plan(ctx)
	if err != nil {
		return nil, err
	}

	for _, td := range planner.Teardowns {
		switch waiting := storesOf(td, p.Stores); {
		case td.Postponed == nil:
		case planner.Approved:
			p.Requeue(td.Postponed, waiting)
		case pr.Unattended:
			p.Advance(job.Tombstone, waiting)
			p.RequeueSilently(td.Postponed, waiting)
		default:
			p.RequeueSilently(td.Postponed, waiting)
		}
	}

	if ready := lists.Where(planner.Teardowns, isReady); len(ready) > 0 {
		plan.View.Announcement = "cleaning up " + humanize.Plural(len(ready), "node")
	}

	return &reconcile.Change{Plan: plan, Verify: func(context.Context) error {
		pr.finish(p, planner)
		return nil
	}}, nil
}

func isReady(td *Teardown) bool { return td.Postponed == nil }

// finish advances the stores of a pass whose steps have succeeded.
func (pr *Pruner) finish(p *reconcile.Pass, planner *Planner) {
	// For a node that has left the topology, the plan only records that its host is not clean.
	for _, td := range lists.Where(planner.Teardowns, isReady) {
		if pr.Unattended && td.IsUnreachable() {
			p.Requeue(fmt.Errorf("its host %s is unreachable", td.Instance.Host), storesOf(td, p.Stores))
		}
	}

	pr.noteKeptTargets(p, planner)

	for _, s := range p.Stores {
		if leftover := planner.Leftover(s.Node); leftover != "" {
			p.DeferTeardown(leftover, reconcile.Stores{s})
		} else {
			p.Advance(job.Removed, reconcile.Stores{s})
		}
	}

	for _, td := range lists.Where(planner.Teardowns, isReady) {
		if td.Retained != nil {
			env := &p.Session.Env
			env.Warnf("not deleted on %s, because the deletion was not approved: %s", td.Instance.Host, strings.Join(td.Retained, ", "))
			p.MarkRetained(storesOf(td, p.Stores))
		}
	}
}

// confirmation asks for the name of the node, or for a yes if nothing is deleted.
func (pr *Pruner) confirmation(stores reconcile.Stores, planner *Planner, plan *change.Plan) *reconcile.Confirmation {
	now := lists.Where(planner.Teardowns, isReady)
	shown := lists.Where(now, (*Teardown).IsInspected)

	// The approval also covers the hosts that ebb cannot inspect now, if no later plan will show them.
	later := lists.Where(now, (*Teardown).IsDeferred)
	if pr.Unattended {
		now, later = planner.Teardowns, lists.Without(planner.Teardowns, isReady)
	}

	if len(later) > 0 {
		planner.announceTeardowns(plan, "When ebb reaches the host again", later)
	}

	confirmation := &reconcile.Confirmation{Plan: plan, Spec: job.Spec{
		Stores:          entries(stores, planner, slices.Concat(shown, later)),
		SkipUnreachable: pr.Options.SkipUnreachable,
		Destroyed:       pr.Options.Destroyed,
	}}

	_, laterDirs := locations(later)
	dirs := len(laterDirs) + len(lists.Where(plan.Steps, func(s change.Step) bool { return s.Path != "" && s.Unit == "" && !s.Done }))
	nodes := humanize.Plural(len(now), "node")

	switch {
	case dirs > 0:
		phrase := reconcile.Phrase{Action: "delete " + humanize.Plural(dirs, "directory"), Text: "prune " + nodes}
		if keepsAllData(now) {
			phrase.Action = "rename " + humanize.Plural(dirs, "directory")
		}

		if len(now) == 1 {
			phrase.Text = now[0].Address
		}

		confirmation.Phrases = []reconcile.Phrase{phrase}

	case len(now) == 0:
		confirmation.Question = "Remove the Tombstone records from PD?"

	case pr.Options.Destroyed:
		confirmation.Question = "Stop trying to delete the data of " + nodes + "?"

	default:
		confirmation.Question = "Remove " + nodes + " from the topology? No files will be deleted."
	}

	return confirmation
}

// Preview adds to the plan of a scale-in the deletions that follow once the stores of a pass are Tombstone.
// It logs in to their hosts, so that a refused login is found now. It returns the entries that approve the
// deletions, and a function to call after the approval, which records the identity of the data.
func (pr *Pruner) Preview(
	ctx context.Context, p *reconcile.Pass, plan *change.Plan,
) (approved []job.StoreSpec, recordIdentity func(context.Context) error, err error) {
	for _, s := range p.Stores {
		if s.Node.Instance == nil && !s.HasLeft() {
			return nil, nil, failure.InvalidInput.Wrap(
				fmt.Errorf("%s is not in the topology, so ebb cannot determine which data --prune would delete", s.Node.Name()),
				"scale it in without --prune; then run ebb prune, which searches the host for the data")
		}
	}

	planner, err := pr.prepare(ctx, p, pr.proposedScope)
	if err != nil {
		return nil, nil, err
	}

	unreachable, err := planner.Preview(ctx, plan, pr.Options.SSH.ConnectTimeout)
	if err != nil {
		ways := append(failure.Hints(err), "you can still scale in the store without --prune")
		return nil, nil, failure.WithHint(err, strings.Join(ways, "; "))
	}

	if unreachable != nil {
		plan.View.FollowUp += " " + humanize.AbbreviateList(unreachable) + " cannot be reached now; ebb will retry later."
	}

	planner.announceTeardowns(plan, "After the migration", planner.Teardowns)

	return entries(p.Stores, planner, planner.Teardowns), planner.SaveDisks, ctx.Err()
}

func keepsAllData(teardowns []*Teardown) bool {
	return !slices.ContainsFunc(teardowns, func(td *Teardown) bool { return !td.KeepsData() })
}

// locations returns the distinct hosts and directories of teardowns.
func locations(teardowns []*Teardown) (hosts, dirs []string) {
	for _, td := range teardowns {
		hosts, dirs = lists.AppendNew(hosts, td.Instance.Host), lists.AppendNew(dirs, td.DeletedDirs()...)
	}

	return hosts, dirs
}

// announceTeardowns adds the teardowns that follow its steps to a plan. when starts a sentence.
func (p *Planner) announceTeardowns(plan *change.Plan, when string, teardowns []*Teardown) {
	plan.SetFollowUp(strings.TrimSpace(plan.View.FollowUp + " " + when + ", " + describeDeletions(teardowns)))
	plan.View.LaterTargets = p.describeTargets(teardowns)

	for _, td := range teardowns {
		for _, unit := range append([]string{td.Instance.Unit}, td.deletionPlan.ExporterUnits...) {
			plan.View.LaterSteps = append(plan.View.LaterSteps, change.Step{Kind: change.StepStopUnit, Host: td.SSHAddress, Unit: unit})
		}

		kind := change.StepDeleteDir
		if td.KeepsData() {
			kind = change.StepRename
		}

		for _, dir := range td.DeletedDirs() {
			plan.View.LaterSteps = append(plan.View.LaterSteps, change.Step{Kind: kind, Host: td.SSHAddress, Path: dir})
		}
	}
}

// describeDeletions ends a sentence about a later teardown.
func describeDeletions(teardowns []*Teardown) string {
	if _, dirs := locations(teardowns); len(dirs) == 0 {
		return "no directory will be deleted."
	}

	return "ebb will prune " + humanize.Plural(len(teardowns), "node") + "."
}
