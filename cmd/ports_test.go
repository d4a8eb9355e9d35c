package cmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"syscall"
	"testing"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/placement"
	"ebb/topology"
)

// PD may be wrong about a store, or a proxy between here and PD can be: the store's
// own process says what it holds.
func TestStoreStatus(t *testing.T) {
	const config = `{"storage": {"data-dir": "/data/tikv/"}}`
	for _, tt := range []struct {
		name, config, metrics string
		want                  *decommission.StoreStatus
	}{
		{"TiKV", config,
			"# TYPE tikv_raftstore_region_count gauge\ntikv_raftstore_region_count{type=\"leader\"} 23\ntikv_raftstore_region_count{type=\"region\"} 70\n",
			&decommission.StoreStatus{DataDir: "/data/tikv", Regions: 70, Leaders: 23}},
		{
			"TiFlash",
			config,
			"tiflash_proxy_tikv_raftstore_region_count{type=\"region\"} 7\n",
			&decommission.StoreStatus{DataDir: "/data/tikv", Regions: 7},
		},
		{"no metrics", config, "", nil},
		{"no store", "<html>", "", nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.WriteString(w, map[string]string{"/config": tt.config, "/metrics": tt.metrics}[r.URL.Path])
			}))
			defer server.Close()

			got := statusPorts{}.store(t.Context(), strings.TrimPrefix(server.URL, "http://"))
			if (got == nil) != (tt.want == nil) || got != nil && *got != *tt.want {
				t.Errorf("%+v, want %+v", got, tt.want)
			}
		})
	}
}

// What a failed dial says about a machine depends on who ended it.
func TestPortState(t *testing.T) {
	for want, errs := range map[decommission.PortState][]error{
		decommission.PortClosed: {syscall.ECONNREFUSED},
		decommission.PortSilent: {syscall.ETIMEDOUT, syscall.EHOSTUNREACH, context.DeadlineExceeded},
		decommission.PortUnknown: {
			&net.DNSError{Err: "i/o timeout", IsTimeout: true},
			syscall.ENETUNREACH,
			syscall.EPERM,
			syscall.EMFILE,
		},
	} {
		for _, err := range errs {
			env := &Env{Dial: func(context.Context, string, string) (net.Conn, error) {
				return nil, &net.OpError{Op: "dial", Err: err}
			}}

			if got := env.portState(t.Context(), "10.0.0.4:22"); got != want {
				t.Errorf("%v: state %d, want %d", err, got, want)
			}

			ended, cancel := context.WithCancel(t.Context())
			if cancel(); want == decommission.PortSilent &&
				env.portState(ended, "10.0.0.4:22") != decommission.PortUnknown {
				t.Errorf("%v after an interrupt: the machine was asked", err)
			}
		}
	}
}

// tidbs makes a topology with a TiDB server behind each handler.
func tidbs(t *testing.T, handlers ...http.HandlerFunc) *target {
	t.Helper()
	var text strings.Builder
	text.WriteString("pd_servers:\n  - host: 127.0.0.1\ntidb_servers:\n")

	for i, h := range handlers {
		s := httptest.NewServer(h)
		t.Cleanup(s.Close)

		u, err := url.Parse(s.URL)
		if err != nil {
			t.Fatal(err)
		}

		fmt.Fprintf(&text, "  - {host: 127.0.0.1, port: %d, status_port: %s, deploy_dir: /d%d}\n", 4000+i, u.Port(), i)
	}

	topo, err := topology.Parse("t.yaml", []byte(text.String()))
	if err != nil {
		t.Fatal(err)
	}

	return &target{topology: topo}
}

func TestTableNames(t *testing.T) {
	broken := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) }
	notTiDB := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") }
	asked := 0

	works := func(w http.ResponseWriter, r *http.Request) {
		asked++

		switch r.URL.Path {
		case "/db-table/45":
			fmt.Fprint(w,
				`{"db_info":{"id":1,"db_name":{"O":"Shop","L":"shop"}},"table_info":{"id":45,"name":{"O":"Orders","L":"orders"},"cols":[{}]},"schema_version":7}`)
		case "/db-table/46":
			http.Error(w, "[schema:1146]Table which ID = 46 does not exist.", http.StatusBadRequest)
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}

	ev := &diagnose.Evidence{Snapshot: new(cluster.Snapshot)}
	ev.Outlook = &placement.Outlook{Holds: []placement.Hold{
		{Rule: "tiflash/table-45-r"},
		{Rule: "TiDB_DDL_46/table_rule_46_0"},
		{Rule: "TiDB_DDL_46/partition_rule_47_0"},
	}}

	tidbs(t, broken, notTiDB, works).describe(t.Context(), ev)

	want := map[int64]diagnose.TableInfo{45: {Name: "Shop.Orders"}, 46: {Gone: true}, 47: {Gone: true}}
	if !maps.Equal(ev.Tables, want) {
		t.Errorf("names %+v, want %+v", ev.Tables, want)
	}

	// The owner is unknown: no names, and no error either.
	if got := tidbs(t, broken).tables(t.Context(), []int64{45}); len(got) != 0 {
		t.Errorf("names %+v", got)
	}

	if got := new(target).tables(t.Context(), []int64{45}); len(got) != 0 {
		t.Errorf("names %+v without a topology", got)
	}

	many := make([]int64, 1000)
	asked = 0
	tidbs(t, works).tables(t.Context(), many)

	if asked != maxTableNames {
		t.Errorf("asked %d times, want %d", asked, maxTableNames)
	}
}

// forwarding is a host that reaches one server, whatever it is called.
type forwarding struct {
	decommission.Host
	to string
}

func (f forwarding) Dial(ctx context.Context, network, _ string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, f.to)
}

// A firewall can keep this machine from a status port. The store's host reaches it.
func TestStatusFromTheHost(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "{}\ntikv_raftstore_region_count{type=\"region\"} 7\n")
	}))
	defer server.Close()

	host := forwarding{to: strings.TrimPrefix(server.URL, "http://")}
	if got := (statusPorts{}).storeFrom(t.Context(), host, "firewalled.invalid:20180"); got == nil ||
		got.Regions != 7 {
		t.Errorf("%+v", got)
	}
}
