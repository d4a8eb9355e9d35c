package clitest

import (
	"errors"
	"time"

	"ebb/internal/host/ownership/ownershiptest"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
)

// A hostCondition is something that has happened to the host of store 4.
type hostCondition struct {
	// name is the first cell of its row in hostConditionsFile.
	name string
	when conditionTime
	// prepare and then script create the condition. Both are optional. See shellPrelude.
	prepare func(*removal)
	script  string

	// ownLink is a symbolic link that may be removed with the store.
	ownLink string
	// mayKeepUnit is set if ebb may warn instead of stopping and disabling the unit.
	mayKeepUnit bool
	// isFoundLate is set if only a step of the teardown reveals the condition.
	isFoundLate bool
	// wantText is part of the output of scale-in and prune. It shows that the row reaches the intended check.
	wantText string
}

type conditionTime int

const (
	beforePlan conditionTime = iota
	duringMigration
	// afterSkip is after the node was removed while its host was down. The operator then runs ebb prune.
	afterSkip
)

const (
	stopUnit = "systemctl stop " + finishUnit + "; "
	killDisk = stopUnit + `rm -r /tidb-data/*; echo '/dev/nvme0n1 /tidb-data ext4' >/etc/fstab`
	wipeHost = stopUnit + `rm -r $data $deploy $unit /run/*.enabled; echo 2 >/etc/machine-id`
)

