package reconcile

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// FindUnremoved resolves names to nodes, for a command that tears them down. It leaves out, with a note, the stores
// that have been removed.
func (r *Reconciler) FindUnremoved(ctx context.Context, jobs *Jobs, names []string) ([]topology.Node, error) {
	return r.find(ctx, jobs, names, true)
}

// FindUnremovedStores is like FindUnremoved for a command without a teardown. Each returned node has a store. The
// name of a host selects its Tombstone stores only if the host has no other stores.
func (r *Reconciler) FindUnremovedStores(ctx context.Context, jobs *Jobs, names []string) ([]topology.Node, error) {
	return r.find(ctx, jobs, names, false)
}

// CheckRebuilt returns a refusal if [Reconciler.FindUnremovedStores] has left out a store that no rebuild has replaced.
func (r *Reconciler) CheckRebuilt(jobs *Jobs) error {
	for _, o := range r.outcomes {
		store := job.StoreSpec{ID: o.StoreID, Address: o.Address}
		if jobs.Protections.Of(&store).Find(job.Protection.IsRebuild) == nil || !jobs.HasSuccessor(&store) {
			err := r.advisor.newNotRebuiltError(&store)
			r.setOutcome(store, err)

			return err
		}
	}

	return nil
}

func (a advisor) newNotRebuiltError(s *job.StoreSpec) error {
	return failure.Refused.New(s.String()+" was not rebuilt, because another command has removed it",
		"once it is pruned, add its node with tiup cluster scale-out; to see its state: %v", advice.Display.On(a.clusterArgs))
}

func (r *Reconciler) find(ctx context.Context, jobs *Jobs, names []string, tearsDown bool) (nodes []topology.Node, err error) {
	f := finder{r: r, jobs: jobs, match: r.session.Match(r.session.Snap), tearsDown: tearsDown}
	f.match.IncludeTombstones = tearsDown

	if jobs.Hosts, err = r.session.RemovedHosts(ctx); err != nil {
		return nil, err
	}

	for _, name := range names {
		found, nameErr := f.resolve(ctx, strings.TrimSpace(name))
		err = errors.Join(err, nameErr)

		for _, n := range found {
			if !slices.Contains(session.NodeNames(nodes), session.NodeName(n)) {
				nodes = append(nodes, n)
			}
		}
	}

	return nodes, err
}

// finder resolves names against PD and the topology, and then against ebb's records.
type finder struct {
	r         *Reconciler
	jobs      *Jobs
	match     *topology.Match
	tearsDown bool
}

func (f *finder) resolve(ctx context.Context, name string) ([]topology.Node, error) {
	sess := f.r.session
	nodes, lookupErr := sess.SelectNodes(f.match, []string{name})

	if errors.Is(lookupErr, topology.ErrNoSuchNode) {
		return f.resolveEarlier(ctx, name, lookupErr)
	}

	var found []topology.Node

	for _, n := range nodes {
		if n.Store != nil || f.tearsDown {
			found = append(found, n)
			continue
		}

		// The topology has the node, but PD has no store for it. PD may have dropped the record.
		_, noStoreErr := sess.FindStores([]string{n.Name()})

		dropped, err := f.resolveEarlier(ctx, n.Name(), noStoreErr)
		if err != nil {
			return nil, err
		}

		if len(dropped) == 0 {
			return nil, noStoreErr
		}

		found = append(found, dropped...)
	}

	return found, lookupErr
}

// resolveEarlier resolves a name for which PD has no store. It returns lookupErr unless the name can only mean stores
// that have left.
func (f *finder) resolveEarlier(ctx context.Context, name string, lookupErr error) (nodes []topology.Node, err error) {
	sess := f.r.session

	earlier, err := f.jobs.FindEarlier(ctx, sess, name)
	if err != nil {
		return nil, err
	}

	if host, ok := f.jobs.Hosts.FindRemoved(name); ok && earlier == nil {
		earlier = []job.StoreSpec{{ID: host.ID, Node: host.Node, Address: host.Address}}
	}

	if earlier == nil {
		return nil, lookupErr
	}

	for _, store := range earlier {
		isReused := slices.ContainsFunc(sess.Snap.Stores, func(s cluster.Store) bool {
			return topology.SameAddress(s.Address, store.Address) && topology.IsRival(&s, sess.Snap.Store(store.ID))
		})
		isAmbiguous := isReused && name != store.ID.String()

		if isAmbiguous || !sess.Snap.Store(store.ID).Gone() {
			return nil, lookupErr
		}

		listed := slices.IndexFunc(f.match.Nodes, func(n topology.Node) bool { return isNodeOfDroppedStore(n, store) })
		isInTopology := listed >= 0

		host := f.jobs.Hosts.Find(store.ID, store.Address)
		canCleanHost := f.tearsDown && host.Instance != nil
		hasWork := isInTopology || canCleanHost

		switch {
		case isInTopology && f.tearsDown: // even if the host is clean: an earlier prune may have used another topology file
			nodes = append(nodes, f.match.Nodes[listed])
		case host.Clean:
			f.r.noteRemoved(store, fmt.Sprintf("%s was removed by %s %s ago", &store, host.Actor, humanize.Age(sess.Now().Sub(host.Since))))
		case store.ID != 0 && hasWork:
			nodes = append(nodes, topology.Node{Store: DroppedStore(store)})
		case host.Address != "":
			f.r.noteRemoved(store, store.String()+" was removed from the topology and from PD, but its host was not verified as clean")
		default:
			f.r.noteRemoved(store, store.String()+" was removed, but not by ebb: PD no longer has a record of it")
		}
	}

	return nodes, nil
}

func isNodeOfDroppedStore(n topology.Node, store job.StoreSpec) bool {
	if !n.Missing() {
		return false
	}

	return n.Instance.ID == store.Node || topology.SameAddress(n.Address(), store.Address)
}

// DroppedStore returns a Tombstone record in place of one that PD has dropped.
func DroppedStore(s job.StoreSpec) *cluster.Store {
	return &cluster.Store{ID: s.ID, Address: s.Address, State: cluster.Tombstone, StateName: cluster.StateTombstone}
}

// FindEarlier returns the stores with an ID, address or host whose removal was ever approved. It finds the stores
// that PD and the topology no longer have. The result has only their identities.
func (j *Jobs) FindEarlier(ctx context.Context, sess *session.Session, name string) ([]job.StoreSpec, error) {
	history, err := storageOf(sess).History(ctx)
	stores := lists.Map(history, func(first job.FirstApproval) job.StoreSpec { return first.Store })

	for _, one := range j.All {
		stores = append(stores, one.Spec.Stores...)
	}

	var found job.Spec

	for _, s := range stores {
		if s.HasName(name) {
			found.Put(*s.Ref().Spec())
		}
	}

	return found.Stores, err
}
