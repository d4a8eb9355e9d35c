package pdclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"ebb/pdclient/cluster"
)

// allStores includes Tombstone stores, which PD omits by default.
const allStores = "/stores?state=0&state=1&state=2"

// Stores returns all stores, including Tombstone ones, and the time of PD. Ages of
// heartbeats are relative to that time.
func (c *Client) Stores(ctx context.Context) (stores []cluster.Store, readAt time.Time, err error) {
	a, err := c.do(ctx, apiRequest{path: allStores, verifyAfter: c.verifyServer})
	if err != nil {
		return nil, readAt, err
	}

	stores, err = decodeStores(a)
	if err != nil {
		return nil, readAt, err
	}

	c.mu.Lock()
	c.stores, c.storesAt = slices.Clone(stores), a.base
	c.mu.Unlock()

	c.correctRegionCounts(ctx, stores)

	if a.took < slowResponse {
		return stores, a.date, nil
	}

	// A slow PD sets the Date header many seconds after it has read its stores, which would make healthy
	// stores look silent. Estimate the time of the read from the latest heartbeat.
	readAt = a.date.Add(-a.took)
	for i := range stores {
		if beat := stores[i].LastHeartbeat; beat.After(readAt) && beat.Before(a.date) {
			readAt = beat
		}
	}

	return stores, readAt, nil
}

// correctRegionCounts corrects the counts in store records, which are too low for minutes after an unsafe
// recovery (8.5.7). The symptoms are fewer leaders than Regions in total, or a store with more leaders
// than Regions, or with data but no Regions. The counts are only for display, so they stay unchanged on an
// error.
func (c *Client) correctRegionCounts(ctx context.Context, stores []cluster.Store) {
	ctx, cancel := context.WithTimeout(ctx, c.attemptTimeout(0))
	defer cancel()

	leaders, wrong := 0, false
	for _, s := range stores {
		leaders += s.LeaderCount
		wrong = wrong || s.LeaderCount > s.RegionCount || s.RegionCount == 0 && s.RegionSizeMiB > 0
	}

	// Leaders move all the time, so a few may be missing.
	regions, err := c.regionCount(ctx)
	if err != nil || !wrong && 100*leaders >= 99*regions {
		return
	}

	stats, err := c.RegionStats(ctx)
	if err != nil || !wrong && stats.Leaders() <= leaders {
		return
	}

	for i := range stores {
		s := &stores[i]
		s.RegionCount, s.RegionSizeMiB = stats.PeerCount[s.ID], stats.PeerMiB[s.ID]
		s.LeaderCount = stats.LeaderCount[s.ID]
	}
}

// checkStores checks that a write goes to the cluster whose stores were read. The cluster
// id is not enough: a restored copy of a cluster has the same one.
func (c *Client) checkStores(ctx context.Context, base string) error {
	c.mu.Lock()
	before, at := c.stores, c.storesAt
	c.mu.Unlock()

	if at == "" || at == base {
		return nil
	}

	a, err := c.send(ctx, base, apiRequest{path: allStores}, c.config.Timeout)
	if err != nil {
		c.markFailed(base, err)
		return &UnreachableError{[]ServerError{{base, err}}}
	}

	stores, err := decodeStores(a)
	if err != nil {
		return err
	}

	now := cluster.IndexStores(stores)
	for _, s := range before {
		if !s.Gone() && (now[s.ID] == nil || now[s.ID].Address != s.Address) {
			return fmt.Errorf("use PD %s: %w: store %d is not at %s there, although PD %s reported that",
				base, ErrOtherCluster, s.ID, s.Address, at)
		}
	}

	return nil
}

// storeTexts returns the JSON of each store in a list.
func storeTexts(a *response) ([]jsontext.Value, error) {
	list, err := decode[struct {
		Count  int
		Stores []jsontext.Value
	}](a, "count", "stores")
	if err != nil {
		return nil, err
	}

	if list.Count != len(list.Stores) {
		return nil, a.invalid("count is %d stores, but the list has %d", list.Count, len(list.Stores))
	}

	return list.Stores, nil
}

