// Package pdprobe tests the members of PD one by one. PD reports a member as healthy if it responds, so only a test
// write shows that its disk and its quorum work.
package pdprobe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"ebb/internal/analysis/pdhealth"
	"ebb/internal/failure"
	"ebb/internal/host"
	"ebb/internal/session"
	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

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
func ProbeMembers(ctx context.Context, sess *session.Session, snap *cluster.Snapshot) (probe MemberProbe) {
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

		r := <-responded
		r.passes = err == nil || isGatewayOff(err)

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

// ListMembers returns PD's members. If no member responds, it returns the endpoints that were tried,
// together with the error.
func ListMembers(ctx context.Context, pd *pdclient.Client) ([]cluster.Member, error) {
	members, err := pd.EtcdMembers(ctx)

	silent, ok := errors.AsType[*pdclient.UnreachableError](err)

	// To restart a PD would not help that speaks another scheme, or does not serve its keys.
	if !ok || silent.WrongScheme() || isGatewayOff(err) {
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
		if err == nil || errors.Is(err, pdclient.ErrNoSpace) || isGatewayOff(err) {
			break
		}
	}

	return err
}

// nodeAddress returns the "host:port" of an endpoint. It replaces a manage_host, because tiup accepts only the
// ID of a node. t can be nil.
func nodeAddress(t *topology.Topology, endpoint string) string {
	_, address, _ := strings.Cut(endpoint, "://")

	for _, pd := range cmp.Or(t, new(topology.Topology)).WithRole(topology.RolePD) {
		if address == topology.JoinHostPort(pd.ManageHost, pd.Port) {
			return pd.ID
		}
	}

	return address
}

// ProbeMember checks that a member responds and can write.
func ProbeMember(ctx context.Context, sess *session.Session, m cluster.Member) pdhealth.Probe {
	p := pdhealth.Probe{Name: cmp.Or(m.Name, fmt.Sprint("member ", m.ID)), State: pdhealth.Unreachable}

	if len(m.ClientURLs) == 0 {
		p.Error = "it has no usable address"
		p.Fix = fmt.Sprint("if it never started, remove it: pd-ctl member delete id ", m.ID)

		return p
	}

	p.Endpoint = m.ClientURLs[0]
	p.Address = nodeAddress(sess.Topology, p.Endpoint)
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

	switch port := sess.ProbePort(context.WithoutCancel(ctx), p.Address); {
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

// isGatewayOff reports whether err means that a member does not serve its keys, so that ebb cannot test it.
func isGatewayOff(err error) bool {
	_, ok := errors.AsType[*pdclient.GatewayOffError](err)
	return ok
}
