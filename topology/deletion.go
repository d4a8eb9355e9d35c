package topology

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"ebb/internal/lists"
	"ebb/pdclient/cluster"
)

// Purpose is what a directory is for.
type Purpose string

// The purposes of directories.
const (
	DataDir     Purpose = "data"
	ConfigDir   Purpose = "config" // see Instance.OtherDirs
	LogDir      Purpose = "log"
	DeployDir   Purpose = "deploy"
	ExporterDir Purpose = "exporter"

	// globalDir is one such as deploy_dir of "global". Each instance has its own directory in it.
	globalDir Purpose = "global"
)

// Directory is a directory of an instance. Path is literal: blanks, '$' and '*' are part
// of the name.
type Directory struct {
	Path string
	Why  Purpose
}

// Refusal is a directory that must not be deleted.
type Refusal struct {
	Directory
	Reason string // with the name of the directory
}

// DeletionPlan is what can be deleted from a host together with an instance.
type DeletionPlan struct {
	// Deletions can be deleted with everything in them. They never overlap.
	Deletions []Directory
	Refused   []Refusal

	// ExporterUnits are the units of the exporters, if no other instance uses them.
	ExporterUnits []string

	// Others are the directories of the instances that remain on the host. The caller must
	// check on the host that no symbolic link leads from them into a deletion.
	Others []string

	held []held
}

// held is a directory that must stay, and who needs it.
type held struct {
	Directory
	holder string
}

// PlanDeletion decides which directories can be deleted when an instance is removed. others are
// further topologies that can have instances on the same host.
//
// A directory stays if the system or all users of the host can need it. It also stays if
// it is, contains or lies in a directory of an instance that remains on the host, whatever
// topology that instance is in.
//
// gone has the instances of t that do not remain: the one that leaves, and those that are removed
// before it. So a directory that two of them share is deleted with the second one. leaving need
// not be in t: it can have been removed before its host was cleaned, and another instance can use its
// directories by now.
func PlanDeletion(t *Topology, leaving *Instance, gone map[*Instance]bool, others []*Topology) DeletionPlan {
	var p DeletionPlan

	others = lists.Without(others, func(o *Topology) bool { return o == t })
	sameHost := SameHost(append(others, t), leaving.Host, leaving.ManageHost, cluster.HostOf(leaving.StoreAddress))
	exporters := t.Monitored
	exportersStay := leaving.IgnoreExporter // they are not of this cluster

	for _, in := range t.tenants() {
		if sameHost(in.Host) && !gone[in] {
			p.hold(in.ID, in.directories())
			exportersStay = true
		}
	}

	p.hold(t.name(), t.Global.directories())

	for _, o := range others {
		for _, in := range o.tenants() {
			if !sameHost(in.Host) {
				continue
			}

			p.hold(in.ID+" of "+o.name(), in.directories())
			p.hold(o.name(), append(o.Monitored.directories(), o.Global.directories()...))

			exportersStay = exportersStay || in.IgnoreExporter ||
				o.Monitored.NodeExporterPort == exporters.NodeExporterPort ||
				o.Monitored.BlackboxExporterPort == exporters.BlackboxExporterPort
		}
	}

	own := leaving.directories()

	if exportersStay {
		p.hold(t.name(), exporters.directories())
	} else {
		own = append(own, exporters.directories()...)
		p.ExporterUnits = []string{
			fmt.Sprintf("node_exporter-%d.service", exporters.NodeExporterPort),
			fmt.Sprintf("blackbox_exporter-%d.service", exporters.BlackboxExporterPort),
		}
	}

	p.divide(leaving.ID, own)

	return p
}

func (p *DeletionPlan) hold(holder string, dirs []Directory) {
	for _, dir := range dirs {
		p.held = append(p.held, held{dir, holder})

		if dir.Why != globalDir {
			p.Others = lists.AppendNew(p.Others, dir.Path)
		}
	}
}

// divide sorts the directories of an instance into deletions and refusals.
func (p *DeletionPlan) divide(id string, dirs []Directory) {
	reasons := make([]string, len(dirs))

	for i, dir := range dirs {
		reasons[i] = objection(dir.Path)

		for _, h := range p.held {
			reasons[i] = cmp.Or(reasons[i], h.objection(dir.Path))
		}
	}

	for i, dir := range dirs {
		reason := reasons[i]

		for j, inner := range dirs {
			if reasons[j] != "" && within(path.Clean(inner.Path), dir.Path) {
				reason = cmp.Or(reason, "it contains "+shown(inner.Path)+", which is still used")
			}
		}

		if reason != "" {
			reason = fmt.Sprintf("keep the %s directory %s of %s: %s", dir.Why, shown(dir.Path), id, reason)
			p.Refused = append(p.Refused, Refusal{dir, reason})

			continue
		}

		// Of two directories that overlap, the outer one is enough.
		isOuter := func(d Directory) bool { return within(dir.Path, d.Path) }
		isInner := func(d Directory) bool { return within(d.Path, dir.Path) }

		if !slices.ContainsFunc(p.Deletions, isOuter) {
			p.Deletions = append(slices.DeleteFunc(p.Deletions, isInner), dir)
		}
	}
}

// directories returns all directories of an instance, data first: if a run is interrupted,
// the scripts and logs are still there to explain the rest.
func (in *Instance) directories() []Directory {
	return slices.Concat(
		dirsFor(DataDir, in.DataDirs...),
		dirsFor(ConfigDir, in.OtherDirs...),
		dirsFor(LogDir, in.LogDir),
		dirsFor(DeployDir, in.DeployDir),
	)
}

