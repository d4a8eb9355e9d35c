package acceptance

import (
	"fmt"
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

	c.waitUntil("the store has been silent for a minute", func() bool { return c.start("ebb watch lab").wait() != 0 })
	dead.expectReplicaCounts(exitRefused)

	diagnosis := c.run("ebb diagnose lab")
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
