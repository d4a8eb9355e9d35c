package pdtest

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"path"
	"slices"
	"sort"
	"strconv"
	"strings"

	"ebb/pdclient/cluster"
)

// AddRegion adds a Region, or replaces the one with the same id. It allows gaps and overlaps.
func (pd *PD) AddRegion(r cluster.Region) {
	defer pd.lock()()

	pd.dropRegion(r.ID)
	i := sort.Search(len(pd.regions), func(i int) bool {
		return bytes.Compare(pd.regions[i].StartKey, r.StartKey) > 0
	})
	pd.regions = slices.Insert(pd.regions, i, &r)
}

// AddRegions covers the key space with n Regions of 96 MiB with ids from 1000 on.
// Region i has voters on three of the given stores, or on all if there are fewer,
// starting with store i modulo their number, which leads.
func (pd *PD) AddRegions(n int, stores ...cluster.StoreID) {
	defer pd.lock()()

	pd.regions = nil

	var start []byte

	for i := range n {
		r := &cluster.Region{
			ID:                 cluster.RegionID(1000 + i),
			StartKey:           start,
			Epoch:              cluster.RegionEpoch{ConfVer: 5, Version: 10},
			ApproximateSizeMiB: 96,
			ApproximateKeys:    960000,
		}

		if i < n-1 {
			r.EndKey = binary.BigEndian.AppendUint64([]byte("t"), 1<<63+uint64(i+1))
		}

		for p := range min(3, len(stores)) {
			r.Peers = append(r.Peers, cluster.Peer{ID: uint64(1000000 + 3*i + p), StoreID: stores[(i+p)%len(stores)]})
		}

		r.Leader, start = r.Peers[0], r.EndKey
		pd.regions = append(pd.regions, r)
	}
}

// EditRegion changes a registered Region; its keys stay.
func (pd *PD) EditRegion(id cluster.RegionID, edit func(*cluster.Region)) {
	defer pd.lock()()
	edit(pd.region(id))
}

// MoveLeaders gives each Region that a store leads another leader, as the failure of that store does.
func (pd *PD) MoveLeaders(from cluster.StoreID) {
	defer pd.lock()()

	for _, r := range pd.regions {
		i := slices.IndexFunc(r.Peers, func(p cluster.Peer) bool { return p.StoreID != from && p.Role == cluster.Voter })
		if r.Leader.StoreID == from && i >= 0 {
			r.Leader = r.Peers[i]
		}
	}
}

// DropRegion deletes a Region and records its key range as a hole.
func (pd *PD) DropRegion(id cluster.RegionID) {
	defer pd.lock()()

	if r := pd.region(id); r != nil {
		pd.holes = append(pd.holes, [2][]byte{r.StartKey, r.EndKey})
	}

	pd.dropRegion(id)
}

func (pd *PD) dropRegion(id cluster.RegionID) {
	pd.regions = slices.DeleteFunc(pd.regions, func(r *cluster.Region) bool { return r.ID == id })
}

// Region returns a copy of a Region.
func (pd *PD) Region(id cluster.RegionID) (cluster.Region, bool) {
	defer pd.readLock()()

	r := *cmp.Or(pd.region(id), new(cluster.Region))
	r.Peers = slices.Clone(r.Peers)

	return r, r.ID != 0
}

func (pd *PD) region(id cluster.RegionID) *cluster.Region {
	for _, r := range pd.regions {
		if r.ID == id {
			return r
		}
	}

	return nil
}

// movePeer moves the peer of a Region to another store, or with 0 removes it.
func movePeer(r *cluster.Region, from, to cluster.StoreID) {
	r.PeerOn(from).StoreID = to
	r.Peers = slices.DeleteFunc(r.Peers, func(p cluster.Peer) bool { return p.StoreID == 0 })
	r.Epoch.ConfVer++

	if to != 0 {
		r.Epoch.ConfVer++
	}

	if r.Leader.StoreID == from {
		r.Leader = *cmp.Or(r.PeerOn(to), &r.Peers[0])
	}
}

// wireRegion is a Region as PD prints it.
type wireRegion struct {
	ID       cluster.RegionID    `json:"id"`
	StartKey []byte              `json:"start_key"`
	EndKey   []byte              `json:"end_key"`
	Epoch    cluster.RegionEpoch `json:"epoch"`
	Peers    []cluster.Peer      `json:"peers"`
	Leader   cluster.Peer        `json:"leader"`
	Down     []cluster.DownPeer  `json:"down_peers,omitempty"`
	Pending  []cluster.Peer      `json:"pending_peers,omitempty"`
	Size     int64               `json:"approximate_size"`
	Keys     int64               `json:"approximate_keys"`
}

