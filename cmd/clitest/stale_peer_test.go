package clitest

import (
	"strings"
	"testing"
	"time"

	"ebb/cmd"
)

// newStaleRemoval returns a removal in which the process of store 4 counts one Region more than PD. event happens
// once, after the time at.
func newStaleRemoval(t *testing.T, at time.Duration, event func(*removal)) *removal {
	r := newRemoval(t, t.TempDir())
	r.host.shell("systemctl start " + finishUnit)
	r.stalePeers.Store(1)

	r.onSleep = func() {
		if time.Duration(r.elapsed.Load()) >= at {
			r.onSleep = nil
			event(r)
		}
	}

	return r
}

func dropStalePeers(r *removal) { r.stalePeers.Store(0) }

func TestScaleInAwaitsStalePeer(t *testing.T) {
	t.Parallel()

	// skip saves the retries of a long wait.
	skip := func(d time.Duration, then func(*removal)) func(*removal) {
		return func(r *removal) {
			r.elapsed.Add(int64(d))
			r.pd.Advance(d)

			end := r.elapsed.Load() + int64(2*time.Minute)
			r.onSleep = func() {
				if r.elapsed.Load() >= end {
					then(r)
				}
			}
		}
	}
	stop := func(r *removal) { r.host.shell("systemctl stop " + finishUnit) }

	for _, tc := range []struct {
		name  string
		event func(*removal)
		want  cmd.ExitCode
	}{
		{"dropped after two hours", skip(2*time.Hour, dropStalePeers), cmd.ExitDone},
		{"never dropped", skip(150*time.Minute, func(*removal) {}), cmd.ExitPartial},
		{"process exits", stop, cmd.ExitPartial},
	} {
		r := newStaleRemoval(t, 3*time.Minute, tc.event) // the directory of the subtest would need quoting

		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()

			r.t = t
			code, output := r.ebb("scale-in -N 4 --prune --yes -t " + r.topology)

			isDone := tc.want == cmd.ExitDone
			if isKept := strings.Contains(readText(t, r.topology), finishHost); code != tc.want || isKept == isDone {
				t.Errorf("exit code %d, node kept: %t; want exit code %d", code, isKept, tc.want)
			}

			if isAlarming := strings.Contains(output, "warning") || strings.Contains(output, "the right PD"); isAlarming == isDone {
				t.Errorf("raised an alarm: %t, want %t", isAlarming, !isDone)
			}
		})
	}
}

func TestPruneNamesCommandThatAwaitsStalePeer(t *testing.T) {
	t.Parallel()

	r := newStaleRemoval(t, 6*time.Minute, dropStalePeers)
	r.pd.DeleteStore(4)
	_ = r.sleep(t.Context(), time.Minute) // the test has just started

	code, output := r.ebb("prune -N 4 --cleanup=never --yes -t " + r.topology)

	next := printedRemoval.FindStringSubmatch(output)
	if code != cmd.ExitInconclusive || next == nil || !strings.Contains(next[1], "--cleanup=never") {
		t.Fatalf("exit code %d, next command %q", code, next)
	}

	if code, _ := r.ebb(next[1] + " --dry-run"); code != cmd.ExitDone || r.stalePeers.Load() == 0 {
		t.Errorf("the dry run has exited with %d, or has waited", code)
	}

	if code, _ := r.ebb(next[1] + " --yes"); code != cmd.ExitDone || r.stalePeers.Load() != 0 {
		t.Errorf("the command has exited with %d, or has not waited", code)
	}
}

// Nothing has failed when the timeout expires between Tombstone and the teardown.
func TestTimeoutDuringWaitForStalePeer(t *testing.T) {
	t.Parallel()

	r := newStaleRemoval(t, 6*time.Minute, dropStalePeers)
	line := "scale-in -N 4 --prune --yes -t " + r.topology

	code, output := r.ebb(line + " --timeout 3m")
	if code != cmd.ExitInProgress || !strings.Contains(output, "the teardown continues only when you run the command again") {
		t.Errorf("exit code %d; want 7, and that the teardown needs the command", code)
	}

	if code, _ := r.ebb(line); code != cmd.ExitDone {
		t.Errorf("the second run has exited with %d", code)
	}
}
