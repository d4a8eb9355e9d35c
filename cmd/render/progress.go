package render

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"ebb/internal/cli/ui"
	"ebb/internal/migration/progress"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/internal/text/prose"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// A Mark classifies a line of progress on a terminal. The text of the line must be clear without it.
type Mark struct {
	symbol string
	// ascii replaces symbol if the terminal does not use UTF-8.
	ascii string
	style ui.Style
}

// The marks.
var (
	Neutral   = Mark{" ", " ", ""}
	Success   = Mark{"✓", "+", ui.Green}
	Attention = Mark{"!", "!", ui.Yellow}
	Failure   = Mark{"✗", "x", ui.Red}
)

const (
	// pipeInterval is the minimum time between two lines about the same work if the output cannot be redrawn.
	pipeInterval = 30 * time.Second
	// maxSimilarSteps is how many steps of a plan with the same kind and the same problem get a line without -v.
	maxSimilarSteps = 3
)

// Progress prints what a command does after its plan. It is not safe for concurrent use.
type Progress struct {
	out       *ui.Output
	now       func() time.Time
	isVerbose bool

	// runs has the plans whose steps are running. Teardowns run concurrently.
	runs       map[*change.Plan]*planRun
	migrations map[cluster.StoreID]*migration
}

// planRun has the outcomes of a plan that are printed together.
type planRun struct {
	finished   int
	reportedAt time.Time
	// onHost has the steps of the running teardown on each host.
	onHost map[string][]change.Outcome
	// updates are the completed removals from the topology, Prometheus and PD.
	updates []change.Outcome
	// problems counts the steps that have not completed.
	problems map[stepProblem]int
}

type stepProblem struct {
	kind   change.Kind
	result change.StepResult
}

// migration is the part of a store's migration that this command has seen.
type migration struct {
	since      time.Time
	regions    int
	reportedAt time.Time
}

// NewProgress returns a Progress that prints to o. With isVerbose, each step gets its own line.
func NewProgress(o *ui.Output, now func() time.Time, isVerbose bool) *Progress {
	return &Progress{
		out:        o,
		now:        now,
		isVerbose:  isVerbose,
		runs:       make(map[*change.Plan]*planRun),
		migrations: make(map[cluster.StoreID]*migration),
	}
}

// ProgressLine prints one line of progress. It starts with the mark on a terminal, and with the time in a pipe.
func ProgressLine(o *ui.Output, at time.Time, mark Mark, text prose.Source) {
	head := o.Paint(mark.style, mark.symbol) + " "

	switch {
	case !o.IsTerminal():
		head = at.Format(time.TimeOnly) + "  "
	case !o.HasUTF8():
		head = o.Paint(mark.style, mark.ascii) + " "
	}

	o.Hangf(head, "%v", startSentence(text))
}

// firstWord matches a text that starts with a word, and not with an address or a path.
var firstWord = regexp.MustCompile(`^([a-z]+)[,;:]? `)

// startSentence capitalizes a text, unless it starts with a name.
func startSentence(source prose.Source) prose.Text {
	text := source.Prose()

	word := firstWord.FindStringSubmatch(text.String())
	if word == nil || word[1] == "ebb" || word[1] == "tiup" {
		return text
	}

	return prose.Format("%s%v", capitalize(word[1]), text.Slice(len(word[1]), len(text.String())))
}

// Line prints a line of progress.
func (p *Progress) Line(mark Mark, text string) { p.Linef(mark, "%s", text) }

// Linef is Line for text with commands; see [prose.Format].
func (p *Progress) Linef(mark Mark, format string, args ...any) {
	ProgressLine(p.out, p.now(), mark, prose.Format(format, args...))
}

// Event is like Line for something that happens during a long wait. It also has its time on a terminal.
func (p *Progress) Event(mark Mark, text string) {
	if p.out.IsTerminal() {
		text += " (at " + p.now().Format(time.TimeOnly) + ")"
	}

	p.Line(mark, text)
}

