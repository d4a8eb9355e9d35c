package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ebb/playground/store"
)

// TestExampleJQ runs the command in the head of each recipe, on a cluster in which all recipes
// find something. One that reads a field which is gone finds nothing, or null.
func TestExampleJQ(t *testing.T) {
	b := newBench(t, setup{tikv: 5, tiflash: 1, zones: 3, direct: true})
	b.tiupCluster("prod")
	b.unsettle()

	for _, name := range exampleFiles(t) {
		if filepath.Ext(name) == ".jq" {
			t.Run(filepath.Base(name), func(t *testing.T) { b.in(t).wantRecipe(name) })
		}
	}
}

// tiupCluster makes the topology that of a cluster of tiup's, which goes by a name.
func (b *bench) tiupCluster(name string) (dir string) {
	b.Helper()
	dir = filepath.Join(b.state, "storage", "cluster", "clusters", name)
	b.must(os.MkdirAll(dir, 0o755))
	meta := "user: tidb\ntidb_version: v8.1.0\ntopology:\n  " + strings.ReplaceAll(b.topologyText(), "\n", "\n  ")
	b.must(os.WriteFile(filepath.Join(dir, "meta.yaml"), []byte(meta), 0o600))

	return dir
}

// bash runs a script in a directory, with ebb on the PATH and the state of the bench.
func (b *bench) bash(dir string, args ...string) *exec.Cmd {
	b.Helper()
	bin := filepath.Join(b.state, "bin")
	b.must(os.MkdirAll(bin, 0o755))

	if err := os.Symlink(program, filepath.Join(bin, "ebb")); err != nil && !errors.Is(err, os.ErrExist) {
		b.Fatal(err)
	}

	cmd := exec.Command("bash", args...)
	cmd.Dir = dir

	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "XDG_STATE_HOME="+b.state, "HOME="+b.state,
		"TIUP_HOME="+b.state)

	return cmd
}

var recipeCommand = regexp.MustCompile(`(?m)^# +\$ (ebb .*)$`)

// wantRecipe waits until a recipe finds something, and no null but a duration that is not known yet.
func (b *bench) wantRecipe(name string) {
	b.Helper()

	command := recipeCommand.FindSubmatch(readExample(b, name))
	if command == nil {
		b.Fatalf("%s has no command", name)
	}

	b.await("the recipe finds something", func() bool {
		cmd := b.bash(filepath.Dir(exampleFile(b, name)), "-c", string(command[1]))
		out, err := cmd.Output()

		// A refusal ends with 3, and what is not over with 7.
		if !slices.Contains([]int{0, 3, 7}, cmd.ProcessState.ExitCode()) {
			b.Fatalf("%s: %v\n%s", command[1], err, out)
		}

		b.Logf("%.300s", out)
		found := strings.ReplaceAll(string(out), `"eta_seconds":null`, "")

		return found != "" && !strings.Contains(found, "null")
	})
}

// leavingStore is the store that the recipes name in their commands.
const leavingStore = 4

// unsettle gives every recipe something to find, and then lets nothing move.
func (b *bench) unsettle() {
	b.Helper()

	silent, err := b.Fleet().LoseMajority(store.Loss{Store: leavingStore, Count: 1})
	b.must(err)
	b.await("a Region falls silent", func() bool { return b.region(silent[0]).LeaderStore == 0 })
	b.restartPD() // it forgets the last leader of that Region
	b.halt()

	// All stores get into one zone, but for the third, which has none.
	for _, s := range b.tikv() {
		b.tell(http.MethodPost, fmt.Sprintf("/store/%d/label", s.ID), map[string]string{"zone": "z1"})
	}

	b.tell(http.MethodDelete, "/store/3/label", "zone")

	regions := slices.DeleteFunc(b.Fleet().Regions(store.RegionFilter{}), func(r store.RegionState) bool { return r.ID == silent[0] })
	b.give(regions[0].ID, store.Orphan{Store: lost, Replace: true})

	order := map[string]any{"name": "remove-peer", "region_id": regions[1].ID, "store_id": b.follower(regions[1].ID)}

	b.await("PD removes a peer", func() bool {
		b.ask(http.MethodPost, "/operators", order)
		return len(b.region(regions[1].ID).Peers) == 2
	})

	b.leave(b.truth(leavingStore))
	b.must(b.Fleet().StopStore(5))
	b.awaitSilent(b.truth(5))
}
