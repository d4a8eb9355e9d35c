package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"ebb/internal/cluster"
	"ebb/pdclient/pdtest"
)

// profile is the dialect of the PD that is tested: the embedded one, or PD_SERVER. A
// PD that calls itself 9.0 is taken for a build of the master branch.
func (b *bench) profile() pdtest.Profile {
	switch r := cluster.ParseRelease(b.PDVersion()); {
	case r.AtLeast(9, 0):
		return pdtest.V26_3
	case r.AtLeast(8, 5):
		return pdtest.V8_5
	}

	return pdtest.V8_1
}

// TestPDConforms holds what the project believes about PD, and what its PD in memory does,
// against the real one. A Tombstone is made for the checks that need one.
func TestPDConforms(t *testing.T) {
	b := newBench(t, setup{tikv: 6, direct: true})
	b.wantCode(b.run("scale-in", "-N", b.tikv()[5].Address, "--wait", "--interval", "200ms", "--yes"), 0)

	test := exec.CommandContext(t.Context(), "go", "test", "-run", "^TestPDConforms$", "-count=1", "-timeout", "5m",
		"./pdclient")

	test.Dir = filepath.Join("..", "..")
	test.Env = append(os.Environ(), "PD_URL="+b.PD()[0], "PD_PROFILE="+b.profile().String())
	if out, err := test.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
