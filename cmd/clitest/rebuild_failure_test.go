package clitest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/pdclient/cluster"
)

// These tests add a second fault to a rebuild, or clean its host afterwards.

// bootWithoutDataDisk leaves the disk that fstab lists unmounted. TiKV creates a database below the mount point, and PD
// rejects it.
func (r *rebuild) bootWithoutDataDisk() {
	s := r.store
	s.ID, s.Created = 9, time.Now()

	files := s.Files()
	files.Remove(finishDeploy)

	r.host.shell(`rm -r /nvme; : >$deploy/conf/tikv.toml; mv /tidb-data /away
echo '/dev/sdb /tidb-data ext4 nofail' >/etc/fstab; tool lsblk 'echo /dev/sdb ext4'`)
	r.host.write(storeFileMode, files)
	r.host.shell(`printf %s "$1" >>$deploy/log/tikv.log`, s.Duplicate(s.Created, 4))
}

func TestRebuildRefusesSystemDisk(t *testing.T) {
	t.Parallel()

	for name, repair := range map[string]string{
		"a new disk is mounted":       `mount -t tmpfs new /tidb-data; mkdir $data`,
		"the mount point has a slash": `mount -t tmpfs new /tidb-data; mkdir $data; echo 'new /tidb-data/ ext4' >/etc/fstab`,
		"the data has its own disk":   `disk $data`,
		"fstab no longer lists it":    `: >/etc/fstab`,
	} {
		t.Run(name, func(t *testing.T) {
			r := newRebuild(t)
			r.bootWithoutDataDisk()
			r.refuse(rebuildCommand, "remove it from /etc/fstab")

			r.host.shell(`rm /tools/lsblk; ` + repair)
			r.run(rebuildCommand+" --dry-run", true, "")
		})
	}
}

func TestPruneAcceptsLinkedMountPoint(t *testing.T) {
	r := newRebuild(t)
	r.addStore(5, "127.9.8.5", 20160)
	r.host.shell(`relocate /tidb-data /mnt/disk; disk /mnt/disk; echo '/dev/sdb /tidb-data ext4' >/etc/fstab`)
	r.run("scale-in -N 4 --prune", true, "")
}

func TestRemovalWithoutDataDisk(t *testing.T) {
	t.Parallel()

	for name, lines := range map[string][]string{
		"scale-in":     {"fence -N 4", "scale-in -N 4 --wait"},
		"force-remove": {"force-remove -N 4"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRebuild(t)
			r.addStore(5, "127.9.8.5", 20160)
			r.bootWithoutDataDisk()

			if output := r.run("scale-in -N 4 --dry-run", true, "system disk"); !strings.Contains(output, "ebb fence") {
				t.Error("the plan does not name ebb fence")
			}

			for _, line := range lines {
				if strings.Contains(r.run(line, true, ""), "will register") {
					t.Errorf("%s warns of a unit that is masked", line)
				}
			}

			r.refuse("prune -N 4", "not mounted")
		})
	}
}

// failNewStore makes store 9 three hours old, and stops it.
func (r *rebuild) failNewStore() {
	s, started := r.store, r.pd.Now().Add(-3*time.Hour)
	s.ID = 9

	r.onSleep = nil
	r.pd.EditStore(9, func(s *cluster.Store) { s.StartTime = started })
	r.pd.Silence(4, 4*time.Hour)
	r.pd.Silence(9, 10*time.Minute)
	r.host.shell(`printf %s "$1" >>$deploy/log/tikv.log; find $data -type f -exec touch -d '3 hours ago' {} +
echo "[$(date '+%Y/%m/%d %T').000 +00:00] [FATAL] [server.rs:1] [\"Corruption: bad block\"]" >>$deploy/log/tikv.log
systemctl stop `+finishUnit, s.Start(time.Now().Add(-3*time.Hour)))
}

// oldCopyOf returns the directory to which a rebuild moves the database of a store.
func (r *rebuild) oldCopyOf(id cluster.StoreID) string {
	return fmt.Sprintf("%s.ebb-%d-%d", finishData, r.store.ClusterID, id)
}

