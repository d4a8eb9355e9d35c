package pdtest

import (
	"bytes"
	"net/http"
	"slices"
	"strconv"

	"ebb/internal/cluster"
)

// AddRegion adds a region, or replaces the one with the same id. It allows gaps and
// overlaps.
func (pd *PD) AddRegion(r cluster.Region) {
	pd.mu.Lock()
	defer pd.mu.Unlock()

	pd.dropRegion(r.ID)

	i := slices.IndexFunc(pd.regions, func(other *cluster.Region) bool {
		return bytes.Compare(other.StartKey, r.StartKey) > 0
	})
	if i < 0 {
		i = len(pd.regions)
	}

	pd.regions = slices.Insert(pd.regions, i, &r)
}

// AddRegions covers the key space with n regions of 96 MiB with ids from 1000 on.
// Region i has voters on three of the given stores, or on all if there are fewer,
// starting with store i modulo their number, which leads.
func (pd *PD) AddRegions(n int, stores ...cluster.StoreID) {
	list := make([]*cluster.Region, n)
	for i := range list {
		r := &cluster.Region{
			ID:                 cluster.RegionID(1000 + i),
			StartKey:           regionKey(i),
			EndKey:             regionKey((i + 1) % n),
			Epoch:              cluster.RegionEpoch{ConfVer: 5, Version: 10},
			ApproximateSizeMiB: 96,
			ApproximateKeys:    960000,
		}

		for p := range min(3, len(stores)) {
			r.Peers = append(r.Peers, cluster.Peer{ID: uint64(1000000 + 3*i + p), StoreID: stores[(i+p)%len(stores)]})
		}

		r.Leader = r.Peers[0]
		list[i] = r
	}

	pd.mu.Lock()
	defer pd.mu.Unlock()

	pd.regions = list
}

// regionKey is "t" and a number, nil for 0.
func regionKey(i int) []byte {
	if i == 0 {
		return nil
	}

	return append([]byte("t\x80\x00\x00\x00"), byte(i>>24), byte(i>>16), byte(i>>8), byte(i))
}

// EditRegion changes a registered region; its keys stay.
func (pd *PD) EditRegion(id cluster.RegionID, edit func(*cluster.Region)) {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	edit(pd.region(id))
}

// DropRegion makes PD forget a region, and know of the gap.
func (pd *PD) DropRegion(id cluster.RegionID) {
	pd.mu.Lock()
	defer pd.mu.Unlock()

	if r := pd.region(id); r != nil {
		pd.holes = append(pd.holes, [2]string{hexKey(r.StartKey), hexKey(r.EndKey)})
	}

	pd.dropRegion(id)
}

func (pd *PD) dropRegion(id cluster.RegionID) {
	pd.regions = slices.DeleteFunc(pd.regions, func(r *cluster.Region) bool { return r.ID == id })
}

// Region returns a copy of a region.
func (pd *PD) Region(id cluster.RegionID) (cluster.Region, bool) {
	pd.mu.Lock()
	defer pd.mu.Unlock()

	r := pd.region(id)
	if r == nil {
		return cluster.Region{}, false
	}

	out := *r
	out.Peers = slices.Clone(r.Peers)

	return out, true
}

func (pd *PD) region(id cluster.RegionID) *cluster.Region {
	for _, r := range pd.regions {
		if r.ID == id {
			return r
		}
	}

	return nil
}

// wireRegion prints a region as PD does.
func wireRegion(r *cluster.Region) map[string]any {
	out := withoutZeros(map[string]any{"pending_peers": wirePeers(r.Pending), "down_peers": wireDown(r.Down)})
	out["id"], out["start_key"], out["end_key"], out["epoch"] = r.ID, hexKey(r.StartKey), hexKey(r.EndKey), r.Epoch
	out["peers"], out["leader"] = append([]any{}, wirePeers(r.Peers)...), wirePeer(r.Leader)
	out["approximate_size"], out["approximate_keys"] = r.ApproximateSizeMiB, r.ApproximateKeys

	return out
}

func wirePeers(list []cluster.Peer) (out []any) {
	for _, p := range list {
		out = append(out, wirePeer(p))
	}

	return out
}

func wirePeer(p cluster.Peer) map[string]any {
	return withoutZeros(map[string]any{
		"id":         p.ID,
		"store_id":   p.StoreID,
		"role":       int(p.Role),
		"role_name":  p.Role.String(),
		"is_learner": p.Role == cluster.Learner,
		"is_witness": p.IsWitness,
	})
}

