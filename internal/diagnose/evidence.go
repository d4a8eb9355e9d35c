package diagnose

import (
	"slices"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/placement"
)

// EvidenceFormat is the version of Evidence as JSON. Fields are only added
// within a version.
const EvidenceFormat = 1

// Evidence is all that a diagnosis goes by. It can be written to a file and judged
// elsewhere.
type Evidence struct {
	Format int `json:"format"`
	// Tool is the program that read it, with its version.
	Tool string `json:"tool,omitempty"`
	// Cluster names the cluster on a command line; "" in a bundle.
	Cluster string `json:"-"`
	// Certificates are the options with which pd-ctl and curl reach PD; "" without TLS.
	Certificates string `json:"-"`
	// Stores are those that the question is about: the leaving ones, or those that
	// were named. A store that is Up is judged as if it were to leave.
	Stores   []cluster.StoreID `json:"stores"`
	Snapshot *cluster.Snapshot `json:"snapshot"`
	// Unread has the error of each reading that failed, by the name of the field
	// in cluster.Field; Absent the reason why there is nothing to read: it was not asked for.
	Unread map[cluster.Field]string `json:"unread,omitempty"`
	Absent map[cluster.Field]string `json:"absent,omitempty"`

	Running []cluster.Operator `json:"operators,omitempty"`
	// Records are operators that ended within the last ten minutes.
	Records     []cluster.Operator        `json:"operator_records,omitempty"`
	LabelRules  []cluster.RegionLabelRule `json:"region_labels,omitempty"`
	RegionStats *cluster.RegionStats      `json:"region_stats,omitempty"`
	// EarlyTombstones are stores that are Tombstone and still have regions.
	EarlyTombstones map[cluster.StoreID]cluster.EarlyTombstone `json:"early_tombstones,omitempty"`
	PDStatus        *cluster.PDStatus                          `json:"pd_status,omitempty"`
	// Tallies has one entry for every store of Stores.
	Tallies map[cluster.StoreID]*Tally `json:"tallies,omitempty"`
	// Region is set where only one is asked about; Tallies then know of no other.
	Region cluster.RegionID `json:"region,omitempty"`
	// Lost are the regions without a live majority that have a peer on a store without
	// heartbeats, whether or not that store is asked about.
	Lost cluster.RegionCount `json:"lost"`
	// Dead says what the replicas on stores without heartbeats wait for.
	Dead []placement.Hold `json:"dead,omitempty"`
	// OneMachine are the regions that stop with a machine that PD takes for several, by the first
	// of its stores.
	OneMachine map[cluster.StoreID]cluster.RegionCount `json:"one_machine,omitempty"`
	// Lacking says why PD has not added the replicas that Regions lack.
	Lacking []placement.Hold `json:"lacking,omitempty"`
	// Outlook says what the regions of Stores wait for, whether there is room for them, and
	// how long they take; nil when they were not read.
	Outlook *placement.Outlook `json:"outlook,omitempty"`
	// Past is what ebb knows of each scale-in from before this reading.
	Past map[cluster.StoreID]Past `json:"past,omitempty"`
	// Free are moves that nothing keeps PD from, though it runs no operator for these stores.
	Free []Move `json:"free_moves,omitempty"`
	// Waits are the operators that have not finished a step for a while.
	Waits []Wait `json:"waits,omitempty"`
	// Tuned is set while ebb has raised limits.
	Tuned bool `json:"tuned,omitempty"`
	// Later is a second reading of the stores, empty when one was enough.
	Later Reading `json:"later,omitzero"`
	// Tables are the names of tables by id, as far as a TiDB server told them.
	Tables map[int64]Table `json:"tables"`
	// Nodes are the stores as the topology has them; nil when it was not read.
	Nodes []Node `json:"nodes"`
	// Returned are stores that were removed from the cluster and run again, with the number
	// of Regions that they lead by their own word.
	Returned map[cluster.StoreID]int `json:"returned,omitempty"`
	// Led are the Regions of stores whose disk hangs, where all of them were read.
	Led map[cluster.StoreID]*Led `json:"led,omitempty"`
	// Restored is set while PD waits for ebb pd resume, after a restore of its metadata.
	Restored bool `json:"restored,omitempty"`
	// Hosts say why stores send no heartbeats.
	Hosts map[cluster.StoreID]Host `json:"hosts,omitempty"`
}

