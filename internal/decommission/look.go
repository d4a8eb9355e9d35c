package decommission

import (
	"cmp"
	"context"
	_ "embed" // for the script
	"encoding/json"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/diagnose"
	"ebb/internal/ownership"
	"ebb/topology"
)

//go:embed look.sh
var lookScript string

// What a look at a host is for, in the words of the script.
const (
	whatRuns  = "stop"
	whySilent = "why"  // also why PD receives no heartbeats from the store
	whatGoes  = "size" // also what would be deleted
)

// hostView is what a host says about a store.
type hostView struct {
	// said has the lines of look.sh by their first word.
	said  map[string][]string
	units map[string]unit
	unit  unit // of the store
	dirs  map[string]seenDir
	// ports are those of the store on which something listens.
	ports []int
	// sockets are the inodes of the sockets that listen on ports, in the same order.
	sockets []string
}

// unit has the properties of a systemd unit.
type unit map[string]string

func (u unit) exists() bool { return u["LoadState"] != "not-found" }
func (u unit) masked() bool { return u["LoadState"] == "masked" }

// active reports whether the unit runs or is about to. Only a clear word for the contrary counts
// as stopped.
func (u unit) active() bool {
	return u.exists() && u["ActiveState"] != "inactive" && u["ActiveState"] != "failed"
}

// program is what the unit runs. That of a fenced unit is in the file beside the mask, and a fence
// can be cut off before the mask.
func (u unit) program() string {
	if u["Fenced"] != "" && (u.masked() || !u.exists()) {
		return u["Fenced"]
	}

	return u["ExecStart"]
}

// runsPath reports whether the command of the unit has a path that starts with prefix. A substring would
// not do: "/tikv/scripts/" also occurs in the unit of a store in "/deploy/tikv".
func (u unit) runsPath(prefix string) bool {
	command := " " + u.program()

	return slices.ContainsFunc([]string{" ", "=", "'", `"`}, func(separator string) bool {
		return strings.Contains(command, separator+prefix)
	})
}

// seenDir is a directory on a host.
type seenDir struct {
	resolved string // with all symbolic links followed
	exists   bool
	bytes    uint64 // on this file system only, as du counts
	// data is set if a store has its data right there.
	data bool
}

// askHost asks a host about the store, with one command. more are further arguments of look.sh.
func (d *deployment) askHost(ctx context.Context, h Host, aim string, more ...string) (*hostView, error) {
	asked := slices.Concat([]string{d.Unit}, d.dirs, more)

	c := d.script("inspect-process", "", lookScript, append([]string{aim, d.DeployDir}, asked...)...)
	c.ReadOnly = true

	if aim == whatGoes {
		c.Timeout = 15 * time.Minute // a store has millions of small files at worst
	}

	out, err := h.Run(ctx, c)
	v := readView(out)
	v.unit = v.units[d.Unit]

	switch {
	case err != nil:

	case !v.complete() || !v.readListeners(d.Instance):
		err = fmt.Errorf("the answer is not complete: %q", out)

	case aim == whatGoes && (v.diskHangs() || slices.ContainsFunc(asked, v.lacks)):
		err = ownership.ErrDiskHung

	default:
		return v, nil
	}

	return nil, fmt.Errorf("look at %s on its host: %w", d.ID, err)
}

func readView(out string) *hostView {
	v := &hostView{
		said:  map[string][]string{},
		units: map[string]unit{},
		dirs:  map[string]seenDir{},
	}
	current := unit{}

	for line := range strings.SplitSeq(out, "\n") {
		key, value, _ := strings.Cut(line, " ")
		fields := strings.Split(value, "\t")

		switch {
		case strings.Contains(key, "="):
			key, value, _ = strings.Cut(line, "=")
			current[key] = value

		case key == "unit":
			current = unit{}
			v.units[value] = current

		case key == "dir" && len(fields) == 5 && v.lacks(fields[0]): // the first one has the size
			v.dirs[fields[0]] = seenDir{
				resolved: fields[1],
				exists:   fields[2] != "",
				bytes:    kibibytes(fields[3]),
				data:     strings.HasPrefix(fields[4], "data"),
			}

		case key == "mount":
			v.said[key] = append(v.said[key], unescapeMount.Replace(value))

		default:
			v.said[key] = append(v.said[key], value)
		}
	}

	return v
}