// StartPlan precedes the steps of a plan.
func (p *Progress) StartPlan(plan *change.Plan) {
	p.runs[plan] = &planRun{
		reportedAt: p.now(),
		onHost:     make(map[string][]change.Outcome),
		problems:   make(map[stepProblem]int),
	}

	if plan.View.Activity != "" && !p.out.CanRedraw() {
		p.Line(Neutral, plan.View.Activity)
	}

	p.showActivity(plan)
}

// showActivity shows how many steps of a plan have finished.
func (p *Progress) showActivity(plan *change.Plan) {
	run := p.runs[plan]
	if run.finished >= len(plan.Steps) {
		return
	}

	activity := cmp.Or(plan.View.Activity, "applying the plan")

	text := fmt.Sprintf("%s (step %s of %s)", capitalize(activity), humanize.Count(run.finished+1), humanize.Count(len(plan.Steps)))

	if p.out.CanRedraw() {
		p.out.ShowStatus("  " + text)
	} else if p.now().Sub(run.reportedAt) >= pipeInterval {
		run.reportedAt = p.now()
		p.Line(Neutral, text)
	}
}

// Step prints the outcome of a step, or keeps it for a line about several steps.
func (p *Progress) Step(plan *change.Plan, o change.Outcome) {
	run := p.runs[plan]
	run.finished++

	defer p.showActivity(plan)

	if i := slices.Index(plan.StoreIDs(), o.Step.StoreID); i >= 0 && startsMigration(o) {
		p.migrations[o.Step.StoreID] = &migration{since: p.now(), regions: plan.Stores[i].Regions}
	}

	switch host := o.Step.Host; {
	case p.isVerbose:
		p.printStep(plan, o)

	case isTeardownStep(o.Step):
		run.onHost[host] = append(run.onHost[host], o)

		if o.Err != nil {
			p.printProblem(plan, o)
		}

	case o.Step.Kind == change.StepCleaned, o.Step.Kind == change.StepCleanLater: // the last step of a teardown
		p.printTeardown(run.onHost[host])
		delete(run.onHost, host)

		if o.Err != nil {
			p.printProblem(plan, o)
		}

	case o.Result == change.AlreadyDone:

	case o.Result != change.Done:
		p.printProblem(plan, o)

	case updatedSystem(plan, o) != "":
		run.updates = append(run.updates, o)

	case describeDone(plan, o) != "":
		p.printStep(plan, o)
	}
}

func startsMigration(o change.Outcome) bool {
	starts := o.Step.Kind == change.StepSetOffline || o.Step.Kind == change.StepForceDelete
	return starts && o.Result == change.Done
}

// FinishPlan follows the steps of a plan, also after a failure.
func (p *Progress) FinishPlan(plan *change.Plan) {
	run := p.runs[plan]
	delete(p.runs, plan)

	if len(run.problems) == 0 {
		p.printUpdates(plan, run.updates)
		return
	}

	for _, o := range run.updates { // after a problem, the reader needs to know which nodes have left
		p.printStep(plan, o)
	}

	omitted := 0
	for _, count := range run.problems {
		omitted += max(count-maxSimilarSteps, 0)
	}

	if omitted > 0 {
		p.Line(Attention, humanize.CountWithNoun(omitted, "more step")+" did not complete")
	}
}

func (p *Progress) printUpdates(plan *change.Plan, updates []change.Outcome) {
	var systems []string
	for _, o := range updates {
		systems = lists.AppendNew(systems, updatedSystem(plan, o))
	}

	if len(systems) > 0 {
		p.Line(Success, "updated "+humanize.JoinAnd(systems))
	}
}

// updatedSystem names what a completed step has removed a node from, or returns "" for any other step.
func updatedSystem(plan *change.Plan, o change.Outcome) string {
	switch {
	case o.Step.Kind == change.StepRemoveFromTopology && o.Note != "":
		return filepath.Base(plan.Topology)
	case isMonitoringStep(o.Step):
		return "Prometheus"
	case o.Step.Kind == change.StepRemoveTombstone:
		return "PD"
	}

	return ""
}

