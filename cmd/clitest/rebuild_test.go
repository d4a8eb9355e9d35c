package clitest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/host/ownership/ownershiptest"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

const rebuildCommand = "force-remove -N 4 --rebuild"

// A rebuild is a removal in which store 4 has damaged files and a separate Raft directory. There are three stores,
// so no other can take its Regions. On empty directories, the unit becomes store 9.
type rebuild struct {
	*removal
	// isRegistrationHeld keeps the new TiKV from registering after it has written its files.
	isRegistrationHeld bool
	// newFiles is the inventory of the new store, from the time of its start.
	newFiles []string
}

// newRebuild returns a rebuild of a store with few subdirectories, because each one costs every inspection a dozen processes.
func newRebuild(t *testing.T) *rebuild {
	r := newRebuildWithAllFiles(t)
	r.host.shell(`cd $data; rm -r import snap tablets raft-engine db/archive db/titandb
rm -r $deploy/bin.old.* $deploy/tls ` + finishExporters + ` /tidb-data/monitor-9100`)

	return r
}

func newRebuildWithAllFiles(t *testing.T) *rebuild {
	t.Parallel()

	return damageStore(newRemoval(t, t.TempDir()))
}

// damageStore turns a removal into a rebuild.
func damageStore(base *removal) *rebuild {
	r := &rebuild{removal: base}
	r.onSleep, r.verifiesAdvice = r.runTiKV, true
	r.pd.Silence(4, time.Hour)
	r.pd.DropStore(1)
	r.pd.AddRegions(2, 2, 3, 4)
	r.editTopology("  - host: 127.9.8.1\n", "")
	r.host.shell(`own /nvme/raft/0000000000000001.raftlog; : >/nvme/raft/notes; mkdir -p $deploy/conf
printf '[raft-engine]\ndir = "/nvme/raft"\n' >$deploy/conf/tikv.toml
mkdir -p $deploy/bin; printf %s "$1" >$deploy/bin/tikv-server; chmod u+x $deploy/bin/tikv-server $deploy/scripts/run_tikv.sh
echo "[$(date '+%Y/%m/%d %T').000 +00:00] [FATAL] [server.rs:1] [\"Corruption: bad block\"]" >>$deploy/log/tikv.log`,
		readText(r.t, "testdata/finish/tikv-server"))

	return r
}

func (r *rebuild) runTiKV() {
	if !r.host.isUnitRunning() {
		return
	}

	if !r.host.has(finishData + "/db/IDENTITY") {
		r.writeNewStore()
	}

	old, _ := r.pd.Store(4)
	if _, exists := r.pd.Store(9); !exists && r.newFiles != nil && old.PhysicallyDestroyed && !r.isRegistrationHeld {
		r.addStore(9, finishHost, 20160)
	}
}

func (r *rebuild) writeNewStore() ownershiptest.Store {
	if r.host.has("/nvme/raft/0000000000000001.raftlog") {
		r.t.Error("the new store has started with the old Raft log")
	}

	s := r.store
	s.ID, s.Created = 9, time.Now()

	files := s.Files()
	files.Remove(finishDeploy)
	files["/nvme/raft/0000000000000009.raftlog"] = ownershiptest.File{}
	r.host.write(otherFileMode, files)
	r.newFiles = r.dataFiles()

	return s
}

func (r *rebuild) dataFiles() []string {
	return lists.Where(r.host.inventory(), regexp.MustCompile(` (`+finishData+`|/nvme/raft)/`).MatchString)
}

// commandLine adds the cluster and the approval to a command.
func (r *rebuild) commandLine(line string) string {
	if !strings.HasPrefix(line, "di") { // diagnose and display change nothing
		line += fmt.Sprint(" --yes --cluster-id ", r.store.ClusterID)
	}

	return line + " -t " + r.topology
}

