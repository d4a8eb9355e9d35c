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

	return dead
}

// The store of a dead host is removed at once, and the host is cleaned when it returns.
func TestDeadHost(t *testing.T) {
	c := startScenario(t)
	dead := loseHost(c)

	diagnosis := c.run("ebb diagnose lab")
	c.run("%s", diagnosis.printedCommand(fmt.Sprintf("check lab -N %d", dead.id)))
	c.run("ebb scale-in lab -N %d --prune --cleanup=later --yes", dead.id)
	dead.expectState("Tombstone")
	c.must(c.checkTopology())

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

// A crashed store is fenced and marked as destroyed. Its files stay until a prune.
func TestForceRemove(t *testing.T) {
	c := startScenario(t)
	dead := c.storeIn("z1")
	c.addStore("z1")
	dead.host.crash(tikvUnit)
	dead.waitUntilSilent()
	dead.waitForElections()

	c.run("ebb force-remove lab -N %d --observe 20s --yes --cluster-id %d", dead.id, c.id)
	dead.expectState("Tombstone")
	dead.host.expectFiles(tikvData)
	dead.host.run("! systemctl start " + tikvUnit)
	c.must(c.checkTopology())

	if !dead.refresh().isDestroyed {
		t.Error("PD has not marked the store as destroyed")
	}

	c.run("ebb prune lab -N %d --yes", dead.id)
	dead.expectPruned()
}

// With two of three stores down, every Region needs one of them back.
func TestForceRemoveRefusesLostMajority(t *testing.T) {
	c := startScenario(t)
	first, second := c.storeIn("z1"), c.storeIn("z2")
	first.host.crash(tikvUnit)
	second.host.crash(tikvUnit)
	first.waitUntilSilent()
	second.waitUntilSilent()

	var event struct {
		Plan struct{ Losses struct{ Lost int } }
	}
	c.start("ebb force-remove lab -N %d --observe 20s --yes --cluster-id %d -o json", first.id, c.id).
		expectExit(exitRefused).decode("plan", &event)

	if got, want := event.Plan.Losses.Lost, len(first.regions()); got != want {
		t.Errorf("the plan has %d lost Regions, want %d", got, want)
	}

	first.host.run("systemctl start " + tikvUnit)
	second.host.run("systemctl start " + tikvUnit)
}

// PD loses the record of a dead store. Its own repairs are off, so only ebb can remove the peers.
func TestOrphanPeers(t *testing.T) {
	c := startScenario(t)
	enableRepairs := c.configurePD("replica-schedule-limit", 0)
	dead := loseHost(c)
	peers := len(dead.regions())

	c.callPD("POST", "/v3/kv/deleterange", object{"key": fmt.Appendf(nil, "/pd/%d/raft/s/%020d", c.id, dead.id)}, nil)
	c.run("tiup cluster restart lab -R pd --yes %s", tiupTimeouts)
	dead.expectState("absent")

	// While the topology has the node, its store could still return.
	c.start("ebb orphans apply lab --include-wait --yes").expectExit(exitRefused)
	c.run("tiup cluster scale-in lab -N %s --force --yes", dead.address)

	// ebb holds the peers back until their Regions have reported to the restarted PD.
	c.waitUntil("ebb can remove every orphan peer", func() bool {
		var list struct{ Summary struct{ Safe, Wait int } }
		c.start("ebb orphans lab --jq '{type, summary}'").expectExit(exitRefused).decode("orphans", &list)

		return list.Summary.Safe+list.Summary.Wait == peers
	})

	c.run("ebb orphans apply lab --include-wait --yes")

	if left := len(dead.regions()); left > 0 {
		t.Fatalf("%d of %d orphan peers are left", left, peers)
	}

	enableRepairs()
	c.run("ebb orphans lab")
}
