package scalein

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/host"
	"ebb/internal/observe/evidence"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/session"
	"ebb/pdclient/cluster"
)

// editRepeater repeats the edits of the topology that tiup has overwritten, or that were skipped while tiup was
// running. It acts on the phases that this process has verified, and changes nothing on a host.
type editRepeater struct {
	target job.Phase
	// isSettled has the edits that ebb has decided not to repeat.
	isSettled map[edit]bool
}

// edit is the offline mark or the removal of a node.
type edit struct {
	node      string
	isRemoval bool
}

func editOf(s reconcile.Store) edit { return edit{nodeOf(s), s.Phase == job.Removed} }

// task returns the task that repeats edits while other work remains. It never waits for tiup.
func (e *editRepeater) task() reconcile.Task {
	return reconcile.Task{
		Name: "repeat-edits",
		Mode: reconcile.Optional,
		Due:  func(stores reconcile.Stores) reconcile.Stores { return stores },
		Run: reconcile.Retrying(func(ctx context.Context, p *reconcile.Pass) error {
			if len(e.findLost(p)) > 0 && p.Session.CheckTiupIdle(ctx) == nil {
				return e.repeat(ctx, p)
			}

			return nil
		}),
	}
}

// finish repeats the edits before the command ends. The stores have reached their target, so a failure is a warning.
func (e *editRepeater) finish(ctx context.Context, p *reconcile.Pass) {
	if p.Stores = e.findLost(p); len(p.Stores) == 0 {
		return
	}

	check := p.AwaitTiup
	if p.Session.Snap.AreDead(p.Stores.In(job.Offline).IDs()) { // the operator can have more to repair
		check = p.Session.CheckTiupIdle
	}

	err := check(ctx)
	if err == nil {
		err = e.repeat(ctx, p)
	}

	if err != nil {
		for _, s := range e.findLost(p) {
			e.report(p.Session, s, err)
		}
	}
}

// nodeOf returns the tiup ID that a store had at its approval.
func nodeOf(s reconcile.Store) string { return s.Spec(s.Phase).Node }

// findLost returns the approved stores whose entry in the topology file does not fit their phase.
func (e *editRepeater) findLost(p *reconcile.Pass) reconcile.Stores {
	if p.JobID() == "" { // ebb tune edits nothing
		return nil
	}

	current := p.Session.CurrentTopology()
	spec := p.Spec()

	return p.AllStores().Where(func(s reconcile.Store) bool {
		entry := s.In(&spec)
		if current == nil || entry == nil || entry.IsCancelled() || e.isSettled[editOf(s)] {
			return false
		}

		if entry.Protections.Find(job.Protection.IsRebuild) != nil { // the node is for a new store
			return false
		}

		in := current.Instance(nodeOf(s))
		needsMark := s.Phase == job.Offline || s.Phase == job.Tombstone && e.target == job.Tombstone

		return in != nil && (s.Phase == job.Removed || needsMark && !in.Offline)
	})
}

func (e *editRepeater) repeat(ctx context.Context, p *reconcile.Pass) error {
	if err := p.Reload(ctx); err != nil {
		return err
	}

	for _, s := range e.findLost(p) {
		p.Stores = reconcile.Stores{s}

		repeatEdit := e.repeatMark
		if s.Phase == job.Removed {
			repeatEdit = e.repeatRemoval
		}

		if err := repeatEdit(ctx, p, s); err != nil {
			return err
		}
	}

	return nil
}

