package acceptance

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// startSlowRemoval starts to replace the store of zone z1, and returns when the first Regions have migrated. The
// migration is slow until the scenario raises the add-peer limit of the target store.
func startSlowRemoval(c *cluster, flags string) (old, target store, job *process) {
	c.t.Helper()

	old = c.storeIn("z1")
	target = c.addStore("z1")
	target.setAddPeerLimit(slowLimit)

	job = c.start("ebb scale-in lab -N %d --prune --yes %s", old.id, flags)
	job.waitUntil("Regions migrate", target.hasData)

	return old, target, job
}

// A cancellation ends the job and keeps the store, even if a timer repeats the command.
func TestCancel(t *testing.T) {
	c := startScenario(t)
	old, target, job := startSlowRemoval(c, "--evict-leader")

	c.run("ebb cancel-offline lab -N %d --yes", old.id)
	job.expectExit(exitCancelled)
	target.setAddPeerLimit(storeLimit)

	refusal := c.start("%s", job.line).expectExit(exitCancelled)
	old.expectState("Up")
	old.host.expectFiles(tikvData, tikvAutostart)
	c.must(c.checkSettings())

	c.run("%s", refusal.printedCommand("--override"))
	old.expectPruned()
}

// PD obeys a pause, and then the rate limit of the automation guide, although the target store could receive
// all Regions within seconds.
func TestPauseRateResume(t *testing.T) {
	c := startScenario(t)
	old, target, job := startSlowRemoval(c, "")

	// These bounds hold on any machine, because a slower one migrates less.
	expectAtMost := func(regionsPerMinute float64) {
		t.Helper()

		const burst = 8 // PD's token bucket admits 5 small Regions, and others can be in flight.

		started, before := time.Now(), old.countLimitedRegions()
		time.Sleep(20 * time.Second)
		migrated, elapsed := before-old.countLimitedRegions(), time.Since(started)
		c.logf("%d of %d Regions migrated in %v", migrated, before, elapsed.Round(time.Second))

		if migrated == before || float64(migrated) > burst+regionsPerMinute*elapsed.Minutes() {
			t.Fatalf("more than %v Regions migrated per minute", regionsPerMinute)
		}
	}

	c.run("ebb pause lab -N %d --yes", old.id)
	target.setAddPeerLimit(storeLimit)
	expectAtMost(0)

	if limit, ok := old.temporaryLimit("remove-peer"); !ok || limit > 0.1 {
		t.Fatalf("the temporary limit of the paused store is %v (set: %t)", limit, ok)
	}

	remaining := old.countLimitedRegions()
	old.setRemovePeerLimit(2)
	c.run("ebb resume lab -N %d --yes", old.id)
	job.waitUntil("Regions migrate again", func() bool { return old.countLimitedRegions() < remaining })
	expectAtMost(2 * 5) // PD counts a small Region as one fifth.

	old.setRemovePeerLimit(storeLimit)
	job.expectExit(0)
	old.expectPruned()
}

// ebb is killed during the migration, and again during the teardown.
func TestKillAndResume(t *testing.T) {
	c := startScenario(t)
	old, target, job := startSlowRemoval(c, "--evict-leader")

	job.kill()
	old.expectState("Offline")

	job = c.start("%s -o json", job.line)
	job.waitForOutput(`"type":"watching"`)
	target.setAddPeerLimit(storeLimit)
	job.waitForOutput(`"step":{"kind":"verify-stopped"`)
	job.kill()

	if !slices.Contains(c.topologyStores(), old.address) {
		t.Fatal("the teardown had finished before ebb was killed")
	}

	c.run("ebb resume lab --yes")
	old.expectPruned()
}

// tiup reads the topology before its prompt, and writes it back afterwards. The store becomes Tombstone in between.
func TestScaleOutDuringJob(t *testing.T) {
	c := startScenario(t)
	old, target, job := startSlowRemoval(c, "")

	h := c.newHost()
	scaleOut := c.start("%s", c.scaleOutCommand(h.tikvTopology("z2")))
	scaleOut.waitForOutput("[y/N]")

	target.setAddPeerLimit(storeLimit)
	old.waitForState("Tombstone", "absent")
	job.waitForOutput("tiup cluster scale-out (PID")
	old.host.expectFiles(tikvData)

	fmt.Fprintln(scaleOut.stdin, "y")
	scaleOut.expectExit(0)
	added := h.adoptStore()
	job.expectExit(0)
	old.expectPruned()
	c.must(c.checkTopology())

	added.prune()
}

// All PD members lose their data during a job. The job finishes after the restore.
func TestRestoreAllPDs(t *testing.T) {
	c := startScenario(t)
	old, target, job := startSlowRemoval(c, "")
	c.run("ebb pd backup lab --dir backups")

	for _, h := range c.pdHosts() {
		h.crash("pd-2379")
		h.run("rm -r /data/pd-2379/*")
	}

	c.run("ebb pd restore lab --dir backups --yes")
	c.run("ebb pd resume lab --yes")
	c.run("tiup cluster reload lab -R tidb --yes %s", tiupTimeouts)

	target.setAddPeerLimit(storeLimit)
	job.expectExit(0)
	old.expectPruned()
}
