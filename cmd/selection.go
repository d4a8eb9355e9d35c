package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/lists"
	"ebb/internal/record"
	"ebb/internal/shellword"
	"ebb/pdclient"
	"ebb/topology"
	"ebb/topology/file"
)

// clusterChoice names a cluster.
type clusterChoice struct {
	name         string // of a cluster of tiup, or a file: the argument of most commands
	topologyPath string
	pd           []string
	tls          pdclient.TLSConfig
	pdTimeout    time.Duration
	useProxy     bool
	clusterID    uint64
	// changes is set for verbs that change the cluster.
	changes bool
}

// selection is how a command line names a cluster and nodes in it.
type selection struct {
	clusterChoice
	nodes []string
}

func (s *selection) register(c *cobra.Command) {
	s.registerCluster(c)
	c.Flags().StringSliceVarP(&s.nodes, "node", "N", nil,
		"`NODE`s: host:port, store id, or a host for all its stores")
}

// registerCluster is register for verbs that are not about nodes.
func (s *clusterChoice) registerCluster(c *cobra.Command) {
	f := c.Flags()
	f.StringVarP(&s.topologyPath, "topology", "t", "",
		"read the topology from `FILE` (tiup's topology.yaml or meta.yaml)")

	f.StringSliceVarP(&s.pd, "pd", "u", nil, "PD `URL`s, in place of those of the topology")
	f.StringVar(&s.tls.CACert, "cacert", "", "CA certificate `FILE` for PD")
	f.StringVar(&s.tls.Cert, "cert", "", "client certificate `FILE` for PD")
	f.StringVar(&s.tls.Key, "key", "", "client key `FILE` for PD")
	f.DurationVar(&s.pdTimeout, "pd-timeout", usualPDTimeout, "longest wait for one answer of PD")
	f.BoolVar(&s.useProxy, "pd-proxy", false, "reach PD through HTTP_PROXY or HTTPS_PROXY")

	f.Uint64Var(&s.clusterID, "cluster-id", 0,
		"work on the cluster with this `ID` only, and remember that for the topology")
}

// target is the cluster that a command line names: its topology, its PD, and the record of ebb in it.
type target struct {
	*Env

	// snap is the reading that plans are made from; nil before the first one. See read.
	snap *cluster.Snapshot
	// topology and file are nil when only PD's URL was given.
	topology *topology.Topology
	file     *file.File
	pd       *pdclient.Client
	// tls is what PD and the stores are spoken to with.
	tls    pdclient.TLSConfig
	status statusPorts
	// flags name the cluster on a command line, as it was named on this one.
	flags string
	// quiet is set where it does not matter whether this is the cluster of the topology.
	quiet bool
	// again is set if the command has read the cluster before, and said what it saw at first sight.
	again bool
	// matched is the number of PD's stores when they were last matched with the topology.
	matched int
	// ssh is how to log in; the zero value is as tiup does.
	ssh sshOptions
	// inspected is what the hosts of silent stores said last; see askHosts.
	inspected struct {
		sync.Mutex
		of    []cluster.StoreID
		at    time.Time
		hosts map[cluster.StoreID]diagnose.Process
	}
	record *recordKeys
	// hosts and back are what removedHosts and returned have found out.
	hosts record.RemovedHosts
	back  map[cluster.StoreID]int
}

const usualPDTimeout = 30 * time.Second

// named reports whether a part of a cluster is named. A line that names a part of it names
// all: the topology of one cluster must not be joined with the PD of another.
func (s *clusterChoice) named() bool {
	return s.name != "" || s.topologyPath != "" || len(s.pd) > 0
}

// orUsual returns the cluster that the flags and the arguments of a command line name. If they name
// none, it is that of the shell, of $EBB_CLUSTER, or the only one of tiup.
func (s clusterChoice) orUsual(env *Env, args ...string) clusterChoice {
	if len(args) == 1 {
		s.name = args[0]
	}

	if s.named() {
		return s
	}

	if usual := env.cluster; usual.named() {
		usual.tls, usual.clusterID = cmp.Or(s.tls, usual.tls), cmp.Or(s.clusterID, usual.clusterID)
		usual.useProxy, usual.changes = s.useProxy || usual.useProxy, s.changes
		if s.pdTimeout != usualPDTimeout {
			usual.pdTimeout = s.pdTimeout
		}

		return usual
	}

	s.name = env.Streams.Getenv("EBB_CLUSTER")
	if s.name == "" {
		if names, _ := file.ClusterNames(); len(names) == 1 { // open reports the error
			s.name = names[0]
		}
	}

	return s
}

