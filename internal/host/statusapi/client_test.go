package statusapi

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ebb/internal/host"
)

const (
	tikvConfig    = `{"storage": {"data-dir": "/data/tikv/"}}`
	regionsMetric = "tikv_raftstore_region_count{type=\"region\"} 70\n"
)

// PD, or a proxy in front of it, can be wrong about a store. The store itself reports what it holds.
func TestStoreStatus(t *testing.T) {
	for _, tt := range []struct {
		name, config, metrics string
		want                  *StoreStatus
	}{
		{
			name:    "TiKV",
			config:  tikvConfig,
			metrics: "# TYPE tikv_raftstore_region_count gauge\ntikv_raftstore_region_count{type=\"leader\"} 23\n" + regionsMetric,
			want:    &StoreStatus{DataDir: "/data/tikv", Regions: 70, Leaders: 23},
		},
		{
			name:    "TiFlash",
			config:  `{"raftstore-proxy": {"storage": {"data-dir": "/data/flash"}}, "engine-store": {"path": "/data"}}`,
			metrics: "tiflash_proxy_" + regionsMetric,
			want:    &StoreStatus{DataDir: "/data/flash", Regions: 70},
		},
		{name: "unknown shape", config: `{"future": ` + tikvConfig + `}`, metrics: regionsMetric},
		{name: "relative directory", config: `{"storage": {"data-dir": "data"}}`, metrics: regionsMetric},
		{name: "no metrics", config: tikvConfig},
		{name: "no store", config: "<html>"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.WriteString(w, map[string]string{"/config": tt.config, "/metrics": tt.metrics}[r.URL.Path])
			}))
			defer server.Close()

			got, _ := Client{}.StoreStatus(t.Context(), strings.TrimPrefix(server.URL, "http://"))
			if (got == nil) != (tt.want == nil) || got != nil && *got != *tt.want {
				t.Errorf("%+v, want %+v", got, tt.want)
			}
		})
	}
}

// forwardingHost is a host that connects to one server, whatever address is dialed.
type forwardingHost struct {
	host.Runner
	to string
}

func (f forwardingHost) Dial(ctx context.Context, network, _ string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, f.to)
}

// A firewall can block the status port for this machine, but not for the store's host.
func TestStatusFromTheHost(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, tikvConfig+"\ntikv_raftstore_region_count{type=\"region\"} 7\n")
	}))
	defer server.Close()

	host := forwardingHost{to: strings.TrimPrefix(server.URL, "http://")}
	if got, _ := (Client{}).StoreStatusVia(t.Context(), host, "firewalled.invalid:20180"); got == nil ||
		got.Regions != 7 {
		t.Errorf("%+v", got)
	}
}
