package pdclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"

	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// collect reads a sequence up to its error.
func collect[T any](seq iter.Seq2[T, error]) (all []T, _ error) {
	for value, err := range seq {
		if err != nil {
			return all, err
		}

		all = append(all, value)
	}

	return all, nil
}

// scanAll fails unless the Regions cover the key space, each of them once.
func scanAll(t *testing.T, c *Client, page int) []cluster.Region {
	t.Helper()

	all, err := collect(c.Regions(t.Context(), RegionScan{page}))
	must(t, err)

	seen := make(map[cluster.RegionID]bool)
	for i, r := range all {
		if next := all[(i+1)%len(all)]; seen[r.ID] || !bytes.Equal(r.EndKey, next.StartKey) {
			t.Errorf("Region %d is there twice, or Region %d does not follow it", r.ID, next.ID)
		}

		seen[r.ID] = true
	}

	return all
}

// merge merges the Regions from first to last into one of them.
func merge(pd *pdtest.PD, first, last, into cluster.RegionID) {
	from, _ := pd.Region(first)
	to, _ := pd.Region(last)
	all, _ := pd.Region(into)

	for id := first; id <= last; id++ {
		pd.DropRegion(id)
	}

	all.StartKey, all.EndKey = from.StartKey, to.EndKey
	all.Epoch.Version += 10
	pd.AddRegion(all)
}

// split moves the first half of a Region to a new one, as TiKV does.
func split(pd *pdtest.PD, id cluster.RegionID) {
	old, _ := pd.Region(id)
	old.Epoch.Version++

	fresh, middle := old, []byte(string(old.StartKey)+"\x80")
	fresh.ID, fresh.EndKey, old.StartKey = 2000, middle, middle
	pd.AddRegion(fresh)
	pd.AddRegion(old)
}

// Region 1009 is the last one on the first page.
func TestScanHandlesSplitsAndMergesBetweenPages(t *testing.T) {
	for name, fault := range map[string]pdtest.Fault{
		"merged to the right": {Then: func(pd *pdtest.PD) { merge(pd, 1009, 1010, 1010) }},
		"merged to the left":  {Then: func(pd *pdtest.PD) { merge(pd, 1009, 1010, 1009) }},
		"several merged":      {Then: func(pd *pdtest.PD) { merge(pd, 1007, 1012, 1012) }},
		"split":               {Then: func(pd *pdtest.PD) { split(pd, 1009) }},
		"split behind":        {Then: func(pd *pdtest.PD) { split(pd, 1010) }},
		"split and merged":    {Then: func(pd *pdtest.PD) { split(pd, 1009); merge(pd, 1009, 1010, 1009) }},
		"another leader":      {Then: func(pd *pdtest.PD) { pd.Elect(1) }},
		"no leader":           {Skip: 2, Status: 503, Body: "no leader", Times: 2},
		"cut in the body":     {Skip: 2, Truncate: 700, CutBody: true},
		"an old version for a moment": {
			Skip: 1, Times: 3, Status: 200, Body: `{"count":1,"regions":[{"id":1009,"epoch":{"version":9}}]}`,
		},
		"a gap for a moment": {Skip: 1, Status: 200, Body: `{"count":0,"regions":[]}`},
		"a page that overlaps itself, with a misleading last key": {Status: 200, Body: `{"count":2,"regions":[
			{"id":1000,"end_key":"748000000000000001"},{"id":7,"start_key":"74","end_key":"75"}]}`},
	} {
		t.Run(name, func(t *testing.T) {
			pd, c := newPD(t, pdtest.V8_5, 2)
			fault.On = "GET /regions/key"
			pd.Inject(fault)
			scanAll(t, c, 10)
		})
	}
}

