// Package diagnose says what is wrong with a cluster, and why Regions do not leave a store.
//
// [Collect] reads the evidence, and [Run] judges it by two ideas. A store has conditions, such
// as a disk that hangs (conditions.go). A Region passes gates, and waits at the first one that
// is closed (gates.go). The same evidence gives the same report wherever it is judged.
package diagnose

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"

	"ebb/internal/advice"
	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/placement"
	"ebb/internal/shellword"
	"ebb/pdclient/cluster"
)

// The risks of a scale-in that a person can take, as --accept-risk names them.
const (
	// RiskStuckRegions: Regions stay on the stores until the cause is gone.
	RiskStuckRegions = "stuck-regions"

	// RiskLowSpace: what moves does not fit below low-space-ratio.
	RiskLowSpace = "low-space"
)

const (
	problem   = finding.Problem
	undecided = finding.Unknown
	warning   = finding.Warning
	note      = finding.Note
)

// Cause is a condition of a store, or a reason why a gate is closed.
type Cause struct {
	ID    string `json:"id"`
	Name  string `json:"name"`
	Title string `json:"title"`

	find func(*inquiry)
}

// Doc returns the path of its page.
func (c *Cause) Doc() string {
	return "docs/causes/" + c.ID + "-" + c.Name + ".md"
}

// gate is something that must hold for PD to move a Region.
type gate struct {
	// open says what must hold.
	open string

	// Before a scale-in, a closed gate refuses it, or only slows it down. If neither is set, the
	// scale-in opens the gate itself.
	refuses, slows bool

	// needs are the readings without which none of its causes can be ruled out.
	needs  []cluster.Field
	causes []Cause
}

// gates are in the order in which a Region passes them, after the conditions of the stores.
var gates = []*gate{&conditions, &schedulingGate, &regionGate, &targetGate, &speedGate, &operatorGate}

// harmful are the causes that matter more than any Region that waits, the worst one last.
var harmful = []string{
	"no-leader-or-majority",
	"forced-too-early",
	"hanging-disk",
	"early-tombstone",
	"unsafe-recovery",
	"removed-store-back",
}

// Catalog returns all causes in the order of their ids.
func Catalog() (all []Cause) {
	for _, g := range gates {
		all = append(all, g.causes...)
	}

	slices.SortFunc(all, func(a, b Cause) int {
		return cmp.Compare(a.ID, b.ID)
	})

	return all
}

// Report is what follows from the evidence.
type Report struct {
	ReadAt    time.Time `json:"read_at"`
	ClusterID uint64    `json:"cluster_id,omitempty"`
	PDVersion string    `json:"pd_version,omitempty"`

	// Result is Problem, Unknown or OK, and Headline the answer in one sentence.
	Result   finding.Result `json:"result"`
	Headline string         `json:"headline"`
	Stores   []StoreSummary `json:"stores"`

	// TopInHeadline is set if Headline includes the summary of the first cause.
	TopInHeadline bool `json:"-"`

	// Causes are those that hold now, the worst first.
	Causes []finding.Finding `json:"causes"`

	// Outlook says what the Regions wait for, whether there is room, and the least time. It is
	// nil if they could not be read.
	Outlook *placement.Outlook `json:"outlook,omitempty"`

	// Movement is nil when no store is being scaled in.
	Movement *Movement `json:"movement,omitempty"`

	// Futile are operators that wait for a store which cannot do its part.
	Futile []Futile `json:"futile_operators,omitempty"`

	// Stuck are moves that make PD go on where it has stopped for no reason.
	Stuck []Transfer `json:"stuck_moves,omitempty"`

	// Rules say of every cause whether it was found, in the order of their ids.
	Rules []Judged `json:"rules"`

	// Tracks say how the Regions left each store so far.
	Tracks map[cluster.StoreID]Track `json:"-"`

	// objections are the causes as they count before a scale-in, and doubts the gates that could
	// not be looked at.
	objections, doubts []finding.Finding
}

// Judged says whether one cause was found.
type Judged struct {
	Cause
	Result finding.Result `json:"result"`

	// Reason says why it could not be looked for, or does not apply.
	Reason string `json:"reason,omitempty"`

	gate *gate
}