// run approves a command, verifies whether it succeeds, and returns its output, which must contain want.
func (r *rebuild) run(line string, succeeds bool, want string) string {
	r.t.Helper()

	code, output := r.ebb(r.commandLine(line))
	if (code == cmd.ExitDone) != succeeds || !strings.Contains(output, want) {
		r.t.Fatalf("ebb %s: exit code %d, want success %t and %q", line, code, succeeds, want)
	}

	return output
}

// interrupt fails a rebuild at the nth command with a name, before or after the host has run it.
func (r *rebuild) interrupt(name string, n int, isApplied bool) {
	r.host.beforeRun = func(ctx context.Context, c sshexec.Cmd) error {
		if c.Name != name {
			return nil
		}

		if n--; n != 0 {
			return nil
		}

		var err error
		if isApplied {
			_, err = r.host.enter(ctx, c.Argv)
		}

		return errors.Join(err, errors.New("connection lost"))
	}

	r.run(rebuildCommand, false, "connection lost")
}

// complete runs the command that finishes the rebuild, and verifies the result.
func (r *rebuild) complete(line string) string {
	r.t.Helper()

	output := r.run(line, true, " as store 9")
	r.verify()

	return output
}

func (r *rebuild) verify() {
	r.t.Helper()
	r.host.shell(`ls $data.ebb-*/db/IDENTITY /nvme/raft.ebb-*/*1.raftlog /nvme/raft/notes $deploy/log/tikv.log /run/*.enabled /run/*.pid`)

	if now := r.dataFiles(); !slices.Equal(now, r.newFiles) {
		r.t.Errorf("the files of the new store have changed: %q, want %q", now, r.newFiles)
	}

	if text := readText(r.t, r.topology); !strings.Contains(text, finishHost) || strings.Contains(text, "offline: true") {
		r.t.Errorf("the node was removed or is marked:\n%s", text)
	}

	if old, exists := r.pd.Store(4); !exists || old.State != cluster.Tombstone {
		r.t.Error("PD has no Tombstone record of the old store")
	}

	r.run("resume", true, "no unfinished jobs")
}

// refuse verifies that a command fails without moving anything.
func (r *rebuild) refuse(line, want string) string {
	r.t.Helper()

	before := r.dataFiles()
	output := r.run(line, false, want)

	if !slices.Equal(before, r.dataFiles()) {
		r.t.Fatal("a refused command has changed the data")
	}

	return output
}

// overrideRebuild returns the flag that overrides the protection of store 4. ebb does not offer it once a new store
// has the node.
func (r *rebuild) overrideRebuild() string {
	r.t.Helper()

	if printedOverride.MatchString(r.refuse("prune -N 4", "chose --rebuild")) {
		r.t.Error("ebb offers an override that cannot work")
	}

	var protection struct{ ID string }
	if err := json.Unmarshal(r.pd.Value("/ebb/protection/4/rebuild"), &protection); err != nil {
		r.t.Fatal(err)
	}

	return " --override=" + protection.ID
}

// deleteOldCopy runs the command that ebb has printed, and verifies that no part of the old copy remains.
func (r *rebuild) deleteOldCopy(output string) {
	r.t.Helper()
	r.host.shell(regexp.MustCompile(`rm -rf .*`).FindString(output) + `; [ -z "$(find /nvme /tidb-data /mnt -name '*ebb-*')" ]`)
}

// ebbWhileCopying is like ebb, but no Region moves. On a real cluster, the copy takes hours.
func (r *rebuild) ebbWhileCopying(line string) (cmd.ExitCode, string) {
	defer func(before bool) { r.isCopyHeld = before }(r.isCopyHeld)

	r.isCopyHeld = true

	return r.ebb(line)
}

// startCopying runs a rebuild until store 9 has registered. Store 4 stays Offline, with all of its peers.
func (r *rebuild) startCopying(flags string) string {
	r.t.Helper()

	code, output := r.ebbWhileCopying(r.commandLine(rebuildCommand + flags))
	if _, exists := r.pd.Store(9); !exists || code != cmd.ExitInProgress {
		r.t.Fatal("the rebuild is not in progress")
	}

	return output
}

