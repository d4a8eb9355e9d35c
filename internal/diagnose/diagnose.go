// Package diagnose finds faults in a cluster and explains why Regions are not leaving a store.
//
// [Collect] reads the evidence from PD and [Run] analyzes it. [Explain] does the same for a single Region.
// The analysis is deterministic and performs no I/O, so it also works on a bundle written by [Export].
//
// Each [Cause] is either a store condition, such as a hung disk (conditions.go), or belongs to a
// scheduling stage (stage.go and stage_*.go). A Region passes the stages in order and is blocked at the
// first one whose requirement is not met.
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

// Risks of a scale-in that the user can accept with --accept-risk.
const (
	// RiskStuckRegions means that Regions will stay on the stores until the cause is fixed.
	RiskStuckRegions = "stuck-regions"

	// RiskLowSpace means that the data does not fit on the target stores within low-space-ratio.
	RiskLowSpace = "low-space"
)

const (
	problem   = finding.Problem
	undecided = finding.Unknown
	warning   = finding.Warning
	note      = finding.Note
)

// Cause is a store condition or a reason why Regions are blocked at a scheduling stage.
type Cause struct {
	ID    string `json:"id"`
	Name  string `json:"name"`
	Title string `json:"title"`

	check func(*analyzer)
}

// Doc returns the path of the cause's documentation, relative to the repository root.
func (c *Cause) Doc() string {
	return "docs/causes/" + c.ID + "-" + c.Name + ".md"
}

// stage is a scheduling stage: a requirement for PD to move a Region, and the causes that violate it.
type stage struct {
	// requirement completes the sentence "could not check that ...". It is empty for storeConditions.
	requirement string

	// refuses is set if a failure of this stage refuses a scale-in, and slows if it only delays one. If
	// neither is set, a failure is only a warning in the preflight checks.
	refuses, slows bool

	// needs lists the data required to rule out any cause of the stage.
	needs  []cluster.Field
	causes []Cause
}

// stages lists the store conditions, then the stages in the order a Region passes them.
var stages = []*stage{&storeConditions, &schedulingStage, &regionStage, &targetStage, &speedStage, &operatorStage}

// harmfulCauses endanger data or availability and outrank other causes. The worst is last.
var harmfulCauses = []string{
	"no-leader-or-majority",
	"forced-too-early",
	"hanging-disk",
	"early-tombstone",
	"unsafe-recovery",
	"removed-store-back",
}

// Catalog returns all causes sorted by ID.
func Catalog() (all []Cause) {
	for _, st := range stages {
		all = append(all, st.causes...)
	}

	slices.SortFunc(all, func(a, b Cause) int {
		return cmp.Compare(a.ID, b.ID)
	})

	return all
}

// Report is the result of a diagnosis.
type Report struct {
	ReadAt    time.Time `json:"read_at"`
	ClusterID uint64    `json:"cluster_id,omitempty"`
	PDVersion string    `json:"pd_version,omitempty"`

	// Result is Problem, Unknown or OK. Headline summarizes the report in one sentence.
	Result   finding.Result `json:"result"`
	Headline string         `json:"headline"`
	Stores   []StoreSummary `json:"stores"`

	// TopInHeadline is set if Headline includes the summary of the first cause.
	TopInHeadline bool `json:"-"`

	// Causes are the findings, most severe first.
	Causes []finding.Finding `json:"causes"`

	// Outlook is the forecast for the subject stores. It is nil if their Regions could not be read.
	Outlook *placement.Outlook `json:"outlook,omitempty"`

	// Movement is nil when no store is being scaled in.
	Movement *Movement `json:"movement,omitempty"`

	// Futile lists the operators that are waiting for an unresponsive store.
	Futile []Futile `json:"futile_operators,omitempty"`

	// Stuck lists manual moves that restart PD's scheduling after it has stalled with nothing blocking it.
	Stuck []Transfer `json:"stuck_moves,omitempty"`

	// Rules holds the result of every cause, sorted by ID.
	Rules []Judged `json:"rules"`

	// Tracks holds the progress history of each store being scaled in.
	Tracks map[cluster.StoreID]Track `json:"-"`

	// preflightFindings are the findings converted to preflight checks. inconclusive has a finding for
	// each distinct reason that a stage could not be checked.
	preflightFindings, inconclusive []finding.Finding
}