// Run judges the evidence.
func Run(ev *Evidence) *Report {
	d := newInquiry(ev)
	r := &Report{
		ReadAt:    d.ReadAt,
		ClusterID: d.ClusterID(),
		PDVersion: d.PDVersion,
		Stores:    d.Summaries,
		Causes:    []finding.Finding{},
		Futile:    d.futile(),
		Tracks:    d.tracks,
	}

	if d.wasRead(FieldRegions) {
		r.Outlook = d.Outlook
	}

	if d.begun {
		r.Movement = &d.movement
	}

	judged := map[string]*Judged{}

	for _, g := range gates {
		for _, c := range g.causes {
			judged[c.ID] = d.judge(g, c)
		}
	}

	d.rank()

	for _, f := range d.found {
		r.Causes = append(r.Causes, f.Finding)

		if heavier(f.Result, f.rule.Result) >= 0 {
			f.rule.Result, f.rule.Reason = f.Result, ""
		}

		if f.Result != note {
			r.objections = append(r.objections, f.objection())
		}
	}

	for _, c := range Catalog() {
		r.Rules = append(r.Rules, *judged[c.ID])
	}

	if len(r.Causes) > 0 && r.Causes[0].ID == standstillID {
		r.Stuck = d.stuck()
	}

	r.doubts = d.doubts
	r.Result, r.Headline = d.answer(r)

	return r
}

// results are in the order of their weight.
var results = []finding.Result{finding.NotApplicable, finding.OK, note, warning, undecided, problem}

func heavier(a, b finding.Result) int {
	return slices.Index(results, a) - slices.Index(results, b)
}

// judge looks for one cause. What it finds stands. That it finds no problem counts only if all
// that it needs was read.
func (d *inquiry) judge(g *gate, c Cause) *Judged {
	d.rule = &Judged{c, finding.OK, "", g}

	if g.open != "" && !g.refuses && len(d.subjects) == 0 {
		d.skip("no store is leaving")
	} else {
		d.need(g.needs...)
		c.find(d)
	}

	return d.rule
}

// need reports whether some readings are there. If not, it notes what that means for the cause.
func (d *inquiry) need(fields ...cluster.Field) bool {
	for _, f := range fields {
		switch {
		case d.Unread[f] != "":
			d.doubt(string(f) + ": " + d.Unread[f])
			return false
		case d.Absent[f] != "":
			d.skip(d.Absent[f])
			return false
		}
	}

	return true
}

// skip notes why the cause cannot exist here.
func (d *inquiry) skip(reason string) {
	d.rule.Result = finding.NotApplicable
	d.rule.Reason = reason
}

// doubt notes why the cause cannot be ruled out. Before a scale-in, each reason is said once, at
// the first gate that has it.
func (d *inquiry) doubt(reason string) {
	d.rule.Result = undecided
	d.rule.Reason = reason

	f := finding.Finding{
		ID:       d.rule.ID,
		Name:     d.rule.Name,
		Summary:  "could not check that " + d.rule.gate.open,
		Evidence: []string{reason},
		Variant:  finding.Inconclusive,
	}

	switch {
	case slices.ContainsFunc(d.doubts, func(said finding.Finding) bool {
		return said.Evidence[0] == reason
	}):
		return

	case d.rule.gate.refuses:
		f.Next, f.Risk = askAgain, RiskStuckRegions
	case d.rule.gate.slows:
		f.Result, f.SpeedOnly = warning, true
	default:
		return
	}

	d.doubts = append(d.doubts, f)
}

var askAgain = advice.Text("run the command again when PD answers")

// rank orders the findings: first what does most harm, then what holds most Regions, then by the
// order of the gates. What passes by itself is a warning, until it holds most Regions of a scale-in.
// What only slows that down is a problem once the stores were seen to stand still. Behind a problem,
// the speed does not matter.
func (d *inquiry) rank() {
	closed := false

	for _, f := range d.found {
		felt := d.stands || d.begun && !f.rule.gate.slows

		switch {
		case closed && f.ID == standstillID:
			f.Result = note
		case felt && f.Result == warning && d.most(f.Blocked):
			f.Result = problem
		}

		closed = closed || f.Result == problem && d.most(f.Blocked)
	}

	for _, f := range d.found {
		unfelt := closed || !d.begun && !d.most(f.Blocked)
		if f.Result == warning && f.rule.gate.slows && unfelt {
			f.Result = note
		}
	}

	slices.SortStableFunc(d.found, func(a, b *draft) int {
		return cmp.Or(
			heavier(b.Result, a.Result),
			slices.Index(harmful, b.Name)-slices.Index(harmful, a.Name),
			b.Blocked-a.Blocked,
		)
	})
}

