package cmd

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/report"
	"ebb/internal/ui"
	"ebb/pdclient/pdtest"
)

// recording is a sampler, and how many lines it has said.
func recording(t *testing.T, snap *cluster.Snapshot) (s *sampler, env *Env, said func() int) {
	t.Helper()
	streams := ui.Test("")
	streams.Setenv("XDG_STATE_HOME", t.TempDir())
	env = systemEnv(streams.Streams)

	return newSampler(env, &target{}, snap, time.Second), env, func() int {
		return strings.Count(streams.ErrBuf.String(),
			"\n")
	}
}

var watchedCluster = &cluster.Snapshot{Members: &cluster.Members{ClusterID: 42}, PDVersion: "v8.5.0"}

func TestSampler(t *testing.T) {
	s, env, said := recording(t, watchedCluster)
	start := time.Date(2026, 1, 2, 3, 4, 5, 987654321, time.UTC)

	reading := func(seconds float64, w decommission.StoreWatch, types ...string) {
		for _, e := range types {
			s.event(decommission.Event{Type: e, At: start.Add(time.Duration(seconds * float64(time.Second))), Store: &w})
		}
	}

	leaving := decommission.StoreWatch{
		ID: 4, Address: "10.0.1.4:20160", Phase: decommission.PhaseLeaving, State: "Offline", Regions: 9,
	}

	stalled := leaving
	stalled.Movement.State = diagnose.Standing

	reading(0, leaving, "watching", decommission.EventProgress)
	reading(0.5, leaving, decommission.EventProgress) // too early
	reading(2, stalled, "stalled")
	s.diagnosed(4, &diagnose.Report{Causes: holding("D03", "D10", "D11", "D12")})
	reading(2, stalled, decommission.EventProgress)
	reading(4, stalled, decommission.EventProgress)
	reading(4.5, decommission.StoreWatch{ID: 4, Phase: decommission.PhaseTombstone}, "tombstone")

	samples, err := report.Samples(env.samplesDir(), 42, time.Time{})
	if err != nil || said() != 0 {
		t.Fatalf("said %d lines, %v", said(), err)
	}

	var got []string
	for _, r := range samples {
		got = append(got,
			fmt.Sprint(r.Time.Sub(start).Round(100*time.Millisecond), " ", r.Phase, " ", r.Regions, " ", r.Stalled,
				" ", len(r.Causes)))
	}

	want := "[0s leaving 9 false 0 2s leaving 9 true 3 4s leaving 9 true 0 4.5s tombstone 0 false 0]"
	if fmt.Sprint(got) != want {
		t.Errorf("recorded %v\n    want %s", got, want)
	}
}

// What cannot be written is said once, and never tried again.
func TestSamplerGivesUp(t *testing.T) {
	progress := decommission.Event{
		Type:  decommission.EventProgress,
		At:    time.Unix(1e9, 0),
		Store: &decommission.StoreWatch{ID: 4, Phase: decommission.PhaseLeaving},
	}

	s, env, said := recording(t, watchedCluster)
	if err := os.MkdirAll(filepath.Dir(env.samplesDir()), 0o700); err != nil {
		t.Fatal(err)
	}

	if err := os.WriteFile(env.samplesDir(), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	for range 5 {
		s.event(progress)
		progress.At = progress.At.Add(time.Minute)
	}

	if said() != 1 {
		t.Errorf("said %d lines", said())
	}

	// PD did not tell which cluster it is: the same.
	s, _, said = recording(t, &cluster.Snapshot{Unread: cluster.Unread{"members": errors.New("no leader")}})
	s.event(progress)

	if said() != 1 {
		t.Errorf("said %d lines", said())
	}
}

// A store that says that it leads Regions, which PD lists elsewhere, was removed and is back, and
// what is written there is lost. Others say so as well: one whose leaders a new PD leader does not
// know yet, and one that the others do not reach, for 40 seconds.
func TestReturnedStoreIsToldFromOthers(t *testing.T) {
	metrics := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w,
			"{}\ntikv_raftstore_region_count{type=\"leader\"} 5\ntikv_raftstore_region_count{type=\"region\"} 12\n")
	}))
	defer metrics.Close()

	for name, test := range map[string]struct {
		leaderless int
		replicas   bool // PD lists the replicas that the store has
		warns      bool
	}{
		"removed and back":        {0, false, true},
		"PD's leader is new":      {12, false, false},
		"cut off from the others": {0, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			pd := pdtest.New(t, pdtest.V8_5)
			pd.AddStores(1, 2, 3, 4)

			third := cluster.StoreID(4)
			if test.replicas {
				third = 3
			}

			pd.AddRegions(12, 1, 2, third)

			for i := range 12 {
				pd.EditRegion(cluster.RegionID(1000+i), func(r *cluster.Region) {
					if r.Leader = *r.PeerOn(1); i < test.leaderless {
						r.Leader = cluster.Peer{}
					}
				})
			}

			pd.EditStore(3, func(s *cluster.Store) { s.StatusAddress = strings.TrimPrefix(metrics.URL, "http://") })

			_, streams := onStreams(t, nil, "display", "-u", pd.URLs()[0])
			if said := streams.ErrBuf.String(); strings.Contains(said, "leads 5 Regions beside the real leaders") != test.warns {
				t.Errorf("display says:\n%s", said)
			}
		})
	}
}

// holding are causes that hold Regions.
func holding(ids ...string) (causes []finding.Finding) {
	for _, id := range ids {
		causes = append(causes, finding.Finding{ID: id, Result: finding.Problem, Blocked: 1})
	}

	return causes
}

// After an unsafe recovery the lost machines are set up anew. What answers at the old address is a
// new store, and fencing the old one there would stop it.
func TestNewStoreAtTheAddressOfARemovedOne(t *testing.T) {
	metrics := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w,
			"{}\ntikv_raftstore_region_count{type=\"leader\"} 5\ntikv_raftstore_region_count{type=\"region\"} 12\n")
	}))
	defer metrics.Close()

	for joined, warns := range map[bool]bool{false: true, true: false} {
		pd := pdtest.New(t, pdtest.V8_5)
		pd.AddStores(1, 2, 3, 4)
		pd.AddRegions(12, 1, 2, 4)
		another, _ := pd.Store(4)

		pd.EditStore(3, func(s *cluster.Store) {
			s.State, s.StatusAddress = cluster.Tombstone, strings.TrimPrefix(metrics.URL, "http://")
			if joined {
				s.Address = another.Address
			}
		})

		pd.Edit(func(s *pdtest.State) {
			s.Recovery = []string{
				"Unsafe recovery enters collect report stage\nfailed stores 3", "Unsafe recovery Finished",
			}
		})

		_, streams := onStreams(t, nil, "display", "-u", pd.URLs()[0])
		if said := streams.ErrBuf.String(); strings.Contains(said, "was removed from the cluster") != warns {
			t.Errorf("a new store is there: %t\n%s", joined, said)
		}
	}
}