// Judged is the result of checking one cause.
type Judged struct {
	Cause
	Result finding.Result `json:"result"`

	// Reason explains why the check was inconclusive or not applicable.
	Reason string `json:"reason,omitempty"`

	stage *stage
}

// Run analyzes the evidence.
func Run(ev *Evidence) *Report {
	a := newAnalyzer(ev)
	r := &Report{
		ReadAt:    a.ReadAt,
		ClusterID: a.ClusterID(),
		PDVersion: a.PDVersion,
		Stores:    a.Summaries,
		Causes:    []finding.Finding{},
		Futile:    a.futileOperators(),
		Tracks:    a.tracks,
	}

	if a.wasRead(FieldRegions) {
		r.Outlook = a.Outlook
	}

	if a.started {
		r.Movement = &a.movement
	}

	results := map[string]*Judged{}

	for _, st := range stages {
		for _, c := range st.causes {
			results[c.ID] = a.evaluate(st, c)
		}
	}

	a.rankFindings()

	for _, f := range a.found {
		r.Causes = append(r.Causes, f.Finding)

		if compareSeverity(f.Result, f.cause.Result) >= 0 {
			f.cause.Result, f.cause.Reason = f.Result, ""
		}

		if f.Result != note {
			r.preflightFindings = append(r.preflightFindings, f.asPreflight())
		}
	}

	for _, c := range Catalog() {
		r.Rules = append(r.Rules, *results[c.ID])
	}

	if len(r.Causes) > 0 && r.Causes[0].ID == standstillID {
		r.Stuck = a.unblockingMoves()
	}

	r.inconclusive = a.inconclusive
	r.Result, r.Headline = a.summarize(r)

	return r
}

// severityOrder lists the results from least to most severe.
var severityOrder = []finding.Result{finding.NotApplicable, finding.OK, note, warning, undecided, problem}

func compareSeverity(a, b finding.Result) int {
	return slices.Index(severityOrder, a) - slices.Index(severityOrder, b)
}

// evaluate checks one cause and appends its findings to a.found. Findings are valid even if data is
// missing, but the cause is ruled out only if all required data was read.
func (a *analyzer) evaluate(st *stage, c Cause) *Judged {
	a.current = &Judged{Cause: c, Result: finding.OK, stage: st}

	if st.requirement != "" && !st.refuses && len(a.subjects) == 0 {
		a.skip("no store is leaving")
	} else {
		a.require(st.needs...)
		c.check(a)
	}

	return a.current
}

// require reports whether the given data is available. If not, it marks the current cause as inconclusive
// (the request failed) or not applicable (the request was skipped).
func (a *analyzer) require(fields ...cluster.Field) bool {
	for _, f := range fields {
		switch {
		case a.Unread[f] != "":
			a.markInconclusive(string(f) + ": " + a.Unread[f])
			return false
		case a.Absent[f] != "":
			a.skip(a.Absent[f])
			return false
		}
	}

	return true
}

// skip marks the current cause as not applicable.
func (a *analyzer) skip(reason string) {
	a.current.Result = finding.NotApplicable
	a.current.Reason = reason
}

// markInconclusive records that the current cause cannot be ruled out. The preflight checks report each
// reason once, at the first stage where it occurs.
func (a *analyzer) markInconclusive(reason string) {
	a.current.Result = undecided
	a.current.Reason = reason

	f := finding.Finding{
		ID:       a.current.ID,
		Name:     a.current.Name,
		Summary:  "could not check that " + a.current.stage.requirement,
		Evidence: []string{reason},
		Variant:  finding.Inconclusive,
	}

	switch {
	case slices.ContainsFunc(a.inconclusive, func(earlier finding.Finding) bool {
		return earlier.Evidence[0] == reason
	}):
		return

	case a.current.stage.refuses:
		f.Next, f.Risk = retryAdvice, RiskStuckRegions
	case a.current.stage.slows:
		f.Result, f.SpeedOnly = warning, true
	default:
		return
	}

	a.inconclusive = append(a.inconclusive, f)
}

