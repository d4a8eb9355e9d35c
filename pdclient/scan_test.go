package pdclient_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// seams are changes of regions between two pages of ten regions. Region 1009 is the last
// one on the first page.
var seams = map[string]func(pd *pdtest.PD){
	"merged to the right": func(pd *pdtest.PD) { mergeRegions(pd, 1009, 1010, 1010) },
	"merged to the left":  func(pd *pdtest.PD) { mergeRegions(pd, 1009, 1010, 1009) },
	"several merged":      func(pd *pdtest.PD) { mergeRegions(pd, 1007, 1012, 1012) },
	"split":               func(pd *pdtest.PD) { splitRegion(pd, 1009, 2000) },
	"split behind":        func(pd *pdtest.PD) { splitRegion(pd, 1010, 2000) },
	"split, and its right half merged to the right": func(pd *pdtest.PD) {
		splitRegion(pd, 1009, 2000)
		mergeRegions(pd, 1009, 1010, 1010)
	},
	"split, and the right neighbour merged into its right half": func(pd *pdtest.PD) {
		splitRegion(pd, 1009, 2000)
		mergeRegions(pd, 1009, 1010, 1009)
	},
}

// mergeRegions merges the regions from first to last into one of them.
func mergeRegions(pd *pdtest.PD, first, last, into cluster.RegionID) {
	left, _ := pd.Region(first)
	right, _ := pd.Region(last)
	all, _ := pd.Region(into)

	for id := first; id <= last; id++ {
		pd.DropRegion(id)
	}

	all.StartKey, all.EndKey = left.StartKey, right.EndKey
	all.Epoch.Version += 10
	pd.AddRegion(all)
}

// splitRegion moves the left half of a region to a new one, as TiKV does.
func splitRegion(pd *pdtest.PD, id, fresh cluster.RegionID) {
	right, _ := pd.Region(id)
	left := right
	middle := append([]byte(string(right.StartKey)), 0x80)
	left.ID, left.EndKey, right.StartKey = fresh, middle, middle
	left.Epoch.Version++
	right.Epoch.Version++
	pd.AddRegion(left)
	pd.AddRegion(right)
}

func TestScanWhenRegionsChangeBetweenPages(t *testing.T) {
	for name, change := range seams {
		t.Run(name, func(t *testing.T) {
			onEachScan(t, func(t *testing.T, scan scanFunc) {
				pd := newPD(t, pdtest.V8_5)
				pd.Inject(pdtest.Fault{On: "GET /regions/key", Then: change})

				all, err := spans(scan(t.Context(), newClient(t, pd.URLs()...), pdclient.RegionScan{PageSize: 10}))
				if err != nil {
					t.Fatal(err)
				}

				onePiece(t, all)
			})
		})
	}
}

// A new PD leader can have the state of a region before its split.
func TestScanMeetsAStaleRegion(t *testing.T) {
	onEachScan(t, func(t *testing.T, scan scanFunc) {
		pd := newPD(t, pdtest.V8_5)
		old, _ := pd.Region(1009)
		splitRegion(pd, 1009, 2000)
		after, _ := pd.Region(1009)
		next, _ := pd.Region(1010)

		goBack := func(pd *pdtest.PD) {
			pd.DropRegion(2000)
			old.EndKey = next.EndKey
			pd.DropRegion(1010)
			pd.AddRegion(old)
		}

		pd.Inject(pdtest.Fault{On: "GET /regions/key", Then: goBack})
		c := newClient(t, pd.URLs()...)
		all, err := spans(scan(t.Context(), c, pdclient.RegionScan{PageSize: 11}))

		want := fmt.Sprintf("gone back to version %d of Region 1009, after version %d", old.Epoch.Version,
			after.Epoch.Version)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%d Regions, %v; want %q", len(all), err, want)
		}
	})
}

// A temporary error is retried. An error that PD repeats is returned.
func TestScanThroughFaults(t *testing.T) {
	faults := map[string]struct {
		fault pdtest.Fault
		fails bool
	}{
		"503 in the middle":                {pdtest.Fault{Status: 503, Body: "no leader", Times: 2}, false},
		"429":                              {pdtest.Fault{Status: 429, Body: "too many"}, false},
		"connection cut":                   {pdtest.Fault{Cut: true}, false},
		"cut in the body":                  {pdtest.Fault{Truncate: 700, CutBody: true}, false},
		"ended early":                      {pdtest.Fault{Truncate: 700}, true},
		"garbage behind":                   {pdtest.Fault{Append: `{"error"`}, true},
		"a 500":                            {pdtest.Fault{Status: 500, Body: `"broken"`}, true},
		"another leader between two pages": {pdtest.Fault{Then: func(pd *pdtest.PD) { pd.Elect(1) }}, false},
		"no leader for a while": {
			pdtest.Fault{Status: 503, Body: "no leader", Then: func(pd *pdtest.PD) { pd.Elect(2) }}, false,
		},
		"a page that does not reach its key": {
			pdtest.Fault{Status: 200, Body: `{"count":1,"regions":[{"id":5,"start_key":"","end_key":"00"}]}`},
			true,
		},
		"pages that go round in circles": {
			pdtest.Fault{Status: 200, Times: -1, Body: `{"count":1,"regions":[{"id":5,"start_key":"","end_key":"00"}]}`},
			true,
		},
	}

	for name, f := range faults {
		t.Run(name, func(t *testing.T) {
			onEachScan(t, func(t *testing.T, scan scanFunc) {
				pd := newPD(t, pdtest.V8_5, pdtest.Members(3))
				fault := f.fault
				fault.On, fault.Skip = "GET /regions/key", 2
				pd.Inject(fault)

				all, err := spans(scan(t.Context(), newClient(t, pd.URLs()...), pdclient.RegionScan{PageSize: 8}))
				if (err != nil) != f.fails {
					t.Fatalf("%d Regions, %v", len(all), err)
				}

				if err == nil {
					onePiece(t, all)
				} else if len(all) > 16 {
					t.Errorf("%d Regions before the error", len(all))
				}
			})
		})
	}
}

