package cmd

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/ui"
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

// Only the very number of peers is a yes; it may be mistyped once.
func TestOrphansApplyOnATerminal(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name, keys, again string
		want              ExitCode
		writes            int
		says              string
	}{
		{"the number", "2\r", "", ExitDone, 2, "done     remove the peer of Region 10"},
		{"the number after another", "3\r", "2\r", ExitDone, 2, "done     remove the peer of Region 10"},
		{"another number", "3\r", "22\r", ExitDeclined, 0, "declined; nothing was changed"},
		{"yes", "yes\r", "y\r", ExitDeclined, 0, "declined; nothing was changed"},
		{"another, then Enter", "3\r", "\r", ExitDeclined, 0, "declined; nothing was changed"},
		{"another, then Ctrl-C", "3\r", "\x03", ExitInterrupted, 0, "interrupted"},
		{"Enter alone", "\r", "", ExitDeclined, 0, "declined; nothing was changed"},
		{"Ctrl-C", "\x03", "", ExitInterrupted, 0, "interrupted"},
		{"the number, then Ctrl-C", "2\x03", "", ExitInterrupted, 0, "interrupted"},
		{"Ctrl-D", "\x04", "", ExitInterrupted, 0, "interrupted; nothing was changed"},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			pd := orphanedPD(t, 2)
			before := untouched(t)
			m := onTerminal(t, nil, "orphans", "apply", "-u", pd.URLs()[0])
			m.press("Type 2 to remove 2 peers:", tt.keys)

			if tt.again != "" {
				m.waitFor(`" is not "2"`)
				m.waitForTimes("Type 2 to remove 2 peers:", 2)
				m.press("", tt.again)
			}

			m.end(tt.want, before)
			pd.ExpectWrites(t, writesOf(tt.writes)...)
			m.waitFor(tt.says)
		})
	}
}

func writesOf(n int) []string {
	var list []string
	for range n {
		list = append(list, "POST /operators")
	}

	return list
}

// What PD says of its own address would be an option of pd-ctl.
func TestOrphansScriptTrustsNoAddress(t *testing.T) {
	t.Parallel()
	pd := orphanedPD(t, 1)
	pd.Advertise(0, "-o/tmp/x http://127.0.0.1:2379")

	stdout, stderr, code := ebb(t, "orphans", "script", "-u", pd.URLs()[0])
	if code != ExitDone || !strings.Contains(stdout, "\nPD_ADDR= pd-ctl -u "+pd.URLs()[0]+" operator") ||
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

	if stdout, stderr, code := ebb(t, "orphans", "-u", pd.URLs()[0]); code != ExitDone {
		t.Errorf("exit %d: %s%s", code, stdout, stderr)
	}
}

// The process of a removed store comes back while its peers are being removed.
func TestOrphansApplyAsksTheStoresAgain(t *testing.T) {
	t.Parallel()
	pd := orphanedPD(t, 40)
	pd.AddStores(97)
	pd.EditStore(97, func(s *cluster.Store) { s.State = cluster.Tombstone })

	streams := ui.Test("")
	streams.Setenv("HOME", t.TempDir())
	env := systemEnv(streams.Streams)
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

	code := run(t.Context(), env, []string{"orphans", "apply", "-u", pd.URLs()[0], "--yes"})
	if said := streams.ErrBuf.String(); code != ExitPartly || !strings.Contains(said, "keeps its peer on store 97") {
		t.Errorf("exit %d: %s", code, said)
	}
}
