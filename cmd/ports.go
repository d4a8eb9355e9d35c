package cmd

import (
	"bufio"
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
	"strconv"
	"strings"
	"syscall"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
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
func (t *target) living(snap *cluster.Snapshot, but ...cluster.StoreID) []string {
	const enough = 3
	var list []string

	match := topology.MatchStores(t.topology, snap.Stores)
	for _, n := range match.All() {
		if s := n.Store; s == nil || !s.Live(snap.ReadAt) || slices.Contains(but, s.ID) || len(list) >= 2*enough {
			continue
		}

		if list = append(list, n.Store.Address); n.Instance != nil { // a firewall can admit SSH only
			list = append(list, hostAddress(n.Instance))
		}
	}

	return list
}

// Stores and TiDB servers have a status port, which speaks HTTP. It knows what PD
// does not: where a store keeps its data, and what tables are called.

const (
	// statusTimeout bounds the look at a store. Nothing answers there once it has
	// stopped, so it is not worth more.
	statusTimeout = 2 * time.Second
	// tableNamesTimeout bounds the look for all names together: they are for people,
	// and nothing waits for them.
	tableNamesTimeout = 3 * time.Second
	// maxTableNames bounds the tables that are asked for; the others go by id.
	maxTableNames = 200
	// maxStatusBody bounds what is read of one answer. A store's metrics and a table
	// with all of its columns are some MiB.
	maxStatusBody = 16 << 20
)

// statusPorts asks status ports. The zero value is for a cluster without TLS.
type statusPorts struct {
	tls  *tls.Config
	dial func(ctx context.Context, network, address string) (net.Conn, error) // nil connects from here
}

// get hands an answer to read. Any status but 200 is an error,
// and returned.
func (p statusPorts) get(
	ctx context.Context, address, path string, read func(io.Reader) error,
) (status int, err error) {
	client := http.Client{Transport: &http.Transport{
		TLSClientConfig:   p.tls,
		DisableKeepAlives: true,
		DialContext:       p.dial,
	}}

	url := "http://" + address + path
	if p.tls != nil {
		url = "https://" + address + path
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, err
	}

	resp, err := client.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		return resp.StatusCode, fmt.Errorf("GET %s: %s", url, resp.Status)
	}

	return resp.StatusCode, read(io.LimitReader(resp.Body, maxStatusBody))
}

func decode(into any) func(io.Reader) error {
	return func(r io.Reader) error { return json.NewDecoder(r).Decode(into) }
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

// config returns the configuration of the process behind a status port. It is empty after an error.
func (p statusPorts) config(ctx context.Context, address string) (config storeConfig, err error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()

	_, err = p.get(ctx, address, "/config", decode(&config))

	return config, err
}

// store asks the process behind a store's status port where it keeps its data and what it holds.
// It is evidence against a store that took over the address, and against a PD that is wrong about
// this one; nil when nothing answers in that way.
func (p statusPorts) store(ctx context.Context, address string) *decommission.StoreStatus {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()

	config, err := p.config(ctx, address)
	if err != nil {
		return nil
	}

	status := new(decommission.StoreStatus)
	if dir := config.Storage.DataDir; strings.HasPrefix(dir, "/") {
		status.DataDir = path.Clean(dir)
	}

	held, err := p.metrics(ctx, address, regionsHeld, leadersHeld)
	regions, counted := held[regionsHeld] // not for the first seconds after a start
	if err != nil || !counted {
		return nil
	}

	status.Regions, status.Leaders = int(regions), int(held[leadersHeld])

	return status
}

// storeFrom asks as the host does, if there is no answer from here: a firewall can admit its own cluster
// only.
func (p statusPorts) storeFrom(ctx context.Context, h decommission.Host, address string) *decommission.StoreStatus {
	status := p.store(ctx, address)
	if way, ok := h.(interface {
		Dial(ctx context.Context, network, address string) (net.Conn, error)
	}); ok && status == nil {
		p.dial = way.Dial
		status = p.store(ctx, address)
	}

	return status
}

// advertised returns the address under which the process behind a status port has registered with
// PD, "" if it does not tell.
func (p statusPorts) advertised(ctx context.Context, address string) string {
	config, _ := p.config(ctx, address)
	return config.Server.Address
}

// Metrics of TiKV (4.0 to master). Those of TiFlash's proxy have a prefix.
const (
	regionsHeld      = `tikv_raftstore_region_count{type="region"}`
	leadersHeld      = `tikv_raftstore_region_count{type="leader"}`
	messagesReceived = "tikv_server_raft_message_recv_total"
	raftLogWrites    = "raft_engine_write_duration_seconds_count" // 6.1 and later
)

// metrics reads numbers from a store's status port. What is not there is missing.
func (p statusPorts) metrics(ctx context.Context, address string, names ...string) (map[string]float64, error) {
	values := make(map[string]float64)
	_, err := p.get(ctx, address, "/metrics", func(r io.Reader) error {
		lines := bufio.NewScanner(r)
		for len(values) < len(names) && lines.Scan() {
			for _, name := range names {
				_, text, found := strings.Cut(lines.Text(), name+" ")
				if n, err := strconv.ParseFloat(text, 64); found && err == nil {
					values[name] = n
				}
			}
		}

		return lines.Err()
	})

	return values, err
}

// tables asks the TiDB servers of the topology what tables are called. Those that no
// server names in time are left out, and only the first maxTableNames are asked for.
func (t *target) tables(ctx context.Context, ids []int64) map[int64]diagnose.Table {
	names := make(map[int64]diagnose.Table)
	if t.topology == nil || len(ids) == 0 {
		return names
	}

	ctx, cancel := context.WithTimeout(ctx, tableNamesTimeout)
	defer cancel()

	servers := t.topology.WithRole(topology.RoleTiDB)
	for _, id := range ids[:min(len(ids), maxTableNames)] {
		for len(servers) > 0 {
			name, err := t.status.table(ctx, servers[0].StatusAddress, id)
			if err == nil {
				names[id] = name
				break
			}

			servers = servers[1:] // it does not answer, or not as a TiDB does
		}
	}

	return names
}

// table reads GET /db-table/{id} (TiDB 3.0 to master), which also finds the table
// of a partition. For a table that does not exist TiDB answers 400, newer ones 404.
func (p statusPorts) table(ctx context.Context, server string, id int64) (t diagnose.Table, err error) {
	type name struct {
		O string `json:"O"` // as written by the user
	}

	var wire struct {
		DB struct {
			Name name `json:"db_name"`
		} `json:"db_info"`
		Table struct {
			Name name `json:"name"`
		} `json:"table_info"`
	}

	status, err := p.get(ctx, server, fmt.Sprintf("/db-table/%d", id), decode(&wire))
	switch {
	case status == http.StatusBadRequest, status == http.StatusNotFound:
		return diagnose.Table{Gone: true}, nil
	case err != nil:
		return t, err
	case wire.Table.Name.O == "":
		return t, fmt.Errorf("name of table %d: %s sent none", id, server)
	}

	return diagnose.Table{Name: wire.DB.Name.O + "." + wire.Table.Name.O}, nil
}
