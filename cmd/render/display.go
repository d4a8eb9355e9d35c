package render

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/diagnose"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/placement"
	"ebb/internal/progress"
	"ebb/internal/ui"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Inventory is the raw data from which a Report is built.
type Inventory struct {
	Cluster string
	// Flags are the arguments that select the cluster in suggested commands.
	Flags string
	// Topology is nil if the cluster was named only by its PD endpoints.
	Topology *topology.Topology
	// Snapshot is nil when PD could not be read.
	Snapshot *cluster.Snapshot
	Match    topology.Match
	// PortOpen records by node ID whether a component accepts connections. Stores and PD members are not
	// probed.
	PortOpen map[string]bool
	// Leaving has the stores that are being scaled in. It is nil only if Snapshot is.
	Leaving *progress.Watch
	// EarlyTombstones has the Tombstone stores that still have Regions.
	EarlyTombstones map[cluster.StoreID]cluster.EarlyTombstone
	// Uncleaned has an entry for each removed store. It is true if the host still has to be cleaned.
	Uncleaned map[cluster.StoreID]bool
	// Hosts has the state of the process of each store that sends no heartbeats.
	Hosts map[cluster.StoreID]diagnose.Process
}

// Report describes all nodes of a cluster. It is printed by ebb display.
type Display struct {
	SchemaVersion int            `json:"schema_version"`
	Type          string         `json:"type"` // "display"
	Cluster       DisplayCluster `json:"cluster"`
	Nodes         []DisplayNode  `json:"nodes"`

	// Zones summarizes the live stores by zone, including the forecast for running scale-ins.
	Zones    []placement.Zone `json:"zones,omitempty"`
	forecast bool
	// Notes describe problems, scale-in progress, and differences between the topology and PD.
	Notes []string `json:"notes"`

	// Headline summarizes the running scale-ins, if there are any.
	Headline string `json:"headline,omitempty"`
}

// Cluster identifies the cluster of a Report.
type DisplayCluster struct {
	Name      string     `json:"name,omitempty"`
	ID        uint64     `json:"id,omitempty"`
	Version   string     `json:"version,omitempty"`
	PDVersion string     `json:"pd_version,omitempty"`
	PDLeader  string     `json:"pd_leader,omitempty"`
	ReadAt    *time.Time `json:"read_at"`
}

// Node is a component in the topology, a store in PD, or both.
type DisplayNode struct {
	ID        string   `json:"id"`
	Role      string   `json:"role"`
	Host      string   `json:"host"`
	Ports     []int    `json:"ports,omitempty"`
	OSArch    string   `json:"os_arch,omitempty"`
	Status    string   `json:"status"`
	DataDirs  []string `json:"data_dirs,omitempty"`
	DeployDir string   `json:"deploy_dir,omitempty"`
	Offline   bool     `json:"offline,omitempty"`

	// InTopology and InPD tell where the node is listed. For a store, they differ only if the topology and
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
	ID             cluster.StoreID `json:"id"`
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
	HeartbeatAge   *float64        `json:"heartbeat_age_seconds"`

	// Live is false if the store is Tombstone or has sent no heartbeat for 20 s. State does not show this
	// for a store that is being scaled in.
	Live    bool                `json:"live"`
	Leaving *LeavingInfo        `json:"leaving,omitempty"`
	Limit   *cluster.StoreLimit `json:"limit,omitempty"`
}

// LeavingInfo is the progress of a store that is being scaled in.
type LeavingInfo struct {
	// Fraction is the share of Regions moved, from 0 to 1. It is null if the initial count is unknown or
	// nothing has moved.
	Fraction         *float64 `json:"fraction"`
	RegionsPerSecond *float64 `json:"regions_per_second"`
	ETASeconds       *float64 `json:"eta_seconds"`
}

