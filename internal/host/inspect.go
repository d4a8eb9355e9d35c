package host

import (
	"context"
	_ "embed" // for the script
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/host/ownership"
	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
	"ebb/topology"
)

//go:embed inspect.sh
var inspectScript string

// Modes of [Deployment.Inspect]. Every mode reports the units, processes and ports.
const (
	InspectProcesses = "stop"
	InspectFailure   = "why"   // also collects the causes of missing heartbeats
	InspectFiles     = "files" // waits for a slow disk
	InspectSizes     = "size"  // waits up to 10 minutes, so that entries can be measured
)

// Facts is the parsed output of inspect.sh for one store.
type Facts struct {
	// Lines maps the first word of each output line to the rest of those lines.
	Lines map[string][]string
	Units map[string]Unit
	Unit  Unit // the store's own unit
	Dirs  map[string]Dir
	// Ports are the store's ports that have a listener.
	Ports []int
	// sockets are the inodes of the listening sockets, in the order of Ports.
	sockets []string
}

// Dir describes a directory on a host.
type Dir struct {
	Resolved string // the path with all symbolic links resolved
	Exists   bool
	Bytes    uint64 // disk usage of the selected entries, on this file system only (du -x)
	// HasData is set if the directory is the data directory of a store.
	HasData bool
}

// Inspect gathers facts about the store with one read-only command. mode is one of the Inspect modes, and
// more are additional arguments for inspect.sh. Incomplete output is an error. A disk timeout is an error
// only with InspectFiles and InspectSizes; otherwise see [Facts.HasDiskTimedOut].
func (d *Deployment) Inspect(ctx context.Context, h Runner, mode string, more ...string) (*Facts, error) {
	asked := slices.Concat([]string{d.Instance.Unit}, d.OwnDirs, more)

	script := "store_paths=" + shellword.Quote(d.pathPattern()) + "\n" + ownership.ShellFunctions + inspectScript

	c := d.Script("inspect-process", "", script, append([]string{mode, d.Instance.DeployDir}, asked...)...)
	c.ReadOnly = true

	switch mode {
	case InspectFiles:
		c.Timeout = 3 * time.Minute
	case InspectSizes:
		c.Timeout = 15 * time.Minute // a store can have millions of small files
	}

	out, err := h.Run(ctx, c)
	v := parseFacts(out)
	v.Unit = v.Units[d.Instance.Unit]

	switch {
	case err != nil:

	case !v.isComplete() || !v.readListeners(d.Instance):
		err = errors.New("incomplete response") // the output has the arguments of units, which can contain passwords

	case mode == InspectFiles && v.HasDiskTimedOut(),
		mode == InspectSizes && (v.HasDiskTimedOut() || slices.ContainsFunc(asked, v.isMissing)):
		err = ownership.ErrDiskTimeout

	default:
		return v, nil
	}

	return nil, fmt.Errorf("inspect %s on its host: %w", d.Instance.ID, err)
}

// pathPattern returns a regular expression for the paths that mark a process as the store's if they are among its
// arguments: the data and deploy directories, and the store's entries in each directory.
func (d *Deployment) pathPattern() string {
	var patterns []string

	for _, own := range d.OwnDirs {
		if d.Instance.DataDirs == nil { // PD knows only the deploy directory, and the data can be anywhere in it
			patterns = append(patterns, regexp.QuoteMeta(own)+"(/.*)?")
		}

		for _, dir := range d.Instance.Directories() {
			if d.Links.Resolve(dir.Path) != d.Links.Resolve(own) {
				continue
			}

			dir.Path = own
			patterns = lists.AppendNew(patterns, lists.Map(dir.Entries(), topology.Entries.Pattern)...)

			if dir.Role == topology.DataDir || dir.Role == topology.DeployDir {
				patterns = append(patterns, regexp.QuoteMeta(own))
			}
		}
	}

	return strings.Join(patterns, "|")
}

func parseFacts(out string) *Facts {
	v := &Facts{
		Lines: map[string][]string{},
		Units: map[string]Unit{},
		Dirs:  map[string]Dir{},
	}
	current := Unit{}

	for line := range strings.SplitSeq(out, "\n") {
		key, value, _ := strings.Cut(line, " ")
		fields := strings.Split(value, "\t")

		switch {
		case strings.Contains(key, "="):
			key, value, _ = strings.Cut(line, "=")
			current[key] = value

		case key == "unit":
			current = Unit{}
			v.Units[value] = current

		case key == "dir" && len(fields) == 5:
			dir, resolved, exists, size, contents := fields[0], fields[1], fields[2], fields[3], fields[4]
			v.Dirs[dir] = Dir{
				Resolved: resolved,
				Exists:   exists != "",
				Bytes:    max(parseKiB(size), v.Dirs[dir].Bytes), // a directory can have several lines
				HasData:  strings.HasPrefix(contents, "data"),
			}

		case key == "mount", key == "access":
			v.Lines[key] = append(v.Lines[key], unescapeMount.Replace(value))

		default:
			v.Lines[key] = append(v.Lines[key], value)
		}
	}

	return v
}

// The kernel escapes these characters in the path of a mount (fs/proc_namespace.c, show_mountinfo).
var (
	unescapeMount = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\043`, "#", `\134`, `\`)
	EscapeMount   = strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`)
)

