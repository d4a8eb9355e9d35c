package acceptance

import (
	"regexp"
	"testing"
)

// The only store of a zone has damaged files, and a separate Raft directory. The operator runs what ebb prints.
func TestRebuildDamagedStore(t *testing.T) {
	c := startScenario(t)
	old := c.storeIn("z3")

	h := c.newHost()
	h.run("mkdir -p -m 777 /nvme/raft")
	damaged := h.addStore("z3", "raft-engine.dir: /nvme/raft")
	h.addUnrelatedFiles("/nvme/raft/backup/full.tar")
	old.prune()

	h.crash(tikvUnit)
	h.run("printf damaged >" + tikvData + " && systemctl start " + tikvUnit)
	damaged.waitUntilSilent()
	damaged.waitForElections()

	diagnosis := c.start("ebb diagnose lab").expectExit(0, exitRefused)
	dryRun := c.run("%s", diagnosis.printedCommand("--rebuild"))
	rebuild := c.run("%s", dryRun.printedCommand("--cluster-id"))

	damaged.expectState("Tombstone")
	successor := h.adoptStore()
	h.expectFiles(tikvAutostart, "/data/tikv-20160.ebb-*/db/*.sst", "/nvme/raft.ebb-*/*.raftlog")

	if !h.isMonitored() {
		t.Error("Prometheus has lost the targets of the host")
	}

	// Neither a repetition, a prune nor the deletion of the old copy touches the new store.
	c.run("%s", rebuild.line)
	c.run("ebb prune lab --yes")
	h.run(regexp.MustCompile(`rm -rf .*`).FindString(rebuild.text()))
	h.expectNoFiles("/data/*.ebb-*", "/nvme/*.ebb-*")
	h.expectFiles(tikvData, "/nvme/raft/*.raftlog")
	h.run("systemctl is-active " + tikvUnit)
	successor.expectState("Up")
}
