package clitest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

// withConstantLatency makes PD show what it shows for TiKV 7.5: the same value of 500,000 for every store.
func (r *rebuild) withConstantLatency() {
	edit := func() {
		for _, id := range []cluster.StoreID{1, 2, 3, 9} {
			if _, exists := r.pd.Store(id); exists {
				r.pd.EditStore(id, func(s *cluster.Store) { s.WriteLatency = new(500 * time.Millisecond) })
			}
		}
	}

	edit()

	r.onSleep = func() {
		r.runTiKV()
		edit()
	}
}

// serveStatusPorts serves the status ports of the healthy stores, whose probes take a millisecond.
func (r *rebuild) serveStatusPorts(bandwidth string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/config" {
			fmt.Fprintf(w, `{"server":{"snap-io-max-bytes-per-sec":%q}}`, bandwidth)
			return
		}

		probes := 1 + 10*time.Duration(r.elapsed.Load()).Seconds()
		fmt.Fprintf(w, "tikv_raftstore_inspect_duration_seconds_sum{type=\"all\"} %g\n", probes/1000)
		fmt.Fprintf(w, "tikv_raftstore_inspect_duration_seconds_count{type=\"all\"} %g\n", probes)
	}))
	r.t.Cleanup(server.Close)

	r.dialStatus = func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", server.Listener.Addr().String())
	}
}

func TestAutoSpeedReadsLatencyThatPDLacks(t *testing.T) {
	r, highest := newSlowRebuild(t)
	r.withConstantLatency()
	r.serveStatusPorts("100MiB")
	r.run(rebuildCommand+" --speed auto", true, "Measuring write latency")

	if *highest < 60 {
		t.Errorf("the highest limit was %g, want at least 60", *highest)
	}
}

func TestAutoSpeedWithoutLatency(t *testing.T) {
	r, highest := newSlowRebuild(t)
	r.withConstantLatency()

	output := r.complete(rebuildCommand + " --speed auto")
	if *highest != 15 || !strings.Contains(output, "PD has no latency data") || strings.Contains(output, "overloaded") {
		t.Errorf("the highest limit was %g, want 15 and the reason", *highest)
	}
}

func TestAutoSpeedStaysWithinBandwidthOfTiKV(t *testing.T) {
	r, highest := newSlowRebuild(t)
	r.serveStatusPorts("20MiB")
	r.complete(rebuildCommand + " --speed auto")

	if want := 2 * 20 * 60 / 96.0; *highest != want { // a snapshot has half the size of its Region
		t.Errorf("the highest limit was %g, want %g", *highest, want)
	}
}

// dialLoopback keeps a command from connecting to the made-up addresses of stores.
func dialLoopback(ctx context.Context, network, address string) (net.Conn, error) {
	if !strings.HasPrefix(address, "127.") {
		return nil, syscall.EHOSTUNREACH
	}

	return new(net.Dialer).DialContext(ctx, network, address)
}
