package e2e

import (
	"os"
	"strings"
	"testing"
	"time"

	"ebb/playground/hosts"
	"ebb/playground/store"
)

// keys are the flags with which ebb logs in.
func (b *bench) keys() []string {
	return []string{"-i", b.Hosts().KeyFile(), "--known-hosts", b.Hosts().KnownHosts()}
}

// wantHeadline waits until the first line of ebb diagnose has all the parts, and returns what it says.
func (b *bench) wantHeadline(parts ...string) diagnosis {
	b.Helper()
	var d diagnosis

	b.await("diagnose says "+strings.Join(parts, ", "), func() bool {
		d = b.diagnose(b.keys()...)
		for _, part := range parts {
			if !strings.Contains(d.Headline, part) {
				return false
			}
		}

		return true
	})

	b.Log(d.Headline)

	return d
}

// "/data is full, 0 B of 2.4 GiB free", in place of "look at the end of log/tikv.log".
func TestFullDiskIsNamed(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 5, regions: 100, limit: 600})
	victim := b.tikv()[4]
	b.must(b.Fleet().FullDisk(victim.ID, true))
	b.awaitSilent(victim)

	d := b.wantHeadline("does not start", victim.DataDir+" on "+victim.Host+" is full, 0 B of 2.4 GiB free")
	if next := d.of("D23").Next; !strings.Contains(next, "du -xhd2 "+victim.DataDir) {
		t.Errorf("next: %s", next)
	}

	b.must(b.Fleet().FullDisk(victim.ID, false))
	b.wantHeadline("o problem found")
}

// "its data is damaged", and whether it is needed, in place of 200 characters of nested quotes.
func TestDamagedDataIsNamed(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 5, regions: 100, limit: 600})
	victim := b.tikv()[4]
	b.must(b.Fleet().DamageLog(victim.ID))
	b.awaitSilent(victim)
	d := b.wantHeadline("does not start", ": its data is damaged")
	next := d.of("D23").Next
	if !strings.HasPrefix(next, "ebb scale-in ") || !strings.HasSuffix(next, " --prune") {
		t.Errorf("every Region has a majority without the store; next: %s", next)
	}

	b.wantCode(b.overSSH("scale-in", "-N", victim.Address, "--prune", "--interval", "200ms", "--yes"), 0)
	b.wantEmptied(victim.ID)
}

// hang lets the disk of a store hang until its TiKV has given up.
func (b *bench) hang(s store.StoreState) {
	b.Helper()
	b.must(b.Fleet().HangDisk(s.ID, true))
	b.awaitSilent(s)
}

// A process whose disk hangs does not end. fence kills it, says what it waits for, and is done
// while the disk still hangs.
func TestFenceOfAHangingDisk(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 4, regions: 60})
	victim := b.tikv()[3]
	b.hang(victim)
	run := b.startOverSSH("fence", "-N", victim.Address, "--observe", "20s", "--yes")
	r := run.wait()
	b.wantCode(r, 0)

	for _, want := range []string{
		"waiting for " + victim.Host + " to stop tikv-20160.service",
		"its process was killed, and is gone once its disk answers",
	} {
		if !strings.Contains(r.errs+r.out, want) {
			t.Errorf("it does not say %q:\n%s%s", want, r.out, r.errs)
		}
	}

	b.must(b.Fleet().HangDisk(victim.ID, false))
	b.wantHeadline("cannot start: it was fenced by ")
	b.wantDead(victim)
}

// An interrupt is answered at once, whatever the host does, and says what was done. Afterwards the
// unit is down because it was stopped, not because of an old line in its log.
func TestInterruptedFence(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 4, regions: 60})
	victim := b.tikv()[3]
	b.hang(victim)
	run := b.startOverSSH("fence", "-N", victim.Address, "--observe", "20s", "--yes")

	b.await("the unit is told to stop", func() bool {
		state, _ := os.ReadFile(b.hostsDir() + "/" + victim.Host + "/run/tikv-20160.service")
		return strings.Contains(string(state), "deactivating")
	})

	run.signal(os.Interrupt)
	r := run.wait()
	b.wantCode(r, 8)

	if said := r.out + r.errs; !strings.Contains(said, "was told to stop, and is not masked") ||
		!strings.Contains(said, "1 with an unknown outcome") {
		t.Errorf("it does not say what was done:\n%s", said)
	}

	b.must(b.Fleet().HangDisk(victim.ID, false))

	d := b.wantHeadline("is down: tikv-20160.service on "+victim.Host+" was stopped at ", "(ebb fence)")
	if next := d.of("D23").Next; next != "on "+victim.Host+": systemctl start tikv-20160.service" {
		t.Errorf("next: %s", next)
	}
}

// Each sudo takes seconds where a host does not know its own name. A prune calls it once or twice for
// each host, with the hosts side by side, and says what it waits for.
func TestPruneWhereSudoIsSlow(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 6})
	leavers := b.tikv()[4:]
	b.retire(leavers...)

	called := func(s store.StoreState) int {
		text, err := os.ReadFile(b.hostsDir() + "/" + s.Host + "/run/sudo.log")
		b.must(err)
		return strings.Count(string(text), "/bin/sh\n") // the shell that runs all commands
	}

	for _, s := range leavers {
		b.breakSSH(s, hosts.SSHFault{SudoTakes: new(5 * time.Second)})
	}

	r := b.overSSH("prune", "--yes")
	b.wantCode(r, 0)

	for _, s := range leavers {
		if n := called(s); n < 1 || n > 2 {
			t.Errorf("sudo was called %d times on %s", n, s.Host)
		}
	}

	for _, want := range []string{
		"waiting for ",
		"sudo was slow on " + leavers[0].Host + ", " + leavers[1].Host + ", because the host does not know its own name",
	} {
		if !strings.Contains(r.errs, want) {
			t.Errorf("it does not say %q:\n%s", want, r.errs)
		}
	}
}
