package pdclient

import (
	"cmp"
	"fmt"
	"slices"

	"ebb/internal/text/validate"
	"ebb/pdclient/cluster"
)

// Any process that reaches PD can register a store, or change a member, with any text. One such
// record must not make the whole cluster unreadable, so invalid fields are dropped.

// sanitizeStore clears the addresses and the path of a store that are invalid.
//
// Labels stay as they are, because PD places peers by their exact text. They are escaped when
// they are printed, and quoted in commands.
func sanitizeStore(s *cluster.Store) {
	s.InvalidAddress, s.Hosts = "", nil // these are ebb's fields, not PD's

	for _, address := range []*string{&s.Address, &s.PeerAddress, &s.StatusAddress} {
		if *address != "" && validate.Address(*address) != nil {
			s.InvalidAddress = cmp.Or(s.InvalidAddress, fmt.Sprintf("%+.200q", *address))
			*address = ""
		}
	}

	if validate.Path(s.DeployPath) != nil {
		s.DeployPath = ""
	}
}

// sanitizeMember drops the invalid URLs of a member, and replaces an invalid name with one made
// from its ID. A member that has never started has no name.
func sanitizeMember(m *cluster.Member) {
	if m.Name != "" && validate.MemberName(m.Name) != nil {
		m.Name = fmt.Sprint("member-", m.ID)
	}

	m.ClientURLs = slices.DeleteFunc(m.ClientURLs, func(url string) bool { return validate.URL(url) != nil })
}

// sanitizeMembers applies sanitizeMember to the members and the leader.
func sanitizeMembers(m *cluster.Members) {
	sanitizeMember(&m.Leader)

	for i := range m.Members {
		sanitizeMember(&m.Members[i])
	}
}

// sanitizeHealth applies sanitizeMember to the response of GET /health.
func sanitizeHealth(health []cluster.MemberHealth) {
	for i, h := range health {
		m := cluster.Member{Name: h.Name, ID: h.ID, ClientURLs: h.ClientURLs}
		sanitizeMember(&m)
		health[i].Name, health[i].ClientURLs = m.Name, m.ClientURLs
	}
}
