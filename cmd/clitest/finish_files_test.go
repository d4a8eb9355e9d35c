package clitest

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/host/ownership/ownershiptest"
	"ebb/internal/x/lists"
	"ebb/sshexec"
)

// ordinaryFiles returns the files that tiup 1.16 and TiKV 8.5 leave besides those that identify a store.
func ordinaryFiles() ownershiptest.Files {
	files := ownershiptest.Exporters(finishExporters)

	for dir, names := range map[string]string{
		finishData: `LOCK space_placeholder_file rocksdb.info raftdb.info rocksdb-2026-01-31T23-59-59.123.info db/000021.sst
			db/000022.log db/MANIFEST-000005 db/OPTIONS-000007 db/LOCK db/archive/000019.log db/titandb/000007.blob
			tablets/12_5/CURRENT tablets/split_14_5/CURRENT tablets/TRASH-16_5/CURRENT db/000023.dbtmp.plain
			import/.temp/upload snap/gen_12_6_7_default.sst raft-engine/LOCK
			raft-engine/0000000000000001.raftlog raft-engine/.raft_disk_fail_fast_probe.tmp`,
		finishDeploy: `bin/tikv-server bin.old.v8.5.6/tikv-server conf/tikv.toml tls/ca.crt tls/tikv.pem log/tikv_stderr.log
			log/tikv-2026-01-31T23-59-59.123.log`,
		finishExporters: `bin/node_exporter/node_exporter bin/blackbox_exporter/LICENSE conf/blackbox.yml log/node_exporter.log`,
	} {
		for name := range strings.FieldsSeq(names) {
			files[dir+"/"+name] = ownershiptest.File{}
		}
	}

	return files
}

// unrelatedNames are everyday names, names that resemble those of a store, and names that attack a shell or a terminal.
var unrelatedNames = []string{
	"backup/backupmeta", "data/mysql/ibdata1", "tmp/dump.sql", "log/access.log", "bin/mysqld", "scripts/run_backup.sh",
	"import/orders.csv", "archive/2025.tar", "raft-engine/notes", "db/mysql/ibdata1", "db/dump.sql", "tablets/inventory.xlsx",
	"tablets/2025_01/sales.csv",
	"db.bak/CURRENT", "tikv.log.bak", "2026-report.log", "20260131.log", "heap-backup/file", "snap/rev2-schema.sql", "000099.log/file", "lock",
	"-rf", "*", " ", "$(reboot)", "a'b\"c\\", "x\ndb", "LOCK\n", "\nend\n", "\x1b[2J", "\xff", ".hidden", "scripts/run_\n.sh",
}

// addUnrelatedFiles puts files of other programs in and beside directories.
func (r *removal) addUnrelatedFiles(dirs ...string) {
	files := ownershiptest.Files{}

	for _, dir := range dirs {
		files[strings.TrimSuffix(dir, "/db")+".old/LOCK"] = ownershiptest.File{}

		for _, name := range unrelatedNames {
			files[dir+"/"+name] = ownershiptest.File{}
		}
	}

	r.host.write(otherFileMode, files)
}

// useSeparateDirs configures further directories, in the topology and on the host.
func (r *removal) useSeparateDirs() {
	var settings []string

	for _, s := range []struct{ key, value, file string }{
		{key: "raft-engine.dir", value: "/mnt/raft", file: "/mnt/raft/0000000000000001.raftlog"},
		{key: "rocksdb.wal-dir", value: "/mnt/wal", file: "/mnt/wal/000012.log"},
		{key: "rocksdb.titan.dirname", value: "../../mnt/titan", file: "/mnt/titan/000007.blob"},
		{key: "slow-log-file", value: "/mnt/logs/slow.log", file: "/mnt/logs/slow.log"},
	} {
		settings = append(settings, s.key+": "+s.value)
		r.host.shell(`echo "$1 = '$2'" >>$deploy/conf/tikv.toml; own "$3"`, s.key, s.value, s.file)
		r.addUnrelatedFiles(path.Dir(s.file))
	}

	r.editTopology("port: 20160}", "port: 20160, config: {"+strings.Join(settings, ", ")+"}}")
}

