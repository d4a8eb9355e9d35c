package acceptance

import (
	"fmt"
	"regexp"
	"testing"
)

// The only store of a zone has damaged files, and a separate Raft directory. The operator runs what ebb prints.
func TestRebuildDamagedStore(t *testing.T) {
	c := startScenario(t)
	damaged := c.replaceWithSeparateRaftDir("z3")
	h := damaged.host

	h.crash(tikvUnit)
	h.run("printf damaged >" + tikvData + " && systemctl start " + tikvUnit)
	damaged.waitUntilSilent()
	damaged.waitForElections()

	c.waitForCause("its data is damaged")
	check := c.start("ebb diagnose lab").expectExit(exitRefused).printedCommand("--rebuild")

	// Before 7.6, TiKV takes any entry of its Raft directory for Raft data.
	if *version < "v7.6" {
		h.run("mkdir /nvme/raft/backup")
		c.start("%s", check).expectExit(exitRefused)
		h.run("mv /nvme/raft/backup /nvme")
	} else {
		h.addUnrelatedFiles("/nvme/raft/backup/full.tar")
	}

	dryRun := c.run("%s", check)

	// This is also the limit of a store that registers later.
	c.pd("POST", "/stores/limit", object{"type": "add-peer", "rate": comparisonLimit}, nil)

	rebuild := c.start("%s", dryRun.printedCommand("--cluster-id"))
	successor := c.findStore("in place of the damaged one", func(s store) bool { return s.host == h && s.id != damaged.id })
	damaged.followRepair(rebuild, successor)
	c.pd("POST", "/stores/limit", object{"rate": storeLimit}, nil)

	damaged.expectState("Tombstone")
	h.expectFiles(tikvAutostart, "/data/tikv-20160.ebb-*/db/*.sst", "/nvme/raft.ebb-*/*.raftlog")

	if !h.isMonitored() {
		t.Error("Prometheus has lost the targets of the host")
	}

	// Neither a repetition, a prune nor the deletion of the old copy touches the new store.
	c.run("ebb force-remove lab -N %d --rebuild --yes --cluster-id %d", damaged.id, c.id)
	c.run("ebb prune lab --yes")
	h.run(regexp.MustCompile(`rm -rf .*`).FindString(rebuild.text()))
	h.expectNoFiles("/data/*.ebb-*", "/nvme/*.ebb-*")
	h.expectFiles(tikvData, "/nvme/raft/*.raftlog")
	h.run("systemctl is-active " + tikvUnit)
	successor.expectState("Up")
}

// PD loses the record of a dead store. Its own repairs are off, so only ebb can remove the peers.
func TestOrphanPeers(t *testing.T) {
	c := startScenario(t)
	enableRepairs := c.configurePD("replica-schedule-limit", 0)
	dead := loseHost(c)
	peers := len(dead.regions())

	if peers == 0 {
		t.Fatal("the dead store has no peers")
	}

	c.callPD("POST", "/v3/kv/deleterange", object{"key": fmt.Appendf(nil, "/pd/%d/raft/s/%020d", c.id, dead.id)}, nil)
	c.run("tiup cluster restart lab -R pd --yes %s", tiupTimeouts)
	dead.expectState("absent")

	// While the topology has the node, its store could still return.
	refusal := c.start("ebb orphans apply lab --include-wait --yes").expectExit(exitRefused)
	c.run("%s --yes", refusal.printedCommand("tiup cluster scale-in"))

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

	if dead.host.isMonitored() {
		t.Error("Prometheus still scrapes the store or its host")
	}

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
	c.start("ebb force-remove lab -N %d --observe 20s --timeout 2m --yes --cluster-id %d -o json", first.id, c.id).
		expectExit(exitRefused).decode("plan", &event)

	if got, want := event.Plan.Losses.Lost, len(first.regions()); got != want {
		t.Errorf("the plan has %d lost Regions, want %d", got, want)
	}

	first.host.run("systemctl start " + tikvUnit)
	second.host.run("systemctl start " + tikvUnit)
}
