// Package audit reconstructs the history of a cluster's scale-ins from ebb's records, PD's stores and the samples
// on this machine.
package audit

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/observe/jobview"
	"ebb/internal/observe/sampling"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// History lists the changes to a cluster and their outcome. If PD was not read, it has only ScaleIns.
type History struct {
	// Operations lists the commands that changed the cluster, oldest first.
	Operations []state.Operation `json:"operations,omitzero"`
	// Stores has the outcome of every scale-in, including those that another tool started.
	Stores []*StoreHistory `json:"stores,omitzero"`
	// UndoRecords has the earlier settings of the stores that ebb has taken offline, until they are Tombstone.
	UndoRecords []state.UndoRecord `json:"undo_records,omitzero"`
	// Speed lists the store limits that are currently raised.
	Speed *limits.Speed `json:"speed,omitempty"`
	// Hosts lists the hosts that still need cleanup.
	Hosts []state.RemovedHost `json:"hosts,omitzero"`
	// Jobs lists the jobs, oldest first.
	Jobs []jobview.JobView `json:"jobs,omitzero"`
	// ScaleIns has the migrations that this machine has sampled, oldest first. A store can appear more than once.
	ScaleIns []*sampling.ScaleIn `json:"scale_ins"`
}

// Load reads the history of the session's cluster. It omits the entries that finished before since.
// The session must have a snapshot.
func Load(ctx context.Context, sess *session.Session, since time.Time) (*History, error) {
	operations, operationsErr := state.Operations(ctx, sess.State)
	undoRecords, undoErr := sess.UndoRecords(ctx)
	own := sess.Limits(ctx, sess.Snap)
	hosts, hostsErr := state.ReadHosts(ctx, sess.State)
	unfinished, jobs, jobsErr := jobview.Load(ctx, sess, own)

	if err := cmp.Or(operationsErr, undoErr, own.Err, hostsErr, jobsErr); err != nil {
		return nil, failure.Inconclusive.Wrap(err, "")
	}

	jobs = append(jobs, unfinished...)
	slices.SortStableFunc(jobs, func(a, b jobview.JobView) int { return a.CreatedAt.Compare(b.CreatedAt) })

	// The lists are not nil, so that JSON distinguishes an empty list from one that was not read.
	history := &History{
		Operations:  append([]state.Operation{}, operations...),
		Stores:      []*StoreHistory{},
		UndoRecords: []state.UndoRecord{},
		Speed:       own.Speed(),
		Hosts:       []state.RemovedHost{},
	}

	for _, s := range storeHistories(sess.Snap, sess.Topology, operations, undoRecords, hosts) {
		s.addApprovals(jobs)

		if s.IsUnfinished() || !s.StartedAt.Before(since) || !s.EndedAt.Before(since) {
			history.Stores = append(history.Stores, s)
		}

		if undo, ok := undoRecords[s.ID]; ok && s.State == job.RemovalOffline {
			history.UndoRecords = append(history.UndoRecords, undo)
		}
	}

	for _, key := range slices.Sorted(maps.Keys(hosts)) {
		if h := hosts[key]; !h.Clean && !h.Abandoned {
			history.Hosts = append(history.Hosts, h)
		}
	}

	history.Operations = slices.DeleteFunc(history.Operations, func(o state.Operation) bool {
		return o.StartedAt.Before(since) && o.EndedAt.Before(since) && o.Result != state.Running
	})

	history.Jobs = slices.DeleteFunc(jobs, func(j jobview.JobView) bool {
		hasRunSince := slices.ContainsFunc(history.Operations, func(o state.Operation) bool { return o.Job == j.ID })
		return j.CreatedAt.Before(since) && !hasRunSince && j.State == jobview.Finished
	})

	return history, nil
}

// AddScaleIns adds the sampled scale-ins that were last seen at or after since. snap is nil if PD was not read.
func (h *History) AddScaleIns(scaleIns []*sampling.ScaleIn, snap *cluster.Snapshot, since time.Time) {
	for _, s := range scaleIns {
		if snap != nil && s.Result == sampling.ScalingIn {
			if now := snap.Store(s.StoreID); now == nil || !now.Leaving() {
				s.Result = sampling.Unseen
			}
		}

		if !s.LastSeen.Before(since) {
			h.ScaleIns = append(h.ScaleIns, s)
		}
	}
}

