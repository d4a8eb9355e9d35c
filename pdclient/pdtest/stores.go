package pdtest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/pdclient/cluster"
)

// AddStores registers TiKV stores that are Up and send heartbeats, with some space,
// at 10.0.1.<id>:20160, with limits of 15 a minute.
func (pd *PD) AddStores(ids ...cluster.StoreID) {
	defer pd.lock()()

	for _, id := range ids {
		delete(pd.buckets, Bucket{id, addPeer})
		delete(pd.buckets, Bucket{id, removePeer})

		pd.Limits[id] = cmp.Or(pd.Limits[id], cluster.StoreLimit{AddPeer: 15, RemovePeer: 15})
		pd.stores[id] = &cluster.Store{
			ID:            id,
			Address:       fmt.Sprintf("10.0.1.%d:20160", id),
			StatusAddress: fmt.Sprintf("10.0.1.%d:20180", id),
			Version:       storeVersions[pd.profile],
			NodeState:     cluster.Serving,
			StartTime:     pd.now().Add(-time.Hour),
			Capacity:      cluster.Size{Bytes: 2 << 40},
			Available:     cluster.Size{Bytes: 1 << 40},
			Used:          cluster.Size{Bytes: 1 << 40},
			WriteLatency:  new(time.Millisecond),
		}
	}
}

// NeverBeat is the time that PD shows for a store without a heartbeat.
var NeverBeat = time.Unix(0, 0)

// EditStore changes a registered store. Its counts are on top of those of the registered
// Regions. A zero LastHeartbeat means that it sends heartbeats, NeverBeat that it has sent none.
func (pd *PD) EditStore(id cluster.StoreID, edit func(*cluster.Store)) {
	defer pd.lock()()
	edit(pd.stores[id])
}

