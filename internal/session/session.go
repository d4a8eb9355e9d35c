// Package session connects to a cluster and reads it. A [Conn] has the clients and lasts for a command, a [View] is what
// was read, and a [Session] joins them. The package also selects nodes, logs in to hosts, and stores ebb's state. It does
// not depend on a terminal or on command-line flags. The packages in observe find out more than a snapshot contains.
package session

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/host/statusapi"
	"ebb/internal/state"
	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/topology"
	"ebb/topology/file"
)

// DefaultPDTimeout is the default of the --pd-timeout flag.
const DefaultPDTimeout = 30 * time.Second

// Options select a cluster. Cluster and TopologyPath exclude each other. One of them or PDEndpoints
// is required.
type Options struct {
	// Cluster is the name of a tiup cluster, or the path of a topology file.
	Cluster string
	// TopologyPath is the path of a topology file.
	TopologyPath string
	// PDEndpoints and TLS override the values of the topology if they are set.
	PDEndpoints []string
	TLS         pdclient.TLSConfig
	// PDTimeout bounds each request to PD.
	PDTimeout time.Duration
	// UseProxy sends requests to PD through HTTP_PROXY or HTTPS_PROXY.
	UseProxy bool
	// ClusterID, if not 0, is the ID that the cluster must have. The topology file is bound to it.
	ClusterID uint64
	// KubeRun is the value of [advice.KubeRunVariable]. If it is set, it names the cluster in hints.
	KubeRun string

	Usage
}

// Usage is how a command uses its cluster.
type Usage struct {
	// SSH is the login to the hosts.
	SSH SSHOptions
	// Mutating turns the warning that the topology belongs to another cluster into a refusal.
	Mutating bool
	// SkipClusterCheck accepts a cluster that the topology file is not bound to.
	SkipClusterCheck bool
	// ShowsDiagnosis suppresses the warning of an unfinished restore if a diagnosis has a finding for it.
	ShowsDiagnosis bool
	// ScaleInNames select the stores of a scale-in. If all are dead, probes delay it for only a few seconds.
	ScaleInNames []string
	// SameCommandOn returns the running command with the name of a tiup cluster in place of its topology file, and
	// without its approval. A command that removes nodes must set it.
	SameCommandOn func(clusterName string) string
}

// A Conn is the connection of one command to its cluster. It is safe for concurrent use: its exported fields do not
// change after [Open], and the others are atomic.
type Conn struct {
	Env     Env
	Options Options

	// PD is the client for the cluster's PD. It refuses any other cluster than the first that it has accepted.
	PD *pdclient.Client
	// Status is the client for the status ports.
	Status statusapi.Client
	// State stores locks, undo records, approvals and the audit log.
	State *StateStorage
	// TLS names the certificate files for PD and the status ports.
	TLS pdclient.TLSConfig
	// ClusterArgs are the arguments that name this cluster in hints.
	ClusterArgs advice.ClusterArgs

	// firstTopology is the one that Open has read, or nil. It does not change either.
	firstTopology *topology.Topology

	clusterID atomic.Uint64
	// dialTopology is the topology that was loaded last.
	dialTopology atomic.Pointer[topology.Topology]
	budget       probeBudget
	// hasNotedUntested is set once noteUntested has run.
	hasNotedUntested atomic.Bool
	// hasNotedSlowProbe is set once the user was told that status ports are slow.
	hasNotedSlowProbe atomic.Bool
	// isRestored is set while PD is known to await ebb pd resume.
	isRestored atomic.Bool
}

// A View is what was read from a cluster. Nothing in it is edited after the read has returned, so goroutines can share it.
type View struct {
	// Snap is the snapshot that plans are made from. It is nil if PD has not been read yet.
	Snap *cluster.Snapshot
	// Topology is nil if only PD was named.
	Topology *topology.Topology

	// matchedStores is the number of stores with which the addresses of Topology were compared.
	matchedStores int
}

// A Session is a connection together with one view of its cluster. Its fields do not change: the methods that read
// return a new Session on the same connection. It is safe for concurrent use, except for the content of File.
type Session struct {
	*Conn
	View

	// File edits the topology, and follows its own edits. It is nil if only PD was named. A goroutine that edits the
	// topology needs a File of its own, from [Conn.Reload]. Decisions use View.Topology, which an edit does not change.
	File *file.File

	// isHurried is set by [Session.ForDisplay].
	isHurried bool
	// isReloaded suppresses the messages about the topology that an earlier session has already shown.
	isReloaded bool
	// caches has the values of [Cache], by their type.
	caches *sync.Map
}

