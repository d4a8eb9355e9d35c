package acceptance

import (
	"fmt"
	"strings"
	"testing"
)

// loseHost adds a target store to zone z1, and powers off the host of the store that has the Regions.
func loseHost(c *cluster) (dead store) {
	c.t.Helper()

	dead = c.storeIn("z1")
	c.addStore("z1")
	dead.host.powerOff()
	dead.waitUntilSilent()
	dead.waitForElections()

	return dead
}

// The store of a dead host is removed at once, and the host is cleaned when it returns.
func TestDeadHost(t *testing.T) {
	c := startScenario(t)
	dead := loseHost(c)
	target := c.storeIn("z1")
	target.setAddPeerLimit(comparisonLimit)

	tiup, ebb := compareDisplays(c)
	report.repairs = append(report.repairs, fmt.Sprintf("- With a host powered off, the median of %d alternating runs "+
		"was %v for tiup cluster display, and %v for ebb display.", displayRuns, tiup, ebb))

	c.waitUntil("the store has been silent for a minute", func() bool { return c.start("ebb watch lab").wait() == exitRefused })
	dead.expectReplicaCounts(exitRefused)

	diagnosis := c.start("ebb diagnose lab").expectExit(exitRefused)
	c.run("%s", diagnosis.printedCommand(fmt.Sprintf("check lab -N %d", dead.id)))
	dead.followRepair(c.start("ebb scale-in lab -N %d --prune --cleanup=later --yes", dead.id), target)
	target.setAddPeerLimit(storeLimit)
	dead.expectState("Tombstone")
	c.must(c.checkTopology())

	if dead.host.isMonitored() {
		t.Error("Prometheus still scrapes the dead host")
	}

	dead.host.powerOn()
	c.run("ebb prune lab --yes")
	dead.expectPruned()
}

// A host that returns without its disk is not clean. PD must keep the record that rejects the old data.
func TestHostReturnsWithoutDisk(t *testing.T) {
	c := startScenario(t)
	dead := loseHost(c)
	c.run("ebb scale-in lab -N %d --prune --cleanup=later --yes", dead.id)

	c.must(runScript("cd %s; mv data disk; mkdir data; echo LABEL=data /data ext4 nofail >>etc/fstab", dead.host.path("/")))
	dead.host.powerOn()

	refusal := c.start("ebb prune lab -N %d --yes", dead.id).expectExit(exitRefused, exitInconclusive)
	dead.host.expectFiles(tikvAutostart)

	c.run("%s --yes", refusal.printedCommand("--cleanup=never"))
	dead.host.expectNoFiles(tikvAutostart)
	dead.expectState("Tombstone")

	dead.host.run("mv -T /disk /data")
}

// A timer repeats the removal of a dead store after a new store has taken its address.
func TestNewStoreAtOldAddress(t *testing.T) {
	c := startScenario(t)
	dead := loseHost(c)
	removal := c.run("ebb scale-in lab -N %s --prune --cleanup=later --yes", dead.address)

	dead.host.destroy()
	dead.host.install()
	successor := dead.host.addStore("z1")

	c.start("%s", removal.line).expectExit(exitRefused)
	c.run("ebb prune lab --yes")
	c.run("ebb prune lab -N %d --cleanup=never --yes", dead.id)
	successor.expectState("Up")
	successor.host.expectFiles(tikvData, tikvAutostart)
	successor.host.run("systemctl is-active " + tikvUnit)

	// Its ID names the new store without doubt.
	c.run("ebb scale-in lab -N %d --prune --yes", successor.id)
	successor.host.expectNoFiles(tikvData, tikvAutostart)
}

// To PD, an overloaded store looks like one whose disk hangs. That must not keep ebb from starting a repair.
func TestRepairBesideOverloadedStore(t *testing.T) {
	c := startScenario(t)
	dead := c.storeIn("z1")
	target := c.addStore("z1")

	// TiKV gets the lowest priority, and shares one core with a busy loop. If Linux schedules each session as a group,
	// only the priority of that group counts.
	target.host.run(`set -e
		systemd-run --unit busy taskset -c 0 sh -c "while :; do :; done"
		pid=$(pidof tikv-server)
		taskset -a -p -c 0 $pid >/dev/null
		renice 19 $(ls /proc/$pid/task) >/dev/null
		[ ! -e /proc/$pid/autogroup ] || echo 19 >/proc/$pid/autogroup`)
	dead.host.powerOff()
	dead.waitUntilSilent()
	dead.waitForElections()
	c.waitUntil("PD reports a slow store", func() bool { return target.refresh().slowScore >= 80 })

	job := c.start("ebb scale-in lab -N %d --prune --cleanup=never --yes", dead.id)
	job.waitUntil("the repair has started", func() bool { return dead.refresh().state == "Offline" })

	// A restart resets the priority, and the slow score, which would take minutes to fall.
	target.host.run("systemctl stop busy")
	target.host.crash(tikvUnit)
	target.host.run("systemctl start " + tikvUnit)
	job.expectExit(0)
	dead.expectState("Tombstone")
}

// The data disk of a store becomes read-only, and its logs are elsewhere. Only standard error has the reason.
func TestReadOnlyDisk(t *testing.T) {
	c := startScenario(t)
	old := c.storeIn("z1")

	h := c.newHost()
	topology := fmt.Sprintf("tikv_servers: [{host: %s, log_dir: /logs/tikv, config: {server.labels: {zone: z1, host: %s}}}]",
		h.ip(), h.name())
	c.run("%s --yes", c.scaleOutCommand(topology))
	s := h.adoptStore()
	old.prune()

	// Only a disk error makes a file system read-only while it has writers. The test therefore kills TiKV, and logs the
	// crash that follows such an error.
	h.crash(tikvUnit)
	h.run(`set -e
		date '+[%Y/%m/%d %T.000 %:z] [FATAL] [lib.rs:1] ["failed to get snapshot after 5 times"]' >>/logs/tikv/tikv.log
		mount --bind /data /data
		mount -o remount,bind,ro /data
		systemctl start ` + tikvUnit)
	s.waitUntilSilent()
	s.waitForElections()

	var diagnosis *process

	c.waitUntil("the diagnosis quotes the latest start", func() bool {
		diagnosis = c.start(`ebb diagnose lab --jq '.causes[] | select(.name == "process-failure") | . + {type: "cause"}'`)
		diagnosis.wait()

		return strings.Contains(diagnosis.text(), "Read-only file system (os error 30)")
	})

	var cause struct{ Summary, Remediation string }
	diagnosis.decode("cause", &cause)

	if !strings.Contains(cause.Summary, "/data on "+h.ip()) || !strings.Contains(cause.Remediation, "/logs/tikv/tikv_stderr.log") {
		t.Errorf("the diagnosis lacks the mount point or the log: %+v", cause)
	}

	c.start("ebb diagnose lab").expectExit(0, exitRefused) // for the transcript

	h.run("umount -l /data && systemctl restart " + tikvUnit)
	s.waitForState("Up")
	c.eventually("every Region has its replicas", c.checkReplicas)

	c.addStore("z1")
	s.prune()
	h.expectNoFiles("/logs/tikv")
}