// IsEmpty reports whether the history has no entries.
func (h *History) IsEmpty() bool {
	return len(h.Operations)+len(h.Stores)+len(h.Hosts)+len(h.Jobs)+len(h.ScaleIns) == 0
}

// StoreHistory is the outcome of the scale-in of one store.
type StoreHistory struct {
	state.StoreRef
	// State is Up, Offline, Tombstone, "not in PD", "Removed (not cleaned)", "Removed (files left)" or Removed.
	State job.Removal `json:"state"`
	// StartedAt and StartedBy are omitted if another tool started the scale-in.
	StartedAt time.Time `json:"started_at,omitzero"`
	StartedBy string    `json:"started_by,omitempty"`
	// EndedAt and EndedBy record when and by whom the host was cleaned or declared destroyed, or the
	// scale-in was cancelled.
	EndedAt time.Time `json:"ended_at,omitzero"`
	EndedBy string    `json:"ended_by,omitempty"`
	// ReplacedBy is the store that now has the address of this former store, or 0. The directories in the
	// topology then belong to the new store, so there is nothing to prune.
	ReplacedBy cluster.StoreID `json:"replaced_by,omitzero"`
	// Reason is the value of --reason.
	Reason string `json:"reason,omitempty"`
	// Regions is the Region count when ebb set the store Offline, and Migrated is how many of them have left. Both
	// are omitted if the count is unknown.
	Regions  int `json:"regions,omitempty"`
	Migrated int `json:"migrated_regions,omitempty"`
	// Items lists the directories and units that ebb has deleted or left on the host.
	Items []state.HostItem `json:"items,omitempty"`
	// Cancellation is set if the last job of the store was cancelled.
	Cancellation *job.Protection `json:"cancellation,omitempty"`
	// Rebuilt is set if force-remove --rebuild has replaced the store on its host.
	Rebuilt bool `json:"rebuilt,omitempty"`
	// Host is the record of the teardown, or the zero value.
	Host state.RemovedHost `json:"-"`
}

// storeHistories merges the audit log, the undo records and the host records with PD's current stores. The
// result is sorted by store ID, and ends with the nodes that had none.
func storeHistories(
	snap *cluster.Snapshot, topo *topology.Topology, operations []state.Operation, undoRecords state.UndoRecords, hosts state.RemovedHosts,
) []*StoreHistory {
	byID := make(map[cluster.StoreID]*StoreHistory)
	ensure := func(id cluster.StoreID, address string) *StoreHistory {
		if byID[id] == nil {
			byID[id] = &StoreHistory{StoreRef: state.StoreRef{ID: id, Address: address}}
		}

		return byID[id]
	}

	// Only the audit log shows who force-removed a store, and who started and cancelled the scale-in of a
	// store that is Up again.
	scaleIns := make(map[cluster.StoreID]state.Operation)

	for _, o := range operations {
		for _, ref := range o.Stores {
			now := snap.Store(ref.ID)

			switch up := now != nil && now.State == cluster.Up; {
			case o.Command == change.OpScaleIn:
				scaleIns[ref.ID] = o

			case o.Command == change.OpCancelOffline && up:
				first := scaleIns[ref.ID]
				byID[ref.ID] = &StoreHistory{
					StoreRef: ref, StartedAt: first.StartedAt, StartedBy: first.Actor, EndedAt: o.StartedAt, EndedBy: o.Actor,
					Reason: first.Reason,
				}

			case o.Command == change.OpForceRemove && !up && byID[ref.ID] == nil:
				byID[ref.ID] = &StoreHistory{StoreRef: ref, StartedAt: o.StartedAt, StartedBy: o.Actor, Reason: o.Reason}
			}
		}
	}

	for id, undo := range undoRecords {
		s := ensure(id, undo.Address)
		*s = StoreHistory{StoreRef: s.StoreRef, StartedAt: undo.Since, StartedBy: undo.Actor, Reason: undo.Reason, Regions: undo.Regions}
	}

	for _, s := range snap.Stores {
		if s.State != cluster.Up {
			ensure(s.ID, s.Address)
		}
	}

	var unregistered []*StoreHistory

	for _, key := range slices.Sorted(maps.Keys(hosts)) {
		if host := hosts[key]; host.ID == 0 {
			unregistered = append(unregistered, &StoreHistory{StoreRef: state.StoreRef{Address: host.Address}, Host: host})
		} else {
			ensure(host.ID, host.Address).Host = host
		}
	}

	delete(byID, 0) // ID 0 is a node that never registered as a store

	all := slices.SortedFunc(maps.Values(byID), func(a, b *StoreHistory) int { return cmp.Compare(a.ID, b.ID) })
	all = append(all, unregistered...)

	observed := &job.Observation{Stores: cluster.IndexStores(snap.Stores), Hosts: hosts, Topology: topo}

	for _, s := range all {
		s.setState(observed)
		s.countMigrated(snap.Store(s.ID))
		s.Items = listItems(&s.Host)
	}

	return all
}

