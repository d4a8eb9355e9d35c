package liveness

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/text/humanize"
	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Process is the state of a store's process, gathered by inspecting its host.
type Process struct {
	Name string `json:"host,omitempty"`
	Unit string `json:"unit,omitempty"`
	// LogDir is the log directory that the topology names.
	LogDir string `json:"log_dir,omitempty"`

	// Err is the reason the host could not be inspected.
	Err string `json:"err,omitempty"`
	// IsReachable is set with Err if the host has responded, for example by rejecting the login.
	IsReachable bool `json:"reachable,omitempty"`

	// State is the systemd state of the unit: "active", "activating", "inactive", "failed", "not-found" or
	// "masked". Since is when the unit entered that state.
	State string    `json:"state,omitempty"`
	Since time.Time `json:"since,omitzero"`

	// Running is set if the process exists. PID is its process ID.
	Running bool `json:"running"`
	PID     int  `json:"pid,omitempty"`

	// Stopped is set if the process received SIGSTOP, and DiskHangs if it is blocked on disk I/O.
	Stopped   bool `json:"stopped,omitempty"`
	DiskHangs bool `json:"disk_hangs,omitempty"`
	// DiskTimedOut is set if the files of the store could not be read in time. The disk can be slow or hung.
	DiskTimedOut bool `json:"disk_timed_out,omitempty"`

	// Ready is when the store last became ready. Since then it has failed to start Tries times, between
	// FirstTry and LastTry. LastError is the last FATAL line of its log, the exception that ended a TiFlash, or the
	// last line of its standard error. Tries does not count the starts that have left only such a line.
	Ready     time.Time `json:"ready,omitzero"`
	Tries     int       `json:"tries,omitempty"`
	FirstTry  time.Time `json:"first_try,omitzero"`
	LastTry   time.Time `json:"last_try,omitzero"`
	LastError string    `json:"last_error,omitempty"`

	// OutdatedError is the last FATAL line of the log if LastError omits it; see [Process.IsErrorOutdated].
	OutdatedError string `json:"outdated_error,omitempty"`

	// Restarts and Result come from systemd, for a process that exited without logging a reason.
	Restarts int    `json:"restarts,omitempty"`
	Result   string `json:"result,omitempty"`

	// StoppedBy names the user and ebb command that stopped the unit, or is empty if unknown.
	StoppedBy string `json:"stopped_by,omitempty"`

	// UserUnits is set if the unit is managed by systemctl --user.
	UserUnits bool `json:"user_units,omitempty"`

	// Unmounted is a file system of the store that is in fstab but not mounted. ReadOnly is a read-only one with
	// its data or its logs. Full is one that is out of space; FullFree and FullSize are in bytes.
	Unmounted string `json:"unmounted,omitempty"`
	ReadOnly  string `json:"read_only,omitempty"`
	Full      string `json:"full,omitempty"`
	FullFree  uint64 `json:"full_free,omitempty"`
	FullSize  uint64 `json:"full_size,omitempty"`
}

// processFault is a reason why a process sends no heartbeats. Its texts may contain the placeholders HOST,
// SYSTEMCTL, UNIT, UNITS, LOGFILES, PDSETTING, SINCE and TRIES; see placeholderReplacer.
type processFault struct {
	summary string   // follows the name of the store
	next    []remedy // alternatives
}

// remedy is an advice template: text, optionally followed by a command and more text.
type remedy struct {
	text    string
	command advice.Command // without cluster and stores
	shell   string         // the command of another program, in place of command
	after   string
}

// manual returns a remedy that contains no command.
func manual(text string) []remedy { return []remedy{{text: text}} }

// run returns a remedy that ends with the command of another program.
func run(text, shell string) []remedy { return []remedy{{text: text + ": ", shell: shell}} }

// expand fills in the template for the given stores.
func (r remedy) expand(filled *strings.Replacer, clusterArgs advice.ClusterArgs, ids []cluster.StoreID) advice.Advice {
	if r.command.Action == "" {
		return advice.New("%s%v", filled.Replace(r.text), advice.Run(filled.Replace(r.shell)))
	}

	r.command.ClusterArgs = clusterArgs
	if r.command.Action != advice.PDHealth { // pd health takes no stores
		r.command.Stores = ids
	}

	return advice.New("%s%v%s", filled.Replace(r.text), advice.CheckFirst(r.command), r.after)
}

