// Package local assembles a playground from PD, simulated stores, their hosts and a topology file.
package local

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/docker/go-units"
	"github.com/spf13/pflag"

	"ebb/playground/certs"
	"ebb/playground/hosts"
	"ebb/playground/layout"
	"ebb/playground/loopback"
	"ebb/playground/pd"
	"ebb/playground/store"
)

// Config describes a playground before it starts.
type Config struct {
	Shape layout.Shape
	// TopologyFile is a tiup topology to adopt in place of Shape, see layout.Adopt.
	TopologyFile string
	Dir          string // must exist
	// PDBinary is a pd-server to run instead of the embedded PD.
	PDBinary string
	// PDSettings holds further keys of PD's configuration file, in dotted form.
	PDSettings map[string]any

	Regions    int
	RegionSize uint64 // bytes
	Capacity   uint64 // bytes of each store
	// StoreLimit is the add-peer limit of each store, per minute; 0 keeps PD's.
	StoreLimit float64
	// Speed divides the time that heartbeats, operators and snapshots take.
	Speed float64

	// Hosts enables simulated hosts with processes, directories, units and SSH servers.
	Hosts bool
	// UserUnits disables namespaces, so the hosts use user units (tiup's systemd_mode: user).
	UserUnits bool
	// JumpHost is the number of an additional host through which all SSH logins must go, or 0 for none.
	JumpHost int

	Log *slog.Logger
}

// AddFlags adds the flags that describe a playground, and sets their defaults.
func (c *Config) AddFlags(flags *pflag.FlagSet) {
	c.RegionSize = 96 << 20
	c.Capacity = 2 << 40

	flags.IntVar(&c.Shape.TiKV, "stores", 5, "`number` of TiKV stores")
	flags.IntVar(&c.Shape.TiFlash, "tiflash", 1, "`number` of TiFlash stores")
	flags.IntVar(&c.Shape.Zones, "zones", 3, "`number` of zones; 0 for no zone label")
	flags.IntVar(&c.Shape.Replicas, "replicas", 3, "`number` of voters per Region (PD's max-replicas)")
	flags.IntVar(&c.Shape.PD, "pd-count", 1, "`number` of PD members, 1 or 3")
	flags.BoolVar(&c.Hosts, "hosts", true, "simulate hosts with SSH; disable for a large cluster")
	flags.StringVar(&c.TopologyFile, "topology", "", "read the layout from a tiup topology `file` instead of the flags above")
	flags.IntVar(&c.Regions, "regions", 2000, "`number` of Regions")
	flags.Var((*size)(&c.RegionSize), "region-size", "size of each Region")
	flags.Var((*size)(&c.Capacity), "capacity", "disk capacity of each store")
	flags.Float64Var(&c.Speed, "speed", 1, "speed up heartbeats, operators and snapshots by this `factor`")
	flags.Float64Var(&c.StoreLimit, "store-limit", 0, "`number` of peers that each store may add per minute; 0 for PD's default")
	flags.StringVar(&c.PDBinary, "pd-server", "", "run this pd-server `file` instead of the embedded PD")
}

// size is a flag value in bytes, written like "96MiB" or "2TiB".
type size uint64

func (s *size) String() string { return units.BytesSize(float64(*s)) }
func (s *size) Type() string   { return "size" }

func (s *size) Set(text string) error {
	bytes, err := units.RAMInBytes(text)
	if err != nil || bytes < units.MiB {
		return errors.New("must be at least 1MiB, such as 96MiB or 2TiB")
	}

	*s = size(bytes)

	return nil
}

// Playground is a running playground.
type Playground struct {
	Network   *loopback.Network // listens on the control address
	PD        *pd.Cluster
	PDVersion string // as reported by PD
	Fleet     *store.Fleet
	Hosts     *hosts.Set   // nil without hosts
	Certs     *certs.Files // nil without TLS

	cfg    Config
	layout *layout.Layout // as at the start

	scaleOutMu sync.Mutex // serializes scale-outs
}

