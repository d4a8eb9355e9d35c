package cmd

import "testing"

func TestVersionText(t *testing.T) {
	for want, v := range map[string]versionDocument{
		"ebb dev (go, os/arch)": {Version: "dev"},
		"ebb 1.2.3 (commit 6d5c4b3a2f1e, 2026-03-01, go, os/arch)": {
			Version: "1.2.3", Commit: "6d5c4b3a2f1e0d9c8b7a6f5e4d3c2b1a0f9e8d7c", Date: "2026-03-01T10:20:30Z",
		},
	} {
		v.Go, v.Platform = "go", "os/arch"
		if got := v.String(); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
