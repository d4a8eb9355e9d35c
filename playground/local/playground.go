// Package local joins the parts of a playground: a PD, simulated stores, their hosts, and the
// topology file that describes them.
package local

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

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
	// Topology is a tiup topology to adopt in place of Shape, see layout.Adopt.
	Topology []byte
	Dir      string // exists
	// PDBinary is a pd-server to run instead of the embedded PD.
	PDBinary string

	Regions    int
	RegionSize uint64 // bytes
	Capacity   uint64 // bytes of each store
	// StoreLimit is the add-peer limit of each store, per minute; 0 keeps PD's.
	StoreLimit float64
	// Speed divides the time that heartbeats, operators and snapshots take.
	Speed float64

	// Hosts gives the stores hosts: processes, directories, units and SSH servers.
	Hosts bool
	// UserUnits makes them as they are where this machine allows no namespaces: their
	// units are those of the user (tiup's systemd_mode: user).
	UserUnits bool
	// JumpHost is the number of a host more, through which alone the others can be
	// logged in to; 0 for none.
	JumpHost int

	Log *slog.Logger
}

// ErrNoNamespaces says that the directories of a topology cannot be made.
var ErrNoNamespaces = errors.New("its hosts need file systems of their own, and this machine allows no namespaces")

// Playground is a running playground.
type Playground struct {
	cfg     Config
	network *loopback.Network
	layout  *layout.Layout
	certs   *certs.Files // nil without TLS
	pd      *pd.Cluster
	hosts   *hosts.Set // nil without hosts
	fleet   *store.Fleet
	version string
}

// Start starts everything and returns when all Regions are known to PD. ctx
// bounds the start only.
func Start(ctx context.Context, cfg Config) (*Playground, error) {
	// Of its ports a PD that ends gives back the one for peers last.
	network, err := loopback.Hold(pd.DefaultPeerPort, layout.TiKVPort)
	if err != nil {
		return nil, err
	}

	p := &Playground{cfg: cfg, network: network}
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

	if err := p.layOut(namespaces != 0); err != nil {
		return fmt.Errorf("lay out playground: %w", err)
	}

	if p.pd, err = pd.Start(ctx, p.pdConfig()); err != nil {
		return err
	}

	if p.cfg.Hosts {
		p.hosts, err = hosts.Start(hosts.Config{
			Dir:          p.cfg.Dir,
			Namespaces:   namespaces,
			Machines:     p.machines(),
			MonitoredDir: p.layout.MonitoredDir,
			RestartAfter: store.TimingAt(p.cfg.Speed).RestartAfter,
			Log:          p.cfg.Log,
		})
		if err != nil {
			return err
		}

		go p.pd.FollowUnits(p.hosts.PDProcesses())
	}

	if err := p.startStores(ctx); err != nil || p.cfg.StoreLimit == 0 {
		return err
	}

	if err := p.pd.AwaitSchedulers(ctx); err != nil {
		return err
	}

	return p.pd.Post(ctx, "/stores/limit", map[string]any{"type": "add-peer", "rate": p.cfg.StoreLimit})
}

// layOut writes the topology and reads it, and makes the certificates if it asks for TLS.
// isolated says that each host has a file system of its own.
func (p *Playground) layOut(isolated bool) (err error) {
	var text []byte

	switch {
	case p.cfg.Topology != nil && p.cfg.Hosts && !isolated:
		err = ErrNoNamespaces
	case p.cfg.Topology != nil:
		text, err = layout.Adopt(p.cfg.Topology, p.network.Host, hosts.SharedDir(p.cfg.Dir))
	case isolated:
		text, err = p.cfg.Shape.Topology(p.network.Host, p.cfg.Dir, "system")
	case p.cfg.Hosts:
		text, err = p.cfg.Shape.Topology(p.network.Host, p.cfg.Dir, "user")
	default:
		text, err = p.cfg.Shape.Topology(p.network.Host, p.cfg.Dir, "")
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

		p.certs, err = certs.Make(filepath.Join(p.cfg.Dir, "tls"), addresses)
	}

	return errors.Join(err, os.WriteFile(p.Topology(), text, 0o644))
}

