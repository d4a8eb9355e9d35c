package pdclient_test

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strings"
	"testing"

	"ebb/internal/cluster"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// collect reads a sequence up to its error.
func collect(seq iter.Seq2[cluster.Region, error]) (ids []cluster.RegionID, err error) {
	for r, err := range seq {
		if err != nil {
			return ids, err
		}

		ids = append(ids, r.ID)
	}

	return ids, nil
}

func TestRegionsWithoutAny(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	ids, err := collect(newClient(t, pd.URLs()...).Regions(t.Context(), pdclient.RegionScan{}))
	if err != nil || len(ids) != 0 {
		t.Errorf("got %v, %v", ids, err)
	}
}

// A gap that closes while the scan waits is no error.
func TestRegionsGapThatCloses(t *testing.T) {
	pd := newPD(t, pdtest.V8_5)
	missing, _ := pd.Region(1013)
	pd.DropRegion(1013)
	pd.Inject(pdtest.Fault{On: "GET /regions/key", Skip: 2, Then: func(pd *pdtest.PD) { pd.AddRegion(missing) }})

	ids, err := collect(newClient(t, pd.URLs()...).Regions(t.Context(), pdclient.RegionScan{PageSize: 10}))
	if err != nil || len(ids) != 40 {
		t.Errorf("got %d Regions, %v", len(ids), err)
	}
}

// A stream that breaks off, ends early or has extra data is an error.
func TestBrokenStreams(t *testing.T) {
	faults := map[string]pdtest.Fault{
		"ended early":    {Truncate: 3000},
		"connection cut": {Truncate: 3000, CutBody: true},
		"garbage behind": {Append: `{"error"`},
		"html":           {Status: 200, Body: "<html>login</html>"},
		"empty":          {Status: 200, Body: " "},
		"count":          {Status: 200, Body: `{"count":30,"regions":[{"id":1}]}`},
	}

	for name, f := range faults {
		t.Run(name, func(t *testing.T) {
			pd := newPD(t, pdtest.V8_5)
			f.On, f.Times = "GET /regions/store/4", -1
			pd.Inject(f)
			_, err := collect(newClient(t, pd.URLs()...).RegionsOfStore(t.Context(), 4))

			var decode *pdclient.DecodeError
			if !errors.As(err, &decode) || !strings.Contains(decode.URL, "/regions/store/4") {
				t.Errorf("got %v, want a *DecodeError that names the url", err)
			}

			if _, err := spans(rawSpans(newClient(t, pd.URLs()...).RawRegionsOfStore(t.Context(), 4))); !errors.As(err,
				&decode) {
				t.Errorf("as PD printed it: %v", err)
			}

			f.On = "GET /regions/key"
			pd.Inject(f)

			if _, err := collect(newClient(t, pd.URLs()...).Regions(t.Context(), pdclient.RegionScan{})); err == nil {
				t.Error("a broken page was taken for whole")
			}
		})
	}
}

func TestRegionOfEveryVersion(t *testing.T) {
	for _, p := range pdtest.Profiles() {
		pd := newPD(t, p)
		pd.EditRegion(1003, func(r *cluster.Region) { r.Leader = cluster.Peer{} })
		pd.EditRegion(1004, func(r *cluster.Region) { r.Peers[2].Role = cluster.Learner })

		c := newClient(t, pd.URLs()...)
		if _, ok, err := c.Region(t.Context(), 5); ok || err != nil {
			t.Errorf("%v: unknown Region: %v, %v", p, ok, err)
		}

		r, ok, err := c.Region(t.Context(), 1003)
		switch {
		case p == pdtest.V7_1:
			if !errors.Is(err, pdclient.ErrPanicked) {
				t.Errorf("%v: leaderless Region: %v, want ErrPanicked", p, err)
			}
		case err != nil || !ok || r.HasLeader():
			t.Errorf("%v: leaderless Region: %+v, %v, %v", p, r.Leader, ok, err)
		}

		r, ok, err = c.Region(t.Context(), 1004)
		if err != nil || !ok || r.Peers[2].Role != cluster.Learner || r.Peers[0].Role != cluster.Voter {
			t.Errorf("%v: Region with learner: %+v, %v, %v", p, r.Peers, ok, err)
		}
	}
}