// answer returns the result and the headline: what moves, and if nothing does, why not? It sets
// r.TopInHeadline.
func (d *inquiry) answer(r *Report) (finding.Result, string) {
	top := finding.Finding{Result: finding.OK}
	if len(r.Causes) > 0 {
		top = r.Causes[0]
	}

	blind := len(lists.Where(r.Rules, func(j Judged) bool {
		return j.Result == undecided
	}))

	couldNot := humanize.Plural(blind, "check") + " could not run"

	atRest := "no scale-in is running"
	if len(d.planned) > 0 {
		atRest = cluster.StoresText(d.planned.ids()) + " can be scaled in"
	} else if len(d.subjects) > 0 {
		atRest = cluster.StoresText(d.Asked) +
			agree(len(d.Asked), " {is|are} Tombstone, and no Region has a peer on {it|them}")
	}

	r.TopInHeadline = top.Result == problem

	switch {
	case d.stands, d.begun && top.Result == problem:
		return problem, Headline(d.movement, r.Causes)
	case top.Result == problem:
		return problem, top.Summary
	case top.Result == undecided:
		r.TopInHeadline = true
		return undecided, "cannot tell: " + top.Summary
	case blind > 0 && d.begun:
		return undecided, d.movement.String() + "; " + couldNot
	case blind > 0:
		return undecided, "cannot tell: " + couldNot
	case d.begun:
		return finding.OK, Headline(d.movement, r.Causes)
	case top.Result == warning:
		r.TopInHeadline = true
		return finding.OK, atRest + ", but " + top.Summary
	case len(d.subjects)+len(r.Causes) == 0:
		return finding.OK, "no problem found"
	}

	return finding.OK, atRest
}

// Holds reports whether a cause keeps Regions on the stores that are being scaled in. Whatever
// else was found is worth knowing, but no reason for a standstill.
func Holds(c *finding.Finding) bool {
	return c.Result >= warning && (c.Blocked > 0 || c.ID == standstillID)
}

// objection returns the finding as it counts before a scale-in. That can be cancelled until a store
// is Tombstone, so only a gate that would keep Regions there refuses it, or limits at which those
// of a store that leaves already get nowhere.
func (f draft) objection() finding.Finding {
	closed := f.rule.gate.refuses || f.rule.gate.slows && f.Result == problem

	if f.Result != warning && closed && (f.Blocked > 0 || f.Risk != "") {
		f.Risk = cmp.Or(f.Risk, RiskStuckRegions)
	} else {
		f.Result = warning
	}

	return f.Finding
}

// Before returns the checks before a scale-in: what was found, what was ruled out, and the gates
// that could not be looked at.
func (r *Report) Before() []finding.Finding {
	list := slices.Clone(r.objections)

	for _, j := range r.Rules {
		if j.Result == finding.OK || j.Result == note {
			list = append(list, j.alone())
		}
	}

	return append(list, r.doubts...)
}

// alone returns the finding for a cause that was ruled out, or could not be.
func (j *Judged) alone() finding.Finding {
	f := finding.Finding{ID: j.ID, Name: j.Name, Result: finding.OK, Summary: "ruled out: " + j.Title}
	if j.Result == undecided {
		f.Result, f.Variant = undecided, finding.Inconclusive
		f.Summary = "could not check " + j.Name
		f.Evidence = []string{j.Reason}
		f.Next = askAgain
	}

	return f
}

// Check looks for some causes in a snapshot, for a verb that needs no more. Conditions of stores
// only warn there.
func Check(snap *cluster.Snapshot, flags string, names ...string) (list []finding.Finding) {
	for _, g := range gates {
		for _, c := range lists.Where(g.causes, func(c Cause) bool {
			return slices.Contains(names, c.Name)
		}) {
			d := newInquiry(newEvidence(snap))
			d.Cluster = flags

			if j := d.judge(g, c); len(d.found) == 0 {
				list = append(list, j.alone())
			}

			for _, f := range d.found {
				if !g.refuses {
					f.Result = min(f.Result, warning)
				}

				list = append(list, f.Finding)
			}
		}
	}

	return list
}

// inquiry is one judgement of the evidence, with what it has found so far.
type inquiry struct {
	*Evidence
	release cluster.Release

	// Where these were not read, they are PD's defaults, or empty: no cause is found in them.
	schedule    *cluster.ScheduleConfig
	replication *cluster.ReplicationConfig
	holds       holdList

	// all are the stores by id, subjects those that are asked about, planned those of them that
	// are still Up, and staying the other ones that are Up.
	all, subjects, planned, staying storeList

	// remaining is the number of Regions on the subjects.
	remaining int

	tracks   map[cluster.StoreID]Track
	movement Movement

	// begun is set while a scale-in runs; else the question is what would happen. stands is set if
	// it has been standing still.
	begun, stands bool

	// rule is the cause that is being looked for.
	rule *Judged

	found  []*draft
	doubts []finding.Finding

	// stopped is the first finding that keeps PD from moving any Region, and stopReason its cause.
	stopped    *draft
	stopReason string
}

