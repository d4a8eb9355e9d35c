package advice

import (
	"regexp"
	"slices"
	"strings"

	"ebb/internal/text/prose"
	"ebb/internal/x/lists"
)

// KubeRunVariable is the environment variable in which ebb kube run passes the start of its own command line, up to
// and including "--".
const KubeRunVariable = "EBB_KUBE_RUN"

// kubeSteps takes the place of every command that does not work on Kubernetes.
const kubeSteps = "the steps for Kubernetes (see ebb kube run --help)"

// FewerThanThreeReplicas is the warning for an operator who wants to shrink a healthy cluster below three TiKV stores.
const FewerThanThreeReplicas = "three replicas need three stores; with fewer than three replicas, one failure stops the cluster"

// KubeCommands returns the commands that ebb kube run supports. The others need the hosts or each member of PD, or
// a process that outlives the forwarded port.
func KubeCommands() []string {
	return []string{"audit", "cancel-offline", "check", "diagnose", "display", "operator", "orphans", "region", "scale-in", "store", "tune", "watch"}
}

// Tiup returns a, which is advice to use tiup. On Kubernetes, it returns a reference to the steps that work there.
func Tiup(clusterArgs ClusterArgs, a Advice) Advice {
	if clusterArgs.IsKube {
		return Text(kubeSteps)
	}

	return a
}

// kubeRun matches the command and the cluster in the value of [KubeRunVariable]. Its group is the namespace flag.
var kubeRun = regexp.MustCompile(` run \S+( -n \S+) --$`)

// KubeStuck returns the advice for a store whose pod fails. clusterArgs must be those of ebb kube run.
func KubeStuck(clusterArgs ClusterArgs) Advice {
	return New("for the state of the pods, and the next steps: %v", Run(kubeRun.ReplaceAllString(clusterArgs.Words, " stuck$1")))
}

// IsAvailable reports whether the command can run on its cluster. It is false if ebb kube run refuses the action.
func (c Command) IsAvailable() bool {
	name, _, _ := strings.Cut(string(c.Action), " ")
	return !c.ClusterArgs.IsKube || slices.Contains(KubeCommands(), name)
}

// formatForKube returns the command as a line of ebb kube run.
func (c Command) formatForKube() prose.Text {
	if !c.IsAvailable() {
		return prose.Plain(kubeSteps)
	}

	// TiDB Operator owns the pods and their volumes.
	c.Options = lists.Without(c.Options, func(o Option) bool { return slices.Contains([]Option{ThenPrune, CleanupLater, CleanupNever}, o) })

	line := prose.Command(c.format(c.ClusterArgs.Words, string(c.Action)))
	if c.Action == CancelOffline { // ebb kube run checks this condition
		return prose.Format("if the spec keeps the pod: %v", line)
	}

	return line
}
