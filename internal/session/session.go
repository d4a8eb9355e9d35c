// Package session is one open cluster: its topology file, the client and the snapshot of its PD, the selection of
// nodes, the login to its hosts, and the state that ebb stores in it. It does not depend on a terminal or on
// command-line flags. The packages in observe find out more about a cluster than its snapshot contains.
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
	// Mutating turns the warning that the topology belongs to another cluster into a refusal.
	Mutating bool
	// KubeRun is the value of [advice.KubeRunVariable]. If it is set, it names the cluster in hints.
	KubeRun string
}

// A Session is an opened cluster. It is not safe for concurrent use, but sessions share no mutable
// state, so each goroutine can use its own.
type Session struct {
	// Env is a copy of the environment that the session was opened with.
	Env Env

	// Snap is the snapshot that plans are made from. It is nil until Refresh has succeeded.
	Snap *cluster.Snapshot
	// Topology and File are nil if only PD was named.
	Topology *topology.Topology
	File     *file.File
	// PD is the client for the cluster's PD.
	PD *pdclient.Client
	// Status is the client for the status ports.
	Status statusapi.Client
	// State stores locks, undo records, approvals and the audit log.
	State *StateStorage
	// TLS names the certificate files for PD and the status ports.
	TLS pdclient.TLSConfig
	// ClusterArgs are the arguments that name this cluster in hints; see [Options.Flags].
	ClusterArgs string
	// SameCommandOn returns the running command with the name of a tiup cluster in place of its topology file, and
	// without its approval. A command that removes nodes must set it.
	SameCommandOn func(clusterName string) string

	// SSH is the login for the inspection of the hosts of silent stores.
	SSH SSHOptions
	// ProbeBudget is nil except in a scale-in. Set it before the first snapshot.
	ProbeBudget *ProbeBudget
	// IsHurried makes probes wait only [HurriedDialTimeout] for a host. No check may use such a session. Set it before
	// the first snapshot.
	IsHurried bool
	// SkipClusterCheck accepts a cluster that the topology file is not bound to. Set it before the
	// first request.
	SkipClusterCheck bool
	// Reopened suppresses the messages about the topology that an earlier session has already shown.
	Reopened bool
	// ShowsDiagnosis suppresses the warning of an unfinished restore if a diagnosis has a finding for it. Set it
	// before the first snapshot.
	ShowsDiagnosis bool

	// dialTopology is Topology for dials, which can run during ReloadTopology.
	dialTopology atomic.Pointer[topology.Topology]
	// hasNotedUntested is set once noteUntested has run.
	hasNotedUntested bool
	// hasNotedSlowProbe is set once the user was told that status ports are slow.
	hasNotedSlowProbe atomic.Bool
	// isRestored is set while PD is known to await ebb pd resume.
	isRestored atomic.Bool
	// matchedStores is the number of stores when MatchAddresses last ran.
	matchedStores int
	// removedHosts caches the result of RemovedHosts.
	removedHosts atomic.Pointer[state.RemovedHosts]
	// caches has the values of [Cache], by their type.
	caches sync.Map
}

// Open reads the topology and creates the clients. It sends no request. Invalid options and files
// are reported as failure.InvalidInput.
func Open(env Env, opts Options) (*Session, error) {
	f, err := opts.loadTopology()
	if err != nil {
		return nil, err
	}

	sess := &Session{Env: env, File: f, TLS: opts.TLS, ClusterArgs: opts.Flags()}

	if f != nil {
		sess.Topology = f.Topology
		sess.dialTopology.Store(f.Topology)
		sess.TLS = cmp.Or(sess.TLS, pdclient.TLSConfig{CACert: f.TLS.CA, Cert: f.TLS.Cert, Key: f.TLS.Key})
	}

	var refreshEndpoints func() []string

	endpoints := opts.PDEndpoints
	if len(endpoints) == 0 {
		path := f.Path
		endpoints = sess.Topology.PDEndpoints()
		refreshEndpoints = func() []string { return cmp.Or(tryLoadTopology(path), new(topology.Topology)).PDEndpoints() }
	}

	if len(endpoints) == 0 {
		return nil, damagedTopologyError(fmt.Errorf("%s: no pd_servers", f.Path), f.Path, "specify the PD URL with -u")
	}

	dial := sess.withManageHost(new(net.Dialer).DialContext)
	sess.Status.Dial = dial

	sess.PD, err = env.NewPD(pdclient.Config{
		Endpoints: endpoints,
		Addresses: env.PDAddresses,
		TLS:       sess.TLS,
		Timeout:   opts.PDTimeout,
		UseProxy:  opts.UseProxy,
		Dial:      dial,
		Logger:    env.Log,
		ClusterID: env.PinnedClusterID.Load(),
		Accept: func(id uint64) error {
			if err := opts.verifyClusterID(sess, id); err != nil {
				return err
			}

			return env.pinCluster(id)
		},
		Now:              env.Now,
		ClockOffset:      env.PDClockOffset,
		RefreshEndpoints: refreshEndpoints,
		Slow:             env.OnSlowPD,
	})
	if err != nil {
		return nil, failure.InvalidInput.Wrap(err, "")
	}

	sess.State = &StateStorage{pd: sess.PD.Keys(), env: &sess.Env, tls: sess.TLS}
	sess.State.reported = cmp.Or(env.ReportedKeys, new(sync.Map))

	sess.Status.TLS, err = sess.TLS.Load()
	if err != nil {
		return nil, err
	}

	return sess, nil
}

// Cache returns the session's only value of type T, which is the result of create in the first call. With a type of its own,
// a package keeps results for as long as the session lasts. Cache is safe for concurrent use; T guards its content.
func Cache[T any](sess *Session, create func() *T) *T {
	value, _ := sess.caches.LoadOrStore(reflect.TypeFor[T](), create())
	cache, _ := value.(*T) // the key is its type

	return cache
}