// open reads the topology and makes a client for PD. It sends nothing. Afterwards s has what the
// command line has left to the shell.
func (s *clusterChoice) open(env *Env, args []string) (*target, error) {
	*s = s.orUsual(env, args...)

	f, err := s.load()
	if err != nil {
		return nil, err
	}

	t := &target{Env: env, file: f, tls: s.tls, flags: s.flags()}
	if f != nil {
		t.topology = f.Topology
		t.tls = cmp.Or(t.tls, pdclient.TLSConfig{CACert: f.TLS.CA, Cert: f.TLS.Cert, Key: f.TLS.Key})
	}

	endpoints := s.pd
	if len(endpoints) == 0 {
		endpoints = t.topology.PDEndpoints()
	}

	if len(endpoints) == 0 {
		return nil, damagedTopology(fmt.Errorf("%s: no pd_servers", f.Path), f.Path, "give PD's URL with -u")
	}

	t.pd, err = env.NewPD(pdclient.Config{
		Endpoints: endpoints,
		TLS:       t.tls,
		Timeout:   s.pdTimeout,
		UseProxy:  s.useProxy,
		Accept:    func(id uint64) error { return s.recognize(t, id) },
		Slow:      env.slowPD.note(env),
	})
	if err != nil {
		return nil, ExitUsage.wrap(err, "")
	}

	t.record = &recordKeys{pd: t.pd.Keys(), say: env.say, tls: t.tls}
	t.status.tls, err = t.tls.Load()
	env.asked = t

	return t, err
}

// load reads the topology. It returns nil if only PD is named.
func (s *clusterChoice) load() (f *file.File, err error) {
	switch {
	case s.name != "" && s.topologyPath != "":
		return nil, ExitUsage.error("both a cluster name and --topology were given", "give one of them")
	case s.name != "":
		f, err = file.LoadCluster(s.name)
	case s.topologyPath != "":
		f, err = file.Load(s.topologyPath)
	case len(s.pd) == 0:
		return nil, ExitUsage.error(
			"no cluster given",
			"name a tiup cluster, a topology file, or PD with -u http://HOST:2379; EBB_CLUSTER names the usual one",
		)
	}

	switch invalid, isInvalid := errors.AsType[*file.InvalidError](err); {
	case isInvalid:
		return nil, damagedTopology(err, invalid.Path,
			"correct the file; to see the cluster without it: ebb display -u http://HOST:2379")
	case s.topologyPath != "" && errors.Is(err, fs.ErrNotExist):
		return nil, ExitUsage.wrap(err, "-t is for files; a tiup cluster is named without it")
	case err != nil:
		return nil, ExitUsage.wrap(err, "")
	}

	return f, nil
}

// damagedTopology adds two ways forward to the error of a topology file: the PD that its latest
// backup names, and the backup itself. Without a backup it adds the hint.
func damagedTopology(err error, path, hint string) error {
	backup, written := file.LatestBackup(path)
	if backup == nil {
		return ExitUsage.wrap(err, hint)
	}

	pd := "-u " + shellword.Quote(backup.Topology.PDEndpoints()[0])
	if backup.Topology.Global.EnableTLS {
		pd += " --cacert FILE --cert FILE --key FILE"
	}

	return errors.Join(
		ExitUsage.wrap(err, "to see the cluster without the file: ebb display "+pd),
		ExitUsage.wrap(
			fmt.Errorf("its latest backup is from %s, and lacks the changes since then",
				written.Format("2006-01-02 15:04")),
			fmt.Sprintf("to restore it: cp %s %s", shellword.Quote(backup.Path), shellword.Quote(path)),
		),
	)
}

// read opens the cluster and reads it.
func (s *clusterChoice) read(ctx context.Context, env *Env, args []string) (*target, error) {
	t, err := s.open(env, args)
	if err != nil {
		return nil, err
	}

	return t, t.read(ctx)
}

// read reads the cluster into snap, and warns of what is wrong with it at first sight.
func (t *target) read(ctx context.Context) error {
	t.warn()

	err := t.settle(ctx)
	if err == nil {
		t.warnReturned(ctx)
		t.warnCutOff()
	}

	return err
}

