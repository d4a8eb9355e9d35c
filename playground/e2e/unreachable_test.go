package e2e

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"ebb/playground/hosts"
	"ebb/playground/store"
)

// breakSSH makes something wrong with the login to the host of a store.
func (b *bench) breakSSH(s store.StoreState, how hosts.SSHFault) {
	b.Helper()
	b.must(b.hostOf(s).BreakSSH(how))
}

// wantNothingPruned runs a prune that must end with a code and change nothing, and
// returns all that it said.
func (b *bench) wantNothingPruned(code int, disks tree, args ...string) string {
	b.Helper()
	before, writes := b.picture(), len(b.proxy.writes())
	r := b.overSSH("prune", append(args, "--yes")...)
	b.wantCode(r, code)

	if now := b.proxy.writes(); len(now) > writes {
		b.Errorf("PD was told: %v", now[writes:])
	}

	b.wantSame(before, b.picture())
	b.wantTree(disks)

	return r.out + r.errs
}

// TestPruneOfUnreachableHosts has a host that is down, one that shows another key,
// and one whose sudo asks for a password. No other is touched over it.
func TestPruneOfUnreachableHosts(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 5})
	well, ill := b.tikv()[0], b.tikv()[1]
	leavers := []store.StoreState{well, ill}
	disks := b.tree()
	b.retire(leavers...)
	text := b.topologyText()

	b.breakSSH(ill, hosts.SSHFault{SudoPassword: new("secret")})

	if said := b.wantNothingPruned(5, disks, "-N", addresses(leavers)); !strings.Contains(said,
		"password is required") ||
		!strings.Contains(said, ill.Host) {
		t.Errorf("of sudo and its password it says:\n%s", said)
	}

	b.breakSSH(ill, hosts.SSHFault{SudoPassword: new("")})

	b.must(b.hostOf(ill).Down())

	if said := b.wantNothingPruned(5, disks, "-N", addresses(leavers)); !strings.Contains(said, "--skip-unreachable") {
		t.Errorf("of the host that is down it says:\n%s", said)
	}

	// Left for later: no longer in the topology, still in the record, and Tombstone
	// in PD, or PD would take the store back when its host boots.
	b.wantCode(b.overSSH("prune", "-N", addresses(leavers), "--skip-unreachable", "--yes"), 0)
	b.wantGone(disks, b.tree(), places(well, true))

	if got, want := b.topologyText(), without(text, leavers...); got != want {
		t.Errorf("topology:\n%s", differences(want, got))
	}

	if left := b.runRaw("audit", "-t", b.Topology(), "-u", b.endpoints, "--jq", ".hosts[].address"); !strings.Contains(left.out,
		ill.Address) {
		t.Errorf("the record does not say what is left: %s%s", left.out, left.errs)
	}

	// The host boots with its unit enabled.
	b.must(b.hostOf(ill).Up())

	for _, s := range leavers {
		if got := b.pdState(s.ID); got != "Tombstone" {
			t.Errorf("PD says %q of store %d", got, s.ID)
		}
	}

	b.wantCode(b.overSSH("prune", "-N", ill.Address, "--yes"), 0)
	b.wantPruned(disks, text, leavers)
	again := b.runRaw("prune", "-t", b.Topology(), "-u", b.endpoints, "--yes")
	b.wantCode(again, 0)

	if !strings.Contains(again.errs, "nothing to prune") {
		t.Errorf("the last run says:\n%s%s", again.out, again.errs)
	}
}

// TestPruneOfAHostThatIsGone: its machine is scrapped after PD has moved everything off it.
func TestPruneOfAHostThatIsGone(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 5})
	leaver := b.tikv()[4]
	b.retire(leaver)
	b.must(b.hostOf(leaver).Down())
	text := b.topologyText()

	b.wantCode(b.overSSH("prune", "--skip-unreachable", "--yes"), 0)
	b.wantCode(b.overSSH("prune", "--yes"), 0)
	b.wantCode(b.overSSH("prune", "-N", leaver.Address, "--skip-unreachable", "--yes"), 0)

	// PD's record keeps the old TiKV out, should the machine come back after all.
	if state := b.pdState(leaver.ID); state != "Tombstone" {
		t.Errorf("PD says %q of the store", state)
	}

	if got, want := b.topologyText(), without(text, leaver); got != want {
		t.Errorf("topology:\n%s", differences(want, got))
	}

	disks := b.tree()
	b.must(b.hostOf(leaver).Up())
	b.wantCode(b.overSSH("prune", "--yes"), 0)
	b.wantPruned(disks, text, []store.StoreState{leaver})
}

