package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ebb/cmd/render"
	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/loss"
	"ebb/internal/cli/ui"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/progress"
	"ebb/internal/migration/tune"
	"ebb/internal/operation/fence"
	"ebb/internal/operation/forceremove"
	"ebb/internal/operation/orphans"
	"ebb/internal/operation/throttle"
	"ebb/internal/pd/defrag"
	"ebb/internal/pd/recovery"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// reporter is the frontend of the reconciler. It prints events as JSON lines on stdout, or as a live
// frame and lines on stderr. Lines of text are not part of the result, so stdout has only the plan.
type reporter struct {
	env  *Env
	opts *changeOptions
	// hook is nil without --notify. clusterName identifies the cluster in its events.
	hook        *notifyHook
	clusterName string
	// outcomes is set when the command has ended.
	outcomes []reconcile.Outcome
	// pace is set when pause, resume or tune has succeeded, and a scale-in continues.
	pace *throttle.Pace
	// replicas and rebuilds are the state of the repair when the command has ended.
	replicas *loss.Replicas
	rebuilds []advice.RebuildStatus
	// shownWarnings has the summaries of the warnings of earlier plans.
	shownWarnings []string

	// mu serializes Report.
	mu sync.Mutex
	// frame is nil until there is progress to show, because a live frame would interfere with plans and
	// prompts.
	frame      *ui.Frame
	table      []string // the lines of the frame that stay on the screen after Ctrl-C
	progress   *render.Progress
	hasEmitted bool            // at least one JSON event was written
	watch      *progress.Watch // the stores that the command waited for
	limits     []limits.Status // the state of the store limits that was shown last
	writeErr   error           // the first error from writing an event
	// plannedClusterID is the cluster ID of the last plan. pd restore takes it from the backup, and not from PD.
	plannedClusterID atomic.Uint64
	// endChange has, for each running plan, the function that restores the default handling of SIGPIPE.
	endChange map[*change.Plan]func()
	// hasPlan is set once a plan was printed.
	hasPlan bool
	// hasSeenRepair is set once a plan or the progress has shown missing replicas.
	hasSeenRepair atomic.Bool
	// shownRepair has the sentences about the repair that were printed last, for the diagnosis shownReport.
	shownRepair []advice.Advice
	shownReport *diagnose.Report
}

func newReporter(env *Env, out *changeOptions) *reporter {
	return &reporter{
		env:       env,
		opts:      out,
		progress:  render.NewProgress(env.Streams.Err, env.Now, out.verbose),
		watch:     new(progress.Watch),
		endChange: make(map[*change.Plan]func()),
	}
}

// Report implements reconcile.Frontend.
func (r *reporter) Report(event reconcile.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()

	switch e := event.(type) {
	case reconcile.ChangeStarted:
		r.endChange[e.Plan] = r.env.Streams.IgnoreBrokenPipe()

		if !r.opts.isJSON() {
			r.progress.StartPlan(e.Plan)
		}
	case reconcile.ChangeFinished:
		if !r.opts.isJSON() {
			r.progress.FinishPlan(e.Plan)
		}

		r.endChange[e.Plan]()
		delete(r.endChange, e.Plan)
	case reconcile.StepFinished:
		r.reportStep(e.Plan, e.Outcome)
	case reconcile.Resuming:
		if !r.opts.isJSON() {
			r.separate()
			r.env.Streams.Err.Hang("", "Resuming job "+e.Job.ID+": "+e.Job.Command)
			render.JobApproval(r.env.Streams.Err, e.Job, e.Now)
		}
	case reconcile.NeedsAttention:
		event := render.Event{Type: eventNeedsAttention, Message: e.Text}
		r.show(event, func(*ui.Output) {}) // the text output has a warning or the final error
		r.notify(event, event.Message)
	case reconcile.ContactChanged:
		r.showContact(e.Err)
	case reconcile.Finished:
		r.closeFrame(e.Err)

		for i, s := range r.watch.Stores {
			if removal := e.Removals[s.ID]; removal.HasLeftTopology() {
				r.watch.Stores[i].Phase = progress.Phase(removal)
			}
		}
	case reconcile.Progress:
		r.showProgress(e)
	case reconcile.Stalled:
		r.showDiagnosis(e.Store, e.Report)
	case reconcile.SpeedChanged:
		r.showSpeed(e.Times, e.Why)
	}
}