// recognize judges the cluster that answers at PD's addresses. Another cluster can
// have taken them over from the one that the topology describes, so each topology
// belongs to the first cluster that it was used with.
func (s *clusterChoice) recognize(t *target, id uint64) error {
	t.record.file.Path = filepath.Join(t.stateDir(), "record", fmt.Sprint(id))

	if s.clusterID != 0 && id != s.clusterID {
		return ExitUsage.wrap(
			fmt.Errorf("its id is %d, not %d as --cluster-id says", id, s.clusterID),
			"check the addresses of PD",
		)
	}

	if t.file == nil || t.quiet {
		return nil
	}

	remembered, err := record.ClusterOf(t.stateDir(), t.file.Path)
	switch {
	case err != nil:
		t.say(kindWarning, "%v", err)
	case remembered == 0 || id == s.clusterID:
		// Where nothing can be written, the next command remembers it.
		if err := record.SetClusterOf(t.stateDir(), t.file.Path, id); err != nil && s.clusterID != 0 {
			t.say(kindWarning, "%v", err)
		}
	case remembered != id:
		other := fmt.Errorf("its id is %d, but %s belongs to cluster %d", id, t.file.Path, remembered)
		hint := fmt.Sprintf("check the addresses of PD; if the topology now describes cluster %d, "+
			"say so once: ebb display %s --cluster-id %d", id, t.flags, id)

		if s.changes {
			return ExitNo.wrap(other, hint)
		}

		t.say(kindWarning, "another cluster answers: %v", other)
		t.say(kindHint, "%s", hint)
	}

	return nil
}

// warn says that tiup is in the middle of a change.
func (t *target) warn() {
	if t.file == nil {
		return
	}

	if err := t.file.CheckScaleOut(); err != nil {
		t.say(kindWarning, "%v; the topology is not edited meanwhile", err)
	}
}

// warnCutOff says that the topology lacks stores that are Up, and that its backup has. A file that
// was cut off between two lines is still valid.
func (t *target) warnCutOff() {
	lacking := lists.Where(t.match(t.snap).PDOnly, func(n topology.Node) bool {
		return n.Store.State == cluster.Up
	})
	if t.file == nil || t.again || lacking == nil {
		return
	}

	backup, _ := file.LatestBackup(t.file.Path)
	if backup == nil {
		return
	}

	for _, n := range topology.MatchStores(backup.Topology, t.snap.Stores).Nodes {
		if n.Store != nil && slices.Contains(storeIDs(lacking), n.Store.ID) {
			t.say(kindWarning, "%s can be cut off: it lacks %s, which its latest backup has", t.file.Path, n.Name())
			t.say(kindHint, "compare them: diff%s%s", flagWith("", backup.Path), flagWith("", t.file.Path))

			return
		}
	}
}

// name is what to call the cluster on the screen.
func (t *target) name() string {
	if t.topology == nil {
		return ""
	}

	return cmp.Or(t.topology.ClusterName, t.file.Path)
}

// flags repeats on a command line how the cluster was named, for hints.
func (s *clusterChoice) flags() string {
	flags := flagWith("", s.name) + flagWith(" -t", s.topologyPath) + flagWith(" -u", strings.Join(s.pd, ","))
	if s.useProxy {
		flags += " --pd-proxy"
	}

	return strings.TrimSpace(flags + certificateFlags(s.tls))
}

// flagWith returns a flag with its value as a shell wants it, and "" without a value.
func flagWith(flag, value string) string {
	if value == "" {
		return ""
	}

	return flag + " " + shellword.Quote(value)
}

// certificateFlags are those of ebb, pd-ctl and curl, each after a blank.
func certificateFlags(tls pdclient.TLSConfig) string {
	return flagWith(" --cacert", tls.CACert) + flagWith(" --cert", tls.Cert) + flagWith(" --key", tls.Key)
}

// pdctl begins a command for pd-ctl.
func (t *target) pdctl(url string) string {
	return shellword.Join("pd-ctl", "-u", url) + certificateFlags(t.tls)
}

// match joins the stores of the topology with those of a reading of PD.
func (t *target) match(snap *cluster.Snapshot) *topology.Match {
	return new(topology.MatchStores(t.topology, snap.Stores))
}

// nodes finds the nodes of -N in the topology and in PD.
func (t *target) nodes(names []string) ([]topology.Node, error) {
	return t.selected(t.match(t.snap), names)
}

func (t *target) selected(match *topology.Match, names []string) ([]topology.Node, error) {
	nodes, err := match.Select(names)
	if err != nil && len(hintsOf(err)) == 0 {
		err = &hintedError{err, fmt.Sprintf("list the nodes and their store ids with: ebb display %s", t.flags)}
	}

	return nodes, err
}

