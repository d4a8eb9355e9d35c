package prune

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/host/monitoring"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Pruner removes Tombstone stores from their hosts, the topology and PD.
type Pruner struct {
	Options Options
	// Request is the request of the running operation.
	Request *reconcile.JobRequest
	// Interactive is set if a person confirms the plan. It implies MayWiden.
	Interactive bool
	// MayWiden lets the plan list more directories than an earlier job has approved for a store.
	MayWiden bool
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

			prune, err := pr.prepare(ctx, p, func(s reconcile.Store) (Scope, error) {
				return approvedScope(&spec, s), nil
			})
			if err != nil {
				return err
			}

			prune.Approved = true

			c, err := pr.planChange(ctx, p, prune)
			if err != nil || c == nil {
				return err
			}

			return p.Apply(ctx, c)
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
	prune, err := pr.prepare(ctx, p, pr.proposedScope)
	if err != nil {
		return nil, err
	}

	stores := p.Stores // planChange leaves out those that have to wait

	c, err := pr.planChange(ctx, p, prune)

	switch {
	case err != nil:
		return nil, err
	case c == nil:
		return pr.proposeRetries(ctx, p, prune), nil
	}

	c.Plan.Steps = append(c.Plan.Steps, pr.retrySteps(ctx, prune)...)

	if !pr.Options.Destroyed {
		c.Plan.Findings = append(c.Plan.Findings, p.Session.NoteMachineNeeds(ctx, stores.Nodes())...)
	}

	confirmation := pr.confirmation(stores, prune, c.Plan)
	confirmation.Change = c

	return confirmation, nil
}

// keyOf returns the [Teardown.Key] of a store.
func keyOf(s reconcile.Store) string { return session.NodeName(s.Node) }

// storesOf returns the stores that a teardown removes.
func storesOf(c *Teardown, stores reconcile.Stores) reconcile.Stores {
	return stores.Where(func(s reconcile.Store) bool { return keyOf(s) == c.Key() })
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

	var destroyed []string
	if pr.Options.Destroyed {
		destroyed = lists.Map(p.Stores.Nodes(), func(n topology.Node) string { return session.MachineNames(&n)[0] })
	}

	prune := &Planner{
		Site:            site,
		Scopes:          make(map[string]Scope),
		SkipUnreachable: pr.Options.SkipUnreachable,
		Destroyed:       pr.Options.Destroyed,
		PostponeAll:     pr.Unattended,
		Concurrent:      p.AllStores().Where(func(s reconcile.Store) bool { return s.Busy }).IDs(),
		Monitoring:      monitoring.NewEditor(site, p.WarnOnce, destroyed...),
		Disks:           disks,
		Confirmed:       pr.Options.Confirmed,
		Status:          sess.Status.StoreStatusVia,
	}

	for _, s := range p.Stores {
		scope, err := scopeOf(s)
		if err != nil {
			return nil, err
		}

		scope.RemoveTargets = scope.RemoveTargets && !pr.Options.KeepMonitoring && monitoring.IsDeployed(sess.Topology)
		prune.Scopes[keyOf(s)] = scope
	}

	prune.Select(p.Stores.Nodes())

	return prune, p.CheckEditable(p.Stores, true)
}

// planChange returns the change that runs the teardowns and records the phase that each store has reached.
// It returns nil if nothing is left to do for the stores.
func (pr *Pruner) planChange(ctx context.Context, p *reconcile.Pass, prune *Planner) (*reconcile.Change, error) {
	removedEarlier := len(p.Stores) == 0 && len(pr.Options.Names) > 0

	if removable, _ := prune.CanRemoveTombstones(); removedEarlier || len(prune.Teardowns) == 0 && !removable {
		pr.finish(p, prune)
		return nil, nil
	}

	if hosts, _ := locations(prune.Teardowns); hosts != nil { // the inspection can be slow
		p.ReportOnce("inspecting " + humanize.AbbreviateList(hosts) + " …")
	}

	plan, err := prune.Plan(ctx)
	if err != nil {
		return nil, err
	}

	for _, teardown := range prune.Teardowns {
		switch waiting := storesOf(teardown, p.Stores); {
		case teardown.Postponed == nil:
		case prune.Approved:
			p.Requeue(teardown.Postponed, waiting)
		case pr.Unattended:
			p.Advance(job.Tombstone, waiting)
			p.RequeueSilently(teardown.Postponed, waiting)
		default:
			p.RequeueSilently(teardown.Postponed, waiting)
		}
	}

	if ready := lists.Where(prune.Teardowns, isReady); len(ready) > 0 {
		plan.View.Announcement = "cleaning up " + humanize.Plural(len(ready), "node")
	}

	return &reconcile.Change{Plan: plan, Verify: func(context.Context) error {
		pr.finish(p, prune)
		return nil
	}}, nil
}