func TestScanWithInconsistentPages(t *testing.T) {
	for region, want := range map[string]string{
		`{"id":5,"end_key":"00"}`:           "before the requested key",
		`{"id":1009,"epoch":{"version":9}}`: "the older version 9 of Region 1009",
	} {
		pd, c := newPD(t, pdtest.V8_5, 1)
		pd.Inject(pdtest.Fault{
			On: "GET /regions/key", Skip: 1, Times: -1, Status: 200, Body: `{"count":1,"regions":[` + region + `]}`,
		})

		_, err := collect(c.Regions(t.Context(), RegionScan{10}))
		wantError(t, err, want)
	}
}

func TestScanRetriesWithSmallerPages(t *testing.T) {
	pd, c := newPD(t, pdtest.V8_5, 1)
	pd.Inject(pdtest.Fault{On: "GET /regions/key", Times: 3, Truncate: 700, CutBody: true})
	checkEqual(t, len(scanAll(t, c, 10240)), 40)
}

func TestRegionGapsAreReported(t *testing.T) {
	for _, hole := range []cluster.RegionID{1000, 1004, 1009, 1010, 1039} {
		pd, c := newPD(t, pdtest.V8_5, 1)
		missing, _ := pd.Region(hole)
		pd.DropRegion(hole)

		all, err := collect(c.Regions(t.Context(), RegionScan{10}))
		checkEqual(t, len(all), hole-1000)
		checkEqual(t, err, &RegionGapError{missing.StartKey, missing.EndKey})
		checkEqual(t, c.CheckRegionGaps(t.Context()), err)

		// A gap that closes is not reported.
		pd.Inject(pdtest.Fault{Skip: 1, Then: func(pd *pdtest.PD) { pd.AddRegion(missing) }})
		must(t, c.CheckRegionGaps(t.Context()))
	}
}