func wireDown(list []cluster.DownPeer) (out []any) {
	for _, d := range list {
		out = append(out, map[string]any{"peer": wirePeer(d.Peer), "down_seconds": d.DownSeconds})
	}

	return out
}

// regionList answers with the regions that pass a test.
func (pd *PD) regionList(list []*cluster.Region, keep func(*cluster.Region) bool) reply {
	out := []any{}
	for _, r := range list {
		if keep(r) {
			out = append(out, wireRegion(r))
		}
	}

	return ok(struct {
		Count   int   `json:"count"`
		Regions []any `json:"regions"`
	}{len(out), out})
}

// getRegion is where the versions differ most: an unknown region is null, an
// object of zeros, or a 404; a region without leader makes some panic.
func (pd *PD) getRegion(r *request) reply {
	region := pd.region(cluster.RegionID(r.id()))
	switch {
	case region == nil && pd.profile >= V26_3:
		return failed(http.StatusNotFound, "[PD:region:ErrRegionNotFound]region %d not found", r.id())
	case region == nil && pd.profile >= V8_1:
		return ok(wireRegion(&cluster.Region{}))
	case region == nil:
		return ok(nil)
	case !region.HasLeader() && pd.profile == V7_1: // 7.1.2 and 7.1.3, among others
		return reply{
			http.StatusInternalServerError,
			plain("PANIC: runtime error: invalid memory address or nil pointer dereference\ngoroutine 1 [running]:"),
		}
	}

	return ok(wireRegion(region))
}

func (pd *PD) countRegions(*request) reply {
	return ok(map[string]any{"count": len(pd.regions), "regions": nil})
}

func (pd *PD) scanRegions(r *request) reply {
	query := r.URL.Query()
	limit, err := strconv.Atoi(query.Get("limit"))
	if err != nil {
		return failed(http.StatusBadRequest, "%v", err)
	}

	left := min(limit, 10240)

	return pd.regionList(pd.between(query.Get("key"), query.Get("end_key")), func(*cluster.Region) bool {
		left--
		return left >= 0
	})
}

// between are the regions that overlap a key range.
func (pd *PD) between(start, end string) []*cluster.Region {
	var out []*cluster.Region
	for _, r := range pd.regions {
		if end != "" && string(r.StartKey) >= end {
			break
		}

		if len(r.EndKey) == 0 || string(r.EndKey) > start {
			out = append(out, r)
		}
	}

	return out
}

// emptyRegions are those of up to 1 MiB. All have been reported.
func (pd *PD) emptyRegions(*request) reply {
	return pd.regionList(pd.regions, func(region *cluster.Region) bool { return region.ApproximateSizeMiB <= 1 })
}

// lackingPeers are the regions with fewer peers than their rules ask for.
func (pd *PD) lackingPeers(*request) reply {
	rules := cluster.NewRuleIndex(pd.rules, pd.RuleGroups)
	return pd.regionList(pd.regions, func(region *cluster.Region) bool {
		count := 0
		for _, rule := range rules.At(region) {
			count += rule.Count
		}

		return len(region.Peers) < count
	})
}

func (pd *PD) storeRegions(r *request) reply {
	return pd.regionList(pd.regions, func(region *cluster.Region) bool { return region.PeerOn(r.storeID()) != nil })
}

// getHoles returns the gaps that DropRegion has left and that AddRegion has not closed.
// Regions of tests have others.
func (pd *PD) getHoles(*request) reply {
	return ok(slices.DeleteFunc(append([][2]string{}, pd.holes...), func(hole [2]string) bool {
		return slices.ContainsFunc(pd.regions, func(r *cluster.Region) bool { return hexKey(r.StartKey) == hole[0] })
	}))
}

// getStats refuses to be asked up to the end of the key space: that can make a
// real PD spin until it is restarted.
func (pd *PD) getStats(r *request) reply {
	query := r.URL.Query()
	if query.Get("end_key") == "" {
		pd.violate("GET /stats/region: without end_key, which can hang PD")
	}

	list := pd.between(query.Get("start_key"), query.Get("end_key"))

	peers, leaders, sizes := make(map[cluster.StoreID]int), make(map[cluster.StoreID]int), make(map[cluster.StoreID]int64)
	for _, region := range list {
		for _, p := range region.Peers {
			peers[p.StoreID]++
			sizes[p.StoreID] += region.ApproximateSizeMiB
		}

		leaders[region.Leader.StoreID]++
	}

	return ok(map[string]any{
		"count":              len(list),
		"store_leader_count": leaders,
		"store_peer_count":   peers,
		"store_peer_size":    sizes,
	})
}
