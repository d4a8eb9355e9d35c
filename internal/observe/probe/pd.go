package probe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ebb/internal/analysis/advice"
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

// writeProbeTimeout bounds PDMembers. A healthy PD writes in a few milliseconds.
const writeProbeTimeout = 2 * time.Second

// PDStatus lists the PD members, by name, that PD shows as healthy but that completed no test write.
type PDStatus struct {
	// Unwritable members respond, but have rejected the write, or have also missed an election.
	Unwritable []string

	// TimedOut members respond, and may only be slow.
	TimedOut []string

	// Unreachable members do not respond to ebb. The cause can be the network of ebb.
	Unreachable []string

	// Largest is the largest database among the members that respond, with the quota of PD's leader.
	Largest pdhealth.Database
}

// PDMembers makes a test write on each PD member that snap shows as healthy. It leaves out a member
// that has no client URL or no etcd gateway, because ebb cannot test it. It returns within 2 seconds.
func PDMembers(ctx context.Context, sess *session.Session, snap *cluster.Snapshot) (probe PDStatus) {
	ctx, cancel := context.WithTimeout(ctx, writeProbeTimeout)
	defer cancel()

	healthy := lists.Where(snap.Health, func(m cluster.MemberHealth) bool { return m.Healthy })

	members := parallel.Map(healthy, func(m cluster.MemberHealth) pdhealth.Probe {
		p, _ := testMember(ctx, sess.PD, m.Name, m.ClientURLs) // ebb pd health gives the reasons
		return p
	})
	pdhealth.CompareTerms(members)

	for _, m := range members {
		if m.Size > probe.Largest.Size {
			probe.Largest = pdhealth.Database{Size: m.Size, InUse: m.InUse, Quota: snap.EtcdQuota}
		}

		switch m.State {
		case pdhealth.ReadOnly:
			probe.Unwritable = append(probe.Unwritable, m.Name)
		case pdhealth.WriteTimeout:
			probe.TimedOut = append(probe.TimedOut, m.Name)
		case pdhealth.Unreachable:
			probe.Unreachable = append(probe.Unreachable, m.Name)
		default:
		}
	}

	return probe
}

// ListPDMembers returns PD's members. If no member responds, it returns the endpoints that were tried,
// together with the error.
func ListPDMembers(ctx context.Context, pd *pdclient.Client) ([]cluster.Member, error) {
	members, err := pd.EtcdMembers(ctx)

	silent, ok := errors.AsType[*pdclient.UnreachableError](err)

	// To restart a PD would not help that speaks another scheme, or does not serve its keys.
	if !ok || silent.WrongScheme() || pdclient.IsGatewayOff(err) {
		return members, err
	}

	for _, try := range silent.Tries {
		members = append(members, cluster.Member{Name: addressOf(try.Endpoint), ClientURLs: []string{try.Endpoint}})
	}

	return members, err
}

// testMember reads the status of a member and makes a test write. The error explains a state other than Up. A member
// that does not respond is Unreachable, whatever the reason.
func testMember(ctx context.Context, pd *pdclient.Client, name string, urls []string) (pdhealth.Probe, error) {
	p := pdhealth.Probe{Name: name, State: pdhealth.Untested}
	if len(urls) == 0 {
		return p, errors.New("it has no usable address")
	}

	// A member with a frozen disk cannot serve the read that verifies the cluster ID.
	etcd := pd.Etcd(urls[0]).Unverified()

	var (
		status    pdclient.EtcdStatus
		statusErr error
		wg        sync.WaitGroup
	)

	// Both requests get the whole time, so that a slow network does not fail only the write.
	wg.Go(func() { status, statusErr = etcd.Status(ctx) })

	began := time.Now()
	canWrite, err := etcd.ProbeWrite(ctx)
	elapsed := time.Since(began)

	wg.Wait()

	p.Endpoint = urls[0]
	p.Term, p.Leader = status.Term, status.Leads
	p.Size, p.InUse = status.Size, status.InUse
	p.NoSpace = errors.Is(err, pdclient.ErrNoSpace)

	switch {
	case canWrite == cluster.Yes:
		p.State, p.Write = pdhealth.Up, elapsed
	case pdclient.IsGatewayOff(err):
	case statusErr != nil:
		p.State, err = pdhealth.Unreachable, statusErr
	case canWrite == cluster.No:
		p.State, err = pdhealth.ReadOnly, fmt.Errorf("PD responds, but cannot write: %w", err)
	case isTimeout(err):
		p.State, err = pdhealth.WriteTimeout, fmt.Errorf("PD responds, but completed no test write: %w", err)
	default: // the connection broke
		p.State = pdhealth.Unreachable
	}

	return p, err
}

func isTimeout(err error) bool {
	return errors.Is(err, pdclient.ErrNoResponse) || errors.Is(err, context.DeadlineExceeded)
}

// nodeAddress returns the "host:port" of an endpoint. It replaces a manage_host, because tiup accepts only the
// ID of a node. t can be nil.
func nodeAddress(t *topology.Topology, endpoint string) string {
	address := addressOf(endpoint)

	for _, pd := range cmp.Or(t, new(topology.Topology)).WithRole(topology.RolePD) {
		if address == topology.JoinHostPort(pd.ManageHost, pd.Port) {
			return pd.ID
		}
	}

	return address
}

// PDMember checks that a member responds and can write. It also reads the quota of the member, or finds out why
// the member does not respond.
func PDMember(ctx context.Context, sess *session.Session, m cluster.Member) pdhealth.Probe {
	p, err := testMember(ctx, sess.PD, cmp.Or(m.Name, fmt.Sprint("member ", m.ID)), m.ClientURLs)
	if err != nil {
		p.Error = err.Error()
	}

	if p.Endpoint == "" {
		p.State, p.IsConfirmed = pdhealth.Unreachable, true
		p.Fix = advice.New("if it never started, remove it: %v %d", advice.Run("pd-ctl member delete id"), m.ID)

		return p
	}

	p.Address = nodeAddress(sess.Topology, p.Endpoint)
	p.Fix = advice.Text("check the disk and the PD process of " + p.Address + ", then restart PD there")

	if p.State != pdhealth.Unreachable && p.State != pdhealth.Untested {
		p.Quota, _ = sess.PD.Etcd(p.Endpoint).Quota(ctx) // an unknown quota is shown as such
		return p
	}

	switch port := sess.ProbePort(context.WithoutCancel(ctx), p.Address); {
	case port == host.PortClosed:
		p.State, p.Error, p.Fix = pdhealth.Down, "its port refuses connections", advice.Text("start PD on "+p.Address)

		if sess.Topology != nil && sess.Topology.ClusterName != "" {
			p.Fix = advice.Run(shellword.Join("tiup", "cluster", "start", sess.Topology.ClusterName, "-N", p.Address))
		}

	case port != host.PortOpen:
		p.Error, p.Fix = "its host does not respond", advice.Text("check the host of "+p.Address+", and the network to it")

	case isTimeout(err):
		p.State, p.Error = pdhealth.NoResponse, "its port is open, but PD does not respond"

	default:
		p.State, p.Fix = pdhealth.Untested, advice.Join(failure.Hints(err), "; ")
	}

	return p
}