// Open reads the topology and creates the clients. It sends no request. Invalid options and files
// are reported as failure.InvalidInput.
func Open(env Env, opts Options) (*Session, error) {
	c := &Conn{Env: env, Options: opts, TLS: opts.TLS, ClusterArgs: opts.Args()}

	sess, err := c.load()
	if err != nil {
		return nil, err
	}

	var (
		path             string
		refreshEndpoints func() []string
	)

	if f := sess.File; f != nil {
		path, c.firstTopology = f.Path, f.Topology
		c.TLS = cmp.Or(c.TLS, pdclient.TLSConfig{CACert: f.TLS.CA, Cert: f.TLS.Cert, Key: f.TLS.Key})
	}

	endpoints := opts.PDEndpoints
	if len(endpoints) == 0 {
		endpoints = sess.Topology.PDEndpoints()
		refreshEndpoints = func() []string { return cmp.Or(tryLoadTopology(path), new(topology.Topology)).PDEndpoints() }
	}

	c.Status.Dial = c.withManageHost(new(net.Dialer).DialContext)

	c.PD, err = env.NewPD(pdclient.Config{
		Endpoints:        endpoints,
		TLS:              c.TLS,
		Timeout:          opts.PDTimeout,
		UseProxy:         opts.UseProxy,
		Dial:             c.Status.Dial,
		Logger:           env.Log,
		Accept:           func(id uint64) error { return c.acceptCluster(path, id) },
		Now:              env.Now,
		RefreshEndpoints: refreshEndpoints,
		Slow:             env.OnSlowPD,
	})
	if err != nil {
		return nil, failure.InvalidInput.Wrap(err, "")
	}

	c.State = &StateStorage{pd: c.PD.Keys(), env: &c.Env, tls: c.TLS}

	c.Status.TLS, err = c.TLS.Load()
	if err != nil {
		return nil, err
	}

	return sess, nil
}

// load returns a session with the current topology, and without a snapshot.
func (c *Conn) load() (*Session, error) {
	f, err := c.Options.loadTopology()
	if err != nil {
		return nil, err
	}

	sess := &Session{Conn: c, File: f, caches: new(sync.Map)}
	if f == nil {
		return sess, nil
	}

	if len(c.Options.PDEndpoints) == 0 && len(f.Topology.PDEndpoints()) == 0 {
		return nil, damagedTopologyError(fmt.Errorf("%s: no pd_servers", f.Path), f.Path, advice.Text("specify the PD URL with -u"))
	}

	sess.Topology = f.Topology
	c.dialTopology.Store(f.Topology)

	return sess, nil
}

// Reload returns a session that shares only the connection with earlier ones. It has the current topology, no snapshot
// and empty caches. The errors are those of [Open], and [pdclient.ErrOtherCluster] if the file was replaced.
func (c *Conn) Reload() (*Session, error) {
	sess, err := c.load()
	if err != nil {
		return nil, err
	}

	if sess.File != nil && areUnrelated(c.firstTopology, sess.Topology) {
		return nil, failure.WithHint(
			fmt.Errorf("%w: %s now describes none of its earlier nodes", pdclient.ErrOtherCluster, sess.File.Path),
			"restore the file, and run the command again")
	}

	sess.isReloaded = true

	return sess, nil
}

// areUnrelated reports whether both topologies list PD members, and they have no node in common.
func areUnrelated(a, b *topology.Topology) bool {
	isShared := func(in topology.Instance) bool { return b.Instance(in.ID) != nil }
	return len(a.PDEndpoints()) > 0 && len(b.PDEndpoints()) > 0 && !slices.ContainsFunc(a.Instances, isShared)
}

// With returns a copy of the session that has another view.
func (sess *Session) With(view View) *Session {
	next := *sess
	next.View = view

	return &next
}

// ForDisplay returns a copy of the session for a command that only shows the cluster. Its probes wait only
// [HurriedDialTimeout] for a host, and its reads do not wait to find out whether the disks of slow stores hang. No
// check may use it.
func (sess *Session) ForDisplay() *Session {
	next := *sess
	next.isHurried = true

	return &next
}

// IsHurried reports whether the session is from [Session.ForDisplay].
func (sess *Session) IsHurried() bool { return sess.isHurried }

