package pdclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"ebb/pdclient/cluster"
)

var (
	errNoID      = errors.New("a Region has no ID")
	errStopped   = errors.New("stopped by the reader")
	errShortList = errors.New("the list does not match PD's Region count")
)

// sequence adapts walk to an iterator that yields part of each Region. An error ends the sequence.
func sequence[T any](part func(*rawRegion) T, walk func(each func(*rawRegion) error) error) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		stopped := false

		err := walk(func(r *rawRegion) error {
			stopped = !yield(part(r), nil)
			if stopped {
				return errStopped
			}

			return nil
		})
		if err != nil && !stopped {
			yield(*new(T), err)
		}
	}
}

func regionOf(r *rawRegion) cluster.Region { return r.Region }
func textOf(r *rawRegion) []byte           { return r.text }

// stream decodes a Region list of any length as it arrives. If raw is set, only the JSON text is filled
// in.
func (c *Client) stream(
	ctx context.Context, path string, raw bool, counted func(int) error, each func(*rawRegion) error,
) error {
	a, err := c.do(ctx, apiRequest{path: path, stream: true, verifyAfter: c.verifyServer})
	if err != nil {
		return err
	}
	defer a.stream.Close()

	var r rawRegion

	return a.readList(a.stream, counted, func(d *jsontext.Decoder) (err error) {
		r = (rawRegion{})
		if raw {
			r.text, err = d.ReadValue()
			r.text = bytes.Clone(r.text)
		} else if err = readRegion(d, &r.Region, false); err == nil && r.ID == 0 {
			err = errNoID
		}

		if err != nil {
			return err
		}

		return each(&r)
	})
}

// RegionsMissingPeers returns the Regions that have fewer peers than their placement rules require. PD updates
// this list from leader heartbeats, so it can be a minute old.
func (c *Client) RegionsMissingPeers(ctx context.Context) iter.Seq2[cluster.Region, error] {
	return sequence(regionOf, func(each func(*rawRegion) error) error {
		return c.stream(ctx, "/regions/check/miss-peer", false, nil, each)
	})
}

// ReportedEmpty returns the Regions of at most 1 MiB that have sent a heartbeat to the current PD leader.
// PD makes that distinction since 6.5.9, 7.1.4, 7.5.1 and 8.0 (isObserved in region_collection.go); for
// other versions the result is nil.
func (c *Client) ReportedEmpty(
	ctx context.Context, snap *cluster.Snapshot,
) (map[cluster.RegionID]bool, error) {
	if !cluster.ParseRelease(snap.PDVersion).Since("6.5.9", "7.1.4", "7.5.1", "8.0") {
		return nil, nil
	}

	reported := make(map[cluster.RegionID]bool)

	err := c.stream(ctx, "/regions/check/empty-region", false, nil, func(r *rawRegion) error {
		reported[r.ID] = true
		return nil
	})
	if err != nil {
		return nil, err
	}

	return reported, nil
}

// RegionsOfStore returns the Regions with a peer on a store, in no order. This also works
// for stores that PD no longer has. An error ends the sequence.
func (c *Client) RegionsOfStore(ctx context.Context, id cluster.StoreID) iter.Seq2[cluster.Region, error] {
	return c.CountedRegionsOfStore(ctx, id, uncounted)
}

// CountedRegionsOfStore is RegionsOfStore for a caller who has just counted the peers on the
// store over all Regions.
func (c *Client) CountedRegionsOfStore(
	ctx context.Context, id cluster.StoreID, peers int,
) iter.Seq2[cluster.Region, error] {
	return sequence(regionOf, func(each func(*rawRegion) error) error {
		return c.readStoreRegions(ctx, id, peers, false, each)
	})
}

