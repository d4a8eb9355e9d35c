package pdclient

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"ebb/internal/cluster"
)

// wireStore is a store in GET /stores and GET /store/{id}. PD prints its record and what it
// has reported as two objects, with the names of cluster.Store except for what is here.
type wireStore struct {
	cluster.Store
	StartTimestamp int64  `json:"start_timestamp"` // seconds
	LastHeartbeat  int64  `json:"last_heartbeat"`  // nanoseconds
	Capacity       string `json:"capacity"`
	Available      string `json:"available"`
	UsedSize       string `json:"used_size"`
	LeaderSize     int64  `json:"leader_size"`
	RegionSize     int64  `json:"region_size"`
	SlowTrend      struct {
		CauseValue float64 `json:"cause_value"`
	} `json:"slow_trend"` // 6.6 and later
}

func (w *wireStore) UnmarshalJSON(text []byte) error {
	var parts struct {
		Store  json.RawMessage `json:"store"`
		Status json.RawMessage `json:"status"`
	}

	if err := json.Unmarshal(text, &parts); err != nil {
		return err
	}

	type plain wireStore // without this method

	return errors.Join(json.Unmarshal(parts.Store, (*plain)(w)), json.Unmarshal(parts.Status, (*plain)(w)))
}

// mixedLatency is a value in microseconds that TiKV adds to the mean for each latency that it
// measures (reporters.rs, 6.6 to master). So a TiKV that has measured something reports at
// least half of it.
const mixedLatency = 500_000

func (w *wireStore) store() cluster.Store {
	out := w.Store
	out.LeaderSizeMiB, out.RegionSizeMiB = w.LeaderSize, w.RegionSize
	for _, address := range []*string{&out.Address, &out.PeerAddress, &out.StatusAddress} {
		if *address != "" && !addressShape.MatchString(*address) {
			out.InvalidAddress = cmp.Or(out.InvalidAddress,
				strconv.QuoteToASCII((*address)[:min(len(*address), maxInvalidAddress)]))
			*address = ""
		}
	}

	if w.SlowTrend.CauseValue >= mixedLatency/2 {
		out.WriteLatency = new(time.Duration((2*w.SlowTrend.CauseValue - mixedLatency) * float64(time.Microsecond)))
	}

	if w.StartTimestamp > 0 {
		out.StartTime = time.Unix(w.StartTimestamp, 0)
	}

	if w.LastHeartbeat > 0 {
		out.LastHeartbeat = time.Unix(0, w.LastHeartbeat)
	}

	if !out.Unheard() { // else PD says 0B
		out.Capacity, out.Available, out.Used = parseSize(w.Capacity), parseSize(w.Available), parseSize(w.UsedSize)
	} else if out.State == cluster.Up {
		out.StateName = cluster.StateRegistered // PD says Down, because it counts from 1970
	}

	return out
}

// addressShape matches a name, an IPv4 address or an IPv6 address in brackets, with a
// port; PD accepts any text from a store. None of its characters is special in a shell or in
// a list, and no name begins like an option.
var addressShape = regexp.MustCompile(`^(?:[\pL\pN_][\pL\pN\pM_.-]*|\[[0-9A-Fa-f:.]+(?:%[\w.-]+)?\]):\d{1,5}$`)

// maxInvalidAddress is the length to which an invalid address is cut.
const maxInvalidAddress = 200

// allStates asks for Tombstone stores too. By default PD returns only stores that are Up
// or Offline.
var allStates = []string{"0", "1", "2"}

// Stores returns all stores, including Tombstone ones, and the time of PD. Ages of
// heartbeats are relative to that time.
func (c *Client) Stores(ctx context.Context) ([]cluster.Store, time.Time, error) {
	a, err := c.read(ctx, get("/stores", url.Values{"state": allStates}))
	if err != nil {
		return nil, time.Time{}, err
	}

	stores, err := c.decodeStores(a)
	if err != nil {
		return nil, time.Time{}, err
	}

	c.rememberStores(a.base, stores)
	c.recount(ctx, stores)

	return stores, storesReadAt(stores, a.date, a.took), nil
}

// storesReadAt returns when PD has read its stores, by its own clock. A slow PD dates the answer
// many seconds later, and healthy stores would look silent. The latest heartbeat tells.
func storesReadAt(stores []cluster.Store, date time.Time, took time.Duration) time.Time {
	if took < slowAnswer || date.IsZero() {
		return date
	}

	read := date.Add(-took)
	for i := range stores {
		if beat := stores[i].LastHeartbeat; beat.After(read) && beat.Before(date) {
			read = beat
		}
	}

	return read
}

