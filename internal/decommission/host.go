package decommission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/ownership"
	"ebb/internal/parallel"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

// Command is what is run on a host.
type Command = sshexec.Cmd

// Host runs commands on one machine, and returns their standard output.
type Host interface {
	Run(ctx context.Context, c Command) (string, error)
}

// HostsAtOnce is how many hosts are worked on at the same time.
const HostsAtOnce = 16

func eachHost[T any](ctx context.Context, list []T, do func(T, context.Context)) {
	parallel.ForEach(HostsAtOnce, list, func(_ int, item T) { do(item, ctx) })
}

// Site is a cluster with its hosts: what prune, fence and force-remove work on.
type Site struct {
	Request
	Snap *cluster.Snapshot

	// Inventory is the topology of the cluster, and Tenants are those of the other clusters of
	// this tiup. TenantsErr says why they are not known.
	Inventory  *topology.Topology
	Tenants    []*topology.Topology
	TenantsErr error

	// Record is where ebb keeps its notes, in the name of Actor. Removed are those on the hosts
	// of stores that have left the topology.
	Record  state.Keys
	Actor   string
	Removed state.RemovedHosts

	// LogIn connects to "host:port". It is nil without a topology, which says how.
	LogIn func(ctx context.Context, address string, sudo bool) (Host, error)
	// PruneWith is the command that prunes this cluster with the same login, for advice.
	PruneWith advice.Command

	Now   func() time.Time
	Sleep func(context.Context, time.Duration) error
	Say   func(text string)
}

// deployment is a store on its host, with what the guards have found about it.
type deployment struct {
	*Site
	*topology.Instance

	id      cluster.StoreID // 0 for a node of which PD has no record
	address string
	node    string // "" if the topology does not have it, or no longer
	login   string // "host:port", the same for all stores on a machine

	// dirs are the directories that only the processes of the store use.
	dirs   []string
	checks []finding.Finding
	// silent is set if the host was asked, and did not answer.
	silent bool
	// finished is set once its node may leave the topology.
	finished bool
}

// deploymentOf says where the store of a node runs.
func (s *Site) deploymentOf(n *topology.Node) deployment {
	d := deployment{Site: s, Instance: n.Instance, address: n.Address()}

	if n.Store != nil {
		d.id = n.Store.ID
	}

	if n.Instance != nil {
		d.node = d.ID
	} else {
		d.Instance = s.storedInstance(n.Store)
	}

	d.login = topology.JoinHostPort(d.ManageHost, d.SSHPort)

	// look.sh reads the log in each directory, so none may come twice.
	dirs := slices.Concat([]string{d.DeployDir, d.LogDir}, d.DataDirs, d.OtherDirs)
	d.dirs = slices.Compact(slices.Sorted(slices.Values(dirs)))
	d.dirs = slices.DeleteFunc(d.dirs, func(dir string) bool { return dir == "" })

	return d
}

// storedInstance returns the instance of a store that the topology does not have, from ebb's keys if they
// have one. They can add addresses and ports to those that PD knows, but cannot hide any from the checks.
func (s *Site) storedInstance(store *cluster.Store) *topology.Instance {
	known, stored := s.instanceOf(store), s.Removed.Of(store.ID).Instance
	if stored == nil {
		return known
	}

	in := *stored
	in.StoreAddress, in.StatusAddress = store.Address, cmp.Or(store.StatusAddress, in.StatusAddress)
	in.Ports = lists.AppendNew(slices.Clone(in.Ports), known.Ports...)

	return &in
}