// RawRegions returns PD's JSON for each Region of a store, or for all Regions if store is 0. The caller
// may retain the slices.
func (c *Client) RawRegions(ctx context.Context, store cluster.StoreID) iter.Seq2[[]byte, error] {
	return sequence(textOf, func(each func(*rawRegion) error) error {
		if store != 0 {
			return c.readStoreRegions(ctx, store, uncounted, true, each)
		}

		// The text of some pages is in memory at the same time, and twice the size was not measurably faster.
		return c.scan(ctx, pager{size: 2048, raw: true}, each)
	})
}

const uncounted = -1

// readStoreRegions reads PD's Region list of a store. After an unsafe recovery that list can be incomplete for
// minutes (8.5.7), so its length is checked against the peer count over all Regions. On a mismatch,
// readStoreRegions scans all Regions instead.
func (c *Client) readStoreRegions(
	ctx context.Context, id cluster.StoreID, before int, raw bool, each func(*rawRegion) error,
) error {
	count := func() int {
		stats, err := c.RegionStats(ctx)
		if gap, ok := errors.AsType[*RegionGapError](err); ok { // the list lacks that Region too
			stats, err = c.countBefore(ctx, gap.Start)
		}

		if err != nil {
			return uncounted
		}

		return stats.PeerCount[id]
	}

	if before == uncounted {
		before = count()
	}

	err := c.stream(ctx, "/regions/store/"+id.String(), raw, func(n int) error {
		if n == before {
			return nil
		}

		// Regions move all the time, so the length may lie between the counts before and after.
		after := count()
		if least := min(before, after); least == uncounted || n < least || n > max(before, after) {
			return errShortList
		}

		return nil
	}, each)
	if !errors.Is(err, errShortList) {
		return err
	}

	return c.scan(ctx, pager{size: defaultPage}, func(r *rawRegion) error {
		if r.PeerOn(id) == nil {
			return nil
		}

		return each(r)
	})
}

// Region returns one Region. ok is false if PD has no record of it, which right after an election also
// happens for existing Regions. PD 6.5.4 to 6.5.7, 7.1.2, 7.1.3 and 7.3 to 7.5.0 panic on a Region without
// a leader; the error then matches ErrPanicked.
func (c *Client) Region(ctx context.Context, id cluster.RegionID) (r cluster.Region, ok bool, err error) {
	found, err := c.region(ctx, id)
	return found.Region, found.text != nil, err
}

// RawRegion returns PD's JSON for a Region, or nil if PD has no record of it.
func (c *Client) RawRegion(ctx context.Context, id cluster.RegionID) ([]byte, error) {
	found, err := c.region(ctx, id)
	return found.text, err
}

// region returns the zero value for an unknown Region. PD reports that as null (before 6.5.8, 7.1.4,
// 7.5.1), an object with ID 0 (from there to 8.5), or status 404 (later).
func (c *Client) region(ctx context.Context, id cluster.RegionID) (none rawRegion, _ error) {
	a, err := c.do(ctx, apiRequest{path: "/region/id/" + id.String()})
	if hasStatus(err, http.StatusNotFound) {
		return none, nil
	} else if err != nil {
		return none, err
	}

	w, err := decode[struct {
		cluster.Region
		ApproximateSize int64
	}](a)

	w.ApproximateSizeMiB = w.ApproximateSize
	switch w.ID {
	case 0:
		return none, err
	case id:
		return rawRegion{w.Region, bytes.TrimSpace(a.body)}, nil
	}

	return none, a.invalid("requested Region %d, got Region %d", id, w.ID)
}

func (c *Client) regionCount(ctx context.Context) (int, error) {
	wire, err := get[struct{ Count int }](ctx, c, "/regions/count", "count")
	return wire.Count, err
}