// getRegion is where the versions differ most: an unknown Region is null, an
// object of zeros, or a 404; a Region without leader makes some panic.
func (pd *PD) getRegion(r *parsedCall) any {
	region := pd.region(cluster.RegionID(r.id))

	switch {
	case region == nil && pd.profile >= V26_3:
		return refuse(404, "[PD:region:ErrRegionNotFound]region %d not found", r.id)
	case region == nil && pd.profile >= V8_1:
		return wireRegion{}
	case region == nil:
		return nil
	case !region.HasLeader() && pd.profile == V7_1: // 7.1.2 and 7.1.3, among others
		return reply{500, plain("PANIC: runtime error: invalid memory address or nil pointer dereference")}
	}

	return toWire(region)
}

func toWire(r *cluster.Region) wireRegion {
	return wireRegion{
		ID:       r.ID,
		StartKey: r.StartKey,
		EndKey:   r.EndKey,
		Epoch:    r.Epoch,
		Peers:    r.Peers,
		Leader:   r.Leader,
		Down:     r.Down,
		Pending:  r.Pending,
		Size:     r.ApproximateSizeMiB,
		Keys:     r.ApproximateKeys,
	}
}

// listRegions returns a page of Regions, the Regions of a store, or the result of a Region check.
func (pd *PD) listRegions(r *parsedCall) any {
	limit, _ := strconv.Atoi(r.Query.Get("limit"))
	rules := cluster.NewRuleIndex(pd.rules, pd.RuleGroups)

	var list []wireRegion

	for _, region := range pd.regions {
		listed := region.PeerOn(r.id) != nil

		switch path.Base(r.Path) {
		case "key":
			reaches := len(region.EndKey) == 0 || string(region.EndKey) > r.Query.Get("key")
			listed = reaches && len(list) < min(limit, 10240)
		case "empty-region":
			listed = region.ApproximateSizeMiB <= 1
		case "miss-peer":
			want := 0
			for _, rule := range rules.At(region) {
				want += rule.Count
			}

			listed = len(region.Peers) < want
		}

		if listed {
			list = append(list, toWire(region))
		}
	}

	return object{"count": len(list), "regions": list}
}

// getHoles returns the gaps that DropRegion has left and that AddRegion has not closed.
// It ignores gaps between Regions that a test added itself.
func (pd *PD) getHoles(*parsedCall) any {
	return slices.DeleteFunc(slices.Clone(pd.holes), func(hole [2][]byte) bool {
		return slices.ContainsFunc(pd.regions, func(r *cluster.Region) bool {
			return bytes.Equal(r.StartKey, hole[0])
		})
	})
}

// getStats treats a range without an end key as a violation, because it can make a real PD spin until it
// is restarted.
func (pd *PD) getStats(r *parsedCall) any {
	end := r.Query.Get("end_key")
	if end == "" {
		pd.violations = append(pd.violations, "GET /stats/region: without end_key, which can hang PD")
	}

	type counts = map[cluster.StoreID]int64

	n, peers, leaders, sizes := 0, counts{}, counts{}, counts{}

	for _, region := range pd.regions {
		if string(region.StartKey) >= end {
			break
		}

		n++
		leaders[region.Leader.StoreID]++

		for _, p := range region.Peers {
			peers[p.StoreID]++
			sizes[p.StoreID] += region.ApproximateSizeMiB
		}
	}

	return object{
		"count":              n,
		"store_leader_count": leaders,
		"store_peer_count":   peers,
		"store_peer_size":    sizes,
	}
}

// AddOperator adds an operator of PD's own, such as "replace-rule-offline-peer", which is
// RUNNING or has ended.
func (pd *PD) AddOperator(id cluster.RegionID, desc, brief, kind, status string) {
	defer pd.lock()()
	pd.putOperator(&cluster.Region{ID: id}, desc, brief, kind, status)
}

// putOperator records an operator with the text that PD prints.
func (pd *PD) putOperator(r *cluster.Region, desc, brief, kind, status string) {
	text := fmt.Sprintf("%s {%s} (kind:%s, region:%d(%d, %d), createAt:%s, startAt:%[7]s, "+
		"currentStep:0, size:96, steps:[0:{remove peer on store 0}], timeout:[1m0s])",
		desc, brief, kind, r.ID, r.Epoch.Version, r.Epoch.ConfVer, pd.now())

	pd.operators[r.ID] = &cluster.Operator{Text: text, Desc: desc, Status: status, CreatedAt: pd.now()}
}