// Start starts a playground and returns when PD has received all Regions. ctx applies only to the startup.
func Start(ctx context.Context, cfg Config) (*Playground, error) {
	// Probe the peer port, because a PD that is shutting down releases it last.
	network, err := loopback.Reserve(pd.DefaultPeerPort, layout.TiKVPort)
	if err != nil {
		return nil, err
	}

	p := &Playground{cfg: cfg, Network: network}
	if err := p.start(ctx); err != nil {
		return nil, errors.Join(err, p.Close())
	}

	return p, nil
}

func (p *Playground) start(ctx context.Context) (err error) {
	var namespaces uintptr
	if p.cfg.Hosts && !p.cfg.UserUnits {
		namespaces = hosts.Namespaces()
	}

	if err := p.writeTopology(namespaces != 0); err != nil {
		return fmt.Errorf("lay out playground: %w", err)
	}

	if p.PD, err = pd.Start(ctx, p.pdConfig()); err != nil {
		return err
	}

	if p.cfg.Hosts {
		p.Hosts, err = hosts.Start(hosts.Config{
			Dir:          p.cfg.Dir,
			Namespaces:   namespaces,
			Machines:     p.machines(),
			PD:           p.PD.Endpoints(),
			MonitoredDir: p.layout.MonitoredDir,
			RestartAfter: store.TimingAt(p.cfg.Speed).RestartAfter,
			Log:          p.cfg.Log,
		})
		if err != nil {
			return err
		}

		go p.PD.ServeUnits(p.Hosts.PDProcesses)
	}

	if err := p.startStores(ctx); err != nil || p.cfg.StoreLimit == 0 {
		return err
	}

	if err := p.PD.AwaitSchedulers(ctx); err != nil {
		return err
	}

	return p.PD.Post(ctx, "/stores/limit", map[string]any{"type": "add-peer", "rate": p.cfg.StoreLimit})
}

// writeTopology writes the topology file, parses it, and generates certificates if it enables TLS. isolated means
// that each host has its own mount namespace.
func (p *Playground) writeTopology(isolated bool) (err error) {
	var text []byte

	switch {
	case p.cfg.TopologyFile != "" && p.cfg.Hosts && !isolated:
		err = errors.New("the hosts need separate file systems, but this machine does not allow namespaces")
	case p.cfg.TopologyFile != "":
		text, err = layout.Adopt(p.cfg.TopologyFile, p.Network.Host, hosts.SharedDir(p.cfg.Dir))
	case isolated:
		text, err = p.cfg.Shape.Topology(p.Network.Host, p.cfg.Dir, "system")
	case p.cfg.Hosts:
		text, err = p.cfg.Shape.Topology(p.Network.Host, p.cfg.Dir, "user")
	default:
		text, err = p.cfg.Shape.Topology(p.Network.Host, p.cfg.Dir, "")
	}

	if err != nil {
		return err
	}

	if p.layout, err = layout.Read(text); err != nil {
		return err
	}

	if p.layout.TLS {
		addresses := slices.Clone(p.layout.PDHosts)
		for _, spec := range p.layout.Stores {
			addresses = append(addresses, spec.Host)
		}

		p.Certs, err = certs.Generate(filepath.Join(p.cfg.Dir, "tls"), addresses)
	}

	return errors.Join(err, os.WriteFile(p.Topology(), text, 0o644))
}

func (p *Playground) pdConfig() pd.Config {
	// By default PD pauses for 10 ms between two batches of 128 Regions. It then looks at 2,000
	// Regions six times a second, which costs a third of a core; a real cluster takes seconds
	// for one round.
	settings := map[string]any{"schedule.patrol-region-interval": "50ms"}
	maps.Copy(settings, p.layout.PDSettings)
	maps.Copy(settings, p.cfg.PDSettings)

	return pd.Config{
		Hosts:        p.layout.PDHosts,
		Dir:          filepath.Join(p.cfg.Dir, "pd"),
		ServerBinary: p.cfg.PDBinary,
		TLS:          p.Certs,
		Settings:     settings,
	}
}

