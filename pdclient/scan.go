package pdclient

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"ebb/internal/cluster"
)

// RegionScan says how to read all regions.
type RegionScan struct {
	// PageSize is the number of regions in one request; 4096 by default. PD returns at
	// most 10240, and locks its regions for each page.
	PageSize int

	store cluster.StoreID // only regions with a peer on it; 0 means all
}

const (
	defaultPage = 4096
	largestPage = 10240
	smallPage   = 1024 // for a slow link
	// gapAttempts are enough for a split or a merge.
	gapAttempts = 4
)

// RegionGapError means that PD knows no region for the keys from Start to Before (empty:
// the end of the key space). A split or merge looks like this for a moment, so the scan
// has waited before it returns this error.
type RegionGapError struct {
	Start, Before []byte
}

// Hint says when to look again.
func (e *RegionGapError) Hint() string {
	return "after an unsafe recovery or a restore, PD knows all Regions within two minutes: run the command again then"
}

func (e *RegionGapError) Error() string {
	return fmt.Sprintf("scan Regions: pd knows of no Region from key %q to %q",
		hex.EncodeToString(e.Start), hex.EncodeToString(e.Before))
}

// Regions returns regions in the order of their keys. It reads the next page while the
// caller works on the current one. Pages are not one snapshot: if a region changes or
// merges between two pages, it is returned once, in its latest form. An error ends the
// sequence; a gap is a *RegionGapError.
func (c *Client) Regions(ctx context.Context, scan RegionScan) iter.Seq2[cluster.Region, error] {
	return typed(c.pages(ctx, scan, false))
}

// RawRegions works like Regions, but returns the JSON of PD: each batch has some regions,
// in order. The caller can keep a batch but must not change it.
func (c *Client) RawRegions(ctx context.Context, scan RegionScan) iter.Seq2[[][]byte, error] {
	return texts(c.pages(ctx, scan, true))
}

// scanned is an element of a list: a region, and its JSON.
type scanned struct {
	cluster.Region
	text []byte
}

// typed returns the regions of some lists one by one.
func typed(lists iter.Seq2[[]scanned, error]) iter.Seq2[cluster.Region, error] {
	return func(yield func(cluster.Region, error) bool) {
		for list, err := range lists {
			for i := range list {
				if !yield(list[i].Region, nil) {
					return
				}
			}

			if err != nil {
				yield(cluster.Region{}, err)
				return
			}
		}
	}
}

// texts returns the JSON of some lists.
func texts(lists iter.Seq2[[]scanned, error]) iter.Seq2[[][]byte, error] {
	return func(yield func([][]byte, error) bool) {
		for list, err := range lists {
			batch := make([][]byte, len(list))
			for i := range list {
				batch[i] = list[i].text
			}

			if !yield(batch, err) {
				return
			}
		}
	}
}

// decodePage reads a page of about size regions; see readRegion for whole.
func decodePage(a *answer, size int, whole bool) ([]scanned, error) {
	page := make([]scanned, 0, size)
	d := newDecoder(bytes.NewBuffer(a.body))

	err := readList(d, "regions", nil, func() error {
		start := d.InputOffset()
		page = append(page, scanned{})
		r := &page[len(page)-1]
		err := readListed(d, &r.Region, whole)
		r.text = bytes.TrimLeft(a.body[start:d.InputOffset()], ", \t\r\n")

		return err
	})
	if err != nil {
		return nil, &DecodeError{http.MethodGet, a.url, err}
	}

	return page, nil
}