// NewReport builds the report. Nodes are sorted by role, host and port, as in tiup. Stores that are not in
// the topology come last.
func NewDisplay(inv *Inventory) *Display {
	d := &Display{
		SchemaVersion: cluster.SchemaVersion,
		Type:          "display",
		Cluster:       DisplayCluster{Name: inv.Cluster},
		Nodes:         lists.Map(inv.Match.Nodes, inv.newNode),
	}

	if t := inv.Topology; t != nil {
		d.Cluster.Version = t.Version

		for _, in := range t.Instances {
			if !in.Role.IsStore() {
				d.Nodes = append(d.Nodes, inv.newNode(topology.Node{Instance: &in}))
			}
		}
	}

	slices.SortStableFunc(d.Nodes, func(a, b DisplayNode) int {
		return cmp.Or(
			cmp.Compare(a.Role, b.Role),
			cmp.Compare(a.Host, b.Host),
			slices.Compare(a.Ports, b.Ports))
	})

	d.Nodes = append(d.Nodes, lists.Map(inv.Match.PDOnly, inv.newNode)...)

	snap := inv.Snapshot
	if snap == nil {
		return d
	}

	d.Cluster.PDVersion = snap.PDVersion
	d.Cluster.ReadAt = &snap.ReadAt

	if snap.Members != nil {
		d.Cluster.ID = snap.Members.ClusterID
		d.Cluster.PDLeader = snap.Members.Leader.Name
	}

	d.Zones = placement.Zones(snap)
	d.Notes = inv.describeConditions()

	if w := inv.Leaving; !w.Done() {
		d.Headline = Headline(w)
		d.Notes = append(d.Notes, inv.describeProgress())

		if w.Report != nil && w.Report.Outlook != nil {
			d.Zones = w.Report.Outlook.Zones
			d.forecast = true
		}
	}

	d.Notes = append(d.Notes, inv.describeDrift()...)

	return d
}