// TestPruneWithANewMachineAtTheAddress: a lost machine is replaced by a new one with its IP, and a
// new store runs there. The disk of the old one can still come back.
func TestPruneWithANewMachineAtTheAddress(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 5})
	old := b.tikv()[4]
	b.retire(old)
	b.must(b.hostOf(old).Down())
	b.wantCode(b.overSSH("prune", "-N", old.Address, "--skip-unreachable", "--yes"), 0)

	b.must(b.hostOf(old).Up())
	id, err := b.Fleet().NewDisk(b.Context(), old.ID)
	b.must(err)
	b.await("the new store joins", func() bool { return b.pdState(id) == "Up" })
	disks := b.tree()

	for _, args := range [][]string{{"prune", "--yes"}, {"prune", "-N", fmt.Sprint(old.ID), "--yes"}} {
		b.wantCode(b.overSSH(args[0], args[1:]...), 0)

		if state := b.pdState(old.ID); state != "Tombstone" {
			t.Errorf("after %v PD says %q of the old store: nothing keeps it out any more", args, state)
		}
	}

	b.wantTree(disks)
	b.wantAlive(b.truth(id))

	// The new one leaves as well. Only its disk is seen clean. PD calls a store ready once it holds
	// nine tenths of its share, which takes minutes on a busy machine, or after this time.
	b.tell(http.MethodPost, "/config", map[string]any{"schedule.max-store-preparing-time": "1s"})
	b.retire(b.truth(id))
	b.wantCode(b.overSSH("prune", "--yes"), 0)
	b.wantDead(b.truth(id))

	if state := b.pdState(old.ID); state != "Tombstone" {
		t.Errorf("PD says %q of the old store", state)
	}
}

// TestPruneOfAHostWithAnotherKey: after a login to one host, another one answers at its
// address.
func TestPruneOfAHostWithAnotherKey(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 4})
	leaver := b.tikv()[3]
	disks := b.tree()
	b.retire(leaver)
	first := b.overSSH("prune", "-N", leaver.Address, "--dry-run")
	b.wantCode(first, 0)

	if !strings.Contains(first.errs, "first login on 1 host") {
		t.Errorf("it does not say that the host is new:\n%s", first.errs)
	}

	b.breakSSH(leaver, hosts.SSHFault{NewKey: true})

	file := b.Hosts().KnownHosts()
	known, err := os.ReadFile(file)
	b.must(err)

	said := b.wantNothingPruned(5, disks, "-N", leaver.Address)
	if !strings.Contains(said, file+":1 ") || !strings.Contains(said, "ssh-keygen -R") {
		t.Errorf("it does not name the line of %s, and the way forward:\n%s", file, said)
	}

	if now, err := os.ReadFile(file); err != nil || string(now) != string(known) {
		t.Errorf("known_hosts has changed (%v)", err)
	}
}

// TestPruneWithABrokenConnection cuts the connection of one command in the middle
// of the deletion: the command is made, and its result is lost.
func TestPruneWithABrokenConnection(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 4})
	leaver := b.tikv()[3]
	disks := b.tree()
	b.retire(leaver)
	text := b.topologyText()

	run := b.startOverSSH("prune", "-N", leaver.Address, "--yes")

	run.await("the unit file to go", func(e event) bool {
		return e.Type == "step" &&
			e.Step.Step.Kind == "remove-unit-file"
	})

	b.breakSSH(leaver, hosts.SSHFault{CutNext: new(true)})
	r := run.wait()
	b.wantCode(r, 8)

	unknown := 0
	for _, e := range r.of("step") {
		if e.Step.Result == "unknown" {
			unknown++
		}
	}

	if unknown != 1 {
		t.Errorf("%d steps with an unknown outcome, want 1:\n%s", unknown, r.out)
	}

	if got := b.topologyText(); got != text {
		t.Errorf("the topology was edited over a host that is not clean:\n%s", differences(text, got))
	}

	if got := b.pdState(leaver.ID); got != "Tombstone" {
		t.Errorf("PD says %q", got)
	}

	b.wantCode(b.overSSH("prune", "--yes"), 0)
	b.wantPruned(disks, text, []store.StoreState{leaver})
}