func (r *reporter) showManualSteps(manual recovery.ManualSteps) {
	if !r.opts.isJSON() {
		printManualSteps(r.env.Streams.Out, manual)
	}
}

func (r *reporter) showDefragResult(result defrag.Result) {
	r.show(render.Event{Type: "defrag", Defrag: &result}, func(o *ui.Output) { render.DefragResult(o, result) })
}

// ShowFence implements [fence.Reporter].
func (r *reporter) ShowFence(report *fence.Outcome) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.show(render.Event{Type: "fence", Fence: report}, func(*ui.Output) { r.progress.Fence(report) })
}

// ShowHookOutput implements [fence.Reporter].
func (r *reporter) ShowHookOutput(program, output string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.env.noteUnlogged(program + " printed:\n" + output)
}

// ShowAlternatives implements [forceremove.Reporter].
func (r *reporter) ShowAlternatives(list []forceremove.Alternative) {
	if !r.opts.isJSON() { // in JSON they are part of the plan
		render.Alternatives(r.env.Streams.Out, list)
	}
}

// finish emits the summary event and returns the final error of the command, with a hint on how to resume.
// changed is set if the command changed the cluster.
func (r *reporter) finish(err error, changed bool) error {
	resumable, isResumable := errors.AsType[*reconcile.ResumableError](err)

	switch {
	case errors.Is(err, reconcile.ErrDryRun):
		r.env.Resultf("dry run: nothing was changed")

		err = nil
	case exitCodeOf(err) == ExitInterrupted && changed:
		err = failure.Partial.New("interrupted", "to resume: %v", r.env.sameCommand())
	case isResumable && !resumable.HasSummary:
		err = failure.WithHint(err, "%v", r.env.resumeHint(resumable.Resume))
	case isResumable:
		err = failure.AddHint(err, "to resume: %v", r.env.sameCommand())
	case exitCodeOf(err) == ExitPartial && r.env.chosenStores != "":
		err = failure.WithHint(err, "to resume: %v", r.env.sameCommand())
	}

	if err == nil {
		r.completeResults(changed)
	}

	if !errors.Is(err, errSilent) {
		r.separate()
	}

	hasOutcomes := len(r.outcomes) > 0 && exitCodeOf(err) != ExitUsage
	needsSummary := r.hasEmitted || err == nil || hasOutcomes || r.replicas != nil

	if r.opts.isJSON() && needsSummary {
		r.emit(r.newSummary(err, changed))
	}

	if err == nil && r.writeErr != nil {
		return fmt.Errorf("write output: %w", r.writeErr)
	}

	return err
}

// completeResults adds the pace to the results of a successful command, and ensures that there is a result.
func (r *reporter) completeResults(changed bool) {
	if r.pace != nil {
		for _, text := range r.pace.Describe() {
			r.env.Resultf("%s", text)
		}
	}

	if len(r.env.notifier.currentConclusion().Results) > 0 {
		return
	}

	if changed {
		r.env.Resultf("applied the plan")
	} else {
		r.env.Resultf("nothing was changed")
	}
}

func (r *reporter) newSummary(err error, changed bool) render.Event {
	code := exitCodeOf(err)
	summary := &render.Summary{Result: code.String(), ExitCode: int(code), Changed: changed, Stores: r.watch.Stores, Pace: r.pace}
	summary.Replicas, summary.Rebuilds = r.replicas, r.rebuilds
	summary.Conclusion = *r.env.notifier.currentConclusion()

	switch {
	case !r.opts.dryRun:
		summary.Outcomes = r.outcomes
	case code == ExitDone:
		summary.Result = "dry-run"
	default: // in a dry run, every store that may continue is unfinished
		summary.Outcomes = lists.Without(r.outcomes, func(o reconcile.Outcome) bool { return o.Result == reconcile.Unfinished })
	}

	return render.Event{Type: "summary", Summary: summary, Error: errorText(err)}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}

	return err.Error()
}

// separate ends the plan or the progress with an empty line, on a terminal.
func (r *reporter) separate() {
	hasOutput := r.hasPlan || len(r.watch.Stores) > 0
	if hasOutput && !r.opts.isJSON() {
		r.env.Streams.Err.Separate()
	}
}

