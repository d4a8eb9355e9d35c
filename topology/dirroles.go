package topology

// DirRole is what a component uses a directory for.
type DirRole string

// The roles of directories. docs/files.md lists their settings and entries.
const (
	DataDir   DirRole = "data"
	DeployDir DirRole = "deploy"
	LogDir    DirRole = "log"

	RaftLogDir DirRole = "Raft log"
	RocksDBDir DirRole = "RocksDB"
	WALDir     DirRole = "WAL"
	TitanDir   DirRole = "Titan"
	TabletDir  DirRole = "tablet"
	TableDir   DirRole = "table"
	PageDir    DirRole = "page"
	CacheDir   DirRole = "cache"
	TempDir    DirRole = "temporary"
	InfoLogDir DirRole = "info log"
	// LogFileDir has one log whose name is configured; see [Directory.File].
	LogFileDir DirRole = "log file"

	// globalDir is a directory of the section "global", in which each instance has a subdirectory.
	globalDir DirRole = "global"
)

// RoleExporter is the [Directory.Component] of node_exporter and blackbox_exporter, which share their directories.
const RoleExporter Role = "exporter"

// A dirLayout describes the directories that have one role for one component.
type dirLayout struct {
	component Role
	role      DirRole
	// holdsData is set if the entries contain rows or Raft logs. A host is not clean while they remain.
	holdsData bool
	// keys are the settings that name such a directory, or for LogFileDir a file in it.
	keys []string
	// linkNames are the entries of a data directory whose targets have this role if they are symbolic links.
	linkNames []string
	// entries are in the order of their removal: those that prove the owner of the directory are last.
	entries []Entries
}

// Patterns that several layouts share.
const (
	anyName = `[-A-Za-z0-9_.]*`
	// rotated is the time in the name of a rotated log, such as -2026-01-31T23-59-59.123 (TiKV 8.5, setup.rs).
	rotated = `(-[0-9]{4}-[-0-9T.]+)?`
	// logSuffix also matches the logs that TiFlash and old TiKV versions have rotated, such as .log.TIMESTAMP.gz.
	logSuffix = rotated + `\.log(\.[0-9][-0-9T:._]*(\.gz)?)?`

	// diskFiles reserve space on a disk, and measure it (TiKV 8.5, common.rs, worker/disk_check.rs).
	diskFiles = `LOCK|space_placeholder_file|\.disk_latency_inspector\.tmp|\.[a-z_]*fail_fast_probe\.tmp`
	// raftLogFiles are from raft-engine for TiKV 6.5 to 8.5, format.rs.
	raftLogFiles = diskFiles + `|[0-9]+\.(raftlog|rewrite|raftlog\.reserved)`
	// notADate matches the numbers from 20,000,000 to 20,999,999 that have no month or no day, unlike 20260131.
	notADate = `20[0-9]{2}((00|1[3-9]|[2-9][0-9])[0-9]{2}|[0-9]{2}(00|3[2-9]|[4-9][0-9]))`
	// walFiles, manifestFiles and rocksDBFiles are from TiKV's RocksDB, file/filename.cc.
	walFiles      = `([0-9]{6,7}|[0-9]{9}|` + notADate + `|([013-9][0-9]|2[1-9])[0-9]{6,})\.log`
	manifestFiles = `CURRENT|MANIFEST-[0-9]+|[0-9]+\.dbtmp(\.plain)?`
	rocksDBData   = diskFiles + `|` + walFiles + `|` + manifestFiles + `|OPTIONS-[0-9]+(\.dbtmp)?|[0-9]+\.sst|LOG(\.old\.[0-9]+)?`
	rocksDBFiles  = rocksDBData + `|IDENTITY`
	infoLogFiles  = `(rocksdb|raftdb)` + rotated + `\.info(\.[0-9][-0-9T:.]*)?`

	// tabletTrees are the databases of partitioned-raft-kv, one for each Region (TiKV 8.5, engine_traits/src/tablet.rs).
	// TiKV renames one to TRASH-NAME before it deletes it (encryption/src/lib.rs). Unlike in a date, no number starts with 0.
	tabletTrees = `(TRASH-)?((split|merge-source|merge-in-progress)_)?[1-9][0-9]*_(0|[1-9][0-9]*)(\.tmp)?`

	// TiFlash names tables and databases by their IDs.
	tableTrees = `(\.?ks_[0-9]+_)?(t|db)_[0-9]+`
	spillFiles = `tmp_` + anyName

	// oldBinaries are left by an upgrade or a patch (tiup 1.16, task/backup_component.go).
	oldBinaries = `bin\.old\.` + anyName
	exporters   = `(node|blackbox)_exporter`
)