// useTopLevelData moves the data to /data1, and stops the store.
func (r *removal) useTopLevelData() {
	r.host.shell(stopUnit + `mv $data /data1`)
	r.store.DataDir = "/data1"
	r.deploy(storeFileMode, r.store)
	r.host.shell(`echo 'slow-log-file = "/data1/slow.log"' >$deploy/conf/tikv.toml; own /data1/slow.log`)
	r.editTopology("port: 20160}", "port: 20160, data_dir: /data1}")
}

func TestOrdinaryHostEndsClean(t *testing.T) {
	t.Parallel()

	r := newRemoval(t, t.TempDir())
	r.host.shell(`relocate $deploy/log /mnt/log; systemctl start ` + finishUnit)
	r.follow("scale-in --prune -N 4 -t " + r.topology)

	for _, dir := range []string{finishData, finishDeploy, finishExporters, "/tidb-data/monitor-9100", "/mnt/log"} {
		if r.host.has(dir) {
			t.Errorf("%s remains:\n%s", dir, r.host.shell(`find "$1"`, dir))
		}
	}

	if _, hasRecord := r.pd.Store(4); hasRecord || len(r.commands) != 1 || strings.Contains(r.output, "not recognized") {
		t.Errorf("the removal took the commands %q; PD has the store: %t", r.commands, hasRecord)
	}
}

// --keep-data moves exactly the files that a prune deletes, also on a mount point.
func TestKeepDataMovesOnlyOwnFiles(t *testing.T) {
	t.Parallel()

	r := newRemoval(t, t.TempDir())
	r.addUnrelatedFiles(finishData, finishDeploy)
	r.useSeparateDirs()
	r.host.shell(`disk $data; disk $deploy/log; rm /run/*.enabled`)

	before := r.host.inventory()
	r.follow("scale-in --prune --keep-data -N 4 -t " + r.topology)

	target := regexp.MustCompile(`[./]ebb-\d{8}T\d{6}`)
	restored := lists.Map(r.host.inventory(), func(item string) string {
		if isOwn := strings.HasPrefix(item, fmt.Sprintf("%o ", storeFileMode)); isOwn != target.MatchString(item) {
			t.Errorf("in the wrong place: %q", item)
		}

		return target.ReplaceAllString(item, "")
	})

	for _, item := range before {
		if !slices.Contains(restored, item) && !strings.HasSuffix(item, finishUnit) {
			t.Errorf("lost: %q", item)
		}
	}

	r.host.shell(`ls $data/ebb-*/db/IDENTITY $deploy.ebb-*/conf/tikv.toml $deploy/log/ebb-*/tikv.log`)
}

// A host that was left for later boots without its disks. A nightly prune must neither fail nor give the host up.
func TestDeferredHostIsCleanedWhenItsDisksReturn(t *testing.T) {
	t.Parallel()

	r := newRemoval(t, t.TempDir())
	r.useSeparateDirs()
	r.pd.Silence(4, time.Hour)
	r.host.loginErr = sshexec.ErrUnreachable
	r.follow("scale-in --prune --cleanup=later -N 4 -t " + r.topology)
	r.host.loginErr = nil

	for _, script := range []string{
		`mv $data /mnt/data; mv $deploy /mnt/deploy`,
		`mv /mnt/deploy $deploy`,
		`mv /mnt/data $data; mv /mnt/raft /mnt/detached`,
	} {
		r.host.shell(script)

		if code, output := r.ebb("prune --yes -t " + r.topology); code != cmd.ExitDone || !strings.Contains(output, "still needs cleanup") {
			t.Fatalf("after %s, prune exits with %d, or does not name the host", script, code)
		}
	}

	if r.host.has("/run/" + finishUnit + ".enabled") {
		t.Error("the unit is still enabled")
	}

	r.host.shell(`mv /mnt/detached /mnt/raft`)
	r.follow("prune -t " + r.topology)

	if r.host.has(finishData) {
		t.Error("the data remains")
	}
}