// All requests go through followers, and the leader changes while one passes a page on.
func TestScanThroughAFollower(t *testing.T) {
	onEachScan(t, func(t *testing.T, scan scanFunc) {
		pd := newPD(t, pdtest.V8_5, pdtest.Members(3))
		for i := range 3 {
			pd.Advertise(i, "http://127.0.0.1:1")
		}

		pd.Inject(pdtest.Fault{
			On:       "GET /regions/key",
			Skip:     1,
			Member:   2,
			Truncate: 300,
			CutBody:  true,
			Then:     func(pd *pdtest.PD) { pd.Elect(2) },
		})

		all, err := spans(scan(t.Context(), newClient(t, pd.URLs()[1]), pdclient.RegionScan{PageSize: 8}))
		if err != nil {
			t.Fatal(err)
		}

		onePiece(t, all)
	})
}

func TestScanGap(t *testing.T) {
	onEachScan(t, func(t *testing.T, scan scanFunc) {
		for _, hole := range []cluster.RegionID{1000, 1004, 1009, 1010, 1039} {
			pd := newPD(t, pdtest.V8_5)
			missing, _ := pd.Region(hole)
			pd.DropRegion(hole)
			all, err := spans(scan(t.Context(), newClient(t, pd.URLs()...), pdclient.RegionScan{PageSize: 10}))

			var gap *pdclient.RegionGapError
			if !errors.As(err, &gap) || string(gap.Start) != string(missing.StartKey) ||
				string(gap.Before) != string(missing.EndKey) {
				t.Errorf("without Region %d: got %v, want a *RegionGapError for it", hole, err)
			}

			if want := int(hole) - 1000; len(all) != want {
				t.Errorf("without Region %d: %d Regions before the gap, want %d", hole, len(all), want)
			}
		}
	})
}

func TestScanEndsWithItsContext(t *testing.T) {
	onEachScan(t, func(t *testing.T, scan scanFunc) {
		pd := newPD(t, pdtest.V8_5)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		var last error

		n := 0
		for _, err := range scan(ctx, newClient(t, pd.URLs()...), pdclient.RegionScan{PageSize: 5}) {
			if last = err; err == nil {
				n++

				// By then the next page is decoded and ready.
				for pd.Made("GET /regions/key") < 5 {
					time.Sleep(time.Millisecond)
				}

				cancel()
			}
		}

		if !errors.Is(last, context.Canceled) || n > 5 {
			t.Errorf("after %d Regions: %v, want context.Canceled", n, last)
		}
	})
}

func TestScanStopsWithItsReader(t *testing.T) {
	onEachScan(t, func(t *testing.T, scan scanFunc) {
		pd := newPD(t, pdtest.V8_5)
		for _, err := range scan(t.Context(), newClient(t, pd.URLs()...), pdclient.RegionScan{PageSize: 2}) {
			if err != nil {
				t.Fatal(err)
			}

			break
		}

		if n := pd.Made("GET /regions/key"); n > 6 {
			t.Errorf("read %d pages for one Region", n)
		}
	})
}

// A page with overlapping regions is read again from its start.
func TestScanOfAPageThatOverlapsItself(t *testing.T) {
	onEachScan(t, func(t *testing.T, scan scanFunc) {
		pd := newPD(t, pdtest.V8_5)
		first, _ := pd.Region(1000)
		second, _ := pd.Region(1001)

		pd.Inject(pdtest.Fault{On: "GET /regions/key", Status: 200, Body: fmt.Sprintf(
			`{"count":2,"regions":[{"id":1000,"start_key":"","end_key":"%X"},{"id":7,"start_key":"74","end_key":"%X"}]}`,
			first.EndKey, second.EndKey)})

		all, err := spans(scan(t.Context(), newClient(t, pd.URLs()...), pdclient.RegionScan{PageSize: 10}))
		if err != nil || len(all) != 40 {
			t.Fatalf("%d Regions, %v", len(all), err)
		}

		onePiece(t, all)
	})
}

// Over a slow link a large page takes longer than PD may take to answer.
func TestScanOverASlowLink(t *testing.T) {
	t.Parallel()
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3)
	pd.AddRegions(30, 1, 2, 3)
	target, _ := url.Parse(pd.URLs()[0]) // of a test server
	proxy := httputil.NewSingleHostReverseProxy(target)

	link := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n, err := strconv.Atoi(r.URL.Query().Get("limit")); err == nil && n > 1024 {
			<-r.Context().Done()
			return
		}

		proxy.ServeHTTP(w, r)
	}))
	defer link.Close()

	pd.Advertise(0, link.URL)

	client, err := pdclient.New(pdclient.Config{Endpoints: []string{link.URL}, Timeout: 500 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}

	n := 0
	for _, err := range client.Regions(t.Context(), pdclient.RegionScan{}) {
		if n++; err != nil {
			t.Fatal(err)
		}
	}

	if n != 30 {
		t.Errorf("%d Regions, want 30", n)
	}
}