var retryAdvice = advice.Text("run the command again when PD answers")

// rankFindings adjusts severities and sorts the findings by severity, harm, number of blocked Regions and
// stage.
//
// A warning that blocks most Regions of a running scale-in becomes a problem; in the speed stage, only
// once the scale-in has stalled. Speed warnings become notes if a problem already blocks most Regions, or
// if the scale-in has not started and they affect few Regions.
func (a *analyzer) rankFindings() {
	blocked := false

	for _, f := range a.found {
		hasEffect := a.stalled || a.started && !f.cause.stage.slows

		switch {
		case blocked && f.ID == standstillID:
			f.Result = note
		case hasEffect && f.Result == warning && a.isMostRegions(f.Blocked):
			f.Result = problem
		}

		blocked = blocked || f.Result == problem && a.isMostRegions(f.Blocked)
	}

	for _, f := range a.found {
		irrelevant := blocked || !a.started && !a.isMostRegions(f.Blocked)
		if f.Result == warning && f.cause.stage.slows && irrelevant {
			f.Result = note
		}
	}

	slices.SortStableFunc(a.found, func(a, b *findingBuilder) int {
		return cmp.Or(
			compareSeverity(b.Result, a.Result),
			slices.Index(harmfulCauses, b.Name)-slices.Index(harmfulCauses, a.Name),
			b.Blocked-a.Blocked,
		)
	})
}

// summarize returns the overall result and the headline. It also sets r.TopInHeadline.
func (a *analyzer) summarize(r *Report) (finding.Result, string) {
	top := finding.Finding{Result: finding.OK}
	if len(r.Causes) > 0 {
		top = r.Causes[0]
	}

	unchecked := len(lists.Where(r.Rules, func(j Judged) bool {
		return j.Result == undecided
	}))

	couldNot := humanize.Plural(unchecked, "check") + " could not run"

	atRest := "no scale-in is running"
	if len(a.planned) > 0 {
		atRest = cluster.StoresText(a.planned.ids()) + " can be scaled in"
	} else if len(a.subjects) > 0 {
		atRest = cluster.StoresText(a.Asked) +
			inflect(len(a.Asked), " {is|are} Tombstone, and no Region has a peer on {it|them}")
	}

	r.TopInHeadline = top.Result == problem

	switch {
	case a.stalled, a.started && top.Result == problem:
		return problem, Headline(a.movement, r.Causes)
	case top.Result == problem:
		return problem, top.Summary
	case top.Result == undecided:
		r.TopInHeadline = true
		return undecided, "cannot tell: " + top.Summary
	case unchecked > 0 && a.started:
		return undecided, a.movement.String() + "; " + couldNot
	case unchecked > 0:
		return undecided, "cannot tell: " + couldNot
	case a.started:
		return finding.OK, Headline(a.movement, r.Causes)
	case top.Result == warning:
		r.TopInHeadline = true
		return finding.OK, atRest + ", but " + top.Summary
	case len(a.subjects)+len(r.Causes) == 0:
		return finding.OK, "no problem found"
	}

	return finding.OK, atRest
}

// Holds reports whether a finding keeps Regions on the stores being scaled in. Other findings do not
// explain a stall.
func Holds(c *finding.Finding) bool {
	return c.Result >= warning && (c.Blocked > 0 || c.ID == standstillID)
}

