// Package statusapi is a client for the HTTP status ports of TiKV, TiFlash and TiDB. They report what
// PD does not know: where a store keeps its data, whether it writes and receives Raft messages, and
// the names of tables.
package statusapi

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
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"ebb/internal/host"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
)

const (
	// maxStatusBody bounds a JSON response, in bytes. Table definitions take a few MiB.
	maxStatusBody = 16 << 20
	// tableNamesTimeout bounds one call of TableNames.
	tableNamesTimeout = 3 * time.Second
)

// MaxTableNames is the maximum number of IDs that one call of [Client.TableNames] resolves.
const MaxTableNames = 200

// Metrics of TiKV (4.0 to master). TiFlash's proxy exports them with a prefix.
const (
	// RaftMessagesReceived counts the Raft messages that a store has received.
	RaftMessagesReceived = "tikv_server_raft_message_recv_total"
	// RaftLogWrites counts the writes to the Raft log (6.1 and later).
	RaftLogWrites = "raft_engine_write_duration_seconds_count"

	regionCountMetric = `tikv_raftstore_region_count{type="region"}`
	leaderCountMetric = `tikv_raftstore_region_count{type="leader"}`
)

// A Client queries status ports. The zero value uses plain HTTP. It is safe for concurrent use.
type Client struct {
	// TLS enables HTTPS if it is not nil.
	TLS *tls.Config
	// Dial opens the connections; nil connects directly.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// getJSON decodes a response into v.
func (c Client) getJSON(ctx context.Context, address, path string, v any) error {
	return c.get(ctx, address, path, func(body io.Reader) error {
		return json.NewDecoder(io.LimitReader(body, maxStatusBody)).Decode(v)
	})
}

// IsResponding reports whether the store at a status address responds to GET /status (TiKV 4.0 to master).
func (c Client) IsResponding(ctx context.Context, address string) bool {
	return c.get(ctx, address, "/status", func(io.Reader) error { return nil }) == nil
}

// StoreConfig is the part of GET /config that ebb uses. TiKV and TiFlash's proxy serve it (4.0 to
// master).
type StoreConfig struct {
	Storage struct {
		DataDir string `json:"data-dir"`
	} `json:"storage"`
	Server struct {
		// Address is the address that the store registered with PD. For TiFlash's proxy it is the
		// peer address.
		Address string `json:"advertise-addr"`
		// NetworkInterval is the interval of the connectivity checks between stores; "0s" disables them.
		NetworkInterval string `json:"inspect-network-interval"`
		// SnapshotBandwidth is a size such as "100MiB", per second.
		SnapshotBandwidth string `json:"snap-io-max-bytes-per-sec"`
	} `json:"server"`
}

// SnapshotMiB returns how many MiB of snapshots the store receives per second at most. It is 0 if that is unknown or unlimited.
func (c *StoreConfig) SnapshotMiB() float64 {
	for unit, mib := range map[string]float64{"KiB": 1.0 / 1024, "MiB": 1, "GiB": 1024} {
		if number, ok := strings.CutSuffix(c.Server.SnapshotBandwidth, unit); ok {
			count, _ := strconv.ParseUint(number, 10, 32)
			return float64(count) * mib
		}
	}

	return 0
}

// Config returns the configuration of the store at a status address, and whether it could be read.
func (c Client) Config(ctx context.Context, address string) (config StoreConfig, ok bool) {
	config, err := c.readConfig(ctx, address)
	return config, err == nil
}

// readConfig returns the configuration of a TiKV, or of the proxy of a TiFlash, which nests it beside that of its
// engine (tidb-engine-ext 8.5, status_server).
func (c Client) readConfig(ctx context.Context, address string) (StoreConfig, error) {
	var response struct {
		StoreConfig

		Proxy *StoreConfig `json:"raftstore-proxy"`
	}

	if err := c.getJSON(ctx, address, "/config", &response); err != nil {
		return StoreConfig{}, err
	}

	if response.Proxy != nil {
		return *response.Proxy, nil
	}

	return response.StoreConfig, nil
}

// StoreStatus returns the data directory and the Region counts that the store at a status address
// reports. They reveal a store that has taken over the address, and a PD that is wrong about the store.
// A response that lacks either is an error. The error can be [ErrSlow].
func (c Client) StoreStatus(ctx context.Context, address string) (*StoreStatus, error) {
	config, err := c.readConfig(ctx, address)
	if err != nil {
		return nil, err
	}

	if !path.IsAbs(config.Storage.DataDir) {
		return nil, errors.New("GET /config: the response has no absolute data directory")
	}

	metrics, err := c.readMetrics(ctx, address, regionCountMetric, leaderCountMetric) // missing for the first seconds after a start
	if err != nil {
		return nil, err
	}

	return &StoreStatus{
		DataDir: path.Clean(config.Storage.DataDir),
		Regions: int(metrics[regionCountMetric]),
		Leaders: int(metrics[leaderCountMetric]),
	}, nil
}

// StoreStatusVia is like StoreStatus, but retries through the host if the direct request fails. A
// firewall may admit only the cluster's own machines.
func (c Client) StoreStatusVia(ctx context.Context, h host.Runner, address string) (*StoreStatus, error) {
	status, directErr := c.StoreStatus(ctx, address)

	tunnel, ok := h.(interface {
		Dial(ctx context.Context, network, address string) (net.Conn, error)
	})
	if directErr == nil || !ok {
		return status, directErr
	}

	c.Dial = tunnel.Dial

	status, err := c.StoreStatus(ctx, address)
	if err != nil {
		return nil, errors.Join(directErr, err)
	}

	return status, nil
}

// Counter reads one metric of the store at a status address. The error can be [ErrSlow].
func (c Client) Counter(ctx context.Context, address, name string) (float64, error) {
	metrics, err := c.readMetrics(ctx, address, name)
	return metrics[name], err
}

// Counters reads one metric from each store concurrently. Stores that do not report it are omitted.
func (c Client) Counters(
	ctx context.Context, stores []*cluster.Store, name string,
) map[cluster.StoreID]float64 {
	var mu sync.Mutex
	counted := map[cluster.StoreID]float64{}

	parallel.ForEach(len(stores), stores, func(_ int, store *cluster.Store) {
		if n, err := c.Counter(ctx, store.StatusAddress, name); err == nil {
			mu.Lock()
			defer mu.Unlock()

			counted[store.ID] = n
		}
	})

	return counted
}

// TableNames resolves tables and partitions with GET /db-table (TiDB 3.0 to master). It tries the status
// addresses in servers in order, and omits the tables that no server resolves within three seconds.
//
// A TiDB serves one keyspace and reports the tables of all others as missing, so it is queried only about
// its own. findKeyspace returns the keyspace with a given name.
func (c Client) TableNames(
	ctx context.Context, servers []string, tables []cluster.Table,
	findKeyspace func(ctx context.Context, name string) (cluster.Keyspace, error),
) map[cluster.Table]cluster.TableInfo {
	ctx, cancel := context.WithTimeout(ctx, tableNamesTimeout)
	defer cancel()

	names := map[cluster.Table]cluster.TableInfo{}
	pending := tables[:min(len(tables), MaxTableNames)]

	for _, server := range servers {
		if len(pending) == 0 {
			break
		}

		name, ok := c.keyspaceName(ctx, server)
		if !ok {
			continue
		}

		keyspace, err := findKeyspace(ctx, name)
		if err != nil {
			continue
		}

		for _, table := range lists.Where(pending, func(t cluster.Table) bool { return t.Keyspace == keyspace }) {
			info, ok := c.tableInfo(ctx, server, table.ID)
			if !ok {
				break
			}

			names[table] = info
		}

		pending = lists.Where(pending, func(t cluster.Table) bool { return names[t] == cluster.TableInfo{} })
	}

	return names
}

// keyspaceName returns the keyspace-name of a TiDB, which is "" if it serves no keyspace. ok is false if
// its settings could not be read.
func (c Client) keyspaceName(ctx context.Context, server string) (name string, ok bool) {
	var settings struct {
		KeyspaceName string `json:"keyspace-name"`
	}

	err := c.getJSON(ctx, server, "/settings", &settings)

	return settings.KeyspaceName, err == nil
}

// tableInfo looks up one table. ok is false if the server does not respond as a TiDB does.
func (c Client) tableInfo(ctx context.Context, server string, id int64) (info cluster.TableInfo, ok bool) {
	var wire struct { // O is the name as the user wrote it
		DB struct {
			Name struct{ O string } `json:"db_name"`
		} `json:"db_info"`
		Table struct{ Name struct{ O string } } `json:"table_info"`
	}

	var body []byte
	var status int

	err := c.request(ctx, server, fmt.Sprint("/db-table/", id), func(code int, r io.Reader) (err error) {
		status = code
		body, err = io.ReadAll(io.LimitReader(r, maxStatusBody))

		return err
	})

	switch {
	case err != nil:
	case status == http.StatusBadRequest, status == http.StatusNotFound: // the latter from newer ones
		// TiDB also responds with 400 if it cannot load the schema, and any other server with 404.
		gone := bytes.Contains(body, fmt.Appendf(nil, "Table which ID = %d does not exist", id))
		return cluster.TableInfo{Gone: gone}, gone
	case json.Unmarshal(body, &wire) == nil && wire.Table.Name.O != "":
		return cluster.TableInfo{Name: wire.DB.Name.O + "." + wire.Table.Name.O}, true
	}

	return cluster.TableInfo{}, false
}
