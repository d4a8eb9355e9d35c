package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/machine"
	"ebb/internal/analysis/pdhealth"
	"ebb/internal/failure"
	"ebb/internal/host"
	"ebb/internal/state/pdkeys"
	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// CheckPDHealth probes all PD members and PD's clock concurrently. The timeout applies to each
// request.
func (sess *Session) CheckPDHealth(ctx context.Context, timeout time.Duration) (*pdhealth.Health, error) {
	members, unknown := listMembers(ctx, sess.PD)
	if len(members) == 0 {
		return nil, cmp.Or(unknown, errors.New("PD returned no members"))
	}

	// Each member is queried twice. PD saves its clock every 3 s, and every 5 s in 7.5.7, 8.5.2 and later.
	testing, stop := context.WithTimeout(ctx, 2*timeout+time.Second)
	defer stop()

	advances := make(chan bool, 1)
	go func() { advances <- awaitClockAdvance(testing, sess.PD) }()

	h := &pdhealth.Health{Cluster: sess.Flags}
	h.Members = parallel.Map(members, func(m cluster.Member) pdhealth.Probe {
		return sess.probeMember(testing, m)
	})
	slices.SortFunc(h.Members, func(a, b pdhealth.Probe) int {
		return cmp.Compare(a.Name, b.Name)
	})

	writes := len(h.MembersIn(pdhealth.Up)) > 0
	if !writes {
		stop() // it is known by now whether the clock was saved
	}

	h.Clock.Advances = <-advances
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
		sess.adviseOnDestroyedMembers(ctx, h)
	}

	h.Evaluate()

	return h, ctx.Err()
}

// adviseOnDestroyedMembers replaces the advice to start a member whose machine is recorded as destroyed.
func (sess *Session) adviseOnDestroyedMembers(ctx context.Context, h *pdhealth.Health) {
	failed := h.MembersIn(pdhealth.Down, pdhealth.Unreachable)
	if len(failed) == 0 {
		return
	}

	t, isDestroyed := sess.inventory(), sess.readDestroyedHosts(ctx)

	for i, m := range h.Members {
		node := m.Address
		if in := memberInstance(t, m.Name, []string{m.Endpoint}); in != nil {
			node = in.ID
		}

		name := cluster.HostOf(node)
		if !slices.Contains(failed, m) || node == "" || !isDestroyed(name) {
			continue
		}

		nodes := lists.AppendNew(sess.newLocator(ctx, new(cluster.Snapshot)).find(name).ServiceIDs(), node)
		h.Members[i].Error += "; its machine is recorded as destroyed"
		h.Members[i].Fix = "add a PD member on another machine, and remove the nodes of " + name + ": " +
			machine.RemoveCommand(t.ClusterName, nodes, true)
	}
}

// writeProbeTimeout bounds ProbeMembers. A healthy PD writes in a few milliseconds.
const writeProbeTimeout = 2 * time.Second

// MemberProbe lists the PD members, by name, that PD shows as healthy but that completed no test write.
type MemberProbe struct {
	// Unwritable members respond to other requests.
	Unwritable []string

	// Unreachable members do not respond to ebb. The cause can be the network of ebb.
	Unreachable []string

	// Largest is the largest database among the members that respond, with the quota of PD's leader.
	Largest pdhealth.Database
}

// ProbeMembers makes a test write on each PD member that snap shows as healthy. It leaves out a member
// that has no client URL or no etcd gateway, because ebb cannot test it. It returns within 2 seconds.
func (sess *Session) ProbeMembers(ctx context.Context, snap *cluster.Snapshot) (probe MemberProbe) {
	ctx, cancel := context.WithTimeout(ctx, writeProbeTimeout)
	defer cancel()

	type result struct {
		responds, passes bool
		status           pdclient.EtcdStatus
	}

	healthy := lists.Where(snap.Health, func(m cluster.MemberHealth) bool { return m.Healthy })

	results := parallel.Map(healthy, func(m cluster.MemberHealth) result {
		if len(m.ClientURLs) == 0 {
			return result{passes: true}
		}

		// A member with a frozen disk cannot serve the read that verifies the cluster ID.
		etcd := sess.PD.Etcd(m.ClientURLs[0]).Unverified()

		// Both requests get the whole time, so that a slow network does not fail only the write.
		responded := make(chan result, 1)
		go func() {
			status, err := etcd.Status(ctx)
			responded <- result{responds: err == nil, status: status}
		}()

		err := testWrite(ctx, etcd)

		_, untestable := errors.AsType[*pdclient.GatewayOffError](err)

		r := <-responded
		r.passes = err == nil || untestable

		return r
	})

	for i, m := range healthy {
		if status := results[i].status; status.Size > probe.Largest.Size {
			probe.Largest = pdhealth.Database{Size: status.Size, InUse: status.InUse, Quota: snap.EtcdQuota}
		}

		switch {
		case results[i].passes:
		case results[i].responds:
			probe.Unwritable = append(probe.Unwritable, m.Name)
		default:
			probe.Unreachable = append(probe.Unreachable, m.Name)
		}
	}

	return probe
}