var noOperator = refuse(500, "[PD:operator:ErrOperatorNotFound]operator not found")

// getOperators lists the operators that run, or the records of those that have ended.
func (pd *PD) getOperators(r *parsedCall) any {
	from, _ := strconv.ParseInt(r.Query.Get("from"), 10, 64)
	records := r.Query.Has("from")

	var list []string

	for _, id := range slices.Sorted(maps.Keys(pd.operators)) {
		if op := pd.operators[id]; !records && op.Status == "RUNNING" {
			list = append(list, op.Text)
		} else if records && op.Status == "SUCCESS" && op.CreatedAt.Unix() >= from {
			list = append(list, fmt.Sprintf("%s finished (finishAt:%s, duration:1s)", op.Text, op.CreatedAt))
		}
	}

	if records && list == nil {
		return noOperator
	}

	return list
}

func (pd *PD) getOperator(r *parsedCall) any {
	if op := pd.operators[cluster.RegionID(r.id)]; op != nil {
		return "status: " + op.Status + ", operator: " + op.Text
	}

	return noOperator
}

var operatorNotAdded = refuse(500, "[PD:server:ErrAddOperator]failed to add operator, maybe already have one")

func (pd *PD) cancelOperator(r *parsedCall) any {
	op := pd.operators[cluster.RegionID(r.id)]
	if op == nil || op.Status != "RUNNING" {
		return noOperator
	}

	op.Status = "CANCEL"

	return "The pending operator is canceled."
}

// addOperator removes or moves a peer. It has the checks of PD, which do not include the majority.
func (pd *PD) addOperator(r *parsedCall) any {
	region, running := pd.region(r.in.RegionID), pd.operators[r.in.RegionID]
	from, to := cmp.Or(r.in.StoreID, r.in.FromStoreID), r.in.ToStoreID

	switch {
	case region == nil:
		return refuse(500, "[PD:region:ErrRegionNotFound]region %d not found", r.in.RegionID)
	case r.in.Name == "transfer-leader":
		return pd.transferLeader(region, to)
	case region.PeerOn(from) == nil || region.PeerOn(to) != nil:
		return refuse(500, "region has no peer in store %d", from)
	case !region.HasLeader() || region.InJointState() || to == 0 && len(region.Peers) == 1:
		return refuse(500, "cannot build operator for region with no leader, in joint state, or without a voter")
	case running != nil && running.Status == "RUNNING" && strings.Contains(running.Text, "kind:admin"):
		return operatorNotAdded
	}

	// From 7.1, an admin operator is exempt from the limits, but still takes the tokens that are there.
	charges := pd.chargesOf(region, from, to)
	if pd.profile < V7_1 && len(pd.checkCharges(charges)) > 0 {
		return operatorNotAdded
	}

	pd.payCharges(charges)

	desc, brief := "admin-remove-peer", fmt.Sprintf("rm peer: store [%d]", from)
	if to != 0 {
		desc, brief = "admin-move-peer", fmt.Sprintf("mv peer: store [%d] to [%d]", from, to)
	}

	pd.putOperator(region, desc, brief, "admin,region", "RUNNING")

	if pd.Obey {
		if to != 0 { // the leader sends the snapshot
			pd.refreshAfterOperator(region.Leader.StoreID)
		}

		pd.refreshAfterOperator(from, to)
		movePeer(region, from, to)
		pd.operators[region.ID].Status = "SUCCESS"
	}

	return "The operator is created."
}

// transferLeader finishes immediately, as it copies no data. PD rejects a transfer while it builds the operator
// (operator/builder.go), so a rejected transfer refreshes no bucket.
func (pd *PD) transferLeader(region *cluster.Region, to cluster.StoreID) any {
	switch peer := region.PeerOn(to); {
	case peer == nil || peer.Role != cluster.Voter:
		return refuse(500, "region has no voter in store %d", to)
	case region.IsDown(peer.ID) || region.IsPending(peer.ID):
		return refuse(500, "cannot transfer leader to %d: unhealthy", to)
	case to == region.Leader.StoreID:
		return refuse(500, "no operator step is built")
	case !pd.canTakeLeaders(to):
		return refuse(500, "cannot create operator: target leader is not allowed")
	}

	pd.refreshAfterOperator(region.Leader.StoreID, to)
	region.Leader = *region.PeerOn(to)

	return "The operator is created."
}
