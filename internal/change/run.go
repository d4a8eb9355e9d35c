package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ebb/internal/parallel"
)

// Run makes the steps of a plan in their order, but for those that are done already, once
// Unmoved finds nothing against it. It stops at the first step that fails, and between two
// when the context ends: with that error when nothing was changed, else with a
// *PartialError. begin is called before the Guard of a step and before the step itself, concurrently
// for several groups; after an error the step is not made. notify is told of every outcome, one at a time; it
// may be nil.
//
// Steps with a Group that stand together are made side by side, SideBySide groups at once. A
// failure in one group ends that group only, and what comes after the groups.
func (p *Plan) Run(ctx context.Context, begin func(*Step) error, notify func(Outcome)) ([]Outcome, error) {
	if p.Unmoved != nil {
		if err := p.Unmoved(ctx); err != nil {
			return nil, cmp.Or(ctx.Err(), err) // what an interrupt has cut off says nothing of the cluster
		}
	}

	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	r := &run{begin: begin, beforeGuard: p.BeforeGuard, notify: notify, stop: stop, outcomes: make([]Outcome, 0, len(p.Steps))}
	for rest := p.Steps; len(rest) > 0; {
		n := 1
		for rest[0].Group != "" && n < len(rest) && rest[n].Group != "" {
			n++
		}

		r.stage(ctx, rest[:n], p.SideBySide)
		rest = rest[n:]
	}

	err := errors.Join(r.failed...)
	if r.stopped { // that ended all groups, and is one error
		err = context.Cause(ctx)
	}

	if err != nil && r.changed {
		err = &PartialError{Verb: p.Verb, Outcomes: r.outcomes, Err: err}
	}

	return r.outcomes, err
}

// run is the state of one Run.
type run struct {
	begin, beforeGuard func(*Step) error
	notify             func(Outcome)
	stop               context.CancelCauseFunc

	mu       sync.Mutex
	outcomes []Outcome
	failed   []error
	changed  bool
	stopped  bool // a step was left because the context had ended
}

// stage makes steps that stand together: one without a group, or several groups.
func (r *run) stage(ctx context.Context, steps []Step, sideBySide int) {
	groups := make(map[string][]*Step)
	var order []string
	for i := range steps {
		name := steps[i].Group
		if groups[name] == nil {
			order = append(order, name)
		}

		groups[name] = append(groups[name], &steps[i])
	}

	failed := len(r.failed) > 0 || r.stopped // in a stage before
	parallel.ForEach(sideBySide, order, func(_ int, name string) { r.group(ctx, groups[name], failed) })
}

func (r *run) group(ctx context.Context, steps []*Step, failed bool) {
	for _, s := range steps {
		o, stopped := Outcome{Step: *s, Result: NotTried}, false

		if !failed || s.Always {
			stopped = ctx.Err() != nil
			if !stopped {
				o = r.make(ctx, s)
			}

			failed = failed || stopped || o.Err != nil
		}

		r.report(o, stopped)
	}
}

// make makes a step that has begun in the record.
func (r *run) make(ctx context.Context, s *Step) Outcome {
	o := Outcome{Step: *s, Result: Done}
	if s.Done {
		o.Result = Already
		return o
	}

	// The guard can take minutes, in which the lock can be lost, so begin comes after it.
	if s.Guard != nil {
		if r.beforeGuard != nil && !mayStart(ctx, r.beforeGuard, s, &o) {
			return o
		}

		o.ended("", s.Guard(ctx))

		if ctx.Err() != nil {
			o.Result, o.Err = NotTried, ctx.Err()
		}

		if o.Result != Done {
			return o
		}
	}

	if !mayStart(ctx, r.begin, s, &o) {
		return o
	}

	if !s.Waits {
		var end func()
		ctx, end = SeeThrough(ctx)
		defer end()
	}

	o.ended(s.Do(ctx))

	return o
}

// mayStart calls begin, and reports whether the step may be made. If not, it sets the outcome.
func mayStart(ctx context.Context, begin func(*Step) error, s *Step, o *Outcome) bool {
	err := begin(s)

	switch {
	case err == nil:
	case ctx.Err() != nil:
		o.Result, o.Err = NotTried, ctx.Err()
	default:
		o.Result, o.Err = Failed, &StopError{fmt.Errorf("%s: not begun: %w", s.Text, err)}
	}

	return err == nil
}

// afterInterrupt is how long a change that has begun may go on after an interrupt. A person waits
// for the answer.
const afterInterrupt = 700 * time.Millisecond

// SeeThrough returns a context for a change that is better not cut off: it ends a moment after the
// other one.
func SeeThrough(ctx context.Context) (through context.Context, end func()) {
	through, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		select {
		case <-time.After(afterInterrupt):
			cancel(context.Cause(ctx))
		case <-through.Done():
		}
	})

	return through, func() { stop(); cancel(nil) }
}

func (o *Outcome) ended(note string, err error) {
	o.Note = note
	_, o.half = errors.AsType[*HalfError](err)

	skip, skipped := errors.AsType[*SkipError](err)
	switch {
	case err == nil:
	case skipped:
		o.Result, o.Note = Skipped, skip.Why
	case OutcomeUnknown(err), o.half && errors.Is(err, context.Canceled):
		o.Result, o.Err = Unknown, err
	default:
		o.Result, o.Err = Failed, err
	}
}

// OutcomeUnknown reports an error after which a change may have been made all the same, since
// only the answer was lost.
func OutcomeUnknown(err error) bool {
	lost, ok := errors.AsType[interface {
		error
		OutcomeUnknown() bool
	}](err)

	return ok && lost.OutcomeUnknown()
}

func (r *run) report(o Outcome, stopped bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.outcomes = append(r.outcomes, o)
	r.changed = r.changed || o.half || o.Result == Done || o.Result == Unknown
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