// Cache returns the session's only value of type T, which is the result of create in the first call. With a type of its own,
// a package keeps results until [Conn.Reload]. Cache is safe for concurrent use; T guards its content.
func Cache[T any](sess *Session, create func() *T) *T {
	value, _ := sess.caches.LoadOrStore(reflect.TypeFor[T](), create())
	cache, _ := value.(*T) // the key is its type

	return cache
}

// ClusterID returns the ID of the cluster without a request. It is 0 until PD has responded.
func (c *Conn) ClusterID() uint64 { return c.clusterID.Load() }

// Now returns the time on PD's clock, without a request; see [pdclient.Client.Now]. Every time that is
// stored in the state storage, or compared with a stored one, comes from Now, because the machines that run
// ebb can disagree about the time. Timeouts use Env.Now.
func (c *Conn) Now() time.Time { return c.PD.Now() }

// IsNamed reports whether the options name a cluster, a topology file or a PD. Such options must not
// be merged with defaults, which could join the topology of one cluster with the PD of another.
func (o *Options) IsNamed() bool {
	return o.Cluster != "" || o.TopologyPath != "" || len(o.PDEndpoints) > 0
}

// Args returns the arguments that name the same cluster, for use in hints.
func (o *Options) Args() advice.ClusterArgs {
	if o.KubeRun != "" {
		return advice.ClusterArgs{Words: o.KubeRun, IsKube: true}
	}

	flags := formatFlag("", o.Cluster) + formatFlag(" -t", o.TopologyPath) + formatFlag(" -u", strings.Join(o.PDEndpoints, ","))
	if o.UseProxy {
		flags += " --pd-proxy"
	}

	return advice.ClusterArgs{
		Words:    strings.TrimSpace(flags + certificateFlags(o.TLS)),
		IsPDOnly: o.Cluster == "" && o.TopologyPath == "" && len(o.PDEndpoints) > 0,
	}
}

// loadTopology reads the topology file. It returns nil if the options name only PD.
func (o *Options) loadTopology() (f *file.File, err error) {
	switch {
	case o.Cluster != "" && o.TopologyPath != "":
		return nil, failure.InvalidInput.New("both a cluster name and --topology were given", "specify only one of them")
	case o.Cluster != "":
		f, err = file.LoadCluster(o.Cluster)
	case o.TopologyPath != "":
		f, err = file.Load(o.TopologyPath)
	case len(o.PDEndpoints) == 0:
		return nil, failure.InvalidInput.New(
			"no cluster given",
			"specify a tiup cluster, a topology file, or PD with -u http://HOST:2379; EBB_CLUSTER sets the default",
		)
	}

	switch invalid, isInvalid := errors.AsType[*file.InvalidError](err); {
	case isInvalid:
		return nil, damagedTopologyError(err, invalid.Path,
			advice.New("correct the file; to see the cluster without it: %v",
				advice.Display.On(advice.ClusterArgs{Words: "-u http://HOST:2379"})))
	case o.TopologyPath != "" && errors.Is(err, fs.ErrNotExist):
		return nil, failure.InvalidInput.Wrap(err, "-t takes a file; specify a tiup cluster by name, without -t")
	case err != nil:
		return nil, failure.InvalidInput.Wrap(err, "")
	}

	return f, nil
}

// damagedTopologyError adds two remedies to the error of a topology file: the PD that its latest
// backup names, and the backup itself. If there is no backup, it adds hint instead.
func damagedTopologyError(err error, path string, hint advice.Advice) error {
	backup, written := file.LatestBackup(path)
	if backup == nil {
		return failure.InvalidInput.Wrap(err, "%v", hint)
	}

	pd := "-u " + shellword.Quote(backup.Topology.PDEndpoints()[0])
	if backup.Topology.Global.EnableTLS {
		pd += " --cacert FILE --cert FILE --key FILE"
	}

	return errors.Join(
		failure.InvalidInput.Wrap(err, "to see the cluster without the file: %v", advice.Display.On(advice.ClusterArgs{Words: pd})),
		failure.InvalidInput.Wrap(
			fmt.Errorf("its latest backup is from %s and does not include later changes",
				written.Format("2006-01-02 15:04")),
			"to restore it: %v", advice.Run(shellword.Join("cp", backup.Path, path)),
		),
	)
}

// acceptCluster implements [pdclient.Config.Accept]. path is the topology file, or "".
func (c *Conn) acceptCluster(path string, id uint64) error {
	if err := c.verifyClusterID(path, id); err != nil {
		return err
	}

	// The client calls this once, and the storage uses its file only after a response of that client.
	c.State.file.Path = filepath.Join(c.Env.StateDir, "record", fmt.Sprint(id))
	c.clusterID.Store(id)

	return nil
}