// RegionStats returns the number of peers and leaders on each store, including stores that
// PD no longer has. PD walks over its Regions for this, but sends little.
//
// PD (8.5.4 and later) can loop for ever if the range reaches the end of the key space (see
// getRegionStats in its pkg/core/region.go). So it counts up to the start of the last Region,
// and that Region is added here.
func (c *Client) RegionStats(ctx context.Context) (*cluster.RegionStats, error) {
	last, err := c.lastRegion(ctx)
	if err != nil {
		return nil, fmt.Errorf("count peers: %w", err)
	}

	stats, err := c.countBefore(ctx, last.StartKey)
	if err != nil {
		return nil, fmt.Errorf("count peers: %w", err)
	}

	if last.ID != 0 {
		stats.Regions++
		stats.LeaderCount[last.Leader.StoreID]++
	}

	for _, p := range last.Peers {
		stats.PeerCount[p.StoreID]++
		stats.PeerMiB[p.StoreID] += last.ApproximateSizeMiB
	}

	delete(stats.LeaderCount, 0) // the Regions without a leader

	return stats, nil
}

// lastRegion returns the Region at the end of the key space; its ID is 0 if PD has no Regions.
func (c *Client) lastRegion(ctx context.Context) (none cluster.Region, _ error) {
	pages := pager{size: 1}
	key := []byte{0xff, 0xff, 0xff} // above every key that TiDB encodes

	for range 8 {
		page, err := pages.read(ctx, c, key)
		switch {
		case err != nil:
			return none, err
		case len(page) == 0:
			n, err := c.regionCount(ctx)
			if n > 0 {
				err = &RegionGapError{Start: key}
			}

			return none, err
		case len(page[0].EndKey) == 0:
			return page[0].Region, nil
		}

		key = page[0].EndKey
	}

	return none, errors.New("find the last Region: the scan did not reach the end of the key space")
}

// countBefore counts the Regions before a key. There must be at least one, unless the key is empty. PD
// would read an empty key as the end of the key space, so it is never sent: see RegionStats.
func (c *Client) countBefore(ctx context.Context, end []byte) (*cluster.RegionStats, error) {
	stats := &cluster.RegionStats{
		PeerCount:   map[cluster.StoreID]int{},
		LeaderCount: map[cluster.StoreID]int{},
		PeerMiB:     map[cluster.StoreID]int64{},
	}

	if len(end) == 0 {
		return stats, nil
	}

	wire, err := get[struct {
		Count                            int
		StorePeerCount, StoreLeaderCount map[cluster.StoreID]int
		StorePeerSize                    map[cluster.StoreID]int64
	}](ctx, c, "/stats/region?start_key=&end_key="+url.QueryEscape(string(end)), "store_leader_count")
	if err != nil {
		return nil, err
	}

	if wire.Count == 0 || len(wire.StorePeerCount) == 0 {
		return nil, errors.New("GET /stats/region: PD reports Regions but no peers")
	}

	stats.Regions = wire.Count
	maps.Copy(stats.PeerCount, wire.StorePeerCount)
	maps.Copy(stats.LeaderCount, wire.StoreLeaderCount)
	maps.Copy(stats.PeerMiB, wire.StorePeerSize)

	return stats, nil
}

// CheckRegionGaps returns a *RegionGapError if PD's Regions do not cover the key space, as happens for a minute
// after an unsafe recovery or a restore. A missing Region can have a peer on any store. CheckRegionGaps does not
// scan the Regions.
func (c *Client) CheckRegionGaps(ctx context.Context) error {
	seen := make(map[string]int) // how often a hole began at a key

	for attempt := 1; ; attempt++ {
		holes, err := get[[][2][]byte](ctx, c, "/regions/range-holes")
		if err != nil {
			return fmt.Errorf("check for gaps between Regions: %w", err)
		}

		var lasting error

		for _, hole := range slices.Backward(holes) {
			seen[string(hole[0])]++
			if seen[string(hole[0])] >= attempt {
				lasting = &RegionGapError{hole[0], hole[1]}
			}
		}

		if lasting == nil || attempt == gapAttempts {
			return lasting
		}

		if err := c.config.Sleep(ctx, 100*time.Millisecond<<attempt); err != nil {
			return err
		}
	}
}