// The kernel escapes these characters in the path of a mount (fs/proc_namespace.c, show_mountinfo).
var (
	unescapeMount = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\043`, "#", `\134`, `\`)
	escapeMount   = strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`)
)

// number is 0 for what the host did not say.
func number(text string) int {
	n, _ := strconv.Atoi(strings.TrimSpace(text))
	return n
}

func kibibytes(text string) uint64 { return uint64(number(text)) << 10 }

// value is that of a line which comes once; "" if it did not.
func (v *hostView) value(key string) string { return strings.Join(v.said[key], " ") }

// diskHangs reports that what is on the disks is not known.
func (v *hostView) diskHangs() bool { return v.said["end"] == nil }

// complete reports whether the host has told of its mounts and of all units.
func (v *hostView) complete() bool {
	for _, u := range v.units {
		if u["LoadState"] == "" || u["ActiveState"] == "" {
			return false
		}
	}

	return v.unit != nil && v.said["mount"] != nil
}

// lacks reports whether nothing was said of an argument of look.sh.
func (v *hostView) lacks(arg string) bool {
	_, told := v.dirs[strings.TrimLeft(arg, "+=")]
	return !told && v.units[arg] == nil
}

// unmounted returns where /etc/fstab has a disk for one of the directories that is not mounted; "" if
// it has none.
func (v *hostView) unmounted(dirs []string) string {
	for _, mount := range v.said["unmounted"] {
		if slices.ContainsFunc(dirs, func(dir string) bool { return within(dir, mount) }) {
			return mount
		}
	}

	return ""
}

// readListeners finds the open ports of a store, and reports whether all lines could be read.
//
// They have the form "0100007F:1F90 18426": the address as 32-bit words in the byte order of the
// machine (little endian wherever TiKV runs), the port, and the inode of the socket.
func (v *hostView) readListeners(in *topology.Instance) bool {
	for _, text := range v.said["listener"] {
		var raw []byte
		var port int

		address, inode, _ := strings.Cut(text, " ")
		_, err := fmt.Sscanf(address, "%x:%x", &raw, &port)

		for word := range slices.Chunk(raw, 4) {
			slices.Reverse(word)
		}

		at, ok := netip.AddrFromSlice(raw)
		if err != nil || !ok {
			return false
		}

		here := func(host string) bool { // a name is not resolved, and can be any address
			ip, err := netip.ParseAddr(strings.Trim(host, "[]"))
			return err != nil || at.Unmap().IsUnspecified() || at.Unmap() == ip.Unmap()
		}

		if slices.Contains(in.Ports, port) && (here(in.Host) || here(in.ListenHost)) {
			v.ports, v.sockets = append(v.ports, port), append(v.sockets, inode)
		}
	}

	return true
}

// running names what of the store still runs, "" if nothing does. killed reports a process that
// only waits for its disk to end; Linux keeps its ports open.
func (v *hostView) running() (what string, killed bool) {
	stopping := v.unit["ActiveState"] == "deactivating" // which starts nothing
	if v.unit.active() && !stopping {
		return "its unit is " + v.unit["ActiveState"], false
	}

	for _, line := range v.said["process"] {
		pid, rest, _ := strings.Cut(line, " ")
		if state, command, _ := strings.Cut(rest, " "); state != "killed" {
			return fmt.Sprintf("process %s (%s)", pid, strings.TrimSpace(command)), false
		}

		killed = true
	}

	for _, inode := range v.sockets {
		if !v.isSocketAbandoned(inode, killed) {
			return fmt.Sprintf("listener on ports %v", v.ports), false
		}
	}

	return "", killed || stopping || v.sockets != nil
}

// isSocketAbandoned reports whether no code can serve a listening socket any more: only killed
// processes hold it, or no process does and one of the store was killed. It returns false if the host
// did not report the owners of the socket.
func (v *hostView) isSocketAbandoned(inode string, storeKilled bool) bool {
	abandoned := false

	for _, line := range v.said["owner"] {
		socket, rest, _ := strings.Cut(line, " ")
		state, _, _ := strings.Cut(rest, " ")

		switch {
		case socket != inode:
		case state == "killed", state == "none" && storeKilled:
			abandoned = true
		default:
			return false
		}
	}

	return abandoned
}

