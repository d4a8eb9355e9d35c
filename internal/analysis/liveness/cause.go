package liveness

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"ebb/internal/x/lists"
)

// A Cause is why a TiKV or TiFlash process fails, on any platform.
type Cause struct {
	// Summary is a clause such as "too few open files". For an error that ebb does not know, it is a quotation.
	Summary string
	// Detail explains Summary, or is "".
	Detail string
	Data   DataState
	// Fix is "" if ebb knows none.
	Fix Fix
}

// DataState is what a [Cause] means for the data of the store. Only DataLost is a reason to replace the store.
type DataState int

// The states of the data.
const (
	DataUnknown DataState = iota
	DataNotInvolved
	DataLost    // it is damaged, or gone
	DataForeign // it may belong to another store or cluster
)

// A Fix names what makes a process work again. Each platform has its own words for it.
type Fix string

// The fixes.
const (
	FixConfig      Fix = "config"
	FixLastConfig  Fix = "last-config"
	FixLabels      Fix = "labels"
	FixDirSettings Fix = "directory-settings"
	FixProgram     Fix = "program"
	FixVersion     Fix = "version"
	FixPort        Fix = "port"
	FixOwner       Fix = "owner"
	FixFileLimit   Fix = "file-limit"
	FixMemory      Fix = "memory"
	FixSpace       Fix = "space"
	FixDisk        Fix = "disk"
	FixReadOnly    Fix = "read-only"
	FixMounts      Fix = "mounts"
	FixPD          Fix = "pd"
	// FixAddress frees the address of a store whose data is gone, for the new store that waits for it.
	FixAddress Fix = "address"
)

// IsDamage reports whether the files of the store are damaged.
func (c Cause) IsDamage() bool { return c.Data == DataLost && c.Fix != FixAddress }

// IsPermanent reports whether the cause is in the data, so that every start with that data fails.
func (c Cause) IsPermanent() bool { return c.Data == DataLost || c.Data == DataForeign }

// IsInherited reports whether a new store in the same place would fail in the same way.
func (c Cause) IsInherited() bool {
	return slices.Contains([]Fix{FixConfig, FixLabels, FixProgram, FixVersion, FixPort, FixFileLimit}, c.Fix)
}

// A knownError is a row of knownErrors.
type knownError struct {
	Cause
	pattern *regexp.Regexp
}

const damaged = "its data is damaged"

