package statusapi

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

func probeMetrics(count int, seconds float64) string {
	return fmt.Sprintf("%s %g\n%s %d\n", probeSecondsMetric, seconds, probeCountMetric, count)
}

// storesAt returns a snapshot of live stores for which PD has no latency.
func storesAt(server *httptest.Server, count int, now time.Time) *cluster.Snapshot {
	snap := &cluster.Snapshot{ReadAt: now}
	for id := range cluster.StoreID(count) {
		snap.Stores = append(snap.Stores, cluster.Store{ID: id + 1, LastHeartbeat: now, StatusAddress: server.Listener.Addr().String()})
	}

	return snap
}

func TestMeter(t *testing.T) {
	pages := make(chan string, 1)

	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		select {
		case page := <-pages:
			_, _ = io.WriteString(w, page)
		default:
			t.Error("the metrics were read too early")
		}
	}))
	defer server.Close()

	var meter Meter

	client := Client{TLS: server.Client().Transport.(*http.Transport).TLSClientConfig}

	for _, step := range []struct {
		name   string
		second int64
		// page is "" if the port must not be read. want is 0 for no latency.
		page string
		want time.Duration
	}{
		{"one sample has no interval", 0, probeMetrics(1000, 64), 0},
		{"two samples", 15, probeMetrics(1128, 65), time.Second / 128},
		{"between samples", 29, "", time.Second / 128},
		{"the mean of two intervals", 30, probeMetrics(1256, 68), time.Second / 64},
		{"the metric is missing", 45, "other 1\n", 0},
		{"it is back", 60, probeMetrics(1384, 69), time.Second / 64},
		{"no probe ends", 75, probeMetrics(1384, 69), meterInterval},
		{"a restart", 90, probeMetrics(16, 1), 0},
		{"after the restart", 105, probeMetrics(144, 2), time.Second / 128},
	} {
		if step.page != "" {
			pages <- step.page
		}

		now := time.Unix(1e9+step.second, 0)
		snap := storesAt(server, 3, now)
		snap.Stores[1].WriteLatency = new(time.Millisecond) // PD has it, so its port is not read
		snap.Stores[2].SlowScore = 100                      // it is overloaded, whatever its probes show
		meter.Fill(t.Context(), client, snap, now)

		var got time.Duration
		if latency := snap.Stores[0].WriteLatency; latency != nil {
			got = *latency
		}

		if got != step.want {
			t.Errorf("%s: got %v, want %v", step.name, got, step.want)
		}
	}
}

// BenchmarkMeter reads 100 stores with TLS, and reports that time as a share of the interval. It includes the
// handshakes of the servers. The metrics of a real TiKV 7.5 have 1.6 MB, and those of the probes come after a third.
func BenchmarkMeter(b *testing.B) {
	var page, filler strings.Builder

	for i := range 7000 {
		fmt.Fprintf(&filler, "tikv_engine_duration_seconds_bucket{db=\"kv\",type=\"write\",le=\"%d\"} %d\n", i, i*i)
	}

	compressed := gzip.NewWriter(&page)
	_, _ = io.WriteString(compressed, filler.String()+probeMetrics(1, 1)+strings.Repeat(filler.String(), 2))
	_ = compressed.Close()

	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		_, _ = io.WriteString(w, page.String())
	}))
	defer server.Close()

	client, now := Client{TLS: server.Client().Transport.(*http.Transport).TLSClientConfig}, time.Now()

	for b.Loop() {
		var meter Meter

		if meter.Fill(b.Context(), client, storesAt(server, 100, now), now); len(meter.samples[100]) != 1 {
			b.Fatal("a store was not read")
		}
	}

	b.ReportMetric(100*b.Elapsed().Seconds()/float64(b.N)/meterInterval.Seconds(), "%interval")
}
