package prune

import (
	"context"
	_ "embed" // for the script
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/liveness"
	"ebb/internal/host"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// This file checks that the new store of a rebuild can start. The evidence is the host as it is now: an error in the
// log can have a cause that the rebuild removes.

// RiskUnverifiedStart is the risk of a rebuild whose new store may be unable to start.
const RiskUnverifiedStart = "unverified-start"

// startCheck is the name of these checks.
const startCheck = "start"

// checkStart returns the reasons why the new store would not start. It replaces td.Findings.
func (td *teardown) checkStart(ctx context.Context) []finding.Finding {
	td.Findings = nil

	runner, err := td.Connect(ctx)
	if err != nil {
		td.reportUnverifiedStart(err.Error())
		return td.Findings
	}

	process, err := host.InspectProcess(ctx, runner, td.Cluster.Topology, td.Instance, td.Cluster.Now())
	if err != nil {
		td.reportUnverifiedStart(err.Error())
	}

	release := cluster.ParseRelease(td.checkProgram(ctx, runner))
	td.checkPort(process.Cause())
	td.checkFileLimit(release)

	if !td.ownership.HasReplacement() { // otherwise the new store has created its data already
		td.checkLeftovers(release)
	}

	// Only a start shows whether TiKV accepts the flags of its script, and PD its labels and its version.
	fix := process.Cause().Fix
	isUnchecked := fix == liveness.FixLabels || fix == liveness.FixVersion || strings.HasPrefix(process.LastError, "error: Found argument")

	if process.IsFailing() && isUnchecked {
		td.reportUnverifiedStart("the old store still fails: " + process.Cause().Summary)
	}

	return td.Findings
}

// refuseStart adds a refusal with the advice for a fix.
func (td *teardown) refuseStart(fix liveness.Fix, reason string) {
	process := td.Process(td.facts, td.Cluster.Now())
	td.refuse(startCheck, "the new store would not start: "+reason, process.AdviseFix(fix, td.Cluster.Request.ClusterArgs))
}

func (td *teardown) reportUnverifiedStart(reason string) {
	td.addNodeFinding(finding.Inconclusive, startCheck, "ebb could not check that the new store will start",
		advice.Text("verify its program and its configuration on "+td.Instance.ManageHost), reason)
	td.Findings[len(td.Findings)-1].Risk = RiskUnverifiedStart
}

//go:embed start.sh
var startScript string

// asStoreUserScript runs the script $3, with the remaining arguments, as the user $2 of the unit $1. A masked unit shows
// no user. If its saved file has none either, the owner of the program counts, because root must run no file of another user.
const asStoreUserScript = `unit=$1 user=$2 script=$3 deploy=$4
shift 3
export EBB_SCRIPT=ebb-looks-at-a-store
[ -n "$user" ] || user=$(sed -n 's/^User=//p' "$units/$unit.ebb-fenced" 2>/dev/null)
[ -n "$user" ] || user=$(find "$deploy" "$deploy/" "$deploy/bin" "$deploy/bin/tikv-server" -maxdepth 0 ! -uid 0 -printf '%u\n' | head -n 1)
set -- sh -c "$script" sh "$@"
[ -z "$user" ] || [ "$(id -u)" != 0 ] || set -- runuser -u "$user" -- "$@"
cd / && exec "$@" </dev/null`

// checkProgram runs start.sh, and returns the version of TiKV, or "" if it is unknown.
func (td *teardown) checkProgram(ctx context.Context, runner host.Runner) (version string) {
	settings, dataDir, dirs := td.ownership.Deployed()
	masterKey, _ := settings["security.encryption.master-key.path"].(string)
	args := []string{td.Instance.Unit, td.facts.Unit["User"], startScript, td.Instance.DeployDir, dataDir, masterKey}

	for _, dir := range dirs {
		if dir.Role == topology.LogDir {
			args = append(args, dir.Path+"/tikv.log", dir.Path+"/tikv_stderr.log")
		} else if dir.HoldsData() || dir.Role == topology.LogFileDir {
			args = append(args, path.Join(dir.Path, dir.File))
		}
	}

	command := td.Script("check-start", "", asStoreUserScript, args...)
	command.ReadOnly = true

	out, err := runner.Run(ctx, command)
	if err != nil {
		td.reportUnverifiedStart(err.Error())
		return ""
	}

	if rest, ok := strings.CutPrefix(out, "version "); ok {
		version, out, _ = strings.Cut(rest, "\n")
	}

	lines := strings.Split(out, "\n")

	switch result, reason := lines[0], liveness.FindLastError(lines[1:]); liveness.Fix(result) {
	case "ok":
		td.addNodeFinding(finding.OK, startCheck, "TiKV "+version+" runs, and accepts its configuration", advice.Advice{})
	case liveness.FixConfig, liveness.FixProgram, liveness.FixOwner:
		td.refuseStart(liveness.Fix(result), reason)
	default:
		td.reportUnverifiedStart(reason)
	}

	return version
}

// checkPort refuses if another process listens on the port of the store. A listener beside a running store counts only
// if the store has failed to listen. The fence verifies the port again, once the store has stopped.
func (td *teardown) checkPort(cause liveness.Cause) {
	isRunning := td.Process(td.facts, td.Cluster.Now()).Running

	if slices.Contains(td.facts.Ports, td.Instance.Port) && (!isRunning || cause.Fix == liveness.FixPort) {
		td.refuseStart(liveness.FixPort, fmt.Sprint("another process listens on its port ", td.Instance.Port))
	}
}

// TiKV needs reservedFiles descriptors, and max-open-files for each of its databases (check_system_config, 8.5.7).
const reservedFiles, defaultMaxOpenFiles = 1000, 40960

// checkFileLimit refuses if the unit allows too few open files. systemd does not show the limit of a masked unit.
func (td *teardown) checkFileLimit(release cluster.Release) {
	limit, err := strconv.ParseInt(td.facts.Unit["LimitNOFILE"], 10, 64)
	if err != nil || td.facts.Unit.IsMasked() {
		return
	}

	settings, _, _ := td.ownership.Deployed()
	keys := []string{"rocksdb.max-open-files", "raftdb.max-open-files"}

	if hasTitan, isSet := settings["rocksdb.titan.enabled"].(bool); hasTitan || !isSet && release.AtLeast(7, 6) { // also if the old store has none
		keys = append(keys, "rocksdb.max-open-files")
	}

	needed := int64(reservedFiles)

	for _, key := range keys {
		files, isSet := settings[key].(int64)
		if !isSet {
			files = defaultMaxOpenFiles
		}

		needed += files
	}

	if limit < needed {
		td.refuseStart(liveness.FixFileLimit, fmt.Sprintf("it needs %d open files, and its unit allows %d", needed, limit))
	}
}

// These patterns match the names of the entries that a new TiKV takes for old data.
var (
	anyEntry = regexp.MustCompile(``)
	// RocksDB refuses to create a database beside a log (db_impl_open.cc), and deletes the other files.
	walEntry      = regexp.MustCompile(`^[0-9]+\.log$`)
	databaseEntry = regexp.MustCompile(`^[0-9]+\.(log|sst|ldb|blob)$`)
	// Before 7.6, TiKV takes any entry of a Raft directory for Raft data (data_exists in tikv_util/src/config.rs).
	raftEntry = regexp.MustCompile(`\.raftlog$|^CURRENT$`)
)

// checkLeftovers refuses if an entry that the new store would take for old data stays in its directories.
func (td *teardown) checkLeftovers(release cluster.Release) {
	settings, dataDir, _ := td.ownership.Deployed()

	// configured returns the directory that a setting names, or else its default in the data directory.
	configured := func(key, name string) string {
		if dirs := (topology.Settings{key: settings[key]}).Directories(topology.RoleTiKV, td.Instance.DeployDir); dirs != nil {
			return td.Links.Resolve(dirs[0].Path)
		}

		return td.Links.Resolve(path.Join(dataDir, name))
	}

	inRaftDir := raftEntry
	if release.Reached(7, 6) == cluster.No {
		inRaftDir = anyEntry
	}

	remaining := td.listRemainingEntries()

	var obstacles []string

	for _, rule := range []struct {
		dir   string
		names *regexp.Regexp
	}{
		{configured("raft-engine.dir", "raft-engine"), inRaftDir},
		{configured("raftstore.raftdb-path", "raft"), inRaftDir},
		{configured("rocksdb.wal-dir", "db"), walEntry},
		{configured("", "db"), databaseEntry},
		{configured("", "tablets"), anyEntry}, // the existence of this directory selects another engine
	} {
		obstacles = lists.AppendNew(obstacles, lists.Where(remaining, func(name string) bool {
			return path.Dir(path.Clean(name)) == rule.dir && rule.names.MatchString(path.Base(name))
		})...)
	}

	if len(obstacles) == 0 {
		return
	}

	next := advice.New("on %s, move these entries to another directory, then run the command again", td.Instance.ManageHost)

	isOldCopy := func(name string) bool { return name == td.moveTarget(path.Dir(name)) }
	if i := slices.IndexFunc(obstacles, isOldCopy); i >= 0 {
		next = advice.New("%s is a mount point, so the old copy would be inside it. Fence the store with %v; "+
			"then move the contents of that directory to another disk, and repeat the rebuild", path.Dir(obstacles[i]), td.Command(advice.Fence))
	}

	names := lists.Map(obstacles, topology.DisplayPath)
	td.refuse(startCheck, "the new store would not start: TiKV would treat "+humanize.AbbreviateList(names)+" as existing data", next)
}

// listRemainingEntries returns the entries that are in the store's directories after the moves, including the old copies.
func (td *teardown) listRemainingEntries() (names []string) {
	var removedDirs []string
	for _, root := range td.DeletedDirs() {
		removedDirs = append(removedDirs, subdirsOnSameDisk(root, td.dirsIn(root))...)
	}

	for _, dir := range td.directories() {
		names = append(names, lists.Without(td.ownership.UnrecognizedPaths(dir), func(name string) bool {
			return td.deletionPlan.Covers(name) || slices.Contains(removedDirs, path.Clean(name))
		})...)
	}

	for _, move := range td.splitByDisk(lists.Where(td.removals(), td.hasFilesToMove)) {
		names = append(names, move.target)
	}

	return names
}
