// Package fence proves that failed stores cannot run. [Run] is ebb fence, and a [Fencer] holds its checks and steps.
//
// Package forceremove puts the same steps at the start of its own plan:
//
//  1. [Options.NewFencer] connects a Fencer with the session.
//  2. [Fencer.StartPlan] inspects the hosts and adds the steps. [Fencer.Stores] has the results.
//  3. [Fencer.CheckBystanders] and [Fencer.AcceptUnfenced] complete the checks.
//  4. After the steps, [Store.CheckCleared] decides whether a store may be marked as destroyed.
package fence

import (
	"context"
	"fmt"
	"strings"
	"time"

	"ebb/internal/analysis/loss"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/host"
	"ebb/internal/observe/probe"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Options configure fencing. They are not stored in a job.
type Options struct {
	// Names are the names that selected the stores. A hook powers off a host outside the topology only
	// if they name it.
	Names []string
	Hook  Hook
	// Window is how long heartbeats are observed. It must be at least MinWindow.
	Window time.Duration
	// Reporter must be set.
	Reporter Reporter
}

// Reporter shows the results of fencing. It must be safe for concurrent use.
type Reporter interface {
	// ShowFence shows the result for one store.
	ShowFence(*Outcome)
	// ShowHookOutput shows the end of the output of a hook that has failed. The output can contain passwords,
	// and must not be logged.
	ShowHookOutput(program, output string)
}

// Run fences the named stores.
func Run(ctx context.Context, r *reconcile.Reconciler, opts Options) error {
	nodes, err := r.Session().FindStores(opts.Names)
	if err != nil {
		return err
	}

	err = r.Run(ctx, reconcile.Operation{
		Name:    change.OpFence,
		Target:  job.Fenced,
		Propose: opts.propose,

		// The first plan leaves out the hosts that do not respond. They get a plan and a confirmation of
		// their own. That terminates, because a plan is refused if none of its hosts responds.
		Tasks: []reconcile.Task{reconcile.ProposeAgain("fence")},
	}, nodes)
	if err == nil {
		r.Env().Resultf("%s fenced, and cannot restart", r.Stores().WithVerb())
	}

	return err
}

// propose inspects the hosts, and returns the plan that fences the stores whose hosts respond.
func (o *Options) propose(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
	f := o.NewFencer(ctx, p, change.OpFence)
	f.Returned = probe.ReturnedStores(ctx, p.Session)

	plan, err := f.PlanFence(ctx)
	if err != nil {
		return nil, err
	}

	if unanswered := f.unreachableReports(); len(unanswered) > 0 && len(unanswered) < len(p.Stores) {
		for _, report := range unanswered {
			f.OnResult(report)
			p.RequeueSilently(change.CheckFindings(change.OpFence, report.Checks), p.Stores.WithID(report.StoreID))
		}

		return o.propose(ctx, p)
	}

	plan.View.Activity = fmt.Sprintf("waiting %s to verify that PD receives no heartbeat", o.Window)

	// Skip the observation window for a store that is known to be running.
	if p.IsDryRun() && plan.Err() == nil && !f.stopsLiveStore() {
		for _, found := range f.clusterWarnings() {
			p.Session.Env.Warnf("%s", found.Summary)
		}

		p.Session.Env.Notifier.Activity(plan.View.Activity)

		if err := f.Run(ctx); err != nil {
			return nil, err
		}

		return nil, reconcile.ErrDryRun
	}

	c := reconcile.NewConfirmation(plan, "Fence "+cluster.StoresText(plan.StoreIDs())+"?")
	c.Change.Verify = func(context.Context) error {
		p.Advance(job.Fenced, p.Stores)
		return nil
	}

	return c, nil
}

// NewFencer connects the fencing of the stores of a pass with the session.
func (o *Options) NewFencer(ctx context.Context, p *reconcile.Pass, operation string) *Fencer {
	sess := p.Session
	hostCluster, _ := p.HostCluster(ctx) // without the stored hosts, PD's record locates a removed store

	return &Fencer{
		Cluster:       hostCluster,
		Nodes:         p.Stores.Nodes(),
		Dial:          sess.ProbePort,
		DialDirectly:  sess.ProbePortDirectly,
		ProbeWrites:   sess.ProbeWrites,
		LiveAddresses: probe.LiveAddresses(sess, p.AllStores().IDs()...),
		Hook:          o.Hook.Program,
		Named:         strings.FieldsFunc(strings.Join(o.Names, ","), func(r rune) bool { return r == ',' || r == ' ' }),
		Window:        o.Window,

		WithLock:          func(ctx context.Context, do func(context.Context)) error { return p.WithLock(ctx, operation, do) },
		RejectNewWarnings: p.RejectNewWarnings,
		OnResult:          o.Reporter.ShowFence,

		SwitchOff: func(ctx context.Context, machine string, s *cluster.Store) error {
			return o.Hook.powerOff(ctx, machine, s, o.Reporter.ShowHookOutput)
		},
		Occupants: func(ctx context.Context, snap *cluster.Snapshot, n *topology.Node, fenced []cluster.StoreID) host.Occupants {
			return probe.Occupants(ctx, sess, hostCluster, snap, session.MachineNames(n), fenced)
		},
		Losses: func(ctx context.Context, snap *cluster.Snapshot, ids []cluster.StoreID, judge loss.Func) *loss.Summary {
			losses := loss.Scan(snap, ids, judge, sess.AllRegions(ctx))
			losses.ResolveUnsized(ctx, snap, sess.PD.ReportedEmpty)
			losses.PossiblyPartitioned = probe.PartitionedStores(ctx, sess, snap, losses.RequiredStores())

			return losses
		},
	}
}