// newNode merges the topology's and PD's view of a node, and derives its status.
func (inv *Inventory) newNode(node topology.Node) DisplayNode {
	in, s := node.Instance, node.Store
	n := DisplayNode{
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

	for _, candidate := range node.Candidates {
		n.Candidates = append(n.Candidates, candidate.ID)
	}

	switch {
	case s != nil:
		n.Role = cmp.Or(n.Role, string(s.Engine()))
		n.DeployDir = cmp.Or(n.DeployDir, s.DeployPath)
		n.Status = s.StateName
		n.Store = inv.newStoreInfo(s)

		if n.Offline && s.Leaving() {
			n.Status = "Pending Offline"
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
	}

	return n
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
		info.HeartbeatAge = new(age.Seconds())
	}

	if limit, ok := snap.Limits[s.ID]; ok {
		info.Limit = &limit
	}

	for _, w := range inv.Leaving.Leaving() {
		if w.ID == s.ID {
			info.Leaving = &LeavingInfo{
				Fraction:         positiveOrNil(doneShare(&w)),
				RegionsPerSecond: positiveOrNil(w.Movement.PerSecond),
				ETASeconds:       positiveOrNil(w.Movement.TimeLeft.Seconds()),
			}
		}
	}

	return info
}

// positiveOrNil returns nil for a value that has not been measured yet.
func positiveOrNil(figure float64) *float64 {
	if figure <= 0 {
		return nil
	}

	return &figure
}

// Display prints the table of nodes. If the terminal is too short, it replaces the nodes that are Up with
// a summary by zone. During a scale-in it also prints the zone forecast, if there is room.
func (d *Display) Write(o *ui.Output) {
	const spareRows = 8 // rows needed around the table and the notes

	if !o.IsTerminal() {
		o.Table(lists.Map(d.Nodes, nodeRow))
		return
	}

	if c := d.Cluster; c.ReadAt != nil {
		name := cmp.Or(c.Name, fmt.Sprint("cluster ", c.ID))
		clock := c.ReadAt.UTC().Format("15:04:05 UTC")

		o.Hang("", name+"  PD "+c.PDVersion+", "+clock)
		o.Blank()
	}

	zones := zoneLines(d.Zones, d.forecast, o.Width())
	room := o.Height() - len(d.Notes) - spareRows

	if len(d.Nodes) > room && !o.Wide() {
		d.writeSummary(o, room-len(zones))
		o.Paragraph(zones)

		return
	}

	o.Table(lists.Map(d.Nodes, nodeRow))

	if d.forecast && (len(d.Nodes)+len(zones) <= room || o.Wide()) {
		o.Paragraph(zones)
	}
}

// printNodeSummary lists the nodes that are not Up, and counts the rest. If the list needs more than room
// rows, live Offline stores and Tombstone stores are also only counted.
func (d *Display) writeSummary(o *ui.Output, room int) {
	const leastRoom = 4

	up := func(n DisplayNode) bool {
		return strings.HasPrefix(n.Status, "Up")
	}

	crowded := len(lists.Without(d.Nodes, up)) > max(room, leastRoom)

	calm := func(n DisplayNode) bool {
		s := cmp.Or(n.Store, new(StoreInfo))
		return up(n) || crowded && (s.Live || s.State == cluster.StateTombstone)
	}

	o.Table(lists.Map(lists.Without(d.Nodes, calm), nodeRow))

	status := func(n DisplayNode) string {
		word, _, _ := strings.Cut(n.Status, "|")
		return word
	}

	for _, nodes := range lists.Groups(lists.Where(d.Nodes, calm), status) {
		first := "and"
		if len(nodes) == len(d.Nodes) {
			first = "All"
		}

		are := humanize.Agree(len(nodes), "node", "is", "are")
		o.Printf("%s %s %s (--wide lists them)\n", first, are, ui.Clean(status(nodes[0])))
	}
}

// nodeRow defines the columns of ebb display: tiup's columns, with PD's statistics after the status.
func nodeRow(n DisplayNode) []ui.Cell {
	s := cmp.Or(n.Store, new(StoreInfo))
	status := ui.Text("Status", 0, n.Status).In(statusStyle(n.Status))
	heartbeat := ui.Figure("Heartbeat", 4, "none yet")

	if s.HeartbeatAge != nil {
		heartbeat.Text = humanize.Age(time.Duration(*s.HeartbeatAge) * time.Second)
	}

	switch {
	case s.State == cluster.StateTombstone && s.HeartbeatAge == nil:
		heartbeat.Text = "-"

	case s.Live || s.State == cluster.StateTombstone:

	case s.State == cluster.StateOffline: // PD reports Offline even if the store is dead
		status.Text += " (no heartbeat)"
		status = status.In(ui.Red)
		heartbeat = heartbeat.In(ui.Red)

	case s.HeartbeatAge != nil:
		heartbeat = heartbeat.In(ui.Red)
	}

	var labels []string
	for _, l := range s.Labels {
		labels = append(labels, l.Key+"="+l.Value)
	}

	slices.Sort(labels)

	ofStore := []ui.Cell{
		ui.Figure("Store", 0, s.ID.String()),
		ui.Figure("Leaders", 6, humanize.Count(s.Leaders)),
		ui.Figure("Regions", 2, humanize.Count(s.Regions)),
		ui.Figure("Size", 5, humanize.FormatMiB(s.RegionSizeMiB)),
		ui.Figure("Disk", 1, formatDiskUsage(s.DiskUsed)),
		heartbeat,
		ui.Text("Zone", 1, s.Zone).Optional(),
		ui.Text("Labels", ui.Wide, strings.Join(labels, ",")),
	}

	if n.Store == nil {
		for i := range ofStore {
			ofStore[i].Text = "-"
		}
	}

	ports := lists.Map(n.Ports, strconv.Itoa)

	return slices.Concat([]ui.Cell{
		ui.Text("ID", 0, n.ID),
		ui.Text("Role", 3, n.Role),
		ui.Text("Host", ui.Wide, n.Host),
		ui.Text("Ports", ui.Wide, strings.Join(ports, "/")),
		ui.Text("OS/Arch", ui.Wide, n.OSArch),
		status,
	}, ofStore, []ui.Cell{
		ui.Text("Data Dir", ui.Wide, strings.Join(n.DataDirs, ",")),
		ui.Text("Deploy Dir", ui.Wide, n.DeployDir),
	})
}
