// Package buildinfo reports the version of the running program.
package buildinfo

import (
	"fmt"
	"regexp"
	"runtime/debug"
	"strings"
)

// baseVersion is the release that this source leads up to. The Makefile reads this line.
const baseVersion = "0.1.0"

// untaggedPattern matches the versions that the go command gives to a commit without a tag and to a modified tree.
var untaggedPattern = regexp.MustCompile(`(\d{14}-[0-9a-f]{12}|\+dirty)$`)

// The Makefile sets these variables with the linker's -X flag.
var version, commit, date string

// Info identifies the source that a program was built from.
type Info struct {
	// Version is a semantic version without the leading "v". It is the tag of a release, or
	// BASE-dev[.gCOMMIT][.dirty] for a development build.
	Version string
	// Commit is the full hash of the Git commit, or empty if the commit is unknown.
	Commit string
	// Date is the time of the commit in RFC 3339 format, or empty if the commit is unknown.
	Date string
}

// Read returns the values that were passed to the linker. Without them, as after go install, it returns the
// values that the go command recorded from the Git repository.
func Read() Info {
	if version != "" {
		return Info{Version: version, Commit: commit, Date: date}
	}

	build, ok := debug.ReadBuildInfo()
	if !ok {
		build = new(debug.BuildInfo)
	}

	return fromGoBuild(build)
}

// fromGoBuild forms the version as the Makefile does.
func fromGoBuild(build *debug.BuildInfo) Info {
	var (
		info       Info
		isModified bool
	)

	for _, setting := range build.Settings {
		switch setting.Key {
		case "vcs.revision":
			info.Commit = setting.Value
		case "vcs.time":
			info.Date = setting.Value
		case "vcs.modified":
			isModified = setting.Value == "true"
		}
	}

	// The version is "(devel)" or empty in a test, and in a build outside a repository.
	if tag, ok := strings.CutPrefix(build.Main.Version, "v"); ok && !untaggedPattern.MatchString(tag) {
		info.Version = tag
		return info
	}

	info.Version = baseVersion + "-dev"
	if info.Commit != "" {
		info.Version += fmt.Sprintf(".g%.8s", info.Commit)
	}

	if isModified {
		info.Version += ".dirty"
	}

	return info
}
