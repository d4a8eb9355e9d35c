package change

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"ebb/internal/analysis/advice"
)

type lostError struct{ error }

func (lostError) OutcomeUnknown() bool { return true }

var (
	errLost error = lostError{errors.New("reply lost")}
	errFull       = errors.New("no space left on device")
)

// fakeAuditLog records the steps that have started.
type fakeAuditLog struct {
	mu      sync.Mutex
	started []string
	err     error
}

func (r *fakeAuditLog) Begin(step *Step) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.started = append(r.started, step.Text)

	return r.err
}

func TestRunStepResults(t *testing.T) {
	for _, tt := range []struct {
		name     string
		auditLog *fakeAuditLog
		err      error // returned by the step
		done     bool
		want     StepResult
		errs     []error
	}{
		{"done", new(fakeAuditLog), nil, true, Done, nil},
		{"outcome unknown", new(fakeAuditLog), errLost, true, Unknown, []error{errLost}},
		{"skipped", new(fakeAuditLog), &SkipError{Reason: advice.Text("noted")}, true, Skipped, nil},
		{"the audit log cannot be written", &fakeAuditLog{err: errFull}, nil, false, Failed, []error{errFull}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			done := false

			p := &Plan{Steps: []Step{{Text: "set it Up", Do: func(ctx context.Context) (string, error) {
				cancel() // a started step gets a grace period
				done = ctx.Err() == nil
				return "noted", tt.err
			}}}}

			outcomes, err := p.Run(ctx, tt.auditLog.Begin, nil)
			if o := outcomes[0]; o.Result != tt.want || done != tt.done || done && o.Note != "noted" {
				t.Errorf("done %v, outcome %+v, want %v", done, o, tt.want)
			}

			if len(tt.errs) == 0 && err != nil {
				t.Error(err)
			}

			for _, want := range tt.errs {
				if !errors.Is(err, want) {
					t.Errorf("error %v, want %v in it", err, want)
				}
			}
		})
	}
}

// The plan has two groups of two steps, a step that depends on both groups, and a step that always runs.
func TestRun(t *testing.T) {
	for _, tt := range []struct {
		name  string
		fails map[string]error // by step; the key "recheck STEP" fails the step's Recheck
		want  string
		err   error
	}{
		{"all steps succeed", nil, "a1 done, a2 done, b1 done, b2 done, last done, always done", nil},
		{
			"one group fails",
			map[string]error{"a1": errLost},
			"a1 unknown, a2 pending, b1 done, b2 done, last pending, always done",
			errLost,
		},
		{
			"a step is skipped",
			map[string]error{"a1": &SkipError{Reason: advice.Text("why")}},
			"a1 skipped, a2 done, b1 done, b2 done, last done, always done",
			nil,
		},
		{
			"the recheck fails",
			map[string]error{"recheck a1": errFull},
			"a1 failed, a2 pending, b1 done, b2 done, last pending, always done",
			errFull,
		},
		{
			"a StopError ends all groups",
			map[string]error{"a1": &StopError{errFull}},
			"a1 failed, a2 pending, b1 pending, b2 pending, last pending, always pending",
			errFull,
		},
		{
			"a step is partly applied",
			map[string]error{"a1": &StopError{&PartialStepError{errFull}}},
			"a1 failed, a2 pending, b1 pending, b2 pending, last pending, always pending",
			errFull,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := Plan{Command: "test", Concurrency: 1}
			for _, name := range []string{"a1", "a2", "b1", "b2", "last", "always"} {
				s := Step{Text: name, Always: name == "always"}
				if len(name) == 2 {
					s.Group = name[:1]
				}

				s.Recheck = func(context.Context) error { return tt.fails["recheck "+name] }
				s.Do = func(context.Context) (string, error) {
					if tt.fails["recheck "+name] != nil {
						t.Errorf("step %s ran although its Recheck failed", name)
					}

					return "", tt.fails[name]
				}
				p.Add(s)
			}

			auditLog := new(fakeAuditLog)
			outcomes, err := p.Run(t.Context(), auditLog.Begin, nil)

			got := ""
			for i := range outcomes {
				got += fmt.Sprintf(", %s %s", outcomes[i].Step.Text, outcomes[i].Result)
			}

			if got[2:] != tt.want || !errors.Is(err, tt.err) {
				t.Errorf("%s, %v\nwant %s, %v", got[2:], err, tt.want, tt.err)
			}

			_, partial := errors.AsType[*PartialError](err)
			_, half := errors.AsType[*PartialStepError](tt.fails["a1"])
			if changed := half || slices.ContainsFunc(outcomes, func(o Outcome) bool { return o.Result == Done }); partial != (changed &&
				err != nil) {
				t.Errorf("error %T", err)
			}
		})
	}
}

// No step runs if the cluster has changed since the plan was made.
func TestRunRejectsStalePlan(t *testing.T) {
	p := Plan{Steps: []Step{{Do: func(context.Context) (string, error) { t.Error("a step was made"); return "", nil }}}}
	p.Recheck = func(context.Context) (*Plan, error) { return nil, errFull }
	if outcomes, err := p.Run(t.Context(), new(fakeAuditLog).Begin, nil); !errors.Is(err, errFull) ||
		len(outcomes) > 0 {
		t.Errorf("%v, %v", outcomes, err)
	}
}

// Groups run concurrently, up to the limit.
func TestRunGroupsConcurrently(t *testing.T) {
	p := Plan{Concurrency: 2}
	both := make(chan bool)
	for i := range 4 {
		p.Add(Step{Group: fmt.Sprint(i), Do: func(context.Context) (string, error) {
			select { // one of a pair waits for the other
			case both <- true:
			case <-both:
			case <-t.Context().Done():
			}

			return "", nil
		}})
	}

	if _, err := p.Run(t.Context(), new(fakeAuditLog).Begin, nil); err != nil {
		t.Error(err)
	}
}