// recount corrects the counts of regions in PD's records of the stores. After an unsafe
// recovery they lack regions for minutes (8.5.7). Every region has one leader, so too few
// leaders show it, and so does a store with more leaders than regions, or with data and no
// region. Region counts are for people: if PD does not answer, they stay.
func (c *Client) recount(ctx context.Context, stores []cluster.Store) {
	ctx, cancel := context.WithTimeout(ctx, c.patience(c.attempt))
	defer cancel()

	leaders := 0

	wrong := false
	for i := range stores {
		s := &stores[i]
		leaders += s.LeaderCount
		wrong = wrong || s.LeaderCount > s.RegionCount || s.RegionCount == 0 && s.RegionSizeMiB > 0
	}

	// Leaders move all the time, so a few may be missing.
	regions, err := c.RegionCount(ctx)
	if err != nil || !wrong && 100*leaders >= 99*regions {
		return
	}

	stats, err := c.RegionStats(ctx)
	if err != nil || !wrong && stats.Leaders() <= leaders {
		return
	}

	for i := range stores {
		s := &stores[i]
		s.RegionCount, s.LeaderCount, s.RegionSizeMiB = stats.PeerCount[s.ID], stats.LeaderCount[s.ID], stats.PeerMiB[s.ID]
	}
}

func (c *Client) decodeStores(a *answer) ([]cluster.Store, error) {
	var wire struct {
		Count  int         `json:"count"`
		Stores []wireStore `json:"stores"`
	}

	if err := errors.Join(a.require("count", "stores"), a.decode(&wire)); err != nil {
		return nil, err
	}

	if wire.Count != len(wire.Stores) {
		return nil, &DecodeError{http.MethodGet, a.url,
			fmt.Errorf("count says %d stores, the list has %d", wire.Count, len(wire.Stores))}
	}

	if a.date.IsZero() {
		return nil, &DecodeError{http.MethodGet, a.url,
			errors.New("no Date header, so heartbeat ages cannot be computed")}
	}

	out := make([]cluster.Store, len(wire.Stores))
	for i := range wire.Stores {
		if wire.Stores[i].ID == 0 {
			return nil, &DecodeError{http.MethodGet, a.url, errors.New("a store without id")}
		}

		out[i] = wire.Stores[i].store()
	}

	return out, nil
}

