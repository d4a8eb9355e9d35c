package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/cluster"
	"ebb/internal/finding"
)

// draft is a finding while it is being written.
type draft struct {
	finding.Finding
	// ways lead forward, and it takes so many of them as needed says.
	ways   []string
	needed int
}

// say begins a finding of the cause that is being looked for.
func (d *inquiry) say(result finding.Result, format string, args ...any) *draft {
	c := d.cause
	f := &draft{Finding: finding.Finding{
		ID:        c.ID,
		Name:      c.Name,
		Doc:       c.Doc(),
		Certainty: c.certainty,
		Result:    result,
		Summary:   fmt.Sprintf(format, args...),
	}}

	d.found = append(d.found, f)

	return f
}

func (d *inquiry) problem(format string, args ...any) *draft {
	return d.say(finding.Problem, format, args...)
}

func (d *inquiry) warning(format string, args ...any) *draft {
	return d.say(finding.Warning, format, args...)
}

func (d *inquiry) note(format string, args ...any) *draft {
	return d.say(finding.Note, format, args...)
}

// on names the stores that it is about.
func (f *draft) on(stores ...*cluster.Store) *draft {
	f.Stores = cluster.StoreIDs(stores)
	return f
}

// holds names the Regions that wait because of it.
func (f *draft) holds(regions cluster.RegionCount) *draft {
	f.Blocked, f.Regions = regions.Count, regions.Examples
	return f
}

// about names examples of the Regions that it is about, whether they wait or not.
func (f *draft) about(regions cluster.RegionCount) *draft {
	f.Regions = regions.Examples
	return f
}

// why adds a fact, which begins with where it was read.
func (f *draft) why(format string, args ...any) *draft {
	f.Evidence = append(f.Evidence, fmt.Sprintf(format, args...))
	return f
}

// whyEach adds a fact about each of the first stores.
func (f *draft) whyEach(stores storeList, fact func(*cluster.Store) string) *draft {
	const most = 3
	for _, s := range stores[:min(len(stores), most)] {
		f.why("stores: %s %s", s, fact(s))
	}

	if more := len(stores) - most; more > 0 {
		f.why("%d more stores like them", more)
	}

	return f
}

// do adds ways forward, the soonest cure first. An empty one is left out.
func (f *draft) do(ways ...string) *draft {
	f.ways = append(f.ways, ways...)
	return f
}

// risk says what the ways forward can harm.
func (f *draft) risk(danger string) *draft {
	f.Danger = danger
	return f
}

// done returns the finding.
func (f *draft) done() finding.Finding {
	if ways := slices.DeleteFunc(f.ways, func(way string) bool { return way == "" }); len(ways) > 0 {
		f.Next, f.Danger = finding.Choose(f.needed, ways...), cmp.Or(f.Danger, "none")
	}

	return f.Finding
}

// ebb returns a command for this cluster and some stores. verb can end in flags.
func (d *inquiry) ebb(verb string, stores ...*cluster.Store) string {
	verb, flags, flagged := strings.Cut(verb, " --")
	command := "ebb " + verb + " " + d.flags()
	if len(stores) > 0 {
		command += " -N " + cluster.Join(cluster.StoreIDs(stores), ",")
	}

	if flagged {
		command += " --" + flags
	}

	return command
}

// flags name the cluster on a command line.
func (d *inquiry) flags() string { return cmp.Or(d.Cluster, "CLUSTER") }

// pdctl returns a command of pd-ctl.
func (d *inquiry) pdctl(format string, args ...any) string {
	return "pd-ctl -u " + d.leaderURL() + d.Certificates + " " + fmt.Sprintf(format, args...)
}

// curl returns a call of PD's API, for what pd-ctl cannot do.
func (d *inquiry) curl(method, path string) string {
	return "curl" + d.Certificates + " -X " + method + " " + cluster.ShellWord(d.leaderURL()+"/pd/api/v1/"+path)
}

func (d *inquiry) leaderURL() string {
	if m := d.snap.Members; m != nil && len(m.Leader.ClientURLs) > 0 {
		return m.Leader.ClientURLs[0]
	}

	return "PD"
}

// regions returns "1 Region" or "2 Regions".
func regions(n int) string { return cluster.Plural(n, "Region") }

// regionsHave returns "1 Region has" or "2 Regions have".
func regionsHave(n int) string { return cluster.Agree(n, "Region", "has", "have") }

func them(n int) string { return cluster.Word(n, "it", "them") }
