package pdclient

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"ebb/pdclient/cluster"
)

// rawRegion holds a decoded Region, its original JSON, or both.
type rawRegion struct {
	cluster.Region
	text []byte
}

// readRegion reads the next Region token by token, because a scan reads a million of them and
// reflection takes twice as long. With raw, it reads only id, keys and epoch.
func readRegion(d *jsontext.Decoder, r *cluster.Region, raw bool) error {
	return readObject(d, func(name []byte) error {
		switch string(name) {
		case "id":
			return readNumber(d, &r.ID)
		case "start_key":
			return readKey(d, &r.StartKey)
		case "end_key":
			return readKey(d, &r.EndKey)
		case "epoch":
			return readEpoch(d, &r.Epoch)
		}

		if raw {
			return skip(d)
		}

		switch string(name) {
		case "peers":
			r.Peers = make([]cluster.Peer, 0, 3) // as many as most Regions have

			return elements(func(d *jsontext.Decoder) error {
				r.Peers = append(r.Peers, cluster.Peer{})
				return readPeer(d, &r.Peers[len(r.Peers)-1])
			}).UnmarshalJSONFrom(d)
		case "leader":
			return readPeer(d, &r.Leader)
		case "down_peers":
			return json.UnmarshalDecode(d, &r.Down)
		case "pending_peers":
			return json.UnmarshalDecode(d, &r.Pending)
		case "approximate_size":
			return readNumber(d, &r.ApproximateSizeMiB)
		case "approximate_keys":
			return readNumber(d, &r.ApproximateKeys)
		}

		return skip(d)
	})
}

func readEpoch(d *jsontext.Decoder, e *cluster.RegionEpoch) error {
	return readObject(d, func(name []byte) error {
		switch string(name) {
		case "conf_ver":
			return readNumber(d, &e.ConfVer)
		case "version":
			return readNumber(d, &e.Version)
		}

		return skip(d)
	})
}

// skip discards the next value. SkipValue takes twice as long for objects and arrays.
func skip(d *jsontext.Decoder) error {
	_, err := d.ReadValue()
	return err
}

// readPeer reads the next peer. PD leaves out the role of voters.
func readPeer(d *jsontext.Decoder, p *cluster.Peer) error {
	return readObject(d, func(name []byte) error {
		switch string(name) {
		case "id":
			return readNumber(d, &p.ID)
		case "store_id":
			return readNumber(d, &p.StoreID)
		case "role":
			return readNumber(d, &p.Role)
		case "is_witness":
			return json.UnmarshalDecode(d, &p.IsWitness)
		}

		return skip(d)
	})
}

// readObject reads an object, or null. member reads the value of a name.
func readObject(d *jsontext.Decoder, member func(name []byte) error) error {
	if d.PeekKind() != jsontext.KindBeginObject {
		return json.UnmarshalDecode(d, new(struct{})) // for its error
	}

	if _, err := d.ReadToken(); err != nil {
		return err
	}

	for d.PeekKind() == jsontext.KindString {
		name, err := d.ReadValue()
		if err != nil {
			return err
		}

		if err := member(name[1 : len(name)-1]); err != nil {
			return err
		}
	}

	_, err := d.ReadToken()

	return err
}

func readNumber[T ~int | ~int64 | ~uint64](d *jsontext.Decoder, to *T) error {
	text, err := d.ReadValue()
	if err != nil {
		return err
	}

	n, err := strconv.ParseUint(string(text), 10, 64)
	*to = T(n)

	return err
}

// readKey reads a key that PD prints in hexadecimal. An empty one is nil.
func readKey(d *jsontext.Decoder, key *[]byte) error {
	text, err := d.ReadValue()
	if err != nil {
		return err
	}

	if text.Kind() != jsontext.KindString {
		return errors.New("a key that is no string")
	}

	*key, err = hex.AppendDecode(nil, text[1:len(text)-1])

	return err
}

