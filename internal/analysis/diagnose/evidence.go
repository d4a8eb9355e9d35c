package diagnose

import (
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/loss"
	"ebb/internal/analysis/machine"
	"ebb/internal/analysis/movement"
	"ebb/internal/analysis/pdhealth"
	"ebb/internal/analysis/placement"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Evidence is the complete input of a diagnosis. It can be exported and analyzed elsewhere.
type Evidence struct {
	Format int `json:"format"`

	// Tool is the name and version of the program that collected the evidence.
	Tool string `json:"tool,omitempty"`

	// ClusterArgs holds the command-line arguments that select the cluster. Certificates holds the TLS options
	// that pd-ctl and curl need to reach PD.
	ClusterArgs  advice.ClusterArgs `json:"-"`
	Certificates string             `json:"-"`

	*cluster.Snapshot `json:"snapshot"`
	Subjects

	// Unread holds the error of each failed request, including those of the snapshot. Absent holds the
	// reason for each request that was skipped.
	Unread map[cluster.Field]string `json:"unread,omitempty"`
	Absent map[cluster.Field]string `json:"absent,omitempty"`

	// Running are PD's current operators. Records are those that ended in the last ten minutes.
	Running []cluster.Operator `json:"operators,omitempty"`
	Records []cluster.Operator `json:"operator_records,omitempty"`

	// Waits describes the operators that have been running for at least movement.LongStep.
	Waits []Wait `json:"waits,omitempty"`

	// Free lists moves that PD could start now. It is set only if no operator is moving a peer off the
	// subject stores.
	Free []movement.Transfer `json:"free_moves,omitempty"`

	// DenyRules are the IDs of the Region label rules that set schedule=deny.
	DenyRules []string            `json:"deny_rules,omitempty"`
	Stats     cluster.RegionStats `json:"region_stats"`
	PDStarted time.Time           `json:"pd_started"`

	// PDElected is when the previous PD leader last worked, on PD's clock; zero if unknown. The caller sets it if
	// [Evidence.MayBeAdvancing].
	PDElected time.Time `json:"pd_elected,omitzero"`

	// Lost counts the Regions that have no live majority and have a peer on a store that cannot vote. Dead
	// groups the replicas on silent stores by the cause that blocks their replacement.
	Lost cluster.RegionCount `json:"lost"`
	Dead blockedList         `json:"dead,omitempty"`

	// Replicas counts the Regions that lack live replicas. It is nil if no store has failed and no Region misses a
	// peer, and in the diagnosis of one Region.
	Replicas *loss.Replicas `json:"replicas,omitempty"`

	// MissingVotes explains the Regions that have no live majority.
	MissingVotes loss.MissingVotes `json:"missing_votes,omitzero"`

	// ReportedDown lists the silent stores of which a Region's leader reports a peer as down.
	ReportedDown []cluster.StoreID `json:"reported_down,omitempty"`

	// Down lists the stores with peers reported as down in unavailable Regions. Before PD 8.5.5, this is
	// the only sign of a network partition.
	Down []cluster.StoreID `json:"down,omitempty"`

	// Pending has examples of the peers that stay pending on each live store.
	Pending map[cluster.StoreID][]PendingPeer `json:"pending,omitempty"`

	// Lacking groups under-replicated Regions by the reason PD has not added a replica.
	Lacking blockedList `json:"lacking,omitempty"`

	// Bound counts, for each store with a hung disk, the Regions that are not known to have a majority
	// without that store.
	Bound map[cluster.StoreID]*cluster.RegionCount `json:"bound,omitempty"`

	// OneMachine counts the Regions that become unavailable if a machine fails that PD treats as several
	// locations. The key is the machine's first store.
	OneMachine      map[cluster.StoreID]*cluster.RegionCount   `json:"one_machine,omitempty"`
	EarlyTombstones map[cluster.StoreID]cluster.EarlyTombstone `json:"early_tombstones,omitempty"`

	// WrongEngine counts the peers that the engine of their store cannot hold. It has an entry only for the
	// stores that may have such peers.
	WrongEngine map[cluster.StoreID]*cluster.RegionCount `json:"wrong_engine,omitempty"`

	// Region is the only Region that was examined, or 0 if all Regions of the stores were.
	Region cluster.RegionID `json:"region,omitempty"`

	// OwnLimits are the store limits that ebb has lowered, and that PD has.
	OwnLimits []movement.OwnLimit `json:"own_limits,omitempty"`

	// Past is ebb's own history of each scale-in. Later is an optional second sample of the Region counts.
	Past  map[cluster.StoreID]movement.History `json:"past,omitempty"`
	Later map[cluster.StoreID]movement.Sample  `json:"later,omitempty"`

	// The remaining fields do not come from PD. The caller of Collect sets them.

	// Pauses has, for each store that ebb has stopped, who paused it and until when.
	Pauses map[cluster.StoreID]string `json:"pauses,omitempty"`

	// Unrepaired are the failed stores that nobody is removing, and whose failure therefore is a problem. Only ebb diagnose
	// sets it, because such a failure neither refuses nor explains a scale-in.
	Unrepaired []cluster.StoreID `json:"unrepaired,omitempty"`

	// Tuned is set while a process of ebb controls the speed, even before it has raised the store limits. Restored is set
	// between ebb pd restore and ebb pd resume.
	Tuned    bool `json:"tuned,omitempty"`
	Restored bool `json:"restored,omitempty"`

	// Tables maps table IDs to the information that a TiDB server returned.
	Tables map[cluster.Table]cluster.TableInfo `json:"tables"`

	// Nodes lists the store instances of the topology. It is nil if no topology was read.
	Nodes []TopologyNode `json:"nodes"`

	// Returned maps each removed store that is running again to the number of leaders that the store
	// itself reports.
	Returned map[cluster.StoreID]int `json:"returned,omitempty"`

	// Unjoined lists the nodes of the topology that PD has no record of. It is nil if they were not inspected.
	Unjoined []liveness.UnjoinedNode `json:"unjoined"`

	// Works has what the jobs and the cancellations mean for each store.
	Works advice.Works `json:"works,omitempty"`

	// Unwritable has the names of the PD members that respond, but cannot write, and WriteTimeouts of those that
	// may only be slow. MembersProbed is set if that was tested.
	Unwritable    []string `json:"unwritable_members,omitempty"`
	WriteTimeouts []string `json:"write_timeout_members,omitempty"`
	MembersProbed bool     `json:"members_probed,omitempty"`
	// PDDatabase is the largest database among the PD members. It is zero if no member was probed.
	PDDatabase pdhealth.Database `json:"pd_database,omitzero"`

	// Components are the processes that hold no Regions. It is nil if they were not surveyed.
	Components *machine.Cluster `json:"components,omitempty"`

	// Hosts holds the inspected process state of the stores that send no heartbeats.
	Hosts map[cluster.StoreID]liveness.Process `json:"hosts,omitempty"`
	// NewStores has the process of each rebuild's new store until it has sent a heartbeat, by the ID of the old store.
	NewStores map[cluster.StoreID]liveness.Process `json:"new_stores,omitempty"`
}

// Subjects holds the stores under diagnosis and statistics of their Regions. A subject store that is still
// Up is evaluated as if it were being scaled in.
type Subjects struct {
	Asked     []cluster.StoreID   `json:"asked"`
	Summaries []StoreSummary      `json:"summaries"`
	Forecast  *placement.Forecast `json:"forecast,omitempty"`

	// TargetStores repeats Forecast.TargetStores, which the JSON of a forecast omits.
	TargetStores []cluster.StoreID `json:"target_stores,omitempty"`

	// TimedOut counts Regions whose last move timed out, and HalfDone those stuck in a joint state. Big
	// Regions may exceed PD's operator timeout. Fragile Regions have a majority but a down peer on another
	// store. Orphaned Regions have a peer on a store unknown to PD. Denied Regions overlap a key range
	// with schedule=deny.
	TimedOut, HalfDone, Big, Fragile, Orphaned, Denied cluster.RegionCount

	// Shared counts the Regions that also have a peer on a store that ebb has stopped.
	Shared []SharedRegions `json:"shared,omitempty"`

	survey *placement.Survey
}

// StoreSummary describes one subject store.
type StoreSummary struct {
	ID            cluster.StoreID `json:"store_id"`
	Address       string          `json:"address"`
	Engine        cluster.Engine  `json:"engine"`
	State         string          `json:"state"`
	Regions       int             `json:"regions"`
	Leaders       int             `json:"leaders"`
	RegionSizeMiB int64           `json:"region_size_mib"`

	// HeartbeatAge is the time since the last heartbeat, or 0 if the store is sending heartbeats.
	HeartbeatAge time.Duration `json:"heartbeat_age_ns,omitempty"`
}

// TopologyNode is a TiKV or TiFlash instance in the topology.
type TopologyNode struct {
	Address string          `json:"address"`
	StoreID cluster.StoreID `json:"store_id,omitempty"` // 0 if PD has no such store
	Offline bool            `json:"offline,omitempty"`  // tiup's offline flag
	Restart string          `json:"-"`                  // instructions for a restart
}

// Keys of Evidence.Unread and Evidence.Absent for data that is not part of the snapshot.
const (
	FieldRegions    = "regions"
	FieldRegionGaps = "region_gaps"

	fieldOperators = "operators"
	fieldRecords   = "operator_records"
	fieldLabels    = "region_labels"
	fieldStats     = "region_stats"
	fieldStatus    = "pd_status"
	fieldLacking   = "lacking_peers"
	fieldPending   = "pending_peers"
	fieldOwnLimits = "own_limits"
	fieldPeerRoles = "peer_roles"
)

// newEvidence returns evidence that contains only snap. It copies the snapshot's errors because they are
// omitted from the snapshot's JSON.
func newEvidence(snap *cluster.Snapshot) *Evidence {
	ev := &Evidence{
		Format:     evidenceFormat,
		Snapshot:   snap,
		Subjects:   Subjects{Forecast: new(placement.Forecast)},
		Unread:     map[cluster.Field]string{},
		Absent:     map[cluster.Field]string{},
		Bound:      map[cluster.StoreID]*cluster.RegionCount{},
		OneMachine: map[cluster.StoreID]*cluster.RegionCount{},

		EarlyTombstones: map[cluster.StoreID]cluster.EarlyTombstone{},
	}

	for field, err := range snap.Unread {
		ev.Unread[field] = err.Error()
	}

	return ev
}

// wasRead reports whether no request for the given fields failed.
func (ev *Evidence) wasRead(fields ...cluster.Field) bool {
	return !slices.ContainsFunc(fields, func(f cluster.Field) bool {
		return ev.Unread[f] != ""
	})
}

// stores looks up stores by ID, skipping those unknown to PD.
func (ev *Evidence) stores(ids ...cluster.StoreID) (list storeList) {
	for _, id := range ids {
		if s := ev.Store(id); s != nil {
			list = append(list, s)
		}
	}

	return list
}

// filterByCondition returns the stores that have condition c.
func (ev *Evidence) filterByCondition(c cluster.Condition, stores storeList) storeList {
	return lists.Where(stores, func(s *cluster.Store) bool {
		return ev.Has(s, c)
	})
}

// filterByAbility returns the stores that have the given ability.
func (ev *Evidence) filterByAbility(a cluster.Ability, stores storeList) storeList {
	return lists.Where(stores, func(s *cluster.Store) bool {
		return ev.Can(s, a)
	})
}

// lacksHeartbeats reports whether a store has stopped sending heartbeats or has not sent one yet.
func (ev *Evidence) lacksHeartbeats(s *cluster.Store) bool {
	return ev.Has(s, cluster.Silent) || ev.Has(s, cluster.Unheard)
}

// nonVotingStores returns the stores that are silent, hung or partitioned.
func (ev *Evidence) nonVotingStores() storeList {
	return slices.Concat(ev.With(cluster.Silent), ev.With(cluster.Hanging), ev.With(cluster.CutOff))
}