// asPreflight converts the finding to a preflight check. A scale-in can be canceled until the store is
// Tombstone, so the check fails only if Regions would be blocked, or if store limits already stall another
// scale-in. Everything else is a warning.
func (f findingBuilder) asPreflight() finding.Finding {
	blocked := f.cause.stage.refuses || f.cause.stage.slows && f.Result == problem

	if f.Result != warning && blocked && (f.Blocked > 0 || f.Risk != "") {
		f.Risk = cmp.Or(f.Risk, RiskStuckRegions)
	} else {
		f.Result = warning
	}

	return f.Finding
}

// Before returns the report as preflight checks for a scale-in: the findings, the causes that were ruled
// out, and the stages that could not be checked.
func (r *Report) Before() []finding.Finding {
	list := slices.Clone(r.preflightFindings)

	for _, j := range r.Rules {
		if j.Result == finding.OK || j.Result == note {
			list = append(list, j.asFinding())
		}
	}

	return append(list, r.inconclusive...)
}

// asFinding returns the finding for a cause that was ruled out or was inconclusive.
func (j *Judged) asFinding() finding.Finding {
	f := finding.Finding{ID: j.ID, Name: j.Name, Result: finding.OK, Summary: "ruled out: " + j.Title}
	if j.Result == undecided {
		f.Result, f.Variant = undecided, finding.Inconclusive
		f.Summary = "could not check " + j.Name
		f.Evidence = []string{j.Reason}
		f.Next = retryAdvice
	}

	return f
}

// Check evaluates the named causes using only a snapshot. Causes in stages that do not refuse a scale-in,
// such as store conditions, yield at most a warning. flags selects the cluster in advice.
func Check(snap *cluster.Snapshot, flags string, names ...string) (list []finding.Finding) {
	for _, st := range stages {
		for _, c := range lists.Where(st.causes, func(c Cause) bool {
			return slices.Contains(names, c.Name)
		}) {
			a := newAnalyzer(newEvidence(snap))
			a.Cluster = flags

			if j := a.evaluate(st, c); len(a.found) == 0 {
				list = append(list, j.asFinding())
			}

			for _, f := range a.found {
				if !st.refuses {
					f.Result = min(f.Result, warning)
				}

				list = append(list, f.Finding)
			}
		}
	}

	return list
}

// analyzer holds the state of one analysis of the evidence.
type analyzer struct {
	*Evidence
	release cluster.Release

	// If these could not be read, they hold defaults or are empty, so they trigger no finding.
	schedule    *cluster.ScheduleConfig
	replication *cluster.ReplicationConfig
	blocked     blockedList

	// all lists every store by ID. subjects are the stores under diagnosis, planned are the subjects that
	// are still Up, and staying are the other Up stores that can hold replicas.
	all, subjects, planned, staying storeList

	// remaining is the number of Regions on the subjects.
	remaining int

	tracks   map[cluster.StoreID]Track
	movement Movement

	// started is set if a scale-in is running; otherwise the analysis is a forecast. stalled is set if the
	// scale-in has stopped making progress.
	started, stalled bool

	// current is the cause being checked.
	current *Judged

	found        []*findingBuilder
	inconclusive []finding.Finding

	// stopped is the first finding that stops all scheduling, and stopReason its short description.
	stopped    *findingBuilder
	stopReason string
}

var defaultSchedule = cluster.ScheduleConfig{
	ReplicaScheduleLimit:  64,
	ReplaceOfflineReplica: true,
	LowSpaceRatio:         0.8,
}

func newAnalyzer(ev *Evidence) *analyzer {
	a := &analyzer{
		Evidence:    ev,
		release:     cluster.ParseRelease(ev.PDVersion),
		schedule:    cmp.Or(ev.Schedule, &defaultSchedule),
		replication: cmp.Or(ev.Replication, &cluster.ReplicationConfig{EnablePlacementRules: true}),
		blocked:     ev.Outlook.Holds,
		all:         ev.stores(slices.Sorted(maps.Keys(cluster.IndexStores(ev.Stores)))...),
		subjects:    ev.stores(ev.Asked...),
	}

	a.planned = a.subjects.filter(isUp)

	a.staying = a.all.without(a.subjects).filter(func(s *cluster.Store) bool {
		return isUp(s) && s.Engine() != cluster.TiFlashCompute
	})

	for _, s := range ev.Summaries {
		a.remaining += s.Regions
	}

	a.tracks, a.movement = ev.buildTracks()
	a.started = a.movement.State != ""
	a.stalled = a.movement.State == Standing

	return a
}

