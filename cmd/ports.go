package cmd

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path"
	"slices"
	"sync"
	"syscall"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/lists"
	"ebb/topology"
)

// dialTimeout bounds one dial: a machine that is there refuses at once, and a lost
// packet is sent again after a second.
const dialTimeout = 2 * time.Second

// portState tries a port. Only the machine's own refusal says that it is closed:
// silence may be a firewall.
func (e *Env) portState(ctx context.Context, address string) decommission.PortState {
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	conn, err := e.Dial(dialing, "tcp", address)
	switch {
	case err == nil:
		_ = conn.Close() // nothing was sent, nothing can be lost
		return decommission.PortOpen
	case errors.Is(err, syscall.ECONNREFUSED):
		return decommission.PortClosed
	case ctx.Err() != nil, is[*net.DNSError](err): // it was not asked
		return decommission.PortUnknown
	case errors.Is(err, syscall.EHOSTUNREACH), os.IsTimeout(err), dialing.Err() != nil:
		return decommission.PortSilent
	}

	return decommission.PortUnknown
}

// living returns addresses of some stores that send heartbeats, and of their hosts, to see whether
// the cluster can be reached from here.
func (t *target) living(but ...cluster.StoreID) []string {
	const enough = 3
	var list []string

	for _, n := range t.match(t.snap).All() {
		if s := n.Store; !s.Live(t.snap.ReadAt) ||
			slices.Contains(but, s.ID) ||
			len(list) >= 2*enough {
			continue
		}

		list = append(list, n.Store.Address)
		if n.Instance != nil { // a firewall can admit SSH only
			list = append(list, hostAddress(n.Instance))
		}
	}

	return list
}

// Stores and TiDB servers have a status port, which speaks HTTP. It knows what PD does not: where
// a store keeps its data, whether it writes and is reached, and what tables are called.

const (
	// statusTimeout bounds one answer. Nothing answers there once a store has stopped, so it is
	// not worth more.
	statusTimeout = 2 * time.Second
	// maxStatusBody bounds what is read of it. Metrics, or a table with its columns, are some MiB.
	maxStatusBody = 16 << 20

	// tableNamesTimeout and maxTableNames bound the look for names, for which nothing waits.
	tableNamesTimeout, maxTableNames = 3 * time.Second, 200

	// messageWait is how long ebb waits for a store to receive a Raft message. Leaders send one
	// every two seconds, unless all of their Regions sleep.
	messageWait, messagePause = 10 * time.Second, 500 * time.Millisecond
)

// Metrics of TiKV (4.0 to master). Those of TiFlash's proxy have a prefix.
const (
	regionsHeld      = `tikv_raftstore_region_count{type="region"}`
	leadersHeld      = `tikv_raftstore_region_count{type="leader"}`
	messagesReceived = "tikv_server_raft_message_recv_total"
	raftLogWrites    = "raft_engine_write_duration_seconds_count" // 6.1 and later
)

// statusPorts asks status ports. The zero value is for a cluster without TLS.
type statusPorts struct {
	tls  *tls.Config
	dial func(ctx context.Context, network, address string) (net.Conn, error) // nil connects from here
}

// get returns the status of an answer, 0 for none, and its body if that is 200 and whole.
func (p statusPorts) get(ctx context.Context, address, path string) ([]byte, int) {
	client := http.Client{
		Timeout:   statusTimeout,
		Transport: &http.Transport{TLSClientConfig: p.tls, DisableKeepAlives: true, DialContext: p.dial},
	}

	scheme := "http://"
	if p.tls != nil {
		scheme = "https://"
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+address+path, nil)
	if err != nil {
		return nil, 0
	}

	resp, err := client.Do(req)
	if err != nil {
		return nil, 0
	}

	defer resp.Body.Close()

	body, err := io.ReadAll(io.LimitReader(resp.Body, maxStatusBody))
	if err != nil || resp.StatusCode != http.StatusOK {
		return nil, resp.StatusCode
	}

	return body, resp.StatusCode
}

// storeConfig is what ebb reads of GET /config of TiKV and of TiFlash's proxy (4.0 to master).
type storeConfig struct {
	Storage struct {
		DataDir string `json:"data-dir"`
	} `json:"storage"`
	Server struct {
		// Address is the one under which it has registered with PD. The proxy of TiFlash has its
		// peer address there.
		Address string `json:"advertise-addr"`
		// NetworkInterval is how often it measures whether it reaches the others.
		NetworkInterval string `json:"inspect-network-interval"`
	} `json:"server"`
}

// config returns the configuration of the process behind a status port, and whether it tells.
func (p statusPorts) config(ctx context.Context, address string) (config storeConfig, ok bool) {
	body, _ := p.get(ctx, address, "/config")
	err := json.NewDecoder(bytes.NewReader(body)).Decode(&config)

	return config, err == nil
}

// metric returns a number from the metrics of a store, and whether they have it.
func metric(metrics []byte, name string) (float64, bool) {
	_, rest, _ := bytes.Cut(metrics, []byte(name+" "))

	var n float64
	if _, err := fmt.Sscan(string(rest[:min(len(rest), 64)]), &n); err != nil && rest != nil {
		return metric(rest, name) // that was its HELP or its TYPE
	}

	return n, rest != nil
}

