package scalein

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/fence"
	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/preflight"
	"ebb/internal/reconcile"
	"ebb/internal/session"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// The names of the findings about the other components on a machine.
const (
	checkPDQuorum    = "pd-quorum"
	checkTiDBServers = "tidb-servers"
	checkServices    = "services"
)

// StopsServices reports whether the loss includes a PD member, another service or the last TiFlash compute
// node.
func (r *LossReport) StopsServices() bool {
	names := []string{checkPDQuorum, checkTiDBServers, checkServices, preflight.ComputeNodesCheck}

	return slices.ContainsFunc(r.Findings, func(f finding.Finding) bool {
		return f.Result != finding.Note && slices.Contains(names, f.Name)
	})
}

// newStorelessReport returns the report for machines that have no store, before their services are checked.
func newStorelessReport(sess *session.Session) *CheckReport {
	req := sess.NewRequest(nil)
	losses, _ := fence.NewLosses(sess.Snap, nil, cluster.EvaluateSuddenLoss)
	noStore := finding.Finding{Name: "stores", Result: finding.OK, Summary: "no store runs on this machine"}

	return &CheckReport{
		CheckHead: newPlanner(change.OpCheck, sess.Snap, &req).newHeader("check"),
		Stores:    []change.PlannedStore{},
		Leave:     LeaveReport{Answer: cluster.Yes, Findings: []finding.Finding{noStore}},
		Loss:      LossReport{Answer: cluster.Yes, Findings: []finding.Finding{noStore}, Losses: losses},
	}
}

// addMachines adds the effect of losing the PD members, TiDB servers and other services of the machines.
func (r *LossReport) addMachines(ctx context.Context, sess *session.Session, hosts []string) {
	m := sess.FindMachines(ctx, hosts...)

	var probe session.MemberProbe
	if len(m.Members) > 0 {
		probe = sess.ProbeMembers(ctx, sess.Snap)
	}

	r.Hosts = hosts
	r.Findings = slices.Concat(r.Findings, checkMemberLoss(sess.Snap, m, probe), checkServiceLoss(ctx, sess, m))
	r.Answer = answerOf(r.Findings)
}

// checkMemberLoss checks that PD keeps a quorum without the machines. A member counts only if it has
// completed a test write. The result is inconclusive if the quorum needs a member that ebb cannot reach.
func checkMemberLoss(snap *cluster.Snapshot, m *session.Machines, probe session.MemberProbe) []finding.Finding {
	f := finding.Finding{Name: checkPDQuorum}

	if err := snap.Unread[cluster.FieldHealth]; err != nil {
		f.Summary, f.Evidence = "could not read the health of the PD members", []string{err.Error()}
		f.Next = advice.Text("run the command again when PD responds")

		return []finding.Finding{f}
	}

	if len(m.Members) == 0 {
		return nil
	}

	remaining, unreachable, needed := 0, 0, cluster.Majority(len(snap.Health))
	f.Next = advice.Text("add a PD member on another machine, and scale in the members on this one with tiup")

	for _, member := range snap.Health {
		switch {
		case slices.ContainsFunc(m.Members, func(lost cluster.MemberHealth) bool { return lost.ID == member.ID }):
			f.Evidence = append(f.Evidence, "PD member "+member.Name+" runs on this machine")
		case slices.Contains(probe.Unwritable, member.Name):
			f.Evidence = append(f.Evidence, "PD member "+member.Name+" responds, but cannot write")
			f.Next = advice.Text("check the disks of the PD members that cannot write, and run this check again")
		case slices.Contains(probe.Unreachable, member.Name):
			f.Evidence = append(f.Evidence, "ebb could not reach PD member "+member.Name)
			unreachable++
		case member.Healthy:
			remaining++
		default:
			f.Evidence = append(f.Evidence, "PD member "+member.Name+" is not healthy")
			f.Next = advice.Text("repair the unhealthy PD members, and run this check again")
		}
	}

	counts := fmt.Sprintf("%d of %d members would remain, and PD needs %d", remaining, len(snap.Health), needed)
	f.Result, f.Summary = finding.Problem, "PD would lose its quorum: "+counts

	switch {
	case remaining >= needed:
		f.Result, f.Summary, f.Next = finding.Warning, "PD would keep its quorum: "+counts, advice.Advice{}
	case remaining+unreachable >= needed:
		f.Result, f.Summary = finding.Unknown, "could not check that PD would keep its quorum"
		f.Next = advice.Text("run this check from a host that can reach all PD members")
	}

	return []finding.Finding{f}
}

// checkServiceLoss checks that a TiDB server remains without the machines, and lists their other services.
func checkServiceLoss(ctx context.Context, sess *session.Session, m *session.Machines) (list []finding.Finding) {
	if sess.Topology == nil {
		return []finding.Finding{{
			Name: checkServices, Result: finding.Note, Summary: "TiDB servers were not checked: only a topology (-t) lists them",
		}}
	}

	tidb := lists.Where(m.Services, func(in *topology.Instance) bool { return in.Role == topology.RoleTiDB })
	if len(tidb) > 0 {
		f := finding.Finding{Name: checkTiDBServers, Evidence: []string{"would stop: " + describeInstances(tidb)}}

		switch total, open := sess.CountOtherTiDB(ctx, m); {
		case total == 0:
			f.Result, f.Summary = finding.Problem, "no TiDB server would remain"
			f.Next = advice.Text("add a TiDB server on another machine")
		case open == 0:
			f.Result, f.Summary = finding.Unknown, "ebb could not connect to a TiDB server on another machine"
			f.Next = advice.Text("start a TiDB server on another machine, or run this check from a host that can reach one")
		default:
			f.Result, f.Summary = finding.Warning, humanize.CountWithNoun(open, "TiDB server")+" would remain"
		}

		list = append(list, f)
	}

	others := lists.Without(m.Services, func(in *topology.Instance) bool {
		return in.Role == topology.RoleTiDB || in.Role == topology.RolePD
	})
	if len(others) > 0 {
		list = append(list, finding.Finding{
			Name: checkServices, Result: finding.Warning, Summary: "other services would stop: " + describeInstances(others),
		})
	}

	return list
}

func describeInstances(instances []*topology.Instance) string {
	return strings.Join(lists.Map(instances, func(in *topology.Instance) string {
		return string(in.Role) + " " + in.ID
	}), ", ")
}

// reportRemainingServices lists the services that remain on the machines of the removed stores, because the
// next step of an operator is often to switch these machines off.
func reportRemainingServices(ctx context.Context, r *reconcile.Reconciler, removed []topology.Node) {
	sess := r.Session()

	var hosts []string
	for i := range removed {
		hosts = lists.AppendNew(hosts, session.MachineNames(&removed[i])[0])
	}

	for _, host := range hosts {
		m := sess.FindMachines(ctx, host)

		var remaining []string
		if len(m.Services) > 0 {
			remaining = append(remaining, describeInstances(m.Services))
		}

		stores := lists.Without(m.Stores, func(id cluster.StoreID) bool {
			return slices.ContainsFunc(removed, func(n topology.Node) bool { return n.Store != nil && n.Store.ID == id })
		})
		if len(stores) > 0 {
			remaining = append(remaining, cluster.StoresText(stores))
		}

		if len(remaining) > 0 {
			r.Reportf("do not power off %s yet; it still runs %s", host, strings.Join(remaining, ", "))
		}
	}
}
