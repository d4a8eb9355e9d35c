package probe

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/pdhealth"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
)

// outageProbeTimeout bounds the listing of PD's members, and then the probes of the members.
const outageProbeTimeout = time.Second

// DescribePDOutage names the PD members that do not respond or cannot write. It returns "" if all members
// work, or if ebb cannot test them.
func DescribePDOutage(ctx context.Context, sess *session.Session) string {
	listing, cancel := context.WithTimeout(ctx, outageProbeTimeout)
	defer cancel()

	members, err := ListPDMembers(listing, sess.PD)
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
		p, _ := testMember(probing, sess.PD, m.Name, m.ClientURLs) // the early result gives no reasons
		return p
	})}

	return health.Preliminary(outageProbeTimeout)
}