var printedOverride = regexp.MustCompile(` --override=\w+`)

func TestRebuildFollowsDiagnosis(t *testing.T) {
	r := newRebuildWithAllFiles(t)
	r.run("diagnose", false, "-N 4 --rebuild --dry-run")
	output := r.complete(rebuildCommand)

	r.complete(rebuildCommand)
	r.complete("force-remove --rebuild -N " + r.store.Address)
	r.run("prune", true, "Nothing to prune")

	r.refuse("prune -N "+r.store.Address, "protected")
	r.refuse("prune -N 4"+r.overrideRebuild(), "now uses its address")
	r.verify()

	r.deleteOldCopy(output)
}

// A real TiKV registers some seconds before its first heartbeat.
func TestRebuildWaitsForFirstHeartbeat(t *testing.T) {
	r := newRebuild(t)
	r.onSleep = func() {
		r.runTiKV()

		if _, exists := r.pd.Store(9); exists {
			r.pd.EditStore(9, func(s *cluster.Store) { s.LastHeartbeat = pdtest.NeverBeat })
		}
	}
	r.run(rebuildCommand, false, "sent a heartbeat")

	r.onSleep = r.runTiKV
	r.pd.Revive(9)
	r.complete(rebuildCommand)
}

func TestPruneRemovesFencedUnitFile(t *testing.T) {
	r := newRebuild(t)
	r.addStore(5, "127.9.8.5", 20160)
	r.run("force-remove -N 4", true, "")
	r.host.shell(`[ -f $unit.ebb-fenced ]`)

	r.run("prune -N 4", true, "")
	r.host.shell(`[ ! -e $unit.ebb-fenced ]`)
}

func TestRebuildContinuesAfterInterruption(t *testing.T) {
	t.Parallel()

	for name, test := range map[string]struct {
		command   string
		n         int
		isApplied bool
		next      string
	}{
		"after the mask":        {"mask-unit", 1, true, rebuildCommand},
		"before the first move": {"rename", 1, false, "resume"},
		"between the moves":     {"rename", 2, false, "force-remove --rebuild -N " + finishHost},
		"after the moves":       {"rename", 2, true, "resume"},
		"after the start":       {"start-unit", 1, true, rebuildCommand},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRebuild(t)
			r.interrupt(test.command, test.n, test.isApplied)
			r.pd.Silence(4, 2*time.Hour) // a new PD leader reports an earlier heartbeat
			r.deleteOldCopy(r.complete(test.next))
		})
	}
}

func TestRebuildContinuesPartialMove(t *testing.T) {
	r := newRebuildWithAllFiles(t)
	r.host.shell(`tool mv 'case "$*" in *./IDENTITY*) exit 1 ;; esac; exec /bin/mv "$@"'`)
	r.run(rebuildCommand, false, "move the store's files")
	r.host.shell(`[ -L $unit ]; [ ! -e $data/last_tikv.toml ]; rm /tools/mv`)
	r.complete(rebuildCommand)
}

// The old store can be Tombstone while the node still looks like its own.
func TestRebuildProtectsUnregisteredStore(t *testing.T) {
	r := newRebuild(t)
	r.addStore(5, "127.9.8.5", 20160)
	r.isRegistrationHeld = true
	r.run(rebuildCommand, false, "no new store has registered")
	r.refuse(rebuildCommand, "no new store has registered")

	for _, line := range []string{"prune", "prune -N 4 --cleanup=never", "scale-in --prune -N 4", "force-remove -N " + r.store.Address} {
		r.refuse(line, "chose --rebuild")
	}

	r.run("fence -N 4", true, "")
	r.refuse(rebuildCommand, "does not belong to this store")
	r.host.shell(`mv -T $unit.ebb-fenced $unit; systemctl enable ` + finishUnit + `; systemctl start ` + finishUnit)
	r.isRegistrationHeld = false
	r.complete("resume")
}

