package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"ebb/playground/hosts"
	"ebb/playground/store"
)

// One of three hosts accepts SSH connections and says nothing, after its store has left. The
// other stores go on, and that host is cleaned as soon as it answers again.
func TestNightWithAHostThatHangs(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 6})
	leavers := b.tikv()[3:]
	ill := leavers[0]
	disks, text := b.tree(), b.topologyText()

	run := b.startOverSSH("scale-in", "-N", addresses(leavers), "--one-by-one", "--prune", "--yes", "--interval",
		"200ms", "--ssh-timeout", "5s")

	run.awaitType("watching")
	b.breakSSH(ill, hosts.SSHFault{Hang: new(true)})

	run.awaitWithin(2*eventually, "the last store to leave", func(e event) bool {
		return e.Type == "tombstone" &&
			e.Store.ID == leavers[2].ID
	})

	b.breakSSH(ill, hosts.SSHFault{Hang: new(false)})
	b.wantCode(run.wait(), 0)
	b.wantPruned(disks, text, leavers)
}

// A host hangs from before the scale-in until after its end. The command says how far each store
// came, and the same command finishes the job.
func TestNightWithAHostThatHangsTillMorning(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 6})
	leavers := b.tikv()[3:]
	ill := leavers[0]
	disks, text := b.tree(), b.topologyText()

	args := []string{
		"-N", addresses(leavers), "--one-by-one", "--prune", "--yes", "--interval", "200ms", "--ssh-timeout", "5s",
	}

	b.breakSSH(ill, hosts.SSHFault{Hang: new(true)})
	run := b.startOverSSH("scale-in", args...)

	run.awaitWithin(2*eventually, "the others to be clean", func(e event) bool {
		return e.Type == "step" && e.Step.Step.Kind == "remove-from-topology" &&
			!strings.Contains(b.topologyText(), leavers[2].Host+"\n")
	})

	run.signal(syscall.SIGINT)
	r := run.wait()
	b.wantCode(r, 8)

	said := r.failure(t).Message + strings.Join(r.failure(t).Hints, "")
	for i, want := range []string{"is Tombstone, its data is still on the host", "was removed", "was removed"} {
		if line := fmt.Sprintf("store %d (%s) ", leavers[i].ID, leavers[i].Address); !strings.Contains(said,
			line+want) {
			t.Errorf("%s%s: not in\n%s", line, want, said)
		}
	}

	if !strings.Contains(said, "ebb scale-in ") || strings.Contains(said+r.errs, "othing was changed") {
		t.Errorf("it says\n%s", r.errs)
	}

	b.breakSSH(ill, hosts.SSHFault{Hang: new(false)})
	b.wantCode(b.overSSH("scale-in", args...), 0)
	b.wantPruned(disks, text, leavers)
}

// share lets a PD node use a directory of a store on its host, and returns its line in the
// topology.
func (b *bench) share(s store.StoreState) (dir string, end func()) {
	b.Helper()
	text := b.topologyText()
	dir = filepath.Join(b.hostsDir(), s.Host, "data", fmt.Sprintf("tikv-%d", s.Port))

	with := strings.Replace(text, "pd_servers:\n",
		fmt.Sprintf("pd_servers:\n  - host: %s\n    client_port: 12379\n    data_dir: %s\n", s.Host, dir), 1)

	b.must(os.WriteFile(b.Topology(), []byte(with), 0o644))

	return dir, func() {
		b.Helper()
		now := b.topologyText()

		without := strings.Replace(now,
			fmt.Sprintf("  - host: %s\n    client_port: 12379\n    data_dir: %s\n", s.Host, dir), "", 1)
		if without == now {
			b.Fatalf("the node is not in\n%s", now)
		}

		b.must(os.WriteFile(b.Topology(), []byte(without), 0o644))
	}
}

// While a store leaves, a colleague takes out the PD that shares a directory with it. No plan has
// named that directory: it stays, whoever runs the same command again, until a prune names the
// store.
func TestSharedDirectoryOutlivesItsOtherUser(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 4})
	leaver := b.tikv()[3]
	disks := b.tree()
	_, leave := b.share(leaver)
	gone := slices.DeleteFunc(places(leaver, false), func(path string) bool { return strings.Contains(path, "/data/") })
	args := []string{"-N", leaver.Address, "--prune", "--yes", "--interval", "200ms"}

	b.must(b.Fleet().IgnoreOperators(store.Obedience{Ignore: true}))
	run := b.startOverSSH("scale-in", args...)
	run.awaitType("watching")
	run.signal(syscall.SIGKILL)
	run.wait()
	leave()
	b.must(b.Fleet().IgnoreOperators(store.Obedience{}))

	for range 2 {
		b.state = t.TempDir() // on another machine
		r := b.overSSH("scale-in", args...)
		b.wantCode(r, 0)
		b.wantGone(disks, b.tree(), gone)

		if !strings.Contains(r.errs, "ebb prune -t") {
			t.Errorf("it does not say how to delete the rest:\n%s", r.errs)
		}
	}

	b.wantCode(b.overSSH("prune", "--yes"), 0)
	b.wantGone(disks, b.tree(), gone)
	b.wantCode(b.overSSH("prune", "-N", leaver.Address, "--yes"), 0)
	b.wantGone(disks, b.tree(), places(leaver, true))
}