// hostConditions has the refusals of prune and fence that concern a host. The other refusals are real dangers, and
// must stay; docs/hosts.md has the way forward for each:
//
//   - prune: the store is not Tombstone, has peers, or sends heartbeats; its process holds Regions; PD's Regions are
//     unreadable or incomplete; PD was restored and not resumed.
//   - fence and force-remove: the store sends heartbeats, or its silence is not proven; a Region would lose its
//     majority, or that is unknown; PD lacks a store that has peers; an unsafe recovery is running; the hook could power
//     off the wrong machine or other instances, or has failed.
//   - All: PD is unhealthy; the cluster has changed since the plan; the topology cannot be edited; a job is invalid.
//
// Three refusals protect directories, and have no row: another topology is unreadable; a directory is shared with a store
// that stays; the store is not in the topology.
var hostConditions = []hostCondition{
	{name: "The host is healthy"},

	// Disks and mounts.
	{name: "The data disk has died", script: killDisk, wantText: "is not mounted"},
	{name: "The data disk dies during the migration", when: duringMigration, script: killDisk, wantText: "is not mounted"},
	{name: "The disk with all directories has died", script: killDisk + `; rm -r $deploy`, wantText: "is not mounted"},
	// Each read of a disk runs under timeout, which here expires at once.
	{name: "The disk hangs", script: `tool timeout 'exit 124'`, wantText: "dmesg"},
	{name: "The data disk is read-only", script: `disk /tidb-data; mount -o remount,bind,ro /tidb-data`, wantText: "read-only"},
	{name: "The system disk is read-only", script: `mount --rbind -o ro /etc /etc`, isFoundLate: true, mayKeepUnit: true},
	{name: "The data disk is full", script: `disk /tidb-data; mount -o remount,size=12k disk /tidb-data`},
	{name: "The data disk was wiped", script: stopUnit + `rm -r $data`},
	{name: "The data directory is a mount point", script: `disk $data`},
	{name: "A disk is mounted below the data directory", script: `disk $data/backup`},
	{name: "A disk is mounted inside the database", script: `disk $data/db/titandb`, wantText: "mounted below"},
	{name: "The data directory is at the top level", prepare: (*removal).useTopLevelData, wantText: "/data1/backup/"},
	{name: "The Raft log, the WAL and Titan have their own directories", prepare: (*removal).useSeparateDirs, wantText: "/mnt/raft/backup/"},
	{name: "Only the host has the settings for those directories", wantText: "/mnt/titan/backup/", prepare: func(r *removal) {
		r.useSeparateDirs()
		r.writeTopology(finishTopology)
	}},
	{
		name:     "The disk of the Raft log is not mounted",
		prepare:  (*removal).useSeparateDirs,
		script:   stopUnit + `mv /mnt/raft /mnt/detached; mkdir /mnt/raft; echo '/dev/nvme1n1 /mnt/raft ext4' >/etc/fstab`,
		wantText: "is not mounted",
	},
	{
		name:    "Another program runs in the directory of the Raft log",
		prepare: (*removal).useSeparateDirs,
		script:  `disk /mnt/raft; stranger 0 --datadir=/mnt/raft/data/mysql /mnt/raft/db --logs=/mnt/logs 3>>/mnt/raft/data/mysql/ibdata1`,
	},
	{name: "A live store has a directory inside that of the WAL", wantText: "Titan directory of", prepare: func(r *removal) {
		r.addNeighbor()
		r.useSeparateDirs()
		r.editTopology("20181}", "20181, config: {rocksdb.titan.dirname: /mnt/wal/data}}")
	}},
	{name: "The log directory is a mount point", script: `disk $deploy/log`},
	{
		name:     "A live store is configured with the same Raft directory",
		prepare:  func(r *removal) { r.addNeighbor(); r.useSeparateDirs() },
		script:   `printf '[raft-engine]\nspill-dir = "/mnt/raft"' >>/tidb-data/tikv-20161/last_tikv.toml`,
		wantText: "a remaining instance uses",
	},
	{
		name:        "The Raft directory is in the data of an unknown store",
		prepare:     (*removal).useSeparateDirs,
		script:      `sed "s|$data|/mnt|; s/:20160/:20170/" $data/last_tikv.toml >/mnt/last_tikv.toml`,
		mayKeepUnit: true,
		wantText:    "does not belong",
	},
	{
		name:    "The Raft directory has a copy of another store's configuration",
		prepare: (*removal).useSeparateDirs,
		script:  `sed s/20160/20170/ $data/last_tikv.toml >/mnt/raft/last_tikv.toml`,
	},
	{name: "Another disk is not mounted", script: `echo '/dev/sdc /old xfs' >/etc/fstab; tool lsblk 'echo /dev/sdc xfs'`},

	// Links.
	{name: "The parent of the data directory is a link", script: `relocate /tidb-data /mnt/nvme0`, wantText: "/mnt/nvme0/tikv-20160"},
	{name: "The data and deploy directories are links", script: `relocate $data /mnt/data; relocate $deploy /mnt/deploy`},
	{name: "The log directory is a link to shared logs", script: `relocate $deploy/log /mnt/log; echo 1 >/mnt/log/messages`},
	{name: "The data directory contains links", script: `ln -s / $data/root; ln -s ${data}0 $data/db/titandb/old`, ownLink: finishData + "/db/titandb/old"},
	{
		name:     "The database is a link",
		prepare:  func(r *removal) { r.addUnrelatedFiles(finishData + "/db") },
		script:   `relocate $data/db /mnt/db`,
		ownLink:  finishData + "/db",
		wantText: "/mnt/db/backup/",
	},
	{name: "An SST file is a link", script: `mkdir /mnt/a; relocate $data/db/000021.sst /mnt/a/000021.sst`, ownLink: finishData + "/db/000021.sst"},
	{
		name:    "A live store has a link into the data directory",
		prepare: (*removal).addNeighbor,
		script:  `ln -s $data/backup /tidb-data/tikv-20161/raft-engine; echo 1 >$data/backup/0000000000000001.raftlog`,
	},
	{
		name:     "A live store has a link to files that ebb would delete",
		prepare:  (*removal).addNeighbor,
		script:   `mkdir $data/raft; ln -s $data/raft /tidb-data/tikv-20161/raft; echo 1 >$data/raft/000001.sst`,
		wantText: "a remaining instance uses",
	},
	{name: "The data directory is a link to the root", script: stopUnit + `rm -r $data; ln -s / $data`},
	{
		name:        "The data directory is a link to that of a live store",
		prepare:     (*removal).addNeighbor,
		script:      stopUnit + `rm -r $data; ln -s tikv-20161 $data`,
		mayKeepUnit: true,
	},
	{name: "The data moves behind a link during the migration", when: duringMigration, script: `relocate /tidb-data /mnt/nvme0`},

	// Evidence.
	{name: "Someone follows the log", script: `tail -f $deploy/log/tikv.log </dev/null >/dev/null 2>&1 & echo $! >>/run/strangers`},
	{name: "The logs were deleted", script: `rm $deploy/log/tikv*.log`},
	{
		name:   "The logs were deleted, and all PD members replaced",
		script: `rm $deploy/log/tikv*.log; sed -i s/127.9.8.100/127.9.8.99/ $data/last_tikv.toml`,
	},
	{name: "The start script has only former PD members", prepare: func(r *removal) {
		r.store.PD = "127.9.8.99:2379"
		r.deploy(storeFileMode, r.store)
	}},
	{name: "The deploy directory was deleted", script: `rm -r $deploy`},
	{
		name: "Only an unproven database names the Titan directory",
		script: `rm -r $deploy; own /mnt/titan/000007.blob
			sed -i '/endpoints/c [rocksdb.titan]\ndirname = "/mnt/titan"' $data/last_tikv.toml`,
	},
	{name: "The deploy directory has a copy of the data", script: `cp -a $data $deploy/data.bak; chmod -R go+r $deploy/data.bak`, wantText: "data.bak/"},
	{name: "The data was copied without its timestamps", script: `touch -d tomorrow $data/db/IDENTITY`, mayKeepUnit: true},
	{name: "The topology has another data directory", prepare: func(r *removal) { r.editTopology("/tidb-data", "/data1") }},
	{name: "PD has another deploy directory", prepare: func(r *removal) {
		r.pd.EditStore(4, func(s *cluster.Store) { s.DeployPath = "/opt/tikv/bin" })
	}},

	// Units and processes.
	{name: "The unit was deleted", script: stopUnit + `rm $unit /run/*.enabled`},
	{name: "The unit was masked", script: stopUnit + `rm /run/*.enabled; ln -sf /dev/null $unit`, ownLink: "/etc/systemd/system/" + finishUnit},
	{name: "The unit file is in another directory", script: `mkdir /run/vendor; mv $unit /run/vendor`, mayKeepUnit: true, wantText: "loaded from"},
	{
		name:     "The unit runs another program",
		script:   stopUnit + `echo ExecStart=/opt/run.sh >$unit; chmod 644 $unit; systemctl start ` + finishUnit,
		wantText: "does not run the store",
	},
	{name: "systemd does not respond", script: `tool systemctl 'echo Failed to connect to bus >&2; exit 1'`, mayKeepUnit: true},
	{name: "Another process uses the data directory", script: `stranger 0 --data-dir $data`, isFoundLate: true, wantText: "process"},
	{name: "Another process writes to a file of the store", script: `mount --bind $data/db /mnt; stranger 0 3>>/mnt/CURRENT; umount -l /mnt`, isFoundLate: true, wantText: "open for writing"},
	{
		name:     "Another process has the port",
		prepare:  func(r *removal) { r.isPortOpen = true },
		script:   stopUnit + `stranger 20160`,
		wantText: "listening on its ports",
	},
	{name: "The status port does not respond", prepare: func(r *removal) { r.host.statusAddress = "" }, mayKeepUnit: true},

	// Users and permissions.
	{name: "The cluster runs without root", prepare: (*removal).useUserUnits},
	{
		name:        "The user may not delete the data",
		prepare:     (*removal).useUserUnits,
		script:      `chmod 555 $data/db`,
		isFoundLate: true,
		wantText:    "Permission denied",
	},
	{name: "The user may not read the data", prepare: (*removal).useUserUnits, script: `chmod 0 $data`},
	{name: "The user may not enter the data disk", prepare: (*removal).useUserUnits, script: `chmod 0 /tidb-data`, wantText: "is unreadable"},
	{name: "The login fails", prepare: func(r *removal) { r.host.loginErr = errors.New("permission denied") }, mayKeepUnit: true},

	// System tools.
	{name: "sh is bash, and lsblk and the machine ID are missing", script: `ln -s /bin/bash /tools/sh; tool lsblk 'exit 127'; rm /etc/machine-id`},
	{name: "awk is missing", script: `tool awk 'echo awk: not found >&2; exit 127'`, mayKeepUnit: true},
	{
		name:        "find lacks the GNU options",
		script:      `tool find 'case $* in *-quit* | *-delete*) exit 1 ;; esac; exec /usr/bin/find "$@"'`,
		isFoundLate: true,
	},

	// The whole host.
	{name: "The host is down", prepare: func(r *removal) { r.host.loginErr = sshexec.ErrUnreachable }, mayKeepUnit: true},
	{name: "The host was reinstalled", script: wipeHost, wantText: "no files of store 4"},
	{name: "The host has a second store", prepare: (*removal).addNeighbor},
	{name: "The host has joined another cluster", prepare: (*removal).joinOtherCluster, wantText: "in cluster 42"},
	{name: "PD has an older store at the same address", mayKeepUnit: true, prepare: func(r *removal) {
		r.addStore(7, finishHost, 20160)
		r.pd.Silence(7, 100*time.Hour)
		r.pd.EditStore(7, func(s *cluster.Store) { s.State = cluster.Tombstone })
	}},
	{name: "The start script has another address", script: `sed -i s/127.9.8.4:/127.9.8.3:/ $deploy/scripts/run_tikv.sh`, mayKeepUnit: true},
	{name: "A skipped host returns", when: afterSkip},
	{name: "A skipped host returns without its disk", when: afterSkip, script: killDisk, wantText: "is not mounted"},
	{name: "A skipped host returns with a wiped disk", when: afterSkip, script: stopUnit + `rm -r $data`, wantText: "is not attached"},
	{name: "A skipped host returns without its scripts", when: afterSkip, script: `rm -r $deploy/scripts`},
	{name: "A skipped host joins another cluster", when: afterSkip, prepare: (*removal).joinOtherCluster, wantText: "in cluster 42"},
	{name: "A skipped host rejoins, and PD drops the old record", when: afterSkip, prepare: (*removal).rejoin},
}

