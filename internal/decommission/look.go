package decommission

import (
	"cmp"
	"context"
	_ "embed" // for the script
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/diagnose"
)

//go:embed look.sh
var lookScript string

// Aim is what a look at a host is for.
type Aim string

// Aims of a look.
const (
	ToStop Aim = "stop" // what runs there
	ToTell Aim = "why"  // also why PD receives no heartbeats from it
	Delete Aim = "size" // also what would be deleted
)

// Seen is what a host says about a store.
type Seen struct {
	// Machine tells the machine from another one that gets its address.
	Machine string
	// Units are those that were asked for; UnitFiles is where their files belong.
	Units     map[string]*Unit
	UnitFiles string
	Processes []Process
	Mounts    []string
	listeners []netip.AddrPort
	// Advertised is the address for which a process is started in the deploy directory, and PDs those that it
	// is started with. They are empty if tiup has not deployed it.
	Advertised string
	PDs        []string
	// Dirs are those that were asked for, by path.
	Dirs map[string]*SeenDir
	// Disk is one with a file system that is not mounted.
	Disk string
	// DiskHangs: what is on the disks is not known.
	DiskHangs bool
	// Process says why PD receives no heartbeats.
	Process diagnose.Host
}

// Unit is the state of a systemd unit.
type Unit struct {
	// Load is "loaded", "not-found", "masked", ...; Active "active", "inactive", "failed", ...; File
	// "enabled", "disabled", "masked", "" (no unit file).
	Load, Active, File string
	// FragmentPath is the unit file, "" when there is none.
	FragmentPath string
	// ExecStart is what it runs; that of a unit that was fenced is in the file beside the mask.
	ExecStart string
}

// Exists reports whether systemd knows the unit.
func (u *Unit) Exists() bool { return u.Load != "not-found" }

// Running reports whether the unit runs or is about to. Only a clear word for the contrary counts as
// stopped.
func (u *Unit) Running() bool { return u.Active != "inactive" && u.Active != "failed" }

// Process is a process that uses a directory.
type Process struct {
	PID     string
	Command string
	// Killed: it got SIGKILL and does nothing any more. It is gone once its disk answers.
	Killed bool
}

// SeenDir is a directory on a host.
type SeenDir struct {
	// Resolved is the path with all symbolic links followed.
	Resolved string
	Exists   bool
	Bytes    uint64 // on this file system only, as du counts
	// Data: a store has its data right there, since Since if that is known.
	Data  bool
	Since time.Time
}

// Look asks a host about a store, with one command. It also asks about exporters and other directories,
// whose processes are none of the store. now is the present time of the reader.
func (p *Place) Look(
	ctx context.Context, h Host, aim Aim, now time.Time, exporters []PruneExporter, others []string,
) (*Seen, error) {
	args, dirs := p.lookArgs(aim, exporters, others)
	c := p.script(lookScript, args...)
	c.ReadOnly = true
	if aim == Delete {
		c.Timeout = 15 * time.Minute // a store has millions of small files at worst
	}

	out, err := h.Run(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("look at %s on its host: %w", p.name(), p.explainNoBus(err))
	}

	s := &Seen{Units: make(map[string]*Unit), Dirs: make(map[string]*SeenDir), DiskHangs: true}
	r := reading{Seen: s, place: p, clock: hostClock{now: now}}
	for line := range strings.Lines(out) {
		if err := r.line(strings.TrimRight(line, "\n")); err != nil {
			return nil, fmt.Errorf("look at %s on its host: %w", p.name(), err)
		}
	}

	switch {
	case !s.complete(p.Unit):
		return nil, fmt.Errorf("look at %s on its host: the answer is not complete: %q", p.name(), out)
	case aim == Delete && (s.DiskHangs || len(s.Dirs) < len(dirs)):
		return nil, fmt.Errorf("look at %s on its host: its disk does not answer", p.name())
	}

	r.judgeProcess()

	return s, nil
}

// lookArgs returns the arguments of the script, and the directories among them, each once.
func (p *Place) lookArgs(aim Aim, exporters []PruneExporter, others []string) (args, dirs []string) {
	args = []string{string(aim), p.DeployDir, p.Unit}
	ask := func(kind, dir string) {
		if !slices.Contains(dirs, dir) {
			args, dirs = append(args, kind+dir), append(dirs, dir)
		}
	}

	for _, dir := range p.Dirs {
		ask("", dir.Path)
	}

	for _, e := range exporters {
		args = append(args, e.Unit)

		for _, dir := range e.Dirs {
			ask("+", dir.Path)
		}
	}

	for _, dir := range others {
		ask("=", dir)
	}

	return args, dirs
}

// complete reports whether the host has told of its mounts and of all units.
func (s *Seen) complete(unit string) bool {
	for _, u := range s.Units {
		if u.Load == "" || u.Active == "" {
			return false
		}
	}

	return s.Units[unit] != nil && s.Mounts != nil
}

