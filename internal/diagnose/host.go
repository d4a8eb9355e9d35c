package diagnose

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/finding"
)

// Host is what the host of a store says of its process.
type Host struct {
	Name string `json:"name,omitempty"`
	Unit string `json:"unit,omitempty"`
	// Err is why the host could not be asked.
	Err string `json:"err,omitempty"`
	// State is systemd's word for the unit, "active", "activating", "inactive" or "failed",
	// or "not-found" or "masked"; Since is when it began.
	State string    `json:"state,omitempty"`
	Since time.Time `json:"since,omitzero"`
	// Running is whether there is a process, and PID its number.
	Running bool `json:"running"`
	PID     int  `json:"pid,omitempty"`
	// Stopped is a process that got SIGSTOP; DiskHangs one that waits for its disk.
	Stopped   bool `json:"stopped,omitempty"`
	DiskHangs bool `json:"disk_hangs,omitempty"`
	// Ready is when it was last ready. Since then it has ended Tries times at its start, from
	// FirstTry to LastTry, and LastError is the last FATAL line of its log.
	Ready     time.Time `json:"ready,omitzero"`
	Tries     int       `json:"tries,omitempty"`
	FirstTry  time.Time `json:"first_try,omitzero"`
	LastTry   time.Time `json:"last_try,omitzero"`
	LastError string    `json:"last_error,omitempty"`
	// Restarts and Result are systemd's, for a process that has not logged why it ended.
	Restarts int    `json:"restarts,omitempty"`
	Result   string `json:"result,omitempty"`
	// StoppedBy is who stopped the unit, and with which command of ebb; "" if that is not known.
	StoppedBy string `json:"stopped_by,omitempty"`
	// UserUnits is set if the unit is one of the login user.
	UserUnits bool `json:"user_units,omitempty"`
	// Unmounted is a file system of the store in fstab that is not mounted, Full one
	// without space, with its size.
	Unmounted string `json:"unmounted,omitempty"`
	Full      string `json:"full,omitempty"`
	FullFree  uint64 `json:"full_free,omitempty"`
	FullSize  uint64 `json:"full_size,omitempty"`
}

// ailment is why a process sends no heartbeats. HOST, SYSTEMCTL, UNIT, UNITS, PID, CLUSTER, IDS, SINCE
// and TRIES stand for what is true of the stores that have it.
type ailment struct {
	says   string // follows the name of the store
	means  string // more about it
	next   string
	danger string
}

const (
	showsPlan = "none: it shows the plan and asks first"
	startUnit = "on HOST: SYSTEMCTL start UNIT"
	unfence   = "on HOST: SYSTEMCTL unmask UNIT && mv UNITS/UNIT.ebb-fenced UNITS/UNIT && SYSTEMCTL daemon-reload && SYSTEMCTL enable --now UNIT"
	noSpace   = "o space left on device"
	checkDisk = "check the disk, on HOST: dmesg | tail"
	damaged   = "its data is damaged"
	keepDisk  = "keep its disk: it can have the last copy of some data. What would be lost with it: ebb force-remove CLUSTER -N IDS --dry-run"
)