// The readings beside the snapshot.
const (
	FieldOperators    cluster.Field = "operators"
	FieldRecords      cluster.Field = "operator_records"
	FieldRegionLabels cluster.Field = "region_labels"
	FieldRegionStats  cluster.Field = "region_stats"
	FieldRegionGaps   cluster.Field = "region_gaps"
	FieldPDStatus     cluster.Field = "pd_status"
	FieldRegions      cluster.Field = "regions"
	FieldLacking      cluster.Field = "lacking_peers"
)

// Reading is what is compared between two moments.
type Reading struct {
	// After is the time since the first reading.
	After time.Duration `json:"after_ns"`
	// Regions are the numbers of Regions on the stores.
	Regions map[cluster.StoreID]int `json:"regions"`
}

// Table is what TiDB says of a table.
type Table struct {
	Name string `json:"name,omitempty"` // database.table
	// Gone is set when TiDB has answered that it has no such table: it was dropped, and its
	// rule goes when TiDB collects the garbage.
	Gone bool `json:"gone,omitempty"`
}

// Node is one TiKV or TiFlash instance of the topology.
type Node struct {
	ID      string          `json:"id"`
	StoreID cluster.StoreID `json:"store_id,omitempty"` // 0: PD has none for it
	Offline bool            `json:"offline,omitempty"`  // tiup's flag
	Restart string          `json:"-"`                  // how to restart it
}

// newEvidence begins with a snapshot. It takes over its errors, which are no part of its JSON.
func newEvidence(snap *cluster.Snapshot, stores []cluster.StoreID) *Evidence {
	ev := &Evidence{
		Format:   EvidenceFormat,
		Stores:   append([]cluster.StoreID{}, stores...),
		Snapshot: snap,
		Unread:   make(map[cluster.Field]string),
		Absent:   make(map[cluster.Field]string),
	}

	for field, err := range snap.Unread {
		ev.Unread[field] = err.Error()
	}

	return ev
}

// unread returns why a reading is missing, "" if it is there. What a bundle lacks without a
// reason was not read either.
func (ev *Evidence) unread(f cluster.Field) string {
	if text := ev.Unread[f]; text != "" {
		return text
	}

	missing := map[cluster.Field]bool{
		cluster.FieldSchedule:    ev.Snapshot.Schedule == nil,
		cluster.FieldReplication: ev.Snapshot.Replication == nil,
		FieldRegionStats:         ev.RegionStats == nil,
		FieldPDStatus:            ev.PDStatus == nil,
		FieldRegions:             ev.Outlook == nil,
	}
	if missing[f] && ev.Absent[f] == "" {
		return "it was not read"
	}

	return ""
}

// wasRead reports whether none of some readings is missing.
func (ev *Evidence) wasRead(fields ...cluster.Field) bool {
	return !slices.ContainsFunc(fields, func(f cluster.Field) bool { return ev.unread(f) != "" })
}

// supposing returns the snapshot as it would be if some stores were scaled in now. A store that
// was deleted by force and still runs counts as any other that leaves: it votes, and PD empties it.
func (ev *Evidence) supposing(leaving ...cluster.StoreID) *cluster.Snapshot {
	snap := *ev.Snapshot
	snap.Stores = slices.Clone(snap.Stores)
	for i := range snap.Stores {
		s := &snap.Stores[i]
		if s.State == cluster.Up && slices.Contains(leaving, s.ID) {
			s.State = cluster.Offline
		}

		s.PhysicallyDestroyed = s.PhysicallyDestroyed && ev.silent(s)
	}

	return &snap
}

// model returns where PD would move Regions if some stores were scaled in now.
func (ev *Evidence) model(leaving ...cluster.StoreID) *placement.Model {
	return placement.New(ev.supposing(leaving...), leaving, ev.Running)
}

// Leaving lists the stores that PD moves regions away from.
func Leaving(snap *cluster.Snapshot) []cluster.StoreID {
	return cluster.StoreIDs(cluster.StoresThat(snap.Stores, (*cluster.Store).Leaving))
}