// startError is a known TiKV startup failure.
type startError struct {
	// pattern is a regular expression for the last FATAL line of the log.
	pattern string

	// cause appears in the summary, and detail in the evidence.
	cause, detail string
	next          []remedy

	// transient is set if the next start may succeed without intervention.
	transient bool
	// isDiskError is set if the disk may be dead.
	isDiskError bool
}

const (
	damaged = "its data is damaged"
	reload  = " with tiup cluster edit-config, then tiup cluster reload"
	unfence = "SYSTEMCTL unmask UNIT && mv UNITS/UNIT.ebb-fenced UNITS/UNIT && " +
		"SYSTEMCTL daemon-reload && SYSTEMCTL enable --now UNIT"
)

var (
	forceRemove = advice.Command{Action: advice.ForceRemove}

	forceRemoveRemedy = []remedy{{command: forceRemove}}
	checkDisk         = manual("check the disk on HOST: dmesg | tail")
	repairDisk        = run("on HOST: look for disk errors with dmesg, and in LOGFILES; "+
		"repair the disk, and mount it for writing, then", "SYSTEMCTL restart UNIT")
	keepDisk = []remedy{{
		text:    "keep its disk, which may hold the last copy of some data. To see what would be lost: ",
		command: forceRemove.With(advice.DryRun),
	}}
	moreFiles = run("on HOST: set LimitNOFILE=1000000 in UNIT, "+
		"then", "SYSTEMCTL daemon-reload; SYSTEMCTL restart UNIT")
)

// startErrors matches the messages of TiKV (5.0 to master) and PD's responses to it. The first match wins,
// so generic patterns come after specific ones.
var startErrors = []startError{
	{
		pattern: "duplicated store address",
		cause:   "duplicated store address",
		detail:  "PD knows the store, but its data is gone: the disk was replaced or the host was reinstalled",
		next:    forceRemoveRemedy,
	},
	{
		pattern: "store is tombstone",
		cause:   "store is tombstone",
		detail:  "its data belongs to a store that was removed from the cluster",
		next:    forceRemoveRemedy,
	},
	{
		pattern: "file descriptors is too small",
		cause:   "too few open files",
		next:    moreFiles,
	},
	{
		pattern: "Too many open files",
		cause:   "too many open files",
		next:    moreFiles,
	},
	{
		pattern:   "o space left on device",
		cause:     "no space left on device",
		next:      manual("free space on HOST; systemd then starts the store"),
		transient: true,
	},
	{
		pattern:     "disk probe timed out",
		cause:       "disk probe timed out",
		detail:      "its disk did not respond for a minute",
		next:        checkDisk,
		isDiskError: true,
		transient:   true,
	},
	{
		pattern:     "Read-only file system",
		cause:       "read-only file system",
		detail:      "Linux remounts a file system read-only after disk errors",
		next:        repairDisk,
		isDiskError: true,
		transient:   true,
	},
	{
		pattern:     "nput/output error",
		cause:       "input/output error",
		next:        checkDisk,
		isDiskError: true,
		transient:   true,
	},
	{
		pattern: "cluster ID mismatch",
		cause:   "cluster ID mismatch",
		detail:  "its data belongs to another cluster, or it was started with the PD of another cluster",
		next: []remedy{{
			text:    "on HOST: compare PDSETTING with ",
			command: advice.Command{Action: advice.PDHealth},
			after:   ", and check the mounts",
		}},
	},
	{
		pattern: "panic_mark_file",
		cause:   damaged,
		detail:  "TiKV detected the damage earlier. Do not delete panic_mark_file, or TiKV will serve damaged data",
		next:    keepDisk,
	},
	{
		pattern: "validate state fail|may lose data|unexpected raft log index",
		cause:   damaged,
		detail:  "part of its Raft log is missing, for example after a power failure; restarting does not help",
		next:    keepDisk,
	},
	{
		pattern: "Corruption|checksum mismatch|No such file or directory: While open",
		cause:   damaged,
		next:    keepDisk,
	},
	{
		pattern:   "another instance|ddress already in use",
		cause:     "another process uses its port or its directory",
		next:      manual("on HOST: find the other process with ss -tlnp, and stop it"),
		transient: true,
	},
	{
		pattern: "ermission denied",
		cause:   "permission denied",
		next:    manual("on HOST: make the user of UNIT the owner of the store's directories"),
	},
	{
		pattern: "should compatible with version",
		cause:   "its version is older than the cluster's",
		next:    manual("upgrade TiKV on HOST to the version of the other stores"),
	},
	{
		pattern: "label configuration is incorrect|key matching the label was not found",
		cause:   "its labels do not match PD's location-labels",
		next:    manual("set server.labels of the store" + reload),
	},
	{
		pattern: "have been changed, former",
		cause:   "its directories were changed",
		next:    manual("restore the previous directories" + reload),
	},
}