func TestRebuildTakesOverRunningJob(t *testing.T) {
	t.Parallel()

	for name, test := range map[string]struct{ line, want string }{
		"force-remove": {"force-remove -N 4", "-N 4 --rebuild --dry-run"},
		"scale-in":     {"scale-in -N 4 --prune --accept-risk=stuck-regions", "chose --rebuild"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRebuild(t)
			r.pd.DeleteStore(4)
			r.onSleep = func() {
				if time.Duration(r.elapsed.Load()) > time.Minute { // the job is waiting for PD
					r.onSleep = r.runTiKV
					r.interrupt("start-unit", 1, false)
				}
			}
			r.run(test.line, false, test.want)

			if strings.Contains(readText(t, r.topology), "offline: true") {
				t.Error("the older job has marked the node again")
			}

			r.complete(rebuildCommand)
		})
	}
}

func TestRebuildChecksHostFirst(t *testing.T) {
	t.Parallel()

	for name, test := range map[string]struct{ fault, want, repair, flag string }{
		"read-only": {
			fault: `disk /nvme; mount -o remount,bind,ro /nvme`, want: "read-only", repair: `mount -o remount,bind,rw /nvme`,
		},
		"unmounted": {
			fault: `mv /nvme /away; echo 'x /nvme ext4' >/etc/fstab`, want: "not mounted", repair: `mv /away /nvme; disk /nvme`,
		},
		"low space": {
			fault: `tool df 'echo; echo disk 100 79 21 79% /'`, want: "--accept-risk=low-space", flag: " --accept-risk=low-space",
		},
		"unproven": {
			fault: `rm $data/last_tikv.toml; : >$deploy/log/tikv.log`, want: "move them aside yourself", repair: `mv $data $data.ebb-x; mkdir $data`,
		},
		"no unit": {fault: `mv $unit /away`, want: "restore the unit file", repair: `mv /away $unit`},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRebuild(t)
			r.host.shell(test.fault)
			r.refuse(rebuildCommand, test.want)

			if s, _ := r.pd.Store(4); s.State != cluster.Up {
				t.Fatal("the store has left")
			}

			r.host.shell(test.repair)
			r.complete(rebuildCommand + test.flag)
		})
	}
}

func TestRebuildUsesCapacityOfStore(t *testing.T) {
	r := newRebuild(t)
	r.host.shell(`tool df 'echo; echo disk 100000000 90000000 10000000 90% /'`)
	r.refuse(rebuildCommand, "--accept-risk=low-space")

	r.pd.EditStore(4, func(s *cluster.Store) { s.Capacity.Bytes, s.Available.Bytes = 20<<30, 9<<30 }) // raftstore.capacity
	r.complete(rebuildCommand)
}

func TestRebuildNeedsFenceOnHost(t *testing.T) {
	r := newRebuild(t)
	r.host.loginErr = sshexec.ErrUnreachable
	r.refuse(rebuildCommand+" --accept-risk=unfenced", "could not inspect host")
	r.run("force-remove -N 4 --accept-risk=unfenced --timeout 1m", false, "PD will not replace")

	r.host.loginErr = nil
	r.refuse(rebuildCommand, "ebb fence")
	r.run("fence -N 4", true, "")
	r.complete(rebuildCommand)
}

func TestRebuildNeedsMajorityForMove(t *testing.T) {
	r := newRebuild(t)
	r.host.beforeRun = func(context.Context, sshexec.Cmd) error {
		if s, _ := r.pd.Store(4); s.PhysicallyDestroyed {
			r.pd.Silence(3, time.Hour)
		}

		return nil
	}

	r.refuse(rebuildCommand, "the rebuild has stopped")
	r.refuse(rebuildCommand, "majority")

	r.host.beforeRun = nil
	r.pd.Revive(3)
	r.complete("resume")
}