func decodeStores(a *response) ([]cluster.Store, error) {
	texts, err := storeTexts(a)
	if err != nil {
		return nil, err
	}

	if a.date.IsZero() {
		return nil, a.invalid("no Date header, so heartbeat ages cannot be computed")
	}

	stores := make([]cluster.Store, len(texts))
	for i, text := range texts {
		if stores[i], err = decodeStore(text); err != nil {
			return nil, a.invalid("%w", err)
		}
	}

	return stores, nil
}

// wireStore is cluster.Store plus the fields that need conversion.
type wireStore struct {
	cluster.Store
	StartTimestamp         int64 // seconds
	Heartbeat              int64 `json:"last_heartbeat"` // nanoseconds
	UsedSize               cluster.Size
	LeaderSize, RegionSize int64
	SlowTrend              struct{ CauseValue float64 } // 6.6 and later
}

// mixedLatency is a value in microseconds that TiKV adds to the mean for each latency that it
// measures (reporters.rs, 6.6 to master). So a TiKV that has measured something reports at
// least half of it. TiKV 7.5.1 to 7.5.7 add only this value, and so does a store whose probes never end.
const mixedLatency = 500_000

// decodeStore decodes a store, which PD splits into the objects "store" and "status".
func decodeStore(text []byte) (cluster.Store, error) {
	var w wireStore

	err := json.Unmarshal(text, &struct{ Store, Status *wireStore }{&w, &w}, pdJSON)
	if err == nil && w.ID == 0 {
		err = errors.New("a store has no ID")
	}

	s := w.Store
	s.Used, s.LeaderSizeMiB, s.RegionSizeMiB = w.UsedSize, w.LeaderSize, w.RegionSize

	sanitizeStore(&s)

	leaderWeight, regionWeight := s.Weights()
	if leaderWeight == 1 {
		s.LeaderWeight = nil
	}

	if regionWeight == 1 {
		s.RegionWeight = nil
	}

	if latency := 2*w.SlowTrend.CauseValue - mixedLatency; latency >= 0 && w.SlowTrend.CauseValue != mixedLatency {
		s.WriteLatency = new(time.Duration(latency * float64(time.Microsecond)))
	}

	if w.StartTimestamp > 0 {
		s.StartTime = time.Unix(w.StartTimestamp, 0)
	}

	if w.Heartbeat > 0 {
		s.LastHeartbeat = time.Unix(0, w.Heartbeat)
	}

	if s.Unheard() {
		s.Capacity, s.Available, s.Used = cluster.Size{}, cluster.Size{}, cluster.Size{} // PD reports 0B
		if s.State == cluster.Up {
			s.StateName = cluster.StateRegistered // PD reports Down, because it counts from 1970
		}
	}

	return s, err
}

// sizeShape matches "1.465TiB", "953.4GiB" or "0B": four significant digits and a binary unit
// (docker/go-units.BytesSize).
var sizeShape = regexp.MustCompile(`^(\d{1,4}(?:\.\d+)?)(?:([KMGTP])i)?B$`)

// parseSize never fails: invalid text is an unknown size.
func parseSize(text string) (cluster.Size, error) {
	m := sizeShape.FindStringSubmatch(text)
	if m == nil {
		return cluster.Size{}, nil
	}

	value, _ := strconv.ParseFloat(m[1], 64)
	unit := math.Pow(1024, float64(slices.Index([]string{"", "K", "M", "G", "T", "P"}, m[2])))
	size := cluster.Size{Bytes: uint64(math.Round(value * unit)), Known: true}

	if unit > 1 && value > 0 { // half a unit of the last digit
		size.Precision = uint64(math.Ceil(math.Pow10(int(math.Floor(math.Log10(value)))-3) * unit / 2))
	}

	return size, nil
}

// RawStores returns the JSON of all stores, as PD printed it. An error ends the sequence.
func (c *Client) RawStores(ctx context.Context) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		var texts []jsontext.Value

		a, err := c.do(ctx, apiRequest{path: allStores, verifyAfter: c.verifyServer})
		if err == nil {
			texts, err = storeTexts(a)
		}

		if err != nil {
			yield(nil, err)
		}

		for _, text := range texts {
			if !yield(text, nil) {
				return
			}
		}
	}
}

