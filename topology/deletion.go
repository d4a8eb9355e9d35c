package topology

import (
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"
)

// Purpose is what a directory is for.
type Purpose string

// The purposes of directories. A ConfigDir is named only in the configuration of a store
// (see Instance.OtherDirs). An ExporterDir belongs to the exporters of the host.
const (
	DataDir     Purpose = "data"
	ConfigDir   Purpose = "config"
	LogDir      Purpose = "log"
	DeployDir   Purpose = "deploy"
	ExporterDir Purpose = "exporter"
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
	// Otherwise ExportersStay says why they stay.
	ExporterUnits []string
	ExportersStay string
	// Others are the directories of the instances that remain on the host. The caller must
	// check on the host that no symbolic link leads from them into a deletion.
	Others []string
}

// PlanDeletions decides which directories can be deleted when instances of t are removed:
// one plan for each instance, in the order of ids. others are further topologies that can
// have instances on the same hosts.
//
// A directory stays if the system or all users of the host can need it. It also stays if
// it is, contains or lies in a directory of an instance that remains on the host, whatever
// topology that instance is in. Two instances are on one host if they share their host or
// manage_host, directly or through a third instance.
//
// The instances are removed one after the other. A directory that two of them share stays
// in the first plan and is deleted by the second, so a plan is valid only after the plans
// before it were carried out.
func PlanDeletions(t *Topology, ids []string, others []*Topology) ([]DeletionPlan, error) {
	gone := make(map[*Instance]bool)
	plans := make([]DeletionPlan, 0, len(ids))
	for _, id := range ids {
		in, err := t.only(id)
		if err != nil {
			return nil, err
		}

		gone[in] = true
		plans = append(plans, PlanDeletion(t, in, gone, others))
	}

	return plans, nil
}

// held is a directory that must stay, and the instance that needs it.
type held struct {
	path, holder string
	// shared is true for a global directory, such as deploy_dir, in which each instance
	// has its own: directories inside it can be deleted.
	shared bool
}

// PlanDeletion is PlanDeletions for one instance. gone is nil for one that is not in t: it was
// removed before its host was cleaned, or was never there. Another instance can use its
// directories by now.
func PlanDeletion(t *Topology, leaving *Instance, gone map[*Instance]bool, others []*Topology) DeletionPlan {
	others = slices.DeleteFunc(slices.Clone(others), func(o *Topology) bool { return o == t })
	sameHost := SameHost(append([]*Topology{t}, others...), leaving.Host, leaving.ManageHost)

	remaining := func(o *Topology) []*Instance {
		return slices.DeleteFunc(o.tenants(), func(in *Instance) bool { return gone[in] || !sameHost(in.Host) })
	}

	var p deletionPlanner
	if leaving.IgnoreExporter {
		p.ExportersStay = "ignore_exporter is set: they are not of this cluster"
	}

	for _, in := range remaining(t) {
		p.hold(in.directories(), in.ID)
		p.keepExporters(in.ID)
	}

	p.holds = append(p.holds, t.globalDirs()...)
	for _, o := range others {
		p.holdOther(o, remaining(o), o.Monitored.sharesPort(&t.Monitored))
	}

	own := leaving.directories()

	if m := &t.Monitored; p.ExportersStay != "" {
		p.hold(m.directories(), t.name())
	} else {
		own = append(own, m.directories()...)
		p.ExporterUnits = []string{
			fmt.Sprintf("node_exporter-%d.service", m.NodeExporterPort),
			fmt.Sprintf("blackbox_exporter-%d.service", m.BlackboxExporterPort),
		}
	}

	p.divide(leaving.ID, own, p.holds)

	return p.DeletionPlan
}

// deletionPlanner collects what has to stay on a host.
type deletionPlanner struct {
	DeletionPlan
	holds []held
}

func (p *deletionPlanner) hold(dirs []Directory, holder string) {
	for _, dir := range dirs {
		p.holds = append(p.holds, held{
			path:   dir.Path,
			holder: fmt.Sprintf("the %s directory of %s", dir.Why, holder),
		})
		if !slices.Contains(p.Others, dir.Path) {
			p.Others = append(p.Others, dir.Path)
		}
	}
}

func (p *deletionPlanner) keepExporters(user string) {
	if p.ExportersStay == "" {
		p.ExportersStay = user + " is on the host and can use them"
	}
}

