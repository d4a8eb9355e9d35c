package render

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/placement"
	"ebb/internal/ui"
	"ebb/topology"
)

// Inventory is what was read for display.
type Inventory struct {
	Cluster string
	// Flags name the cluster in commands.
	Flags string
	// Topology is nil when only PD was asked.
	Topology *topology.Topology
	// Snapshot is nil when PD could not be read.
	Snapshot *cluster.Snapshot
	Match    topology.Match
	// Answers says for components that are no stores whether their port accepts
	// connections.
	Answers map[string]bool
	// Leaving has the stores that are being scaled in; nil when PD could not be read.
	Leaving *decommission.Watch
	// EarlyTombstones has the regions that are still on stores that are Tombstone.
	EarlyTombstones map[cluster.StoreID]cluster.EarlyTombstone
	// Uncleaned says of removed stores whether ebb prune has left their hosts for later.
	Uncleaned map[cluster.StoreID]bool
	// Hosts say why stores send no heartbeats.
	Hosts map[cluster.StoreID]diagnose.Host
}

// Display is the JSON document of display, and what its table is made of.
type Display struct {
	SchemaVersion int            `json:"schema_version"`
	Type          string         `json:"type"` // "display"
	Cluster       DisplayCluster `json:"cluster"`
	Nodes         []Node         `json:"nodes"`
	// Zones sum up the live stores; with what follows from the scale-ins that run, if Forecast is set.
	Zones    []placement.Zone `json:"zones,omitempty"`
	Forecast bool             `json:"-"`
	// Notes are what the nodes together call for, one sentence each.
	Notes []string `json:"notes"`
	// Headline says what moves while stores are being scaled in.
	Headline string `json:"headline,omitempty"`
}

// DisplayCluster is the head of display.
type DisplayCluster struct {
	Name      string     `json:"name,omitempty"`
	ID        uint64     `json:"id,omitempty"`
	Version   string     `json:"version,omitempty"`
	PDVersion string     `json:"pd_version,omitempty"`
	PDLeader  string     `json:"pd_leader,omitempty"`
	ReadAt    *time.Time `json:"read_at"`
}

// Node is one line of display.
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
	// InTopology and InPD are both true but where the two drift apart.
	InTopology bool `json:"in_topology"`
	InPD       bool `json:"in_pd"`
	// Store is nil for components that are no stores, and where PD has no record.
	Store *StoreInfo `json:"store,omitempty"`
	// Candidates are the ids of all stores that PD has at its address, when there are several.
	Candidates []cluster.StoreID `json:"candidates,omitempty"`
}

// StoreInfo is what PD says of the store of a node.
type StoreInfo struct {
	ID             cluster.StoreID `json:"id"`
	Address        string          `json:"address"`
	InvalidAddress string          `json:"invalid_address,omitempty"`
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
	Zone           string          `json:"zone,omitempty"` // by the location labels
	LastHeartbeat  *time.Time      `json:"last_heartbeat"`
	HeartbeatAge   *float64        `json:"heartbeat_age_seconds"`
	// Live is false for a store that cannot be counted on: no heartbeat for 20 s, or
	// Tombstone. PD's own state does not tell for a store that is being scaled in.
	Live      bool                `json:"live"`
	Leaving   *LeavingInfo        `json:"leaving,omitempty"`
	FormerIDs []cluster.StoreID   `json:"former_ids,omitempty"`
	Limit     *cluster.StoreLimit `json:"limit,omitempty"`
}

// LeavingInfo is how far a leaving store has come.
type LeavingInfo struct {
	// Fraction is 0..1, absent while its beginning is not known.
	Fraction         *float64 `json:"fraction"`
	RegionsPerSecond *float64 `json:"regions_per_second"`
	ETASeconds       *float64 `json:"eta_seconds"`
	// AtLeast is set when the time is what the store limits need: nothing was measured yet.
	AtLeast bool `json:"at_least"`
}

// NewDisplay makes the document.
func NewDisplay(inv *Inventory) *Display {
	d := &Display{SchemaVersion: cluster.SchemaVersion, Type: "display", Nodes: inv.nodes(), Notes: inv.notes()}
	d.Cluster.Name = inv.Cluster
	if inv.Topology != nil {
		d.Cluster.Version = inv.Topology.Version
	}

	snap := inv.Snapshot
	if snap == nil {
		return d
	}

	d.Cluster.PDVersion, d.Cluster.ReadAt = snap.PDVersion, &snap.ReadAt
	if snap.Members != nil {
		d.Cluster.ID, d.Cluster.PDLeader = snap.Members.ClusterID, snap.Members.Leader.Name
	}

	d.Zones = placement.Zones(snap)

	if inv.Leaving != nil && !inv.Leaving.Done() {
		d.Headline = Headline(inv.Leaving)
		if r := inv.Leaving.Report; r != nil && r.Outlook != nil {
			d.Zones, d.Forecast = r.Outlook.Zones, true
		}
	}

	return d
}