func TestScanEnds(t *testing.T) {
	pd, c := newPD(t, pdtest.V8_5, 1)
	for range c.Regions(t.Context(), RegionScan{2}) {
		break
	}

	if n := pd.CountCalls("GET /regions/key"); n > 3 {
		t.Errorf("read %d pages for one Region", n)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	var last error
	for _, last = range c.Regions(ctx, RegionScan{2}) {
		cancel()
	}

	wantError(t, last, "context canceled")
}

func TestBrokenRegionListIsAnError(t *testing.T) {
	faults := []pdtest.Fault{{Truncate: 3000}, {Append: `{"error"`}}
	for _, body := range []string{
		"<html>", " ", "null", `"no leader"`, `{"regions":[]}`, `{"count":30,"regions":"none"}`,
		`{"count":30,"regions":[{"id":1}]}`, `{"count":30,"regions":[` + strings.Repeat(`{"id":1},`, 29) + `{"id":1`,
	} {
		faults = append(faults, pdtest.Fault{Status: 200, Body: body})
	}

	for _, fault := range faults {
		pd, c := newPD(t, pdtest.V8_5, 1)
		fault.On, fault.Times = "GET /regions/*", -1
		pd.Inject(fault)

		_, err := collect(c.CountedRegionsOfStore(t.Context(), 4, 30))
		wantError(t, err, "decode response of GET")

		_, err = collect(c.RawRegions(t.Context(), 0))
		wantError(t, err, "decode response of GET")
	}
}

// After an unsafe recovery, PD's list of a store lacks Regions that only a full scan finds.
func TestIncompleteStoreListFallsBackToScan(t *testing.T) {
	for body, on := range map[string]string{
		`{"count":1,"regions":[{"id":1000}]}`: "GET /regions/store/2",
		`{"count":0,"regions":null}`:          "GET /regions/store/2",
		`{"count":0,"store_peer_count":{}}`:   "GET /stats/region",
	} {
		pd, c := newPD(t, pdtest.V8_5, 1)
		stubResponse(pd, on, 200, body)

		regions, err := collect(c.RegionsOfStore(t.Context(), 2))
		texts, rawErr := collect(c.RawRegions(t.Context(), 2))
		checkEqual(t, []any{len(regions), err, len(texts), rawErr}, "[30 <nil> 30 <nil>]")
	}
}

// With a multiple of 1000 Regions a real PD hangs if the range has no end; pdtest fails the test.
func TestRegionStats(t *testing.T) {
	for _, n := range []int{0, 1, 2, 1000} {
		pd, c := newPD(t, pdtest.V26_3, 1)
		pd.AddRegions(n, 1, 2, 99)

		if n > 0 {
			pd.EditRegion(1000, func(r *cluster.Region) { r.Leader = cluster.Peer{} })
		}

		stats, err := c.RegionStats(t.Context())
		must(t, err)
		checkEqual(t, []int{stats.Regions, stats.PeerCount[99], stats.Leaders()}, []int{n, n, max(n-1, 0)})
		checkEqual(t, len(scanAll(t, c, 300)), n)
	}
}

// A Region in the format of PD 8.5, with every kind of peer.
const printedRegion = `{"id":7,"start_key":"7480","end_key":"","epoch":{"conf_ver":6,"version":10},"peers":[` +
	`{"role_name":"Voter","id":1,"store_id":1},` +
	`{"role_name":"Learner","is_learner":true,"id":8,"store_id":5,"role":1},` +
	`{"role_name":"DemotingVoter","id":2,"store_id":2,"role":3,"is_witness":true}],` +
	`"leader":{"role_name":"Voter","id":1,"store_id":1},` +
	`"down_peers":[{"peer":{"id":8,"store_id":5,"role":1},"down_seconds":700}],` +
	`"pending_peers":[{"id":8,"store_id":5,"role":1}],"buckets":["74","75"],"cpu_usage":4,` +
	`"written_bytes":48595,"read_bytes":70634,"approximate_size":96,"approximate_keys":960000}`

func TestDecodeRegion(t *testing.T) {
	voter, learner := cluster.Peer{ID: 1, StoreID: 1}, cluster.Peer{ID: 8, StoreID: 5, Role: cluster.Learner}
	want := cluster.Region{
		ID: 7, StartKey: []byte{0x74, 0x80}, Epoch: cluster.RegionEpoch{ConfVer: 6, Version: 10},
		Peers:  []cluster.Peer{voter, learner, {ID: 2, StoreID: 2, Role: cluster.DemotingVoter, IsWitness: true}},
		Leader: voter, Down: []cluster.DownPeer{{Peer: learner, DownSeconds: 700}}, Pending: []cluster.Peer{learner},
		ApproximateSizeMiB: 96, ApproximateKeys: 960000,
	}

	pd, c := newPD(t, pdtest.V8_5, 1)
	stubResponse(pd, "GET /region/id/*", 200, printedRegion)
	stubResponse(pd, "GET /regions/check/*", 200, `{"count":1,"regions":[`+printedRegion+`]}`)

	one, _, err := c.Region(t.Context(), 7)
	list, listErr := collect(c.RegionsMissingPeers(t.Context()))
	must(t, errors.Join(err, listErr))
	checkEqual(t, append(list, one), []cluster.Region{want, want})

	_, _, err = c.Region(t.Context(), 8)
	wantError(t, err, "requested Region 8, got Region 7")
}

// BenchmarkPage decodes 1000 Regions. PD needs 2 ms of CPU time to print them.
func BenchmarkPage(b *testing.B) {
	body := fmt.Appendf(nil, `{"count":1000,"regions":[%s%s]}`, strings.Repeat(printedRegion+",", 999), printedRegion)

	for b.Loop() {
		pages := pager{size: 1000, arrive: func() (*response, error) { return &response{body: body}, nil }}
		if _, err := pages.read(b.Context(), nil, nil); err != nil {
			b.Fatal(err)
		}
	}
}

// TestRegionStats and all command tests rely on this check.
func TestFakePDReportsUnboundedStatsRequest(t *testing.T) {
	pd := pdtest.Start(pdtest.V8_5)
	defer pd.Close()

	_, err := get[any](t.Context(), newClient(t, pd.URLs()...), "/stats/region?end_key=")
	must(t, err)
	checkEqual(t, pd.Violations(), "[GET /stats/region: without end_key, which can hang PD]")
}
