package clitest

import (
	"context"
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

// repairView is what display, diagnose and watch report about a repair.
type repairView struct {
	Replicas struct {
		Lacking    int  `json:"lacking"`
		NoMajority *int `json:"no_majority"`
	} `json:"replicas"`
	Rebuilds []struct {
		StoreID    cluster.StoreID `json:"store_id"`
		NewStoreID cluster.StoreID `json:"new_store_id"`
		RunBy      string          `json:"run_by"`
		Continue   string          `json:"continue"`
	} `json:"rebuilds"`
}

// viewCommands print a repairView as their first document.
var viewCommands = []string{
	"display --jq {replicas,rebuilds}|tojson",
	"diagnose --jq {replicas,rebuilds}|tojson",
	"watch --timeout 4s --jq .summary//.|select(.rebuilds)|{replicas,rebuilds}|tojson",
}

// expectRebuild verifies that each command reports the rebuild of store 4, and that both Regions lack a replica. It
// returns the command that continues the rebuild.
func (r *rebuild) expectRebuild(commands []string, newStore cluster.StoreID, isRunning bool) (next string) {
	r.t.Helper()

	for _, line := range commands {
		_, output := r.ebbWhileCopying(line + " -r -t " + r.topology)

		var view repairView
		if err := json.NewDecoder(strings.NewReader(output)).Decode(&view); err != nil || len(view.Rebuilds) != 1 {
			r.t.Fatalf("%s reports no rebuild: %v", line, err)
		}

		if count := view.Replicas; count.Lacking != 2 || count.NoMajority == nil || *count.NoMajority != 0 {
			r.t.Errorf("%s counts %+v, want 2 Regions with a majority", line, count)
		}

		got := view.Rebuilds[0]
		if got.StoreID != 4 || got.NewStoreID != newStore || (got.RunBy != "") != isRunning || (got.Continue == "") != isRunning {
			r.t.Errorf("%s reports %+v, want new store %d, and running %t", line, got, newStore, isRunning)
		}

		next = got.Continue
	}

	return next
}

func TestEveryCommandSeesInterruptedRebuild(t *testing.T) {
	t.Parallel()

	for name, test := range map[string]struct {
		stop     func(*rebuild)
		newStore cluster.StoreID
	}{
		"after the mask":   {stop: func(r *rebuild) { r.interrupt("mask-unit", 1, true) }},
		"before the start": {stop: func(r *rebuild) { r.interrupt("start-unit", 1, false) }},
		"during the copy":  {stop: func(r *rebuild) { r.startCopying(" --timeout 20s") }, newStore: 9},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRebuild(t)
			test.stop(r)

			r.home = t.TempDir() // another machine
			next := r.expectRebuild(viewCommands, test.newStore, false)

			resume := "resume" + regexp.MustCompile(` --job \S+`).FindString(next)
			r.complete(resume + regexp.MustCompile(` --digest \w+`).FindString(r.refuse(resume, "was not approved")))
		})
	}
}

func TestEveryCommandSeesRunningRebuild(t *testing.T) {
	r := newRebuild(t)
	r.host.beforeRun = func(_ context.Context, c sshexec.Cmd) error {
		if c.Name != "mask-unit" {
			return nil
		}

		r.host.beforeRun = nil
		r.expectRebuild(viewCommands, 0, true)

		if code, _ := r.ebbWhileCopying("watch --timeout 4s -t " + r.topology); code != cmd.ExitInProgress {
			t.Errorf("watch exits with %d during the fence", code)
		}

		onSleep := r.onSleep
		r.onSleep = func() {
			r.onSleep = onSleep
			r.pd.Inject(pdtest.Fault{On: "GET /stores", Status: http.StatusBadRequest})
		}

		if code, _ := r.ebbWhileCopying("watch --timeout 4s -t " + r.topology); code != cmd.ExitInProgress {
			t.Errorf("watch exits with %d after an error of PD during the fence", code)
		}

		return nil
	}

	r.onSleep = func() {
		_, hasRegistered := r.pd.Store(9)
		r.runTiKV()

		if hasRegistered {
			r.onSleep = r.runTiKV
			r.expectRebuild(viewCommands, 9, true)
			r.isCopyHeld = false
		}
	}

	r.isCopyHeld = true
	r.complete(rebuildCommand)
}