// nodes are sorted by role, host and port, as tiup sorts them; what only PD knows stands last.
func (inv *Inventory) nodes() (nodes []Node) {
	if inv.Topology != nil {
		for i := range inv.Topology.Instances {
			if in := &inv.Topology.Instances[i]; !in.Role.IsStore() {
				nodes = append(nodes, inv.node(&topology.Node{Instance: in}))
			}
		}
	}

	for i := range inv.Match.Nodes {
		nodes = append(nodes, inv.node(&inv.Match.Nodes[i]))
	}

	slices.SortStableFunc(nodes, func(a, b Node) int {
		return cmp.Or(strings.Compare(a.Role, b.Role), strings.Compare(a.Host, b.Host),
			slices.Compare(a.Ports, b.Ports))
	})

	for i := range inv.Match.PDOnly {
		nodes = append(nodes, inv.node(&inv.Match.PDOnly[i]))
	}

	return nodes
}

func (inv *Inventory) node(node *topology.Node) Node {
	n := Node{ID: node.Name(), Status: "N/A", InPD: node.Store != nil}
	if in := node.Instance; in != nil {
		n.Role, n.Host, n.Ports, n.OSArch = string(in.Role), in.Host, in.Ports, strings.Trim(in.OS+"/"+in.Arch, "/")
		n.DataDirs, n.DeployDir, n.Offline, n.InTopology = in.DataDirs, in.DeployDir, in.Offline, true
	}

	for i := range node.Candidates {
		n.Candidates = append(n.Candidates, node.Candidates[i].ID)
	}

	s := node.Store
	switch {
	case s != nil:
		n.Status, n.Store = s.StateName, inv.store(s)
		if n.Offline && s.StateName == cluster.StateOffline {
			n.Status = "Pending Offline"
		}
	case node.Ambiguous():
		n.Status = "Ambiguous"
	case node.Instance.Role == topology.RolePD:
		n.Status = inv.memberStatus(node.Instance)
		n.InPD = n.Status != "N/A"
	case !node.Instance.Role.IsStore() && inv.Answers[n.ID]:
		n.Status = "Up"
	case !node.Instance.Role.IsStore():
		n.Status = "Down"
	}

	if node.Instance == nil {
		n.Role, n.DeployDir = string(s.Engine()), s.DeployPath
		n.Host, n.Ports = splitAddress(s.Address)
	}

	for i := range node.Former {
		n.Store.FormerIDs = append(n.Store.FormerIDs, node.Former[i].ID)
	}

	return n
}

// memberStatus is tiup's word for a PD: "Up|L" leads, "|UI" serves the dashboard.
func (inv *Inventory) memberStatus(in *topology.Instance) string {
	if inv.Snapshot == nil || inv.Snapshot.Members == nil {
		return "N/A" // PD was not heard, which does not make it dead
	}

	at := "//" + topology.JoinHostPort(in.Host, in.Port)
	for _, m := range inv.Snapshot.Health {
		serves := func(url string) bool { return strings.HasSuffix(strings.TrimSuffix(url, "/"), at) }
		if m.Name != in.Name && !slices.ContainsFunc(m.ClientURLs, serves) {
			continue
		}

		status := "Down"
		if m.Healthy {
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

func splitAddress(address string) (host string, ports []int) {
	i := strings.LastIndexByte(address, ':')
	if i < 0 {
		return address, nil
	}

	if port, err := strconv.Atoi(address[i+1:]); err == nil {
		ports = []int{port}
	}

	return strings.Trim(address[:i], "[]"), ports
}

func (inv *Inventory) store(s *cluster.Store) *StoreInfo {
	info := &StoreInfo{
		ID:             s.ID,
		Address:        s.Address,
		InvalidAddress: s.InvalidAddress,
		State:          s.StateName,
		NodeState:      s.NodeState.String(),
		Leaders:        s.LeaderCount,
		Regions:        s.RegionCount,
		RegionSizeMiB:  s.RegionSizeMiB,
		CapacityBytes:  s.Capacity.Bytes,
		AvailableBytes: s.Available.Bytes,
		Version:        s.Version,
		Labels:         s.Labels,
		Zone:           inv.Snapshot.Zone(s),
		DiskUsed:       s.DiskUsed(0),
		Live:           s.Live(inv.Snapshot.ReadAt),
	}

	if !s.LastHeartbeat.IsZero() {
		info.LastHeartbeat = &s.LastHeartbeat
	}

	if age, ok := s.HeartbeatAge(inv.Snapshot.ReadAt); ok {
		info.HeartbeatAge = new(age.Seconds())
	}

	if limit, ok := inv.Snapshot.Limits[s.ID]; ok {
		info.Limit = &limit
	}

	if inv.Leaving == nil {
		return info
	}

	for i := range inv.Leaving.Stores {
		if w := &inv.Leaving.Stores[i]; w.ID == s.ID && !w.Phase.Final() {
			info.Leaving = leaving(w)
		}
	}

	return info
}

func leaving(w *decommission.StoreWatch) *LeavingInfo {
	info := new(LeavingInfo)
	if done := doneShare(w); done > 0 {
		info.Fraction = &done
	}

	m := w.Movement
	if m.PerSecond > 0 {
		info.RegionsPerSecond = &m.PerSecond
	}

	if m.Left > 0 {
		info.ETASeconds, info.AtLeast = new(m.Left.Seconds()), m.State == diagnose.Begun
	}

	return info
}

// Table lays the nodes out in nodeColumns.
func (d *Display) Table() *ui.Table { return tableOf(nodeColumns, d.Nodes) }