func TestRebuildOfFailedNewStore(t *testing.T) {
	r := newRebuild(t)
	r.startCopying(" --timeout 20s")
	r.failNewStore()
	r.isCopyHeld = true
	r.run("diagnose", false, "-N 9 --rebuild --dry-run")

	r.onSleep = func() {
		if _, exists := r.pd.Store(10); !exists && r.host.isUnitRunning() {
			r.addStore(10, finishHost, 20160)
		}

		r.pd.EndScaleIns()
	}
	r.run("force-remove -N 9 --rebuild", true, " as store 10")
	r.host.shell(`ls "$1/db/IDENTITY" "$2/db/IDENTITY"`, r.oldCopyOf(4), r.oldCopyOf(9))

	r.isCopyHeld = false
	r.run("resume", true, " as store 10")
}

func TestFilesOfDestroyedSuccessorStay(t *testing.T) {
	r := newRebuild(t)
	r.complete(rebuildCommand)
	r.pd.AddRegions(2, 2, 3, 9)
	r.failNewStore()
	r.run("force-remove -N 9 --timeout 10s", false, "")

	r.refuse("prune -N 4"+r.overrideRebuild(), "now uses its address")
}

// expectOldCopy verifies that an output names the old copy of store 4, and whether it has the command that deletes it.
func (r *rebuild) expectOldCopy(output string, isDeletable bool) {
	r.t.Helper()

	if !strings.Contains(output, r.oldCopyOf(4)) {
		r.t.Error("the output does not name the old copy")
	}

	if got := strings.Contains(output, "rm -rf"); got != isDeletable {
		r.t.Errorf("the output has the command that deletes the old copy: %t, want %t", got, isDeletable)
	}
}

func (r *rebuild) expectRecordOfOldStore(want bool) {
	r.t.Helper()

	if _, got := r.pd.Store(4); got != want {
		r.t.Errorf("PD has a record of store 4: %t, want %t", got, want)
	}
}

func TestPruneAfterFailedRebuild(t *testing.T) {
	t.Parallel()

	for name, fail := range map[string]func(*rebuild){
		"no store registers":     func(r *rebuild) { r.run(rebuildCommand, false, "no new store has registered") },
		"the copy has no record": func(r *rebuild) { r.interrupt("rename", 2, true) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRebuild(t)
			r.onSleep = nil
			fail(r)
			r.addStore(5, "127.9.8.5", 20160)
			_ = r.sleep(t.Context(), time.Minute) // the test has just started

			prune := "prune -N 4" + printedOverride.FindString(r.run("prune -N 4", false, "chose --rebuild"))
			r.expectOldCopy(r.run(prune+" --dry-run", true, ""), true)

			output := r.run(prune, true, "")
			r.expectNodeRemoved()
			r.run("resume", true, "no unfinished jobs")
			r.run("prune", true, "")
			r.expectRecordOfOldStore(true)

			r.host.shell(`rm -r "$1"`, r.oldCopyOf(4)) // the copy of the Raft log remains
			r.run(prune, true, "/nvme/raft.ebb-")
			r.expectRecordOfOldStore(true)

			r.deleteOldCopy(output[strings.LastIndex(output, "rm -rf"):])
			r.run(prune, true, "")
			r.expectRecordOfOldStore(false)
		})
	}
}

func TestPruneOfNewStoreNamesOldCopy(t *testing.T) {
	t.Parallel()

	for name, isRepaired := range map[string]bool{"during the copy": false, "after the rebuild": true} {
		t.Run(name, func(t *testing.T) {
			r := newRebuild(t)
			r.isCopyHeld = !isRepaired
			r.ebb(r.commandLine(rebuildCommand + " --timeout 1m"))
			r.failNewStore()
			r.addStore(5, "127.9.8.5", 20160)
			r.onSleep = func() {
				if s, _ := r.pd.Store(9); s.Leaving() {
					r.pd.MoveRegions(9, s.RegionCount)
					r.pd.EndScaleIns()
				}
			}

			r.expectOldCopy(r.run("scale-in -N 9 --prune --dry-run", true, ""), isRepaired)

			_, result, _ := strings.Cut(r.run("scale-in -N 9 --prune -o json", true, ""), `"remarks"`)
			r.expectOldCopy(result, isRepaired)
			r.expectNodeRemoved()
			r.expectRecordOfOldStore(true)
			r.host.shell(`[ ! -e $data ]; ls "$1/db/IDENTITY"`, r.oldCopyOf(4))
		})
	}
}