// isMostRegions reports whether the count is at least half of the remaining Regions.
func (a *analyzer) isMostRegions(regions int) bool {
	return regions > 0 && 2*regions >= a.remaining
}

// unreported returns the stores not yet named by a problem or by the current cause, so that only the worst
// fault of a store is reported.
func (a *analyzer) unreported(stores storeList) storeList {
	for _, f := range a.found {
		if f.Result == problem || f.ID == a.current.ID {
			stores = stores.without(a.stores(f.Stores...))
		}
	}

	return stores
}

// findingBuilder builds a finding through chained calls.
type findingBuilder struct {
	finding.Finding
	cause *Judged

	// alternatives are the remediations, of which the user must apply as many as needed specifies.
	alternatives []advice.Advice
	needed       int
}

// report adds a finding for the current cause.
func (a *analyzer) report(result finding.Result, format string, args ...any) *findingBuilder {
	f := &findingBuilder{cause: a.current}
	f.ID = a.current.ID
	f.Name = a.current.Name
	f.Doc = a.current.Doc()
	f.Result = result
	f.Summary = fmt.Sprintf(format, args...)

	a.found = append(a.found, f)

	return f
}

// reportStores adds a finding about stores. The format is inflected for their number and receives the
// stores as its first argument. fact supplies a line of evidence per store. If stores is empty, nothing is
// added and the returned builder is a throwaway.
func (a *analyzer) reportStores(
	result finding.Result, stores storeList, fact func(*cluster.Store) string, format string, args ...any,
) *findingBuilder {
	if len(stores) == 0 {
		return new(findingBuilder)
	}

	f := a.report(result, inflect(len(stores), format), append([]any{stores}, args...)...)

	return f.withStores(stores, fact)
}

// reportRegions is like reportStores, for Regions that the cause blocks.
func (a *analyzer) reportRegions(
	result finding.Result, some cluster.RegionCount, format string, args ...any,
) *findingBuilder {
	if some.Count == 0 {
		return new(findingBuilder)
	}

	f := a.report(result, inflect(some.Count, format), append([]any{regions(some.Count)}, args...)...)
	f.Blocked, f.Regions = some.Count, some.Examples

	return f.withEvidence("Region %s", some)
}

// withStores sets the affected stores and adds a line of evidence for the first maxListed.
func (f *findingBuilder) withStores(stores storeList, fact func(*cluster.Store) string) *findingBuilder {
	f.Stores = stores.ids()

	for i, s := range stores {
		if i == maxListed {
			return f.withEvidence("%d more stores like them", len(stores)-maxListed)
		}

		f.withEvidence("%s %s", s, fact(s))
	}

	return f
}

// maxListed is the number of stores or remediations that are listed individually.
const maxListed = 3

// withBlocked sets the number of Regions that the finding keeps on the stores.
func (f *findingBuilder) withBlocked(regions int) *findingBuilder {
	f.Blocked = regions
	return f
}

// withEvidence adds a line of evidence. Unless it describes a store or Region, it starts with its source.
func (f *findingBuilder) withEvidence(format string, args ...any) *findingBuilder {
	f.Evidence = append(f.Evidence, fmt.Sprintf(format, args...))
	return f
}

// withAdvice adds alternative remediations, fastest first. It skips zero values.
func (f *findingBuilder) withAdvice(ways ...advice.Advice) *findingBuilder {
	f.alternatives = append(f.alternatives, ways...)
	f.Next = advice.Choose(f.needed, f.alternatives...)

	return f
}