// RawStore returns the JSON of a store. If PD has no record of it, the error matches ErrNotFound.
func (c *Client) RawStore(ctx context.Context, id cluster.StoreID) ([]byte, error) {
	_, text, err := c.store(ctx, id)
	return text, err
}

func (c *Client) store(ctx context.Context, id cluster.StoreID) (s cluster.Store, text []byte, err error) {
	a, err := c.do(ctx, apiRequest{path: "/store/" + id.String(), verifyAfter: c.verifyServer})
	if err != nil {
		return s, nil, err
	}

	if s, err = decodeStore(a.body); err != nil {
		return s, nil, a.invalid("%w", err)
	}

	if s.ID != id {
		return s, nil, a.invalid("requested store %d, got store %d", id, s.ID)
	}

	return s, bytes.TrimSpace(a.body), nil
}

// DeleteStore sets a store Offline. It succeeds if the store is already Offline. The error matches
// ErrNotFound for an unknown store. It is a *StatusError with status 410 for a Tombstone store, and 400 if
// there are too few stores, no store can take the leaders, or the store is destroyed.
//
// The request never has a query string, because PD forces the deletion if the key "force" is present, even
// as force=false (server/api/store.go).
//
// PD up to 8.1 has a race that sets a newly joined store Up again (tikv/pd#8997). DeleteStore therefore
// waits for one pass of PD's store check, reads the state, and repeats the request if necessary.
func (c *Client) DeleteStore(ctx context.Context, id cluster.StoreID) error {
	leaves := func() (bool, error) {
		s, _, err := c.store(ctx, id)
		return s.State != cluster.Up, err
	}

	for range 3 {
		if err := c.write(ctx, "DELETE", "/store/"+id.String(), "", leaves); err != nil {
			return err
		}

		if err := c.config.Sleep(ctx, 300*time.Millisecond); err != nil {
			return err
		}

		if done, err := leaves(); done || err != nil {
			return nil //nolint:nilerr // PD has accepted it
		}
	}

	return fmt.Errorf("set store %d Offline: PD accepts the request, but sets the store Up again each time", id)
}

// ForceDeleteStore marks a store as physically destroyed. This cannot be undone. It also succeeds for a Tombstone
// store, which PD leaves unchanged with status 410 (v8.5, server/cluster/cluster.go).
func (c *Client) ForceDeleteStore(ctx context.Context, id cluster.StoreID) error {
	err := c.write(ctx, "DELETE", "/store/"+id.String()+"?force=true", "", func() (bool, error) {
		s, _, err := c.store(ctx, id)
		return s.PhysicallyDestroyed || s.State == cluster.Tombstone, err
	})
	if status, ok := errors.AsType[*StatusError](err); ok && status.Status == http.StatusGone {
		return nil
	}

	return err
}

// SetStoreUp sets an Offline store Up again. PD restores its store limits only if the
// leader is still the same process, so the caller must check and restore them. Errors:
// ErrNotFound; a *StatusError with status 410 for a Tombstone store, 400 for a destroyed one.
func (c *Client) SetStoreUp(ctx context.Context, id cluster.StoreID) error {
	return c.write(ctx, "POST", "/store/"+id.String()+"/state?state=Up", "", func() (bool, error) {
		s, _, err := c.store(ctx, id)
		return s.State == cluster.Up, err
	})
}

// RemoveTombstones removes the records of all Tombstone stores; PD cannot do it for one.
// PD keeps those that still have Regions. It then returns status 500 and names them, after
// it has removed the others. PD panics if [Client.SlowEviction] lists one of the stores.
func (c *Client) RemoveTombstones(ctx context.Context) error {
	return c.write(ctx, "DELETE", "/stores/remove-tombstone", "", func() (bool, error) {
		stores, _, err := c.Stores(ctx)
		return !slices.ContainsFunc(stores, func(s cluster.Store) bool { return s.Gone() }), err
	})
}