// addNeighbor deploys store 5 on the same host.
func (r *removal) addNeighbor() {
	r.addStore(5, finishHost, 20161)
	r.editTopology(finishNode, finishNode+"  - {host: "+finishHost+", port: 20161, status_port: 20181}\n")
	r.deploy(otherFileMode, ownershiptest.Store{
		ClusterID: r.store.ClusterID, ID: 5, Address: finishHost + ":20161", PD: finishPD, Created: r.store.Created,
		DeployDir: "/tidb-deploy/tikv-20161", DataDir: "/tidb-data/tikv-20161", LogDir: "/tidb-deploy/tikv-20161/log",
	})
	r.host.shell("stranger 20161 --data-dir /tidb-data/tikv-20161")
}

func (r *removal) useUserUnits() {
	r.editTopology("global:\n", "global:\n  systemd_mode: user\n")
	r.host.shell(`mkdir -p ~/.config/systemd/user; mv $unit ~/.config/systemd/user`)
	r.host.isUnprivileged = true
}

// replaceStore starts store 9 with the address and the paths of store 4.
func (r *removal) replaceStore(clusterID uint64, pd string) {
	s := r.store
	s.ID = 9
	s.ClusterID = clusterID
	s.PD = pd
	s.Created = time.Now()

	r.host.shell(wipeHost)
	r.deploy(otherFileMode, s)
	r.host.shell("systemctl start " + finishUnit)
}

func (r *removal) joinOtherCluster() { r.replaceStore(42, "127.9.7.1:2379") }

func (r *removal) rejoin() {
	r.replaceStore(r.store.ClusterID, finishPD)
	r.pd.DropStore(4)
	r.addStore(9, finishHost, 20160)
	r.editTopology("tikv_servers:\n", "tikv_servers:\n"+finishNode)
}