// parseInt returns 0 for a missing or malformed number.
func parseInt(text string) int {
	n, _ := strconv.Atoi(strings.TrimSpace(text))
	return n
}

func parseKiB(text string) uint64 { return uint64(parseInt(text)) << 10 }

// Value returns the value of a key that occurs once in the output, or "" if it is absent.
func (v *Facts) Value(key string) string { return strings.Join(v.Lines[key], " ") }

// HasDiskTimedOut reports whether the script timed out reading the disks. The facts about files are then
// incomplete.
func (v *Facts) HasDiskTimedOut() bool { return v.Lines["end"] == nil }

// isComplete reports whether the output includes the mounts and the state of every unit.
func (v *Facts) isComplete() bool {
	for _, u := range v.Units {
		if u["LoadState"] == "" || u["ActiveState"] == "" {
			return false
		}
	}

	return v.Unit != nil && v.Lines["mount"] != nil
}

// isMissing reports whether the output has no entry for an argument of inspect.sh.
func (v *Facts) isMissing(arg string) bool {
	_, isReported := v.Dirs[strings.TrimPrefix(arg, "=")]
	return !isReported && v.Units[arg] == nil && !strings.HasPrefix(arg, "%")
}

// UnmountedDisk returns a mount point from /etc/fstab that contains one of dirs and is not mounted, or ""
// if there is none. It ignores a directory that is on another disk below that mount point.
func (v *Facts) UnmountedDisk(dirs []string) string {
	for _, unmounted := range v.Lines["unmounted"] {
		for _, dir := range dirs {
			isOwnDisk := func(mount string) bool { return IsWithin(dir, mount) && IsWithin(mount, unmounted) }

			if IsWithin(dir, unmounted) && !slices.ContainsFunc(v.Lines["mount"], isOwnDisk) {
				return unmounted
			}
		}
	}

	return ""
}

// ReadOnlyMount returns the mount point of a resolved path if its file system is read-only, and otherwise "".
func (v *Facts) ReadOnlyMount(dir string) string {
	var innermost, mode string

	for _, line := range v.Lines["access"] { // a later mount hides an earlier one
		if access, mount, _ := strings.Cut(line, " "); IsWithin(dir, mount) && len(mount) >= len(innermost) {
			innermost, mode = mount, access
		}
	}

	if mode != "ro" {
		return ""
	}

	return innermost
}

// readListeners sets Ports from the "listener" lines, and reports whether all of them could be parsed.
//
// A line has the form "0100007F:1F90 18426": the address as 32-bit words in host byte order (little endian
// on every platform that TiKV supports), the port, and the inode of the socket.
func (v *Facts) readListeners(in *topology.Instance) bool {
	lines := v.Lines["listener"]

	for i, text := range lines {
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

		here := func(host string) bool { // names are not resolved, so they match any address
			ip, err := netip.ParseAddr(strings.Trim(host, "[]"))
			return err != nil || at.Unmap().IsUnspecified() || at.Unmap() == ip.Unmap()
		}

		isOfStore := slices.Contains(in.Ports, port) && (here(in.Host) || here(in.ListenHost))

		// /proc/net/tcp is read in parts, and can repeat a line if sockets are opened meanwhile.
		if isOfStore && !slices.Contains(lines[:i], text) {
			v.Ports, v.sockets = append(v.Ports, port), append(v.sockets, inode)
		}
	}

	return true
}

// Running describes the unit, process or listener of the store that is still running, or returns "" if
// there is none. killed reports a process that was killed but is blocked on its disk; Linux keeps its
// ports open.
func (v *Facts) Running() (what string, killed bool) {
	stopping := v.Unit["ActiveState"] == "deactivating" // a deactivating unit starts no process
	if v.Unit.IsActive() && !stopping {
		return "its unit is " + v.Unit["ActiveState"], false
	}

	for _, line := range v.Lines["process"] {
		pid, rest, _ := strings.Cut(line, " ")
		if state, name, _ := strings.Cut(rest, " "); state != "killed" {
			return fmt.Sprintf("process %s (%s)", pid, name), false
		}

		killed = true
	}

	for _, inode := range v.sockets {
		if !v.isSocketAbandoned(inode, killed) {
			return fmt.Sprintf("listener on ports %v", v.Ports), false
		}
	}

	return "", killed || stopping || v.sockets != nil
}

// isSocketAbandoned reports whether no code can serve a listening socket any more: only killed
// processes hold it, or no process does and one of the store was killed. It returns false if the host
// did not report the owners of the socket.
func (v *Facts) isSocketAbandoned(inode string, storeKilled bool) bool {
	abandoned := false

	for _, line := range v.Lines["owner"] {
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

// UsesForeignPD reports whether the store's start script names PD endpoints of which none is a member of
// this cluster or a node of its topology.
func (d *Deployment) UsesForeignPD(v *Facts) bool {
	pds := strings.Fields(strings.ReplaceAll(v.Value("pds"), ",", " "))

	ours := slices.ContainsFunc(d.Cluster.Topology.WithRole(topology.RolePD), func(pd *topology.Instance) bool {
		return slices.Contains(pds, pd.ID)
	})

	return len(pds) > 0 && !ours && !d.Cluster.Snap.Members.Has(pds)
}