// elements decodes a JSON array as a stream, with one call per element.
type elements func(*jsontext.Decoder) error

func (read elements) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	token, err := d.ReadToken()
	switch {
	case err != nil:
		return err
	case token.Kind() == jsontext.KindNull:
		return nil
	case token.Kind() != jsontext.KindBeginArray:
		return errors.New("no list")
	}

	for d.PeekKind() != jsontext.KindEndArray {
		if err := read(d); err != nil {
			return err
		}
	}

	_, err = d.ReadToken()

	return err
}

// readList decodes {"count":N,"regions":[...]}. If counted is not nil, it receives N before the first
// Region is read. A forwarding follower can truncate a 200 response or append to it, so the list must have
// exactly N Regions and no trailing data.
func (a *response) readList(body io.Reader, counted func(int) error, read elements) error {
	list := struct {
		Count   int      `json:"count"`
		Regions elements `json:"regions"`
	}{Count: -1}

	n := 0
	list.Regions = func(d *jsontext.Decoder) error {
		n++
		if n == 1 && counted != nil {
			if err := counted(list.Count); err != nil {
				return err
			}
		}

		return read(d)
	}

	switch err := json.UnmarshalRead(body, &list, lenient); {
	case err != nil:
		return a.invalid("%w", err)
	case list.Regions == nil:
		return a.invalid("null in place of a list")
	case n != list.Count:
		return a.invalid("count says %d Regions, the list has %d", list.Count, n)
	case n == 0 && counted != nil:
		return counted(0)
	}

	return nil
}