// foreign reports whether the store is started with PDs that this cluster does not have: neither
// among the members of PD, nor among the nodes of the topology.
func (d *deployment) foreign(v *hostView) bool {
	pds := strings.Fields(strings.ReplaceAll(v.value("pds"), ",", " "))

	ours := slices.ContainsFunc(d.Inventory.WithRole(topology.RolePD), func(pd *topology.Instance) bool {
		return slices.Contains(pds, pd.ID)
	})

	return len(pds) > 0 && !ours && !d.Snap.Members.Has(pds)
}

// AskProcess asks the host of an instance why PD receives no heartbeats from it.
func AskProcess(
	ctx context.Context, h Host, t *topology.Topology, in *topology.Instance, now time.Time,
) (diagnose.Process, error) {
	site := Site{Inventory: t}
	d := site.deploymentOf(&topology.Node{Instance: in})

	v, err := d.askHost(ctx, h, whySilent)
	if err != nil {
		return diagnose.Process{}, err
	}

	return d.process(v, now), nil
}

// process says what the process of the store does, at the time of the reader.
func (d *deployment) process(v *hostView, now time.Time) diagnose.Process {
	p := diagnose.Process{
		Name:      d.ManageHost,
		Unit:      d.Unit,
		UserUnits: d.userUnits(),
		State:     v.unit["LoadState"],
		Since:     v.time(v.unit["StateChangeTimestamp"], now),
		PID:       number(v.unit["MainPID"]),
		Restarts:  number(v.unit["NRestarts"]), // systemd 235 and later
		Result:    v.unit["Result"],
		Unmounted: v.unmounted(d.dirs),
		Stopped:   strings.ContainsAny(v.value("stuck"), "Tt"),
	}

	p.Running = p.PID != 0

	// systemd can report a killed process as the main one, and none for a process that has survived.
	if v.unit.masked() {
		what, _ := v.running()
		p.Running = what != ""
	}

	if p.State == "loaded" {
		p.State = v.unit["ActiveState"]
	}

	for _, line := range v.said["full"] {
		if fields := strings.SplitN(line, " ", 3); len(fields) == 3 {
			p.FullFree, p.FullSize, p.Full = kibibytes(fields[0]), kibibytes(fields[1]), fields[2]
		}
	}

	v.readLog(&p, now)

	// A process that has given up its disk, and is still there, waits for it.
	gaveUp := p.Running && !p.Since.After(p.LastTry) && strings.Contains(p.LastError, "disk probe timed out")
	p.DiskHangs = gaveUp || v.diskHangs() || strings.Contains(v.value("stuck"), "D")

	return p
}

// readLog counts the starts that have failed since the store was last ready.
func (v *hostView) readLog(p *diagnose.Process, now time.Time) {
	for _, line := range v.said["log"] {
		entry := parseLog(line)
		at := v.time(entry.Time, now)

		switch {
		case strings.Contains(entry.Message, "TiKV is ready to serve"):
			p.Ready, p.Tries, p.LastError = at, 0, ""

		case entry.Level == "FATAL":
			p.Tries++
			if p.Tries == 1 {
				p.FirstTry = at
			}

			p.LastTry, p.LastError = at, entry.Message
		}
	}

	p.LastError = cmp.Or(p.LastError, v.value("stderr")) // which is newer than the log

	if p.Outdated(now) {
		p.LastError, p.Tries, p.FirstTry, p.LastTry = "", 0, time.Time{}, time.Time{}
	}
}

var localTime = regexp.MustCompile(`\d+-\d+-\d+ \d+:\d+:\d+`)

// time translates a local time of the host, whose zone does not matter, into that of the reader.
func (v *hostView) time(text string, now time.Time) time.Time {
	at, err := time.Parse(time.DateTime, localTime.FindString(strings.ReplaceAll(text, "/", "-")))

	there, noClock := time.Parse(time.DateTime, v.value("now"))
	if err != nil || noClock != nil {
		return time.Time{}
	}

	return now.Add(at.Sub(there))
}

type logEntry struct{ Time, Level, Message string }

// parseLog reads a line of TiKV's log in JSON, or as [time] [LEVEL] [file:line] [message] ..., of
// which the end may be missing.
func parseLog(line string) (entry logEntry) {
	parts := strings.SplitN(line, "] [", 4)
	if json.Unmarshal([]byte(line), &entry) == nil || len(parts) < 4 {
		return entry
	}

	message := strings.TrimSuffix(parts[3], "]")
	if quoted, err := strconv.QuotedPrefix(message); err == nil {
		message, _ = strconv.Unquote(quoted)
	}

	return logEntry{parts[0], parts[1], message}
}
