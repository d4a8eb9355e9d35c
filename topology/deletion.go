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

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Refusal is a directory that must not be deleted.
type Refusal struct {
	Directory
	Reason string // a sentence of the form "keep the ... directory ...: reason"
}

// DeletionPlan lists the directories and units that can be deleted together with an instance.
type DeletionPlan struct {
	// Deletions are the directories whose [Directory.Entries] can be deleted. One can be inside another.
	Deletions []Directory
	Refused   []Refusal

	// ExporterUnits are the units of the exporters, if no other instance uses them.
	ExporterUnits []string

	// Others are the directories of the instances that remain on the host. The caller must
	// check on the host that no symbolic link leads from them into a deletion.
	Others []string

	protected []protectedDir
	links     Links
}

// Links maps the paths that lead through a symbolic link on a host to their targets. It can be nil.
type Links map[string]string

// Resolve returns the target of a path, or the path itself.
func (l Links) Resolve(dir string) string { return cmp.Or(l[dir], dir) }

// ResolveDir is like Resolve for a directory.
func (l Links) ResolveDir(dir Directory) Directory {
	dir.Path = l.Resolve(dir.Path)
	return dir
}

// ProtectedPaths returns all directories that no deletion may contain. The caller must resolve them on the host.
func (p *DeletionPlan) ProtectedPaths() []string {
	return lists.Map(p.protected, func(dir protectedDir) string { return path.Clean(dir.Path) })
}

// protectedDir is a directory that must not be deleted, and the name of its user.
type protectedDir struct {
	Directory
	holder string
}

// PlanDeletion decides which directories can be deleted when the instance leaving is removed. others are
// further topologies that may have instances on the same host.
//
// A directory is refused if it may belong to the system or to a user's account. It is also refused if it
// equals, contains or is inside a directory of an instance that remains on the host, in any topology.
//
// gone contains the instances of t that do not remain: leaving, and those that are removed before it. A
// directory that two of them share is therefore deleted with the second. leaving need not be in t: it may
// have been removed from the file before its teardown, and another instance may use its directories by
// now.
//
// The plan has the paths that links resolves the directories to. Both the configured and the resolved path of a
// directory are checked, against both paths of every other directory.
func PlanDeletion(t *Topology, leaving *Instance, gone map[*Instance]bool, others []*Topology, links Links) DeletionPlan {
	p := DeletionPlan{links: links}

	others = lists.Without(others, func(o *Topology) bool { return o == t })
	sameHost := SameHost(append(others, t), leaving.Host, leaving.ManageHost, cluster.HostOf(leaving.StoreAddress))
	exporters := t.Monitored
	exportersStay := leaving.IgnoreExporter // they belong to another cluster

	for _, in := range t.allInstances() {
		if sameHost(in.Host) && !gone[in] {
			p.protect(in.ID, in.Directories())
			exportersStay = true
		}
	}

	p.protect(t.name(), t.Global.directories())

	for _, o := range others {
		for _, in := range o.allInstances() {
			if !sameHost(in.Host) {
				continue
			}

			p.protect(in.ID+" of "+o.name(), in.Directories())
			p.protect(o.name(), append(o.Monitored.Directories(), o.Global.directories()...))

			exportersStay = exportersStay || in.IgnoreExporter ||
				o.Monitored.NodeExporterPort == exporters.NodeExporterPort ||
				o.Monitored.BlackboxExporterPort == exporters.BlackboxExporterPort
		}
	}

	own := leaving.Directories()

	if exportersStay {
		p.protect(t.name(), exporters.Directories())
	} else {
		own = append(own, exporters.Directories()...)
		p.ExporterUnits = []string{
			fmt.Sprintf("node_exporter-%d.service", exporters.NodeExporterPort),
			fmt.Sprintf("blackbox_exporter-%d.service", exporters.BlackboxExporterPort),
		}
	}

	p.classifyDirs(leaving.ID, own)

	return p
}

