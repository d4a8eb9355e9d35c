package e2e

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"ebb/playground/store"
)

// TestScaleInToEnd takes stores out one by one and cleans up after them, with one command
// that is killed wherever it waits, and run again.
func TestScaleInToEnd(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 6, tiflash: 2})
	first, second, flash := b.tikv()[5], b.tikv()[4], b.tiflash()[1]
	leavers := []store.StoreState{first, second, flash}
	before, disks := b.picture(), b.tree()
	// One by its host, one by its id in tiup, one by its address in PD.
	names := strings.Join([]string{first.Host, second.Address, flash.Address}, ",")
	args := []string{"-N", names, "--one-by-one", "--prune", "--interval", "200ms", "--yes"}

	b.wantCode(b.overSSH("scale-in", append(args, "--dry-run")...), 0)

	// A host that could not be cleaned at the end is found at the beginning.
	r := b.overSSH("scale-in", append(args, "--ssh-user", "stranger")...)
	if r.code == 0 || !strings.Contains(r.errs, "could not be cleaned afterwards") {
		t.Errorf("a user who cannot log in: exit %d\n%s", r.code, r.errs)
	}

	b.wantSame(before, b.picture())

	b.must(b.Fleet().IgnoreOperators(store.Obedience{Ignore: true}))
	run := b.startOverSSH("scale-in", args...)
	run.awaitType("watching")
	run.signal(syscall.SIGKILL)
	run.wait()

	if b.pdState(first.ID) != "Offline" || b.pdState(second.ID) != "Up" {
		t.Fatalf("store %d is %s, store %d is %s", first.ID, b.pdState(first.ID), second.ID, b.pdState(second.ID))
	}

	b.wantTree(disks)
	b.must(b.Fleet().IgnoreOperators(store.Obedience{}))

	for _, moment := range []struct {
		event string
		store uint64
	}{{"tombstone", first.ID}, {"tombstone", second.ID}, {"watching", flash.ID}} {
		run := b.startOverSSH("scale-in", args...)
		run.await(moment.event, func(e event) bool {
			if e.Type == "step" { // PD was quicker: the store had left before the command began
				return e.Step.Step.Kind == "verify-stopped" && e.Step.Step.StoreID == moment.store
			}

			return e.Type == moment.event && e.Store.ID == moment.store
		})

		run.signal(syscall.SIGKILL)
		run.wait()
	}

	b.wantCode(b.overSSH("scale-in", args...), 0)
	b.wantGone(disks, b.tree(), slices.Concat(places(first, true), places(second, true), places(flash, true)))

	for _, s := range leavers {
		b.wantDead(s)

		if state := b.pdState(s.ID); state != "" {
			t.Errorf("PD still calls store %d %s", s.ID, state)
		}
	}

	// Once more, nothing is left to do.
	after := b.picture()
	b.wantCode(b.overSSH("scale-in", args...), 0)
	b.wantSame(after, b.picture())
	b.wantCode(b.overSSH("scale-in", "-N", "127.0.0.1:1", "--prune", "--yes"), 4)
}