// A prune that failed before its first deletion does not explain why the data is missing later.
func TestFailedPruneDoesNotExcuseMissingData(t *testing.T) {
	t.Parallel()

	r := newRemoval(t, t.TempDir())
	r.host.shell(`mount --rbind -o ro /etc /etc`)
	r.follow("scale-in --prune --cleanup=later -N 4 -t " + r.topology)
	r.host.shell(`umount -l /etc; mv $data /mnt/detached`)
	r.follow("prune -t " + r.topology)

	if _, hasRecord := r.pd.Store(4); !hasRecord || !strings.Contains(r.output, "is not attached") {
		t.Error("the host counts as clean")
	}
}

// The data disk is not mounted, and fstab does not list it. Another program's db below the mount point is not the data.
func TestUnrelatedDBDoesNotHideMissingData(t *testing.T) {
	t.Parallel()

	r := newRemoval(t, t.TempDir())
	r.makeTombstone()
	r.host.shell(stopUnit + `mv $data /mnt/detached; mkdir -p $data/db/mysql; tool lsblk 'echo /dev/sdb ext4'`)

	if code, output := r.ebb("prune -N 4 --yes -t " + r.topology); code != cmd.ExitRefused || !strings.Contains(output, "/dev/sdb") {
		t.Errorf("prune exits with %d, or does not name the disk", code)
	}
}

// Archived write-ahead logs have rows, also behind a link.
func TestLinkedArchiveIsData(t *testing.T) {
	t.Parallel()

	r := newRemoval(t, t.TempDir())
	r.makeTombstone()
	r.host.shell(`relocate $data/db/archive /mnt/wal`)

	if code, _ := r.ebb("prune -N 4 --yes -t " + r.topology); code != cmd.ExitInconclusive {
		t.Errorf("prune exits with %d without a proof for the target", code)
	}

	r.follow("prune -N 4 --confirm-dir " + finishHost + ":/mnt/wal -t " + r.topology)

	if r.host.has("/mnt/wal") || r.host.has(finishData) {
		t.Error("files of the store remain")
	}
}

// makeTombstone drains store 4.
func (r *removal) makeTombstone() {
	r.pd.DeleteStore(4)
	_ = r.sleep(r.t.Context(), time.Minute)
}

// The topology names the current key. Only the host names the previous one, by a relative path.
func TestMasterKeysStay(t *testing.T) {
	t.Parallel()

	const key, previous = "/etc/keys/master.key", finishDeploy + "/conf/old.key"

	r := newRemoval(t, t.TempDir())
	r.editTopology("port: 20160}", "port: 20160, config: {security.encryption.master-key: {type: file, path: "+key+"}}}")
	r.host.write(otherFileMode, ownershiptest.Files{key: {}, previous: {}})
	r.host.shell(`printf '[security.encryption.previous-master-key]\npath = "conf/old.key"\n' >$deploy/conf/tikv.toml`)

	_, plan := r.ebb("scale-in --prune -N 4 --dry-run -t " + r.topology)
	_, result := r.ebb("scale-in --prune -N 4 --yes --jq .summary.conclusion.remarks -t " + r.topology)

	for _, name := range []string{key, previous} {
		if text := "master key file " + name; !strings.Contains(plan, text) || !strings.Contains(result, text) || !r.host.has(name) {
			t.Errorf("%s is not named twice, or was deleted", name)
		}
	}

	if r.host.has(finishData) {
		t.Error("the data remains")
	}
}

func TestMasterKeyAmongEntriesIsNotDeleted(t *testing.T) {
	t.Parallel()

	const key = finishData + "/db/titandb/master.key"

	r := newRemoval(t, t.TempDir())
	r.makeTombstone()
	r.host.shell(`echo secret >$1; ln -s $1 /etc/master.key
printf '[security.encryption.master-key]\npath = "/etc/master.key"\n' >>$data/last_tikv.toml`, key)

	if code, _ := r.ebb("prune -N 4 --yes -t " + r.topology); code != cmd.ExitRefused || !r.host.has(key) {
		t.Fatalf("prune exits with %d, or has deleted the key", code)
	}

	r.host.shell(`mv $1 /etc/master.key`, key)

	if code, _ := r.ebb("prune -N 4 --yes -t " + r.topology); code != cmd.ExitDone || !r.host.has("/etc/master.key") {
		t.Errorf("prune exits with %d after the key was moved, or has deleted it", code)
	}
}