// classifyStartError returns the startError for a FATAL log line. Unknown errors are assumed to be
// transient.
func classifyStartError(line string) startError {
	for _, e := range startErrors {
		if regexp.MustCompile(e.pattern).MatchString(line) {
			return e
		}
	}

	return startError{
		cause:     strconv.Quote(unwrapLogLine(line)),
		next:      manual("check the end of LOGFILES on HOST"),
		transient: true,
	}
}

// FindKnownError returns the words of a FATAL log line that identify a known error, or "".
func FindKnownError(line string) string {
	return regexp.MustCompile(classifyStartError(line).pattern).FindString(line)
}

// DescribeStartError returns the cause of a failed start, from the message of a FATAL log line.
func DescribeStartError(message string) string { return classifyStartError(message).cause }

// IsDataDamaged reports whether a FATAL log line shows that the data of the store is damaged.
func IsDataDamaged(line string) bool { return classifyStartError(line).cause == damaged }

// errorWrapping matches the quotes, source locations and type names that TiKV adds each time it wraps an
// error.
var errorWrapping = regexp.MustCompile(`\\*"|\[[^][ ]+\.rs:\d+\]: ?|\b[A-Z]\w*\(|\)+$`)

// unwrapLogLine removes errorWrapping from a log line and truncates it for display.
func unwrapLogLine(line string) string {
	text := strings.TrimRight(errorWrapping.ReplaceAllString(line, ""), ") ")
	if strings.LastIndex(text, "(") > strings.LastIndex(text, ")") { // as in "(os error 30)"
		text += ")"
	}

	return fmt.Sprintf("%.160s", text)
}

// FatalLine returns the last FATAL line since the store was ready, shortened for display, or "".
func (h *Process) FatalLine() string { return unwrapLogLine(cmp.Or(h.LastError, h.OutdatedError)) }

// Supersedes reports whether the error of a later start explains a failure better than an earlier error. An unknown
// line on standard error can be noise from the exit, so it does not hide an error that no restart cures.
func Supersedes(later, earlier string) bool {
	return FindKnownError(later) != "" || classifyStartError(earlier).transient
}

// IsErrorOutdated reports whether LastError no longer describes the process: the unit has since been stopped, or
// the process has been running for longer than it would in a crash loop. Only transient errors become
// outdated; others apply until the store is ready.
func (h *Process) IsErrorOutdated(now time.Time) bool {
	again := h.Running && h.Since.After(h.LastTry) &&
		(h.Tries <= 1 || now.Sub(h.Since) > time.Minute)

	return h.LastError != "" && classifyStartError(h.LastError).transient && (h.IsDown() || again)
}

// IsDown reports whether systemd will not restart the process. tiup's units always restart unless they were
// stopped. A unit is "failed" if its process had to be killed during the stop.
func (h *Process) IsDown() bool {
	return h.State == "inactive" || h.State == "failed" || h.State == "masked"
}

// IsServing reports whether the process appears healthy, so that its replicas are available even though PD
// receives no heartbeats. It returns false for a nil Process.
func (h *Process) IsServing() bool {
	return h != nil && h.Running && h.State == "active" && !h.Stopped && !h.DiskHangs && !h.DiskTimedOut &&
		h.LastError == ""
}

// IsReplaced reports whether the host now runs a new TiKV with an empty disk, which PD rejects because store
// id still has the address. A disk that is merely unmounted does not count.
func (h *Process) IsReplaced(id cluster.StoreID) bool {
	_, refused, found := strings.Cut(h.LastError, "duplicated store address: id:")

	return found && h.Unmounted == "" && !strings.HasPrefix(refused, id.String()+" ") &&
		strings.Contains(refused, "already registered by id:"+id.String()+" ")
}

// RemovalCondition returns when to remove the store instead of repairing it, or "" if the fault is no reason for that.
func (h *Process) RemovalCondition() string {
	switch {
	case h.State == "not-found", h.State == "masked" && !h.Running:
		return "to remove the store"
	case h.DiskHangs, h.DiskTimedOut, h.ReadOnly != "", h.Unmounted != "" && !h.IsServing(),
		classifyStartError(h.LastError).isDiskError:
		return "if the disk is dead"
	}

	return ""
}

