package simulation

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing/synctest"
	"time"

	"ebb/internal/host"
	"ebb/internal/testing/advicetest"
	"ebb/sshexec"
)

// An inspection runs the read-only commands in a world that stands still, and tries what they recommend. It leaves no
// trace: it has a clock of its own, a copy of the local state, and no injection points.

// inspectionCommands are the commands of an inspection. The text of display has advice that its JSON lacks.
var inspectionCommands = []string{"display", "display -o json", "diagnose -o json", "watch --timeout 1ms -o json"}

// tally counts what the inspections and the checks of last lines have covered.
type tally struct {
	// states is the number of inspections, and endings that of the commands whose last lines were checked.
	states, endings int
	// recommendations counts by outcome and reason, and claims by the name of the claim.
	recommendations, claims map[string]int
}

func (t *tally) add(other tally) {
	t.states += other.states
	t.endings += other.endings

	for key, n := range other.recommendations {
		addCount(&t.recommendations, key, n)
	}

	for key, n := range other.claims {
		addCount(&t.claims, key, n)
	}
}

// addCount adds n to a count, and creates the map if it is nil.
func addCount(counts *map[string]int, key string, n int) {
	if *counts == nil {
		*counts = map[string]int{}
	}

	(*counts)[key] += n
}

func (t tally) String() string {
	text := fmt.Sprintf("%d states inspected, the last lines of %d commands checked", t.states, t.endings)

	for _, key := range slices.Sorted(maps.Keys(t.recommendations)) {
		text += fmt.Sprintf("\n%7d recommendations %s", t.recommendations[key], key)
	}

	for _, key := range slices.Sorted(maps.Keys(t.claims)) {
		text += fmt.Sprintf("\n%7d statements that %s", t.claims[key], key)
	}

	return text
}

// inspect runs an inspection, as each of the two operators in turn.
func (w *world) inspect() {
	synctest.Wait()

	byOther := false

	w.locked(func() {
		w.tally.states++
		byOther = w.tally.states%2 == 0
	})

	tried := map[string]bool{}

	for _, line := range inspectionCommands {
		p := &process{world: w, name: "inspection", line: step{args: line, byOther: byOther}}
		p.args = append(strings.Fields(line), "-t", w.topologyPath())

		started := time.Now()

		run, err := w.observeAs(p).Run(p.args...)
		if err != nil || !started.Equal(time.Now()) {
			w.t.Errorf("inspect with ebb %s: %v after %v", line, err, time.Since(started))
			return
		}

		p.exitCode, p.lastLines = int(run.ExitCode), run.Stdout+run.Stderr

		w.locked(func() {
			if *traceReads {
				w.logf("inspection $ ebb %s\n%sexit code %d", line, p.lastLines, p.exitCode)
			}

			if p.line.has("json") {
				w.oracle.checkStatus(p, run.Stdout)
			} else {
				w.oracle.checkClaims(p)
			}
		})
		w.tryAdvice(p, tried)
	}
}

// checkLastLines is called at the instant at which a process has ended.
func (w *world) checkLastLines(p *process) {
	isChecked := false

	w.locked(func() {
		if isChecked = !p.dead && p.lastOutput.Equal(time.Now()); isChecked {
			w.tally.endings++
			w.oracle.checkSummary(p)
			w.oracle.checkClaims(p)
		}
	})

	if isChecked {
		w.tryAdvice(p, map[string]bool{})
	}
}

// tryAdvice tries the commands in the last lines of a process. It skips those in tried, and adds the others.
func (w *world) tryAdvice(p *process, tried map[string]bool) {
	verifier := &advicetest.Verifier{
		Args: p.args, World: w.observeAs(p), Tried: tried, WasInterrupted: p.exitCode == 7 || p.exitCode == 130,
	}
	_, _ = io.WriteString(&verifier.Output, p.lastLines) // it writes to memory

	results := verifier.Verify()

	w.locked(func() {
		for _, result := range results {
			addCount(&w.tally.recommendations, strings.TrimSuffix(string(result.Outcome)+": "+result.Reason, ": "), 1)
			w.oracle.checkAdvice(p, result)
		}
	})
}

// observeAs returns the world as the operator of a process sees it, for commands that change nothing.
func (w *world) observeAs(p *process) *advicetest.World {
	o := observer{&process{world: w, name: "inspection", line: step{args: "inspection"}}}
	home := filepath.Join(w.dir, p.line.operator())

	var skew time.Duration

	w.locked(func() { skew = w.clockSkews[p.line.operator()] })

	return &advicetest.World{
		Home: home, StateHome: filepath.Join(home, ".local/state"), TempDir: w.dir, Actor: p.line.operator() + "@ops",
		Now: func() time.Time { return time.Now().Add(skew) },
		PD:  o, RejectsWrites: true, Dial: o.process.Dial, LogIn: o.logIn,
	}
}

// observer reaches PD and the hosts without injection points, and changes neither.
type observer struct{ process *process }

// RoundTrip sends a read request to the PD that is at the URL now.
func (o observer) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}

	r.Body = io.NopCloser(bytes.NewReader(body))
	w := o.process.world

	w.mu.Lock()
	defer w.mu.Unlock()

	switch pd, kind := w.pdAt(r.URL), w.parseRequestOnce(r, body).kind; {
	case pd == nil:
		return nil, syscall.ECONNREFUSED
	case !isRead(kind):
		return newResponse(http.StatusInternalServerError, `"an inspection changes nothing"`), nil
	default:
		return pd.RoundTrip(r)
	}
}

// logIn connects to the host at an address, unless it is down or hangs.
func (o observer) logIn(address string) (runner host.Runner, err error) {
	o.process.world.locked(func() {
		if m := o.process.world.machineAt(address); m != nil && !m.down && !m.hung {
			runner = observedHost{&connection{o.process, m}}
		}
	})

	if runner == nil {
		return nil, fmt.Errorf("%w: %s: no response", sshexec.ErrUnreachable, address)
	}

	return runner, nil
}

// observedHost is a connection for the scripts that change nothing.
type observedHost struct{ *connection }

var readOnlyScripts = []string{"true", "evidence", "facts", "find", "inspect-disk", "check-start", "read-pd-clock", "find-pd-data"}

// Run implements simulatedHost.
func (h observedHost) Run(_ context.Context, command sshexec.Cmd) (output string, err error) {
	name, w := scriptName(command), h.process.world

	w.locked(func() {
		if !slices.Contains(readOnlyScripts, name) {
			w.oracle.report(h.process, invariantApproval, "a dry run has run the script %s", name)
			return
		}

		output, err = h.execute(name, command)
	})

	return output, err
}
