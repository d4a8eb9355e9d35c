package pdtest_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"ebb/internal/cluster"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// request sends a raw request and returns its status, 0 for a broken connection.
func request(t *testing.T, method, url, body string, header http.Header) int {
	t.Helper()

	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}

	req.Header = header
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0
	}

	resp.Body.Close()

	return resp.StatusCode
}

var caller = http.Header{"X-Caller-Id": {"test"}}

func TestViolations(t *testing.T) {
	tests := []struct {
		name, method, path, body string
		header                   http.Header
		want                     string // "" for none
	}{
		{"fine", "GET", "/stores?state=0", "", caller, ""},
		{"unknown path", "GET", "/nonsense", "", caller, "no such call"},
		{"unknown method", "DELETE", "/operators", "", caller, "no such call"},
		{"unbounded statistics", "GET", "/stats/region?start_key=a&end_key=", "", caller, "without end_key"},
		{"absent in this version", "GET", "/../v2/maintenance", "", caller, ""},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			pd := pdtest.Start(pdtest.V6_1, pdtest.Members(2))
			defer pd.Close()

			pd.AddStores(1, 2, 3, 4)

			for _, url := range pd.URLs() { // at the leader, and through a follower
				request(t, tt.method, url+"/pd/api/v1"+tt.path, tt.body, tt.header)
			}

			got := strings.Join(pd.Violations(), "\n")
			if tt.want == "" && got != "" || !strings.Contains(got, tt.want) {
				t.Errorf("violations %q, want %q", got, tt.want)
			}
		})
	}
}

func TestForceCountsByItsPresence(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3, 4)

	if got := request(t, "DELETE", pd.URLs()[0]+"/pd/api/v1/store/4?force=false", "", caller); got != 200 {
		t.Errorf("status %d", got)
	}

	if s, _ := pd.Store(4); !s.PhysicallyDestroyed {
		t.Error("store 4 is not destroyed")
	}

	if got := request(t, "POST", pd.URLs()[0]+"/pd/api/v1/store/4/state?state=Up", "", caller); got != 400 {
		t.Errorf("Up of a destroyed store: %d", got)
	}
}

func TestLeaderForgetsLimits(t *testing.T) {
	for _, change := range []bool{false, true} {
		pd := pdtest.New(t, pdtest.V8_5, pdtest.Members(2))
		pd.AddStores(1, 2, 3, 4)
		api := func(i int) string { return pd.URLs()[i] + "/pd/api/v1/store/4" }
		request(t, "DELETE", api(0), "", caller)

		if change {
			pd.Elect(1)
		}

		request(t, "POST", api(1)+"/state?state=Up", "", caller)

		want := 15.0
		if change {
			want = cluster.LimitUnlimited
		}

		if got := pd.Limit(4).RemovePeer; got != want {
			t.Errorf("leader changed %v: remove-peer limit %v, want %v", change, got, want)
		}
	}
}

func TestRefusals(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3)

	c, err := pdclient.New(pdclient.Config{Endpoints: pd.URLs()})
	if err != nil {
		t.Fatal(err)
	}

	var status *pdclient.StatusError
	if err := c.DeleteStore(t.Context(), 3); !errors.As(err, &status) || status.Code != "PD:core:ErrStoresNotEnough" || status.Hint() == "" {
		t.Errorf("too few stores: %v", err)
	}

	pd.AddStores(4)
	pd.Edit(func(s *pdtest.State) { s.Evicting = []cluster.StoreID{1, 2, 4} })

	if err := c.DeleteStore(t.Context(), 3); !errors.As(err, &status) ||
		status.Code != "PD:core:ErrNoStoreForRegionLeader" {
		t.Errorf("nowhere for leaders: %v", err)
	}
}

func TestDrain(t *testing.T) {
	for _, p := range []pdtest.Profile{pdtest.V8_5, pdtest.V26_3} {
		pd := pdtest.New(t, p)
		pd.AddStores(1, 2, 3, 4)
		pd.AddRegions(12, 1, 2, 3, 4)
		request(t, "DELETE", pd.URLs()[0]+"/pd/api/v1/store/4", "", caller)

		ended := func() bool {
			pd.EndScaleIns()
			s, _ := pd.Store(4)
			return s.State == cluster.Tombstone
		}
		if ended() {
			t.Errorf("%v: ended with regions", p)
		}

		if moved := pd.MoveRegions(4, 5); moved != 5 {
			t.Errorf("%v: moved %d", p, moved)
		}

		if s, _ := pd.Store(4); s.RegionCount != 4 {
			t.Errorf("%v: %d regions left", p, s.RegionCount)
		}

		// What a restart leaves: regions of size 0 until they are heard of.
		for id := range cluster.RegionID(12) {
			pd.EditRegion(1000+id, func(r *cluster.Region) { r.ApproximateSizeMiB = 0 })
		}

		if ended() != (p == pdtest.V26_3) {
			t.Errorf("%v: regions of size 0", p)
		}

		pd.MoveRegions(4, 100)

		if !ended() || pd.Limit(4).AddPeer != 0 {
			t.Errorf("%v: limits %+v", p, pd.Limit(4))
		}
	}
}