// repeatMark marks the node of an Offline store. PD lets no other store register at the address of such a store.
func (e *editRepeater) repeatMark(ctx context.Context, p *reconcile.Pass, s reconcile.Store) error {
	sess := p.Session
	leaving := sess.FilterNodes(func(store *cluster.Store, _ time.Time) bool { return store.ID == s.ID && store.Leaving() })

	switch {
	case sess.Snap.Store(s.ID).Gone() && e.target != job.Removed:
		e.report(sess, s, errors.New("the store is Tombstone, so a newer store can have its address"))
		return nil
	case len(leaving) == 0 || leaving[0].Instance == nil: // it is Up again, or its teardown follows
		e.isSettled[editOf(s)] = true
		return nil
	}

	builder := preflight.NewBuilder(change.OpScaleIn, sess.Snap, new(evidence.NewRequest(ctx, sess, leaving)))
	builder.AddOfflineMark(true)
	sess.Env.ProgressOnce("the topology lacks the offline mark of %s", s)

	return p.Apply(ctx, &reconcile.Change{Plan: builder.Plan})
}

// repeatRemoval removes the node of a pruned store, unless the node can be a newer store.
func (e *editRepeater) repeatRemoval(ctx context.Context, p *reconcile.Pass, s reconcile.Store) error {
	sess := p.Session

	hostCluster, err := p.HostCluster(ctx)
	if err != nil {
		return err
	}

	nodes, err := sess.FindNodes([]string{nodeOf(s)})
	if err != nil {
		return err
	}

	if store := nodes[0].Store; store != nil && (store.ID != s.ID || !store.Gone()) {
		e.report(sess, s, fmt.Errorf("PD has store %d at its address", store.ID))
		return nil
	}

	deployment := hostCluster.DeploymentOf(&nodes[0])

	unit, err := checkHostEmpty(ctx, &deployment)
	if err != nil {
		e.report(sess, s, err)
		return nil
	}

	deployment.Finished = true

	builder := preflight.NewBuilder(change.OpPrune, sess.Snap, &hostCluster.Request)
	sess.Env.ProgressOnce("%s was pruned, but is in the topology again", nodeOf(s))
	hostCluster.AddTopologyRemoval(builder.Plan, "", []*host.Deployment{&deployment})

	err = p.Apply(ctx, &reconcile.Change{Plan: builder.Plan})
	if err == nil && unit.Exists() {
		sess.Env.Warnf("the unit %s exists again on %s, without its program; you can delete its file",
			deployment.Instance.Unit, deployment.Instance.Host)
	}

	return err
}

// checkHostEmpty returns an error unless the host shows that no store is deployed as the node. It returns the
// unit, which is no such evidence: tiup writes it for every node in its copy of the topology.
func checkHostEmpty(ctx context.Context, d *host.Deployment) (host.Unit, error) {
	runner, err := d.Connect(ctx)
	if err != nil {
		return nil, err
	}

	facts, err := d.Inspect(ctx, runner, host.InspectProcesses)
	if err != nil {
		return nil, err
	}

	hasData := slices.ContainsFunc(d.OwnDirs, func(dir string) bool { return facts.Dirs[dir].HasData })

	switch running, _ := facts.Running(); {
	case facts.HasDiskTimedOut(), facts.UnmountedDisk(d.OwnDirs) != "":
		return nil, errors.New("ebb could not read its disk")
	case running != "", hasData, facts.Dirs[d.Instance.DeployDir].Exists:
		return nil, errors.New("its host has files or a process that can belong to a newer store")
	}

	return facts.Unit, nil
}

// report warns of an edit that ebb does not repeat.
func (e *editRepeater) report(sess *session.Session, s reconcile.Store, reason error) {
	node := nodeOf(s)
	e.isSettled[editOf(s)] = true

	if s.Phase == job.Removed {
		sess.Env.Warnf("%s is in the topology after its store was removed, and ebb leaves it there: %v", node, reason)
		sess.Env.Hintf("to see which store the node is: %v", advice.Display.On(sess.ClusterArgs))

		return
	}

	sess.Env.Warnf("%s has no offline mark, so tiup cluster prune will ignore it: %v", node, reason)
	sess.Env.Hintf("ebb needs no mark to remove the node: %v", advice.ScaleIn.On(sess.ClusterArgs, s.ID).With(advice.ThenPrune))
}
