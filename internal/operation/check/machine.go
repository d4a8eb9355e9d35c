package check

import (
	"context"
	"slices"

	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/loss"
	"ebb/internal/analysis/machine"
	"ebb/internal/observe/probe"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/pdclient/cluster"
)

// StopsServices reports whether the loss includes a PD member, another service or the last TiFlash compute
// node.
func (r *LossAssessment) StopsServices() bool {
	return slices.ContainsFunc(r.Findings, func(f finding.Finding) bool {
		return f.Result != finding.Note && machine.IsCheck(f.Name)
	})
}

// newStorelessReport returns the report for machines that have no store, before their services are checked.
func newStorelessReport(sess *session.Session) *Assessment {
	req := sess.BaseRequest()
	losses, _ := loss.NewSummary(sess.Snap, nil, cluster.EvaluateSuddenLoss)
	noStore := finding.Finding{Name: "stores", Result: finding.OK, Summary: "no store runs on this machine"}

	return &Assessment{
		Header:  newPlanner(sess.Snap, &req).newHeader("check"),
		Stores:  []change.PlannedStore{},
		ScaleIn: ScaleInAssessment{Safe: cluster.Yes, Findings: []finding.Finding{noStore}},
		Loss:    LossAssessment{Safe: cluster.Yes, Findings: []finding.Finding{noStore}, Losses: losses},
	}
}

// addMachines adds the effect of losing everything on the machines that holds no Regions.
func (r *LossAssessment) addMachines(ctx context.Context, sess *session.Session, hosts []string) {
	found := probe.Components(ctx, sess, sess.Snap, probe.FindMachines(ctx, sess, hosts...)).CheckLoss()

	if sess.Topology == nil {
		found = append(found, finding.Finding{
			Name: machine.CheckServices, Result: finding.Note, Summary: "TiDB servers were not checked: only a topology (-t) lists them",
		})
	}

	// The refusal for a machine replaces the warning for its compute node.
	r.Findings = slices.DeleteFunc(r.Findings, func(old finding.Finding) bool {
		return slices.ContainsFunc(found, func(f finding.Finding) bool { return f.Name == old.Name && f.Result != finding.Warning })
	})

	r.Hosts = hosts
	r.Findings = append(r.Findings, found...)
	r.Safe = answerOf(r.Findings)
}