// knownErrors has the messages of TiKV (5.0 to master), and PD's responses to it. The first match wins, so generic
// patterns come after specific ones. A row needs a known fix, or proof that the data is lost.
var knownErrors = []knownError{
	{pattern: regexp.MustCompile(`duplicated store address`), Cause: Cause{
		Summary: "duplicated store address", Data: DataLost, Fix: FixAddress,
		Detail: "it has started on an empty data directory, for example on a new disk, or with the address of another store",
	}},
	{pattern: regexp.MustCompile(`store is tombstone`), Cause: Cause{
		Summary: "store is tombstone", Data: DataForeign, Fix: FixMounts,
		Detail: "its data belongs to a store that was removed from the cluster",
	}},
	{pattern: regexp.MustCompile(`cluster ID mismatch`), Cause: Cause{
		Summary: "cluster ID mismatch", Data: DataForeign, Fix: FixPD,
		Detail: "its data belongs to another cluster, or it was started with the PD of another cluster",
	}},
	{pattern: regexp.MustCompile(`(tikv-server|tiflash/tiflash): (No such|Permission denied|cannot execute|error while loading)`), Cause: Cause{
		Summary: "its program cannot run", Data: DataNotInvolved, Fix: FixProgram,
	}},
	{pattern: regexp.MustCompile(`^error: Found argument`), Cause: Cause{Data: DataNotInvolved, Fix: FixProgram}},
	{pattern: regexp.MustCompile(`file descriptors is too small`), Cause: Cause{
		Summary: "too few open files", Data: DataNotInvolved, Fix: FixFileLimit,
	}},
	{pattern: regexp.MustCompile(`Too many open files`), Cause: Cause{
		Summary: "too many open files", Data: DataNotInvolved, Fix: FixFileLimit,
	}},
	{pattern: regexp.MustCompile(`[Nn]o space left on device`), Cause: Cause{
		Summary: "no space left on device", Data: DataNotInvolved, Fix: FixSpace,
	}},
	{pattern: regexp.MustCompile(`memory allocation of \d+ bytes failed|std::bad_alloc`), Cause: Cause{
		Summary: "out of memory", Data: DataNotInvolved, Fix: FixMemory,
	}},
	{pattern: regexp.MustCompile(`disk probe timed out`), Cause: Cause{
		Summary: "disk probe timed out", Fix: FixDisk, Detail: "its disk did not respond for a minute",
	}},
	{pattern: regexp.MustCompile(`Read-only file system`), Cause: Cause{
		Summary: "read-only file system", Fix: FixReadOnly, Detail: "Linux remounts a file system read-only after disk errors",
	}},
	{pattern: regexp.MustCompile(`[Ii]nput/output error`), Cause: Cause{Summary: "input/output error", Fix: FixDisk}},
	{pattern: regexp.MustCompile(`[Pp]ermission denied`), Cause: Cause{
		Summary: "permission denied", Data: DataNotInvolved, Fix: FixOwner,
	}},
	// TiKV calls the first two an invalid configuration, but a lost disk causes them too (RaftDataStateMachine, 7.5.7).
	{pattern: regexp.MustCompile(`Cannot find raft data set|Found raft data set when|wal_dir contains existing log`), Cause: Cause{
		Summary: "only a part of its data is in its directories", Fix: FixMounts,
		Detail: "a disk is missing or lost, a setting names another directory, or a directory has other files",
	}},
	{pattern: regexp.MustCompile(`panic_mark_file`), Cause: Cause{
		Summary: damaged, Data: DataLost,
		Detail: "TiKV detected the damage earlier. Do not delete panic_mark_file, or TiKV will serve damaged data",
	}},
	{pattern: regexp.MustCompile(`validate state fail|may lose data|unexpected raft log index`), Cause: Cause{
		Summary: damaged, Data: DataLost,
		Detail: "part of its Raft log is missing, for example after a power failure; restarting does not help",
	}},
	{pattern: regexp.MustCompile(`Corruption|checksum mismatch|No such file or directory: While open`), Cause: Cause{
		Summary: damaged, Data: DataLost,
	}},
	{pattern: regexp.MustCompile(`BindFail`), Cause: Cause{
		Summary: "it cannot listen on its port", Data: DataNotInvolved, Fix: FixPort,
	}},
	{pattern: regexp.MustCompile(`another instance|[Aa]ddress already in use`), Cause: Cause{
		Summary: "another process uses its port or its directory", Data: DataNotInvolved, Fix: FixPort,
	}},
	{pattern: regexp.MustCompile(`should compatible with version`), Cause: Cause{
		Summary: "its version is older than the cluster's", Data: DataNotInvolved, Fix: FixVersion,
	}},
	{pattern: regexp.MustCompile(`label configuration is incorrect|key matching the label was not found`), Cause: Cause{
		Summary: "its labels do not match PD's location-labels", Data: DataNotInvolved, Fix: FixLabels,
	}},
	{pattern: regexp.MustCompile(`have been changed, former`), Cause: Cause{
		Summary: "its directories were changed", Data: DataNotInvolved, Fix: FixDirSettings,
	}},
	{pattern: regexp.MustCompile(`last_tikv\.toml, err`), Cause: Cause{
		Summary: "its last_tikv.toml is invalid", Data: DataNotInvolved, Fix: FixLastConfig,
		Detail: "that file is only a copy of the settings, which TiKV writes at each start",
	}},
	{pattern: regexp.MustCompile(`invalid configuration|invalid auto generated configuration file`), Cause: Cause{
		Summary: "invalid configuration", Data: DataNotInvolved, Fix: FixConfig,
	}},
}

// ClassifyError returns the cause for the last error of a process.
func ClassifyError(message string) Cause {
	quotation := `"` + shorten(message) + `"`

	for _, known := range knownErrors {
		at := known.pattern.FindStringIndex(message)
		if at == nil {
			continue
		}

		// Only the rest of the message names the setting.
		if rest := strings.TrimLeft(message[at[1]:], ": "); known.Fix == FixConfig && rest != "" {
			known.Summary += ": " + shorten(rest)
		}

		known.Summary = cmp.Or(known.Summary, quotation)

		return known.Cause
	}

	return Cause{Summary: quotation}
}