// verifyClusterID checks the ID of the cluster that responds at PD's addresses. Another cluster can
// have taken over the addresses, so each topology file is bound to the first cluster that it was used
// with.
func (c *Conn) verifyClusterID(path string, id uint64) error {
	o := &c.Options

	if o.ClusterID != 0 && id != o.ClusterID {
		return failure.InvalidInput.Wrap(
			fmt.Errorf("its ID is %d, but --cluster-id is %d", id, o.ClusterID),
			"check the PD addresses",
		)
	}

	if path == "" || o.SkipClusterCheck {
		return nil
	}

	confirm := advice.Display.On(c.ClusterArgs).With(advice.ClusterID(id))

	remembered, err := state.ClusterOf(c.Env.StateDir, path)
	switch {
	case err != nil && id != o.ClusterID:
		c.Env.Warnf("%v", err)

		if hints := failure.Hints(err); len(hints) > 0 { // the whole file is unreadable
			c.Env.Hintf("%s", hints[0])
		} else {
			c.Env.Hintf("if the topology describes cluster %d, confirm that once: %v", id, confirm)
		}
	case remembered == 0 || id == o.ClusterID:
		// Where nothing can be written, the next command remembers it.
		if err := state.SetClusterOf(c.Env.StateDir, path, id); err != nil && o.ClusterID != 0 {
			c.Env.Warnf("%v", err)
		}
	case remembered != id:
		other := fmt.Errorf("its ID is %d, but %s belongs to cluster %d", id, path, remembered)
		hint := advice.New("check the PD addresses; if the topology now describes cluster %d, confirm that once: %v", id, confirm)

		if o.Mutating {
			return failure.Refused.Wrap(other, "%v", hint)
		}

		c.Env.Warnf("a different cluster responded: %v", other)
		c.Env.Hintf("%s", hint)
	}

	return nil
}

// WarnScaleOut warns if tiup is in the middle of a scale-out.
func (sess *Session) WarnScaleOut() {
	if sess.File == nil {
		return
	}

	if err := sess.File.CheckScaleOut(); err != nil {
		sess.Env.Warnf("%v; ebb will not edit the topology in the meantime", err)
	}
}

// WarnTruncatedTopology warns if the topology lacks Up stores that its latest backup contains. A file
// that was truncated between two lines is still valid YAML.
func (sess *Session) WarnTruncatedTopology() {
	lacking := lists.Where(sess.Match(sess.Snap).PDOnly, func(n topology.Node) bool {
		return n.Store.State == cluster.Up
	})
	if sess.File == nil || sess.isReloaded || lacking == nil {
		return
	}

	backup, _ := file.LatestBackup(sess.File.Path)
	if backup == nil {
		return
	}

	for _, n := range topology.MatchStores(backup.Topology, sess.Snap.Stores).Nodes {
		if n.Store != nil && slices.Contains(StoreIDs(lacking), n.Store.ID) {
			sess.Env.Warnf("%s may be truncated: it lacks %s, which is in its latest backup", sess.File.Path, n.Name())
			sess.Env.Hintf("compare them: %v", advice.Run(shellword.Join("diff", backup.Path, sess.File.Path)))

			return
		}
	}
}

// Name returns the cluster name, or else the path of the topology file. It is empty without a
// topology.
func (sess *Session) Name() string {
	if sess.Topology == nil {
		return ""
	}

	return cmp.Or(sess.Topology.ClusterName, sess.File.Path)
}

// formatFlag returns a flag with its shell-quoted value, or "" if the value is empty.
func formatFlag(flag, value string) string {
	if value == "" {
		return ""
	}

	return flag + " " + shellword.Quote(value)
}

// certificateFlags returns the TLS flags that ebb, pd-ctl and curl share, each preceded by a space.
func certificateFlags(tls pdclient.TLSConfig) string {
	return formatFlag(" --cacert", tls.CACert) + formatFlag(" --cert", tls.Cert) + formatFlag(" --key", tls.Key)
}

// CertificateFlags returns the session's TLS flags for ebb, pd-ctl and curl, each preceded by a space.
func (c *Conn) CertificateFlags() string { return certificateFlags(c.TLS) }

// PDCtlCommand returns the start of a pd-ctl command line for the PD at url.
func (c *Conn) PDCtlCommand(url string) string {
	return shellword.Join("pd-ctl", "-u", url) + certificateFlags(c.TLS)
}