// reading reads the answer to a look.
type reading struct {
	*Seen
	place *Place
	clock hostClock
	unit  *Unit // of which properties follow
	main  bool  // it is that of the store
}

// unescapeMount puts back what the kernel escapes in a path (fs/proc_namespace.c, show_mountinfo).
var unescapeMount = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\043`, "#", `\134`, `\`)

// escapeMount writes a path as the kernel does.
var escapeMount = strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`)

func (r *reading) line(line string) error {
	i := strings.IndexAny(line, " =")
	if i < 0 {
		r.DiskHangs = r.DiskHangs && line != "end"
		return nil
	}

	key, value := line[:i], line[i+1:]
	if line[i] == '=' && r.unit != nil {
		r.property(key, value)
		return nil
	}

	switch key {
	case "now":
		r.clock.there, _ = time.Parse(time.DateTime, value) // without it no time is told
	case "units":
		r.UnitFiles = value
	case "machine":
		r.Machine = value
	case "mount":
		r.Mounts = append(r.Mounts, unescapeMount.Replace(value))
	case "listener":
		at, err := parseProcAddr(value)
		r.listeners = append(r.listeners, at)
		return err
	case "unit":
		r.unit, r.main = new(Unit), value == r.place.Unit
		r.Units[value] = r.unit
	case "process":
		pid, rest, _ := strings.Cut(value, " ")
		state, command, _ := strings.Cut(rest, " ")
		r.Processes = append(r.Processes, Process{pid, strings.TrimSpace(command), state == "killed"})
	case "started":
		r.Advertised = value
	case "pds":
		r.PDs = strings.FieldsFunc(value, func(r rune) bool { return r == ',' })
	case "disk":
		r.Disk = value
	case "dir":
		return r.dir(strings.Split(value, "\t"))
	default:
		r.why(key, value)
	}

	return nil
}

func (r *reading) dir(fields []string) error {
	if len(fields) != 5 {
		return fmt.Errorf("cannot read %q", fields)
	}

	kib, _ := strconv.ParseUint(fields[3], 10, 64) // "" if it was not measured
	since, data := strings.CutPrefix(fields[4], "data")
	d := &SeenDir{Resolved: fields[1], Exists: fields[2] != "", Bytes: kib * 1024, Data: data}
	if n, err := strconv.ParseInt(strings.TrimSpace(since), 10, 64); err == nil {
		d.Since = time.Unix(n, 0)
	}

	r.Dirs[fields[0]] = d

	return nil
}

// property reads what systemd says of a unit.
func (r *reading) property(key, value string) {
	u, p := r.unit, &r.Process
	switch key {
	case "LoadState":
		u.Load = value
	case "ActiveState":
		u.Active = value
	case "UnitFileState":
		u.File = value
	case "FragmentPath":
		u.FragmentPath = value
	case "ExecStart":
		u.ExecStart = value
	case "Fenced":
		if u.Load == "masked" || !u.Exists() { // a fence can be cut off before the mask
			u.ExecStart = value
		}
	}

	if !r.main {
		return
	}

	switch key {
	case "MainPID":
		p.PID, _ = strconv.Atoi(value) // 0 is systemd's own word for none
		p.Running = p.PID != 0
	case "NRestarts":
		p.Restarts, _ = strconv.Atoi(value) // systemd 235 and later
	case "Result":
		p.Result = value
	case "StateChangeTimestamp":
		if since := strings.Fields(value); len(since) == 4 { // Tue 2026-12-22 01:50:00 UTC
			p.Since = r.clock.time(since[1] + " " + since[2])
		}
	}
}

// why reads what is asked only to tell why a store is silent.
func (r *reading) why(key, value string) {
	p := &r.Process
	switch key {
	case "stuck":
		p.Stopped = p.Stopped || value != "D"
		p.DiskHangs = p.DiskHangs || value == "D"
	case "unmounted":
		if slices.ContainsFunc(r.place.Dirs, func(d Dir) bool { return within(d.Path, value) }) {
			p.Unmounted = value
		}
	case "full":
		if fields := strings.SplitN(value, " ", 3); len(fields) == 3 {
			p.Full, p.FullFree, p.FullSize = fields[2], kibibytes(fields[0]), kibibytes(fields[1])
		}
	case "stderr":
		p.LastError = cmp.Or(p.LastError, value)
	case "log":
		r.log(value)
	}
}

func kibibytes(text string) uint64 {
	n, _ := strconv.ParseUint(text, 10, 64)
	return n * 1024
}

// log takes in a line in which a start has ended.
func (r *reading) log(line string) {
	p := &r.Process
	at, level, message := parseLog(line)
	switch {
	case strings.Contains(message, "TiKV is ready to serve"):
		p.Ready, p.Tries, p.LastError = r.clock.time(at), 0, ""
	case level == "FATAL":
		if p.Tries == 0 {
			p.FirstTry = r.clock.time(at)
		}

		p.Tries, p.LastTry, p.LastError = p.Tries+1, r.clock.time(at), message
	}
}