func TestRebuildKeepsOldCopyOfEarlyTombstone(t *testing.T) {
	r := newRebuild(t)
	r.expectOldCopy(r.startCopying(" --timeout 20s"), false)

	r.pd.EditStore(4, func(s *cluster.Store) { s.State = cluster.Tombstone })
	r.expectOldCopy(r.run(rebuildCommand, false, "still have a peer"), false)
}

func TestRebuildKeepsOldCopyWithoutMajority(t *testing.T) {
	r := newRebuild(t)
	r.startCopying(" --timeout 20s")
	r.pd.Silence(3, time.Hour)

	for _, flags := range []string{"", " -o json"} {
		code, output := r.ebbWhileCopying(r.commandLine(rebuildCommand + " --timeout 10s" + flags))
		if r.expectOldCopy(output, false); code == cmd.ExitDone {
			t.Error("the rebuild has finished")
		}
	}

	if output := r.inspect("diagnose"); !strings.Contains(output, "start store 3 ") || strings.Contains(output, "rm -rf") {
		t.Error("diagnose does not advise to start only store 3")
	}
}

// inspectionCommands explain why the copy of store 4 has stalled.
var inspectionCommands = []string{
	"diagnose",
	"watch --timeout 70s",
	"resume --timeout 70s",
	rebuildCommand + " --timeout 70s",
}

// inspect runs a command while no Region moves, and returns its output.
func (r *rebuild) inspect(line string) string {
	if strings.HasPrefix(line, "watch") { // it takes no approval
		line += " -t " + r.topology
	} else {
		line = r.commandLine(line)
	}

	_, output := r.ebbWhileCopying(line)

	return output
}

// fillDisk leaves store 9 too little space to receive a Region.
func (r *rebuild) fillDisk() {
	r.pd.EditStore(9, func(s *cluster.Store) { s.Capacity.Bytes, s.Available.Bytes, s.RegionCount = 100<<30, 5<<30, 100 })
}

func TestOldCopyFillsDisk(t *testing.T) {
	r := newRebuild(t)
	r.host.shell(`tool df 'echo; echo disk 100 79 21 79% /'`)
	r.expectOldCopy(r.startCopying(" --accept-risk=low-space --timeout 20s"), false)
	r.fillDisk()

	for _, line := range inspectionCommands {
		r.expectOldCopy(r.inspect(line), true)
	}

	if !strings.Contains(r.inspect("display"), "old data of store 4") {
		t.Error("display does not name the old copy")
	}

	// One Region loses its majority, while the other still waits only for the space.
	movePeer := func(from, to cluster.StoreID) {
		r.pd.EditRegion(1001, func(region *cluster.Region) {
			i := slices.IndexFunc(region.Peers, func(p cluster.Peer) bool { return p.StoreID == from })
			region.Peers[i].StoreID = to
		})
	}
	movePeer(2, 77)

	for _, line := range inspectionCommands {
		if strings.Contains(r.inspect(line), "rm -rf") {
			t.Errorf("%s advises to delete the old copy while a Region has no majority", line)
		}
	}

	movePeer(77, 2)
	r.complete("resume")
	r.expectOldCopy(r.inspect("diagnose"), true)
}

func TestInterruptedRebuildNeedsNoOtherStore(t *testing.T) {
	r := newRebuild(t)
	r.interrupt("rename", 1, false)

	for _, line := range []string{"diagnose", "display", "watch --timeout 70s"} {
		if output := r.inspect(line); strings.Contains(output, "add a TiKV store") || !strings.Contains(output, "ebb resume") {
			t.Errorf("%s does not advise only to continue the rebuild", line)
		}
	}

	r.complete("resume")
}