// FindKnownError returns the words of a message that identify a known error, or "".
func FindKnownError(message string) string {
	for _, known := range knownErrors {
		if words := known.pattern.FindString(message); words != "" {
			return words
		}
	}

	return ""
}

// SignalKill is SIGKILL, with which Linux ends a process when memory runs out.
const SignalKill = 9

// signalNames has the usual signals that end a process, by their numbers on Linux.
var signalNames = map[int]string{4: "SIGILL", 6: "SIGABRT", 7: "SIGBUS", SignalKill: "SIGKILL", 11: "SIGSEGV", 15: "SIGTERM"}

// Cause returns why the process fails, if it does. It uses only the fields that describe the starts.
func (h *Process) Cause() Cause {
	switch {
	case h.LastError != "":
		return ClassifyError(h.LastError)
	case h.OutOfMemory:
		return Cause{Summary: "the kernel killed it for lack of memory", Data: DataNotInvolved, Fix: FixMemory}
	case h.Signal == SignalKill: // with cgroup v1, systemd knows only the signal
		return Cause{Summary: "it was killed by SIGKILL, possibly for lack of memory", Data: DataNotInvolved, Fix: FixMemory}
	case h.Signal != 0:
		return Cause{Summary: "it was killed by " + cmp.Or(signalNames[h.Signal], fmt.Sprint("signal ", h.Signal))}
	case h.isInCrashLoop():
		return Cause{Summary: "it keeps restarting without logging a reason", Detail: "it is running now, so ebb cannot see how it ends"}
	}

	// TiKV does not flush its FATAL line before it exits (fatal! in components/server/src/setup.rs, 8.5.7).
	return Cause{
		Summary: fmt.Sprintf("it exits with status %d, without logging a reason", h.ExitStatus),
		Detail:  "a store can exit before its error reaches the log, so a later attempt may show the error",
	}
}

// maxQuoteLength is the number of characters of an error that a summary quotes.
const maxQuoteLength = 160

var (
	// sourceLocation and nestedQuotes are what TiKV adds each time it wraps an error.
	sourceLocation = regexp.MustCompile(`\[[^][ ]+\.rs:\d+\]: ?`)
	nestedQuotes   = regexp.MustCompile(`\\+"`)
)

// shorten returns an error for one line of a screen.
func shorten(message string) string {
	text := []rune(nestedQuotes.ReplaceAllString(sourceLocation.ReplaceAllString(message, ""), `"`))
	if len(text) > maxQuoteLength {
		return string(text[:maxQuoteLength]) + "..."
	}

	return string(text)
}

var (
	// startNotice matches what a healthy start writes to standard error: deprecated settings (TiKV 8.5, src/config/mod.rs),
	// and the names of the logs (TiFlash 6.5 to 8.5, BaseDaemon.cpp).
	startNotice = regexp.MustCompile(`^(Logging|deprecated configuration,|override log[.a-z_]*) `)
	// stackFrame matches the lines of a backtrace of Rust, and empty lines.
	stackFrame = regexp.MustCompile(`^\s*$|^\s+(\d+:|at) `)
	// A panic, or an error in the flags, has several lines. reportEnd matches the last one, and reportStart the first.
	reportStart = regexp.MustCompile(` panicked at |^error: `)
	reportEnd   = regexp.MustCompile(`^(note: |stack backtrace:|For more information try)`)
	// panicReport has the message of a panic in its first group, or from Rust 1.73 on in its second.
	panicReport = regexp.MustCompile(`^thread .*? panicked at (?:'(.*)', \S+|\S+: (.*))$`)
)

// FindLastError returns the error with which the lines of a standard error end, or "" if they end with a healthy start.
func FindLastError(lines []string) string {
	lines = lists.Without(lines, stackFrame.MatchString)
	if len(lines) == 0 || startNotice.MatchString(lines[len(lines)-1]) {
		return ""
	}

	last := lines[len(lines)-1]

	for i, line := range slices.Backward(lines) {
		if reportEnd.MatchString(last) && reportStart.MatchString(line) {
			return panicReport.ReplaceAllString(strings.Join(lists.Without(lines[i:], reportEnd.MatchString), " "), "$1$2")
		}
	}

	return strings.TrimSpace(last)
}
