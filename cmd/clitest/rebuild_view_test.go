package clitest

import (
	"strings"
	"testing"

	"ebb/cmd"
)

func TestWatchFollowsRebuild(t *testing.T) {
	r := newRebuild(t)
	r.startCopying(" --timeout 20s")

	if code, _ := r.ebbWhileCopying("watch --timeout 10s -t " + r.topology); code != cmd.ExitInProgress {
		t.Errorf("watch exits with %d while store 4 has all of its peers", code)
	}

	if code, _ := r.ebb("watch -t " + r.topology); code != cmd.ExitDone {
		t.Errorf("watch exits with %d after the copy", code)
	}
}

func TestTuneSpeedsUpRebuild(t *testing.T) {
	r := newRebuild(t)
	r.startCopying(" --timeout 20s")

	for _, flags := range []string{"--speed auto", "-N 4 --speed max"} {
		if code, _ := r.ebbWhileCopying("tune --timeout 10s --yes -t " + r.topology + " " + flags); code != cmd.ExitInProgress {
			t.Errorf("tune %s exits with %d", flags, code)
		}
	}
}

func TestDisplayListsBothStoresOfRebuild(t *testing.T) {
	r := newRebuild(t)
	r.startCopying(" --timeout 20s")

	_, output := r.ebb("display -o json --jq [.nodes[].store.store_id|values]|sort|tostring -t " + r.topology)
	if !strings.Contains(output, "[2,3,4,9]") {
		t.Error("display does not list the stores 2, 3, 4 and 9")
	}
}