func (p *DeletionPlan) protect(holder string, dirs []Directory) {
	for _, dir := range dirs {
		for _, name := range lists.AppendNew([]string{dir.Path}, cmp.Or(p.links[path.Clean(dir.Path)], dir.Path)) {
			dir.Path = name
			p.protected = append(p.protected, protectedDir{dir, holder})

			if !mayContainInstances(dir) {
				p.Others = lists.AppendNew(p.Others, name)
			}
		}
	}
}

// classifyDirs divides the directories of an instance into deletions and refusals.
func (p *DeletionPlan) classifyDirs(id string, dirs []Directory) {
	reasons := make([]string, len(dirs))

	for i, dir := range dirs {
		dirs[i].Path = p.links.Resolve(dir.Path)

		if reasons[i] = p.refusalReason(dirs[i]); reasons[i] == "" && p.refusalReason(dir) != "" {
			reasons[i] = "it is configured as " + DisplayPath(dir.Path) + ", and " + p.refusalReason(dir)
		}
	}

	// An accepted data directory at the top level is also accepted in its other roles.
	for i, dir := range dirs {
		if first := slices.IndexFunc(dirs, func(d Directory) bool { return d.Path == dir.Path }); reasons[first] == "" && path.Dir(dir.Path) == "/" {
			reasons[i] = ""
		}
	}

	for i, dir := range dirs {
		reason := reasons[i]

		for j, inner := range dirs {
			if reasons[j] != "" && IsWithin(path.Clean(inner.Path), dir.Path) {
				reason = cmp.Or(reason, "it contains "+DisplayPath(inner.Path)+", which is still in use")
			}
		}

		if reason != "" {
			reason = fmt.Sprintf("keep the %s directory %s of %s: %s", dir.Kind(), DisplayPath(dir.Path), id, reason)
			p.Refused = append(p.Refused, Refusal{dir, reason})

			continue
		}

		p.Deletions = lists.AppendNew(p.Deletions, dir)
	}

	// A directory such as db/titandb is removed with the entry that contains it.
	p.Deletions = lists.Without(p.Deletions, func(dir Directory) bool { return p.Covers(dir.Path + "/") })
}

// Covers reports whether the deletions include a path; see [Entries.Covers].
func (p *DeletionPlan) Covers(name string) bool {
	return slices.ContainsFunc(p.Deletions, func(dir Directory) bool { return dir.Covers(name) })
}

// mayContainInstances reports whether other instances can have their own directories inside a directory.
func mayContainInstances(dir Directory) bool {
	return dir.Role == globalDir || dir.Role == LogFileDir || dir.Role == InfoLogDir
}

// refusalReason returns why a path must stay, or "".
func (p *DeletionPlan) refusalReason(dir Directory) string {
	reason := unsafePathReason(dir)
	for _, h := range p.protected {
		reason = cmp.Or(reason, h.overlapReason(dir.Path))
	}

	return reason
}

// directories returns the default parents of instance directories. They may also contain instances of
// topologies that ebb cannot see.
func (g *Global) directories() []Directory {
	dirs := DirsFor("", globalDir, g.inHome(g.DeployDir), g.DataDir, g.LogDir)
	return slices.DeleteFunc(dirs, func(d Directory) bool { return !path.IsAbs(d.Path) })
}

// name returns the name of a topology for messages.
func (t *Topology) name() string {
	if t.ClusterName != "" {
		return "cluster " + t.ClusterName
	}

	return t.File
}

// SameHost returns a function that reports whether a name or address refers to the host with one of the
// given names. It does not use DNS: two names are aliases if an instance in topologies has them as host
// and manage_host.
func SameHost(topologies []*Topology, given ...string) func(name string) bool {
	names := make(map[string]bool)
	for _, name := range given {
		names[hostKey(name)] = true
	}

	for size := 0; size < len(names); {
		size = len(names)

		for _, t := range topologies {
			for _, in := range t.allInstances() {
				if host, manage := hostKey(in.Host), hostKey(in.ManageHost); names[host] || names[manage] {
					names[host], names[manage] = true, true
				}
			}
		}
	}

	return func(name string) bool { return names[hostKey(name)] }
}

// hostKey normalizes a host, and maps ::1 and 127.0.0.0/24 to "localhost". Other addresses in 127.0.0.0/8
// remain distinct, because playgrounds use them as hosts.
func hostKey(host string) string {
	host = normalizeAddress(host)
	if host == "::1" || strings.HasPrefix(host, "127.0.0.") {
		return "localhost"
	}

	return host
}

