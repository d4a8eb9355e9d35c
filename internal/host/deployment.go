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

	"ebb/internal/advice"
	"ebb/internal/finding"
	"ebb/internal/lists"
	"ebb/internal/ownership"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Deployment is a store on its host, with what the guards have found about it.
type Deployment struct {
	Site     *Site
	Instance *topology.Instance

	StoreID    cluster.StoreID // 0 for a node of which PD has no record
	Address    string
	Node       string // "" if the topology does not have it, or no longer
	SSHAddress string // "host:port", the same for all stores on a machine

	// OwnDirs are the directories that only the processes of the store use.
	OwnDirs  []string
	Findings []finding.Finding
	// Unreachable is set if the host was asked, and did not answer.
	Unreachable bool
	// Finished is set once its node may leave the topology.
	Finished bool
}

// DeploymentOf says where the store of a node runs.
func (s *Site) DeploymentOf(n *topology.Node) Deployment {
	d := Deployment{Site: s, Instance: n.Instance, Address: n.Address()}

	if n.Store != nil {
		d.StoreID = n.Store.ID
	}

	if n.Instance != nil {
		d.Node = d.Instance.ID
	} else {
		d.Instance = s.storedInstance(n.Store)
	}

	d.SSHAddress = topology.JoinHostPort(d.Instance.ManageHost, d.Instance.SSHPort)

	// inspect.sh reads the log in each directory, so none may come twice.
	dirs := slices.Concat([]string{d.Instance.DeployDir, d.Instance.LogDir}, d.Instance.DataDirs, d.Instance.OtherDirs)
	d.OwnDirs = slices.Compact(slices.Sorted(slices.Values(dirs)))
	d.OwnDirs = slices.DeleteFunc(d.OwnDirs, func(dir string) bool { return dir == "" })

	return d
}

// storedInstance returns the instance of a store that the topology does not have, from ebb's keys if they
// have one. They can add addresses and ports to those that PD knows, but cannot hide any from the checks.
func (s *Site) storedInstance(store *cluster.Store) *topology.Instance {
	known, stored := s.instanceFromPD(store), s.Removed.Of(store.ID).Instance
	if stored == nil {
		return known
	}

	in := *stored
	in.StoreAddress, in.StatusAddress = store.Address, cmp.Or(store.StatusAddress, in.StatusAddress)
	in.Ports = lists.AppendNew(slices.Clone(in.Ports), known.Ports...)

	return &in
}

// instanceFromPD returns a store as the topology would have it, as far as PD knows.
func (s *Site) instanceFromPD(store *cluster.Store) *topology.Instance {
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

func (d *Deployment) String() string { return cluster.StoreName(d.StoreID, d.Address) }

// DefaultUnit is the name that tiup gives the unit of the store.
func (d *Deployment) DefaultUnit() string {
	return fmt.Sprintf("%s-%s.service", d.Instance.Role, d.Address[strings.LastIndex(d.Address, ":")+1:])
}

// AddFinding notes what a guard has found.
func (d *Deployment) AddFinding(result finding.Result, name, summary string, next advice.Advice, evidence ...string) {
	d.Findings = append(d.Findings, finding.Finding{
		Name:     name,
		Result:   result,
		Stores:   []cluster.StoreID{d.StoreID},
		Summary:  summary,
		Next:     next,
		Evidence: evidence,
	})
}

// AddWarning adds a warning of a check that can report several dangers; see [finding.Finding.Variant].
func (d *Deployment) AddWarning(name, variant, summary string, next advice.Advice, evidence ...string) {
	d.AddFinding(finding.Warning, name, summary, next, evidence...)
	d.Findings[len(d.Findings)-1].Variant = variant
}

// Command returns the command that runs an action on the store.
func (d *Deployment) Command(action advice.Action) advice.Command {
	return action.On(d.Site.Request.Cluster, d.StoreID)
}

func (d *Deployment) HasUserUnits() bool {
	return d.Site.Inventory.Global.SystemdMode == topology.UserUnits
}

// Connect logs in with the rights that managing the unit takes.
func (d *Deployment) Connect(ctx context.Context) (Runner, error) {
	return d.Site.LogIn(ctx, d.SSHAddress, !d.HasUserUnits())
}

// noBusPattern matches what the versions of systemctl say where the systemd of the user does not run.
var noBusPattern = regexp.MustCompile(`Failed to (connect to (user scope )?bus|get D-Bus connection)`)

// AdviseOnLogin returns what to do about a host that could not be asked.
func (d *Deployment) AdviseOnLogin(err error) advice.Advice {
	if d.HasUserUnits() && noBusPattern.MatchString(err.Error()) {
		return advice.Text("the deploy user has no systemd on " + d.SSHAddress + "; run there, as that user: " +
			"loginctl enable-linger")
	}

	if errors.Is(err, ownership.ErrDiskHung) {
		return advice.Text("check the disk, on " + d.Instance.ManageHost + ": dmesg | tail")
	}

	return advice.FromError(err, advice.Text("name a key with -i FILE, or repair the login, and run the command again"))
}

// IsWithin reports whether a path is a directory or lies below it.
func IsWithin(p, dir string) bool {
	return strings.HasPrefix(path.Clean(p)+"/", strings.TrimSuffix(dir, "/")+"/")
}

// SaveHostRecord records what became of the host.
func (d *Deployment) SaveHostRecord(ctx context.Context, h state.RemovedHost) error {
	h.ID, h.Address, h.Node, h.Addresses = d.StoreID, d.Address, d.Instance.ID, d.Instance.Addresses()
	h.Actor, h.Since = d.Site.Actor, d.Site.Now().UTC()

	if !h.Clean {
		h.Instance = d.Instance
	}

	return h.Write(ctx, d.Site.State)
}

// CheckAddressFree is an error if another store has the address of this one, or the address that is started
// from its directory: the data of that store would be in the same directories.
func (d *Deployment) CheckAddressFree(stores cluster.Stores, started string) error {
	for _, s := range stores {
		there := topology.SameAddress(s.Address, d.Address) ||
			started != "" && topology.SameAddress(s.Address, started)

		if there && !s.Gone() && s.ID != d.StoreID {
			return fmt.Errorf("%s stays as it is: %s is there by now", d.Address, s)
		}
	}

	return nil
}
