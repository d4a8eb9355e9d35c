package pdtest

import (
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"ebb/internal/cluster"
)

// AddStores registers TiKV stores that are Up and heartbeat, with some space,
// at 10.0.1.<id>:20160, with limits of 15 a minute.
func (pd *PD) AddStores(ids ...cluster.StoreID) {
	pd.mu.Lock()
	defer pd.mu.Unlock()

	for _, id := range ids {
		pd.stores[id] = &cluster.Store{
			ID:            id,
			Address:       fmt.Sprintf("10.0.1.%d:20160", id),
			StatusAddress: fmt.Sprintf("10.0.1.%d:20180", id),
			Version:       releases[pd.profile].stores,
			NodeState:     cluster.Serving,
			StartTime:     pd.now().Add(-time.Hour),
			Capacity:      cluster.Size{Bytes: 2 << 40},
			Available:     cluster.Size{Bytes: 1 << 40},
			Used:          cluster.Size{Bytes: 1 << 40},
			WriteLatency:  new(time.Millisecond),
		}

		if _, known := pd.Limits[id]; !known {
			pd.Limits[id] = cluster.StoreLimit{AddPeer: 15, RemovePeer: 15}
		}
	}
}

// EditStore changes a registered store. Its counts are on top of those of the registered
// regions. A zero LastHeartbeat means that it sends heartbeats, NeverBeat that it has sent
// none.
func (pd *PD) EditStore(id cluster.StoreID, edit func(*cluster.Store)) {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	edit(pd.mustStore(id))
}

// NeverBeat is the time that PD shows for a store without a heartbeat.
var NeverBeat = time.Unix(0, 0)

func (pd *PD) mustStore(id cluster.StoreID) *cluster.Store {
	s, known := pd.stores[id]
	if !known {
		panic(fmt.Sprintf("pdtest: store %d is not registered", id))
	}

	return s
}

// DropStore makes PD forget a store; its peers stay.
func (pd *PD) DropStore(id cluster.StoreID) {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	pd.dropStore(id)
}

func (pd *PD) dropStore(id cluster.StoreID) {
	delete(pd.stores, id)
	delete(pd.Limits, id)
}

// Silence stops the heartbeats of a store. The last one was age ago.
func (pd *PD) Silence(id cluster.StoreID, age time.Duration) {
	pd.EditStore(id, func(s *cluster.Store) { s.LastHeartbeat = pd.now().Add(-age) })
}

// Revive lets a store send heartbeats again.
func (pd *PD) Revive(id cluster.StoreID) {
	pd.EditStore(id, func(s *cluster.Store) { s.LastHeartbeat = time.Time{} })
}

// StartAgain gives a store a process that started some time ago.
func (pd *PD) StartAgain(id cluster.StoreID, ago time.Duration) {
	pd.EditStore(id, func(s *cluster.Store) { s.StartTime = pd.now().Add(-ago) })
}

// Store returns a store as PD would.
func (pd *PD) Store(id cluster.StoreID) (cluster.Store, bool) {
	pd.mu.Lock()
	defer pd.mu.Unlock()

	s, known := pd.stores[id]
	if !known {
		return cluster.Store{}, false
	}

	return pd.reported(s), true
}

// reported is a store with what PD works out.
func (pd *PD) reported(s *cluster.Store) cluster.Store {
	out := *s
	for _, r := range pd.regions {
		if r.PeerOn(s.ID) == nil {
			continue
		}

		out.RegionCount++

		out.RegionSizeMiB += r.ApproximateSizeMiB
		if r.Leader.StoreID == s.ID {
			out.LeaderCount++
		}
	}

	switch {
	case !s.LastHeartbeat.IsZero():
	case s.State == cluster.Tombstone: // PD accepts no heartbeat from it
		out.LastHeartbeat = s.StartTime
	default:
		out.LastHeartbeat = pd.now().Add(-time.Second)
	}

	out.StateName = s.State.String()

	if age := pd.now().Sub(out.LastHeartbeat); s.State == cluster.Up && age > 30*time.Minute {
		out.StateName = cluster.StateDown
	} else if s.State == cluster.Up && age > cluster.DisconnectedAfter {
		out.StateName = cluster.StateDisconnected
	}

	if s.State != cluster.Up {
		out.NodeState = map[cluster.StoreState]cluster.NodeState{
			cluster.Offline: cluster.Removing, cluster.Tombstone: cluster.Removed,
		}[s.State]
	}

	return out
}

