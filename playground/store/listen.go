package store

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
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

// configOf has the keys of TiKV's /config that identify a store. TiFlash's proxy
// serves its raft port as server.addr and the flash service as engine-addr, and
// keeps its own data in the subdirectory flash.
func configOf(s Spec) map[string]any {
	server := map[string]any{"addr": s.peerAddress(), "advertise-addr": s.peerAddress()}
	data, _, _ := strings.Cut(s.DataDir, ",")

	if s.Engine == TiFlash {
		server["engine-addr"] = s.address()
		data = filepath.Join(data, "flash")
	}

	return map[string]any{"server": server, "storage": map[string]any{"data-dir": data}}
}

const metricsText = `tikv_raftstore_region_count{type="region"} %d
tikv_raftstore_region_count{type="leader"} %d
tikv_server_raft_message_recv_total %d
raft_engine_write_duration_seconds_count %d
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

	return fmt.Sprintf(metricsText, counts.replicas, counts.leaders, s.received, s.written)
}