// A later PD can print other end keys in a region. The next page is then requested from a
// wrong key.
func TestRegionsWhereTheEndOfAPageIsGuessedWrong(t *testing.T) {
	for _, nested := range []string{"", "00", "74800000000000000021", "nonsense"} {
		pd := newPD(t, pdtest.V8_5)
		misleading := strings.TrimSuffix(pageOf(t, pd, 5), "}]}") + `,"buckets":{"end_key":"` + nested + `"}}]}`
		pd.Inject(pdtest.Fault{On: "GET /regions/key", Status: 200, Body: misleading})

		ids, err := collect(newClient(t, pd.URLs()...).Regions(t.Context(), pdclient.RegionScan{PageSize: 5}))
		if err != nil || len(ids) != 40 {
			t.Errorf("nested end key %q: got %d Regions, %v", nested, len(ids), err)
		}
	}
}

// pageOf is the first page as PD sends it.
func pageOf(t *testing.T, pd *pdtest.PD, n int) string {
	t.Helper()

	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
		fmt.Sprintf("%s/pd/api/v1/regions/key?key=&limit=%d", pd.URLs()[0], n), nil)
	if err != nil {
		t.Fatal(err)
	}

	req.Header.Set("X-Caller-ID", "test")

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}

	return string(body)
}

func TestAnswersAboutSomethingElse(t *testing.T) {
	pd := newPD(t, pdtest.V8_5)
	c := newClient(t, pd.URLs()...)
	var decode *pdclient.DecodeError
	pd.Inject(pdtest.Fault{On: "GET /region/id/1000", Status: 200, Body: `{"id":1001}`})

	if _, ok, err := c.Region(t.Context(), 1000); ok || !errors.As(err, &decode) {
		t.Errorf("another Region: %v, %v, want a *DecodeError", ok, err)
	}

	pd.Inject(pdtest.Fault{On: "GET /store/1", Status: 200, Body: `{"store":{"id":2},"status":{}}`})

	if _, err := c.Store(t.Context(), 1); !errors.As(err, &decode) {
		t.Errorf("another store: %v, want a *DecodeError", err)
	}

	for _, body := range []string{
		`{"count":2,"stores":[{"store":{"id":1},"status":{}}]}`, `{"count":1,"stores":[{"store":{},"status":{}}]}`,
		`{"count":1,"stor`, `[]`,
	} {
		pd.Inject(pdtest.Fault{On: "GET /stores", Status: 200, Body: body})

		if _, _, err := c.Stores(t.Context()); !errors.As(err, &decode) {
			t.Errorf("stores %s: %v, want a *DecodeError", body, err)
		}
	}
}

// PD's list of a store lacks regions after an unsafe recovery, and has what moved there
// since it counted. Only the regions themselves tell which.
func TestRegionsOfStoreWithAShortList(t *testing.T) {
	tests := []struct {
		name  string
		spoil func(*pdtest.PD)
	}{
		{"complete", func(*pdtest.PD) {}},
		{"some are not listed", func(pd *pdtest.PD) {
			pd.Inject(pdtest.Fault{
				On:     "GET /regions/store/2",
				Times:  -1,
				Status: http.StatusOK,
				Body:   `{"count":1,"regions":[{"id":1000}]}`,
			})
		}},
		{"none is listed", func(pd *pdtest.PD) {
			pd.Inject(pdtest.Fault{
				On: "GET /regions/store/2", Times: -1, Status: http.StatusOK, Body: `{"count":0,"regions":[]}`,
			})
		}},
		{"PD counts no Region", func(pd *pdtest.PD) {
			pd.Inject(pdtest.Fault{
				On:     "GET /stats/region",
				Times:  -1,
				Status: http.StatusOK,
				Body:   `{"count":0,"store_peer_count":{}}`,
			})
		}},
		{"PD does not count", func(pd *pdtest.PD) {
			pd.Inject(pdtest.Fault{
				On: "GET /stats/region", Times: -1, Status: http.StatusInternalServerError, Body: `"no"`,
			})
		}},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			pd := pdtest.New(t, pdtest.V8_5)
			pd.AddStores(1, 2, 3, 4)
			pd.AddRegions(40, 1, 2, 3, 4)
			tt.spoil(pd)

			c := newClient(t, pd.URLs()...)
			if ids, err := collect(c.RegionsOfStore(t.Context(), 2)); err != nil || len(ids) != 30 {
				t.Errorf("RegionsOfStore: %d Regions, %v; want 30", len(ids), err)
			}

			raw := 0
			for batch, err := range c.RawRegionsOfStore(t.Context(), 2) {
				if err != nil {
					t.Fatal(err)
				}

				raw += len(batch)
			}

			if raw != 30 {
				t.Errorf("RawRegionsOfStore: %d Regions, want 30", raw)
			}
		})
	}
}
