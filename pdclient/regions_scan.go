package pdclient

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"net/url"
	"regexp"
	"slices"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"ebb/pdclient/cluster"
)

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
	return fmt.Sprintf(`scan Regions: PD has no Region from key "%x" to "%x"`, e.Start, e.Before)
}

// Hint returns when to retry.
func (e *RegionGapError) Hint() string {
	return "after an unsafe recovery or a restore, PD needs up to two minutes to load all Regions; " +
		"then run the command again"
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
		buffered []rawRegion
		next     []byte // the key at which the next Region begins
		waits    int
	)

	for {
		page, err := pages.read(ctx, c, next)
		if err != nil || len(page) == 0 && len(next) == 0 { // or PD has no Regions
			return err
		}

		i, stale := findSuperseded(buffered, page)
		page, gap := contiguousPrefix(page, next)

		switch problem := cmp.Or(stale, gap); {
		case i >= 0:
			buffered, next = buffered[:i], buffered[i].StartKey
		case problem != nil: // the next heartbeat may fix it
			waits++
			if waits == gapAttempts {
				if err := visitRegions(buffered, each); err != nil {
					return err
				}

				return problem
			}

			err = c.config.Sleep(ctx, 200*time.Millisecond<<waits)
		case len(page[len(page)-1].EndKey) == 0:
			return visitRegions(append(buffered, page...), each)
		default:
			err = visitRegions(buffered, each)
			buffered, next, waits = page, page[len(page)-1].EndKey, 0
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
func findSuperseded(buffered, page []rawRegion) (int, error) {
	if len(page) == 0 {
		return -1, nil
	}

	first := &page[0]
	for i := range buffered {
		// A new PD leader can lack the last split or merge.
		if r := &buffered[i]; r.ID == first.ID && r.Epoch.Version > first.Epoch.Version {
			return -1, fmt.Errorf("scan Regions: PD returned the older version %d of Region %d, after version %d",
				first.Epoch.Version, r.ID, r.Epoch.Version)
		}
	}

	return slices.IndexFunc(buffered, func(r rawRegion) bool {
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
			return fmt.Errorf("Region %d ends at key %X, before the requested key", r.ID, r.EndKey)
		}

		r.text = bytes.TrimLeft(a.body[start:d.InputOffset()], ", \t\r\n")

		return nil
	})

	return page, err
}