// Now returns the time on PD's clock, without a request; see [pdclient.Client.Now]. Every time that is
// stored in the state storage, or compared with a stored one, comes from Now, because the machines that run
// ebb can disagree about the time. Timeouts use Env.Now. Now is safe for concurrent use.
func (sess *Session) Now() time.Time { return sess.PD.Now() }

// IsNamed reports whether the options name a cluster, a topology file or a PD. Such options must not
// be merged with defaults, which could join the topology of one cluster with the PD of another.
func (o *Options) IsNamed() bool {
	return o.Cluster != "" || o.TopologyPath != "" || len(o.PDEndpoints) > 0
}

// Flags returns the shell-quoted arguments that name the same cluster, for use in hints. The
// topology comes first, which package advice relies on.
func (o *Options) Flags() string {
	if advice.IsKube(o.KubeRun) {
		return o.KubeRun
	}

	flags := formatFlag("", o.Cluster) + formatFlag(" -t", o.TopologyPath) + formatFlag(" -u", strings.Join(o.PDEndpoints, ","))
	if o.UseProxy {
		flags += " --pd-proxy"
	}

	return strings.TrimSpace(flags + certificateFlags(o.TLS))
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
			"correct the file; to see the cluster without it: "+advice.Display.On("-u http://HOST:2379").String())
	case o.TopologyPath != "" && errors.Is(err, fs.ErrNotExist):
		return nil, failure.InvalidInput.Wrap(err, "-t takes a file; specify a tiup cluster by name, without -t")
	case err != nil:
		return nil, failure.InvalidInput.Wrap(err, "")
	}

	return f, nil
}

// damagedTopologyError adds two remedies to the error of a topology file: the PD that its latest
// backup names, and the backup itself. If there is no backup, it adds hint instead.
func damagedTopologyError(err error, path, hint string) error {
	backup, written := file.LatestBackup(path)
	if backup == nil {
		return failure.InvalidInput.Wrap(err, hint)
	}

	pd := "-u " + shellword.Quote(backup.Topology.PDEndpoints()[0])
	if backup.Topology.Global.EnableTLS {
		pd += " --cacert FILE --cert FILE --key FILE"
	}

	return errors.Join(
		failure.InvalidInput.Wrap(err, "to see the cluster without the file: "+advice.Display.On(pd).String()),
		failure.InvalidInput.Wrap(
			fmt.Errorf("its latest backup is from %s and does not include later changes",
				written.Format("2006-01-02 15:04")),
			fmt.Sprintf("to restore it: cp %s %s", shellword.Quote(backup.Path), shellword.Quote(path)),
		),
	)
}

// verifyClusterID checks the ID of the cluster that responds at PD's addresses. Another cluster can
// have taken over the addresses, so each topology file is bound to the first cluster that it was used
// with.
func (o *Options) verifyClusterID(sess *Session, id uint64) error {
	sess.State.file.Path = filepath.Join(sess.Env.StateDir, "record", fmt.Sprint(id))

	if o.ClusterID != 0 && id != o.ClusterID {
		return failure.InvalidInput.Wrap(
			fmt.Errorf("its ID is %d, but --cluster-id is %d", id, o.ClusterID),
			"check the PD addresses",
		)
	}

	if sess.File == nil || sess.SkipClusterCheck {
		return nil
	}

	confirm := advice.Display.On(sess.ClusterArgs).With(advice.ClusterID(id))

	remembered, err := state.ClusterOf(sess.Env.StateDir, sess.File.Path)
	switch {
	case err != nil && id != o.ClusterID:
		sess.Env.Warnf("%v", err)

		if hints := failure.Hints(err); len(hints) > 0 { // the whole file is unreadable
			sess.Env.Hintf("%s", hints[0])
		} else {
			sess.Env.Hintf("if the topology describes cluster %d, confirm that once: %v", id, confirm)
		}
	case remembered == 0 || id == o.ClusterID:
		// Where nothing can be written, the next command remembers it.
		if err := state.SetClusterOf(sess.Env.StateDir, sess.File.Path, id); err != nil && o.ClusterID != 0 {
			sess.Env.Warnf("%v", err)
		}
	case remembered != id:
		other := fmt.Errorf("its ID is %d, but %s belongs to cluster %d", id, sess.File.Path, remembered)
		hint := fmt.Sprintf("check the PD addresses; if the topology now describes cluster %d, confirm that once: %v", id, confirm)

		if o.Mutating {
			return failure.Refused.Wrap(other, hint)
		}

		sess.Env.Warnf("a different cluster responded: %v", other)
		sess.Env.Hintf("%s", hint)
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
	if sess.File == nil || sess.Reopened || lacking == nil {
		return
	}

	backup, _ := file.LatestBackup(sess.File.Path)
	if backup == nil {
		return
	}

	for _, n := range topology.MatchStores(backup.Topology, sess.Snap.Stores).Nodes {
		if n.Store != nil && slices.Contains(StoreIDs(lacking), n.Store.ID) {
			sess.Env.Warnf("%s may be truncated: it lacks %s, which is in its latest backup", sess.File.Path, n.Name())
			sess.Env.Hintf("compare them: diff%s%s", formatFlag("", backup.Path), formatFlag("", sess.File.Path))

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
func (sess *Session) CertificateFlags() string { return certificateFlags(sess.TLS) }

// PDCtlCommand returns the start of a pd-ctl command line for the PD at url.
func (sess *Session) PDCtlCommand(url string) string {
	return shellword.Join("pd-ctl", "-u", url) + certificateFlags(sess.TLS)
}

// hasError reports whether err contains an error of type E.
func hasError[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}