// DropStore makes PD forget a store; its peers stay.
func (pd *PD) DropStore(id cluster.StoreID) {
	defer pd.lock()()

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

// Store returns a store as PD would.
func (pd *PD) Store(id cluster.StoreID) (s cluster.Store, ok bool) {
	defer pd.readLock()()

	if pd.stores[id] == nil {
		return s, false
	}

	return pd.reported(id), true
}

func (pd *PD) storeIDs() []cluster.StoreID { return slices.Sorted(maps.Keys(pd.stores)) }

// reported returns a store with the fields that PD derives.
func (pd *PD) reported(id cluster.StoreID) cluster.Store {
	s := *pd.stores[id]

	for _, r := range pd.regions {
		if r.PeerOn(id) != nil {
			s.RegionCount++
			s.RegionSizeMiB += r.ApproximateSizeMiB

			if r.Leader.StoreID == id {
				s.LeaderCount++
			}
		}
	}

	if s.Gone() { // PD accepts no heartbeat from it
		s.LastHeartbeat = cmp.Or(s.LastHeartbeat, s.StartTime)
	}

	s.LastHeartbeat = cmp.Or(s.LastHeartbeat, pd.now().Add(-time.Second))
	s.StateName = s.State.String()

	switch age := pd.now().Sub(s.LastHeartbeat); {
	case s.Gone():
		s.NodeState = cluster.Removed
	case s.Leaving():
		s.NodeState = cluster.Removing
	case age > 30*time.Minute:
		s.StateName = cluster.StateDown
	case age > cluster.DisconnectedAfter:
		s.StateName = cluster.StateDisconnected
	}

	return s
}

// storeInfo is a store in PD's API. Like PD, it omits most zero values.
type storeInfo struct {
	Status storeStatus `json:"status"`
	Store  storeMeta   `json:"store"`
}

type storeStatus struct {
	Available          string  `json:"available"`
	Capacity           string  `json:"capacity"`
	IsBusy             bool    `json:"is_busy,omitzero"`
	LeaderCount        int     `json:"leader_count"`
	LeaderSize         int64   `json:"leader_size"`
	LeaderWeight       float64 `json:"leader_weight"`
	NetworkSlowScore   any     `json:"network_slow_score,omitzero"`
	PendingPeerCount   int     `json:"pending_peer_count,omitzero"`
	ReceivingSnapCount int     `json:"receiving_snap_count,omitzero"`
	RegionCount        int     `json:"region_count"`
	RegionSize         int64   `json:"region_size"`
	RegionWeight       float64 `json:"region_weight"`
	SendingSnapCount   int     `json:"sending_snap_count,omitzero"`
	SlowScore          int     `json:"slow_score,omitzero"`
	SlowTrend          struct {
		CauseValue float64 `json:"cause_value"`
	} `json:"slow_trend,omitzero"`
	UsedSize string `json:"used_size"`
}

type storeMeta struct {
	Address             string          `json:"address,omitzero"`
	DeployPath          string          `json:"deploy_path,omitzero"`
	ID                  cluster.StoreID `json:"id,omitzero"`
	Labels              []cluster.Label `json:"labels,omitzero"`
	LastHeartbeat       int64           `json:"last_heartbeat,omitzero"`
	NodeState           int             `json:"node_state,omitzero"`
	PeerAddress         string          `json:"peer_address,omitzero"`
	PhysicallyDestroyed bool            `json:"physically_destroyed,omitzero"`
	StartTimestamp      int64           `json:"start_timestamp,omitzero"`
	State               int             `json:"state,omitzero"`
	StateName           string          `json:"state_name,omitzero"`
	StatusAddress       string          `json:"status_address,omitzero"`
	Version             string          `json:"version,omitzero"`
}

// wireStore prints a store as PD does.
func (pd *PD) wireStore(id cluster.StoreID) storeInfo {
	s := pd.reported(id)

	if s.LastHeartbeat.Equal(NeverBeat) {
		s.Capacity.Bytes, s.Available.Bytes, s.Used.Bytes = 0, 0, 0
	}

	status := storeStatus{
		Capacity: humanSize(s.Capacity), Available: humanSize(s.Available), UsedSize: humanSize(s.Used),
		SendingSnapCount: s.SendingSnapCount, ReceivingSnapCount: s.ReceivingSnapCount,
		SlowScore: s.SlowScore, IsBusy: s.IsBusy, PendingPeerCount: s.PendingPeerCount,
		LeaderCount: s.LeaderCount, LeaderSize: s.LeaderSizeMiB,
		RegionCount: s.RegionCount, RegionSize: s.RegionSizeMiB,
	}
	status.LeaderWeight, status.RegionWeight = s.Weights()

	if pd.profile >= V8_5 && len(s.NetworkSlowScore) > 0 { // 8.5.5
		status.NetworkSlowScore = s.NetworkSlowScore
	}

	if pd.profile >= V7_1 && s.WriteLatency != nil { // 6.6
		status.SlowTrend.CauseValue = float64(s.WriteLatency.Microseconds()+500_000) / 2
	}

	return storeInfo{Status: status, Store: storeMeta{
		ID: s.ID, Version: s.Version, Labels: s.Labels, DeployPath: s.DeployPath,
		Address: s.Address, PeerAddress: s.PeerAddress, StatusAddress: s.StatusAddress,
		State: int(s.State), StateName: s.StateName, NodeState: int(s.NodeState), PhysicallyDestroyed: s.PhysicallyDestroyed,
		StartTimestamp: s.StartTime.Unix(), LastHeartbeat: s.LastHeartbeat.UnixNano(),
	}}
}

// humanSize prints as docker/go-units.BytesSize: four significant digits and a binary unit.
func humanSize(s cluster.Size) string {
	value, units := float64(s.Bytes), []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	for value >= 1024 {
		value, units = value/1024, units[1:]
	}

	return strconv.FormatFloat(value, 'g', 4, 64) + units[0]
}

func (pd *PD) getStores(r *parsedCall) any {
	list := make([]storeInfo, 0, len(pd.stores))

	for _, id := range pd.storeIDs() {
		if !pd.stores[id].Gone() || slices.Contains(r.Query["state"], "2") {
			list = append(list, pd.wireStore(id))
		}
	}

	return object{"count": len(list), "stores": list}
}

const storeNotFound = "[PD:core:ErrStoreNotFound]store %d not found"

// onStore returns a store, or sets it Up or Offline.
func (pd *PD) onStore(r *parsedCall) any {
	s := pd.stores[r.id]
	force := r.Query.Has("force") // also with force=false

	switch {
	case s == nil:
		return refuse(404, storeNotFound, r.id)
	case r.Method == "GET":
		return pd.wireStore(r.id)
	case s.Gone():
		return refuse(410, "[PD:core:ErrStoreRemoved]store %d has been removed", r.id)
	case s.PhysicallyDestroyed && !force:
		return refuse(400, "[PD:core:ErrStoreDestroyed]store %d has been physically destroyed", r.id)
	case r.Method == "POST":
		pd.cancelDelete(r.id)
		return "The store's state is updated."
	case s.State == cluster.Up:
		if refusal := pd.refuseOffline(s); refusal != "" && !force {
			return reply{400, refusal}
		}

		pd.deleteStore(r.id)
	}

	s.State, s.PhysicallyDestroyed = cluster.Offline, force

	return "The store is set as Offline."
}

// DeleteStore sets an Up store Offline and makes its remove-peer limit unlimited, as pd-ctl does.
func (pd *PD) DeleteStore(id cluster.StoreID) {
	defer pd.lock()()
	pd.deleteStore(id)
}

func (pd *PD) deleteStore(id cluster.StoreID) {
	limit := pd.Limits[id]
	pd.previous[id], limit.RemovePeer = pd.effectiveLimit(id), cluster.LimitUnlimited
	pd.stores[id].State, pd.Limits[id] = cluster.Offline, limit
	pd.refreshAfterPermanentLimit(Bucket{id, removePeer})
}

// CancelDelete sets a store Up, as pd-ctl does. The limits that were in effect when the store went Offline become
// its permanent limits, even if they had a TTL (RemoveStore and UpStore in server/cluster/cluster.go, 8.1).
func (pd *PD) CancelDelete(id cluster.StoreID) {
	defer pd.lock()()
	pd.cancelDelete(id)
}

func (pd *PD) cancelDelete(id cluster.StoreID) {
	pd.stores[id].State, pd.Limits[id] = cluster.Up, cmp.Or(pd.previous[id], pd.Limits[id])

	if limit, ok := pd.previous[id]; ok {
		pd.refreshAfterCancel(id, limit)
	}

	delete(pd.previous, id)
}

// refuseOffline has the check of PD. It counts stores by state, even dead ones, and before
// 26.3 those of TiFlash too.
func (pd *PD) refuseOffline(leaving *cluster.Store) string {
	counts := func(s *cluster.Store) bool { return s.Engine() == cluster.TiKV || pd.profile < V26_3 }
	up, leads := 0.0, false

	for id, s := range pd.stores {
		if s != leaving && s.State == cluster.Up && counts(s) {
			up++
			leads = leads || !slices.Contains(pd.Evicting, id)
		}
	}

	switch need, _ := pd.config["replication.max-replicas"].(float64); {
	case !counts(leaving):
	case up < need:
		return fmt.Sprintf("[PD:core:ErrStoresNotEnough]can not remove store %d "+
			"since the number of up stores would be %v while need %v", leaving.ID, up, need)
	case !leads:
		return "[PD:core:ErrNoStoreForRegionLeader]there are no extra up store to store the leader"
	}

	return ""
}

func (pd *PD) removeTombstones(*parsedCall) any {
	var kept []string

	for _, id := range pd.storeIDs() {
		if s := pd.reported(id); s.Gone() && s.RegionCount > 0 {
			kept = append(kept, id.String())
		} else if s.Gone() {
			if slices.Contains(pd.slowEvicted, id) {
				pd.violations = append(pd.violations,
					fmt.Sprintf("DELETE /stores/remove-tombstone: store %d is still evicted as slow, which crashes PD", id))
			}

			delete(pd.stores, id)
			delete(pd.Limits, id)
		}
	}

	if kept != nil {
		return refuse(500, "failed stores: %s", strings.Join(kept, ", "))
	}

	return "Remove tombstone successfully."
}

// EndScaleIns runs PD's ten-second store check: Offline stores without Regions become Tombstone and lose
// their limits. From 9.0 on, PD checks the size of the Regions instead, which is 0 for Regions that have
// not reported since a restart. Before that, evict-slow-store-scheduler drops the stores that were already
// Tombstone.
func (pd *PD) EndScaleIns() {
	defer pd.lock()()

	pd.runSlowStoreScheduler()

	for id, s := range pd.stores {
		now := pd.reported(id)
		if s.Leaving() && (now.RegionCount == 0 || pd.profile >= V26_3 && now.RegionSizeMiB == 0) {
			s.State = cluster.Tombstone
			delete(pd.Limits, id)
		}
	}
}

// MoveRegions moves up to n peers off a store, each to the Up store with the fewest
// Regions that has no peer of its Region. Without registered Regions, it lowers the count
// of the store. It returns the number of moved peers.
func (pd *PD) MoveRegions(from cluster.StoreID, n int) (moved int) {
	defer pd.lock()()

	for _, r := range pd.regions {
		if moved == n || r.PeerOn(from) == nil {
			continue
		}

		targets := slices.DeleteFunc(pd.storeIDs(), func(id cluster.StoreID) bool {
			return pd.stores[id].State != cluster.Up || r.PeerOn(id) != nil
		})
		if len(targets) > 0 {
			movePeer(r, from, slices.MinFunc(targets, func(a, b cluster.StoreID) int {
				return pd.reported(a).RegionCount - pd.reported(b).RegionCount
			}))

			moved++
		}
	}

	s := pd.stores[from]
	if more := min(n-moved, s.RegionCount); more > 0 {
		s.RegionSizeMiB -= s.RegionSizeMiB * int64(more) / int64(s.RegionCount)
		s.RegionCount -= more
		s.LeaderCount = min(s.LeaderCount, s.RegionCount)
		moved += more
	}

	return moved
}

// temporary is a limit that ends by itself.
type temporary struct {
	rate  float64
	until time.Time
}

// DropTemporaryLimits deletes the limits that have a TTL, as a restore from a backup does.
func (pd *PD) DropTemporaryLimits() {
	defer pd.lock()()

	clear(pd.temporary)
}

// Upgrade changes the version of PD. From 26.3, the limits that have a TTL end.
func (pd *PD) Upgrade(p Profile) {
	defer pd.lock()()

	if pd.profile = p; p >= V26_3 {
		clear(pd.temporary)
	}
}

// ttlPrefix is the prefix of the keys in which PD stores its temporary settings.
const ttlPrefix = "/config/ttl/"

func (pd *PD) temporaryKeys() (kvs []etcdKV) {
	for _, name := range slices.Sorted(maps.Keys(pd.temporary)) {
		if t := pd.temporary[name]; pd.now().Before(t.until) {
			kvs = append(kvs, etcdKV{Key: []byte(ttlPrefix + name), Value: fmt.Append(nil, t.rate)})
		}
	}

	return kvs
}

// Limit returns the permanent limit of a store, as the API does.
func (pd *PD) Limit(id cluster.StoreID) cluster.StoreLimit {
	defer pd.lock()()
	return pd.Limits[id]
}

// EffectiveLimit returns the limit that PD has configured: the temporary one until it expires.
// [PD.BucketRate] returns the limit that PD enforces.
func (pd *PD) EffectiveLimit(id cluster.StoreID) cluster.StoreLimit {
	defer pd.lock()()
	return pd.effectiveLimit(id)
}

func (pd *PD) effectiveLimit(id cluster.StoreID) cluster.StoreLimit {
	limit := pd.Limits[id]
	for kind, rate := range rates(&limit) {
		if t := pd.temporary[kind+"-"+id.String()]; pd.now().Before(t.until) {
			*rate = t.rate
		}
	}

	return limit
}

func rates(l *cluster.StoreLimit) map[string]*float64 {
	return map[string]*float64{"add-peer": &l.AddPeer, "remove-peer": &l.RemovePeer}
}

func (pd *PD) getLimits(*parsedCall) any {
	if pd.config["schedule.store-limit-version"] == "v2" {
		return refuse(400, "store limit v2 not support get limit")
	}

	limits := maps.Clone(pd.Limits)
	maps.DeleteFunc(limits, func(id cluster.StoreID, _ cluster.StoreLimit) bool { return pd.stores[id].Gone() })

	return limits
}

func (pd *PD) setLimit(r *parsedCall) any {
	limit := pd.Limits[r.id]
	rate := rates(&limit)[r.in.Type]
	ttl, noTTL := time.ParseDuration(r.Query.Get("ttlSecond") + "s")

	switch {
	case pd.stores[r.id] == nil:
		return refuse(500, storeNotFound, r.id)
	case rate == nil || r.in.Rate <= 0:
		return refuse(400, "invalid type or rate")
	case noTTL != nil:
		*rate = r.in.Rate
		pd.Limits[r.id] = limit
		pd.refreshAfterPermanentLimit(Bucket{r.id, r.in.Type})
	case pd.profile >= V26_3:
		return refuse(400, "ttlSecond is deprecated")
	default:
		pd.temporary[r.in.Type+"-"+r.id.String()] = temporary{r.in.Rate, pd.now().Add(max(ttl, 5*time.Second))}
	}

	return "The store's limit is updated."
}
