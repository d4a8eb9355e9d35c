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

	"ebb/internal/advice"
	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/shellword"
	"ebb/pdclient/cluster"
)

// Process is what the host of a store says of its process.
type Process struct {
	Name string `json:"host,omitempty"`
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

// ailment is why a process sends no heartbeats. In its texts, HOST, SYSTEMCTL, UNIT, UNITS,
// SINCE and TRIES stand for what is true of the stores that have it.
type ailment struct {
	says string   // follows the name of the store
	next []remedy // alternatives
}

// remedy is a template of advice: a text, optionally followed by a command and more text.
type remedy struct {
	text    string
	command advice.Command // without cluster and stores
	after   string
}

// manual returns a remedy that needs no command of ebb.
func manual(text string) []remedy { return []remedy{{text: text}} }

// complete returns the advice for some stores.
func (r remedy) complete(filled *strings.Replacer, flags string, ids []cluster.StoreID) advice.Advice {
	if r.command.Action == "" {
		return advice.Text(filled.Replace(r.text))
	}

	r.command.Cluster = flags
	if r.command.Action != advice.PDHealth { // which takes no stores
		r.command.Stores = ids
	}

	return advice.New("%s%v%s", filled.Replace(r.text), r.command, r.after)
}

// startError is a way in which a TiKV does not start.
type startError struct {
	// pattern finds it in the last FATAL line of the log.
	pattern string

	// cause is for the first line, and means says more about it.
	cause, means string
	next         []remedy

	// passes is set if it can be over by the next start, of itself.
	passes bool
}

const (
	damaged = "its data is damaged"
	reload  = " with tiup cluster edit-config, then tiup cluster reload"
	unfence = "on HOST: SYSTEMCTL unmask UNIT && mv UNITS/UNIT.ebb-fenced UNITS/UNIT && " +
		"SYSTEMCTL daemon-reload && SYSTEMCTL enable --now UNIT"
)

var (
	forceRemove = advice.Command{Action: advice.ForceRemove}

	writeOff  = []remedy{{command: forceRemove}}
	checkDisk = manual("check the disk, on HOST: dmesg | tail")
	keepDisk  = []remedy{{
		text:    "keep its disk: it can have the last copy of some data. What would be lost with it: ",
		command: forceRemove.With(advice.DryRun),
	}}
	moreFiles = manual("on HOST: set LimitNOFILE=1000000 in UNIT, " +
		"then: SYSTEMCTL daemon-reload; SYSTEMCTL restart UNIT")
)

// startErrors go by the words of TiKV (5.0 to master) and of PD's answer to it. Those that are
// part of others come last.
var startErrors = []startError{
	{
		"duplicated store address", "duplicated store address",
		"PD knows the store, but its data is gone: the disk was replaced, or the host reinstalled",
		writeOff, false,
	},
	{
		"store is tombstone", "store is tombstone",
		"its data is that of a store that was removed from the cluster",
		writeOff, false,
	},
	{
		"file descriptors is too small", "too few open files",
		"",
		moreFiles, false,
	},
	{"Too many open files", "too many open files", "", moreFiles, false},
	{
		"o space left on device", "no space left on device", "",
		manual("free space on HOST; systemd then starts the store"), true,
	},
	{
		"disk probe timed out", "disk probe timed out",
		"its disk did not answer for a minute",
		checkDisk, true,
	},
	{
		"Read-only file system", "read-only file system",
		"Linux does that after disk errors",
		checkDisk, true,
	},
	{"nput/output error", "input/output error", "", checkDisk, true},
	{
		"cluster ID mismatch", "cluster ID mismatch",
		"its data is that of another cluster, or it was started with the PD of another cluster",
		[]remedy{{
			"on HOST: compare --pd in scripts/run_tikv.sh with ",
			advice.Command{Action: advice.PDHealth}, ", and check the mounts",
		}},
		false,
	},
	{
		"panic_mark_file", damaged,
		"TiKV found the damage earlier. Do not delete panic_mark_file: damaged data would be served",
		keepDisk, false,
	},
	{
		"validate state fail|may lose data|unexpected raft log index", damaged,
		"a part of its Raft log is missing, as after a power cut; later starts end in the same way",
		keepDisk, false,
	},
	{
		"Corruption|checksum mismatch|No such file or directory: While open", damaged,
		"",
		keepDisk, false,
	},
	{
		"another instance|ddress already in use", "another process uses its port or its directory", "",
		manual("on HOST: find the other process with ss -tlnp, and stop it"), true,
	},
	{
		"ermission denied", "permission denied", "",
		manual("on HOST: give the directories of the store to the user of UNIT"), false,
	},
	{
		"should compatible with version", "its version is older than the cluster's", "",
		manual("upgrade TiKV on HOST to the version of the others"), false,
	},
	{
		"label configuration is incorrect|key matching the label was not found",
		"its labels do not match PD's location-labels", "",
		manual("set server.labels of the store" + reload), false,
	},
	{
		"have been changed, former", "its directories were changed",
		"",
		manual("set the directories back" + reload), false,
	},
}

// findError finds an error by the last FATAL line of a log. One that is not known can pass.
func findError(line string) startError {
	for _, e := range startErrors {
		if regexp.MustCompile(e.pattern).MatchString(line) {
			return e
		}
	}

	return startError{
		"", strconv.Quote(plain(line)), "",
		manual("look at the end of log/tikv.log in its deploy directory on HOST"), true,
	}
}

// wrapping is what errors of TiKV have around their words, once for each function that has passed
// them on.
var wrapping = regexp.MustCompile(`\\*"|\[[^][ ]+\.rs:\d+\]: ?|\b[A-Z]\w*\(|\)+$`)

// plain returns a line of the log without its wrapping, as far as it is shown.
func plain(line string) string {
	return fmt.Sprintf("%.160s", strings.TrimRight(wrapping.ReplaceAllString(line, ""), ") "))
}

// Outdated reports whether the last FATAL line of the log says nothing about the process as it is
// now: the unit was stopped since, or the process runs again, and for longer than one that ends at
// each start. What does not pass of itself is true until the store is ready.
func (h *Process) Outdated(now time.Time) bool {
	again := h.Running && h.Since.After(h.LastTry) &&
		(h.Tries <= 1 || now.Sub(h.Since) > time.Minute)

	return h.LastError != "" && findError(h.LastError).passes && (h.Down() || again)
}

// Down reports whether nothing starts the process again. tiup's units always restart, unless they
// are stopped. A process that does not end then is killed, and its unit has failed.
func (h *Process) Down() bool {
	return h.State == "inactive" || h.State == "failed" || h.State == "masked"
}

// Serves reports whether the process runs, so that its replicas are there, although PD receives
// no heartbeats from it.
func (h *Process) Serves() bool {
	return h != nil && h.Running && h.State == "active" && !h.Stopped && !h.DiskHangs &&
		h.LastError == ""
}

// Replaced reports whether the TiKV there is another store with an empty disk, which PD
// refuses for as long as the old one has the address. The disk is not empty if it is only not
// mounted.
func (h *Process) Replaced(id cluster.StoreID) bool {
	_, refused, found := strings.Cut(h.LastError, "duplicated store address: id:")

	return found && h.Unmounted == "" && !strings.HasPrefix(refused, id.String()+" ") &&
		strings.Contains(refused, "already registered by id:"+id.String()+" ")
}

// ailment says what is wrong with the process.
func (h *Process) ailment() ailment {
	by := strings.TrimSuffix(" by "+h.StoppedBy, " by ")

	switch e := findError(h.LastError); {
	case h.State == "not-found": // the host was reinstalled, or the store was deleted there
		return ailment{"cannot start: HOST has no UNIT", writeOff}
	case h.State == "masked" && h.Running:
		return ailment{
			"{is|are} not fenced: UNIT is masked on HOST, but a process still runs there",
			[]remedy{{
				text:    "end the process on HOST; this command shows it: ",
				command: advice.Command{Action: advice.Fence}.With(advice.DryRun),
			}},
		}

	case h.State == "masked":
		return ailment{
			"cannot start: it was fenced" + by + ", and UNIT is masked on HOST",
			[]remedy{{text: unfence}, {text: "if its data is of no use: ", command: forceRemove}},
		}

	case h.Stopped:
		return ailment{
			"{is|are} frozen: {its process on HOST was|their processes on HOST were} stopped with SIGSTOP",
			manual("on HOST: kill -CONT " + strconv.Itoa(h.PID)),
		}

	case h.DiskHangs:
		return ailment{"{hangs|hang}: {its disk on HOST does|their disks on HOST do} not answer", checkDisk}
	case h.Unmounted != "" && !h.Serves():
		return ailment{
			"{does|do} not start: " + h.Unmounted + " is not mounted on HOST",
			manual("on HOST: mount " + shellword.Quote(h.Unmounted) + " && SYSTEMCTL restart UNIT"),
		}

	case h.Full != "" && e.passes:
		return ailment{
			fmt.Sprintf("{does|do} not start: %s on HOST is full, %s of %s free",
				h.Full, humanize.FormatBytes(h.FullFree), humanize.FormatBytes(h.FullSize)),
			manual(fmt.Sprintf(
				"free space in %s on HOST, but delete no files of the store, then: SYSTEMCTL start UNIT. "+
					"To see what uses the space: du -xhd2 %[1]s | sort -h | tail",
				shellword.Quote(h.Full))),
		}

	case h.LastError != "":
		return ailment{"{does|do} not start: HOST tried TRIES: " + e.cause, e.next}
	case h.Running && h.Ready.Before(h.Since):
		return ailment{
			"{is|are} starting since SINCE on HOST",
			manual("wait, and look at log/tikv.log in its deploy directory on HOST"),
		}

	case h.Running:
		return ailment{"{runs|run} on HOST, but PD receives no heartbeats",
			manual("check the network between HOST and PD")}
	case h.Result == "oom-kill":
		return ailment{
			"{does|do} not stay up: HOST is out of memory",
			manual("free memory on HOST, or lower storage.block-cache.capacity"),
		}

	case h.Down():
		return ailment{"{is|are} down: UNIT on HOST was stopped at SINCE" + by,
			manual("on HOST: SYSTEMCTL start UNIT")}
	}

	return ailment{
		"{does|do} not start: {its process on HOST exits, and its log names|their processes on HOST exit, and their logs name} no reason",
		manual("on HOST: journalctl -u UNIT -n 50"),
	}
}

// Silent says in one sentence why some stores send no heartbeats, the same for all that have the
// same ailment, the soonest cure first. What their hosts did not tell is left out. flags name the
// cluster on a command line.
func Silent(hosts map[cluster.StoreID]Process, flags string) (list []finding.Finding) {
	alike := func(id cluster.StoreID) string {
		h := hosts[id]
		if h.State == "" {
			return ""
		}

		return fmt.Sprint(h.ailment(), h.Unit) // two stores of one machine have a unit each
	}

	for _, ids := range lists.Groups(slices.Sorted(maps.Keys(hosts)), alike) {
		first := hosts[ids[0]]
		a := first.ailment()
		filled := fill(ids, hosts)
		ways := lists.Map(a.next, func(r remedy) advice.Advice { return r.complete(filled, flags, ids) })

		f := finding.Finding{
			Result:  problem,
			Stores:  ids,
			Summary: cluster.StoresText(ids) + " " + filled.Replace(agree(len(ids), a.says)),
			Next:    advice.OneOf(ways...),
		}

		if means := findError(first.LastError).means; means != "" {
			f.Evidence = []string{means}
		}

		if first.LastError != "" {
			f.Evidence = append(f.Evidence, "log: "+plain(first.LastError))
		}

		list = append(list, f)
	}

	slices.SortStableFunc(list, func(a, b finding.Finding) int {
		return sooner(a.Next, b.Next)
	})

	return list
}

// sooner orders two cures. To write a store off takes longest, and can lose data.
func sooner(a, b advice.Advice) int {
	switch slowA, slowB := a.Recommends(advice.ForceRemove), b.Recommends(advice.ForceRemove); {
	case slowA == slowB:
		return 0
	case slowA:
		return 1
	default:
		return -1
	}
}

// fill completes the texts of an ailment for the stores that have it.
func fill(ids []cluster.StoreID, hosts map[cluster.StoreID]Process) *strings.Replacer {
	var names []string
	for _, id := range ids {
		names = append(names, hosts[id].Name)
	}

	names = slices.Compact(names)
	if len(names) > few+1 {
		names = append(names[:few], fmt.Sprint("and ", len(names)-few, " more"))
	}

	first := hosts[ids[0]]

	since := first.Since
	if first.LastError != "" {
		since = cmp.Or(first.FirstTry, since)
	}

	at := "a time that is not known"
	if !since.IsZero() {
		at = since.UTC().Format("15:04 UTC")
	}

	tries := humanize.Word(max(first.Tries, 1), "at ", fmt.Sprint(first.Tries, " times since ")) + at

	ctl, units := "systemctl", "/etc/systemd/system"
	if first.UserUnits {
		ctl = "systemctl --user"
		units = "~/.config/systemd/user"
	}

	return strings.NewReplacer(
		"HOST", strings.Join(names, ", "),
		"SYSTEMCTL", ctl, "UNITS", units, "UNIT", first.Unit, "SINCE", at, "TRIES", tries)
}

// Unasked says in one line why hosts of silent stores could not be asked, "" when all were.
func Unasked(hosts map[cluster.StoreID]Process) string {
	ids := lists.Where(slices.Sorted(maps.Keys(hosts)), func(id cluster.StoreID) bool {
		return hosts[id].Err != "" && hosts[id].Name != ""
	})
	if ids == nil {
		return ""
	}

	return "could not ask the host of " + cluster.StoresText(ids) + " why it is silent: " + hosts[ids[0]].Err
}