var (
	// systemTree matches top-level directories that never belong to a cluster.
	systemTree = regexp.MustCompile(
		`^(bin|boot|dev|efi|etc|lib(x?\d+)?|lost\+found|nix|proc|run|sbin|selinux|snap|sys)$`)

	// productName matches the directories in /usr/local and /var that can belong to a cluster.
	productName = regexp.MustCompile(`(?i)tidb|tikv|tiflash|pingcap`)

	// expandable matches the first path element that a shell would expand when tiup puts the path on a
	// command line. The real directory is unknown, so such a path protects every path with the same
	// prefix.
	expandable = regexp.MustCompile("/[^/]*[$`]")
)

// unsafePathReason returns why a path must never be deleted, or "". It errs on the side of refusal,
// because a refused directory can still be deleted by hand.
func unsafePathReason(dir Directory) string {
	p := dir.Path
	parts := strings.Split(strings.TrimPrefix(p, "/"), "/")
	isOdd := func(part string) bool { return strings.TrimSpace(part) != part }

	switch top := parts[0]; {
	case !path.IsAbs(p):
		return "it is not an absolute path"
	case hasInvisible(p):
		return "its name contains invisible characters"
	case path.Clean(p) != p, slices.ContainsFunc(parts, isOdd):
		return "its name is ambiguous: it contains '..', an extra slash, or a leading or trailing space"
	case len(parts) == 1 && !isDataDisk(dir):
		return "it is a top-level directory, which may be a whole file system or a system directory"
	case systemTree.MatchString(top), top == "usr" && parts[1] != "local":
		return "it is a system directory"
	case (top == "usr" || top == "var") && !productName.MatchString(p):
		return "its path does not name a TiDB component, so it may belong to another program"
	case top == "home" && len(parts) == 2:
		return "it is a home directory"
	case top == "home" && strings.HasPrefix(parts[2], "."), strings.HasPrefix(p, "/root/."):
		return "it holds a user's keys and settings"
	}

	return ""
}

// isDataDisk reports whether a top-level directory can be a disk with the data of a TiKV, such as /data1.
func isDataDisk(dir Directory) bool {
	standard := []string{"/", "/home", "/media", "/mnt", "/opt", "/root", "/srv", "/tmp", "/usr", "/var"}
	return dir.Component == RoleTiKV && dir.Role == DataDir && !slices.Contains(standard, dir.Path)
}

// overlapReason describes how a clean path overlaps with h. It returns "" if they do not overlap.
func (h *protectedDir) overlapReason(p string) string {
	dir := path.Clean(h.Path)
	at := expandable.FindStringIndex(dir)

	var how string

	switch {
	case !path.IsAbs(dir):
		how = "cannot be compared with"
	case p == dir:
		how = "is"
	case IsWithin(dir, p):
		how = "contains"
	case mayContainInstances(h.Directory):
		return ""
	case IsWithin(p, dir):
		how = "is inside"
	case at != nil && (IsWithin(p, dir[:at[0]]) || IsWithin(dir[:at[0]], p)):
		how = "may overlap with"
	default:
		return ""
	}

	return fmt.Sprintf("it %s %s, the %s directory of %s", how, DisplayPath(h.Path), h.Kind(), h.holder)
}

// IsWithin reports whether the clean path p is dir or is below it.
func IsWithin(p, dir string) bool {
	return p == dir || strings.HasPrefix(p, strings.TrimSuffix(dir, "/")+"/")
}

// hasInvisible reports whether a path has characters that a terminal does not show as they are:
// control characters, zero-width and bidirectional marks, and blanks other than a space.
func hasInvisible(p string) bool {
	return !utf8.ValidString(p) || strings.ContainsFunc(p, func(r rune) bool { return !unicode.IsPrint(r) })
}

// DisplayPath returns a path for a message, quoted if it could be misread.
func DisplayPath(p string) string {
	if hasInvisible(p) || strings.ContainsAny(p, ` "`) {
		return strconv.Quote(p)
	}

	return p
}