func (p *Playground) pdConfig() pd.Config {
	// By default PD pauses for 10 ms between two batches of 128 Regions. It then looks at 2,000
	// Regions six times a second, which costs a third of a core; a real cluster takes seconds
	// for one round.
	settings := map[string]any{"schedule.patrol-region-interval": "50ms"}
	maps.Copy(settings, p.layout.PDSettings)

	return pd.Config{
		Hosts:        p.layout.PDHosts,
		Dir:          filepath.Join(p.cfg.Dir, "pd"),
		ServerBinary: p.cfg.PDBinary,
		TLS:          p.certs,
		Settings:     settings,
	}
}

// machines lists the hosts: of PD, of the stores, of which several may share one,
// and the jump host.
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
		m := at(ip, p.pd.Members()[i])

		if p.cfg.Topology == nil { // an adopted one has other directories for PD
			m.PD = p.pd.Command(i)
		}
	}

	count := map[string]int{}

	for _, spec := range p.layout.Stores {
		count[spec.Engine]++
		m := at(spec.Host, fmt.Sprint(spec.Engine, "-", count[spec.Engine]))
		m.Stores = append(m.Stores, spec)
	}

	if p.cfg.JumpHost != 0 {
		jump := p.network.Host(p.cfg.JumpHost)
		for i := range machines {
			machines[i].OnlyVia = jump
		}

		at(jump, "jump")
	}

	return machines
}

func (p *Playground) startStores(ctx context.Context) (err error) {
	if p.version, err = p.pd.Version(ctx); err != nil {
		return err
	}

	cfg := store.Config{
		PD:         p.PD(),
		Post:       p.pd.Post,
		Stores:     p.layout.Stores,
		SpareHost:  p.network.Host(253),
		Version:    strings.TrimPrefix(p.version, "v"),
		Capacity:   p.cfg.Capacity,
		Regions:    p.cfg.Regions,
		Replicas:   p.layout.Replicas,
		RegionSize: int64(p.cfg.RegionSize >> 20),
		Speed:      p.cfg.Speed,
		Log:        p.cfg.Log,
	}

	if p.version == "None" { // a PD that was built without a version
		cfg.Version = "8.1.0"
	}

	if p.hosts != nil {
		cfg.Processes, cfg.Machines = p.hosts.Processes(), p.hosts
	}

	if cfg.TLS, err = p.certs.Config(); err != nil {
		return err
	}

	p.fleet, err = store.Start(ctx, cfg)

	return err
}

// Close ends everything within seconds. The network is given back last, when all of its ports
// are free.
func (p *Playground) Close() (err error) {
	defer p.network.Close()

	if p.hosts != nil {
		err = p.hosts.Close()
	}

	if p.fleet != nil {
		p.fleet.Close()
	}

	if p.pd != nil {
		err = errors.Join(err, p.pd.Close(), p.pd.AwaitUnits())
	}

	return err
}

// Topology returns the path of the topology file.
func (p *Playground) Topology() string { return filepath.Join(p.cfg.Dir, "topology.yaml") }

// PD returns the client URLs of PD.
func (p *Playground) PD() []string { return p.pd.Endpoints() }

// PDVersion returns what PD says it is.
func (p *Playground) PDVersion() string { return p.version }

// Members returns the PD cluster.
func (p *Playground) Members() *pd.Cluster { return p.pd }

// Fleet returns the simulated stores.
func (p *Playground) Fleet() *store.Fleet { return p.fleet }

// Hosts returns the hosts, or nil if there are none.
func (p *Playground) Hosts() *hosts.Set { return p.hosts }

// Certs returns the certificates, or nil if there is no TLS.
func (p *Playground) Certs() *certs.Files { return p.certs }

// Control returns the listener at the control address of the playground's network.
func (p *Playground) Control() net.Listener { return p.network }