// startErrors are the ways in which a TiKV does not start, by the words of its log (TiKV 5.0
// to master) and of PD's answer to it. Those that are part of others come last.
var startErrors = []startError{
	{"duplicated store address", "duplicated store address", ailment{
		means:  "PD knows the store, but its data is gone: the disk was replaced, or the host reinstalled",
		next:   "ebb force-remove CLUSTER -N IDS",
		danger: "none: it frees the address for the new TiKV, and refuses if a Region needs the old data",
	}, false},
	{"store is tombstone", "store is tombstone", ailment{
		means:  "its data is that of a store that was removed from the cluster",
		next:   "ebb force-remove CLUSTER -N IDS",
		danger: showsPlan,
	}, false},
	{
		"file descriptors is too small",
		"too few open files",
		ailment{next: "on HOST: set LimitNOFILE=1000000 in UNIT, then: SYSTEMCTL daemon-reload; SYSTEMCTL restart UNIT"},
		false,
	},
	{
		"Too many open files",
		"too many open files",
		ailment{next: "on HOST: set LimitNOFILE=1000000 in UNIT, then: SYSTEMCTL daemon-reload; SYSTEMCTL restart UNIT"},
		false,
	},
	{noSpace, "no space left on device", ailment{next: "free space on HOST; systemd then starts the store"}, true},
	{
		"disk probe timed out",
		"disk probe timed out",
		ailment{means: "its disk did not answer for a minute", next: checkDisk},
		true,
	},
	{
		"Read-only file system",
		"read-only file system",
		ailment{means: "Linux does that after errors of the disk", next: checkDisk},
		true,
	},
	{"nput/output error", "input/output error", ailment{next: checkDisk}, true},
	{"cluster ID mismatch", "cluster ID mismatch", ailment{
		means: "its data is that of another cluster, or it was started with the PD of another cluster",
		next:  "on HOST: compare --pd in scripts/run_tikv.sh with ebb pd health CLUSTER, and check which disk is mounted",
	}, false},
	{"panic_mark_file", damaged, ailment{
		means:  "TiKV found the damage earlier, and has refused to start since",
		next:   keepDisk,
		danger: "do not delete panic_mark_file: damaged data would be served",
	}, false},
	{"validate state fail", damaged, lostLog, false},
	{"may lose data", damaged, lostLog, false},
	{"unexpected raft log index", damaged, lostLog, false},
	{"Corruption", damaged, ailment{next: keepDisk, danger: showsPlan}, false},
	{"checksum mismatch", damaged, ailment{next: keepDisk, danger: showsPlan}, false},
	{"No such file or directory: While open", damaged, ailment{
		means:  "a file of its database is missing",
		next:   keepDisk,
		danger: showsPlan,
	}, false},
	{
		"another instance",
		"another process uses its port or its directory",
		ailment{next: "on HOST: find the other process with ss -tlnp, and stop it"},
		true,
	},
	{
		"ddress already in use",
		"another process uses its port",
		ailment{next: "on HOST: find the other process with ss -tlnp, and stop it"},
		true,
	},
	{
		"ermission denied",
		"permission denied",
		ailment{next: "on HOST: give the directories of the store to the user of UNIT"},
		false,
	},
	{
		"should compatible with version",
		"its version is older than the cluster's",
		ailment{next: "upgrade TiKV on HOST to the version of the others"},
		false,
	},
	{
		"label configuration is incorrect",
		"its labels do not match PD's location-labels",
		ailment{next: "set server.labels of the store with tiup cluster edit-config, then tiup cluster reload"},
		false,
	},
	{
		"key matching the label was not found",
		"its labels do not match PD's location-labels",
		ailment{next: "set server.labels of the store with tiup cluster edit-config, then tiup cluster reload"},
		false,
	},
	{
		"have been changed, former",
		"its directories were changed",
		ailment{next: "set the directories back with tiup cluster edit-config, then tiup cluster reload"},
		false,
	},
}

// startError is one of them.
type startError struct {
	words, cause string
	ailment
	// passes: it can be over by the next start, of itself.
	passes bool
}

// lostLog is a Raft log that ends before what the store has applied or promised.
var lostLog = ailment{
	means:  "a part of its Raft log is missing, as after a power cut; later starts end in the same way",
	next:   keepDisk,
	danger: showsPlan,
}

// findError finds an error by the last FATAL line of a log. One that is not known can pass.
func findError(line string) *startError {
	for i := range startErrors {
		if strings.Contains(line, startErrors[i].words) {
			return &startErrors[i]
		}
	}

	return &startError{
		cause:   fmt.Sprintf("%q", plain(line)),
		passes:  true,
		ailment: ailment{next: "look at the end of log/tikv.log in its deploy directory on HOST"},
	}
}

// wrapping is what errors of TiKV have around their words, once for each function that has passed
// them on.
var wrapping = regexp.MustCompile(`\\*"|\[[^][ ]+\.rs:\d+\]: ?|\b[A-Z]\w*\(|\)+$`)

// plain is a line of the log without its wrapping, as far as it is shown.
func plain(line string) string {
	line = strings.TrimRight(wrapping.ReplaceAllString(line, ""), ") ")
	return line[:min(len(line), mostOfLog)]
}

// Outdated reports whether the last FATAL line of the log says nothing about the process as it is
// now: the unit was stopped since, or the process runs again, and for longer than one that ends at
// each start. What does not pass of itself is true until the store is ready.
func (h *Host) Outdated(now time.Time) bool {
	if h.LastError == "" || !findError(h.LastError).passes {
		return false
	}

	const attempt = time.Minute
	again := h.Running && h.Since.After(h.LastTry)

	return h.Down() || again && (h.Tries <= 1 || now.Sub(h.Since) > attempt)
}

