package host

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

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/host/ownership"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

// A Deployment is a store as installed on its host, together with the findings of the checks on it.
type Deployment struct {
	Cluster  *Cluster
	Instance *topology.Instance

	StoreID    cluster.StoreID // 0 if PD has no record of the node
	Address    string
	Node       string // tiup ID; empty if the store is not in the topology
	SSHAddress string // "host:port", shared by all stores on a machine

	// OwnDirs are the directories whose entries only the store's processes use.
	OwnDirs []string
	// Links are the symbolic links in the paths of the directories. It is nil until the caller has resolved them.
	Links    topology.Links
	Findings []finding.Finding
	// Unreachable is set if an attempt to inspect the host got no response.
	Unreachable bool
	// Finished is set once the node may be removed from the topology.
	Finished bool
}

// DeploymentOf returns the deployment of a node. For a store outside the topology, the instance is derived
// from PD and the stored host record, and is not trustworthy.
func (s *Cluster) DeploymentOf(n *topology.Node) Deployment {
	d := Deployment{Cluster: s, Instance: n.Instance, Address: n.Address()}

	if n.Store != nil {
		d.StoreID = n.Store.ID
	}

	if n.Instance != nil {
		d.Node = d.Instance.ID
	} else {
		d.Instance = s.storedInstance(n.Store)
	}

	d.SSHAddress = topology.JoinHostPort(d.Instance.ManageHost, d.Instance.SSHPort)

	// Remove duplicates, or inspect.sh would read a log twice.
	dirs := slices.Concat([]string{d.Instance.DeployDir, d.Instance.LogDir}, d.Instance.DataDirs,
		topology.PathsOf(lists.Where(d.Instance.OtherDirs, topology.Directory.HoldsData)))
	d.OwnDirs = slices.Compact(slices.Sorted(slices.Values(dirs)))
	d.OwnDirs = slices.DeleteFunc(d.OwnDirs, func(dir string) bool { return dir == "" })

	return d
}

// storedInstance returns the instance of a store outside the topology, preferring the stored host record.
// The record can add addresses and ports to those in PD, but cannot hide any from the checks.
func (s *Cluster) storedInstance(store *cluster.Store) *topology.Instance {
	known, stored := s.instanceFromPD(store), s.Removed.Of(store.ID).Instance
	if stored == nil {
		return known
	}

	in := *stored
	in.StoreAddress, in.StatusAddress = store.Address, cmp.Or(store.StatusAddress, in.StatusAddress)
	in.Ports = lists.AppendNew(slices.Clone(in.Ports), known.Ports...)

	return &in
}