// store asks the process behind a store's status port where it keeps its data and what it holds.
// It is evidence against a store that took over the address, and against a PD that is wrong about
// this one; nil when nothing answers in that way.
func (p statusPorts) store(ctx context.Context, address string) *decommission.StoreStatus {
	config, ok := p.config(ctx, address)
	if !ok {
		return nil
	}

	metrics, _ := p.get(ctx, address, "/metrics")
	leaders, _ := metric(metrics, leadersHeld)

	regions, counted := metric(metrics, regionsHeld) // not for the first seconds after a start
	if !counted {
		return nil
	}

	status := &decommission.StoreStatus{Regions: int(regions), Leaders: int(leaders)}
	if dir := config.Storage.DataDir; path.IsAbs(dir) {
		status.DataDir = path.Clean(dir)
	}

	return status
}

// storeFrom asks as the host does, if there is no answer from here: a firewall can admit its own cluster
// only.
func (p statusPorts) storeFrom(
	ctx context.Context, h decommission.Host, address string,
) *decommission.StoreStatus {
	status := p.store(ctx, address)
	if way, ok := h.(interface {
		Dial(ctx context.Context, network, address string) (net.Conn, error)
	}); ok && status == nil {
		p.dial = way.Dial
		status = p.store(ctx, address)
	}

	return status
}

// counters asks some stores for a number that grows. A store that does not answer is missing.
func (p statusPorts) counters(
	ctx context.Context, stores []*cluster.Store, name string,
) map[cluster.StoreID]float64 {
	var mu sync.Mutex
	counted := map[cluster.StoreID]float64{}

	lists.SideBySide(len(stores), len(stores), func(i int) {
		metrics, _ := p.get(ctx, stores[i].StatusAddress, "/metrics")

		if n, ok := metric(metrics, name); ok {
			mu.Lock()
			defer mu.Unlock()

			counted[stores[i].ID] = n
		}
	})

	return counted
}

// unreached returns those of the stores that may be cut off from the others. PD takes a store for
// well as long as it sends heartbeats. From 8.5.5 on, the stores tell whether they reach each
// other, unless server.inspect-network-interval switches that off. Else ebb watches whether the
// replicas follow: a store that receives Raft messages is reached.
func (t *target) unreached(
	ctx context.Context, snap *cluster.Snapshot, ids []cluster.StoreID,
) []cluster.StoreID {
	told := cluster.ParseRelease(snap.PDVersion).ReportsNetwork()

	var unseen []*cluster.Store

	for _, s := range cluster.IndexStores(snap.Stores) {
		if s.Engine() == cluster.TiKV && s.Live(snap.ReadAt) {
			told = told && cluster.ParseRelease(s.Version).ReportsNetwork()

			if slices.Contains(ids, s.ID) {
				unseen = append(unseen, s)
			}
		}
	}

	if told {
		off := lists.MapAtOnce(unseen, func(s *cluster.Store) bool {
			config, _ := t.status.config(ctx, s.StatusAddress) // it is on by default
			every, err := time.ParseDuration(config.Server.NetworkInterval)

			return err == nil && every == 0
		})

		if !slices.Contains(off, true) {
			return nil
		}
	}

	// It does not wait for a store whose status port does not answer.
	awaited := t.status.counters(ctx, unseen, messagesReceived)

	for end := t.Now().Add(messageWait); len(awaited) > 0 && t.Now().Before(end) &&
		t.Sleep(ctx, messagePause) == nil; {
		now := t.status.counters(ctx, unseen, messagesReceived)

		unseen = slices.DeleteFunc(unseen, func(s *cluster.Store) bool {
			first, ok := awaited[s.ID]

			receives := ok && now[s.ID] > first
			if receives {
				delete(awaited, s.ID)
			}

			return receives
		})
	}

	return slices.Sorted(slices.Values(cluster.StoreIDs(unseen)))
}

// tables asks the TiDB servers of the topology what tables are called (GET /db-table, TiDB 3.0 to
// master, which also finds the table of a partition). Those that no server names in time are left out.
func (t *target) tables(ctx context.Context, ids []int64) map[int64]diagnose.TableInfo {
	if t.topology == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, tableNamesTimeout)
	defer cancel()

	names := map[int64]diagnose.TableInfo{}
	servers := t.topology.WithRole(topology.RoleTiDB)

	for ids = ids[:min(len(ids), maxTableNames)]; len(ids) > 0 && len(servers) > 0; {
		var wire struct { // O is the name as the user wrote it
			DB struct {
				Name struct{ O string } `json:"db_name"`
			} `json:"db_info"`
			Table struct{ Name struct{ O string } } `json:"table_info"`
		}

		body, status := t.status.get(ctx, servers[0].StatusAddress, fmt.Sprint("/db-table/", ids[0]))
		switch {
		case status == http.StatusBadRequest, status == http.StatusNotFound: // the latter from newer ones
			names[ids[0]] = diagnose.TableInfo{Gone: true}
			ids = ids[1:]
		case json.Unmarshal(body, &wire) == nil && wire.Table.Name.O != "":
			names[ids[0]] = diagnose.TableInfo{Name: wire.DB.Name.O + "." + wire.Table.Name.O}
			ids = ids[1:]
		default: // it does not answer, or not as a TiDB does
			servers = servers[1:]
		}
	}

	return names
}
