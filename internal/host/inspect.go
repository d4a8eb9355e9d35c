package host

import (
	"context"
	_ "embed" // for the script
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/ownership"
	"ebb/topology"
)

//go:embed inspect.sh
var inspectScript string

// What a look at a host is for, in the words of the script.
const (
	InspectProcesses = "stop"
	InspectFailure   = "why"  // also why PD receives no heartbeats from the store
	InspectSizes     = "size" // also what would be deleted
)

// Facts is what a host says about a store.
type Facts struct {
	// Lines has the lines of inspect.sh by their first word.
	Lines map[string][]string
	Units map[string]Unit
	Unit  Unit // of the store
	Dirs  map[string]Dir
	// Ports are those of the store on which something listens.
	Ports []int
	// sockets are the inodes of the sockets that listen on ports, in the same order.
	sockets []string
}

// Dir is a directory on a host.
type Dir struct {
	Resolved string // with all symbolic links followed
	Exists   bool
	Bytes    uint64 // on this file system only, as du counts
	// HasData is set if a store has its data right there.
	HasData bool
}

// Inspect asks a host about the store, with one command. more are further arguments of inspect.sh.
func (d *Deployment) Inspect(ctx context.Context, h Runner, aim string, more ...string) (*Facts, error) {
	asked := slices.Concat([]string{d.Instance.Unit}, d.OwnDirs, more)

	c := d.Script("inspect-process", "", inspectScript, append([]string{aim, d.Instance.DeployDir}, asked...)...)
	c.ReadOnly = true

	if aim == InspectSizes {
		c.Timeout = 15 * time.Minute // a store has millions of small files at worst
	}

	out, err := h.Run(ctx, c)
	v := parseFacts(out)
	v.Unit = v.Units[d.Instance.Unit]

	switch {
	case err != nil:

	case !v.isComplete() || !v.readListeners(d.Instance):
		err = fmt.Errorf("the answer is not complete: %q", out)

	case aim == InspectSizes && (v.IsDiskHung() || slices.ContainsFunc(asked, v.isMissing)):
		err = ownership.ErrDiskHung

	default:
		return v, nil
	}

	return nil, fmt.Errorf("look at %s on its host: %w", d.Instance.ID, err)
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

		case key == "dir" && len(fields) == 5 && v.isMissing(fields[0]): // the first one has the size
			v.Dirs[fields[0]] = Dir{
				Resolved: fields[1],
				Exists:   fields[2] != "",
				Bytes:    parseKiB(fields[3]),
				HasData:  strings.HasPrefix(fields[4], "data"),
			}

		case key == "mount":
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

// parseInt is 0 for what the host did not say.
func parseInt(text string) int {
	n, _ := strconv.Atoi(strings.TrimSpace(text))
	return n
}

func parseKiB(text string) uint64 { return uint64(parseInt(text)) << 10 }

// Value is that of a line which comes once; "" if it did not.
func (v *Facts) Value(key string) string { return strings.Join(v.Lines[key], " ") }

// IsDiskHung reports that what is on the disks is not known.
func (v *Facts) IsDiskHung() bool { return v.Lines["end"] == nil }

// isComplete reports whether the host has told of its mounts and of all units.
func (v *Facts) isComplete() bool {
	for _, u := range v.Units {
		if u["LoadState"] == "" || u["ActiveState"] == "" {
			return false
		}
	}

	return v.Unit != nil && v.Lines["mount"] != nil
}

// isMissing reports whether nothing was said of an argument of inspect.sh.
func (v *Facts) isMissing(arg string) bool {
	_, told := v.Dirs[strings.TrimLeft(arg, "+=")]
	return !told && v.Units[arg] == nil
}

// UnmountedDisk returns where /etc/fstab has a disk for one of the directories that is not mounted; "" if
// it has none.
func (v *Facts) UnmountedDisk(dirs []string) string {
	for _, mount := range v.Lines["unmounted"] {
		if slices.ContainsFunc(dirs, func(dir string) bool { return IsWithin(dir, mount) }) {
			return mount
		}
	}

	return ""
}

// readListeners finds the open ports of a store, and reports whether all lines could be read.
//
// They have the form "0100007F:1F90 18426": the address as 32-bit words in the byte order of the
// machine (little endian wherever TiKV runs), the port, and the inode of the socket.
func (v *Facts) readListeners(in *topology.Instance) bool {
	for _, text := range v.Lines["listener"] {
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
			v.Ports, v.sockets = append(v.Ports, port), append(v.sockets, inode)
		}
	}

	return true
}

// Running names what of the store still runs, "" if nothing does. killed reports a process that
// only waits for its disk to end; Linux keeps its ports open.
func (v *Facts) Running() (what string, killed bool) {
	stopping := v.Unit["ActiveState"] == "deactivating" // which starts nothing
	if v.Unit.IsActive() && !stopping {
		return "its unit is " + v.Unit["ActiveState"], false
	}

	for _, line := range v.Lines["process"] {
		pid, rest, _ := strings.Cut(line, " ")
		if state, command, _ := strings.Cut(rest, " "); state != "killed" {
			return fmt.Sprintf("process %s (%s)", pid, strings.TrimSpace(command)), false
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

// UsesForeignPD reports whether the store is started with PDs that this cluster does not have: neither
// among the members of PD, nor among the nodes of the topology.
func (d *Deployment) UsesForeignPD(v *Facts) bool {
	pds := strings.Fields(strings.ReplaceAll(v.Value("pds"), ",", " "))

	ours := slices.ContainsFunc(d.Site.Inventory.WithRole(topology.RolePD), func(pd *topology.Instance) bool {
		return slices.Contains(pds, pd.ID)
	})

	return len(pds) > 0 && !ours && !d.Site.Snap.Members.Has(pds)
}
