package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
)

// Run rechecks the plan, and then applies its steps in order. It skips steps that are already done. It
// stops at the first step that fails, or between two steps if ctx ends. If anything was changed before
// that, the error is a [*PartialError].
//
// Adjacent steps with a Group form a stage, whose groups run concurrently. A failure stops its own group
// and the later stages, but not the other groups of the stage.
//
// admit is called immediately before each step and before its Recheck, possibly concurrently. If it returns an
// error, the step does not run and the run stops. notify, which may be nil, receives each outcome; its calls are
// serialized.
func (p *Plan) Run(ctx context.Context, admit func(*Step) error, notify func(Outcome)) ([]Outcome, error) {
	steps := p.Steps

	if p.Recheck != nil {
		fresh, err := p.Recheck(ctx)
		if err != nil {
			return nil, cmp.Or(ctx.Err(), err) // an interrupted read does not prove that the plan is stale
		}

		steps = cmp.Or(fresh, p).Steps
	}

	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	r := &runner{admit: admit, notify: notify, stop: stop, outcomes: make([]Outcome, 0, len(steps))}
	for rest := steps; len(rest) > 0; {
		n := 1
		for rest[0].Group != "" && n < len(rest) && rest[n].Group != "" {
			n++
		}

		r.runStage(ctx, rest[:n], p.Concurrency)
		rest = rest[n:]
	}

	err := errors.Join(r.failed...)
	if r.stopped { // report the cause once, not for each group
		err = context.Cause(ctx)
	}

	if err != nil && r.changed {
		err = &PartialError{Command: p.Command, Outcomes: r.outcomes, Err: err}
	}

	return r.outcomes, err
}

// runner holds the state of one call of [Plan.Run].
type runner struct {
	admit  func(*Step) error
	notify func(Outcome)
	stop   context.CancelCauseFunc

	mu       sync.Mutex
	outcomes []Outcome
	failed   []error
	changed  bool
	stopped  bool // a step was not tried because the context had ended
}

// runStage runs either one step without a group, or several groups concurrently.
func (r *runner) runStage(ctx context.Context, steps []Step, concurrency int) {
	groups := make(map[string][]*Step)
	var order []string
	for i := range steps {
		name := steps[i].Group
		if groups[name] == nil {
			order = append(order, name)
		}

		groups[name] = append(groups[name], &steps[i])
	}

	failed := len(r.failed) > 0 || r.stopped // in an earlier stage
	parallel.ForEach(concurrency, order, func(_ int, name string) { r.runGroup(ctx, groups[name], failed) })
}

func (r *runner) runGroup(ctx context.Context, steps []*Step, failed bool) {
	for _, s := range steps {
		o, stopped := Outcome{Step: *s, Result: Pending}, false

		if !failed || s.Always {
			stopped = ctx.Err() != nil
			if !stopped {
				o = r.runStep(ctx, s)
			}

			failed = failed || stopped || o.Err != nil
		}

		r.report(o, stopped)
	}
}

// runStep runs the Recheck of a step, and then the step.
func (r *runner) runStep(ctx context.Context, s *Step) Outcome {
	o := Outcome{Step: *s, Result: Done}
	if s.Done {
		o.Result = AlreadyDone
		return o
	}

	// The lock can be lost during a Recheck that takes minutes, so the step is admitted again after it.
	if s.Recheck != nil {
		if !r.canStart(ctx, s, &o) {
			return o
		}

		o.setResult("", s.Recheck(ctx))

		if ctx.Err() != nil {
			o.Result, o.Err = Pending, ctx.Err()
		}

		if o.Result != Done {
			return o
		}
	}

	if !r.canStart(ctx, s, &o) {
		return o
	}

	if !s.Waits {
		var end func()
		ctx, end = WithGracePeriod(ctx)
		defer end()
	}

	o.setResult(s.Do(ctx))

	return o
}

// canStart calls admit, and reports whether the step may run. If not, it sets the outcome.
func (r *runner) canStart(ctx context.Context, s *Step, o *Outcome) bool {
	err := r.admit(s)

	switch _, isSkipped := errors.AsType[*SkipError](err); {
	case err == nil:
	case isSkipped:
		o.setResult("", err)
	case ctx.Err() != nil:
		o.Result, o.Err = Pending, ctx.Err()
	default:
		o.Result, o.Err = Failed, &StopError{fmt.Errorf("%s: not started: %w", s.Text, err)}
	}

	return err == nil
}

// gracePeriod is how long a started change may continue after an interrupt. It is short because the user
// is waiting.
const gracePeriod = 700 * time.Millisecond

// WithGracePeriod returns a context that ends shortly after ctx does, so that a change in progress can complete
// after an interrupt. The caller must call end to release it.
func WithGracePeriod(ctx context.Context) (graceCtx context.Context, end func()) {
	graceCtx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		select {
		case <-time.After(gracePeriod):
			cancel(context.Cause(ctx))
		case <-graceCtx.Done():
		}
	})

	return graceCtx, func() { stop(); cancel(nil) }
}

func (o *Outcome) setResult(note string, err error) {
	o.Note = note
	_, o.partlyApplied = errors.AsType[*PartialStepError](err)

	skip, skipped := errors.AsType[*SkipError](err)
	switch {
	case err == nil:
	case skipped:
		o.Result, o.Note, o.SkipReason = Skipped, skip.Reason.String(), skip.Reason
	case cluster.IsOutcomeUnknown(err), o.partlyApplied && errors.Is(err, context.Canceled):
		o.Result, o.Err = Unknown, err
	default:
		o.Result, o.Err = Failed, err
	}
}

func (r *runner) report(o Outcome, stopped bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.outcomes = append(r.outcomes, o)
	r.changed = r.changed || o.partlyApplied || o.Result == Done || o.Result == Unknown
	r.stopped = r.stopped || stopped
	if o.Err != nil {
		r.failed = append(r.failed, o.Err)
	}

	if is, ok := errors.AsType[*StopError](o.Err); ok {
		r.stop(is)
	}

	if r.notify != nil {
		r.notify(o)
	}
}