var (
	errNoID      = errors.New("a Region without id")
	errStopped   = errors.New("stopped by the reader")
	errShortList = errors.New("the list does not have the Regions that pd counts")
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

// LackingPeers returns the Regions that have fewer peers than their placement rules require. PD updates
// this list from leader heartbeats, so it can be a minute old.
func (c *Client) LackingPeers(ctx context.Context) iter.Seq2[cluster.Region, error] {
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

		// The text of some pages is held at once, and twice the size was not measurably faster.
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

// RegionScan holds the options of [Client.Regions]. The zero value is valid.
type RegionScan struct {
	// PageSize is the number of Regions per request, 4096 by default. PD returns at most 10240, and locks
	// its Region tree for each page.
	PageSize int
}

const (
	defaultPage = 4096
	// smallPage is tried when a page does not arrive: PD can be too slow for it, or the keys too long.
	smallPage = 1024
	// gapAttempts are enough for a split or a merge, which leave a gap for a moment.
	gapAttempts = 4
)

// RegionGapError means that PD persistently has no Region for the keys in [Start, Before). An empty Before
// is the end of the key space.
type RegionGapError struct {
	Start, Before []byte
}

func (e *RegionGapError) Error() string {
	return fmt.Sprintf(`scan Regions: pd knows of no Region from key "%x" to "%x"`, e.Start, e.Before)
}

// Hint returns when to retry.
func (e *RegionGapError) Hint() string {
	return "after an unsafe recovery or a restore, PD knows all Regions within two minutes: " +
		"run the command again then"
}

// Regions returns all Regions in the order of their keys. Pages are not one snapshot: if a Region
// splits or merges between two pages, it is returned once, in its latest form. An error ends the
// sequence; a gap is a *RegionGapError.
func (c *Client) Regions(ctx context.Context, scan RegionScan) iter.Seq2[cluster.Region, error] {
	return sequence(regionOf, func(each func(*rawRegion) error) error {
		return c.scan(ctx, pager{size: cmp.Or(scan.PageSize, defaultPage)}, each)
	})
}

// scan calls each for all Regions. It buffers each page until the next one arrives, because a split or
// merge in between can replace buffered Regions.
func (c *Client) scan(ctx context.Context, pages pager, each func(*rawRegion) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var (
		held  []rawRegion
		next  []byte // the key at which the next Region begins
		waits int
	)

	for {
		page, err := pages.read(ctx, c, next)
		if err != nil || len(page) == 0 && len(next) == 0 { // or PD has no Regions
			return err
		}

		i, stale := findSuperseded(held, page)
		page, gap := contiguousPrefix(page, next)

		switch problem := cmp.Or(stale, gap); {
		case i >= 0:
			held, next = held[:i], held[i].StartKey
		case problem != nil: // the next heartbeat may fix it
			waits++
			if waits == gapAttempts {
				if err := visitRegions(held, each); err != nil {
					return err
				}

				return problem
			}

			err = c.config.Sleep(ctx, 200*time.Millisecond<<waits)
		case len(page[len(page)-1].EndKey) == 0:
			return visitRegions(append(held, page...), each)
		default:
			err = visitRegions(held, each)
			held, next, waits = page, page[len(page)-1].EndKey, 0
		}

		if err != nil {
			return err
		}
	}
}

func visitRegions(page []rawRegion, each func(*rawRegion) error) error {
	for i := range page {
		if err := each(&page[i]); err != nil {
			return err
		}
	}

	return nil
}

// findSuperseded returns the index of the first buffered Region that the next page supersedes, or -1. That is an
// older version of the page's first Region, or a Region that was merged into it.
func findSuperseded(held, page []rawRegion) (int, error) {
	if len(page) == 0 {
		return -1, nil
	}

	first := &page[0]
	for i := range held {
		// A new PD leader can lack the last split or merge.
		if r := &held[i]; r.ID == first.ID && r.Epoch.Version > first.Epoch.Version {
			return -1, fmt.Errorf("scan Regions: pd has gone back to version %d of Region %d, after version %d",
				first.Epoch.Version, r.ID, r.Epoch.Version)
		}
	}

	return slices.IndexFunc(held, func(r rawRegion) bool {
		return r.ID == first.ID || bytes.Compare(r.EndKey, first.StartKey) > 0
	}), nil
}

// contiguousPrefix returns the longest prefix of page that covers the keys from key on without a gap. If key is
// not covered, it returns a *RegionGapError.
func contiguousPrefix(page []rawRegion, key []byte) ([]rawRegion, error) {
	if len(page) == 0 {
		return nil, &RegionGapError{Start: key}
	}

	if bytes.Compare(page[0].StartKey, key) > 0 {
		return nil, &RegionGapError{key, page[0].StartKey}
	}

	n := 1
	for n < len(page) && len(page[n].StartKey) > 0 && bytes.Equal(page[n].StartKey, page[n-1].EndKey) {
		n++
	}

	return page[:n], nil
}

// pager reads pages of Regions. It requests the next page before it decodes one, so that PD and ebb
// work at the same time.
type pager struct {
	size int
	raw  bool // see readRegion

	key    []byte // of the page that was requested
	arrive func() (*response, error)
}

// lastEndKey matches the end of a page from its last end key on. That is a guess: a later PD can
// print other end keys in a Region.
var lastEndKey = regexp.MustCompile(`^"end_key": ?"(\w+)"`)

// request starts to fetch the page at key in the background. size is the expected response size in bytes,
// or 0.
func (p *pager) request(ctx context.Context, c *Client, key []byte, size int) {
	path := fmt.Sprintf("/regions/key?key=%s&limit=%d", url.QueryEscape(string(key)), p.size)
	done := make(chan struct{})

	var (
		page *response
		err  error
	)

	go func() {
		defer close(done)

		page, err = c.do(ctx, apiRequest{path: path, size: size})
	}()

	p.key = key
	p.arrive = func() (*response, error) {
		<-done
		return page, err
	}
}

// read returns the page that starts with the Region containing key.
func (p *pager) read(ctx context.Context, c *Client, key []byte) ([]rawRegion, error) {
	if p.arrive == nil || !bytes.Equal(p.key, key) {
		p.request(ctx, c, key, 0)
	}

	a, err := p.arrive()
	p.arrive = nil

	if errors.Is(err, ErrUnreachable) && p.size > smallPage {
		p.size = smallPage
		return p.read(ctx, c, key)
	} else if err != nil {
		return nil, err
	}

	tail := a.body[max(bytes.LastIndex(a.body, []byte(`"end_key"`)), 0):]
	if m := lastEndKey.FindSubmatch(tail); m != nil {
		guess, _ := hex.AppendDecode(nil, m[1])
		p.request(ctx, c, guess, len(a.body)*17/16)
	}

	page := make([]rawRegion, 0, p.size)

	err = a.readList(bytes.NewBuffer(a.body), nil, func(d *jsontext.Decoder) error {
		start := d.InputOffset()
		page = append(page, rawRegion{})
		r := &page[len(page)-1]

		switch err := readRegion(d, &r.Region, p.raw); {
		case err != nil:
			return err
		case r.ID == 0:
			return errNoID
		case len(r.EndKey) > 0 && bytes.Compare(r.EndKey, key) <= 0:
			return fmt.Errorf("Region %d ends at key %X, before the key that was asked for", r.ID, r.EndKey)
		}

		r.text = bytes.TrimLeft(a.body[start:d.InputOffset()], ", \t\r\n")

		return nil
	})

	return page, err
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

	return none, a.invalid("asked for Region %d, got Region %d", id, w.ID)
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

	return none, errors.New("find the last Region: the key space goes on and on")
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
		return nil, errors.New("GET /stats/region: pd counts no peers, but has Regions")
	}

	stats.Regions = wire.Count
	maps.Copy(stats.PeerCount, wire.StorePeerCount)
	maps.Copy(stats.LeaderCount, wire.StoreLeaderCount)
	maps.Copy(stats.PeerMiB, wire.StorePeerSize)

	return stats, nil
}

// RegionGap returns a *RegionGapError if PD's Regions do not cover the key space, as happens for a minute
// after an unsafe recovery or a restore. A missing Region can have a peer on any store. RegionGap does not
// scan the Regions.
func (c *Client) RegionGap(ctx context.Context) error {
	seen := make(map[string]int) // how often a hole began at a key

	for attempt := 1; ; attempt++ {
		holes, err := get[[][2][]byte](ctx, c, "/regions/range-holes")
		if err != nil {
			return fmt.Errorf("look for gaps between Regions: %w", err)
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

// Operators returns the running operators.
func (c *Client) Operators(ctx context.Context) ([]cluster.Operator, error) {
	return get[[]cluster.Operator](ctx, c, "/operators")
}

// OperatorRecords returns the operators that have ended since from. PD remembers them for
// ten minutes, or until its leader changes.
func (c *Client) OperatorRecords(ctx context.Context, from time.Time) ([]cluster.Operator, error) {
	list, err := get[[]cluster.Operator](ctx, c, fmt.Sprint("/operators/records?from=", from.Unix()))
	if errors.Is(err, ErrNotFound) {
		return nil, nil // PD returns 404 if there are no records (Handler.GetRecords)
	}

	return list, err
}

// Operator returns the operator of a Region with its status, up to ten minutes after its
// end. ok is false if there is none.
func (c *Client) Operator(ctx context.Context, id cluster.RegionID) (op cluster.Operator, ok bool, _ error) {
	text, err := get[string](ctx, c, "/operators/"+id.String())
	if errors.Is(err, ErrNotFound) {
		return op, false, nil
	}

	op, _ = parseOperator(text)

	return op, err == nil, err
}

// AddRemovePeer creates an operator that removes a Region's peer from a store. PD does not check the
// quorum; the caller must. A nil error means that the operator was created, not that it finished. Read the
// Region to learn the outcome, also after a lost response. PD rejects the request with status 400 or 500.
func (c *Client) AddRemovePeer(ctx context.Context, id cluster.RegionID, store cluster.StoreID) error {
	body := fmt.Sprintf(`{"name":"remove-peer","region_id":%d,"store_id":%d}`, id, store)
	return c.write(ctx, "POST", "/operators", body, nil)
}

// MoveRegion creates an operator that moves the peer of a Region to another store. nil means that
// it was created, not that it has ended.
func (c *Client) MoveRegion(ctx context.Context, id cluster.RegionID, from, to cluster.StoreID) error {
	body := fmt.Sprintf(`{"name":"transfer-peer","region_id":%d,"from_store_id":%d,"to_store_id":%d}`,
		id, from, to)

	return c.write(ctx, "POST", "/operators", body, func() (bool, error) {
		op, _, err := c.Operator(ctx, id)
		return op.TakesOff(from), err
	})
}

// CancelOperator cancels the operator of a Region. PD makes another one if the Region still
// needs it. It is no error if there is none.
func (c *Client) CancelOperator(ctx context.Context, id cluster.RegionID) error {
	err := c.write(ctx, "DELETE", "/operators/"+id.String(), "", func() (bool, error) {
		op, _, err := c.Operator(ctx, id)
		return op.Status != "RUNNING", err
	})
	if errors.Is(err, ErrNotFound) {
		return nil
	}

	return err
}

var (
	// operatorText is Operator.String of pkg/schedule/operator (server/schedule in older versions):
	// "desc {brief} (kind:a,b, region:1(version, confver), createAt:..., startAt:..., currentStep:0,
	// size:96, steps:[0:{...}], timeout:[1m0s])". A record adds "finished" or "timeout" if it ended so,
	// and the time.
	operatorText = regexp.MustCompile(`^(?:status: (\w+), operator: )?(\S+) (?s:\{(.*?)\}) ` +
		`\(kind:([^ ]*), region:(\d+)\((\d+), ?(\d+)\), createAt:(.*?), startAt:(.*?), currentStep:(\d+),` +
		`.*? steps:\[(?s:(.*?))\], timeout:\[([^\]]*)\]\)` +
		`(?:.*?(?: (finished|timeout))? \(finishAt:(.*?), duration:.*\))?`)
	stepText     = regexp.MustCompile(`\d+:\{([^}]*)\}`)
	recordStatus = map[string]string{"finished": "SUCCESS", "timeout": "TIMEOUT"}
)

// parseOperator parses the text of an operator as far as it can, and never fails. Text always has
// all of it.
func parseOperator(text string) (cluster.Operator, error) {
	m := operatorText.FindStringSubmatch(text)
	if m == nil {
		return cluster.Operator{Text: text}, nil
	}

	op := cluster.Operator{
		Text:        text,
		Status:      cmp.Or(m[1], recordStatus[m[13]]),
		Desc:        m[2],
		Brief:       m[3],
		Kinds:       strings.Split(m[4], ","),
		RegionID:    cluster.RegionID(parseDigits(m[5])),
		Epoch:       cluster.RegionEpoch{Version: parseDigits(m[6]), ConfVer: parseDigits(m[7])},
		CreatedAt:   parseGoTime(m[8]),
		StartedAt:   parseGoTime(m[9]),
		CurrentStep: int(parseDigits(m[10])),
		FinishedAt:  parseGoTime(m[14]),
	}

	op.Timeout, _ = time.ParseDuration(m[12])
	for _, step := range stepText.FindAllStringSubmatch(m[11], -1) {
		op.Steps = append(op.Steps, step[1])
	}

	return op, nil
}

// parseDigits parses digits that a pattern has matched.
func parseDigits(digits string) uint64 {
	n, _ := strconv.ParseUint(digits, 10, 64)
	return n
}

// parseGoTime parses the output of time.Time.String. It returns zero for invalid text.
func parseGoTime(text string) time.Time {
	text, _, _ = strings.Cut(text, " m=")
	t, _ := time.Parse("2006-01-02 15:04:05.999999999 -0700 MST", text)

	return t
}
