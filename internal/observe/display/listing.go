package display

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/loss"
	"ebb/internal/analysis/pdhealth"
	"ebb/internal/analysis/placement"
	"ebb/internal/engine/job"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/progress"
	"ebb/internal/observe/jobview"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Listing describes all nodes of a cluster. It is printed by ebb display.
type Listing struct {
	SchemaVersion int         `json:"schema_version"`
	Type          string      `json:"type"` // "display"
	Cluster       cluster.Ref `json:"cluster,omitzero"`
	// TopologyVersion is the version of TiDB in tiup's metadata.
	TopologyVersion string `json:"topology_version,omitempty"`
	PDVersion       string `json:"pd_version,omitempty"`
	PDLeader        string `json:"pd_leader,omitempty"`
	// ReadAt is nil if PD could not be read.
	ReadAt *time.Time `json:"read_at"`
	Nodes  []Node     `json:"nodes"`

	// Zones summarizes the live stores by zone, including the forecast for running scale-ins.
	Zones []placement.Zone `json:"zones,omitempty"`
	// HasForecast is set if Zones includes a forecast.
	HasForecast bool `json:"-"`
	// Notes describe problems, scale-in progress, and differences between the topology and PD.
	Notes []advice.Advice `json:"notes"`

	// Replicas counts the Regions that lack live replicas. It is omitted if no store has failed.
	Replicas *loss.Replicas `json:"replicas,omitempty"`
	// Rebuilds lists the unfinished rebuilds.
	Rebuilds []advice.RebuildStatus `json:"rebuilds,omitempty"`
	// Headline summarizes the running scale-ins, if there are any.
	Headline string `json:"headline,omitempty"`
	// Jobs lists the unfinished jobs, oldest first. It is omitted if they could not be read.
	Jobs []jobview.JobView `json:"jobs,omitzero"`
	// Limits reports whether the store limits that ebb has lowered are in force.
	Limits []limits.Status `json:"limits,omitempty"`
}

// Node is a component in the topology, a store in PD, or both.
type Node struct {
	ID        string   `json:"id"`
	Role      string   `json:"role"`
	Host      string   `json:"host"`
	Ports     []int    `json:"ports,omitempty"`
	OSArch    string   `json:"os_arch,omitempty"`
	Status    string   `json:"status"`
	DataDirs  []string `json:"data_dirs,omitempty"`
	DeployDir string   `json:"deploy_dir,omitempty"`
	Offline   bool     `json:"offline,omitempty"`

	// InTopology and InPD report where the node is listed. For a store, they differ only if the topology and
	// PD have drifted apart.
	InTopology bool `json:"in_topology"`
	InPD       bool `json:"in_pd"`

	// Store is omitted for other components, and if PD has no record of the store.
	Store *StoreInfo `json:"store,omitempty"`

	// Candidates has the IDs of the stores at the node's address, if PD has more than one.
	Candidates []cluster.StoreID `json:"candidates,omitempty"`
}

// StoreInfo is PD's record of the store of a node.
type StoreInfo struct {
	ID             cluster.StoreID `json:"store_id"`
	Address        string          `json:"address"`
	State          string          `json:"state"`
	NodeState      string          `json:"node_state,omitempty"`
	Leaders        int             `json:"leaders"`
	Regions        int             `json:"regions"`
	RegionSizeMiB  int64           `json:"region_size_mib"`
	CapacityBytes  uint64          `json:"capacity_bytes"`
	AvailableBytes uint64          `json:"available_bytes"`
	DiskUsed       float64         `json:"disk_used,omitempty"` // 0 to 1
	Version        string          `json:"version,omitempty"`
	Labels         []cluster.Label `json:"labels,omitempty"`
	Zone           string          `json:"zone,omitempty"` // derived from the location labels
	HeartbeatAge   *time.Duration  `json:"heartbeat_age_ns"`

	// Live is false if the store is Tombstone or has sent no heartbeat for 20 s. State does not show this
	// for a store that is being scaled in.
	Live     bool                `json:"live"`
	Progress *Progress           `json:"progress,omitempty"`
	Limit    *cluster.StoreLimit `json:"limit,omitempty"`
}

// Progress is the progress of a store that is being scaled in.
type Progress struct {
	// Fraction is the share of the data that has moved, from 0 to 1. It is null if the initial count is unknown or
	// nothing has moved.
	Fraction         *float64       `json:"fraction"`
	RegionsPerSecond *float64       `json:"regions_per_second"`
	TimeLeft         *time.Duration `json:"time_left_ns"`
}

