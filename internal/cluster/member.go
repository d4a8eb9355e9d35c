package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Member is one PD server.
type Member struct {
	Name       string   `json:"name"`
	ID         uint64   `json:"member_id"`
	ClientURLs []string `json:"client_urls"`
	Version    string   `json:"binary_version,omitempty"`
}

// Members are the members of PD, as returned by one of them.
type Members struct {
	ClusterID uint64   `json:"cluster_id"`
	Members   []Member `json:"members"`
	// Leader is the zero Member if PD has no leader.
	Leader Member `json:"leader"`
}

// Has reports whether one of the addresses (host:port) is that of a member.
func (m *Members) Has(addresses []string) bool {
	return m != nil && slices.ContainsFunc(m.Members, func(member Member) bool {
		return slices.ContainsFunc(member.ClientURLs, func(url string) bool {
			_, address, _ := strings.Cut(url, "://")
			return slices.Contains(addresses, address)
		})
	})
}

// MemberHealth is the state of a member according to PD. It only proves that the HTTP port
// of the member answers (every PD version).
type MemberHealth struct {
	Name       string   `json:"name"`
	ID         uint64   `json:"member_id"`
	ClientURLs []string `json:"client_urls"`
	Healthy    bool     `json:"health"`
}

// CollectTimeout is the longest time that PD waits after its start for regions to report,
// before it schedules (schedule.prepareChecker, 4.0 to master).
const CollectTimeout = 5 * time.Minute

// PDStatus describes the process of the PD leader.
type PDStatus struct {
	Version string `json:"version"`
	GitHash string `json:"git_hash"`
	// StartTime is the start of the process, which can be earlier than its election as
	// leader; zero if PD did not return it.
	StartTime time.Time `json:"start_time"`
}

// MaintenanceTask is a task that holds the maintenance lock of PD (RFC 0118). A cluster
// has one such task at a time, of any tool.
type MaintenanceTask struct {
	// Type is the tool, such as "br". ID identifies one run of it.
	Type        string `json:"type"`
	ID          string `json:"id"`
	Started     int64  `json:"start_timestamp"` // in seconds, by PD's clock
	Description string `json:"description"`
}

// String describes the task. Its text comes from another tool.
func (t *MaintenanceTask) String() string {
	s := fmt.Sprintf("%s task %q", t.Type, t.ID)
	if t.Started > 0 {
		s += " of " + time.Unix(t.Started, 0).UTC().Format(time.RFC3339)
	}

	if t.Description != "" {
		s += fmt.Sprintf(" (%q)", t.Description)
	}

	return s
}

// Release is a version without its suffix; zero if it is unknown. An alpha or beta counts
// as its release. After 8.5 the releases are 26.3, 26.4 and so on, by year and month. Of
// 9.0 there are only betas.
type Release struct{ Major, Minor, Patch int }

// ParseRelease parses "v8.5.0", "8.5" or "v9.0.0-beta.2.pre-483-ga186e0cc61". Any other
// text, such as the "None" of a private build, is an unknown release.
func ParseRelease(version string) Release {
	parts := strings.SplitN(strings.TrimPrefix(strings.TrimSpace(version), "v"), ".", 3)
	if len(parts) < 2 {
		return Release{}
	}

	last := &parts[len(parts)-1]
	*last = (*last)[:len(*last)-len(strings.TrimLeft(*last, "0123456789"))]

	var numbers [3]int
	for i, text := range parts {
		n, err := strconv.Atoi(text)
		if err != nil || n < 0 {
			return Release{}
		}

		numbers[i] = n
	}

	return Release{numbers[0], numbers[1], numbers[2]}
}

// Known reports whether the release is known.
func (r Release) Known() bool { return r.Major > 0 }

// AtLeast returns false for an unknown release.
func (r Release) AtLeast(major, minor int) bool {
	return r.Known() && !r.Before(Release{Major: major, Minor: minor})
}

// Reached reports whether a PD has a feature of 26.3 or a later release. The answer is
// CannotTell for betas of 9.0, because all builds of the master branch have that version
// too.
func (r Release) Reached(major, minor int) Answer {
	switch {
	case r.AtLeast(major, minor):
		return Yes
	case !r.Known() || r.Major == 9:
		return CannotTell
	}

	return No
}

// ReportsNetwork reports whether a PD or a TiKV tells how well stores reach each other: 8.5.5
// and later, but not the betas of 9.0.
func (r Release) ReportsNetwork() bool {
	return r.Known() && r.Major != 9 && !r.Before(Release{8, 5, 5})
}

// Has reports whether a release has a change: since are the first releases of each line that
// got it, and last the one since which all have it.
func (r Release) Has(since ...Release) bool {
	for _, s := range since {
		if r.Major == s.Major && r.Minor == s.Minor {
			return !r.Before(s)
		}
	}

	return r.Known() && !r.Before(since[len(since)-1])
}

// Before compares known releases.
func (r Release) Before(other Release) bool {
	return cmp.Or(cmp.Compare(r.Major, other.Major), cmp.Compare(r.Minor, other.Minor),
		cmp.Compare(r.Patch, other.Patch)) < 0
}