// Down reports whether nothing starts the process again. tiup's units always restart, unless they
// are stopped. A process that does not end then is killed, and its unit has failed.
func (h *Host) Down() bool {
	return slices.Contains([]string{"inactive", "failed", "masked"}, h.State)
}

// by names who has stopped the unit, if that is known.
func (h *Host) by() string {
	if h.StoppedBy == "" {
		return ""
	}

	return " by " + h.StoppedBy
}

// mostOfLog is how much of a message is shown.
const mostOfLog = 160

// ailment says what is wrong with the process; ok is false when the host did not tell.
func (h *Host) ailment() (a ailment, ok bool) {
	switch {
	case h.Err != "" || h.State == "":
		return a, false
	case h.State == "not-found":
		return ailment{
			"cannot start: HOST has no UNIT",
			"the host was reinstalled, or the store was deleted there",
			"ebb force-remove CLUSTER -N IDS",
			showsPlan,
		}, true
	case h.State == "masked":
		return ailment{
			"cannot start: it was fenced" + h.by() + ", and UNIT is masked on HOST",
			"",
			finding.Choose(1, unfence, "if its data is of no use: ebb force-remove CLUSTER -N IDS"),
			showsPlan,
		}, true
	case h.Stopped:
		return ailment{"is frozen: its process on HOST was stopped with SIGSTOP", "", "on HOST: kill -CONT PID", ""}, true
	case h.DiskHangs:
		return ailment{"hangs: its disk on HOST does not answer", "", checkDisk, ""}, true
	case h.Unmounted != "" && !h.Serves():
		return ailment{
			"does not start: " + h.Unmounted + " is not mounted on HOST",
			"",
			"on HOST: mount " + cluster.ShellWord(h.Unmounted) + " && SYSTEMCTL restart UNIT",
			"",
		}, true
	case h.Full != "" && findError(h.LastError).passes:
		return h.fullDisk(), true
	case h.LastError != "":
		e := findError(h.LastError)
		a = e.ailment
		a.says = "does not start: TRIES: " + e.cause

		return a, true
	case h.Running && h.Ready.Before(h.Since):
		return ailment{
			"is starting since SINCE on HOST",
			"",
			"wait, and look at log/tikv.log in its deploy directory on HOST",
			"",
		}, true
	case h.Running:
		return ailment{"runs on HOST, but PD receives no heartbeats", "", "check the network between HOST and PD", ""}, true
	case h.Result == "oom-kill":
		return ailment{
			"does not stay up: HOST is out of memory",
			"",
			"free memory on HOST, or lower storage.block-cache.capacity",
			"",
		}, true
	case h.Down():
		return ailment{"is down: UNIT on HOST was stopped at SINCE" + h.by(), "", startUnit, ""}, true
	}

	return ailment{
		"does not start: its process on HOST exits, and its log names no reason",
		"",
		"on HOST: journalctl -u UNIT -n 50",
		"",
	}, true
}

// Serves reports whether the process runs, so that its replicas are there, although PD receives
// no heartbeats from it.
func (h *Host) Serves() bool {
	return h != nil && h.Running && h.State == "active" && !h.Stopped && !h.DiskHangs && h.LastError == ""
}

// fullDisk names the file system that keeps a store from starting.
func (h *Host) fullDisk() ailment {
	at := cluster.ShellWord(h.Full)
	next := "free space in " + at + " on HOST, and systemd starts the store"
	if h.Down() {
		next = "free space in " + at + " on HOST, then: SYSTEMCTL start UNIT"
	}

	next += ". To see what uses the space: du -xhd2 " + at + " | sort -h | tail"

	return ailment{
		says: fmt.Sprintf("does not start: %s on HOST is full, %s of %s free", h.Full,
			cluster.FormatBytes(h.FullFree), cluster.FormatBytes(h.FullSize)),
		next:   next,
		danger: "do not delete files in the data directory of the store",
	}
}

// Damaged reports whether the store does not start because its data is damaged.
func (h *Host) Damaged() bool {
	return h.LastError != "" && findError(h.LastError).cause == damaged
}

// Replaced reports whether the TiKV there is another store with an empty disk, which PD
// refuses for as long as the old one has the address. The disk is not empty if it is only not
// mounted.
func (h *Host) Replaced(id cluster.StoreID) bool {
	_, refused, found := strings.Cut(h.LastError, "duplicated store address: id:")
	return found && h.Unmounted == "" && !strings.HasPrefix(refused, id.String()+" ") &&
		strings.Contains(refused, "already registered by id:"+id.String()+" ")
}