// Another store has taken the Regions, so nothing is missing, but the node stays fenced.
func TestDiagnoseWarnsOfRebuildWithoutNewStore(t *testing.T) {
	r := newRebuild(t)
	r.addStore(5, "127.9.8.5", 20160)
	r.interrupt("start-unit", 1, false)
	r.ebb("watch -t " + r.topology)

	if code, _ := r.ebb("diagnose --fail-on-warning -t " + r.topology); code != cmd.ExitRefused {
		t.Errorf("diagnose exits with %d", code)
	}

	r.run("diagnose --jq .causes[0].remediation", true, "ebb resume")
	r.complete("resume")
}

func TestWatchFollowsRebuild(t *testing.T) {
	r := newRebuild(t)
	r.startCopying(" --timeout 20s")

	for _, nodes := range []string{"", " -N 4", " -N " + r.store.Address} {
		if code, _ := r.ebbWhileCopying("watch --timeout 10s -t " + r.topology + nodes); code != cmd.ExitInProgress {
			t.Errorf("watch%s exits with %d while store 4 has all of its peers", nodes, code)
		}
	}

	code, output := r.ebb("watch -t " + r.topology)
	if code != cmd.ExitDone || strings.Contains(output, "ebb prune") {
		t.Errorf("watch exits with %d after the copy, or advises to prune the node of the new store", code)
	}
}

func TestTuneSpeedsUpRebuild(t *testing.T) {
	r := newRebuild(t)
	r.startCopying(" --timeout 20s")

	for _, flags := range []string{"--speed auto", "-N 4 --speed max", "-N " + finishHost + " --speed max"} {
		if code, _ := r.ebbWhileCopying("tune --timeout 10s --yes -t " + r.topology + " " + flags); code != cmd.ExitInProgress {
			t.Errorf("tune %s exits with %d", flags, code)
		}
	}
}

func TestOldStoreOfRebuildIsNoStranger(t *testing.T) {
	r := newRebuild(t)
	r.startCopying(" --timeout 20s")

	_, output := r.ebb("display --jq [.nodes[].store.store_id|values]|sort|tostring -t " + r.topology)
	if !strings.Contains(output, "[2,3,4,9]") {
		t.Error("display does not list the stores 2, 3, 4 and 9")
	}

	_, output = r.ebbWhileCopying("diagnose --jq .causes[].name -r -t " + r.topology)
	if slices.Contains(strings.Fields(output), "not-in-topology") {
		t.Error("diagnose takes store 4 for a store that the topology lacks")
	}
}

// The first lines are the subject.
func TestRebuildSaysFirstWhatIsMissing(t *testing.T) {
	const count = "2 of 2 Regions have 2 of 3 live replicas"

	r := newRebuild(t)
	if output := r.startCopying(" --timeout 20s"); !strings.HasPrefix(output, count) || strings.Count(output, count) != 3 {
		t.Error("the plan, the progress and the last lines do not each have the count")
	}

	r.pd.Advance(time.Minute)

	for _, line := range []string{"diagnose", "watch --timeout 2s", "check -N 4"} {
		_, output := r.ebbWhileCopying(line + " -t " + r.topology)
		if first, _, _ := strings.Cut(output, "\n"); !strings.Contains(first, count) {
			t.Errorf("%s begins with %q", line, first)
		}
	}

	r.run("display", true, count)
	r.run("resume", true, "No Region lacks a replica")
}

func TestNoAdviceToDeleteOldCopyTwice(t *testing.T) {
	r := newRebuild(t)
	r.deleteOldCopy(r.complete(rebuildCommand))

	repeat := r.commandLine(rebuildCommand)

	for _, line := range []string{repeat, repeat + " -o json", "watch -N 4 -t " + r.topology} {
		if code, output := r.ebb(line); code != cmd.ExitDone || strings.Contains(output, "rm -rf") {
			t.Errorf("%s exits with %d, or advises to delete the old copy, which is gone", line, code)
		}
	}
}

func TestResumeOfRebuildFailsAfterOtherRemoval(t *testing.T) {
	r := newRebuild(t)
	r.interrupt("mask-unit", 1, true)
	job := regexp.MustCompile(` --job \S+`).FindString(r.expectRebuild(viewCommands[:1], 0, false))

	r.pd.EditStore(4, func(s *cluster.Store) { s.State = cluster.Tombstone })
	r.run("resume"+job, false, "was not rebuilt")
}
