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
	// PortOpen says for components that are no stores whether their port accepts
	// connections.
	PortOpen map[string]bool
	// Leaving has the stores that are being scaled in. It is nil only if Snapshot is.
	Leaving *progress.Watch
	// EarlyTombstones has the regions that are still on stores that are Tombstone.
	EarlyTombstones map[cluster.StoreID]cluster.EarlyTombstone
	// Uncleaned says of removed stores whether ebb prune has left their hosts for later.
	Uncleaned map[cluster.StoreID]bool
	// Hosts say why stores send no heartbeats.
	Hosts map[cluster.StoreID]diagnose.Process
}

// Display is the JSON document of display, and what its table is made of.
type Display struct {
	SchemaVersion int            `json:"schema_version"`
	Type          string         `json:"type"` // "display"
	Cluster       DisplayCluster `json:"cluster"`
	Nodes         []DisplayNode  `json:"nodes"`

	// Zones sum up the live stores; with what follows from the scale-ins that run, if forecast is set.
	Zones    []placement.Zone `json:"zones,omitempty"`
	forecast bool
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

// DisplayNode is one line of display.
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
	HeartbeatAge   *float64        `json:"heartbeat_age_seconds"`

	// Live is false for a store that cannot be counted on: no heartbeat for 20 s, or
	// Tombstone. PD's own state does not tell for a store that is being scaled in.
	Live    bool                `json:"live"`
	Leaving *LeavingInfo        `json:"leaving,omitempty"`
	Limit   *cluster.StoreLimit `json:"limit,omitempty"`
}

// LeavingInfo is how far a leaving store has come.
type LeavingInfo struct {
	// Fraction is 0..1, absent while its beginning is not known.
	Fraction         *float64 `json:"fraction"`
	RegionsPerSecond *float64 `json:"regions_per_second"`
	ETASeconds       *float64 `json:"eta_seconds"`
}

// NewDisplay makes the document. Its nodes are sorted by role, host and port, as tiup sorts them;
// what only PD knows stands last.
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

// newNode joins what the topology and PD say of a node, and finds its status.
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
		number, _ := strconv.Atoi(port) // the address of a store is valid or empty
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

// memberStatus is tiup's word for a PD: "Up|L" leads, "|UI" serves the dashboard.
func (inv *Inventory) memberStatus(in *topology.Instance) string {
	if inv.Snapshot == nil || inv.Snapshot.Members == nil {
		return "N/A" // PD was not heard, which does not make it dead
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

// newStoreInfo returns what PD says of a store, and how far its scale-in has come.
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

// positiveOrNil is nil for a figure that is not known yet.
func positiveOrNil(figure float64) *float64 {
	if figure <= 0 {
		return nil
	}

	return &figure
}

// Write prints the table. Where a terminal has no room for all nodes, the zones stand in for those
// that are Up. While a scale-in changes the zones, they are also shown if there is room.
func (d *Display) Write(o *ui.Output) {
	const spareRows = 8 // around the table and the notes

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

// writeSummary counts the nodes that are Up, and lists the others. If these need more than room, it
// also counts the stores that leave or have left without trouble.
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

// nodeRow has the columns of display: tiup's, with PD's figures after the status.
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

	case s.State == cluster.StateOffline: // PD says so of a dead one, too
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