// instanceFromPD derives an instance from PD's record of a store.
func (s *Cluster) instanceFromPD(store *cluster.Store) *topology.Instance {
	host := cluster.HostOf(store.Address)

	in := &topology.Instance{
		ID:            store.Address,
		Role:          topology.RoleTiKV,
		Host:          host,
		ManageHost:    host,
		ListenHost:    host,
		SSHPort:       cmp.Or(s.Topology.Global.SSHPort, 22),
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

	for _, other := range s.Topology.Instances { // reuse the SSH address of instances on the same host
		if other.Host == host {
			in.ManageHost, in.SSHPort = other.ManageHost, other.SSHPort
		}
	}

	return in
}

func (d *Deployment) String() string { return cluster.StoreName(d.StoreID, d.Address) }

// tiflashDirName matches tiup's default name of the deploy directory of a TiFlash.
var tiflashDirName = regexp.MustCompile(`^tiflash-\d{4,5}$`)

// DefaultUnit returns the name that tiup gives the store's systemd unit. The unit of a TiFlash is named after its
// tcp_port (tiup 1.16, pkg/cluster/spec/tiflash.go), which PD has only in the name of a default deploy directory.
func (d *Deployment) DefaultUnit() string {
	if d.Instance.Role != topology.RoleTiFlash {
		return fmt.Sprintf("%s-%s.service", d.Instance.Role, d.Address[strings.LastIndex(d.Address, ":")+1:])
	}

	if name := path.Base(d.Instance.DeployDir); tiflashDirName.MatchString(name) {
		return name + ".service"
	}

	return "tiflash-9000.service"
}

// AddFinding records the result of a check on the store.
func (d *Deployment) AddFinding(result finding.Result, name, summary string, next advice.Advice, evidence ...string) {
	d.Findings = append(d.Findings, finding.Finding{
		Name:        name,
		Result:      result,
		Stores:      []cluster.StoreID{d.StoreID},
		Summary:     summary,
		Remediation: next,
		Evidence:    evidence,
	})
}

// AddWarning adds a warning of a check that can report several dangers; see [finding.Finding.Variant].
func (d *Deployment) AddWarning(name, variant, summary string, next advice.Advice, evidence ...string) {
	d.AddFinding(finding.Warning, name, summary, next, evidence...)
	d.Findings[len(d.Findings)-1].Variant = variant
}

// Command returns the command that runs an action on the store.
func (d *Deployment) Command(action advice.Action) advice.Command {
	if d.StoreID == 0 { // PD has no record of it
		return action.On(d.Cluster.Request.ClusterArgs).WithNodes(d.Node)
	}

	return action.On(d.Cluster.Request.ClusterArgs, d.StoreID)
}

// CheckScaleIn returns the advice to check whether the store can be scaled in.
func (d *Deployment) CheckScaleIn() advice.Advice {
	return advice.CheckScaleIn(d.Cluster.Request.ClusterArgs, d.StoreID)
}

// HasUserUnits reports whether the cluster runs as systemd user units.
func (d *Deployment) HasUserUnits() bool {
	return d.Cluster.Topology.Global.SystemdMode == topology.UserUnits
}

// Connect logs in to the host, with sudo unless the cluster uses systemd user units.
func (d *Deployment) Connect(ctx context.Context) (Runner, error) {
	return d.Cluster.LogIn(ctx, d.SSHAddress, !d.HasUserUnits())
}

// noBusPattern matches the errors of various systemctl versions when the user's systemd instance is not
// running.
var noBusPattern = regexp.MustCompile(`Failed to (connect to (user scope )?bus|get D-Bus connection)`)

// AdviseOnLogin returns the advice for an error from Connect or Inspect.
func (d *Deployment) AdviseOnLogin(err error) advice.Advice {
	if d.HasUserUnits() && noBusPattern.MatchString(err.Error()) {
		return advice.New("the deploy user has no systemd instance on %s; run this on the host as that user: %v",
			d.SSHAddress, advice.Run("loginctl enable-linger"))
	}

	if errors.Is(err, ownership.ErrUnreadable) {
		return advice.Text("check the disk and the permissions of that path on " + d.Instance.ManageHost)
	}

	if errors.Is(err, ownership.ErrDiskTimeout) {
		return advice.Text("check the disk on " + d.Instance.ManageHost + ": dmesg | tail")
	}

	if _, hasLoggedIn := errors.AsType[*sshexec.ExitError](err); hasLoggedIn {
		return advice.FromError(err, advice.Text("fix that on "+d.Instance.ManageHost+", then run the command again"))
	}

	if IsUnreachable(err) {
		return advice.FromError(err, advice.Text("check that "+d.Instance.ManageHost+" is running, and that this machine can reach "+
			"its SSH port; then run the command again"))
	}

	return advice.FromError(err, advice.Text("fix the SSH login, then run the command again"))
}

// IsWithin is like [topology.IsWithin] for paths that a host has reported, which need not be clean.
func IsWithin(p, dir string) bool {
	return topology.IsWithin(path.Clean(p), strings.TrimSuffix(dir, "/"))
}

// SaveHostRecord completes h with the identity of the store and writes it to the state storage. Unless the
// host is clean, the record includes the instance, so that a later prune can find the data.
func (d *Deployment) SaveHostRecord(ctx context.Context, h state.RemovedHost) error {
	h.ID, h.Address, h.Node, h.Addresses = d.StoreID, d.Address, d.Instance.ID, d.Instance.Addresses()
	h.Actor, h.Since = d.Cluster.Actor, d.Cluster.PDNow().UTC()

	earlier := d.Cluster.Removed.Of(d.StoreID)
	h.Reason = cmp.Or(d.Cluster.Reason, earlier.Reason)

	if h.Items == nil {
		h.Items = earlier.Items
	}

	if !h.Clean {
		h.Instance = d.Instance
	}

	return h.Write(ctx, d.Cluster.State)
}

// CheckAddressFree returns an error if another store now has this store's address, or the address started,
// which comes from the start script on the host. That store would use the same directories.
func (d *Deployment) CheckAddressFree(stores cluster.Stores, started string) error {
	for _, s := range stores {
		there := topology.SameAddress(s.Address, d.Address) ||
			started != "" && topology.SameAddress(s.Address, started)

		if there && topology.IsRival(s, stores[d.StoreID]) {
			return fmt.Errorf("%s was left unchanged: %s now uses this address", d.Address, s)
		}
	}

	return nil
}