// NewListing builds the listing. Nodes are sorted by role, host and port, as in tiup. Stores that are not in
// the topology come last. Headline is left to the caller.
func NewListing(inv *Inventory) *Listing {
	r := &Listing{
		SchemaVersion: cluster.SchemaVersion,
		Type:          "display",
		Cluster:       cluster.Ref{Name: inv.Cluster},
		Nodes:         lists.Map(slices.Concat(inv.Match.Replaced, inv.Match.Nodes), inv.newNode),
		Jobs:          slices.Clone(inv.Jobs),
		Replicas:      inv.Replicas,
		Rebuilds:      inv.Works.Rebuilds(inv.ClusterArgs),
	}

	if t := inv.Topology; t != nil {
		r.TopologyVersion = t.Version

		for _, in := range t.Instances {
			if !in.Role.IsStore() {
				r.Nodes = append(r.Nodes, inv.newNode(topology.Node{Instance: &in}))
			}
		}
	}

	slices.SortStableFunc(r.Nodes, func(a, b Node) int {
		return cmp.Or(
			cmp.Compare(a.Role, b.Role),
			cmp.Compare(a.Host, b.Host),
			slices.Compare(a.Ports, b.Ports))
	})

	r.Nodes = append(r.Nodes, lists.Map(inv.Match.PDOnly, inv.newNode)...)

	snap := inv.Snapshot
	if snap == nil {
		return r
	}

	r.PDVersion = snap.PDVersion
	r.ReadAt = &snap.ReadAt

	if snap.Members != nil {
		r.Cluster.ID = snap.Members.ClusterID
		r.PDLeader = snap.Members.Leader.Name
	}

	r.Zones = placement.Zones(snap)
	r.Notes = inv.describeConditions()

	if w := inv.Leaving; !w.Done() {
		r.Notes = append(r.Notes, inv.describeProgress())

		if w.Report != nil && w.Report.Forecast != nil {
			r.Zones = w.Report.Forecast.Zones
			r.HasForecast = true
		}
	}

	r.Notes = append(r.Notes, inv.describeDrift()...)

	return r
}

// newNode merges the topology's and PD's view of a node, and derives its status.
func (inv *Inventory) newNode(node topology.Node) Node {
	in, s := node.Instance, node.Store
	n := Node{
		ID:     node.Name(),
		Status: "N/A",
		InPD:   s != nil,
	}

	if in != nil {
		n.InTopology = true
		n.Role = string(in.Role)
		n.Host = in.Host
		n.Ports = in.Ports
		n.OSArch = strings.Trim(in.OS+"/"+in.Arch, "/")
		n.DataDirs = in.DataDirs
		n.DeployDir = in.DeployDir
		n.Offline = in.Offline
	} else if address, port, err := net.SplitHostPort(s.Address); err == nil {
		number, _ := strconv.Atoi(port) // a store address is either valid or empty
		n.Host = address
		n.Ports = []int{number}
	}

	n.Candidates = lists.Map(node.Candidates, func(s cluster.Store) cluster.StoreID { return s.ID })

	switch {
	case s != nil:
		n.Role = cmp.Or(n.Role, string(s.Engine()))
		n.DeployDir = cmp.Or(n.DeployDir, s.DeployPath)
		n.Status = s.StateName
		n.Store = inv.newStoreInfo(s)

		if n.Offline && s.Leaving() {
			n.Status = "Pending Offline"
		}

		if s.Gone() {
			n.Status = string(inv.removalOf(node))
		}

	case node.Ambiguous():
		n.Status = "Ambiguous"

	case in.Role == topology.RolePD:
		n.Status = inv.memberStatus(in)
		n.InPD = n.Status != "N/A"

	case inv.PortOpen[n.ID]:
		n.Status = "Up"

	case !in.Role.IsStore():
		n.Status = "Down"
		if _, isKnown := inv.PortOpen[n.ID]; !isKnown {
			n.Status = "N/A"
		}
	}

	return n
}

// removalOf returns how far the removal of a node's store is.
func (inv *Inventory) removalOf(n topology.Node) job.Removal {
	store := &job.StoreSpec{ID: n.Store.ID, Address: n.Store.Address}
	if n.Instance != nil {
		store.Node = n.Instance.ID
	}

	now := job.Observation{Stores: cluster.IndexStores(inv.Snapshot.Stores), Hosts: inv.Removed, Topology: inv.Topology}

	return now.Removal(store)
}