func isReady(c *Teardown) bool { return c.Postponed == nil }

// finish advances the stores of a pass whose steps have succeeded.
func (pr *Pruner) finish(p *reconcile.Pass, prune *Planner) {
	// For a node that has left the topology, the plan only records that its host is not clean.
	for _, c := range lists.Where(prune.Teardowns, isReady) {
		if pr.Unattended && c.IsUnreachable() {
			p.Requeue(fmt.Errorf("its host %s is unreachable", c.Instance.Host), storesOf(c, p.Stores))
		}
	}

	if hosts := prune.hostsWithKeptTargets(); hosts != nil {
		p.ReportOnce(monitoring.DescribeKeptHosts(prune.Site.Topology, hosts))
	}

	for _, s := range p.Stores {
		if s.Node.Instance != nil && !prune.Scopes[keyOf(s)].RemoveTargets {
			pr.keptTargets.Store(true)
		}

		if leftover := prune.Leftover(s.Node); leftover != "" {
			p.DeferTeardown(leftover, reconcile.Stores{s})
		} else {
			p.Advance(job.Removed, reconcile.Stores{s})
		}
	}

	for _, c := range lists.Where(prune.Teardowns, isReady) {
		if pr.Unattended && c.Retained != nil { // nobody has seen this plan
			env := &p.Session.Env
			env.Warnf("not deleted on %s, because the deletion was not approved: %s", c.Instance.Host, strings.Join(c.Retained, ", "))
			env.Hintf("to check whether ebb can delete the rest: %v",
				advice.Prune.On(p.Session.Flags).WithNodes(c.Key()).With(advice.DryRun))
			p.MarkRetained(storesOf(c, p.Stores))
		}
	}
}

// confirmation asks for the name of the node, or for a yes if nothing is deleted.
func (pr *Pruner) confirmation(stores reconcile.Stores, prune *Planner, plan *change.Plan) *reconcile.Confirmation {
	now := lists.Where(prune.Teardowns, isReady)
	shown := lists.Where(now, (*Teardown).IsInspected)

	// The approval also covers the hosts that ebb cannot inspect now, if no later plan will show them.
	later := lists.Where(now, (*Teardown).IsDeferred)
	if pr.Unattended {
		now, later = prune.Teardowns, lists.Without(prune.Teardowns, isReady)
	}

	if len(later) > 0 {
		prune.announceTeardowns(plan, "When ebb reaches the host again", later)
	}

	c := &reconcile.Confirmation{Plan: plan, Spec: job.Spec{
		Stores:          entries(stores, prune, slices.Concat(shown, later)),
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

		c.Phrases = []reconcile.Phrase{phrase}

	case len(now) == 0:
		c.Question = "Remove the Tombstone records from PD?"

	case pr.Options.Destroyed:
		c.Question = "Stop trying to delete the data of " + nodes + "?"

	default:
		c.Question = "Remove " + nodes + " from the topology? No files will be deleted."
	}

	return c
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

	prune, err := pr.prepare(ctx, p, pr.proposedScope)
	if err != nil {
		return nil, nil, err
	}

	unreachable, err := prune.Preview(ctx, plan, pr.Options.SSH.ConnectTimeout)
	if err != nil {
		ways := append(failure.Hints(err), "you can still scale in the store without --prune")
		return nil, nil, failure.WithHint(err, strings.Join(ways, "; "))
	}

	if unreachable != nil {
		plan.View.FollowUp += " " + humanize.AbbreviateList(unreachable) + " cannot be reached now; ebb will retry later."
	}

	prune.announceTeardowns(plan, "After the migration", prune.Teardowns)

	return entries(p.Stores, prune, prune.Teardowns), prune.SaveDisks, ctx.Err()
}

func keepsAllData(teardowns []*Teardown) bool {
	return !slices.ContainsFunc(teardowns, func(c *Teardown) bool { return !c.KeepsData() })
}

// locations returns the distinct hosts and directories of teardowns.
func locations(teardowns []*Teardown) (hosts, dirs []string) {
	for _, c := range teardowns {
		hosts, dirs = lists.AppendNew(hosts, c.Instance.Host), lists.AppendNew(dirs, c.DeletedDirs()...)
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