// holdOther holds what another topology needs for its instances on the host.
func (p *deletionPlanner) holdOther(o *Topology, onHost []*Instance, sharesExporters bool) {
	if len(onHost) == 0 {
		return
	}

	for _, in := range onHost {
		name := in.ID + " of " + o.name()
		p.hold(in.directories(), name)

		if sharesExporters || in.IgnoreExporter {
			p.keepExporters(name)
		}
	}

	p.hold(o.Monitored.directories(), o.name())
	p.holds = append(p.holds, o.globalDirs()...)
}

// divide sorts directories into deletions and refusals.
func (p *DeletionPlan) divide(id string, dirs []Directory, holds []held) {
	refuse := func(dir Directory, reason string) {
		p.Refused = append(p.Refused,
			Refusal{dir, fmt.Sprintf("keep the %s directory %s of %s: %s", dir.Why, shown(dir.Path), id, reason)})
	}

	for _, dir := range dirs {
		reason := objection(dir.Path)
		for i := 0; i < len(holds) && reason == ""; i++ {
			reason = holds[i].objection(dir.Path)
		}

		if reason != "" {
			refuse(dir, reason)
		} else {
			p.Deletions = append(p.Deletions, dir)
		}
	}

	// Keep the directories around one that stays.
	for _, stays := range slices.Clone(p.Refused) {
		p.Deletions = slices.DeleteFunc(p.Deletions, func(dir Directory) bool {
			around := within(path.Clean(stays.Path), dir.Path)
			if around {
				refuse(dir, fmt.Sprintf("it contains %s, which is still used", shown(stays.Path)))
			}

			return around
		})
	}

	all := p.Deletions

	p.Deletions = nil
	for i, dir := range all {
		inAnother := false
		for j, other := range all {
			inAnother = inAnother || i != j && within(dir.Path, other.Path) && (dir.Path != other.Path || j < i)
		}

		if !inAnother {
			p.Deletions = append(p.Deletions, dir)
		}
	}
}

// directories returns all directories of an instance, data first: if a run is interrupted,
// the scripts and logs are still there to explain the rest.
func (in *Instance) directories() []Directory {
	var dirs []Directory
	add := func(why Purpose, paths ...string) {
		for _, p := range paths {
			if p != "" {
				dirs = append(dirs, Directory{p, why})
			}
		}
	}

	add(DataDir, in.DataDirs...)
	add(ConfigDir, in.OtherDirs...)
	add(LogDir, in.LogDir)
	add(DeployDir, in.DeployDir)

	return dirs
}

func (m *Monitored) directories() []Directory {
	return []Directory{{m.DataDir, ExporterDir}, {m.LogDir, ExporterDir}, {m.DeployDir, ExporterDir}}
}

// sharesPort reports whether two topologies have an exporter in common.
func (m *Monitored) sharesPort(o *Monitored) bool {
	return m.NodeExporterPort == o.NodeExporterPort || m.BlackboxExporterPort == o.BlackboxExporterPort
}

// globalDirs returns the directories that contain those of instances by default, including
// the defaults of topologies that ebb cannot see.
func (t *Topology) globalDirs() []held {
	var list []held
	for _, dir := range []string{inHome(&t.Global, t.Global.DeployDir), t.Global.DataDir, t.Global.LogDir} {
		if path.IsAbs(dir) {
			list = append(list, held{path.Clean(dir), "a global directory of " + t.name(), true})
		}
	}

	return list
}

// name returns the name of a topology for messages.
func (t *Topology) name() string {
	if t.ClusterName != "" {
		return "cluster " + t.ClusterName
	}

	return t.File
}

// tenants returns all instances on hosts of the topology. They point into t.
func (t *Topology) tenants() []*Instance {
	all := make([]*Instance, 0, len(t.Instances)+len(t.Unknown))
	for _, list := range [][]Instance{t.Instances, t.Unknown} {
		for i := range list {
			all = append(all, &list[i])
		}
	}

	return all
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

// hostKey is normalHost with one name for all names of this machine. Other addresses of
// 127.0.0.0/8 stay different hosts: playgrounds use them.
func hostKey(host string) string {
	host = normalHost(host)
	if ip, err := netip.ParseAddr(host); err == nil &&
		(ip == netip.IPv6Loopback() || strings.HasPrefix(host, "127.0.0.")) {
		return "localhost"
	}

	return host
}