func (r *reporter) emit(e render.Event) {
	e.SchemaVersion, e.Time = cluster.SchemaVersion, r.env.Now()
	e.Cluster.ID = cmp.Or(r.plannedClusterID.Load(), r.env.clusterID())
	r.hasEmitted = true

	if err := r.opts.print(context.Background(), r.env, e); err != nil && r.writeErr == nil {
		r.writeErr = err
	}
}

// show emits e with JSON output, and otherwise calls text on stderr.
func (r *reporter) show(e render.Event, text func(*ui.Output)) {
	if r.opts.isJSON() {
		r.emit(e)
		return
	}

	text(r.env.Streams.Err)
}

// showPlan prints a plan on stdout. If it fails, the caller must not apply the plan.
func (r *reporter) showPlan(document any, text func(*ui.Output)) error {
	if r.opts.isJSON() {
		r.emit(render.Event{Type: "plan", Plan: document})
		return r.writeErr
	}

	text(r.env.Streams.Out)
	r.hasPlan = true

	return r.env.Streams.Out.TakeWriteError()
}

// printWarnings repeats the new warnings of a plan on stderr, unless its reader has seen the plan. A warning does not
// stop a reversible step, a script may log only stderr, and --jq may drop the plan.
func (r *reporter) printWarnings(p *change.Plan) {
	isSeen := r.env.Streams.IsMerged() && r.opts.filter == ""

	for _, f := range p.Findings {
		if f.Result != finding.Warning || f.Accepted || r.isShownWarning(f) {
			continue
		}

		if r.shownWarnings = append(r.shownWarnings, f.Summary); !isSeen {
			r.env.printMessage(kindWarning, "%s", f.Summary)
		}
	}
}

func (r *reporter) isShownWarning(f finding.Finding) bool {
	return f.Result == finding.Warning && slices.Contains(r.shownWarnings, f.Summary)
}

// reportStep shows the outcome of a step.
func (r *reporter) reportStep(plan *change.Plan, o change.Outcome) {
	if o.Result == change.Done {
		r.env.notifier.concludeStep(&o.Step)
	}

	if plan.Command == orphans.OpApply && o.Result == change.Pending {
		return // there can be thousands, and the result counts them
	}

	r.show(render.Event{Type: "step", Step: &o, Error: errorText(o.Err)}, func(*ui.Output) { r.progress.Step(plan, o) })
}

// showProgress prints the events of one poll and updates the live frame.
func (r *reporter) showProgress(p reconcile.Progress) {
	screen, w := r.env.Streams.Err, p.Watch
	r.watch = w

	r.showRepair(w)

	if r.frame == nil && !r.opts.isJSON() && !w.Done() {
		if r.frame = r.env.Streams.NewFrame(); !r.frame.IsLive() {
			r.progress.Line(render.Neutral, render.Headline(w))
			r.progress.Line(render.Neutral, "waiting until "+humanize.PluralWithVerb(len(w.Leaving()), "store", "is", "are")+" Tombstone")
		}
	}

	r.showLimits(w)

	for _, e := range p.Events {
		event := render.Event{Type: e.Type, Store: e.Store}
		r.show(event, func(*ui.Output) { r.progress.Store(e) })

		if slices.Contains(notifiedEvents, e.Type) {
			r.notify(event, render.DescribeEvent(e))
		}
	}

	switch width := screen.Width() - 1; {
	case w.Done():
		r.closeFrame(nil)
	case r.frame != nil:
		r.table = append(render.Watch(w, width, screen.HasColor()), render.Queue(p.Queued, width)...)
		r.frame.Update(slices.Concat(r.frameMargin(), render.WatchHeadlines(w, width), r.table, render.InterruptNote(p.WithoutEbb, width))...)
	}
}

// showRepair reports the missing replicas and the rebuilds after a diagnosis that has changed them. A live frame has
// the current state instead.
func (r *reporter) showRepair(w *progress.Watch) {
	sentences := render.DescribeRepair(w)

	if w.Replicas.IsLacking() {
		r.hasSeenRepair.Store(true)
	}

	isNew := w.Report != r.shownReport && !slices.EqualFunc(sentences, r.shownRepair, advice.Advice.Equal)
	if r.shownReport = w.Report; !isNew || w.Done() {
		return
	}

	r.show(render.Event{Type: "repair", Replicas: w.Replicas, Rebuilds: w.Report.Rebuilds}, func(o *ui.Output) {
		for _, text := range sentences {
			if !o.CanRedraw() && !slices.ContainsFunc(r.shownRepair, text.Equal) {
				r.progress.Linef(render.Attention, "%v", text)
			}
		}
	})

	r.shownRepair = sentences
}