// stores is nodes for those that PD knows.
func (t *target) stores(names []string) ([]topology.Node, error) {
	nodes, err := t.nodes(names)
	for i := range nodes {
		if nodes[i].Store == nil {
			return nil, ExitUsage.wrap(
				fmt.Errorf("node %s: PD has no store at %s", nodes[i].Name(), nodes[i].Address()),
				fmt.Sprintf("restart it if it is to join; to remove it: ebb prune %s -N %s",
					t.flags, nodes[i].Name()),
			)
		}
	}

	return nodes, err
}

// nodesThat are the nodes whose stores are wanted; now is PD's clock.
func (t *target) nodesThat(
	wanted func(s *cluster.Store, now time.Time) bool,
) []topology.Node {
	return slices.DeleteFunc(t.match(t.snap).All(), func(n topology.Node) bool {
		return n.Store == nil || !wanted(n.Store, t.snap.ReadAt)
	})
}

// awaitedNodes are the stores that the topology has and PD does not know, but for those that
// are on their way out.
func (t *target) awaitedNodes(snap *cluster.Snapshot) []topology.Node {
	return slices.DeleteFunc(t.match(snap).Nodes, func(n topology.Node) bool {
		return !n.Missing() || !n.Instance.Role.IsStore() || n.Instance.Offline
	})
}

// namesOf are names for -N. An id is never ambiguous.
func namesOf(nodes []topology.Node) []string {
	return lists.Map(nodes, nameOf)
}

func nameOf(n topology.Node) string {
	if n.Store != nil {
		return n.Store.ID.String()
	}

	return n.Name()
}

func storeIDs(nodes []topology.Node) []cluster.StoreID {
	return lists.Map(nodes, func(n topology.Node) cluster.StoreID { return n.Store.ID })
}

// matchAddresses finds the nodes that PD knows under another address than the topology: the
// topology has a name, the machine got another IP, or the file is an old one. For every verb, such a
// node and its store are one.
func (t *target) matchAddresses(ctx context.Context, snap *cluster.Snapshot) {
	if t.matched == len(snap.Stores) {
		return
	}

	t.matched = len(snap.Stores)
	match := t.match(snap)

	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	found := lists.MapAtOnce(match.Nodes, func(n topology.Node) *cluster.Store {
		if !n.Missing() {
			return nil
		}

		return t.underAnotherAddress(ctx, n.Instance, match.PDOnly)
	})

	for i, s := range found {
		if s == nil || slices.Index(found, s) != i || slices.Contains(found[i+1:], s) {
			continue // two nodes cannot be one store
		}

		in := match.Nodes[i].Instance
		in.KnownAs = s.Address
		if t.again {
			continue
		}

		t.say(kindNote, "%s of the topology is %s: one node with two addresses", in.ID, s)
		t.say(kindHint, `write "host: %s" for it on line %d of %s, so that tiup finds the store, too`,
			cluster.HostOf(s.Address), in.Line, t.file.Path)
	}
}

// underAnotherAddress returns the only store that can be an instance; nil if there is none, or several.
func (t *target) underAnotherAddress(
	ctx context.Context, in *topology.Instance, others []topology.Node,
) *cluster.Store {
	_, port, _ := net.SplitHostPort(in.StoreAddress)
	names := sync.OnceValue(func() []string { return t.withAddresses(ctx, []string{in.Host, in.ManageHost}) })

	// The process at the address of the topology knows best under which one it has registered.
	advertised := sync.OnceValue(func() string {
		config, _ := t.status.config(ctx, in.StatusAddress)
		return config.Server.Address
	})

	stores := lists.Map(others, func(n topology.Node) cluster.Store { return *n.Store })

	var onMachine, elsewhere []*cluster.Store

	for _, n := range others {
		s := n.Store
		host, other, _ := net.SplitHostPort(s.Address)
		isOurs := func(name string) bool { return slices.Contains(names(), name) }

		switch {
		case other != port, topology.Successor(stores, s) != nil:
		case slices.ContainsFunc(t.withAddresses(ctx, []string{host}), isOurs):
			onMachine = append(onMachine, s)
		default:
			elsewhere = append(elsewhere, s)
		}
	}

	if onMachine == nil {
		onMachine = slices.DeleteFunc(elsewhere, func(s *cluster.Store) bool {
			if own := advertised(); own != "" {
				return s.Address != own && s.PeerAddress != own
			}

			return s.Gone() || in.HostLabel == "" || s.Label("host") != in.HostLabel ||
				!strings.HasPrefix(s.DeployPath, in.DeployDir+"/")
		})
	}

	if len(onMachine) != 1 {
		return nil
	}

	return onMachine[0]
}
