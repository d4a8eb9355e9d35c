package loss

import (
	"fmt"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// MissingVotes explains why Regions have no majority, by the stores of their voters.
type MissingVotes struct {
	// Failed are the stores that cannot vote.
	Failed []cluster.StoreID `json:"failed,omitempty"`
	// Pending and Down are live stores with a voter that its leader has reported as pending, or only as down.
	Pending []cluster.StoreID `json:"pending,omitempty"`
	Down    []cluster.StoreID `json:"down,omitempty"`
	// Healthy has the healthy voters of the Regions to which the pending voters would give a majority.
	Healthy []cluster.StoreID `json:"healthy,omitempty"`
}

// Add adds the voters of a Region that has no majority, except those on the lost stores. stores indexes snap.
func (m *MissingVotes) Add(r *cluster.Region, snap *cluster.Snapshot, stores cluster.Stores, lost map[cluster.StoreID]bool) {
	var healthy []cluster.StoreID

	cured := *r

	for _, p := range r.Peers {
		switch id := p.StoreID; {
		case p.Role == cluster.Learner, lost[id]:
		case !snap.Can(stores[id], cluster.Vote):
			m.Failed = addSorted(m.Failed, id)
		case r.IsPending(p.ID):
			m.Pending = addSorted(m.Pending, id)
			cured.Pending = nil
			cured.Down = lists.Without(cured.Down, func(d cluster.DownPeer) bool { return d.Peer.ID == p.ID })
		case r.IsDown(p.ID):
			m.Down = addSorted(m.Down, id)
		default:
			healthy = append(healthy, id)
		}
	}

	if cluster.EvaluateLoss(&cured, stores, lost, snap.ReadAt).Safe != cluster.No {
		m.Healthy = addSorted(m.Healthy, healthy...)
	}
}

func addSorted(list []cluster.StoreID, ids ...cluster.StoreID) []cluster.StoreID {
	list = lists.AppendNew(list, ids...)
	slices.Sort(list)

	return list
}

// Describe returns a line of evidence for each cause of missing votes. It omits the stores in explained, unless their
// voters are pending.
func (m *MissingVotes) Describe(explained ...cluster.StoreID) (lines []string) {
	isExplained := func(id cluster.StoreID) bool { return slices.Contains(explained, id) }
	add := func(ids []cluster.StoreID, format string) {
		if len(ids) > 0 {
			lines = append(lines, fmt.Sprintf(humanize.Inflect(len(ids), format), cluster.StoresText(ids)))
		}
	}

	add(m.Pending, "%s {is|are} live, but a voter there is pending: it lacks data, so its vote does not count")
	add(lists.Without(m.Down, isExplained), "%s {is|are} live, but a voter there is down: it does not respond to its leader")
	add(lists.Without(m.Failed, isExplained), "%s cannot vote: {it has|they have} failed, or {was|were} removed")

	return lines
}

// RestartDanger is the side effect of [MissingVotes.AdviseRestart].
const RestartDanger = "the restart loses no data, but other Regions that need the restarted store are unavailable meanwhile"

// AdviseRestart returns the restart that may let the pending voters catch up, or the zero value if that would restore
// no majority. After PD has once reported a store as Tombstone or not found, a TiKV sends it no Raft message until that
// TiKV restarts (tombstone_stores in src/server/raft_client.rs, TiKV 8.5.7).
func (m *MissingVotes) AdviseRestart() advice.Advice {
	if len(m.Healthy) == 0 {
		return advice.Advice{}
	}

	format := humanize.Inflect(len(m.Healthy), "restart {the TiKV|in turn the TiKVs} of %s, which may be ignoring "+
		"the pending voter on %s ({its log then has|their logs then have} StoreTombstone)")

	return advice.Text(fmt.Sprintf(format, cluster.StoresText(m.Healthy), cluster.StoresText(m.Pending)))
}
