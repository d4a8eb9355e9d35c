package pdclient_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// conformance has the tests for what this project expects of PD. They run against the PD in
// memory (pdtest) and against real ones.
//
// The cluster needs four Up stores or more than max-replicas, no Offline store and one
// placement rule. The tests leave it as they found it.
type conformance struct {
	// Profile is the version of PD to expect.
	Profile pdtest.Profile
	// BaseURL is that of the PD leader, such as "http://127.0.0.1:2379".
	BaseURL string
	// Victim is an Up store that is set Offline and Up again, Other another Up store.
	Victim, Other cluster.StoreID
	// Region has a leader and no peer on unusedStore.
	Region    cluster.RegionID
	Tombstone cluster.StoreID
	// Sleep waits for PD.
	Sleep func(time.Duration)

	client *pdclient.Client
}

// Ids that PD has never used.
const (
	unusedStore  cluster.StoreID  = 999999001
	unusedRegion cluster.RegionID = 999999002
)

func (s *conformance) run(t *testing.T) {
	t.Helper()

	client, err := pdclient.New(pdclient.Config{Endpoints: []string{s.BaseURL}})
	if err != nil {
		t.Fatal(err)
	}

	s.client = client
	for _, group := range []struct {
		name  string
		check func(*testing.T)
	}{
		{"members", s.members}, {"stores", s.stores}, {"store life", s.storeLife}, {"tombstone", s.tombstone},
		{"limits", s.limits}, {"temporary limits", s.temporaryLimits}, {"evict-leader", s.evictLeader},
		{"schedulers", s.schedulers}, {"config", s.config},
		{"rules", s.rules}, {"rules off", s.rulesOff}, {"regions", s.regions}, {"unknown Region", s.unknownRegion},
		{"Region statistics", s.regionStats}, {"operators", s.operators},
		{"error bodies", s.errorBodies}, {"maintenance lock", s.maintenance}, {"etcd", s.etcd},
	} {
		t.Run(group.name, group.check)
	}
}

// TestPDConforms tests the real PD at PD_URL, which is of the version PD_PROFILE, or else the
// PD in memory in all of its versions.
func TestPDConforms(t *testing.T) {
	t.Parallel()

	if url := os.Getenv("PD_URL"); url != "" {
		realPD(t, url).run(t)
		return
	}

	for _, p := range pdtest.Profiles() {
		t.Run(p.String(), func(t *testing.T) {
			pd := pdtest.New(t, p)
			pd.AddStores(1, 2, 3, 4, 5)
			pd.AddStores(6)
			pd.EditStore(6, func(s *cluster.Store) { s.State = cluster.Tombstone })
			pd.AddRegions(20, 1, 2, 3, 4)

			s := conformance{
				Profile:   p,
				BaseURL:   pd.URLs()[0],
				Victim:    4,
				Other:     2,
				Region:    1003,
				Tombstone: 6,
				Sleep:     pd.Advance,
			}

			s.run(t)

			for id := range cluster.StoreID(5) {
				if s, _ := pd.Store(id + 1); s.State != cluster.Up ||
					pd.Limit(id+1) != (cluster.StoreLimit{AddPeer: 15, RemovePeer: 15}) {
					t.Errorf("store %d was left %v with limits %+v", id+1, s.State, pd.Limit(id+1))
				}
			}
		})
	}
}

// realPD looks for what the tests need in a real cluster.
func realPD(t *testing.T, url string) *conformance {
	c, err := pdclient.New(pdclient.Config{Endpoints: []string{url}, EndpointTimeout: 20 * time.Second})
	must(t, err)
	leader, err := c.Leader(t.Context())
	must(t, err)
	profile, err := pdtest.ParseProfile(os.Getenv("PD_PROFILE"))
	must(t, err)
	s := &conformance{Profile: profile, BaseURL: leader, Sleep: time.Sleep}

	stores := servingStores(t, c)
	for i := range stores {
		switch {
		case stores[i].State == cluster.Tombstone:
			s.Tombstone = stores[i].ID
		case s.Victim == 0:
			s.Victim = stores[i].ID
		default:
			s.Other = stores[i].ID
		}
	}

	for r, err := range c.Regions(t.Context(), pdclient.RegionScan{}) {
		must(t, err)
		s.Region = r.ID
		break
	}

	return s
}

// servingStores returns the stores once none of them prepares: PD looks every 10 seconds
// whether a new store serves.
func servingStores(t *testing.T, c *pdclient.Client) []cluster.Store {
	for range 60 {
		stores, _, err := c.Stores(t.Context())
		must(t, err)

		prepares := func(s cluster.Store) bool { return s.NodeState == cluster.Preparing }
		if !slices.ContainsFunc(stores, prepares) {
			return stores
		}

		time.Sleep(time.Second)
	}

	t.Fatal("stores still prepare after a minute")

	return nil
}

// atLeast reports whether the dialect is that of a profile or later.
func (s *conformance) atLeast(p pdtest.Profile) bool { return s.Profile >= p }

// response is a raw answer.
type response struct {
	status int
	header http.Header
	body   []byte
}

// raw sends a request that the client would not send.
func (s *conformance) raw(t *testing.T, method, path string, query url.Values, body string) response {
	t.Helper()

	target := s.BaseURL + "/pd/api/v1" + path
	if len(query) > 0 {
		target += "?" + query.Encode()
	}

	var reader io.Reader
	if body != "" {
		reader = strings.NewReader(body)
	}

	req, err := http.NewRequestWithContext(t.Context(), method, target, reader)
	if err != nil {
		t.Fatal(err)
	}

	req.Header.Set("X-Caller-ID", "ebb")

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	data, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}

	return response{resp.StatusCode, resp.Header, data}
}

// want fails unless the status is the expected one.
func (r response) want(t *testing.T, status int) {
	t.Helper()

	if r.status != status {
		t.Errorf("status %d %s, want %d", r.status, bytes.TrimSpace(r.body), status)
	}
}

// wantString fails unless the body is a JSON string, with PD's code if given.
func (r response) wantString(t *testing.T, code string) {
	t.Helper()

	var text string
	if err := json.Unmarshal(r.body, &text); err != nil {
		t.Errorf("body %s is no JSON string", r.body)
		return
	}

	if code != "" && !strings.HasPrefix(text, "["+code+"]") {
		t.Errorf("body %q, want code %s", text, code)
	}
}

// must fails the check at once.
func must(t *testing.T, err error) {
	t.Helper()

	if err != nil {
		t.Fatal(err)
	}
}

// statusOf is the status in an error of the client, 0 when there is none.
func statusOf(err error) int {
	if status, ok := errors.AsType[*pdclient.StatusError](err); ok {
		return status.Status
	}

	return 0
}
