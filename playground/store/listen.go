package store

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// listen opens the ports of the store until ctx is canceled, so that reachability probes work. All ports
// except the status port close each connection immediately.
func (p *process) listen(ctx context.Context) error {
	spec := p.fleet.state(p.store).Spec

	var listeners []net.Listener

	closeAll := func() {
		for _, l := range listeners {
			l.Close()
		}
	}

	for _, port := range spec.Ports() {
		l, err := net.Listen("tcp", spec.at(port))
		if err != nil {
			closeAll()
			return fmt.Errorf("open store port: %w", err)
		}

		listeners = append(listeners, l)
	}

	for _, l := range listeners[1:] {
		p.wg.Go(func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				conn.Close()
			}
		})
	}

	status := listeners[0]
	if config := p.fleet.cfg.TLS; config != nil {
		status = tls.NewListener(status, config)
	}

	server := &http.Server{Handler: p, ReadHeaderTimeout: 5 * time.Second}
	p.wg.Go(func() { _ = server.Serve(status) }) // it returns only when closed

	p.wg.Go(func() {
		<-ctx.Done()
		closeAll()
		_ = server.Close() // pending responses can be dropped
	})

	return nil
}

// ServeHTTP implements the parts of TiKV's status server that identify a store and report its metrics.
func (p *process) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	isOverloaded := p.fleet.state(p.store).Overloaded
	if isOverloaded {
		select {
		case <-time.After(overloadStatusDelay):
		case <-r.Context().Done():
			return
		}
	}

	if path, ok := strings.CutPrefix(r.URL.Path, "/tiflash/"); ok && p.fleet.state(p.store).Engine == TiFlash {
		p.serveEngine(w, r, path)
		return
	}

	switch r.URL.Path {
	case "/status":
	case "/config":
		_ = json.NewEncoder(w).Encode(configOf(p.fleet.state(p.store).Spec)) // fails only if the client has disconnected
	case "/metrics":
		var text string

		p.fleet.withSim(func(m *sim) { text = m.metrics(p.store) })

		if isOverloaded {
			writeFullMetrics(w, r, text)
		} else {
			fmt.Fprint(w, text)
		}
	default:
		http.NotFound(w, r)
	}
}

// serveEngine serves a path below /tiflash/ (TiFlash 8.5, ProxyFFIStatusService.cpp).
func (p *process) serveEngine(w http.ResponseWriter, r *http.Request, path string) {
	if path == "store-status" {
		fmt.Fprint(w, "Running")
		return
	}

	var table int64
	if _, err := fmt.Sscanf(path, "sync-status/%d", &table); err != nil {
		http.NotFound(w, r)
		return
	}

	var ids []string

	p.fleet.withSim(func(m *sim) { ids = m.syncedRegions(p.store, table) })
	fmt.Fprintf(w, "%d\n%s\n", len(ids), strings.Join(ids, " "))
}

// syncedRegions returns the IDs of the Regions of a table whose data is on s.
func (m *sim) syncedRegions(s *simStore, table int64) (ids []string) {
	isSynced := func(p peer) bool { return p.store == s.id && !p.pending }

	for _, r := range m.sortedRegions() {
		isInTable := bytes.Compare(r.start, tableKey(table)) >= 0 && bytes.Compare(r.start, tableKey(table+1)) < 0
		if isInTable && slices.ContainsFunc(r.peers, isSynced) {
			ids = append(ids, strconv.FormatUint(r.id, 10))
		}
	}

	return ids
}

// configOf has the keys of /config that identify a store. TiFlash nests the configurations of its proxy and its
// engine (tidb-engine-ext 8.5, status_server). The proxy has its Raft port as server.addr, and keeps its data in
// the subdirectory flash.
func configOf(s Spec) map[string]any {
	type object = map[string]any

	server := object{"addr": s.peerAddress(), "advertise-addr": s.peerAddress()}
	if s.Engine != TiFlash {
		return object{"server": server, "storage": object{"data-dir": s.DataDir}}
	}

	server["engine-addr"] = s.address()
	data, _, _ := strings.Cut(s.DataDir, ",")

	return object{
		"raftstore-proxy": object{"server": server, "storage": object{"data-dir": filepath.Join(data, "flash")}},
		"engine-store":    object{"flash": object{"service_addr": s.address()}},
	}
}

const metricsText = `%[1]stikv_raftstore_region_count{type="region"} %[2]d
%[1]stikv_raftstore_region_count{type="leader"} %[3]d
%[1]stikv_server_raft_message_recv_total %[4]d
%[1]sraft_engine_write_duration_seconds_count %[5]d
`

// metrics returns the body of /metrics. The Raft message counter increases while another store can reach
// s, and the write counter increases while its disk works.
func (m *sim) metrics(s *simStore) string {
	for _, other := range m.stores {
		if other != s && other.running && reaches(other, s) {
			s.received = m.now().UnixMilli()
		}
	}

	if !s.diskHangs {
		s.written = m.now().UnixMilli()
	}

	counts := m.publishedGauges(s)

	prefix := ""
	if s.spec.Engine == TiFlash {
		prefix = "tiflash_proxy_" // tidb-engine-ext 8.5, status_server
	}

	return fmt.Sprintf(metricsText, prefix, counts.replicas, counts.leaders, s.received, s.written)
}