// instanceOf returns a store as the topology would have it, as far as PD knows.
func (s *Site) instanceOf(store *cluster.Store) *topology.Instance {
	host := cluster.HostOf(store.Address)

	in := &topology.Instance{
		ID:            store.Address,
		Role:          topology.RoleTiKV,
		Host:          host,
		ManageHost:    host,
		ListenHost:    host,
		SSHPort:       cmp.Or(s.Inventory.Global.SSHPort, 22),
		StoreAddress:  store.Address,
		StatusAddress: store.StatusAddress,
	}

	for _, address := range []string{store.Address, store.StatusAddress, store.PeerAddress} {
		_, port, _ := net.SplitHostPort(address)
		if n, err := strconv.Atoi(port); err == nil {
			in.Ports = append(in.Ports, n)
		}
	}

	if store.Engine() == cluster.TiFlash {
		in.Role = topology.RoleTiFlash
	}

	if dir, _, ok := strings.Cut(store.DeployPath+"/", "/bin/"); ok && path.IsAbs(dir) {
		in.DeployDir = path.Clean(dir)
	}

	for _, other := range s.Inventory.Instances { // its neighbours know how to log in
		if other.Host == host {
			in.ManageHost, in.SSHPort = other.ManageHost, other.SSHPort
		}
	}

	return in
}

func (d *deployment) String() string { return cluster.StoreName(d.id, d.address) }

// usualUnit is the name that tiup gives the unit of the store.
func (d *deployment) usualUnit() string {
	return fmt.Sprintf("%s-%s.service", d.Role, d.address[strings.LastIndex(d.address, ":")+1:])
}

// check notes what a guard has found.
func (d *deployment) check(result finding.Result, name, summary string, next advice.Advice, evidence ...string) {
	d.checks = append(d.checks, finding.Finding{
		Name:     name,
		Result:   result,
		Stores:   []cluster.StoreID{d.id},
		Summary:  summary,
		Next:     next,
		Evidence: evidence,
	})
}

// warn adds a warning of a check that can report several dangers; see [finding.Finding.Variant].
func (d *deployment) warn(name, variant, summary string, next advice.Advice, evidence ...string) {
	d.check(finding.Warning, name, summary, next, evidence...)
	d.checks[len(d.checks)-1].Variant = variant
}

// command returns the command that runs an action on the store.
func (d *deployment) command(action advice.Action) advice.Command {
	return action.On(d.Cluster, d.id)
}

func (d *deployment) userUnits() bool { return d.Inventory.Global.SystemdMode == topology.UserUnits }

// connect logs in with the rights that managing the unit takes.
func (d *deployment) connect(ctx context.Context) (Host, error) {
	return d.LogIn(ctx, d.login, !d.userUnits())
}

// noBus matches what the versions of systemctl say where the systemd of the user does not run.
var noBus = regexp.MustCompile(`Failed to (connect to (user scope )?bus|get D-Bus connection)`)

// adviseOnLogin returns what to do about a host that could not be asked.
func (d *deployment) adviseOnLogin(err error) advice.Advice {
	if d.userUnits() && noBus.MatchString(err.Error()) {
		return advice.Text("the deploy user has no systemd on " + d.login + "; run there, as that user: " +
			"loginctl enable-linger")
	}

	if errors.Is(err, ownership.ErrDiskHung) {
		return advice.Text("check the disk, on " + d.ManageHost + ": dmesg | tail")
	}

	return hintOr(err, advice.Text("name a key with -i FILE, or repair the login, and run the command again"))
}

type hinted interface {
	error
	Hint() string
}

// hintOr is what an error advises, or else another advice.
func hintOr(err error, otherwise advice.Advice) advice.Advice {
	if h, ok := errors.AsType[hinted](err); ok {
		return advice.Text(h.Hint()).Or(otherwise)
	}

	return otherwise
}

// The beginnings of all scripts: units is the directory of unit files, and ctl their systemctl.
const (
	systemUnits = `units=/etc/systemd/system
ctl() { systemctl "$@"; }
`
	userUnits = `units=$HOME/.config/systemd/user
ctl() { XDG_RUNTIME_DIR=${XDG_RUNTIME_DIR:-/run/user/$(id -u)} systemctl --user "$@"; }
`
)

