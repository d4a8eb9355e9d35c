package change

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
)

type lostError struct{ error }

func (lostError) OutcomeUnknown() bool { return true }

var (
	errLost error = lostError{errors.New("reply lost")}
	errFull       = errors.New("no space left on device")
)

// fakeAuditLog records the steps that have started.
type fakeRecord struct {
	mu    sync.Mutex
	begun []string
	begin error
}

func (r *fakeRecord) Begin(step *Step) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.begun = append(r.begun, step.Text)

	return r.begin
}

func TestOneStep(t *testing.T) {
	for _, tt := range []struct {
		name   string
		record *fakeRecord
		err    error // returned by the step
		done   bool
		want   StepResult
		errs   []error
	}{
		{"done", new(fakeRecord), nil, true, Done, nil},
		{"not known", new(fakeRecord), errLost, true, Unknown, []error{errLost}},
		{"better left alone", new(fakeRecord), &SkipError{Why: "noted"}, true, Skipped, nil},
		{"nothing without a record", &fakeRecord{begin: errFull}, nil, false, Failed, []error{errFull}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			done := false

			p := &Plan{Steps: []Step{{Text: "set it Up", Do: func(ctx context.Context) (string, error) {
				cancel() // a started step gets a grace period
				done = ctx.Err() == nil
				return "noted", tt.err
			}}}}

			outcomes, err := p.Run(ctx, tt.record.Begin, nil)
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
		fails map[string]error // by step; the key "guard STEP" fails the step's Guard
		want  string
		err   error
	}{
		{"all is well", nil, "a1 done, a2 done, b1 done, b2 done, last done, always done", nil},
		{
			"one group fails",
			map[string]error{"a1": errLost},
			"a1 unknown, a2 left, b1 done, b2 done, last left, always done",
			errLost,
		},
		{
			"a step is skipped",
			map[string]error{"a1": &SkipError{Why: "why"}},
			"a1 skipped, a2 done, b1 done, b2 done, last done, always done",
			nil,
		},
		{
			"the last look says no",
			map[string]error{"guard a1": errFull},
			"a1 failed, a2 left, b1 done, b2 done, last left, always done",
			errFull,
		},
		{
			"nothing can be done any more",
			map[string]error{"a1": &StopError{errFull}},
			"a1 failed, a2 left, b1 left, b2 left, last left, always left",
			errFull,
		},
		{
			"half a step was made",
			map[string]error{"a1": &StopError{&HalfError{errFull}}},
			"a1 failed, a2 left, b1 left, b2 left, last left, always left",
			errFull,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := Plan{Verb: "test", SideBySide: 1}
			for _, name := range []string{"a1", "a2", "b1", "b2", "last", "always"} {
				s := Step{Text: name, Always: name == "always"}
				if len(name) == 2 {
					s.Group = name[:1]
				}

				s.Guard = func(context.Context) error { return tt.fails["guard "+name] }
				s.Do = func(context.Context) (string, error) { return "", tt.fails[name] }
				p.Add(s)
			}

			record := new(fakeRecord)
			outcomes, err := p.Run(t.Context(), record.Begin, nil)

			got := ""
			for i := range outcomes {
				got += fmt.Sprintf(", %s %s", outcomes[i].Step.Text, outcomes[i].Result)
			}

			if got[2:] != tt.want || !errors.Is(err, tt.err) {
				t.Errorf("%s, %v\nwant %s, %v", got[2:], err, tt.want, tt.err)
			}

			_, partial := errors.AsType[*PartialError](err)
			_, half := errors.AsType[*HalfError](tt.fails["a1"])
			if changed := half || slices.ContainsFunc(outcomes, func(o Outcome) bool { return o.Result == Done }); partial != (changed &&
				err != nil) {
				t.Errorf("error %T", err)
			}

			if tt.fails["guard a1"] != nil && slices.Contains(record.begun, "a1") {
				t.Error("a step that was not made is in the record")
			}
		})
	}
}

// No step runs if the cluster has changed since the plan was made.
func TestRunAfterAChange(t *testing.T) {
	p := Plan{Steps: []Step{{Do: func(context.Context) (string, error) { t.Error("a step was made"); return "", nil }}}}
	p.Unmoved = func(context.Context) error { return errFull }
	if outcomes, err := p.Run(t.Context(), new(fakeRecord).Begin, nil); !errors.Is(err, errFull) ||
		len(outcomes) > 0 {
		t.Errorf("%v, %v", outcomes, err)
	}
}

// Groups run concurrently, up to the limit.
func TestRunSideBySide(t *testing.T) {
	p := Plan{SideBySide: 2}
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

	if _, err := p.Run(t.Context(), new(fakeRecord).Begin, nil); err != nil {
		t.Error(err)
	}
}
