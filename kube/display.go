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
	corev1 "k8s.io/api/core/v1"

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
	Operator string     `json:"operator"`
	Stores   []storeRow `json:"stores"`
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

	Problem string `json:"problem,omitempty"`
}

func (k *kube) display(ctx context.Context, args []string) error {
	c, err := k.cluster(ctx, strings.Join(args, ""))
	if err != nil {
		return err
	}

	v, err := k.readStores(ctx, c)
	defer v.pd.close()

	if err != nil {
		return err
	}

	var table [][]ui.Cell

	rows := []storeRow{}
	for _, s := range v.stores {
		row, cells := v.row(s)
		rows = append(rows, row)
		table = append(table, cells)
	}

	if k.format == "json" {
		err = printJSON(k.Out, "kube-display", displayDocument{
			Cluster:   v.clusterRef(),
			Namespace: k.namespace,
			Operator:  c.operator.release,
			Stores:    rows,
		})
	} else {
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

	isUnsettled := func(s *store) bool { return s.isLeaving() || s.condition() != conditionNone }
	if v.pdErr == nil && slices.ContainsFunc(v.stores, isUnsettled) {
		k.Hint("to check whether a scale-in is stuck: %s", k.selfCommand("stuck"))
	}

	return cmp.Or(err, v.pdErr)
}

// stateStyles maps node states and store states to colors.
var stateStyles = map[string]ui.Style{
	silent:                    ui.Red,
	"NotReady":                ui.Red,
	cluster.StateUp:           ui.Green,
	cluster.StateDown:         ui.Red,
	cluster.StateDisconnected: ui.Yellow,
	cluster.StateOffline:      ui.Yellow,
	cluster.StateTombstone:    ui.Yellow,
}

// row returns the JSON object and the table cells for a store.
func (v *view) row(s *store) (row storeRow, cells []ui.Cell) {
	row = storeRow{NodeState: s.nodeState(), Problem: v.problem(s)}

	if s.pod != nil {
		row.Pod, row.Node = s.pod.Name, s.pod.Spec.NodeName
	}

	for _, volume := range s.volumes {
		row.Volumes = append(row.Volumes, volume.String())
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
		ui.Text("Problem", 0, row.Problem).WithMinWidth(20).Optional(),
	}
}

// problem returns the text of the Problem column, or "" if the store has no problem.
func (v *view) problem(s *store) string {
	switch condition := s.condition(); {
	case s.pod == nil && s.alive:
		return "has no pod here, but its process is alive"
	case s.pod == nil:
		return "has no pod here"
	case s.pod.Spec.NodeName == "":
		return "pod is not scheduled: " + cmp.Or(podCondition(s.pod, corev1.PodScheduled).Message, "no reason given")

	case v.pdErr != nil:
		return ""
	case condition == conditionMislabelled:
		return "TiDB Operator does not know the store ID"
	case condition == conditionDrained:
		return "waiting for TiDB Operator to remove the pod"
	case condition == conditionKeptOffline:
		return "is Offline, but the spec keeps the pod"
	case condition == conditionKeptTombstone:
		return "is Tombstone, but the spec keeps the pod"
	case condition == conditionJoining:
		return "the pod has not registered a new store yet"

	case s.crash != nil:
		return s.crash.String()
	case s.pd == nil:
		return "PD has no store for this pod"
	case !s.alive:
		return "no heartbeat for " + humanize.Age(s.age)
	case s.nodeState() == silent:
		return "the kubelet is not reporting, but the store is alive"
	case s.pd.Leaving():
		return "is being scaled in: " + humanize.CountWithNoun(s.pd.RegionCount, "Region") + " remaining"
	}

	return ""
}

// clusterRef identifies the cluster. It has no ID if PD could not be read.
func (v *view) clusterRef() cluster.Ref {
	ref := cluster.Ref{Name: v.cluster.Name}
	if v.pdErr == nil {
		ref.ID = v.pd.ClusterID()
	}

	return ref
}
