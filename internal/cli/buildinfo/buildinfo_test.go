package buildinfo

import (
	"runtime/debug"
	"testing"
)

func TestFromGoBuild(t *testing.T) {
	const hash, committed = "0123456789abcdef0123456789abcdef01234567", "2026-01-02T03:04:05Z"
	const dev = baseVersion + "-dev"

	git := []debug.BuildSetting{
		{Key: "vcs", Value: "git"},
		{Key: "vcs.revision", Value: hash},
		{Key: "vcs.time", Value: committed},
	}
	modified := append([]debug.BuildSetting{{Key: "vcs.modified", Value: "true"}}, git...)

	for _, tt := range []struct {
		name     string
		version  string
		settings []debug.BuildSetting
		want     Info
	}{
		{"tag", "v1.2.3", git, Info{"1.2.3", hash, committed}},
		{"release candidate", "v1.2.3-rc.1", git, Info{"1.2.3-rc.1", hash, committed}},
		{"no tag", "v0.0.0-20260102030405-0123456789ab", git, Info{dev + ".g01234567", hash, committed}},
		{"after a tag", "v1.2.4-0.20260102030405-0123456789ab", git, Info{dev + ".g01234567", hash, committed}},
		{"modified tag", "v1.2.3+dirty", modified, Info{dev + ".g01234567.dirty", hash, committed}},
		{"no repository", "(devel)", nil, Info{Version: dev}},
		{"no build information", "", nil, Info{Version: dev}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := fromGoBuild(&debug.BuildInfo{Main: debug.Module{Version: tt.version}, Settings: tt.settings})
			if got != tt.want {
				t.Errorf("got %+v, want %+v", got, tt.want)
			}
		})
	}
}
