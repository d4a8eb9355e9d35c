package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/engine/job"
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

// FindUnremovedStores is like FindUnremoved for the other commands. Each node has a store, and a host stands for its
// Tombstone stores only if it has no others.
func (r *Reconciler) FindUnremovedStores(ctx context.Context, jobs *Jobs, names []string) ([]topology.Node, error) {
	return r.find(ctx, jobs, names, false)
}

func (r *Reconciler) find(ctx context.Context, jobs *Jobs, names []string, tearsDown bool) (nodes []topology.Node, err error) {
	f := finder{r: r, jobs: jobs, match: r.session.Match(r.session.Snap), tearsDown: tearsDown}
	f.match.IncludeTombstones = tearsDown

	if jobs.Hosts, err = r.session.RemovedHosts(ctx); err != nil {
		return nil, err
	}

	for _, name := range names {
		found, failed := f.resolve(ctx, strings.TrimSpace(name))
		err = errors.Join(err, failed)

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
	nodes, unknown := sess.SelectNodes(f.match, []string{name})

	if errors.Is(unknown, topology.ErrNoSuchNode) {
		return f.resolveEarlier(ctx, name, unknown)
	}

	var found []topology.Node

	for _, n := range nodes {
		if n.Store != nil || f.tearsDown {
			found = append(found, n)
			continue
		}

		_, noStore := sess.FindStores([]string{n.Name()})

		dropped, err := f.resolveEarlier(ctx, n.Name(), noStore)
		if err != nil || len(dropped) == 0 {
			return nil, cmp.Or(err, noStore)
		}

		found = append(found, dropped...)
	}

	return found, unknown
}

// resolveEarlier resolves a name for which PD has no store. It returns unknown unless the name can only mean stores
// that have left.
func (f *finder) resolveEarlier(ctx context.Context, name string, unknown error) (nodes []topology.Node, err error) {
	sess := f.r.session

	earlier, err := f.jobs.FindEarlier(ctx, sess, name)
	if err != nil {
		return nil, err
	}

	if host, ok := f.jobs.Hosts.FindRemoved(name); ok && earlier == nil {
		earlier = []job.StoreSpec{{ID: host.ID, Node: host.Node, Address: host.Address}}
	}

	if earlier == nil {
		return nil, unknown
	}

	for _, store := range earlier {
		gone, host := DroppedStore(store), f.jobs.Hosts.Find(store.ID, store.Address)
		hasSuccessor := slices.ContainsFunc(sess.Snap.Stores, func(s cluster.Store) bool { return !s.Gone() && topology.SameAddress(s.Address, store.Address) })
		listed := slices.IndexFunc(f.match.Nodes, func(n topology.Node) bool {
			return n.Missing() && (n.Instance.ID == store.Node || topology.SameAddress(n.Address(), store.Address))
		})

		switch {
		case !sess.Snap.Store(store.ID).Gone(), hasSuccessor && name != store.ID.String():
			return nil, unknown
		case listed >= 0 && f.tearsDown: // even if the host is clean: the removal can have edited another file
			nodes = append(nodes, f.match.Nodes[listed])
		case host.Clean:
			f.r.noteRemoved(store, fmt.Sprintf("%s was removed by %s %s ago", &store, host.Actor, humanize.Age(sess.Now().Sub(host.Since))))
		case store.ID != 0 && (listed >= 0 || host.Instance != nil && f.tearsDown):
			nodes = append(nodes, topology.Node{Store: gone})
		case host.Address != "":
			f.r.noteRemoved(store, store.String()+" was removed from the topology and from PD, but its host was not verified as clean")
		default:
			f.r.noteRemoved(store, store.String()+" was removed, but not by ebb: PD no longer has a record of it")
		}
	}

	return nodes, nil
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
			found.Put(job.StoreSpec{ID: s.ID, Node: s.Node, Address: s.Address})
		}
	}

	return found.Stores, err
}