var defaultSchedule = cluster.ScheduleConfig{
	ReplicaScheduleLimit:  64,
	ReplaceOfflineReplica: true,
	LowSpaceRatio:         0.8,
}

func newInquiry(ev *Evidence) *inquiry {
	d := &inquiry{
		Evidence:    ev,
		release:     cluster.ParseRelease(ev.PDVersion),
		schedule:    cmp.Or(ev.Schedule, &defaultSchedule),
		replication: cmp.Or(ev.Replication, &cluster.ReplicationConfig{EnablePlacementRules: true}),
		holds:       ev.Outlook.Holds,
		all:         ev.stores(slices.Sorted(maps.Keys(cluster.IndexStores(ev.Stores)))...),
		subjects:    ev.stores(ev.Asked...),
	}

	d.planned = d.subjects.that(isUp)

	d.staying = d.all.without(d.subjects).that(func(s *cluster.Store) bool {
		return isUp(s) && s.Engine() != cluster.TiFlashCompute
	})

	for _, s := range ev.Summaries {
		d.remaining += s.Regions
	}

	d.tracks, d.movement = ev.follow()
	d.begun = d.movement.State != ""
	d.stands = d.movement.State == Standing

	return d
}

// most reports whether so many Regions are at least half of those that remain.
func (d *inquiry) most(regions int) bool {
	return regions > 0 && 2*regions >= d.remaining
}

// unnamed returns those of the stores that neither a problem nor this cause names yet: of all that
// is wrong with a store, the worst is said.
func (d *inquiry) unnamed(stores storeList) storeList {
	for _, f := range d.found {
		if f.Result == problem || f.ID == d.rule.ID {
			stores = stores.without(d.stores(f.Stores...))
		}
	}

	return stores
}

// draft is a finding while it is being written.
type draft struct {
	finding.Finding
	rule *Judged

	// ways lead forward, and it takes so many of them as needed says.
	ways   []advice.Advice
	needed int
}

// say begins a finding of the cause that is being looked for.
func (d *inquiry) say(result finding.Result, format string, args ...any) *draft {
	f := &draft{rule: d.rule}
	f.ID = d.rule.ID
	f.Name = d.rule.Name
	f.Doc = d.rule.Doc()
	f.Result = result
	f.Summary = fmt.Sprintf(format, args...)

	d.found = append(d.found, f)

	return f
}

// ofStores says a sentence whose first argument is some stores, and shows a fact about each of the
// first of them. Of no store nothing is said, and the draft is thrown away.
func (d *inquiry) ofStores(
	result finding.Result, stores storeList, fact func(*cluster.Store) string, format string, args ...any,
) *draft {
	if len(stores) == 0 {
		return new(draft)
	}

	f := d.say(result, agree(len(stores), format), append([]any{stores}, args...)...)

	return f.on(stores, fact)
}

// ofRegions is ofStores for Regions that wait because of the cause.
func (d *inquiry) ofRegions(
	result finding.Result, some cluster.RegionCount, format string, args ...any,
) *draft {
	if some.Count == 0 {
		return new(draft)
	}

	f := d.say(result, agree(some.Count, format), append([]any{regions(some.Count)}, args...)...)
	f.Blocked, f.Regions = some.Count, some.Examples

	return f.why("Region %s", some)
}

// on names the stores that it is about, with a fact about each of the first.
func (f *draft) on(stores storeList, fact func(*cluster.Store) string) *draft {
	f.Stores = stores.ids()

	for i, s := range stores {
		if i == few {
			return f.why("%d more stores like them", len(stores)-few)
		}

		f.why("%s %s", s, fact(s))
	}

	return f
}

// few is how many stores, or ways forward, are listed one by one.
const few = 3

// blocks sets the number of Regions that it keeps on the stores.
func (f *draft) blocks(regions int) *draft {
	f.Blocked = regions
	return f
}

// why adds a fact. One that was not read of a store or a Region begins with its source.
func (f *draft) why(format string, args ...any) *draft {
	f.Evidence = append(f.Evidence, fmt.Sprintf(format, args...))
	return f
}