// StoreLimits returns the limits of all stores that are not Tombstone, without temporary
// ones. With store-limit-version v2 (7.1 and later), PD returns status 400.
func (c *Client) StoreLimits(ctx context.Context) (cluster.StoreLimits, error) {
	return get[cluster.StoreLimits](ctx, c, "/stores/limit")
}

const limitBody = `{"rate":%v,"type":%q}`

// SetStoreLimit sets a limit of a store, in peers a minute. cluster.LimitUnlimited removes
// it. Errors: ErrNotFound for an unknown store.
func (c *Client) SetStoreLimit(
	ctx context.Context, id cluster.StoreID, t cluster.LimitType, rate float64,
) error {
	path := fmt.Sprintf("/store/%d/limit", id)

	return c.write(ctx, "POST", path, fmt.Sprintf(limitBody, rate, t), func() (bool, error) {
		limits, err := c.StoreLimits(ctx)
		return limits[id].Rate(t) == rate, err
	})
}

// SetStoreLimitTTL sets a limit that PD drops after ttl (at least a second). It overrides
// the permanent limit, is not in StoreLimits, and survives a change of the leader. Versions
// after 8.5 and the betas of 9.0 return status 400.
func (c *Client) SetStoreLimitTTL(
	ctx context.Context, id cluster.StoreID, t cluster.LimitType, rate float64, ttl time.Duration,
) error {
	path := fmt.Sprintf("/store/%d/limit?ttlSecond=%d", id, max(ttl/time.Second, 1))
	return c.write(ctx, "POST", path, fmt.Sprintf(limitBody, rate, t), nil)
}

// TemporaryStoreLimits returns the limits that have a TTL; the other limit of a store is 0. PD's API does not list
// them, so they are read from etcd (SaveTTLConfig in server/server.go, 8.5.7). Errors: *GatewayOffError.
func (c *Client) TemporaryStoreLimits(ctx context.Context) (cluster.StoreLimits, error) {
	const prefix = "/config/ttl/"

	limits := make(cluster.StoreLimits)

	err := c.Keys().List(ctx, prefix, func(key string, value []byte) {
		var id cluster.StoreID

		rate, _ := strconv.ParseFloat(string(value), 64) // PD ignores an invalid one too

		if _, err := fmt.Sscanf(key, prefix+"add-peer-%d", &id); err == nil {
			limits[id] = cluster.StoreLimit{AddPeer: rate, RemovePeer: limits[id].RemovePeer}
		} else if _, err := fmt.Sscanf(key, prefix+"remove-peer-%d", &id); err == nil {
			limits[id] = cluster.StoreLimit{AddPeer: limits[id].AddPeer, RemovePeer: rate}
		}
	})

	return limits, err
}

// readEvictedStores returns the stores in the evict-leader scheduler, by id.
func (c *Client) readEvictedStores(ctx context.Context) ([]cluster.StoreID, error) {
	wire, err := get[struct{ StoreIDRanges map[cluster.StoreID]any }](ctx, c,
		"/scheduler-config/evict-leader-scheduler/list", "store-id-ranges")
	if hasStatus(err, http.StatusNotFound) {
		return nil, nil
	}

	return slices.Sorted(maps.Keys(wire.StoreIDRanges)), err
}

// AddEvictLeader makes PD move all leaders off a store. It is no error if the store is in
// the scheduler already.
func (c *Client) AddEvictLeader(ctx context.Context, id cluster.StoreID) error {
	body := fmt.Sprintf(`{"name":"evict-leader-scheduler","store_id":%d}`, id)

	return c.write(ctx, "POST", "/schedulers", body, func() (bool, error) {
		stores, err := c.readEvictedStores(ctx)
		return slices.Contains(stores, id), err
	})
}

// RemoveEvictLeader removes a store from the evict-leader scheduler. It is no error if the
// store is not in it.
func (c *Client) RemoveEvictLeader(ctx context.Context, id cluster.StoreID) error {
	err := c.write(ctx, "DELETE", "/schedulers/evict-leader-scheduler-"+id.String(), "", func() (bool, error) {
		stores, err := c.readEvictedStores(ctx)
		return !slices.Contains(stores, id), err
	})
	if hasStatus(err, http.StatusNotFound) {
		return nil
	}

	return err
}
