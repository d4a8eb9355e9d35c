package cmd

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/ui"
	"ebb/internal/ui/uitest"
	"ebb/pdclient/pdtest"
)

// timeLapse runs ebb with a clock that only its own sleeping moves. Before each sleep
// happens what act does; it tells of the clock since the start.
func timeLapse(
	t *testing.T, pd *pdtest.PD, home string, act func(passed time.Duration), args ...string,
) (stdout, stderr string, code ExitCode) {
	t.Helper()
	streams := ui.Test("")
	streams.Setenv("HOME", home)
	env := systemEnv(streams.Streams)
	watchJSON(t, env)
	env.Prompter = uitest.NewPrompter(t)
	start := time.Now()
	now := start
	env.Now = func() time.Time { return now }

	env.Sleep = func(ctx context.Context, d time.Duration) error {
		act(now.Sub(start))
		now = now.Add(d)
		return ctx.Err()
	}

	code = run(t.Context(), env, append(args, "-u", strings.Join(pd.URLs(), ",")))

	return streams.OutBuf.String(), streams.ErrBuf.String(), code
}

// slowly is a scale-in of store 4 to store 2 that uses what its store limit allows.
type slowly struct {
	*pdtest.PD
	last   time.Duration
	budget float64
	limits []float64 // of store 2, one after the other
}

func newSlowly(t *testing.T, p pdtest.Profile) *slowly {
	pd := pdtest.New(t, p)
	pd.AddStores(1, 2, 3, 4)
	pd.AddRegions(1000, 1, 3, 4)

	return &slowly{PD: pd}
}

func (s *slowly) pass(now time.Duration) {
	s.Advance(now - s.last)

	limit := s.EffectiveLimit(2).AddPeer
	if s.budget += limit * (now - s.last).Minutes(); s.budget >= 1 {
		s.MoveRegions(4, int(s.budget))
		s.budget -= float64(int(s.budget))
	}

	if s.last = now; len(s.limits) == 0 || s.limits[len(s.limits)-1] != limit {
		s.limits = append(s.limits, limit)
	}
}

func (s *slowly) answersIn(id cluster.StoreID, latency time.Duration) {
	s.EditStore(id, func(s *cluster.Store) { s.WriteLatency = &latency })
}

var scaleInTuned = []string{"scale-in", "-N", "4", "--wait", "--tune", "--interval", "10s", "--yes"}

// The limits rise while the stores answer as usual, and are PD's own as soon as one does
// not, and at the end.
func TestSpeedFollowsTheStores(t *testing.T) {
	t.Parallel()
	s := newSlowly(t, pdtest.V8_5)
	var fast, slow float64

	_, stderr, code := timeLapse(t, s.PD, t.TempDir(), func(passed time.Duration) {
		s.pass(passed)

		switch passed {
		case 5 * time.Minute:
			fast = s.EffectiveLimit(2).AddPeer
			s.answersIn(1, 9*time.Millisecond)
		case 5*time.Minute + 20*time.Second:
			slow = s.EffectiveLimit(2).AddPeer
			s.answersIn(1, time.Millisecond)
		case 10 * time.Minute:
			s.MoveRegions(4, 1000)
			s.EndScaleIns()
		}
	}, scaleInTuned...)
	if code != ExitDone || fast < 30 || slow != 15 || slices.Max(s.limits) > 125 || slices.Min(s.limits) < 15 {
		t.Errorf("exit code %d, limits %v, after 5 minutes %v, then %v\n%s", code, s.limits, fast, slow, stderr)
	}

	for _, want := range []string{
		"1.4 times PD's own speed: no store answers",
		"PD's own speed: store 1 answers in 9ms, usually in 2ms",
		"was slower because of the scale-in",
	} {
		if !strings.Contains(stderr, want) {
			t.Errorf("it does not say %q:\n%s", want, stderr)
		}
	}

	if s.Advance(5 * time.Second); s.EffectiveLimit(2) != s.Limit(2) || s.Limit(2).AddPeer != 15 {
		t.Errorf("at the end the limits are %+v, and %+v in the configuration", s.EffectiveLimit(2), s.Limit(2))
	}
}

