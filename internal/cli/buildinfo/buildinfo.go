// Package buildinfo reports the version of the running program.
package buildinfo

import (
	"runtime/debug"
	"strings"
)

// The Makefile sets these variables with the linker's -X flag.
var version, commit, date string

// Info identifies the source that a program was built from.
type Info struct {
	// Version is a semantic version without the leading "v", or "dev" if the version is unknown.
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

func fromGoBuild(build *debug.BuildInfo) Info {
	info := Info{Version: "dev"}

	// The version is "(devel)" or empty in a test, and in a build outside a repository.
	if v, ok := strings.CutPrefix(build.Main.Version, "v"); ok {
		info.Version = v
	}

	for _, setting := range build.Settings {
		switch setting.Key {
		case "vcs.revision":
			info.Commit = setting.Value
		case "vcs.time":
			info.Date = setting.Value
		}
	}

	return info
}