// dirLayouts is the one list of what ebb may delete. The topology, the inspection of a host and the removal all use it.
//
// A subdirectory with an everyday name, such as bin, db or tmp, is never among the Trees, so it loses only the entries
// that are listed for it. The sources are TiKV 6.5 and 8.5 (components/server/src, src/config/mod.rs), TiFlash 6.5 to
// 8.5 (Server.cpp, PathPool.cpp, BaseDaemon.cpp) and tiup 1.16 (manager/deploy.go, spec/tiflash.go, task/tls.go).
// The proxy of TiFlash is a TiKV, so its settings name directories of the component TiKV.
var dirLayouts = []dirLayout{
	{
		component: RoleTiKV, role: DataDir, holdsData: true,
		keys: []string{"storage.data-dir"}, linkNames: []string{"flash"},
		entries: []Entries{
			{Dir: "import", Files: `[-0-9a-f]{36}_` + anyName + `\.sst`, Trees: `\.temp|\.clone`},
			{Dir: "snap", Files: `((gen|rev)_[0-9]+_[0-9]+_|del_range_)[0-9]` + anyName},
			{Dir: "raft-engine", Files: raftLogFiles},
			{Dir: "raft", Files: rocksDBFiles, Trees: `titandb`},
			{Dir: "tablets", Trees: tabletTrees},
			{Dir: "db/archive", Files: walFiles},
			{Dir: "db/raft-engine", Files: raftLogFiles},
			{Dir: "db", Files: rocksDBData, Trees: `titandb`},
			{Trees: `heap-[a-z0-9]{0,5}[A-Z][A-Za-z0-9]{0,5}`}, // six random characters; without a capital, it can be a word
			{
				Files: diskFiles + `|` + infoLogFiles +
					`|(last|tmp)_tikv\.toml|panic_mark_file|(key|file)\.(dict|[0-9]+\.tmp)|MIGRATING-RAFT`,
				Trees: `tablet_snap|snap_v2|log-backup-temp|(raft|raft-engine)\.REMOVE`,
			},
			// ebb has recorded this file, whereas last_tikv.toml is no proof without PD's record of the store.
			{Dir: "db", Files: `IDENTITY`},
		},
	},
	{
		component: RoleTiKV, role: RaftLogDir, holdsData: true,
		keys: []string{"raft-engine.dir", "raft-engine.spill-dir"}, linkNames: []string{"raft-engine"},
		entries: []Entries{{Files: raftLogFiles}},
	},
	{
		component: RoleTiKV, role: RocksDBDir, holdsData: true,
		keys: []string{"raftstore.raftdb-path"}, linkNames: []string{"db", "raft"},
		entries: []Entries{
			{Dir: "archive", Files: walFiles},
			{Dir: "raft-engine", Files: raftLogFiles},
			{Files: rocksDBFiles, Trees: `titandb`},
		},
	},
	{
		component: RoleTiKV, role: WALDir, holdsData: true,
		keys: []string{"rocksdb.wal-dir", "raftdb.wal-dir"}, linkNames: []string{"archive"},
		entries: []Entries{{Dir: "archive", Files: walFiles}, {Files: walFiles}},
	},
	{
		component: RoleTiKV, role: TitanDir, holdsData: true,
		keys: []string{"rocksdb.titan.dirname", "raftdb.titan.dirname"}, linkNames: []string{"titandb"},
		entries: []Entries{{Files: `LOCK|` + manifestFiles + `|[0-9]+\.blob`}},
	},
	{
		component: RoleTiKV, role: TabletDir, holdsData: true,
		linkNames: []string{"tablets"},
		entries:   []Entries{{Trees: tabletTrees}},
	},
	{
		// Its subdirectories have the names of backup tasks, which ebb cannot recognize. They stay, and are reported.
		component: RoleTiKV, role: TempDir,
		keys:    []string{"log-backup.temp-path"},
		entries: []Entries{{Files: `(meta_)?[0-9]{8,}_` + anyName + `\.temp\.log`}},
	},
	{
		component: RoleTiKV, role: InfoLogDir,
		keys:    []string{"rocksdb.info-log-dir", "raftdb.info-log-dir"},
		entries: []Entries{{Files: infoLogFiles}},
	},
	{
		component: RoleTiKV, role: LogFileDir,
		keys: []string{"log.file.filename", "log-file", "slow-log-file"},
	},
	{
		component: RoleTiKV, role: LogDir,
		entries: []Entries{{Files: `tikv(_stderr)?` + logSuffix}},
	},
	{
		component: RoleTiKV, role: DeployDir,
		entries: []Entries{
			{Trees: oldBinaries},
			{Dir: "bin", Files: `tikv-(server|ctl)`},
			{Dir: "tls", Files: `ca\.crt|tikv\.(crt|pem)`},
			{Dir: "conf", Files: `tikv\.toml`},
			{Dir: "scripts", Files: `run_tikv\.sh`},
		},
	},

	{
		component: RoleTiFlash, role: DataDir, holdsData: true,
		keys: []string{"storage.latest.dir", "storage.main.dir", "path"},
		entries: []Entries{
			{Dir: "data/default"},
			{Dir: "data/system"},
			{Dir: "metadata/default"},
			{Dir: "metadata/system"},
			{Dir: "data", Trees: tableTrees},
			{Dir: "metadata", Files: `(` + tableTrees + `|system|default)\.sql(\.tmp)?`, Trees: tableTrees},
			{Dir: "tmp", Files: spillFiles},
			{Dir: "cores", Files: `core(\.[0-9]+)?`},
			{Dir: "flags"},
			{Dir: "format_schemas"},
			{Dir: "user_files"},
			{Files: `status`, Trees: `flash|kvstore|page`},
		},
	},
	{
		component: RoleTiFlash, role: TableDir, holdsData: true,
		linkNames: []string{"data"},
		entries:   []Entries{{Trees: tableTrees}},
	},
	{
		component: RoleTiFlash, role: PageDir, holdsData: true,
		keys: []string{"storage.raft.dir", "raft.kvstore_path"}, linkNames: []string{"page", "kvstore"},
		entries: []Entries{
			{Dir: "log", Files: `blobfile_[0-9]+`, Trees: `wal`},
			{Dir: "data", Files: `blobfile_[0-9]+`, Trees: `wal`},
			{Dir: "meta", Files: `blobfile_[0-9]+`, Trees: `wal`},
			{Trees: `kvstore|(\.temp\.|legacy\.|checkpoint\.)?page_[0-9]+_[0-9]+`},
		},
	},
	{
		component: RoleTiFlash, role: CacheDir,
		keys:    []string{"storage.remote.cache.dir"},
		entries: []Entries{{Trees: `dtfile|page`}},
	},
	{
		component: RoleTiFlash, role: TempDir,
		keys:    []string{"tmp_path"},
		entries: []Entries{{Files: spillFiles}},
	},
	{
		component: RoleTiFlash, role: LogFileDir,
		keys: []string{"logger.log", "logger.errorlog", "flash.flash_cluster.log"},
	},
	{
		component: RoleTiFlash, role: LogDir,
		entries: []Entries{{Files: `tiflash(_error|_tikv|_stderr|_cluster_manager)?` + logSuffix + `|stdout|stderr`}},
	},
	{
		component: RoleTiFlash, role: DeployDir,
		entries: []Entries{
			{Trees: oldBinaries},
			{Dir: "bin", Trees: `tiflash`},
			{Dir: "tls", Files: `ca\.crt|tiflash\.(crt|pem)`},
			{Dir: "scripts", Files: `run_tiflash\.sh`},
			{Dir: "conf", Files: `tiflash(-learner|-preprocessed)?\.toml`},
		},
	},

	{
		// tiup creates this directory, but the exporters write nothing there.
		component: RoleExporter, role: DataDir,
		entries: []Entries{{}},
	},
	{
		component: RoleExporter, role: LogDir,
		entries: []Entries{{Files: exporters + logSuffix}},
	},
	{
		component: RoleExporter, role: DeployDir,
		entries: []Entries{
			{Trees: oldBinaries},
			{Dir: "bin", Trees: exporters},
			{Dir: "tls", Files: `ca\.crt|` + exporters + `\.(crt|pem)`},
			{Dir: "conf", Files: `blackbox\.yml`},
			{Dir: "scripts", Files: `run_` + exporters + `\.sh`},
		},
	},
}