// advise adds alternatives to the advice, the fastest first. It skips zero values.
func (f *draft) advise(ways ...advice.Advice) *draft {
	f.ways = append(f.ways, ways...)
	f.Next = advice.Choose(f.needed, f.ways...)

	return f
}

// do is advise for alternatives that contain no command of ebb.
func (f *draft) do(ways ...string) *draft {
	return f.advise(lists.Map(ways, advice.Text)...)
}

// variant names the danger, for a cause that can report several.
func (f *draft) variant(name string) *draft {
	f.Variant = name
	return f
}

// speedOnly marks a finding that reports no danger.
func (f *draft) speedOnly() *draft {
	f.SpeedOnly = true
	return f
}

// risk says what the ways forward can harm.
func (f *draft) risk(danger string) *draft {
	f.Danger = danger
	return f
}

var twoForms = regexp.MustCompile(`\{([^{|]*)\|([^}]*)\}`)

// agree chooses in a text the forms that go with a number: "{is|are}".
func agree(n int, text string) string {
	return twoForms.ReplaceAllString(text, humanize.Word(n, "$1", "$2"))
}

// regions returns "1 Region" or "2 Regions".
func regions(n int) string {
	return humanize.Plural(n, "Region")
}

// command returns a command for this cluster and some stores.
func (d *inquiry) command(action advice.Action, stores ...*cluster.Store) advice.Command {
	return action.On(d.flags(), cluster.StoreIDs(stores)...)
}

// flags name the cluster on a command line.
func (d *inquiry) flags() string {
	return cmp.Or(d.Cluster, "CLUSTER")
}

// pdctl returns a command of pd-ctl.
func (d *inquiry) pdctl(format string, args ...any) string {
	return shellword.Join("pd-ctl", "-u", cmp.Or(d.LeaderURL(), "PD")) + d.Certificates + " " +
		fmt.Sprintf(format, args...)
}

// curl returns a call of PD's API, for what pd-ctl cannot do.
func (d *inquiry) curl(method, path string) string {
	return "curl" + d.Certificates + " -X " + method + " " +
		shellword.Quote(cmp.Or(d.LeaderURL(), "PD")+"/pd/api/v1/"+path)
}

// holdList is groups of Regions that wait, the largest first.
type holdList []placement.Hold

// because returns those that wait for one of some reasons.
func (l holdList) because(reasons ...placement.Reason) holdList {
	return lists.Where(l, func(h placement.Hold) bool {
		return slices.Contains(reasons, h.Reason)
	})
}

// on returns those that wait on some stores.
func (l holdList) on(stores ...cluster.StoreID) holdList {
	return lists.Where(l, func(h placement.Hold) bool {
		return slices.Contains(stores, h.Store)
	})
}

// regions adds up their Regions; with reasons, only those that wait for one of them.
func (l holdList) regions(reasons ...placement.Reason) (sum cluster.RegionCount) {
	for _, h := range l {
		if reasons == nil || slices.Contains(reasons, h.Reason) {
			sum = sum.Plus(h.Regions)
		}
	}

	return sum
}

// storeList is stores that a sentence speaks of together.
type storeList []*cluster.Store

func (l storeList) that(keep func(*cluster.Store) bool) storeList {
	return lists.Where(l, keep)
}

func (l storeList) without(others storeList) storeList {
	return lists.Where(l, func(s *cluster.Store) bool {
		return !slices.Contains(others, s)
	})
}

func (l storeList) of(engine cluster.Engine) storeList {
	return lists.Where(l, func(s *cluster.Store) bool {
		return s.Engine() == engine
	})
}

func (l storeList) ids() []cluster.StoreID {
	return cluster.StoreIDs(l)
}

// in puts the stores into a text. It is empty where there are none.
func (l storeList) in(format string) string {
	if l == nil {
		return ""
	}

	return fmt.Sprintf(agree(len(l), format), l)
}

// String names one store with its address, and several by their ids.
func (l storeList) String() string {
	const most = 6

	switch n := len(l); {
	case n <= 1:
		return humanize.Join(l, "")
	case n > most:
		return fmt.Sprintf("%d stores (%s, ...)", n, cluster.IDList(l[:most-1].ids()))
	default:
		return fmt.Sprintf("stores %s and %d", cluster.IDList(l[:n-1].ids()), l[n-1].ID)
	}
}

func isUp(s *cluster.Store) bool {
	return s.State == cluster.Up
}
