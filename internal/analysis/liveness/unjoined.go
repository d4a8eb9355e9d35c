package liveness

import (
	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/text/humanize"
	"ebb/pdclient/cluster"
)

// UnjoinedNode is a TiKV or TiFlash instance of the topology that PD has no record of, and that was not scaled in.
type UnjoinedNode struct {
	// Address is the tiup ID.
	Address string  `json:"address"`
	Process Process `json:"process"`
}

// Explain returns a problem if the node fails to start, and otherwise a warning. clusterArgs selects the cluster in advice.
func (n *UnjoinedNode) Explain(clusterArgs advice.ClusterArgs) finding.Finding {
	h := &n.Process
	filled := placeholderReplacer([]cluster.StoreID{0}, map[cluster.StoreID]Process{0: *h})
	f := finding.Finding{Result: finding.Warning, Summary: "node " + n.Address + " of the topology is not in PD"}

	if h.State == "" {
		f.Evidence = []string{"ssh: " + h.Err}
	} else {
		f.Summary += ": it " + filled.Replace(humanize.Inflect(1, h.fault().summary))
	}

	if line := h.FatalLine(); line != "" {
		f.Evidence = append(f.Evidence, "log: "+line)
	}

	// A node that is merely stopped gets no advice to start it: if its Tombstone record was removed, it would
	// register again with its old data.
	var ways []advice.Advice

	if h.LastError != "" {
		f.Result = finding.Problem

		for _, r := range h.fault().next {
			if !r.command.IsDisruptive() { // such a command needs a store
				ways = append(ways, r.expand(filled, clusterArgs, nil))
			}
		}
	}

	if ways == nil {
		ways = append(ways, advice.Text(filled.Replace("check LOGFILES on HOST")))
	}

	if !h.IsServing() { // otherwise it can be a store that PD knows under another address
		prune := advice.Prune.On(clusterArgs).WithNodes(n.Address)
		if h.Err != "" { // ebb cannot clean a host that it cannot inspect
			prune = prune.With(advice.CleanupLater)
		}

		ways = append(ways, advice.New("to remove the node: %v", advice.CheckFirst(prune)))
	}

	f.Remediation = advice.OneOf(ways...)

	return f
}
