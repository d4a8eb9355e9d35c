package render

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/analysis/placement"
	"ebb/internal/cli/ui"
	"ebb/internal/observe/display"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// NewListing returns the document of ebb display: the inventory's listing, with a headline if stores
// are being scaled in.
func NewListing(inv *display.Inventory) *display.Listing {
	listing := display.NewListing(inv)
	if inv.Snapshot != nil && !inv.Leaving.Done() {
		listing.Headline = Headline(inv.Leaving)
	}

	return listing
}

// Display prints the table of nodes. If the terminal is too short, it replaces the nodes that are Up with
// a summary by zone. During a scale-in, or if stores have weights, it also prints the zones if there is room.
func Display(o *ui.Output, d *display.Listing) {
	const spareRows = 8 // rows needed around the table and the notes

	if !o.IsTerminal() {
		o.Table(lists.Map(d.Nodes, nodeRow))
		return
	}

	if c := d.Cluster; d.ReadAt != nil {
		name := cmp.Or(c.Name, fmt.Sprint("cluster ", c.ID))
		clock := d.ReadAt.UTC().Format("15:04:05 UTC")

		o.Hang("", name+"  PD "+d.PDVersion+", "+clock)
		o.Blank()
	}

	zones := zoneLines(d.Zones, d.HasForecast, o.Width())
	room := o.Height() - len(d.Replicas.Describe()) - len(d.Rebuilds) - len(d.Notes) - countJobLines(d.Jobs) - spareRows

	if len(d.Nodes) > room && !o.IsWide() {
		printNodeSummary(o, d, room-len(zones))
		o.Paragraph(zones)

		return
	}

	o.Table(lists.Map(d.Nodes, nodeRow))

	hasWeights := slices.ContainsFunc(d.Zones, func(z placement.Zone) bool { return z.Weight != nil })
	if (d.HasForecast || hasWeights) && (len(d.Nodes)+len(zones) <= room || o.IsWide()) {
		o.Paragraph(zones)
	}
}

// printNodeSummary lists the nodes that are not Up, and counts the rest. If the list needs more than room
// rows, live Offline stores and Tombstone stores are also only counted.
func printNodeSummary(o *ui.Output, d *display.Listing, room int) {
	const leastRoom = 4

	up := func(n display.Node) bool {
		return strings.HasPrefix(n.Status, "Up")
	}

	crowded := len(lists.Without(d.Nodes, up)) > max(room, leastRoom)

	calm := func(n display.Node) bool {
		s := cmp.Or(n.Store, new(display.StoreInfo))
		return up(n) || crowded && (s.Live || s.State == cluster.StateTombstone)
	}

	o.Table(lists.Map(lists.Without(d.Nodes, calm), nodeRow))

	status := func(n display.Node) string {
		word, _, _ := strings.Cut(n.Status, "|")
		return word
	}

	for _, nodes := range lists.Groups(lists.Where(d.Nodes, calm), status) {
		first := "and"
		if len(nodes) == len(d.Nodes) {
			first = "All"
		}

		are := humanize.PluralWithVerb(len(nodes), "node", "is", "are")
		o.Printf("%s %s %s (--wide lists them)\n", first, are, ui.Clean(status(nodes[0])))
	}
}

// nodeRow defines the columns of ebb display: tiup's columns, with PD's statistics after the status.
func nodeRow(n display.Node) []ui.Cell {
	s := cmp.Or(n.Store, new(display.StoreInfo))
	status := ui.Text("Status", 0, n.Status).WithStyle(statusStyle(n.Status))
	heartbeat := ui.Number("Heartbeat", 4, "none yet")

	if s.HeartbeatAge != nil {
		heartbeat.Text = humanize.Age(s.HeartbeatAge.Truncate(time.Second))
	}

	switch {
	case s.State == cluster.StateTombstone && s.HeartbeatAge == nil:
		heartbeat.Text = "-"

	case s.Live || s.State == cluster.StateTombstone:

	case s.State == cluster.StateOffline: // PD reports Offline even if the store is dead
		status.Text += " (no heartbeat)"
		status = status.WithStyle(ui.Red)
		heartbeat = heartbeat.WithStyle(ui.Red)

	case s.HeartbeatAge != nil:
		heartbeat = heartbeat.WithStyle(ui.Red)
	}

	labels := lists.Map(s.Labels, func(l cluster.Label) string { return l.Key + "=" + l.Value })
	slices.Sort(labels)

	ofStore := []ui.Cell{
		ui.Number("Store", 0, s.ID.String()),
		ui.Number("Leaders", 6, humanize.Count(s.Leaders)),
		ui.Number("Regions", 2, humanize.Count(s.Regions)),
		ui.Number("Size", 5, humanize.FormatMiB(s.RegionSizeMiB)),
		ui.Number("Disk", 1, formatDiskUsage(s.DiskUsed)),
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