func TestRebuildObeysProtections(t *testing.T) {
	r := newRebuild(t)
	r.pd.DeleteStore(4)
	r.run("scale-in -N 4 --prune --cleanup=never --accept-risk=stuck-regions --timeout 1m", false, "")
	line := rebuildCommand + printedOverride.FindString(r.refuse(rebuildCommand, "chose --cleanup=never"))

	r.host.shell(`tool mkdir 'exit 1'`)
	r.refuse(line, "move the store's files")
	r.host.shell(`rm /tools/mkdir`)

	r.run("cancel-offline -N 4", false, "")
	output := r.refuse(line, "cancelled it")
	r.complete(line + strings.Join(regexp.MustCompile(` --override=[\w,]+`).FindAllString(output, -1), ""))
}

func TestRebuildMovesNothingOnNewDisk(t *testing.T) {
	r := newRebuild(t)
	r.host.shell(`mv $data $data.ebb-x; mv /nvme/raft /nvme/raft.ebb-x; own /nvme/raft/notes; systemctl start ` + finishUnit)
	s := r.writeNewStore()
	r.host.shell(`printf %s "$1" >>$deploy/log/tikv.log`, s.Duplicate(s.Created, 4))
	r.complete(rebuildCommand)
}

// Anyone can write a job, so another machine does not run it without a review.
func TestRebuildDistrustsStoredJob(t *testing.T) {
	r := newRebuild(t)
	r.interrupt("rename", 1, false)
	r.home = t.TempDir()
	r.complete("resume" + regexp.MustCompile(` --digest \w+`).FindString(r.refuse("resume", "was not approved")))
}

// A second rebuild runs to its end while the first one waits for its host, without the lock.
func TestRebuildIsOvertaken(t *testing.T) {
	t.Parallel()

	for name, test := range map[string]struct {
		// command is delayed at its nth call after the approval.
		command string
		n       int
		want    string
	}{
		"before the mask":  {"inspect-process", 1, "may now run a new store"},
		"before the moves": {"inspect-disk", 2, "now uses this address"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRebuild(t)
			r.host.beforeRun = func(_ context.Context, c sshexec.Cmd) error {
				if c.Name != test.command || len(r.pd.DurableValues("/ebb/job/")) == 0 {
					return nil
				}

				if test.n--; test.n == 0 {
					r.ebb(r.commandLine(rebuildCommand))
				}

				return nil
			}

			r.run(rebuildCommand, false, test.want)
			r.verify()
		})
	}
}

func TestRepeatedRebuildLeavesFailedNewStore(t *testing.T) {
	r := newRebuild(t)
	line := "force-remove --rebuild -N " + r.store.Address
	r.complete(line)

	r.pd.Silence(9, time.Hour)
	r.refuse(line, "protected")
	r.verify()
}

// The older job has the approval to edit Prometheus once the store is Tombstone.
func TestRebuildKeepsPrometheusTargets(t *testing.T) {
	r := newRebuild(t)
	r.editTopology("tikv_servers:", "monitoring_servers:\n  - host: "+finishHost+"\ntikv_servers:")
	r.host.beforeRun = func(_ context.Context, c sshexec.Cmd) error {
		if strings.Contains(strings.Join(c.Argv, " "), "prometheus.yml") {
			t.Errorf("the command %s uses the configuration of Prometheus", c.Name)
		}

		return nil
	}

	r.onSleep = func() {
		if time.Duration(r.elapsed.Load()) > time.Minute { // the job is waiting for PD
			r.onSleep = r.runTiKV
			r.run(rebuildCommand, true, "")
		}
	}
	r.run("force-remove -N 4", false, "Prometheus")
	r.run("prune", true, "")
	r.verify()
}

func TestAbortedRebuildLeavesNoProtection(t *testing.T) {
	r := newRebuild(t)
	r.interrupt("mask-unit", 1, false)

	r.addStore(5, "127.9.8.5", 20160)
	r.run("scale-in -N 4 --prune", true, "")
	r.run("resume", true, "no unfinished jobs")
}