// printProblem prints a step that has not completed, unless several similar ones were printed.
func (p *Progress) printProblem(plan *change.Plan, o change.Outcome) {
	problems, key := p.runs[plan].problems, stepProblem{o.Step.Kind, o.Result}

	problems[key]++
	if problems[key] <= maxSimilarSteps {
		p.printStep(plan, o)
	}
}

func (p *Progress) printStep(plan *change.Plan, o change.Outcome) {
	note := ""
	if o.Note != "" && o.Step.Kind != change.StepRemoveFromTopology {
		note = " (" + o.Note + ")"
	}

	switch o.Result {
	case change.Done:
		p.Line(Success, cmp.Or(describeDone(plan, o), "done: "+o.Step.Text)+note)

	case change.AlreadyDone:
		p.Line(Neutral, "already done: "+o.Step.Text)
	case change.Skipped:
		p.Linef(Attention, "skipped: %v", o.SkipReason)
	case change.Failed:
		p.Line(Failure, "failed: "+o.Step.Text+note)
	case change.Unknown:
		p.Line(Failure, "outcome unknown: "+o.Step.Text+note)
	case change.Pending:
		p.Line(Neutral, "not started: "+o.Step.Text)
	}
}

// fixedReports describe the completed steps that have no parameters. A step with "" needs no line, because it is
// internal, or because another line or the result of the command reports it.
var fixedReports = map[change.Kind]string{
	change.StepStopPD:           "stopped PD on all hosts",
	change.StepStartEmptyPD:     "moved the old data aside, and started empty PDs on a temporary port",
	change.StepWriteBackup:      "wrote the backup into the new PDs",
	change.StepStopNewPD:        "stopped PD again on all hosts",
	change.StepStartPD:          "started PD on its usual port",
	change.StepResumeScheduling: "restored the scheduling limits",
	change.StepCompact:          "compacted etcd's history",
	change.StepClearAlarm:       "cleared the NOSPACE alarm",
	change.StepVerifyPD:         "verified that PD has a leader and can write",
	change.StepKeepNode:         "removed the offline mark from the topology",

	change.StepEndRestore:  "",
	change.StepFence:       "",
	change.StepRemovePeer:  "",
	change.StepSetSpeed:    "",
	change.StepSetThrottle: "",
}

// objectReports has the words that precede the object of a step in its report.
var objectReports = map[change.Kind]string{
	change.StepMoveRegion:         "asked PD to move",
	change.StepDisableUnit:        "stopped and disabled",
	change.StepTransferLeader:     "transferred the leadership away from",
	change.StepDefragment:         "defragmented",
	change.StepCancelInJob:        "removed",
	change.StepRemoveTombstone:    "removed",
	change.StepRemoveTargets:      "removed",
	change.StepRemoveStaleTargets: "removed",
}

// describeDone reports a completed step in the past tense. It returns "" for a step that is shown only with -v.
func describeDone(plan *change.Plan, o change.Outcome) string {
	s := &o.Step
	if text, isFixed := fixedReports[s.Kind]; isFixed {
		return text
	}

	if words, ok := objectReports[s.Kind]; ok {
		return words + " " + s.Object
	}

	store, file := storeOf(s), filepath.Base(plan.Topology)

	switch s.Kind {
	case change.StepSetOffline:
		return "set " + store + " Offline"
	case change.StepSetUp:
		return "set " + store + " Up"
	case change.StepEvictLeader:
		return "added " + store + " to the evict-leader scheduler"
	case change.StepStopEviction:
		return "removed " + store + " from the evict-leader scheduler"
	case change.StepMarkOffline:
		return "marked " + humanize.AbbreviateList(s.Nodes) + " as offline in " + file
	case change.StepUnmarkOffline:
		return "removed the offline mark of " + humanize.AbbreviateList(s.Nodes) + " from " + file
	case change.StepRestoreLimit:
		return "restored the limits of " + store
	case change.StepCancelWaiting:
		return "cancelled " + humanize.Plural(len(s.Regions), "operator") + " that waited for " + store
	case change.StepForceDelete:
		return "marked " + store + " as physically destroyed in PD"
	case change.StepMoveData:
		return "moved the store's files out of " + s.Path
	case change.StepStartUnit:
		return "started an empty store on " + hostOf(s)

	case change.StepRemoveFromTopology: // the note has the nodes that have left, which can be fewer than planned
		if o.Note == "" {
			return ""
		}

		return "removed " + o.Note + " from " + file
	}

	return "done: " + s.Text
}

