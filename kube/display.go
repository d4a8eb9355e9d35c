package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/loss"
	"ebb/internal/cli/ui"
	"ebb/internal/text/humanize"
	"ebb/pdclient/cluster"
)

func (k *kube) displayCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "display [CLUSTER]",
		Short: "Show the pod, node, volume and PD state of each store",
		Long: `Show each TiKV and TiFlash store with its pod, node and volume in Kubernetes, and its
state in PD. CLUSTER can be omitted if the namespace has only one cluster.`,
		Example: k.examples("display -n tidb", "display basic -n tidb -o json"),
		Args:    cobra.MaximumNArgs(1),
		RunE:    k.withConnection(k.display),
	}
}

// displayDocument is the JSON output of display.
type displayDocument struct {
	Cluster   cluster.Ref `json:"cluster"`
	Namespace string      `json:"namespace"`
	// Operator is the release of TiDB Operator.
	Operator string `json:"operator"`
	// Replicas counts the Regions that lack live replicas. It is omitted if no store has failed.
	Replicas *loss.Replicas `json:"replicas,omitempty"`
	Stores   []storeRow     `json:"stores"`
}

// storeRow is a store in the JSON output of display.
type storeRow struct {
	Pod       string   `json:"pod,omitempty"`
	Node      string   `json:"node,omitempty"`
	NodeState string   `json:"node_state,omitempty"`
	Volumes   []string `json:"volumes,omitempty"`

	StoreID cluster.StoreID `json:"store_id,omitempty"`
	State   string          `json:"state,omitempty"`
	Regions int             `json:"regions"`

	// HeartbeatAge is nil if PD has received no heartbeat.
	HeartbeatAge *time.Duration `json:"heartbeat_age_ns,omitempty"`

	// SlotState names the state of the pod and its store, as in the findings of stuck. It is "healthy" if they need nothing.
	SlotState string `json:"slot_state"`
	// Result is stuck, waiting or inconclusive. It is omitted if they need nothing.
	Result  string `json:"result,omitempty"`
	Problem string `json:"problem,omitempty"`
}

func (k *kube) display(ctx context.Context, args []string) error {
	c, err := k.cluster(ctx, strings.Join(args, ""))
	if err != nil {
		return err
	}

	v, err := k.readSlots(ctx, c)
	defer v.pd.close()

	if err != nil {
		return err
	}

	k.diagnose(ctx, v, nil)

	var table [][]ui.Cell

	rows := []storeRow{}
	for _, s := range v.slots {
		row, cells := k.newRow(s)
		rows = append(rows, row)
		table = append(table, cells)
	}

	if k.format == "json" {
		err = printJSON(k.Out, "kube-display", displayDocument{
			Cluster:   v.clusterRef(),
			Namespace: k.namespace,
			Operator:  c.operator.release,
			Replicas:  v.replicas,
			Stores:    rows,
		})
	} else {
		k.printReplicas(c.Name, v.replicas)

		if k.Out.IsTerminal() {
			fmt.Fprintf(k.Out, "%s/%s  TiDB Operator %s\n\n", k.namespace, c.Name, c.operator.release)
		}

		k.Out.Table(table)
		err = k.Out.TakeWriteError()
	}

	for _, gap := range v.unread {
		fmt.Fprintln(k.Err, k.Err.Paint(ui.Yellow, "warning:"), ui.Clean(gap.Error()))
	}

	if !c.hasOwnPD() {
		k.Err.Hang("note: ", fmt.Sprintf("%s uses the PD of TidbCluster %s", c.Name, c.rootName()))
	}

	for _, name := range slices.Sorted(maps.Keys(v.otherStores)) {
		k.Err.Hang("note: ", fmt.Sprintf("PD also has %s of TidbCluster %s", cluster.StoresText(v.otherStores[name]), name))
	}

	if v.pdErr == nil && slices.ContainsFunc(rows, func(row storeRow) bool { return row.Result != "" }) {
		k.Hint("for the causes and the next steps: %v", advice.Run(k.selfCommand("stuck")))
	}

	return cmp.Or(err, v.pdErr)
}

// printReplicas prints a paragraph on the Regions of a cluster that lack live replicas, if any do. count can be nil.
func (k *kube) printReplicas(name string, count *loss.Replicas) {
	style := ui.Yellow
	if count.HasOutage() {
		style = ui.Red
	}

	if count.IsLacking() {
		k.Out.Line(style, name+": "+strings.Join(count.Describe(), "; ")+".")
		fmt.Fprintln(k.Out)
	}
}

// stateStyles maps node states and store states to colors.
var stateStyles = map[string]ui.Style{
	silent:                    ui.Red,
	deleted:                   ui.Red,
	"NotReady":                ui.Red,
	cluster.StateUp:           ui.Green,
	cluster.StateDown:         ui.Red,
	cluster.StateDisconnected: ui.Yellow,
	cluster.StateOffline:      ui.Yellow,
	cluster.StateTombstone:    ui.Yellow,
}

// newRow returns the JSON object and the table cells for a slot.
func (k *kube) newRow(s *slot) (row storeRow, cells []ui.Cell) {
	row = storeRow{Pod: s.name, NodeState: s.nodeState(), SlotState: classify(s).name, Problem: s.describeProblem()}

	if f := k.explain(s); f != nil {
		row.Result = f.Result
	}

	if s.pod != nil {
		row.Node = s.pod.Spec.NodeName
	}

	for _, c := range s.claims {
		row.Volumes = append(row.Volumes, c.String())
	}

	problem := row.Problem
	if problem != "" && row.Result != "" {
		problem = row.Result + ": " + problem
	}

	var id, regions, heartbeat string

	if s.pd != nil {
		row.StoreID, row.State, row.Regions = s.pd.ID, s.pd.StateName, s.pd.RegionCount
		id, regions, heartbeat = s.pd.ID.String(), humanize.Count(row.Regions), "none yet"

		if !s.pd.LastHeartbeat.IsZero() {
			row.HeartbeatAge, heartbeat = new(s.age), humanize.Age(s.age)
		}
	}

	return row, []ui.Cell{
		ui.Text("Pod", 0, row.Pod),
		ui.Text("Node", 1, row.Node),
		ui.Text("Node state", 0, row.NodeState).WithStyle(stateStyles[row.NodeState]),
		ui.Text("Volume", 3, strings.Join(row.Volumes, ", ")),
		ui.Number("Store", 0, id),
		ui.Text("State", 0, row.State).WithStyle(stateStyles[row.State]),
		ui.Number("Regions", 0, regions),
		ui.Number("Heartbeat", 2, heartbeat),
		ui.Text("Problem", 0, problem).WithMinWidth(20).Optional(),
	}
}

// describeProblem returns the text of the Problem column, or "" if the slot has no problem.
func (s *slot) describeProblem() string {
	switch row := classify(s); {
	case row.problem != "", row.actor == byNobody:
		return row.problem
	case s.schedulerMessage() != "":
		return "pod is not scheduled: " + s.schedulerMessage()
	case s.view.pdErr != nil:
		return ""
	case s.crash != nil:
		return s.crash.String()
	case s.hasStore():
		return "no heartbeat for " + humanize.Age(s.age)
	}

	return "PD has no store for this pod"
}

// clusterRef identifies the cluster. It has no ID if PD could not be read.
func (v *view) clusterRef() cluster.Ref {
	ref := cluster.Ref{Name: v.cluster.Name}
	if v.pdErr == nil {
		ref.ID = v.pd.ClusterID()
	}

	return ref
}
