package cluster

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// Release is a version without its suffix; zero if it is unknown. An alpha or beta counts
// as its release. After 8.5 the releases are 26.3, 26.4 and so on, by year and month. Of
// 9.0 there are only betas.
type Release struct{ Major, Minor, Patch int }

// ParseRelease parses "v8.5.0", "8.5" or "v9.0.0-beta.2.pre-483-ga186e0cc61". Any other
// text, such as the "None" of a private build, is an unknown release.
func ParseRelease(version string) (r Release) {
	numbers := releasePattern.FindStringSubmatch(strings.TrimSpace(version))
	if numbers != nil {
		_, _ = fmt.Sscanf(numbers[1], "%d.%d.%d", &r.Major, &r.Minor, &r.Patch) // the last can be missing
	}

	return r
}

var releasePattern = regexp.MustCompile(`^v?(\d+\.\d+(\.\d+)?)($|[^.\d])`)

// Known reports whether the release is known.
func (r Release) Known() bool { return r.Major > 0 }

// AtLeast reports whether r is major.minor or later. It is false for an unknown release.
func (r Release) AtLeast(major, minor int) bool {
	return cmp.Or(r.Major-major, r.Minor-minor) >= 0
}

// Reached reports whether PD has a feature that was added in 26.3 or later. The result is Inconclusive for
// an unknown release and for 9.0 betas, because all builds of the master branch have that version too.
func (r Release) Reached(major, minor int) Ternary {
	switch {
	case r.AtLeast(major, minor):
		return Yes
	case !r.Known() || r.Major == 9:
		return Inconclusive
	}

	return No
}

// HasLimitTTL reports whether a store limit can expire. PD 26.3 ignores the TTL and keeps the limit, and the master
// branch rejects it. The result is therefore false for every release after 8.5, and for an unknown one.
func (r Release) HasLimitTTL() bool { return r.Known() && !r.AtLeast(8, 6) }

// ReportsNetwork reports whether this release of PD or TiKV has network slow scores: 8.5.5 and later,
// except the 9.0 betas.
func (r Release) ReportsNetwork() bool {
	return r.Major != 9 && r.Since("8.5.5")
}

// Since reports whether r contains a backported change. versions lists the first release with the change
// on each branch. The last entry applies to all other branches.
func (r Release) Since(versions ...string) bool {
	var first Release

	for _, version := range versions {
		first = ParseRelease(version)
		if r.Major == first.Major && r.Minor == first.Minor {
			break
		}
	}

	return cmp.Or(r.Major-first.Major, r.Minor-first.Minor, r.Patch-first.Patch) >= 0
}