// storeOf names the store of a step.
func storeOf(s *change.Step) string {
	if s.StoreID == 0 {
		return s.Node
	}

	return "store " + s.StoreID.String()
}

func isTeardownStep(s change.Step) bool {
	kinds := []change.Kind{change.StepStopUnit, change.StepVerifyStopped, change.StepRemoveUnitFile, change.StepDeleteDir, change.StepRename}
	return slices.Contains(kinds, s.Kind)
}

// printTeardown prints one line for the steps that remove a store from its host.
func (p *Progress) printTeardown(outcomes []change.Outcome) {
	if len(outcomes) == 0 {
		return
	}

	var done []change.Step

	remaining := 0

	for _, o := range outcomes {
		if o.Result == change.Done {
			done = append(done, o.Step)
		} else if o.Result != change.AlreadyDone {
			remaining++
		}
	}

	changes := describeTeardown(done)
	where := hostOf(&outcomes[0].Step) + " (" + storeOf(&outcomes[0].Step) + ")"

	switch {
	case remaining > 0:
		changes = append(changes, fmt.Sprintf("%d of %s remaining", remaining, humanize.Plural(len(outcomes), "step")))
		p.Line(Attention, "could not clean "+where+": "+strings.Join(changes, ", "))
	case len(changes) == 0:
		p.Line(Success, "found nothing to clean on "+where)
	default:
		p.Line(Success, "cleaned "+where+": "+strings.Join(changes, ", "))
	}
}

// describeTeardown returns a phrase for each kind of change that completed steps have made on a host.
func describeTeardown(done []change.Step) (changes []string) {
	r := summarizeRemoval(done)

	if r.renames {
		changes = append(changes, "renamed "+humanize.Plural(len(r.dirs), "directory"))
	} else if len(r.dirs) > 0 {
		changes = append(changes, "deleted "+humanize.FormatBytes(r.bytes))
	}

	removed := len(lists.Where(done, func(s change.Step) bool { return s.Kind == change.StepRemoveUnitFile }))
	if removed > 0 {
		changes = append(changes, "removed "+humanize.Plural(removed, "service"))
	}

	if stopped := len(r.units) - removed; stopped > 0 {
		changes = append(changes, "stopped "+humanize.Plural(stopped, "service"))
	}

	return changes
}

// Store prints an event of a leaving store. In a pipe, it also prints the remaining Regions at intervals.
func (p *Progress) Store(e progress.Event) {
	s := e.Store

	m := p.migrations[s.ID]
	if m == nil {
		m = &migration{since: e.At, regions: s.Regions}
		p.migrations[s.ID] = m
	}

	isDrained := s.Phase == progress.PhaseTombstone || s.Phase == progress.PhaseNotInPD

	switch {
	case isDrained && m.regions > 0:
		done := "migrated " + humanize.CountWithNoun(m.regions, "Region")
		if s.MayDropPeers {
			done = "removed " + humanize.CountWithNoun(m.regions, "peer")
		}

		p.Line(Success, fmt.Sprintf("%s from store %d in %s", done, s.ID, humanize.FormatDuration(e.At.Sub(m.since))))
	case isDrained:
		p.Line(Success, DescribeEvent(e))
	case e.Type == progress.EventMoving, e.Type == progress.EventResumed:
		p.Event(Neutral, DescribeEvent(e))
	case e.Text != "":
		p.Event(Attention, DescribeEvent(e))
	case !p.out.CanRedraw() && e.At.Sub(m.reportedAt) >= pipeInterval:
		m.reportedAt = e.At
		p.Line(Neutral, StoreLine(s))
	}
}

// DescribeEvent returns a sentence about a change in the state of a store.
func DescribeEvent(e progress.Event) string {
	return cluster.StoreName(e.Store.ID, e.Store.Address) + " " + e.Text
}