// listMembers returns PD's members. If no member responds, it returns the endpoints that were tried,
// together with the error.
func listMembers(ctx context.Context, pd *pdclient.Client) ([]cluster.Member, error) {
	members, err := pd.EtcdMembers(ctx)

	silent, ok := errors.AsType[*pdclient.UnreachableError](err)

	// To restart a PD would not help that speaks another scheme, or does not serve its keys.
	if !ok || silent.WrongScheme() || hasError[*pdclient.GatewayOffError](err) {
		return members, err
	}

	for _, try := range silent.Tries {
		_, address, _ := strings.Cut(try.Endpoint, "://")
		members = append(members, cluster.Member{Name: address, ClientURLs: []string{try.Endpoint}})
	}

	return members, err
}

// testWrite grants a lease, which leaves no key behind. Raft drops the proposals that it receives during a leader
// transfer (stepLeader in raft.go, etcd 3.4), so testWrite starts further attempts until one has succeeded. It does
// not cancel the earlier ones, which a slow disk may still complete.
func testWrite(ctx context.Context, etcd *pdclient.Etcd) (err error) {
	const attempts, interval = 3, 400 * time.Millisecond

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	results := make(chan error, attempts)

	for i := range attempts {
		go func() {
			err := pdclient.Sleep(ctx, time.Duration(i)*interval)
			if err == nil {
				_, err = etcd.GrantLease(ctx, 5*time.Second)
			}

			results <- err
		}()
	}

	for range attempts {
		err = <-results
		if err == nil || errors.Is(err, pdclient.ErrNoSpace) || hasError[*pdclient.GatewayOffError](err) {
			break
		}
	}

	return err
}

// probeMember checks that a member responds and can write.
func (sess *Session) probeMember(ctx context.Context, m cluster.Member) pdhealth.Probe {
	p := pdhealth.Probe{Name: cmp.Or(m.Name, fmt.Sprint("member ", m.ID)), State: pdhealth.Unreachable}

	if len(m.ClientURLs) == 0 {
		p.Error = "it has no usable address"
		p.Fix = fmt.Sprint("if it never started, remove it: pd-ctl member delete id ", m.ID)

		return p
	}

	p.Endpoint = m.ClientURLs[0]
	_, p.Address, _ = strings.Cut(p.Endpoint, "://")
	p.Fix = "check the disk and the PD process of " + p.Address + ", then restart PD there"

	etcd := sess.PD.Etcd(p.Endpoint).Unverified()

	status, err := etcd.Status(ctx)
	if err == nil {
		quota := make(chan int64, 1)
		go func() {
			bytes, _ := etcd.Quota(ctx) // an unknown quota is shown as such
			quota <- bytes
		}()

		began := time.Now()
		err = testWrite(ctx, etcd)
		p.Term = status.Term
		p.Leader, p.Size, p.NoSpace = status.Leads, status.Size, errors.Is(err, pdclient.ErrNoSpace)

		if err != nil {
			p.State, p.Error = pdhealth.ReadOnly, "PD responds, but cannot write: "+err.Error()
		} else {
			p.State, p.Write = pdhealth.Up, time.Since(began)
		}

		p.InUse, p.Quota = status.InUse, <-quota

		return p
	}

	switch port := sess.Env.ProbePort(context.WithoutCancel(ctx), p.Address); {
	case port == host.PortClosed:
		p.State, p.Error, p.Fix = pdhealth.Down, "its port refuses connections", "start PD on "+p.Address

		if sess.Topology != nil && sess.Topology.ClusterName != "" {
			p.Fix = shellword.Join("tiup", "cluster", "start", sess.Topology.ClusterName, "-N", p.Address)
		}

	case port != host.PortOpen:
		p.Error, p.Fix = "its host does not respond", "check the host of "+p.Address+", and the network to it"

	case errors.Is(err, pdclient.ErrNoResponse), errors.Is(err, context.DeadlineExceeded):
		p.State, p.Error = pdhealth.NoResponse, "its port is open, but PD does not respond"

	default:
		p.State, p.Error, p.Fix = pdhealth.Untested, err.Error(), strings.Join(failure.Hints(err), "; ")
	}

	return p
}

// awaitClockAdvance reports whether PD saves a newer timestamp before ctx ends.
func awaitClockAdvance(ctx context.Context, pd *pdclient.Client) bool {
	var first int64 // 0 until PD has answered

	for ctx.Err() == nil {
		saved := pdkeys.SavedClock(ctx, pd.Keys().Unverified()).UnixNano()
		first = cmp.Or(first, saved)
		if saved > first {
			return true
		}

		_ = pdclient.Sleep(ctx, 300*time.Millisecond) // the loop asks the context
	}

	return false
}