// HasHostRecord reports whether ebb has started the teardown, or has removed the node without one.
func (s *StoreHistory) HasHostRecord() bool { return s.Host.ID != 0 || s.Host.Address != "" }

// countMigrated sets Migrated from PD's current record of the store, so that it does not depend on when ebb was watching.
func (s *StoreHistory) countMigrated(now *cluster.Store) {
	switch {
	case now == nil:
		s.Migrated = s.Regions
	case now.State == cluster.Up: // Regions have returned since the cancellation
		s.Regions = 0
	default:
		s.Migrated = max(s.Regions-now.RegionCount, 0)
	}
}

// setState sets the fields that follow from the present state of the cluster.
func (s *StoreHistory) setState(now *job.Observation) {
	store := &job.StoreSpec{ID: s.ID, Address: s.Address}
	if !s.Host.Clean && !s.Host.Abandoned { // after a finished removal, the node can be a new deployment
		store.Node = s.Host.Node
	}

	s.State = now.Removal(store)

	if s.State == job.RemovalDone || s.State == job.RemovalFilesLeft {
		s.EndedAt, s.EndedBy = s.Host.Since, s.Host.Actor
	}

	if s.State != job.RemovalUp {
		s.ReplacedBy = now.Successor(store)
	}
}

// addApprovals adds the facts from the jobs of the store. jobs are sorted from old to new.
func (s *StoreHistory) addApprovals(jobs []jobview.JobView) {
	for _, j := range jobs {
		entry := j.Spec.Store(s.ID, s.Host.Node)
		if entry == nil {
			continue
		}

		s.Cancellation = entry.Cancellation()
		s.Rebuilt = entry.Rebuild && s.Host.Abandoned

		if !entry.IsCancelled() {
			s.Reason = cmp.Or(s.Reason, j.Reason)
		}

		if s.Rebuilt {
			s.Items = lists.Map(entry.Deletions, func(dir string) state.HostItem {
				return state.HostItem{Name: dir, Action: state.ItemMoved}
			})
		}
	}

	s.Reason = cmp.Or(s.Reason, s.Host.Reason)
}

// listItems returns the recorded items of a host. Unless a deletion was started, it adds the unit and the directories
// that the topology had.
func listItems(host *state.RemovedHost) []state.HostItem {
	items := slices.Clone(host.Items)
	if host.Instance == nil || host.StartedOn != "" {
		return items
	}

	dirs := topology.PathsOf(topology.Outermost(host.Instance.Directories()))

	for _, name := range append([]string{host.Instance.Unit}, dirs...) {
		if !slices.ContainsFunc(items, func(item state.HostItem) bool { return item.Name == name }) {
			items = append(items, state.HostItem{Name: name, Action: state.ItemLeft})
		}
	}

	return items
}

// IsUnfinished reports whether the store is still being scaled in, or still has to be pruned.
func (s *StoreHistory) IsUnfinished() bool {
	needsPrune := s.State == job.RemovalTombstone && s.ReplacedBy == 0
	return needsPrune || s.State == job.RemovalOffline || s.State == job.RemovalNotCleaned
}
