package render

import (
	"fmt"
	"strings"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/ui"
	"ebb/operators"
)

// Orphans is the JSON document of ebb orphans, and what its text is made of.
type Orphans struct {
	SchemaVersion int       `json:"schema_version"`
	Type          string    `json:"type"`
	ClusterID     uint64    `json:"cluster_id"`
	PDVersion     string    `json:"pd_version"`
	ReadAt        time.Time `json:"read_at"`
	// Regions is the number of all Regions.
	Regions int                   `json:"regions"`
	Stores  []operators.GoneStore `json:"stores"`
	Summary operators.Summary     `json:"summary"`
	Orphans []operators.Orphan    `json:"orphans"`
	// Cluster names the cluster on a command line.
	Cluster string `json:"-"`
}

var orphanStyles = map[operators.Verdict]ui.Style{
	operators.Safe:   ui.Green,
	operators.Wait:   ui.Green,
	operators.Hold:   ui.Yellow,
	operators.Refuse: ui.Red,
}

// Write prints the answer and then a line for each reason.
func (l *Orphans) Write(o *ui.Output) error {
	p := &printer{o: o}

	if len(l.Orphans) == 0 {
		p.hang("",
			o.Paint(ui.Green,
				fmt.Sprintf("No orphan peers: none of %s has a peer on a removed store.",
					ui.Counted(l.Regions, "Region"))))

		return p.err
	}

	var ids []cluster.StoreID
	for i := range l.Stores {
		ids = append(ids, l.Stores[i].ID)
	}

	p.hang("", o.Paint(ui.Bold, fmt.Sprintf("%s on %s: %s safe to remove",
		ui.Counted(len(l.Orphans), "orphan peer"), cluster.StoresText(ids), ui.Count(int64(l.Summary.Safe)))))

	p.reasons(l.Orphans, l.Cluster)

	return p.err
}

// OrphanPlan prints which orphans will be removed, and which stay.
func OrphanPlan(o *ui.Output, judge *operators.Judge, removed, kept []operators.Orphan, flags string) error {
	p := &printer{o: o}

	if len(removed) > 0 {
		p.hang("",
			o.Paint(ui.Bold,
				fmt.Sprintf("Remove %s from cluster %d", ui.Counted(len(removed), "orphan peer"),
					judge.Snapshot.Members.ClusterID)))

		p.reasons(removed, flags)
		p.printf("\n")

		after := "PD adds a new replica where a rule asks for one and a store can take it."
		if why := judge.Stopped(); why != "" {
			after = "PD adds no new replicas: " + why + "."
		}

		p.hang("", "This cannot be undone. "+after)

		var unlocated []cluster.StoreID
		for i := range judge.Gone {
			if judge.Gone[i].Address == "" {
				unlocated = append(unlocated, judge.Gone[i].ID)
			}
		}

		if len(unlocated) > 0 {
			p.hang("note: ", "ebb has no address of "+cluster.StoresInWords(unlocated)+
				" and cannot tell whether a process still runs. The majority is counted without "+
				cluster.Word(len(unlocated), "this store", "these stores"))
		}

		p.printf("\n")
	}

	if len(kept) > 0 {
		p.hang("", o.Paint(ui.Bold, ui.Counted(len(kept), "peer")+" not removed"))
		p.reasons(kept, flags)
	}

	return p.err
}

// InCluster names the cluster in an advice about orphans.
func InCluster(advice, flags string) string {
	return strings.Replace(advice, "ebb orphans apply", strings.TrimSpace("ebb orphans apply "+flags), 1)
}

// reasons has a line for each reason, with some of the Regions and what to do.
func (p *printer) reasons(orphans []operators.Orphan, flags string) {
	for _, r := range operators.Summarize(orphans).Reasons {
		p.printf("\n")
		verdict := p.o.Paint(orphanStyles[r.Verdict], fmt.Sprintf("%-6s", strings.ToUpper(string(r.Verdict))))

		p.hang("  "+verdict+"  ",
			fmt.Sprintf("%s: %s (Region %s)", ui.Counted(r.Count, "peer"), r.Reason.Text(), r.RegionCount))

		if next := r.Reason.Instead(); next != "" {
			p.hang("          "+p.o.Paint(ui.Cyan, "do")+"  ", InCluster(next, flags))
		}
	}
}