// pages runs a scanner concurrently with its reader, one page ahead. With raw set, regions
// have their JSON and only the fields that the scan needs.
func (c *Client) pages(ctx context.Context, scan RegionScan, raw bool) iter.Seq2[[]scanned, error] {
	return func(yield func([]scanned, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		found := make(chan []scanned, 1)

		s := scanner{
			client: c,
			scan:   scan,
			page:   min(cmp.Or(scan.PageSize, defaultPage), largestPage),
			raw:    raw,
			found:  found,
		}

		var failed error

		go func() {
			defer close(found)
			failed = s.run(ctx)
		}()

		defer func() {
			cancel()

			for range found { // wait until the scanner has ended
			}
		}()

		for page := range found {
			if ctx.Err() != nil {
				break
			}

			if !yield(page, nil) {
				return
			}
		}

		if err := context.Cause(ctx); err != nil {
			yield(nil, err)
		} else if failed != nil {
			yield(nil, failed)
		}
	}
}

// scanner keeps each page until the next one has arrived, because regions of the next page
// can replace some of it.
type scanner struct {
	client *Client
	scan   RegionScan
	page   int
	raw    bool // see pages
	// found is read until the scanner has ended.
	found chan<- []scanned

	next  []byte // key that the next page has to start at
	room  []byte // for the text of the next page
	held  []scanned
	waits int // attempts at reading from next
}

func (s *scanner) run(ctx context.Context) error {
	ahead := s.fetch(ctx, s.next)
	for ctx.Err() == nil {
		page, err := s.await(ctx, ahead)
		if err != nil {
			return err
		}

		// Guess the end key of the page from its last bytes, to request the next page
		// while this one is decoded.
		if guess := lastEndKey(page.body); len(guess) > 0 {
			ahead = s.fetch(ctx, guess)
		}

		done, err := s.take(page)
		if err != nil || done {
			return err
		}

		if err := s.backOff(ctx); err != nil {
			return err
		}

		if s.waits > 0 || !bytes.Equal(ahead.key, s.next) {
			ahead = s.fetch(ctx, s.next)
		}
	}

	return context.Cause(ctx)
}

// backOff sleeps before a page is read again, longer with each attempt.
func (s *scanner) backOff(ctx context.Context) error {
	if s.waits == 0 {
		return nil
	}

	return s.client.sleep(ctx, 200*time.Millisecond<<s.waits)
}

// await waits for a page. If it does not arrive, the link can be too slow for its size.
func (s *scanner) await(ctx context.Context, p *pendingPage) (*answer, error) {
	<-p.done

	if s.page > smallPage && ctx.Err() == nil && errors.Is(p.err, ErrUnreachable) {
		s.page = smallPage
		return s.await(ctx, s.fetch(ctx, s.next))
	}

	if p.err == nil && s.room == nil {
		size := len(p.answer.body)
		s.room = make([]byte, 0, size+size/16+bytes.MinRead)
	}

	return p.answer, p.err
}

// pendingPage is a page that was requested.
type pendingPage struct {
	key    []byte
	answer *answer
	err    error
	done   chan struct{}
}

func (s *scanner) fetch(ctx context.Context, key []byte) *pendingPage {
	p := &pendingPage{key: key, done: make(chan struct{})}
	r := get("/regions/key", url.Values{"key": {string(key)}, "limit": {strconv.Itoa(s.page)}})
	r.room, s.room = s.room, nil

	go func() {
		defer close(p.done)
		p.answer, p.err = s.client.read(ctx, r)
	}()

	return p
}

// lastEndKey returns the end key of the last region of a page without decoding the page,
// or nil. The caller must check it: a later PD can print other end keys in a region.
func lastEndKey(page []byte) []byte {
	const name = `"end_key":`
	i := bytes.LastIndex(page, []byte(name))
	if i < 0 {
		return nil
	}

	rest := bytes.TrimLeft(page[i+len(name):], " \n\t")
	if len(rest) == 0 || rest[0] != '"' {
		return nil
	}

	digits, _, ok := bytes.Cut(rest[1:], []byte{'"'})
	if !ok {
		return nil
	}

	key, err := hex.AppendDecode(nil, digits)
	if err != nil {
		return nil
	}

	return key
}

// take decodes a page and returns the one before to the reader. done is true at the end.
func (s *scanner) take(page *answer) (done bool, err error) {
	list, err := decodePage(page, s.page, !s.raw || s.scan.store != 0)
	if err != nil {
		return false, err
	}

	if !s.raw {
		s.room = page.body // the next page may overwrite it
	}

	list, problem, err := s.contiguous(list)
	if err != nil {
		return false, &DecodeError{http.MethodGet, page.url, err}
	}

	if len(list) > 0 {
		if s.replace(&list[0].Region) {
			return false, nil
		}

		s.waits = 0
		s.flush()
		s.held = list
		s.next = list[len(list)-1].EndKey
		if len(s.next) == 0 {
			s.flush()
			return true, nil
		}
	}

	gap, isGap := problem.(*RegionGapError) //nolint:errorlint // made below, never wrapped
	switch {
	case problem == nil:
		return false, nil
	case isGap && len(list) == 0 && gap.Before == nil && len(s.next) == 0:
		return true, nil // PD has no regions
	}

	if s.waits++; s.waits < gapAttempts {
		return false, nil
	}

	s.flush()

	return false, problem
}

// contiguous returns the regions of a page up to the first gap.
// problem can go away if the page is read again; err cannot.
func (s *scanner) contiguous(list []scanned) (good []scanned, problem, err error) {
	if len(list) > 0 {
		if err := s.stale(&list[0].Region); err != nil {
			return nil, err, nil
		}
	}

	want := s.next
	for i := range list {
		r := &list[i].Region
		switch order := bytes.Compare(r.StartKey, want); {
		case order > 0:
			return list[:i], &RegionGapError{Start: want, Before: r.StartKey}, nil
		case order < 0 && i > 0:
			return list[:i], nil, nil // it is read again from want
		case len(r.EndKey) == 0:
			return list[:i+1], nil, nil
		case bytes.Compare(r.EndKey, want) <= 0:
			return nil, nil, fmt.Errorf("Region %d ends at key %X, before the key that was asked for", r.ID, r.EndKey)
		}

		want = r.EndKey
	}

	if len(list) == 0 {
		return nil, &RegionGapError{Start: want}, nil
	}

	return list, nil, nil
}

// stale compares the first region of a page with the page before. A new PD leader can lack
// the last split or merge.
func (s *scanner) stale(first *cluster.Region) error {
	for i := range s.held {
		if s.held[i].ID == first.ID && s.held[i].Epoch.Version > first.Epoch.Version {
			return fmt.Errorf("scan Regions: pd has gone back to version %d of Region %d, after version %d",
				first.Epoch.Version, first.ID, s.held[i].Epoch.Version)
		}
	}

	return nil
}

// flush returns the kept page to the reader.
func (s *scanner) flush() {
	if store := s.scan.store; store != 0 {
		s.held = slices.DeleteFunc(s.held, func(r scanned) bool { return r.PeerOn(store) == nil })
	}

	if len(s.held) > 0 {
		s.found <- s.held
	}

	s.held = nil
}

// replace removes regions from the kept page that the first region of the next page
// replaces: an older form of the same region, and regions that were merged into it. If it
// covers a region only in part, again is true, and the rest must be read again.
func (s *scanner) replace(first *cluster.Region) (again bool) {
	i := slices.IndexFunc(s.held, func(r scanned) bool {
		return r.ID == first.ID || bytes.Compare(r.EndKey, first.StartKey) > 0
	})
	if i < 0 {
		return false
	}

	start := s.held[i].StartKey
	s.held = s.held[:i]

	if bytes.Compare(start, first.StartKey) >= 0 {
		return false
	}

	s.next = start

	return true
}