// Silent says in one sentence why some stores send no heartbeats, the same for all that
// have the same ailment. What their hosts did not tell is left out. name is that of the
// cluster on a command line.
func Silent(hosts map[cluster.StoreID]Host, name string) []finding.Finding {
	var order []ailment
	ill := make(map[ailment][]cluster.StoreID)
	for _, id := range slices.Sorted(maps.Keys(hosts)) {
		h := hosts[id]

		if a, ok := h.ailment(); ok {
			// Two stores of one machine have a unit each, and each process has its own number.
			own := strings.NewReplacer("UNITS", "UNITS", "UNIT", h.Unit, "PID", strconv.Itoa(h.PID))
			a.says, a.next = own.Replace(a.says), own.Replace(a.next)
			if ill[a] == nil {
				order = append(order, a)
			}

			ill[a] = append(ill[a], id)
		}
	}

	slices.SortStableFunc(order, func(a, b ailment) int { return sooner(a.next, b.next) })

	var list []finding.Finding
	for _, a := range order {
		ids := ill[a]
		first, filled := hosts[ids[0]], fill(name, ids, hosts)

		says := a.says
		if len(ids) > 1 {
			verb, rest, _ := strings.Cut(says, " ")
			says = cmp.Or(severals[verb], strings.TrimSuffix(verb, "s")) + " " + rest
		}

		f := finding.Finding{
			Result:    finding.Problem,
			Certainty: finding.Certain,
			Stores:    ids,
			Danger:    cmp.Or(a.danger, "none"),
			Summary:   cluster.StoresText(ids) + " " + filled(says),
			Next:      filled(a.next),
		}

		if a.means != "" {
			f.Evidence = append(f.Evidence, a.means)
		}

		if first.LastError != "" {
			f.Evidence = append(f.Evidence, "log: "+plain(first.LastError))
		}

		list = append(list, f)
	}

	return list
}

// sooner orders two cures. To write a store off takes longest, and can lose data.
func sooner(a, b string) int {
	return strings.Count(a, "ebb force-remove") - strings.Count(b, "ebb force-remove")
}

// Unasked says in one line why hosts of silent stores could not be asked, "" when all were.
func Unasked(hosts map[cluster.StoreID]Host) string {
	var ids []cluster.StoreID
	for _, id := range slices.Sorted(maps.Keys(hosts)) {
		if h := hosts[id]; h.Err != "" && h.Name != "" {
			ids = append(ids, id)
		}
	}

	if len(ids) == 0 {
		return ""
	}

	return fmt.Sprintf("could not ask the host of %s why it is silent: %s", cluster.StoresText(ids), hosts[ids[0]].Err)
}

// severals are verbs as they follow several stores; others lose their last letter.
var severals = map[string]string{"does": "do", "is": "are", "cannot": "cannot"}

// fill completes the sentences of an ailment for the stores that have it.
func fill(name string, ids []cluster.StoreID, hosts map[cluster.StoreID]Host) func(string) string {
	var names []string
	tries, first := 0, hosts[ids[0]]
	since := first.Since
	if first.Tries > 0 {
		since = first.FirstTry
	}

	for _, id := range ids {
		h := hosts[id]
		tries += h.Tries

		if !slices.Contains(names, h.Name) {
			names = append(names, h.Name)
		}
	}

	host := strings.Join(names, ", ")
	if len(names) > 4 {
		host = fmt.Sprintf("%s and %d more", strings.Join(names[:3], ", "), len(names)-3)
	}

	at := "a time that is not known"
	if !since.IsZero() {
		at = since.UTC().Format("15:04 UTC")
	}

	tried := fmt.Sprintf("%s tried %d times since %s", host, tries, at)
	if tries <= 1 {
		tried = host + " tried at " + at
	}

	ctl, units := "systemctl", "/etc/systemd/system"
	if first.UserUnits {
		ctl, units = "systemctl --user", "~/.config/systemd/user"
	}

	return strings.NewReplacer("CLUSTER", name, "HOST", host, "SYSTEMCTL", ctl, "UNITS", units, "IDS",
		cluster.Join(ids, ","), "SINCE", at, "TRIES", tried).Replace
}