// memberStatus returns the status of a PD member in tiup's notation: "|L" marks the leader, and "|UI" the
// member that serves the dashboard.
func (inv *Inventory) memberStatus(in *topology.Instance) string {
	if inv.Snapshot == nil || inv.Snapshot.Members == nil {
		return "N/A" // PD could not be read, but the member may still be up
	}

	at := "//" + topology.JoinHostPort(in.Host, in.Port)

	for _, m := range inv.Snapshot.Health {
		serves := func(url string) bool {
			return strings.HasSuffix(strings.TrimSuffix(url, "/"), at)
		}

		if m.Name != in.Name && !slices.ContainsFunc(m.ClientURLs, serves) {
			continue
		}

		status := "Down"

		switch {
		case slices.Contains(inv.Probe.Unwritable, m.Name):
			status = string(pdhealth.ReadOnly)
		case slices.Contains(inv.Probe.TimedOut, m.Name):
			status = string(pdhealth.WriteTimeout)
		case slices.Contains(inv.Probe.Unreachable, m.Name):
			status = "Unreachable"
		case m.Healthy:
			status = "Up"
		}

		if m.Healthy && m.ID == inv.Snapshot.Members.Leader.ID {
			status += "|L"
		}

		if slices.Contains(m.ClientURLs, inv.Snapshot.DashboardURL) {
			status += "|UI"
		}

		return status
	}

	return "N/A"
}

// newStoreInfo converts PD's record of a store, and adds the progress of its scale-in.
func (inv *Inventory) newStoreInfo(s *cluster.Store) *StoreInfo {
	snap := inv.Snapshot
	info := &StoreInfo{
		ID:             s.ID,
		Address:        s.Address,
		State:          s.StateName,
		NodeState:      s.NodeState.String(),
		Leaders:        s.LeaderCount,
		Regions:        s.RegionCount,
		RegionSizeMiB:  s.RegionSizeMiB,
		CapacityBytes:  s.Capacity.Bytes,
		AvailableBytes: s.Available.Bytes,
		Version:        s.Version,
		Labels:         s.Labels,
		Zone:           snap.Zone(s),
		DiskUsed:       s.DiskUsed(0),
		Live:           s.Live(snap.ReadAt),
	}

	if age, ok := s.HeartbeatAge(snap.ReadAt); ok {
		info.HeartbeatAge = &age
	}

	if limit, ok := snap.Limits[s.ID]; ok {
		info.Limit = &limit
	}

	for _, w := range inv.Leaving.Leaving() {
		if w.ID == s.ID {
			info.Progress = &Progress{
				Fraction:         positiveOrNil(progress.MovedShare(&w)),
				RegionsPerSecond: positiveOrNil(w.Movement.PerSecond),
				TimeLeft:         positiveOrNil(w.Movement.TimeLeft),
			}
		}
	}

	return info
}

// positiveOrNil returns nil for a value that has not been measured yet.
func positiveOrNil[T float64 | time.Duration](figure T) *T {
	if figure <= 0 {
		return nil
	}

	return &figure
}

// Filter keeps only the nodes with one of the names and one of the roles, and their jobs. An empty list matches
// every node. A name is any name of a store in match, or the ID or host of another node. Filter returns an
// error for the first name that matches nothing, but still applies the other names.
func (r *Listing) Filter(match *topology.Match, names, roles []string) error {
	var firstErr error

	wanted := slices.Clone(names)

	for _, name := range names {
		nodes, err := match.Select([]string{name})
		for _, n := range nodes {
			wanted = append(wanted, n.Name())
		}

		hasName := func(n Node) bool { return n.ID == name || n.Host == name }
		if firstErr == nil && !slices.ContainsFunc(r.Nodes, hasName) {
			firstErr = err
		}
	}

	r.Nodes = slices.DeleteFunc(r.Nodes, func(n Node) bool {
		return len(roles) > 0 && !slices.Contains(roles, n.Role) ||
			len(wanted) > 0 && !slices.Contains(wanted, n.ID) && !slices.Contains(wanted, n.Host)
	})

	if len(names)+len(roles) > 0 {
		r.Jobs = slices.DeleteFunc(r.Jobs, func(j jobview.JobView) bool { return !slices.ContainsFunc(j.Stores, r.hasStore) })
	}

	return firstErr
}

// OmitRemoved drops the nodes that ebb has removed and that need no action. One of the notes names them.
func (r *Listing) OmitRemoved() {
	r.Nodes = slices.DeleteFunc(r.Nodes, func(n Node) bool { return n.Status == string(job.RemovalDone) && n.Store.Regions == 0 })
}

// hasStore reports whether the report lists the node of a store of a job.
func (r *Listing) hasStore(s jobview.StoreView) bool {
	return slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.ID == s.Node || n.Store != nil && n.Store.ID == s.ID })
}
