package buildinfo

import (
	"runtime/debug"
	"testing"
)

func TestFromGoBuild(t *testing.T) {
	const hash, committed = "0123456789abcdef0123456789abcdef01234567", "2026-01-02T03:04:05Z"

	git := []debug.BuildSetting{
		{Key: "vcs", Value: "git"},
		{Key: "vcs.revision", Value: hash},
		{Key: "vcs.time", Value: committed},
	}

	for _, tt := range []struct {
		name     string
		version  string
		settings []debug.BuildSetting
		want     Info
	}{
		{"tag", "v1.2.3", git, Info{"1.2.3", hash, committed}},
		{
			"modified tree without a tag", "v0.0.0-20260102030405-0123456789ab+dirty", git,
			Info{"0.0.0-20260102030405-0123456789ab+dirty", hash, committed},
		},
		{"no repository", "(devel)", nil, Info{Version: "dev"}},
		{"no build information", "", nil, Info{Version: "dev"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := fromGoBuild(&debug.BuildInfo{Main: debug.Module{Version: tt.version}, Settings: tt.settings})
			if got != tt.want {
				t.Errorf("got %+v, want %+v", got, tt.want)
			}
		})
	}
}