// rememberStores records the stores for checkStores.
func (c *Client) rememberStores(base string, stores []cluster.Store) {
	addresses := make(map[cluster.StoreID]string, len(stores))
	for i := range stores {
		if stores[i].State != cluster.Tombstone {
			addresses[stores[i].ID] = stores[i].Address
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.stores, c.storesAt = addresses, base
}

// checkStores checks that a write goes to the cluster whose stores were read. The cluster
// id is not enough: a restored copy of a cluster has the same one.
func (c *Client) checkStores(ctx context.Context, base string) error {
	c.mu.Lock()
	known, at := c.stores, c.storesAt
	c.mu.Unlock()

	if at == "" || at == base {
		return nil
	}

	a, err := c.readAt(ctx, base, get("/stores", url.Values{"state": allStates}), c.timeout)
	if err != nil {
		return err
	}

	stores, err := c.decodeStores(a)
	if err != nil {
		return err
	}

	now := cluster.IndexStores(stores)
	for id, address := range known {
		if now[id] == nil || now[id].Address != address {
			return fmt.Errorf("use pd %s: %w: store %d is not at %s there, as pd %s said", base, ErrOtherCluster, id,
				address, at)
		}
	}

	c.rememberStores(base, stores)

	return nil
}

// RawStores returns the JSON of all stores; see RawRegions.
func (c *Client) RawStores(ctx context.Context) iter.Seq2[[][]byte, error] {
	return texts(c.stream(ctx, get("/stores", url.Values{"state": allStates}), "stores", true))
}

// Store returns a store. If PD has no record of it, the error matches ErrNotFound.
func (c *Client) Store(ctx context.Context, id cluster.StoreID) (cluster.Store, error) {
	wire, _, err := c.store(ctx, id)
	if err != nil {
		return cluster.Store{}, err
	}

	return wire.store(), nil
}

// RawStore is Store as PD printed it.
func (c *Client) RawStore(ctx context.Context, id cluster.StoreID) ([]byte, error) {
	_, a, err := c.store(ctx, id)
	if err != nil {
		return nil, err
	}

	return bytes.TrimSpace(a.body), nil
}

func (c *Client) store(ctx context.Context, id cluster.StoreID) (*wireStore, *answer, error) {
	a, err := c.read(ctx, get("/store/"+id.String(), nil))
	if err != nil {
		return nil, nil, err
	}

	wire := new(wireStore)
	if err := a.decode(wire); err != nil {
		return nil, nil, err
	}

	if wire.ID != id {
		return nil, nil, &DecodeError{http.MethodGet, a.url,
			fmt.Errorf("asked for store %d, got store %d", id, wire.ID)}
	}

	return wire, a, nil
}

// DeleteStore sets a store Offline. It succeeds if the store is Offline already. Errors:
// ErrNotFound; a *StatusError with status 410 for a Tombstone store, and 400 if PD
// refuses: too few stores, no store for the leaders, or a destroyed store.
//
// The request never has a query. PD deletes by force if there is a key "force", even with
// force=false (server/api/store.go).
//
// PD up to 8.1 can set a store that has just joined Up again at the same moment
// (tikv/pd#8997). So DeleteStore looks a moment later, and asks again.
func (c *Client) DeleteStore(ctx context.Context, id cluster.StoreID) error {
	for range 3 {
		err := c.write(ctx, request{method: http.MethodDelete, path: "/store/" + id.String()})
		leaves := func(s *cluster.Store) bool { return s.State != cluster.Up }
		if err := c.settleStore(ctx, id, err, leaves); err != nil {
			return err
		}

		if err := c.sleep(ctx, settling); err != nil {
			return err
		}

		if s, err := c.Store(ctx, id); err != nil || leaves(&s) {
			return nil //nolint:nilerr // PD has accepted it
		}
	}

	return fmt.Errorf("set store %d Offline: pd accepts it, and sets the store Up again each time", id)
}

// settling is how long PD takes to look at all its stores once, with a margin.
const settling = 300 * time.Millisecond

// ForceDeleteStore marks a store as physically destroyed. This cannot be undone.
func (c *Client) ForceDeleteStore(ctx context.Context, id cluster.StoreID) error {
	err := c.write(ctx, request{
		method: http.MethodDelete,
		path:   "/store/" + id.String(),
		query:  url.Values{"force": {"true"}},
	})

	return c.settleStore(ctx, id, err, func(s *cluster.Store) bool { return s.PhysicallyDestroyed })
}

// SetStoreUp sets an Offline store Up again. PD restores its store limits only if the
// leader is still the same process, so the caller must check and restore
// them. Errors: ErrNotFound; a *StatusError with status 410 for a Tombstone store, 400 for
// a destroyed one.
func (c *Client) SetStoreUp(ctx context.Context, id cluster.StoreID) error {
	err := c.write(ctx, request{
		method: http.MethodPost,
		path:   "/store/" + id.String() + "/state",
		query:  url.Values{"state": {cluster.StateUp}},
	})

	return c.settleStore(ctx, id, err, func(s *cluster.Store) bool { return s.State == cluster.Up })
}

func (c *Client) settleStore(ctx context.Context, id cluster.StoreID, err error, done func(*cluster.Store) bool) error {
	return c.settle(ctx, err, func(ctx context.Context) (bool, string, error) {
		s, err := c.Store(ctx, id)
		return done(&s), fmt.Sprintf("store %d is %s", id, s.StateName), err
	})
}

// RemoveTombstones removes the records of all Tombstone stores; PD cannot do it for one.
// PD keeps those that still have regions. It then returns status 500 and names them, after
// it has removed the others.
func (c *Client) RemoveTombstones(ctx context.Context) error {
	err := c.write(ctx, request{method: http.MethodDelete, path: "/stores/remove-tombstone"})
	return c.settle(ctx, err, func(ctx context.Context) (bool, string, error) {
		stores, _, err := c.Stores(ctx)
		left := len(cluster.StoresThat(stores, func(s *cluster.Store) bool { return s.State == cluster.Tombstone }))
		return left == 0, fmt.Sprintf("%d tombstones left", left), err
	})
}

// PD prints sizes with four significant digits and a binary unit
// (docker/go-units.BytesSize).
const sizeDigits = 4

var sizeUnits = []struct {
	name string
	exp  int // power of 1024
}{
	{"KiB", 1}, {"MiB", 2}, {"GiB", 3}, {"TiB", 4}, {"PiB", 5}, {"EiB", 6}, {"B", 0},
}

// parseSize parses "1.465TiB", "953.4GiB" or "0B". Invalid text is an unknown size.
func parseSize(s string) cluster.Size {
	for _, u := range sizeUnits {
		number, ok := strings.CutSuffix(s, u.name)
		if !ok {
			continue
		}

		f, err := strconv.ParseFloat(number, 64)

		unit := math.Pow(1024, float64(u.exp))
		if err != nil || strings.Trim(number, "0123456789.") != "" || f*unit >= math.MaxInt64 {
			break
		}

		return cluster.Size{Bytes: uint64(math.Round(f * unit)), Precision: sizePrecision(f, unit), Known: true}
	}

	return cluster.Size{}
}

// sizePrecision returns the largest rounding error: half a unit of the last digit. Sizes
// below 10000 bytes are exact.
func sizePrecision(f, unit float64) uint64 {
	if unit == 1 && f < 10000 || f == 0 {
		return 0
	}

	before := int(math.Floor(math.Log10(f))) + 1 // digits before the point

	return uint64(math.Ceil(math.Pow10(before-sizeDigits) * unit / 2))
}
