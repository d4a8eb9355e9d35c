package pdprobe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/pdhealth"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// outageProbeTimeout bounds the listing of PD's members, and then the probes of the members.
const outageProbeTimeout = time.Second

// DescribeOutage names the PD members that do not respond or cannot write. It returns "" if all members
// work, or if ebb cannot test them.
func DescribeOutage(ctx context.Context, sess *session.Session) string {
	listing, cancel := context.WithTimeout(ctx, outageProbeTimeout)
	defer cancel()

	members, err := ListMembers(listing, sess.PD)
	if len(members) == 0 {
		return ""
	}

	slices.SortFunc(members, func(a, b cluster.Member) int { return strings.Compare(a.Name, b.Name) })

	if err != nil {
		addresses := lists.Map(members, func(m cluster.Member) string { return m.Name })
		return fmt.Sprintf("ebb could not reach PD at %s within %s", strings.Join(addresses, ", "), outageProbeTimeout)
	}

	probing, cancel := context.WithTimeout(ctx, outageProbeTimeout)
	defer cancel()

	health := pdhealth.Health{Members: parallel.Map(members, func(m cluster.Member) pdhealth.Probe {
		state, noSpace := probeMemberState(probing, sess, m)
		return pdhealth.Probe{Name: m.Name, State: state, NoSpace: noSpace}
	})}

	return health.Preliminary(outageProbeTimeout)
}

// probeMemberState is a short form of [ProbeMember] that returns when ctx ends. It does not determine why a
// member does not respond.
func probeMemberState(ctx context.Context, sess *session.Session, m cluster.Member) (_ pdhealth.MemberState, noSpace bool) {
	if len(m.ClientURLs) == 0 {
		return pdhealth.Untested, false
	}

	etcd := sess.PD.Etcd(m.ClientURLs[0]).Unverified()
	if _, err := etcd.Status(ctx); err != nil {
		return pdhealth.Unreachable, false
	}

	if _, err := etcd.GrantLease(ctx, 5*time.Second); err != nil {
		return pdhealth.ReadOnly, errors.Is(err, pdclient.ErrNoSpace)
	}

	return pdhealth.Up, false
}
