package topology

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// topologyGenerator generates random topologies whose instances often share hosts and directories, and
// have unusual names.
type topologyGenerator struct{ *rand.Rand }

func (e topologyGenerator) pick(choices ...string) string { return choices[e.IntN(len(choices))] }

func (e topologyGenerator) host() string {
	return e.pick("h1", "h2", "H2", "h3.", "h4", "h5", "127.0.0.1", "localhost", "::1", "[fd00::1]", "FD00:0::1",
		"::ffff:10.0.0.1", "10.0.0.1")
}

// dir returns mostly ordinary directories, so that many are planned for deletion.
func (e topologyGenerator) dir() string {
	if e.IntN(8) == 0 {
		return e.pick("", "/", "//", "/etc", "/usr/lib", "/var/lib", "/var/lib/mysql", "/home", "/home/tidb",
			"/root/.ssh", "/opt", "/data", "/proc/1",
			"x", "../x", "/a/../b", "/a//b", "/a/b/", "/a/b\n", "/a/\x1bb", "/a/b ", "/~/a", "/a/~", "/a/$b",
			"/a/`b`", "/$a", "/a/*")
	}

	parts := []string{""}
	for range 1 + e.IntN(4) {
		parts = append(parts, e.pick("a", "a", "b", "b", "c", "aa", "a b", "*", "tikv"))
	}

	return strings.Join(parts, "/")
}

func (e topologyGenerator) dirs() (list []string) {
	for range e.IntN(3) {
		list = append(list, e.dir())
	}

	return list
}

func (e topologyGenerator) topology(name string) *Topology {
	t := &Topology{File: name, Global: Global{User: "tidb", DeployDir: e.dir(), DataDir: e.dir()}}
	t.Monitored = Monitored{
		NodeExporterPort:     9100 + e.IntN(2),
		BlackboxExporterPort: 9115,
		DeployDir:            e.dir(),
		DataDir:              e.dir(),
		LogDir:               e.dir(),
	}

	for n := range 1 + e.IntN(5) {
		in := Instance{
			Host:           e.host(),
			DeployDir:      e.dir(),
			DataDirs:       e.dirs(),
			LogDir:         e.dir(),
			OtherDirs:      DirsFor(RoleTiKV, RaftLogDir, e.dirs()...),
			IgnoreExporter: e.IntN(3) == 0,
		}

		if in.ManageHost = in.Host; e.IntN(2) == 0 {
			in.ManageHost = e.host()
		}

		in.ID, in.at.index = JoinHostPort(in.Host, n), n
		t.Instances = append(t.Instances, in)
	}

	return t
}

// The following oracles are independent of the code under test.
var (
	// spellings maps the aliases that the generator uses to their hosts.
	spellings = map[string]string{
		"H2": "h2", "127.0.0.1": "localhost", "::1": "localhost",
		"FD00:0::1": "[fd00::1]", "::ffff:10.0.0.1": "10.0.0.1",
	}

	// deletable matches the generated directories that can belong to a cluster.
	deletable = regexp.MustCompile("^(/([abc*~]|aa|a b|tikv|[$]b|`b`)){2,}$")
)

// instancesOnSameMachine returns the instances on the same machine, following chains of shared names.
func instancesOnSameMachine(of *Instance, all []*Instance) []*Instance {
	names := func(in *Instance) []string {
		return []string{cmp.Or(spellings[in.Host], in.Host), cmp.Or(spellings[in.ManageHost], in.ManageHost)}
	}

	found := []*Instance{of}

	for i := 0; i < len(found); i++ {
		common := func(name string) bool { return slices.Contains(names(found[i]), name) }

		for _, in := range all {
			if slices.ContainsFunc(names(in), common) && !slices.Contains(found, in) {
				found = append(found, in)
			}
		}
	}

	return found
}

// overlaps reports whether two directories overlap, comparing their path elements.
func overlaps(a, b string) bool {
	split := func(p string) []string {
		return slices.DeleteFunc(strings.Split(path.Clean(p), "/"), func(part string) bool { return part == "" })
	}

	x, y := split(a), split(b)
	n := min(len(x), len(y))

	return slices.Equal(x[:n], y[:n])
}