// wireStore prints a store as PD does.
func (pd *PD) wireStore(store *cluster.Store) map[string]any {
	s := pd.reported(store)
	meta := withoutZeros(map[string]any{
		"id":                   s.ID,
		"address":              s.Address,
		"version":              s.Version,
		"state_name":           s.StateName,
		"state":                int(s.State),
		"node_state":           int(s.NodeState),
		"peer_address":         s.PeerAddress,
		"status_address":       s.StatusAddress,
		"deploy_path":          s.DeployPath,
		"labels":               s.Labels,
		"start_timestamp":      s.StartTime.Unix(),
		"last_heartbeat":       s.LastHeartbeat.UnixNano(),
		"physically_destroyed": s.PhysicallyDestroyed,
	})

	status := withoutZeros(map[string]any{
		"sending_snap_count":   s.SendingSnapCount,
		"receiving_snap_count": s.ReceivingSnapCount,
		"applying_snap_count":  s.ApplyingSnapCount,
		"slow_score":           s.SlowScore,
		"is_busy":              s.IsBusy,
		"learner_count":        s.LearnerCount,
		"pending_peer_count":   s.PendingPeerCount,
	})

	maps.Copy(status, map[string]any{
		"capacity":          humanSize(s.Capacity),
		"available":         humanSize(s.Available),
		"used_size":         humanSize(s.Used),
		"leader_count":      s.LeaderCount,
		"leader_weight":     1,
		"leader_score":      s.LeaderCount,
		"leader_size":       s.LeaderSizeMiB,
		"region_count":      s.RegionCount,
		"region_weight":     1,
		"region_score":      s.RegionCount,
		"region_size":       s.RegionSizeMiB,
		"start_ts":          s.StartTime.Format(time.RFC3339),
		"last_heartbeat_ts": s.LastHeartbeat.Format(time.RFC3339Nano),
		"uptime":            s.LastHeartbeat.Sub(s.StartTime).String(),
	})

	if s.LastHeartbeat.Equal(NeverBeat) {
		status["capacity"], status["available"], status["used_size"] = "0B", "0B", "0B"
	}

	if pd.profile >= V8_5 && len(s.NetworkSlowScore) > 0 { // 8.5.5
		status["network_slow_score"] = s.NetworkSlowScore
	}

	if pd.profile >= V7_1 && s.WriteLatency != nil { // 6.6
		status["slow_trend"] = map[string]any{"cause_value": float64(s.WriteLatency.Microseconds()+500_000) / 2}
	}

	return map[string]any{"store": meta, "status": status}
}

// humanSize prints as docker/go-units.BytesSize: four significant digits and a
// binary unit.
func humanSize(s cluster.Size) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	f, i := float64(s.Bytes), 0
	for f >= 1024 && i < len(units)-1 {
		f /= 1024
		i++
	}

	return fmt.Sprintf("%.4g%s", f, units[i])
}

func (pd *PD) getStores(r *request) reply {
	states := r.URL.Query()["state"]
	if states == nil {
		states = []string{"0", "1"}
	}

	if slices.ContainsFunc(states, func(s string) bool { return !slices.Contains([]string{"0", "1", "2"}, s) }) {
		return failed(http.StatusInternalServerError, "unknown StoreState: %v", states)
	}

	list := []any{}
	for _, id := range slices.Sorted(maps.Keys(pd.stores)) {
		if s := pd.stores[id]; slices.Contains(states, fmt.Sprint(int(s.State))) {
			list = append(list, pd.wireStore(s))
		}
	}

	return ok(map[string]any{"count": len(list), "stores": list})
}

func (pd *PD) getStore(r *request) reply {
	s, known := pd.stores[r.storeID()]
	if !known {
		return storeNotFound(http.StatusNotFound, r)
	}

	return ok(pd.wireStore(s))
}

func storeNotFound(status int, r *request) reply {
	return failed(status, "[PD:core:ErrStoreNotFound]store %d not found", r.id())
}

// refuseChange has what PD refuses for a store that is gone for good. No status means that it
// does not.
func (pd *PD) refuseChange(r *request) reply {
	switch s, known := pd.stores[r.storeID()]; {
	case !known:
		return storeNotFound(http.StatusNotFound, r)
	case s.State == cluster.Tombstone:
		return failed(http.StatusGone, "[PD:core:ErrStoreRemoved]store %d has been removed", s.ID)
	case s.PhysicallyDestroyed && !r.URL.Query().Has("force"):
		return failed(http.StatusBadRequest, "[PD:core:ErrStoreDestroyed]store %d has been physically destroyed", s.ID)
	}

	return reply{}
}

func (pd *PD) deleteStore(r *request) reply {
	if refusal := pd.refuseChange(r); refusal.status != 0 {
		return refusal
	}

	s, force := pd.stores[r.storeID()], r.URL.Query().Has("force") // also with force=false
	if s.State == cluster.Up {
		if refusal := pd.refuseOffline(s); refusal.status != 0 && !force {
			return refusal
		}

		limit := pd.Limits[s.ID]
		pd.previous[s.ID], limit.RemovePeer = limit.RemovePeer, cluster.LimitUnlimited
		pd.Limits[s.ID] = limit
	}

	s.State, s.PhysicallyDestroyed = cluster.Offline, force

	return ok("The store is set as Offline.")
}