// judgeProcess completes what is said of the process once all is read.
func (r *reading) judgeProcess() {
	p, u := &r.Process, r.Units[r.place.Unit]
	p.Name, _, _ = net.SplitHostPort(r.place.Host) // "" for a look from nowhere
	p.Unit, p.UserUnits, p.State = r.place.Unit, r.place.UserUnits, u.Active
	if u.Load != "loaded" {
		p.State = u.Load
	}

	if p.Outdated(r.clock.now) {
		p.LastError, p.Tries, p.FirstTry, p.LastTry = "", 0, time.Time{}, time.Time{}
	}

	// A process that has given up its disk, and is still there, waits for it.
	gaveUp := p.Running && !p.Since.After(p.LastTry) && strings.Contains(p.LastError, "disk probe timed out")
	p.DiskHangs = p.DiskHangs || r.DiskHangs || gaveUp
}

// hostClock translates the local times of a host, whose zone does not matter.
type hostClock struct{ now, there time.Time }

func (c hostClock) time(local string) time.Time {
	at, err := time.Parse(time.DateTime, local)
	if err != nil || c.there.IsZero() {
		return time.Time{}
	}

	return c.now.Add(at.Sub(c.there))
}

// parseLog reads a line of TiKV's log, [time] [LEVEL] [file:line] [message] ..., of which the end may be
// missing, or one in JSON.
func parseLog(line string) (at, level, message string) {
	if strings.HasPrefix(line, "{") {
		var l struct{ Time, Level, Message string }
		_ = json.Unmarshal([]byte(line), &l) // a line that was cut has no message
		return logTime(l.Time), l.Level, l.Message
	}

	parts := strings.SplitN(line, "] [", 4)
	if len(parts) < 4 {
		return "", "", ""
	}

	message = parts[3]
	if end := strings.Index(message, `"] [`); end > 0 {
		message = message[:end+1]
	}

	message = strings.TrimSuffix(message, "]")
	if text, err := strconv.Unquote(message); err == nil {
		message = text
	}

	return logTime(strings.TrimPrefix(parts[0], "[")), parts[1], message
}

// logTime is 2026/12/22 01:50:00.123 +00:00 as a local time in seconds.
func logTime(text string) string {
	text, _, _ = strings.Cut(text, ".")
	return strings.ReplaceAll(text, "/", "-")
}

// parseProcAddr reads "0100007F:1F90": the address as 32-bit words in the byte order of the machine
// (little endian wherever TiKV runs), and the port.
func parseProcAddr(text string) (netip.AddrPort, error) {
	addr, port, _ := strings.Cut(text, ":")
	raw, err := hex.DecodeString(addr)

	n, bad := strconv.ParseUint(port, 16, 16)
	if err != nil || bad != nil || len(raw) != 4 && len(raw) != 16 {
		return netip.AddrPort{}, fmt.Errorf("want an address as in /proc/net/tcp, got %q", text)
	}

	for word := range slices.Chunk(raw, 4) {
		slices.Reverse(word)
	}

	ip, _ := netip.AddrFromSlice(raw)

	return netip.AddrPortFrom(ip.Unmap(), uint16(n)), nil
}

// Listening are the ports of the store on which something listens, at one of its addresses or at all of
// the host. Names among its addresses are not resolved: then a listener at any address counts.
func (s *Seen) Listening(p *Place) (open []int) {
	var at []netip.Addr
	for _, text := range p.Listen {
		ip, err := netip.ParseAddr(strings.Trim(text, "[]"))
		if err != nil {
			at = nil
			break
		}

		at = append(at, ip.Unmap())
	}

	for _, l := range s.listeners {
		port, here := int(l.Port()), len(at) == 0 || l.Addr().IsUnspecified() || slices.Contains(at, l.Addr())
		if here && slices.Contains(p.Ports, port) && !slices.Contains(open, port) {
			open = append(open, port)
		}
	}

	slices.Sort(open)

	return open
}

// isMount reports whether a file system is mounted right there.
func (s *Seen) isMount(dir string) bool { return slices.Contains(s.Mounts, dir) }

// Runs names what of a store still runs, "" when nothing does. A unit that is being stopped does not start
// anything. killed: there is a process that only waits for its disk to end.
func (s *Seen) Runs(p *Place) (running string, killed bool) {
	u := s.Units[p.Unit]
	if u.Exists() && u.Running() && u.Active != "deactivating" {
		return fmt.Sprintf("unit %s is %s", p.Unit, u.Active), false
	}

	for _, process := range s.Processes {
		if !process.Killed {
			return fmt.Sprintf("process %s (%s)", process.PID, process.Command), false
		}
	}

	if len(s.Processes) > 0 {
		return "", true // Linux keeps its ports open
	}

	if ports := s.Listening(p); len(ports) > 0 {
		return fmt.Sprintf("listener on ports %v", ports), false
	}

	return "", u.Active == "deactivating"
}
