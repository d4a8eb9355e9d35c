package probe

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/machine"
	"ebb/internal/analysis/pdhealth"
	"ebb/internal/session"
	"ebb/internal/state/pdkeys"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// CheckPDHealth probes all PD members and PD's clock concurrently. The timeout applies to each
// request.
func CheckPDHealth(ctx context.Context, sess *session.Session, timeout time.Duration) (*pdhealth.Health, error) {
	members, unknown := ListPDMembers(ctx, sess.PD)
	if len(members) == 0 {
		return nil, cmp.Or(unknown, errors.New("PD returned no members"))
	}

	// Each member is queried twice. PD saves its clock every 3 s, and every 5 s in 7.5.7, 8.5.2 and later.
	testing, stop := context.WithTimeout(ctx, 2*timeout+time.Second)
	defer stop()

	advances := make(chan cluster.Ternary, 1)
	go func() { advances <- awaitClockAdvance(testing, sess.PD, timeout) }()

	h := &pdhealth.Health{ClusterArgs: sess.ClusterArgs}
	h.Members = parallel.Map(members, func(m cluster.Member) pdhealth.Probe {
		return PDMember(testing, sess, m)
	})
	slices.SortFunc(h.Members, func(a, b pdhealth.Probe) int {
		return cmp.Compare(a.Name, b.Name)
	})

	writes := len(h.MembersIn(pdhealth.Up)) > 0
	if !writes {
		stop() // it is known by now whether the clock was saved
	}

	answer := <-advances
	h.Clock.Advances, h.Clock.IsUnknown = answer == cluster.Yes, answer == cluster.Inconclusive

	if writes && !h.Clock.Advances {
		saved := pdkeys.SavedClock(ctx, sess.PD.Keys().Unverified()) // first, so that latency does not look like lag
		if clock, err := sess.PD.Clock(ctx); err == nil {
			h.Clock.Behind = max(0, saved.Sub(clock).Truncate(time.Second))
		}
	}

	// If no endpoint responds like PD, the address may belong to another service.
	if unknown != nil && len(h.MembersIn(pdhealth.Down, pdhealth.NoResponse)) == 0 {
		return nil, cmp.Or(ctx.Err(), unknown)
	}

	if writes { // the records need a quorum
		adviseOnDestroyedMembers(ctx, sess, h)
		confirmFailures(ctx, sess.PD, h.MembersIn(pdhealth.Up)[0].Endpoint, h.Members)
		h.Services = *Cluster(ctx, sess, new(cluster.Snapshot), false)
	}

	h.Evaluate()

	return h, ctx.Err()
}

// confirmFailures marks the members whose probes were inconclusive, and which the PD at endpoint does not reach either.
func confirmFailures(ctx context.Context, pd *pdclient.Client, endpoint string, members []pdhealth.Probe) {
	if !slices.ContainsFunc(members, func(m pdhealth.Probe) bool { return m.IsHealthy() == cluster.Inconclusive }) {
		return
	}

	health, _ := pd.HealthAt(ctx, endpoint) // without it, the probes stay inconclusive

	for i, m := range members {
		if slices.ContainsFunc(health, func(h cluster.MemberHealth) bool { return h.Name == m.Name && !h.Healthy }) {
			members[i].IsConfirmed = true
		}
	}
}

// adviseOnDestroyedMembers replaces the advice to start a member whose machine is recorded as destroyed.
func adviseOnDestroyedMembers(ctx context.Context, sess *session.Session, h *pdhealth.Health) {
	failed := h.MembersIn(pdhealth.Down, pdhealth.Unreachable)
	if len(failed) == 0 {
		return
	}

	t, isDestroyed := topologyOf(sess), readDestroyedHosts(ctx, sess)

	for i, m := range h.Members {
		node := m.Address
		if in := memberInstance(t, m.Name, []string{m.Endpoint}); in != nil {
			node = in.ID
		}

		name := cluster.HostOf(node)
		hasFailed := slices.ContainsFunc(failed, func(p pdhealth.Probe) bool { return p.Endpoint == m.Endpoint && p.Name == m.Name })

		if !hasFailed || node == "" || !isDestroyed(name) {
			continue
		}

		nodes := lists.AppendNew(newLocator(ctx, sess, new(cluster.Snapshot)).find(name).ServiceIDs(), node)
		h.Members[i].IsConfirmed = true
		h.Members[i].Error += "; its machine is recorded as destroyed"
		h.Members[i].Fix = advice.New("add a PD member on another machine, and remove the nodes of %s: %v",
			name, machine.RemoveCommand(t.ClusterName, nodes, true))
	}
}

// awaitClockAdvance reports whether PD saves a newer timestamp before ctx ends. It returns No only if two reads that
// are at least minSpan apart have succeeded.
func awaitClockAdvance(ctx context.Context, pd *pdclient.Client, minSpan time.Duration) cluster.Ternary {
	var first, firstReadAt time.Time

	answer := cluster.Inconclusive

	for ctx.Err() == nil {
		switch saved := pdkeys.SavedClock(ctx, pd.Keys().Unverified()); {
		case saved.UnixNano() == 0: // PD has not responded
		case first.IsZero():
			first, firstReadAt = saved, time.Now()
		case saved.After(first):
			return cluster.Yes
		case time.Since(firstReadAt) >= minSpan:
			answer = cluster.No
		}

		_ = pdclient.Sleep(ctx, 300*time.Millisecond) // the loop asks the context
	}

	return answer
}