func (m *Monitored) directories() []Directory {
	return dirsFor(ExporterDir, m.DataDir, m.LogDir, m.DeployDir)
}

// directories returns those that contain the directories of instances by default, also of
// topologies that ebb cannot see.
func (g *Global) directories() []Directory {
	dirs := dirsFor(globalDir, g.inHome(g.DeployDir), g.DataDir, g.LogDir)
	return slices.DeleteFunc(dirs, func(d Directory) bool { return !path.IsAbs(d.Path) })
}

func dirsFor(why Purpose, paths ...string) (dirs []Directory) {
	for _, p := range paths {
		if p != "" {
			dirs = append(dirs, Directory{p, why})
		}
	}

	return dirs
}

// name returns the name of a topology for messages.
func (t *Topology) name() string {
	if t.ClusterName != "" {
		return "cluster " + t.ClusterName
	}

	return t.File
}

// SameHost returns a function that reports whether a name or an address means the host
// that has one of the given names, as far as the topologies tell: an instance with a host
// and a manage_host shows that both names mean the same host.
func SameHost(topologies []*Topology, given ...string) func(name string) bool {
	names := make(map[string]bool)
	for _, name := range given {
		names[hostKey(name)] = true
	}

	for size := 0; size < len(names); {
		size = len(names)

		for _, t := range topologies {
			for _, in := range t.tenants() {
				if host, manage := hostKey(in.Host), hostKey(in.ManageHost); names[host] || names[manage] {
					names[host], names[manage] = true, true
				}
			}
		}
	}

	return func(name string) bool { return names[hostKey(name)] }
}

// hostKey returns one name for all names of this machine. Other addresses of 127.0.0.0/8 stay
// different hosts: playgrounds use them.
func hostKey(host string) string {
	host = normal(host)
	if host == "::1" || strings.HasPrefix(host, "127.0.0.") {
		return "localhost"
	}

	return host
}

var (
	// systemTree matches top-level directories that never belong to a cluster.
	systemTree = regexp.MustCompile(
		`^(bin|boot|dev|efi|etc|lib(x?\d+)?|lost\+found|nix|proc|run|sbin|selinux|snap|sys)$`)

	// ownName matches directories of a cluster in /usr/local and /var.
	ownName = regexp.MustCompile(`(?i)tidb|tikv|tiflash|pingcap`)

	// expandable matches the first part of a path that a shell would expand, because tiup puts
	// paths on command lines. Where such a path leads is unknown, so it stands for every path
	// with the same beginning.
	expandable = regexp.MustCompile("/(~(/|$)|[^/]*[$`])")
)

// objection returns why a path must never be deleted, or "". It is strict: a directory
// that is refused without need can be deleted by hand.
func objection(p string) string {
	parts := strings.Split(strings.TrimPrefix(p, "/"), "/")
	isOdd := func(part string) bool { return part == "~" || strings.TrimSpace(part) != part }

	switch top := parts[0]; {
	case !path.IsAbs(p):
		return "it is not an absolute path"
	case hasInvisible(p):
		return "its name has characters that cannot be seen"
	case path.Clean(p) != p, slices.ContainsFunc(parts, isOdd):
		return "its name is ambiguous: it has '~', '..', an extra slash, or a blank at an end"
	case len(parts) == 1:
		return "it stands at the root, where only whole file systems and system directories do"
	case systemTree.MatchString(top), top == "usr" && parts[1] != "local":
		return "it belongs to the system"
	case (top == "usr" || top == "var") && !ownName.MatchString(p):
		return "nothing in its name says that it is not another program's"
	case top == "home" && len(parts) == 2:
		return "it is a home directory"
	case top == "home" && strings.HasPrefix(parts[2], "."), strings.HasPrefix(p, "/root/."):
		return "it holds keys and settings of a user"
	}

	return ""
}

// objection returns why a clean path must stay while h is needed, or "" if they do not overlap.
func (h *held) objection(p string) string {
	dir := path.Clean(h.Path)
	at := expandable.FindStringIndex(dir)

	var how string

	switch {
	case !path.IsAbs(dir):
		how = "cannot be compared with"
	case p == dir:
		how = "is"
	case within(dir, p):
		how = "contains"
	case h.Why == globalDir:
		return ""
	case within(p, dir):
		how = "lies in"
	case at != nil && (within(p, dir[:at[0]]) || within(dir[:at[0]], p)):
		how = "can overlap with"
	default:
		return ""
	}

	return fmt.Sprintf("it %s %s, the %s directory of %s", how, shown(h.Path), h.Why, h.holder)
}

// within reports whether a clean path is dir or lies below it.
func within(p, dir string) bool {
	return p == dir || strings.HasPrefix(p, strings.TrimSuffix(dir, "/")+"/")
}

// hasInvisible reports whether a path has characters that a terminal does not show as they are:
// control characters, zero-width and bidirectional marks, and blanks other than a space.
func hasInvisible(p string) bool {
	return !utf8.ValidString(p) || strings.ContainsFunc(p, func(r rune) bool { return !unicode.IsPrint(r) })
}

// shown returns a path for a message, quoted if it could be misread.
func shown(p string) string {
	if hasInvisible(p) || strings.ContainsAny(p, ` "`) {
		return strconv.Quote(p)
	}

	return p
}