// machines returns the hosts of PD and the stores, and the jump host. Several instances may share a host.
func (p *Playground) machines() []hosts.Machine {
	var machines []hosts.Machine

	at := func(ip, name string) *hosts.Machine {
		i := slices.IndexFunc(machines, func(m hosts.Machine) bool { return m.IP == ip })
		if i < 0 {
			i, machines = len(machines), append(machines, hosts.Machine{IP: ip, Name: name})
		}

		return &machines[i]
	}

	for i, ip := range p.layout.PDHosts {
		m := at(ip, p.PD.Members()[i])

		if p.cfg.TopologyFile == "" { // an adopted topology has different directories for PD
			m.PD = p.PD.ServerArgs(i)
		}
	}

	count := map[string]int{}

	for _, spec := range p.layout.Stores {
		count[spec.Engine]++
		m := at(spec.Host, fmt.Sprint(spec.Engine, "-", count[spec.Engine]))
		m.Stores = append(m.Stores, spec)
	}

	if p.cfg.JumpHost != 0 {
		jump := p.Network.Host(p.cfg.JumpHost)
		for i := range machines {
			machines[i].JumpHost = jump
		}

		at(jump, "jump")
	}

	return machines
}

func (p *Playground) startStores(ctx context.Context) (err error) {
	if p.PDVersion, err = p.PD.Version(ctx); err != nil {
		return err
	}

	cfg := store.Config{
		PD:         p.PD.Endpoints(),
		Post:       p.PD.Post,
		Stores:     p.layout.Stores,
		SpareHost:  p.Network.Host(253),
		Version:    strings.TrimPrefix(p.PDVersion, "v"),
		Capacity:   p.cfg.Capacity,
		Regions:    p.cfg.Regions,
		Replicas:   p.layout.Replicas,
		RegionSize: int64(p.cfg.RegionSize >> 20),
		Speed:      p.cfg.Speed,
		Log:        p.cfg.Log,
	}

	if p.PDVersion == "None" { // a PD that was built without a version
		cfg.Version = "8.1.0"
	}

	if p.Hosts != nil {
		cfg.Processes, cfg.Machines = p.Hosts.Processes, p.Hosts
	}

	if cfg.TLS, err = p.Certs.Config(); err != nil {
		return err
	}

	p.Fleet, err = store.Start(ctx, cfg)

	return err
}

// Close stops the playground within seconds. It releases the network last, when all ports are free.
func (p *Playground) Close() (err error) {
	defer p.Network.Close()

	if p.Hosts != nil {
		err = p.Hosts.Close()
	}

	if p.Fleet != nil {
		err = errors.Join(err, p.Fleet.Close())
	}

	if p.PD != nil {
		err = errors.Join(err, p.PD.Close(), p.PD.AwaitUnits())
	}

	return err
}

// Topology returns the path of the topology file.
func (p *Playground) Topology() string { return filepath.Join(p.cfg.Dir, "topology.yaml") }

// State is the actual state of a playground. PD's view may be stale.
type State struct {
	PDLeader string             `json:"pd_leader"` // empty if there is none
	Stores   []store.StoreState `json:"stores"`

	// The remaining fields contain the IDs of unhealthy Regions.
	NoMajority   []uint64 `json:"no_majority"`
	TwoLeaders   []uint64 `json:"two_leaders"`
	Unresponsive []uint64 `json:"unresponsive"` // client requests block
}

// State returns the current state of the playground.
func (p *Playground) State(ctx context.Context) State {
	regions := p.Fleet.Regions()
	those := func(have func(store.RegionState) bool) []uint64 {
		ids := []uint64{}
		for _, r := range regions {
			if have(r) {
				ids = append(ids, r.ID)
			}
		}

		return ids
	}

	leader, _ := p.PD.Leader(ctx) // an empty name shows that there is no leader

	return State{
		PDLeader:     leader,
		Stores:       p.Fleet.Stores(),
		NoMajority:   those(func(r store.RegionState) bool { return !r.HasMajority }),
		TwoLeaders:   those(func(r store.RegionState) bool { return r.TwoLeaders }),
		Unresponsive: those(func(r store.RegionState) bool { return !r.Available }),
	}
}