// refuseOffline has the check of PD. It counts stores by state, even dead ones, and before
// 26.3 those of TiFlash too.
func (pd *PD) refuseOffline(leaving *cluster.Store) reply {
	counts := func(s *cluster.Store) bool { return s.Engine() == cluster.TiKV || pd.profile < V26_3 }
	up, leaders := 0, 0
	for id, s := range pd.stores {
		if s != leaving && s.State == cluster.Up && counts(s) {
			if up++; !slices.Contains(pd.Evicting, id) {
				leaders++
			}
		}
	}

	switch need := pd.maxReplicas(); {
	case !counts(leaving):
	case up < need:
		return failed(http.StatusBadRequest,
			"[PD:core:ErrStoresNotEnough]can not remove store %d since the number of up stores would be %d while need %d",
			leaving.ID, up, need)
	case leaders == 0:
		return failed(http.StatusBadRequest,
			"[PD:core:ErrNoStoreForRegionLeader]can not remove store %d since there are no extra up store to store the leader",
			leaving.ID)
	}

	return reply{}
}

func (pd *PD) setStoreState(r *request) reply {
	if state := r.URL.Query().Get("state"); !strings.EqualFold(state, "up") {
		return failed(http.StatusBadRequest, "invalid state %v", state)
	}

	if refusal := pd.refuseChange(r); refusal.status != 0 {
		return refusal
	}

	id := r.storeID()
	pd.stores[id].State = cluster.Up
	if rate, remembered := pd.previous[id]; remembered {
		pd.Limits[id] = cluster.StoreLimit{AddPeer: pd.Limits[id].AddPeer, RemovePeer: rate}
	}

	delete(pd.previous, id)

	return ok("The store's state is updated.")
}

func (pd *PD) removeTombstones(*request) reply {
	var kept []string
	for _, id := range slices.Sorted(maps.Keys(pd.stores)) {
		if s := pd.stores[id]; s.State != cluster.Tombstone {
			continue
		} else if pd.reported(s).RegionCount > 0 {
			kept = append(kept, id.String())
			continue
		}

		pd.dropStore(id)
	}

	if len(kept) > 0 {
		return failed(http.StatusInternalServerError, "failed stores: %s", strings.Join(kept, ", "))
	}

	return ok("Remove tombstone successfully.")
}

// EndScaleIns does what PD does every ten seconds: Offline stores without regions become
// Tombstone and lose their limits. From 9.0 on PD checks the size of the regions, which is
// 0 for regions that have not reported since a restart.
func (pd *PD) EndScaleIns() {
	pd.mu.Lock()
	defer pd.mu.Unlock()

	for id, s := range pd.stores {
		now := pd.reported(s)
		if s.State == cluster.Offline && (now.RegionCount == 0 || pd.profile >= V26_3 && now.RegionSizeMiB == 0) {
			s.State = cluster.Tombstone
			delete(pd.Limits, id)
			delete(pd.previous, id)
		}
	}
}

// MoveRegions moves up to n peers off a store, each to the Up store with the fewest
// regions that has no peer of its region. Without registered regions, it lowers the count
// of the store. It returns the number of moved peers.
func (pd *PD) MoveRegions(id cluster.StoreID, n int) int {
	pd.mu.Lock()
	defer pd.mu.Unlock()

	moved := 0
	for _, r := range pd.regions {
		p := r.PeerOn(id)
		if moved == n || p == nil {
			continue
		}

		target := pd.emptiestStore(r)
		if target == 0 {
			continue
		}

		if r.Leader.StoreID == id {
			r.Leader.StoreID = target
		}

		p.StoreID = target
		r.Epoch.ConfVer += 2
		moved++
	}

	s := pd.mustStore(id)

	if left := min(n-moved, s.RegionCount); left > 0 {
		s.RegionSizeMiB -= s.RegionSizeMiB * int64(left) / int64(s.RegionCount)
		s.RegionCount -= left
		s.LeaderCount = min(s.LeaderCount, s.RegionCount)
		moved += left
	}

	return moved
}

// emptiestStore returns 0 if there is none.
func (pd *PD) emptiestStore(r *cluster.Region) (best cluster.StoreID) {
	least := math.MaxInt
	for _, id := range slices.Sorted(maps.Keys(pd.stores)) {
		if s := pd.stores[id]; s.State == cluster.Up && r.PeerOn(id) == nil {
			if n := pd.reported(s).RegionCount; n < least {
				best, least = id, n
			}
		}
	}

	return best
}