// withAdviceText is withAdvice for remediations that contain no ebb command.
func (f *findingBuilder) withAdviceText(ways ...string) *findingBuilder {
	return f.withAdvice(lists.Map(ways, advice.Text)...)
}

// withVariant identifies the danger, for a cause that can report several.
func (f *findingBuilder) withVariant(name string) *findingBuilder {
	f.Variant = name
	return f
}

// speedOnly marks a finding that affects only speed, not safety.
func (f *findingBuilder) speedOnly() *findingBuilder {
	f.SpeedOnly = true
	return f
}

// withDanger describes the side effects of the remediations.
func (f *findingBuilder) withDanger(danger string) *findingBuilder {
	f.Danger = danger
	return f
}

var inflectionPattern = regexp.MustCompile(`\{([^{|]*)\|([^}]*)\}`)

// inflect replaces each "{singular|plural}" in text with the form for n.
func inflect(n int, text string) string {
	return inflectionPattern.ReplaceAllString(text, humanize.Word(n, "$1", "$2"))
}

// regions returns "1 Region" or "2 Regions".
func regions(n int) string {
	return humanize.Plural(n, "Region")
}

// command returns an ebb command for this cluster and the given stores.
func (a *analyzer) command(action advice.Action, stores ...*cluster.Store) advice.Command {
	return action.On(a.flags(), cluster.StoreIDs(stores)...)
}

// flags returns the arguments that select the cluster, or a placeholder.
func (a *analyzer) flags() string {
	return cmp.Or(a.Cluster, "CLUSTER")
}

// pdctl returns a pd-ctl command line.
func (a *analyzer) pdctl(format string, args ...any) string {
	return shellword.Join("pd-ctl", "-u", cmp.Or(a.LeaderURL(), "PD")) + a.Certificates + " " +
		fmt.Sprintf(format, args...)
}

// curl returns a curl command line for a PD API that pd-ctl does not cover.
func (a *analyzer) curl(method, path string) string {
	return "curl" + a.Certificates + " -X " + method + " " +
		shellword.Quote(cmp.Or(a.LeaderURL(), "PD")+"/pd/api/v1/"+path)
}

// blockedList lists groups of blocked Regions, largest first.
type blockedList []placement.Hold

// withReason returns the groups blocked for any of the reasons.
func (l blockedList) withReason(reasons ...placement.Reason) blockedList {
	return lists.Where(l, func(h placement.Hold) bool {
		return slices.Contains(reasons, h.Reason)
	})
}

// onStores returns the groups on any of the stores.
func (l blockedList) onStores(stores ...cluster.StoreID) blockedList {
	return lists.Where(l, func(h placement.Hold) bool {
		return slices.Contains(stores, h.Store)
	})
}

// countRegions sums the groups blocked for any of the reasons, or all groups if no reason is given.
func (l blockedList) countRegions(reasons ...placement.Reason) (sum cluster.RegionCount) {
	for _, h := range l {
		if reasons == nil || slices.Contains(reasons, h.Reason) {
			sum = sum.Plus(h.Regions)
		}
	}

	return sum
}

// storeList is a list of stores that can be filtered and formatted for a message.
type storeList []*cluster.Store

func (l storeList) filter(keep func(*cluster.Store) bool) storeList {
	return lists.Where(l, keep)
}

func (l storeList) without(others storeList) storeList {
	return lists.Where(l, func(s *cluster.Store) bool {
		return !slices.Contains(others, s)
	})
}

func (l storeList) withEngine(engine cluster.Engine) storeList {
	return lists.Where(l, func(s *cluster.Store) bool {
		return s.Engine() == engine
	})
}

func (l storeList) ids() []cluster.StoreID {
	return cluster.StoreIDs(l)
}

// format inflects format and formats the stores with it. It returns "" for a nil list.
func (l storeList) format(format string) string {
	if l == nil {
		return ""
	}

	return fmt.Sprintf(inflect(len(l), format), l)
}

// String formats a single store with its address, and several stores by ID.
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