// With no latency, or limits that do not expire, PD's own speed stays, and ebb says why.
func TestSpeedStays(t *testing.T) {
	t.Parallel()

	for profile, why := range map[pdtest.Profile]string{
		pdtest.V6_1: "PD has no latency of store", pdtest.V26_3: "PD keeps a raised store limit",
	} {
		s := newSlowly(t, profile)
		stdout, stderr, code := timeLapse(t, s.PD, t.TempDir(), func(passed time.Duration) {
			s.pass(passed)

			if passed == 10*time.Minute {
				s.MoveRegions(4, 1000)
				s.EndScaleIns()
			}
		}, scaleInTuned...)
		if code != ExitDone || !slices.Equal(s.limits, []float64{15}) || s.Made("POST /store/2/limit") > 0 {
			t.Errorf("%s: exit code %d, limits %v\n%s", profile, code, s.limits, stderr)
		}

		if !strings.Contains(stdout, why) || !strings.Contains(stderr, why) {
			t.Errorf("%s: it does not say %q:\n%s%s", profile, why, stdout, stderr)
		}
	}
}

// A failure to set the speed does not end the wait. Without ebb, as after a kill, PD's own
// speed is back within minutes.
func TestSpeedFails(t *testing.T) {
	t.Parallel()
	s := newSlowly(t, pdtest.V8_5)
	refused := pdtest.Fault{On: "POST /store/2/limit", Status: http.StatusInternalServerError, Times: 3}
	s.Inject(refused)

	_, stderr, code := timeLapse(t, s.PD, t.TempDir(), func(passed time.Duration) {
		s.pass(passed)

		switch limit := s.EffectiveLimit(2).AddPeer; passed {
		case 8 * time.Minute:
			if limit < 30 {
				t.Errorf("after 8 minutes the limit is %v", limit)
			}

			refused.Times = 1000
			s.Inject(refused)
		case 11*time.Minute + 10*time.Second:
			if limit != 15 {
				t.Errorf("after a kill the limit is %v", limit)
			}

			s.MoveRegions(4, 1000)
			s.EndScaleIns()
		}
	}, scaleInTuned...)
	if code != ExitDone || !strings.Contains(stderr, "could not set the speed, trying again") {
		t.Errorf("exit code %d\n%s", code, stderr)
	}
}

// A colleague restores the speed, or sets it already.
func TestSpeedOfOthers(t *testing.T) {
	t.Parallel()
	s := newSlowly(t, pdtest.V8_5)
	var before int

	_, stderr, code := timeLapse(t, s.PD, t.TempDir(), func(passed time.Duration) {
		s.pass(passed)

		switch passed {
		case 5 * time.Minute:
			_, second, code := timeLapse(t, s.PD, t.TempDir(), func(time.Duration) {}, "tune", "apply", "--max",
				"--timeout", "2m", "--yes")
			if code != ExitInProgress || !strings.Contains(second, "sets the speed already") {
				t.Errorf("a second one: exit code %d\n%s", code, second)
			}

			if _, second, code := timeLapse(t, s.PD, t.TempDir(), nil, "tune", "restore", "--yes"); code != ExitDone ||
				!strings.Contains(second, "has set the speed") {
				t.Errorf("tune restore: exit code %d\n%s", code, second)
			}

			before = s.Made("POST /store/2/limit")
		case 20 * time.Minute:
			s.MoveRegions(4, 1000)
			s.EndScaleIns()
		}
	}, scaleInTuned...)
	if code != ExitDone || !strings.Contains(stderr, "it was restored by another command") ||
		s.Made("POST /store/2/limit") != before {
		t.Errorf("exit code %d, %d changes after the restore\n%s", code, s.Made("POST /store/2/limit")-before, stderr)
	}
}

func TestSpeedWithoutLimit(t *testing.T) {
	t.Parallel()
	s := newSlowly(t, pdtest.V8_5)

	_, stderr, code := timeLapse(t, s.PD, t.TempDir(), func(passed time.Duration) {
		if s.Advance(passed - s.last); passed == time.Minute {
			if got := s.EffectiveLimit(2).AddPeer; got != cluster.LimitUnlimited {
				t.Errorf("the limit is %v", got)
			}

			s.MoveRegions(4, 1000)
			s.EndScaleIns()
		}

		s.last = passed
	}, "scale-in", "-N", "4", "--wait", "--tune=max", "--interval", "10s", "--yes")
	if code != ExitDone {
		t.Errorf("exit code %d\n%s", code, stderr)
	}
}