// ConcludeRepair implements [watch.Reporter].
func (r *reporter) ConcludeRepair(replicas *loss.Replicas, rebuilds []advice.RebuildStatus) {
	r.replicas, r.rebuilds = replicas, rebuilds
	r.env.notifier.concludeRepair(render.DescribeReplicas(replicas, rebuilds))
}

// recountTimeout bounds the last count of the replicas, for which the operator is waiting.
const recountTimeout = 3 * time.Second

// recountReplicas begins the conclusion of a command that has shown missing replicas with their current count. It
// adds nothing if PD does not respond in time.
func (r *reporter) recountReplicas(ctx context.Context, sess *session.Session) {
	if !r.hasSeenRepair.Load() {
		return
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recountTimeout)
	defer cancel()

	sess, err := sess.ForDisplay().ReadOnce(ctx)
	if err != nil {
		return
	}

	switch count := diagnose.CountReplicas(ctx, sess.PD, sess.Snap); {
	case count.IsLacking():
		r.ConcludeRepair(count, nil)

	case count.NoMajority != nil: // the evidence is complete
		r.replicas = count
		r.env.notifier.concludeRepair([]advice.Advice{advice.Text("no Region lacks a replica because of a failed store")})
	}
}

// showLimits reports a change in the state of ebb's store limits. A live frame has the current state instead.
func (r *reporter) showLimits(w *progress.Watch) {
	before := r.limits
	if r.limits = w.Limits; w.Done() || slices.EqualFunc(before, w.Limits, limits.Status.IsSameLimit) {
		return
	}

	r.show(render.Event{Type: "limits", Limits: w.Limits}, func(o *ui.Output) {
		for _, status := range render.WatchedLimits(w) {
			text := status.String()
			if _, isPrinted := r.env.printedOnce.Load(text); !o.CanRedraw() && !slices.ContainsFunc(before, status.IsSameLimit) && !isPrinted {
				r.progress.Event(render.Neutral, text)
			}
		}
	})
}

// showEvent emits e with JSON output, and otherwise prints text with the time.
func (r *reporter) showEvent(e render.Event, mark render.Mark, text string) {
	r.show(e, func(*ui.Output) { r.progress.Event(mark, text) })
}

// showSpeed reports a new speed, as a multiple of the configured speed, and the reason for the change.
func (r *reporter) showSpeed(times float64, why string) {
	e := render.Event{Type: "speed", Speed: &render.SpeedEvent{Factor: times, Reason: why}}
	r.showEvent(e, render.Neutral, tune.DescribeSpeed(times)+": "+why)
}

// showContact reports that PD has stopped responding or, if err is nil, that it responds again.
func (r *reporter) showContact(err error) {
	if err == nil {
		r.showEvent(render.Event{Type: "pd-reachable"}, render.Neutral, "PD is responding again")
		return
	}

	r.watch.DiscardEstimates() // the summary has the last progress

	if r.frame != nil {
		r.table = render.OutdatedWatch(r.watch, r.env.Streams.Err.Width()-1)
		r.frame.Update(r.table...)
	}

	text := "no response from PD; retrying: " + err.Error()
	r.showEvent(render.Event{Type: "pd-unreachable", Error: err.Error()}, render.Attention, text)
}

// frameMargin returns the empty line between the steps of a plan and the frame, if one is needed.
func (r *reporter) frameMargin() []string {
	if !r.hasPlan || r.env.Streams.IsSeparated() {
		return nil
	}

	return []string{""}
}

// closeFrame closes the live frame. The table stays on the screen if the scale-in continues. The headlines do not,
// because the speed and the limits can end with this process.
func (r *reporter) closeFrame(err error) {
	if r.frame == nil {
		return
	}

	if exitCodeOf(err) == ExitInProgress {
		r.frame.Update(append(r.frameMargin(), r.table...)...)
	} else {
		r.frame.Update()
	}

	r.frame.Close()
	r.frame = nil
}

// showDiagnosis prints the most likely causes of a stall.
func (r *reporter) showDiagnosis(stalled *progress.StoreWatch, report *diagnose.Report) {
	causes := render.NewCauses(report)

	r.show(render.Event{Type: "diagnosis", Store: stalled, Diagnosis: causes}, causes.Write)
}
