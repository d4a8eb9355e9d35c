package clitest

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// orphanedPD has n regions that name store 97, which PD does not know, and repairs
// nothing itself.
func orphanedPD(t *testing.T, n int) *pdtest.PD {
	t.Helper()
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3)

	for i := range n {
		id := uint64(100 + i)
		r := cluster.Region{ID: cluster.RegionID(id), Epoch: cluster.RegionEpoch{ConfVer: 5, Version: 3},
			StartKey: fmt.Appendf(nil, "%03d", i), EndKey: fmt.Appendf(nil, "%03d", i+1)}

		for k, store := range []cluster.StoreID{1, 2, 97} {
			r.Peers = append(r.Peers, cluster.Peer{ID: id*10 + uint64(k), StoreID: store})
		}

		r.Leader = r.Peers[0]
		if i == 0 {
			r.StartKey = nil
		}

		if i == n-1 {
			r.EndKey = nil
		}

		pd.AddRegion(r)
	}

	pd.SetConfig("halt-scheduling", true)
	pd.Edit(func(s *pdtest.State) { s.Obey = true })

	return pd
}

// A PD address that pd-ctl would parse as an option must not reach the script.
func TestOrphansScriptValidatesPDAddress(t *testing.T) {
	t.Parallel()
	pd := orphanedPD(t, 1)
	pd.Advertise(0, "-o/tmp/x http://127.0.0.1:2379")

	stdout, stderr, code := ebb(t, "orphans", "script", "-u", pd.URLs()[0])
	if code != cmd.ExitDone || !strings.Contains(stdout, "\nPD_ADDR= pd-ctl -u "+pd.URLs()[0]+" operator") ||
		strings.Contains(stdout, "-o/tmp/x") {
		t.Errorf("exit %d: %s%s", code, stdout, stderr)
	}
}

// A store that joins while the Regions are read has no orphans.
func TestOrphansOfAStoreThatJoins(t *testing.T) {
	t.Parallel()
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3)
	pd.AddRegions(40, 1, 2, 3)

	pd.Inject(pdtest.Fault{On: "GET /stores", Then: func(pd *pdtest.PD) {
		pd.AddStores(9)

		for id := range cluster.RegionID(20) {
			pd.EditRegion(1000+id, func(r *cluster.Region) {
				r.Peers = append(r.Peers, cluster.Peer{ID: 9000 + uint64(r.ID), StoreID: 9})
			})
		}
	}})

	if stdout, stderr, code := ebb(t, "orphans", "-u", pd.URLs()[0]); code != cmd.ExitDone {
		t.Errorf("exit %d: %s%s", code, stdout, stderr)
	}
}

// The process of a removed store comes back while its peers are being removed.
func TestOrphansApplyProbesStoresAgain(t *testing.T) {
	t.Parallel()
	pd := orphanedPD(t, 40)
	pd.AddStores(97)
	pd.EditStore(97, func(s *cluster.Store) { s.State = cluster.Tombstone })

	streams := ui.NewTestStreams("")
	streams.Setenv("HOME", t.TempDir())
	env := cmd.NewEnv(streams.Streams)
	var back atomic.Bool
	pd.Inject(pdtest.Fault{On: "POST /operators", Then: func(*pdtest.PD) { back.Store(true) }})

	env.Now = func() time.Time {
		if back.Load() {
			return time.Now().Add(time.Minute)
		}

		return time.Now()
	}

	env.Dial = func(context.Context, string, string) (net.Conn, error) {
		if !back.Load() {
			return nil, syscall.ECONNREFUSED
		}

		conn, _ := net.Pipe()

		return conn, nil
	}

	code := cmd.Run(t.Context(), env, []string{"orphans", "apply", "-u", pd.URLs()[0], "--yes"})
	if said := streams.ErrBuf.String(); code != cmd.ExitPartial || !strings.Contains(said, "keeps its peer on store 97") {
		t.Errorf("exit %d: %s", code, said)
	}
}

// TiKV before 8.5.5 does not report partitions, so a voter counts only if it receives Raft messages.
func TestOrphansApplyNeedsReachableVoters(t *testing.T) {
	t.Parallel()
	pd := orphanedPD(t, 1)

	for _, id := range []cluster.StoreID{1, 2, 3} {
		pd.EditStore(id, func(s *cluster.Store) { s.Version, s.StatusAddress = "8.1.2", "127.0.0.1:1" })
	}

	args := []string{"orphans", "apply", "-u", pd.URLs()[0], "--dry-run"}
	if stdout, stderr, code := ebb(t, args...); code != cmd.ExitRefused {
		t.Errorf("exit %d, want a refusal: %s%s", code, stdout, stderr)
	}

	stdout, stderr, code := ebb(t, append(args, "--accept-risk=network")...)
	if code != cmd.ExitDone || !strings.Contains(stdout, "Remove 1 orphan peer") {
		t.Errorf("exit %d, want a plan with the risk accepted: %s%s", code, stdout, stderr)
	}
}