// fault classifies the state of the process.
func (h *Process) fault() processFault {
	by := strings.TrimSuffix(" by "+h.StoppedBy, " by ")

	switch e := classifyStartError(h.LastError); {
	case h.State == "not-found": // the host was reinstalled, or the store was deleted there
		return processFault{"cannot start: HOST has no UNIT", forceRemoveRemedy}
	case h.State == "masked" && h.Running:
		return processFault{
			"{is|are} not fenced: UNIT is masked on HOST, but a process still runs there",
			[]remedy{{
				text:    "stop the process on HOST; to identify it: ",
				command: advice.Command{Action: advice.Fence}.With(advice.DryRun),
			}},
		}

	case h.State == "masked":
		return processFault{
			"cannot start: it was fenced" + by + ", and UNIT is masked on HOST",
			[]remedy{{text: "on HOST: ", shell: unfence}, {text: "if its data is no longer needed: ", command: forceRemove}},
		}

	case h.Stopped:
		return processFault{
			"{is|are} frozen: {its process on HOST was|their processes on HOST were} stopped with SIGSTOP",
			manual("on HOST: kill -CONT " + strconv.Itoa(h.PID)),
		}

	case h.DiskHangs:
		return processFault{"{hangs|hang}: {its disk on HOST does|their disks on HOST do} not respond", checkDisk}
	case h.DiskTimedOut:
		return processFault{"{sends|send} no heartbeats, and {its disk on HOST is|their disks on HOST are} slow or hung", checkDisk}
	case h.Unmounted != "" && !h.IsServing():
		return processFault{
			"{fails|fail} to start: " + h.Unmounted + " is not mounted on HOST",
			run("on HOST", "mount "+shellword.Quote(h.Unmounted)+" && SYSTEMCTL restart UNIT"),
		}

	case h.ReadOnly != "" && e.transient:
		return processFault{"cannot run: " + h.ReadOnly + " on HOST is a read-only file system", repairDisk}

	case h.Full != "" && e.transient:
		return processFault{
			fmt.Sprintf("{fails|fail} to start: %s on HOST is full, %s of %s free",
				h.Full, humanize.FormatBytes(h.FullFree), humanize.FormatBytes(h.FullSize)),
			run("free space in "+shellword.Quote(h.Full)+" on HOST, but delete no files of the store, then",
				"SYSTEMCTL start UNIT. To see what uses the space: du -xhd2 "+shellword.Quote(h.Full)+" | sort -h | tail"),
		}

	case h.LastError != "":
		return processFault{"{fails|fail} to start on HOST (TRIES): " + e.cause, e.next}
	case h.Running && h.Ready.Before(h.Since):
		return processFault{
			"{has|have} been starting since SINCE on HOST",
			manual("wait, and check LOGFILES on HOST"),
		}

	case h.Running:
		return processFault{"{is|are} running on HOST, but PD receives no heartbeats",
			manual("check the network between HOST and PD")}
	case h.Result == "oom-kill":
		return processFault{
			"{keeps|keep} crashing: HOST is out of memory",
			manual("free memory on HOST, or lower storage.block-cache.capacity"),
		}

	case h.IsDown():
		return processFault{"{is|are} down: UNIT on HOST was stopped at SINCE" + by,
			run("on HOST", "SYSTEMCTL start UNIT")}
	}

	return processFault{unexplainedExit, run("on HOST", "journalctl -u UNIT -n 50")}
}

const unexplainedExit = "{fails|fail} to start: {its process on HOST exits|their processes on HOST exit} without logging a reason"

// HasUnexplainedExit reports whether the process exits without logging a reason. Any start error can look like that,
// because TiKV does not flush its FATAL line before it exits (fatal! in components/server/src/setup.rs, TiKV 8.5.7).
func (h *Process) HasUnexplainedExit() bool { return h.fault().summary == unexplainedExit }

// HasUnknownFault reports whether the process fails for a reason for which ebb knows no remedy.
func (h *Process) HasUnknownFault() bool {
	return h.HasUnexplainedExit() || h.LastError != "" && FindKnownError(h.LastError) == ""
}

