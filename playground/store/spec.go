package store

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"time"
)

// Engines a simulated store can be. TiFlash stores hold learners only and
// register the flash service port as their address, as TiFlash's proxy does.
const (
	TiKV    = "tikv"
	TiFlash = "tiflash"
)

// Spec describes one store the way a topology file does.
type Spec struct {
	Host string `json:"host"`
	// Advertised is the host name or address registered with PD. Empty means Host.
	Advertised string `json:"advertised,omitempty"`
	// Port is the service port: 20160 for TiKV, 3930 (flash service) for TiFlash. With
	// zero, the fleet chooses all ports.
	Port int `json:"port"`
	// StatusPort serves /status, /config and /metrics.
	StatusPort int `json:"status_port"`
	// PeerPort is TiFlash's raft port (20170). TiKV uses Port.
	PeerPort int `json:"-"`
	// MorePorts are additional ports that only accept connections, for reachability probes.
	MorePorts []int `json:"-"`

	Engine   string            `json:"engine"` // empty is TiKV
	Labels   map[string]string `json:"labels,omitempty"`
	Capacity uint64            `json:"capacity"` // bytes; zero is that of Config

	// DeployDir and DataDir are only reported; this package does not create them. For TiFlash, DataDir may
	// be a comma-separated list.
	DeployDir string `json:"deploy_dir,omitempty"`
	DataDir   string `json:"data_dir,omitempty"`
	// MainDirs and LatestDirs are TiFlash's storage.main.dir and storage.latest.dir, or nil. DataDir includes them.
	MainDirs   []string `json:"-"`
	LatestDirs []string `json:"-"`
	// LogDir is where the process of a hosted store writes its log. Empty means log in DeployDir.
	LogDir string `json:"log_dir,omitempty"`

	// Hosted is set by the fleet if the store's lifetime is tied to a process on a simulated host.
	Hosted bool `json:"-"`
}

// Ports returns all ports of a store, the status port first.
func (s Spec) Ports() []int {
	ports := []int{s.StatusPort, s.Port}
	if s.Engine == TiFlash {
		ports = append(ports, s.PeerPort)
	}

	return append(ports, s.MorePorts...)
}

func (s Spec) at(port int) string { return fmt.Sprint(s.Host, ":", port) }

func (s Spec) address() string { return fmt.Sprint(cmp.Or(s.Advertised, s.Host), ":", s.Port) }

func (s Spec) peerAddress() string {
	if s.Engine == TiFlash {
		return s.at(s.PeerPort)
	}

	return s.address()
}

// Config describes a Fleet.
type Config struct {
	PD  []string    // client URLs of all members
	TLS *tls.Config // for PD and the status ports; nil for plain text
	// Post sends a change to PD's HTTP API, as TiDB does.
	Post func(ctx context.Context, path string, change any) error

	Stores    []Spec // a TiKV first
	SpareHost string // for stores that register later
	Version   string // that the stores report
	Capacity  uint64 // bytes

	// Regions is how many regions the cluster is given. With TiFlash stores, those of the first
	// quarter of the tables have a learner there.
	Regions    int
	Replicas   int   // voters per region
	RegionSize int64 // MiB

	Speed float64 // see TimingAt
	Log   *slog.Logger

	// Machines starts the store processes, which connect to Processes. If both are nil, the stores have no
	// hosts.
	Machines  Machines
	Processes net.Listener
}

// Timing holds every duration and rate of the simulation.
type Timing struct {
	StoreHeartbeat time.Duration // TiKV: 10 s
	// RegionHeartbeat is the time in which a store reports each region it
	// leads once, changed or not. TiKV: 60 s.
	RegionHeartbeat time.Duration
	// OperatorDelay is the time to commit an operator step, and also the time to apply a received
	// snapshot.
	OperatorDelay time.Duration
	// SnapshotBandwidth is the MiB/s one store can send, and receive; it is
	// shared by the snapshots in flight there. TiKV limits itself to 100.
	SnapshotBandwidth float64
	// SnapshotLimit is how many snapshots a store sends, and receives, at a
	// time; the rest wait. TiKV: 32 each.
	SnapshotLimit   int
	ElectionTimeout time.Duration // TiKV: 10 s
	// DownPeerAfter is the silence after which a leader reports a peer as
	// down. TiKV: 10 min.
	DownPeerAfter time.Duration
	// RestartAfter is the time from the end of a process that was not stopped to its next
	// start: RestartSec in the units that tiup writes, 15 s.
	RestartAfter time.Duration
	// Speed is the factor by which time is accelerated for the health metrics.
	Speed float64
}

// TimingAt returns the timing for a speed factor. At 1, most timeouts are shorter than TiKV's, but
// throughput is of a realistic order: four stores receive about 30 Regions of 96 MiB per second, so PD's
// limits are the bottleneck. PD's own timers (10 s to Tombstone, 20 s to Disconnected) are not affected.
func TimingAt(speed float64) Timing {
	scaled := func(d time.Duration) time.Duration { return max(time.Duration(float64(d)/speed), time.Millisecond) }

	return Timing{
		StoreHeartbeat:    scaled(time.Second),
		RegionHeartbeat:   scaled(10 * time.Second),
		OperatorDelay:     scaled(50 * time.Millisecond),
		SnapshotBandwidth: 1000 * speed,
		SnapshotLimit:     32,
		ElectionTimeout:   scaled(3 * time.Second),
		DownPeerAfter:     scaled(10 * time.Minute),
		RestartAfter:      scaled(15 * time.Second),
		Speed:             speed,
	}
}