// No planned directory overlaps with a remaining one, or is a path that cannot belong to a cluster.
func TestPlanDeletionsRandom(t *testing.T) {
	planned, exporters, seeds := 0, 0, 3_000
	if testing.Short() {
		seeds = 500
	}

	for seed := range uint64(seeds) {
		e := topologyGenerator{rand.New(rand.NewPCG(seed, 4))}
		topologies := []*Topology{e.topology("own"), e.topology("second"), e.topology("third")}[:1+e.IntN(3)]

		var all []*Instance
		for _, topo := range topologies {
			all = append(all, topo.allInstances()...)
		}

		own := topologies[0]

		var ids []string
		for _, i := range e.Perm(len(own.Instances))[:1+e.IntN(len(own.Instances))] {
			ids = append(ids, own.Instances[i].ID)
		}

		plans, err := planSequentially(own, ids, topologies[1:])
		if err != nil || len(plans) != len(ids) {
			t.Fatalf("seed %d: %d plans, %v", seed, len(plans), err)
		}

		for i, plan := range plans {
			leaving, gone := own.Instance(ids[i]), ids[:i+1]
			planned += len(plan.Deletions)
			exporters += len(plan.ExporterUnits)

			rest := slices.DeleteFunc(instancesOnSameMachine(leaving, all), func(in *Instance) bool {
				return own.Instance(in.ID) == in && slices.Contains(gone, in.ID)
			})

			if err := checkPlan(&plan, leaving, own, rest); err != nil {
				t.Fatalf("seed %d: %s: %v\nplan %+v\nleaving %+v", seed, ids[i], err, plan, leaving)
			}
		}
	}

	if planned < seeds*2/3 || exporters < seeds/15 {
		t.Errorf("only %d directories and %d exporters were planned", planned, exporters)
	}
}

// checkPlan checks a plan against the instances in rest, which remain on the host.
func checkPlan(plan *DeletionPlan, leaving *Instance, own *Topology, rest []*Instance) error {
	mine := append([]string{leaving.DeployDir, leaving.LogDir},
		append(slices.Clone(leaving.DataDirs), PathsOf(leaving.OtherDirs)...)...)

	m := own.Monitored
	for _, d := range plan.Deletions {
		if d.IsExporter() {
			mine = []string{m.DeployDir, m.DataDir, m.LogDir}
		}

		if !slices.Contains(mine, d.Path) {
			return fmt.Errorf("%q is no directory of it", d.Path)
		}

		for _, in := range rest {
			for _, dir := range slices.Concat([]string{in.DeployDir, in.LogDir}, in.DataDirs, PathsOf(in.OtherDirs)) {
				if dir != "" && overlaps(d.Path, dir) {
					return fmt.Errorf("%q touches %q of %s", d.Path, dir, in.ID)
				}
			}
		}

		if len(plan.ExporterUnits) == 0 && slices.ContainsFunc([]string{m.DeployDir, m.DataDir, m.LogDir}, func(dir string) bool {
			return dir != "" && overlaps(d.Path, dir)
		}) {
			return fmt.Errorf("%q touches the exporters, which stay", d.Path)
		}

		if !deletable.MatchString(d.Path) {
			return fmt.Errorf("%q belongs to no cluster", d.Path)
		}

		for _, r := range plan.Refused {
			if path.IsAbs(r.Path) && overlaps(d.Path, r.Path) && len(d.Path) <= len(path.Clean(r.Path)) {
				return fmt.Errorf("%q takes %q along, which stays", d.Path, r.Path)
			}
		}
	}

	outermost := Outermost(plan.Deletions)
	for i, d := range outermost {
		for _, other := range outermost[:i] {
			if overlaps(d.Path, other.Path) {
				return fmt.Errorf("%q and %q overlap", d.Path, other.Path)
			}
		}
	}

	if len(plan.ExporterUnits) == 0 {
		return nil
	}

	for _, in := range rest {
		if own.Instance(in.ID) == in || in.IgnoreExporter {
			return fmt.Errorf("the exporters go and %s remains", in.ID)
		}
	}

	if leaving.IgnoreExporter {
		return fmt.Errorf("the exporters are not its own")
	}

	return nil
}