// ExplainSilentStores returns findings that explain why stores send no heartbeats, one per distinct fault, with the
// fastest remediation first. clusterArgs selects the cluster in advice.
func ExplainSilentStores(hosts map[cluster.StoreID]Process, clusterArgs advice.ClusterArgs) (list []finding.Finding) {
	alike := func(id cluster.StoreID) string {
		h := hosts[id]
		if h.State == "" {
			return ""
		}

		return fmt.Sprint(h.fault(), h.Unit, h.LogDir) // two stores on one machine have different units
	}

	for _, ids := range lists.Groups(slices.Sorted(maps.Keys(hosts)), alike) {
		first := hosts[ids[0]]
		a := first.fault()
		filled := placeholderReplacer(ids, hosts)
		ways := lists.Map(a.next, func(r remedy) advice.Advice { return r.expand(filled, clusterArgs, ids) })

		f := finding.Finding{
			Result:      finding.Problem,
			Stores:      ids,
			Summary:     cluster.StoresText(ids) + " " + filled.Replace(humanize.Inflect(len(ids), a.summary)),
			Remediation: advice.OneOf(ways...),
		}

		if means := classifyStartError(first.LastError).detail; means != "" {
			f.Evidence = []string{means}
		}

		if first.HasUnexplainedExit() {
			f.Evidence = append(f.Evidence, "a store can exit before its error reaches the log, for example if its data is damaged")
		}

		if first.LastError != "" {
			f.Evidence = append(f.Evidence, "log: "+unwrapLogLine(first.LastError))
		}

		list = append(list, f)
	}

	slices.SortStableFunc(list, func(a, b finding.Finding) int {
		return CompareAdvice(a.Remediation, b.Remediation)
	})

	return list
}

// CompareAdvice sorts force-remove last, because it takes longest and can lose data.
func CompareAdvice(a, b advice.Advice) int {
	switch slowA, slowB := a.Recommends(advice.ForceRemove), b.Recommends(advice.ForceRemove); {
	case slowA == slowB:
		return 0
	case slowA:
		return 1
	default:
		return -1
	}
}

// placeholderReplacer returns the replacer for the placeholders of a processFault that affects the given
// stores.
func placeholderReplacer(ids []cluster.StoreID, hosts map[cluster.StoreID]Process) *strings.Replacer {
	const maxListed = 3

	var names []string
	for _, id := range ids {
		names = append(names, hosts[id].Name)
	}

	names = slices.Compact(names)
	if len(names) > maxListed+1 {
		names = append(names[:maxListed], fmt.Sprint("and ", len(names)-maxListed, " more"))
	}

	first := hosts[ids[0]]

	since := first.Since
	if first.LastError != "" {
		since = cmp.Or(first.FirstTry, since)
	}

	at := "an unknown time"
	if !since.IsZero() {
		at = since.UTC().Format("15:04 UTC")
	}

	tries := humanize.PluralWord(max(first.Tries, 1), "at ", fmt.Sprint(first.Tries, " attempts since ")) + at

	ctl, units := "systemctl", "/etc/systemd/system"
	if first.UserUnits {
		ctl = "systemctl --user"
		units = "~/.config/systemd/user"
	}

	logs, pdSetting := []string{"tikv.log", "tikv_stderr.log"}, "--pd in scripts/run_tikv.sh"
	if strings.HasPrefix(first.Unit, "tiflash") {
		logs = []string{"tiflash_error.log", "tiflash_tikv.log", "tiflash_stderr.log"}
		pdSetting = "pd_addr in conf/tiflash.toml"
	}

	logs = lists.Map(logs, func(name string) string { return path.Join(first.LogDir, name) })

	return strings.NewReplacer(
		"LOGFILES", humanize.JoinAnd(logs), "PDSETTING", pdSetting,
		"HOST", strings.Join(names, ", "),
		"SYSTEMCTL", ctl, "UNITS", units, "UNIT", first.Unit, "SINCE", at, "TRIES", tries)
}

// DescribeInspectionErrors returns a one-line message about hosts that could not be inspected, or "" if there are none.
func DescribeInspectionErrors(hosts map[cluster.StoreID]Process) string {
	ids := lists.Where(slices.Sorted(maps.Keys(hosts)), func(id cluster.StoreID) bool {
		return hosts[id].Err != "" && hosts[id].Name != ""
	})
	if ids == nil {
		return ""
	}

	return "could not inspect the host of " + cluster.StoresText(ids) + ": " + hosts[ids[0]].Err
}