// stopUnit stops the unit $1. It does not leave the waiting to systemd, which waits for three
// minutes: a process that has not ended after $2 seconds is killed. Where its disk hangs, it is
// there until the disk answers.
const stopUnit = `stopped() {
  case $(ctl show --property=ActiveState -- "$1") in *=inactive | *=failed) ;; *) false ;; esac
}
stop() {
  ctl stop --no-block -- "$1" || { stopped "$1"; return; } # systemd can have forgotten the unit
  fifths=0
  while [ $fifths -lt $(($2 * 5 + 50)) ]; do
    ! stopped "$1" || return 0
    [ $fifths -ne $(($2 * 5)) ] || ctl kill --signal=KILL -- "$1"
    fifths=$((fifths + 1))
    sleep 0.2
  done
}
stop "$1" "$2" || exit
`

// stopSeconds is how long a process has to end in order.
const stopSeconds = "20"

// script is a command that runs a shell script. name is for the log, and doing says what the host is waited for.
func (d *deployment) script(name, doing, text string, args ...string) Command {
	head := systemUnits
	if d.userUnits() {
		head = userUnits
	}

	return Command{
		Argv:  append([]string{"sh", "-c", head + text, "sh"}, args...),
		Name:  name,
		Doing: doing,
	}
}

// within reports whether a path is a directory or lies below it.
func within(p, dir string) bool {
	return strings.HasPrefix(path.Clean(p)+"/", strings.TrimSuffix(dir, "/")+"/")
}

// note records what became of the host.
func (d *deployment) note(ctx context.Context, h state.RemovedHost) error {
	h.ID, h.Address, h.Node, h.Addresses = d.id, d.address, d.ID, d.Addresses()
	h.Actor, h.Since = d.Actor, d.Now().UTC()

	if !h.Clean {
		h.Instance = d.Instance
	}

	return h.Write(ctx, d.Record)
}

// storeReading is one reading of PD's stores.
type storeReading struct {
	stores cluster.Stores
	readAt time.Time // PD's clock
	err    error
}

func (s *Site) readStores(ctx context.Context) storeReading {
	stores, readAt, err := s.PD.Stores(ctx)
	if err != nil {
		return storeReading{err: err}
	}

	return storeReading{cluster.IndexStores(stores), readAt, nil}
}

// taken is an error if another store has the address of this one, or the address that is started
// from its directory: the data of that store would be in the same directories.
func (d *deployment) taken(stores cluster.Stores, started string) error {
	for _, s := range stores {
		there := topology.SameAddress(s.Address, d.address) ||
			started != "" && topology.SameAddress(s.Address, started)

		if there && !s.Gone() && s.ID != d.id {
			return fmt.Errorf("%s stays as it is: %s is there by now", d.address, s)
		}
	}

	return nil
}

// StepRemoveFromTopology is the last change of prune and force-remove to a node.
const StepRemoveFromTopology change.Kind = "remove-from-topology"

// planForgetting plans to take nodes out of the topology: those that are finished by then, unless
// another store is there.
func (s *Site) planForgetting(p *planBuilder, when string, list []*deployment) {
	step := change.Step{
		Kind:   StepRemoveFromTopology,
		Undo:   "from the backup that is made beside it",
		Always: true,
	}

	for _, d := range list {
		step.Nodes = append(step.Nodes, d.node)
	}

	step.Text = fmt.Sprintf("%sremove %s from %s",
		when, humanize.Plural(len(list), "node"), change.TopologyName(s.Topology))

	step.Do = func(ctx context.Context) (string, error) {
		now := s.readStores(ctx)
		if now.err != nil {
			return "", fmt.Errorf("read the stores before the topology is changed: %w", now.err)
		}

		var nodes []string

		for _, d := range list {
			if d.finished && d.taken(now.stores, "") == nil {
				nodes = append(nodes, d.node)
			}
		}

		if nodes == nil {
			return "", &change.SkipError{
				Why: "the topology stays as it is: no host is clean, or other stores are there by now",
			}
		}

		return s.Editor.RemoveNodes(nodes)
	}

	if len(list) > 0 {
		p.Add(step)
	}
}