func TestRebuildReportsOnlyItsOwnCopy(t *testing.T) {
	r := newRebuild(t)
	r.complete(rebuildCommand)

	own := fmt.Sprintf("%s.ebb-%d-4", finishData, r.store.ClusterID)
	record := r.pd.Value("/ebb/disk/4")
	r.pd.Put("/ebb/disk/4", regexp.MustCompile(`/nvme/raft[^"]+`).ReplaceAll(record, []byte("/nvme/raft")))

	r.run(rebuildCommand+" -o json", true,
		fmt.Sprintf(`"rebuild":{"new_store_id":9,"host":%q,"old_copy":[%q],"delete_command":"rm -rf %[2]s"}`, finishHost, own))
}

// The host boots without a disk that fstab does not list. Its empty mount point looks like a finished move.
func TestRebuildNeedsDiskAfterReboot(t *testing.T) {
	r := newRebuild(t)
	r.interrupt("start-unit", 1, false)

	r.host.shell(`mv /tidb-data /away; mkdir -p $data; tool lsblk 'echo /dev/sdb ext4'`)
	r.refuse(rebuildCommand, "not mounted")

	r.host.shell(`rmdir $data /tidb-data; mv /away /tidb-data`) // another disk may stay unmounted
	r.complete(rebuildCommand)
}

func TestRebuildMeasuresNestedMount(t *testing.T) {
	r := newRebuild(t)
	r.host.shell(`disk $data; mkdir $data/wal; mount -t tmpfs -o size=1m wal $data/wal; yes | head -c 500k >$data/wal/000007.log
printf '[rocksdb]\nwal-dir = "%s/wal"\n' $data >>$deploy/conf/tikv.toml`)
	r.refuse(rebuildCommand, finishData+"/wal has room for")

	output := r.run(rebuildCommand+" --accept-risk=low-space", true, "")
	r.host.shell(`ls $data/ebb-*/db/IDENTITY $data/wal/ebb-*/000007.log`)
	r.deleteOldCopy(output)
}

func TestRebuildKeepsLinkToDataDirectory(t *testing.T) {
	r := newRebuild(t)
	r.host.shell(`mv $data /mnt/data; ln -s ../mnt/data $data`)
	r.interrupt("start-unit", 1, false)

	output := r.run(rebuildCommand, true, "/mnt/data.ebb-")
	r.host.shell(`ls /mnt/data.ebb-*/db/IDENTITY`)
	r.deleteOldCopy(output)
	r.host.shell(`[ -L $data ]; ls /mnt/data/db/IDENTITY`)
}

func TestRebuildKeepsLinkToDatabase(t *testing.T) {
	r := newRebuild(t)
	r.host.shell(`relocate $data/db /mnt/db`)
	r.refuse(rebuildCommand, "move them aside yourself")

	r.host.shell(`mv /mnt/db /mnt/old; mkdir /mnt/db; ln -sfn ../../mnt/db $data/db`)
	r.run(rebuildCommand, true, "")
	r.host.shell(`[ -L $data/db ]; ls /mnt/db/IDENTITY`)
}

func TestRebuildWarnsOfLinkThatMoves(t *testing.T) {
	r := newRebuild(t)
	r.host.shell(`mkdir /mnt/titan; rm -rf $data/db/titandb; ln -s /mnt/titan $data/db/titandb`)
	r.run(rebuildCommand, true, "the new store will not use /mnt/titan")
}

// A data directory can be a whole disk, on which others use the everyday name db, too. TiKV takes an empty directory
// named tablets for data, so that one must not stay.
func TestRebuildMovesOnlyOwnFilesOfDatabase(t *testing.T) {
	r := newRebuildWithAllFiles(t)
	r.host.shell(`mkdir -p $data/db/mysql $data/tablets/12_5; echo 1 >$data/db/mysql/ibdata1; echo 1 >$data/tablets/12_5/CURRENT`)
	r.complete(rebuildCommand)
	r.host.shell(`[ ! -e $data/tablets ]; [ ! -e "$1/db/mysql" ]; ls $data/db/mysql/ibdata1 "$1/tablets/12_5/CURRENT"`, r.oldCopyOf(4))
}
