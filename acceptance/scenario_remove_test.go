package acceptance

import "testing"

// A store is removed step by step while PD balances Regions.
func TestRemoveStore(t *testing.T) {
	c := startScenario(t)
	defer c.configurePD("region-schedule-limit", 2048)()
	old := c.storeIn("z1")
	c.addStore("z1")

	c.run("ebb check lab -N %s", old.address)
	c.run("ebb scale-in lab -N %s --prune --dry-run", old.address)
	old.expectState("Up")

	c.run("ebb scale-in lab -N %s --evict-leader --wait --yes", old.address)
	old.expectState("Tombstone")
	old.host.expectFiles(tikvData, tikvAutostart)

	c.run("ebb prune lab -N %s --yes", old.address)
	old.expectPruned()
}

// With --to, one of two empty stores receives the Regions. PD alone would give half of them to each.
func TestRemoveToStore(t *testing.T) {
	c := startScenario(t)
	old := c.storeIn("z1")
	target, other := c.addStore("z1"), c.addStore("z1")

	c.run("ebb scale-in lab -N %d --to %d --prune --yes", old.id, target.id)
	old.expectPruned()

	// The tokens that a cordoned store still has admit a few Regions.
	if got := other.countLimitedRegions(); got > dataRegions/4 {
		t.Errorf("store %d received %d Regions, and the target store %d", other.id, got, target.countLimitedRegions())
	}

	c.must(c.checkSettings())
	other.prune()
}

// The data directory is a link, and the Raft log and Titan have their own directories. Each also has unrelated files.
func TestRemoveBesideUnrelatedFiles(t *testing.T) {
	c := startScenario(t)
	old := c.storeIn("z1")

	h := c.newHost()
	h.run("mkdir -p -m 777 /ssd/tikv /nvme/raft /hdd/titan && ln -s ../ssd/tikv /data/tikv-20160")
	s := h.addStore("z1",
		"raft-engine.dir: /nvme/raft",
		"rocksdb.titan.enabled: true",
		"rocksdb.titan.dirname: /hdd/titan",
		"rocksdb.defaultcf.titan.min-blob-size: 512B",
		"rocksdb.defaultcf.write-buffer-size: 128KB")
	old.prune()
	c.addStore("z1")

	c.waitUntil("Titan has a blob file", func() bool { return len(h.glob("/hdd/titan/*.blob")) > 0 })
	h.expectFiles("/ssd/tikv/db/*.sst", "/nvme/raft/*.raftlog")
	h.addUnrelatedFiles(
		"/ssd/tikv/data/orders.csv",
		"/data/tikv-20160/data/orders.csv", // The link must still lead to that file.
		"/nvme/raft/backup/full.tar",
		"/hdd/titan/notes.txt",
		"/deploy/tikv-20160/log/cron.log")

	s.prune()
	h.expectNoFiles("/ssd/tikv/*", "/nvme/raft/*", "/hdd/titan/*", "/deploy/tikv-20160/*", "/deploy/tikv-20160/log/*")
}

// The replica of a table migrates from one TiFlash store to another.
func TestRemoveTiFlash(t *testing.T) {
	found, err := hasComponent("tiflash")
	if err != nil {
		t.Fatal(err)
	}

	if !found {
		skipScenario(t, "the mirror has no TiFlash")
	}

	c := startScenario(t)
	addTiFlash := func() store {
		h := c.newHost()
		c.run("%s --yes", c.scaleOutCommand("tiflash_servers: [{host: "+h.ip()+"}]"))

		return h.adoptStore()
	}

	old := addTiFlash()
	c.execSQL("alter table data set tiflash replica 1")
	c.waitUntil("TiFlash has the table", func() bool { return len(old.regions()) >= dataRegions })
	target := addTiFlash()

	old.prune()

	if got := len(target.regions()); got < dataRegions {
		t.Errorf("the new TiFlash store has %d Regions, want %d", got, dataRegions)
	}

	c.execSQL("alter table data set tiflash replica 0")
	c.waitUntil("TiFlash is empty", func() bool { return len(target.regions()) == 0 })
	target.prune()
}
