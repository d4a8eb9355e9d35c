package liveness

import (
	"cmp"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
)

// UnjoinedNode is a TiKV or TiFlash instance of the topology that PD has no record of, and that was not scaled in.
type UnjoinedNode struct {
	// Address is the tiup ID.
	Address string  `json:"address"`
	Process Process `json:"process"`
}

// Explain returns a problem if the node fails to start, and otherwise a warning. clusterArgs selects the cluster in advice.
func (n *UnjoinedNode) Explain(clusterArgs advice.ClusterArgs) finding.Finding {
	h := n.Process
	h.LastError, h.OutdatedError = cmp.Or(h.LastError, h.OutdatedError), "" // tiup stops a new node that fails

	subject := "node " + n.Address + " of the topology is not in PD"

	f := h.Explain(subject+": it", clusterArgs)
	if h.State == "" {
		f.Summary, f.Evidence = subject, []string{"ssh: " + h.Err}
	}

	// A node that is merely stopped gets no advice to start it: if its Tombstone record was removed, it would
	// register again with its old data.
	if h.LastError == "" && !h.IsFailing() {
		f.Result, f.Remediation = finding.Warning, expand(checkLogs, placeholderReplacer([]Process{h}), clusterArgs, nil)
	}

	if !h.IsServing() { // otherwise it can be a store that PD knows under another address
		prune := advice.Prune.On(clusterArgs).WithNodes(n.Address)
		if h.Err != "" { // ebb cannot clean a host that it cannot inspect
			prune = prune.With(advice.CleanupLater)
		}

		f.Remediation = advice.OneOf(f.Remediation, advice.New("to remove the node: %v", advice.CheckFirst(prune)))
	}

	return f
}
