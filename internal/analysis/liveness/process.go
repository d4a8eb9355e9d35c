package liveness

import (
	"cmp"
	"fmt"
	"maps"
	"path"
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
	// Node is the tiup ID of the instance, and Cluster tiup's name of its cluster, or "".
	Node    string `json:"address,omitempty"`
	Cluster string `json:"cluster,omitempty"`
	// DeployDir and LogDir are the directories that the topology names.
	DeployDir string `json:"deploy_dir,omitempty"`
	LogDir    string `json:"log_dir,omitempty"`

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

	// The following fields describe the starts. Ready is when the store last became ready. The logs show Tries starts
	// of the current crash loop, from FirstTry on. Restarts counts the automatic restarts, also if they log nothing.
	Ready    time.Time `json:"ready,omitzero"`
	Tries    int       `json:"tries,omitempty"`
	FirstTry time.Time `json:"first_try,omitzero"`
	Restarts int       `json:"restarts,omitempty"`
	// LastError is the last FATAL message of the loop, the exception that ended a TiFlash, or the end of the standard
	// error. It was written at LastTry. IsErrorEarlier is set if that was before the latest start.
	LastError      string    `json:"last_error,omitempty"`
	LastTry        time.Time `json:"last_try,omitzero"`
	IsErrorEarlier bool      `json:"error_is_earlier,omitempty"`
	// OutdatedError replaces LastError once a later start has lasted longer than the failed one. Unless the error is
	// permanent, a stop of the unit or a first restart is enough.
	OutdatedError string `json:"outdated_error,omitempty"`
	// ExitStatus or Signal is how the latest start has ended, if the process is waiting for a restart. OutOfMemory is
	// set if the kernel has reported that as the reason.
	ExitStatus  int  `json:"exit_status,omitempty"`
	Signal      int  `json:"signal,omitempty"`
	OutOfMemory bool `json:"out_of_memory,omitempty"`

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

// ProcessFailure is the name of the findings about a process that sends no heartbeats.
const ProcessFailure = "process-failure"

// processFault is a reason why a process sends no heartbeats. Its summary and its remedies can contain the
// placeholders of placeholderReplacer.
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

// expand fills in the templates for the given stores, and returns them as alternatives.
func expand(remedies []remedy, filled *strings.Replacer, clusterArgs advice.ClusterArgs, ids []cluster.StoreID) advice.Advice {
	return advice.OneOf(lists.Map(remedies, func(r remedy) advice.Advice {
		if r.command.Action == "" {
			return advice.New("%s%v", filled.Replace(r.text), advice.Run(filled.Replace(r.shell)))
		}

		r.command.ClusterArgs = clusterArgs

		if r.command.Action != advice.PDHealth { // pd health takes no stores
			r.command.Stores = ids
		}

		return advice.New("%s%v%s", filled.Replace(r.text), advice.CheckFirst(r.command), r.after)
	})...)
}

const unfence = "SYSTEMCTL unmask UNIT && mv UNITS/UNIT.ebb-fenced UNITS/UNIT && " +
	"SYSTEMCTL daemon-reload && SYSTEMCTL enable --now UNIT"

var (
	forceRemove = advice.Command{Action: advice.ForceRemove}

	keepDisk = []remedy{{
		text:    "keep its disk, which may hold the last copy of some data. To see what would be lost: ",
		command: forceRemove.With(advice.DryRun),
	}}
	checkLogs = manual("check the end of LOGFILES on HOST")
)

// editConfig returns the remedy that changes a setting. It restarts no other store, which Regions may need now.
func editConfig(change string) remedy {
	return remedy{text: change + ": ", shell: "tiup cluster edit-config CLUSTER && tiup cluster reload CLUSTER -N NODE --skip-restart"}
}

// hostRemedies has the words of each fix for a host. systemd starts a failed store again within 15 seconds.
var hostRemedies = map[Fix][]remedy{
	FixConfig:      {editConfig("correct the setting"), {text: "if someone has edited it on HOST, correct the file in DEPLOYDIR/conf"}},
	FixLastConfig:  manual("on HOST: move last_tikv.toml out of the data directory"),
	FixLabels:      {editConfig("set server.labels of the store")},
	FixDirSettings: {editConfig("set the directories back to their previous values")},
	FixProgram:     manual("on HOST: restore the program and the script in DEPLOYDIR, for example from another store of the same version"),
	FixVersion:     manual("upgrade TiKV on HOST to the version of the other stores"),
	FixPort:        run("stop the other process, or give it another port. To find it on HOST", "ss -tlnp"),
	FixOwner:       manual("on HOST: make the user of UNIT the owner of the store's directories and logs"),
	FixFileLimit:   run("on HOST: set LimitNOFILE=1000000 in UNIT, then", "SYSTEMCTL daemon-reload; SYSTEMCTL restart UNIT"),
	FixMemory: run("free memory on HOST, or raise the memory limit of UNIT.CACHEADVICE To see what the kernel has killed",
		"dmesg | grep -i 'killed process'"),
	FixSpace: manual("free space on HOST, but delete no files in the store's data directories, not even *.log"),
	FixDisk:  manual("check the disk on HOST: dmesg | tail"),
	FixReadOnly: run("on HOST: look for disk errors with dmesg, and in LOGFILES; repair the disk, and mount it for writing, then",
		"SYSTEMCTL restart UNIT"),
	FixMounts: manual("on HOST: check the mounts, and that the settings name the directories of this store"),
	FixPD: {{
		text:    "on HOST: compare PDSETTING with ",
		command: advice.Command{Action: advice.PDHealth},
		after:   ", and check the mounts",
	}},
	FixAddress: {{text: "check the mounts, the data directory and the address on HOST. If the data is lost: ", command: forceRemove}},
}

// FatalLine returns the last error since the store was ready, shortened for display, or "".
func (h *Process) FatalLine() string { return shorten(cmp.Or(h.LastError, h.OutdatedError)) }

// isInCrashLoop reports whether the process is running, but systemd has restarted it several times since it was ready.
func (h *Process) isInCrashLoop() bool {
	return h.Running && h.Ready.Before(h.Since) && h.Restarts >= 2
}

// IsFailing reports whether the process fails, and systemd keeps starting it. [Process.Cause] has the reason.
func (h *Process) IsFailing() bool {
	isRestarted := h.State == "active" || h.State == "activating"
	return isRestarted && (h.LastError != "" || !h.Running || h.isInCrashLoop())
}

// IsDown reports whether systemd will not restart the process. tiup's units always restart unless they were
// stopped. A unit is "failed" if its process had to be killed during the stop.
func (h *Process) IsDown() bool {
	return h.State == "inactive" || h.State == "failed" || h.State == "masked"
}

// IsServing reports whether the process appears healthy, so that its replicas are available even though PD
// receives no heartbeats. It returns false for a nil Process.
func (h *Process) IsServing() bool {
	return h != nil && h.Running && h.State == "active" && !h.Stopped && !h.DiskHangs && !h.DiskTimedOut && !h.IsFailing()
}

// IsReplaced reports whether the host now runs a new TiKV with an empty disk, which PD rejects because store
// id still has the address. A disk that is merely unmounted does not count.
func (h *Process) IsReplaced(id cluster.StoreID) bool {
	_, refused, found := strings.Cut(h.LastError, "duplicated store address: id:")

	return found && h.Unmounted == "" && !strings.HasPrefix(refused, id.String()+" ") &&
		strings.Contains(refused, "already registered by id:"+id.String()+" ")
}

// RemovalCondition returns when to remove the store instead of fixing it, or "" if the fault is no reason for that.
func (h *Process) RemovalCondition() string {
	switch fix := h.Cause().Fix; {
	case h.State == "not-found", h.State == "masked" && !h.Running:
		return "to remove the store"
	case h.DiskHangs, h.DiskTimedOut, h.ReadOnly != "", h.Unmounted != "" && !h.IsServing(), fix == FixDisk, fix == FixReadOnly:
		return "if the disk is dead"
	}

	return ""
}

// IsDamaged reports whether the files of the store are damaged. Without one of its disks, they only look so.
func (h *Process) IsDamaged() bool { return h.Cause().IsDamage() && h.Unmounted == "" }

// failsToStart is the summary of the fault that the cause explains.
const failsToStart = "{fails|fail} to start on HOST (TRIES)"

// fault classifies the state of the process.
func (h *Process) fault() processFault {
	by := strings.TrimSuffix(" by "+h.StoppedBy, " by ")

	switch cause := h.Cause(); {
	case h.State == "not-found": // the host was reinstalled, or the store was deleted there
		return processFault{"cannot start: HOST has no UNIT", []remedy{{command: forceRemove}}}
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
		return processFault{"{hangs|hang}: {its disk on HOST does|their disks on HOST do} not respond", hostRemedies[FixDisk]}
	case h.DiskTimedOut:
		return processFault{"{sends|send} no heartbeats, and {its disk on HOST is|their disks on HOST are} slow or hung", hostRemedies[FixDisk]}
	case h.Unmounted != "" && !h.IsServing():
		return processFault{
			"{fails|fail} to start: " + h.Unmounted + " is not mounted on HOST",
			run("on HOST", "mount "+shellword.Quote(h.Unmounted)+" && SYSTEMCTL restart UNIT"),
		}

	case h.ReadOnly != "" && !cause.IsPermanent():
		return processFault{"cannot run: " + h.ReadOnly + " on HOST is a read-only file system", hostRemedies[FixReadOnly]}

	case h.Full != "" && !cause.IsPermanent():
		return processFault{
			fmt.Sprintf("{fails|fail} to start: %s on HOST is full, %s of %s free",
				h.Full, humanize.FormatBytes(h.FullFree), humanize.FormatBytes(h.FullSize)),
			run("free space in "+shellword.Quote(h.Full)+" on HOST, but delete no files of the store; then start UNIT. To see what uses the space",
				"du -xhd2 "+shellword.Quote(h.Full)+" | sort -h | tail"),
		}

	case h.LastError != "", h.OutOfMemory, h.IsFailing():
		return processFault{failsToStart, h.remediesFor(cause)}

	case h.Running && h.Ready.Before(h.Since):
		return processFault{
			"{has|have} been starting since SINCE on HOST",
			manual("wait, and check LOGFILES on HOST"),
		}

	case h.Running:
		return processFault{"{is|are} running on HOST, but PD receives no heartbeats",
			manual("check the network between HOST and PD")}
	}

	return processFault{"{is|are} down: UNIT on HOST was stopped at SINCE" + by, run("on HOST", "SYSTEMCTL start UNIT")}
}

// remediesFor returns the remedies for a process that fails to start.
func (h *Process) remediesFor(cause Cause) []remedy {
	switch {
	case cause.Fix != "":
		return hostRemedies[cause.Fix]
	case cause.IsDamage():
		return keepDisk
	case h.LastError != "":
		return checkLogs
	}

	return run("see how its starts end. On HOST", "JOURNALCTL -u UNIT -n 50")
}

// explain returns the problem of a group of stores with the fault of h, without a remediation.
func (h *Process) explain(subject string, count int, filled *strings.Replacer) finding.Finding {
	summary := h.fault().summary
	f := finding.Finding{Result: finding.Problem, Summary: subject + " " + filled.Replace(humanize.Inflect(count, summary))}

	if cause := h.Cause(); summary == failsToStart {
		f.Summary += ": " + cause.Summary // a quotation can contain the names of placeholders
		f.Evidence = lists.Without([]string{cause.Detail}, func(detail string) bool { return detail == "" })
	}

	switch {
	case h.OutdatedError != "":
		f.Evidence = append(f.Evidence, "log, before that: "+h.OutdatedError)
	case h.IsErrorEarlier:
		f.Evidence = append(f.Evidence, "log of an earlier attempt: "+h.LastError)
	case h.LastError != "":
		f.Evidence = append(f.Evidence, "log: "+h.LastError)
	}

	return f
}

// Explain returns the fault of the process as a problem of subject, such as "the new store". Its remediation has only
// fixes, and never removes a store.
func (h *Process) Explain(subject string, clusterArgs advice.ClusterArgs) finding.Finding {
	fixes := lists.Without(h.fault().next, func(r remedy) bool { return r.command.Action == advice.ForceRemove })
	if len(fixes) == 0 {
		fixes = checkLogs
	}

	filled := placeholderReplacer([]Process{*h})
	f := h.explain(subject, 1, filled)
	f.Remediation = expand(fixes, filled, clusterArgs, nil)

	return f
}

// WarnBeforeRemoval returns the first warning of a plan that removes the store of a failing process: why it fails, and
// whether it has to be replaced for that.
func (h *Process) WarnBeforeRemoval(id cluster.StoreID, clusterArgs advice.ClusterArgs) finding.Finding {
	f := h.Explain("store "+id.String(), clusterArgs)
	f.Name, f.Result, f.Stores = ProcessFailure, finding.Warning, []cluster.StoreID{id}

	switch cause := h.Cause(); {
	case h.IsDamaged():
		f.Remediation = advice.Advice{}
	case cause.IsInherited():
		f.Evidence = append(f.Evidence, "without a fix, a new store on this host would fail in the same way")
	case cause.Data == DataNotInvolved:
		f.Evidence = append(f.Evidence, "nothing shows that its data is damaged, so a fix can save the store")
	}

	return f
}

// AdviseFix returns the advice for a fix on the host of the process.
func (h *Process) AdviseFix(fix Fix, clusterArgs advice.ClusterArgs) advice.Advice {
	return expand(hostRemedies[fix], placeholderReplacer([]Process{*h}), clusterArgs, nil)
}

// ExplainSilentStores returns findings that explain why stores send no heartbeats, one per distinct fault, with the
// fastest remediation first. clusterArgs selects the cluster in advice.
func ExplainSilentStores(hosts map[cluster.StoreID]Process, clusterArgs advice.ClusterArgs) (list []finding.Finding) {
	alike := func(id cluster.StoreID) string {
		h := hosts[id]
		if h.State == "" {
			return ""
		}

		return fmt.Sprint(h.fault(), h.Cause(), h.Unit, h.LogDir) // two stores on one machine have different units
	}

	for _, ids := range lists.Groups(slices.Sorted(maps.Keys(hosts)), alike) {
		group := lists.Map(ids, func(id cluster.StoreID) Process { return hosts[id] })
		filled := placeholderReplacer(group)

		f := group[0].explain(cluster.StoresText(ids), len(ids), filled)
		f.Stores, f.Remediation = ids, expand(group[0].fault().next, filled, clusterArgs, ids)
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

// placeholderReplacer returns the replacer for the placeholders of a processFault that affects a group of processes.
func placeholderReplacer(group []Process) *strings.Replacer {
	const maxListed = 3

	names := slices.Compact(lists.Map(group, func(h Process) string { return h.Name }))
	if len(names) > maxListed+1 {
		names = append(names[:maxListed], fmt.Sprint("and ", len(names)-maxListed, " more"))
	}

	first := group[0]
	ctl, journal, units := "systemctl", "journalctl", "/etc/systemd/system"

	if first.UserUnits {
		ctl, journal, units = "systemctl --user", "journalctl --user", "~/.config/systemd/user"
	}

	logs, pdSetting := []string{"tikv.log", "tikv_stderr.log"}, "--pd in scripts/run_tikv.sh"
	cacheAdvice := " TiKV needs less with a lower storage.block-cache.capacity."

	if strings.HasPrefix(first.Unit, "tiflash") {
		logs = []string{"tiflash_error.log", "tiflash_tikv.log", "tiflash_stderr.log"}
		pdSetting, cacheAdvice = "pd_addr in conf/tiflash.toml", ""
	}

	logs = lists.Map(logs, func(name string) string { return path.Join(first.LogDir, name) })
	nodes := strings.Join(lists.Map(group, func(h Process) string { return h.Node }), ",")

	return strings.NewReplacer(
		"LOGFILES", humanize.JoinAnd(logs), "PDSETTING", pdSetting, "CACHEADVICE", cacheAdvice, "DEPLOYDIR", first.DeployDir,
		"HOST", strings.Join(names, ", "), "NODE", shellword.Quote(nodes), "CLUSTER", shellword.Quote(cmp.Or(first.Cluster, "CLUSTER")),
		"SYSTEMCTL", ctl, "JOURNALCTL", journal, "UNITS", units, "UNIT", first.Unit,
		"SINCE", formatClock(first.Since), "TRIES", first.describeTries(),
		// A mount point can contain the name of a placeholder.
		first.Unmounted, first.Unmounted, first.ReadOnly, first.ReadOnly, first.Full, first.Full)
}

// describeTries returns how often, or else when, the process has failed.
func (h *Process) describeTries() string {
	switch {
	case h.Tries > 1:
		return fmt.Sprintf("%d attempts since %s", h.Tries, formatClock(h.FirstTry))
	case h.Restarts > 0:
		return humanize.Plural(h.Restarts, "restart")
	}

	return "at " + formatClock(cmp.Or(h.LastTry, h.Since))
}

func formatClock(t time.Time) string {
	if t.IsZero() {
		return "an unknown time"
	}

	return t.UTC().Format("15:04 UTC")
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
