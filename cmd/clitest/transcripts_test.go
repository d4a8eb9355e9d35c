package clitest

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/testing/golden"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

// transcriptScenarios are named after their golden files.
var transcriptScenarios = map[string]func(*transcript){
	"removal": func(s *transcript) {
		s.startStore()
		s.run("scale-in prod -N 4 --prune")
	},
	"dead-host": func(s *transcript) {
		s.pd.Silence(4, time.Hour)
		s.pd.MoveLeaders(4)
		s.host.loginErr = sshexec.ErrUnreachable
		s.run("scale-in prod -N 4 --prune --cleanup=never")
		s.run("display prod -R tikv")
	},
	"refusal": func(s *transcript) {
		s.run("scale-in prod -N 3,4")
	},
	"interrupt": func(s *transcript) {
		s.startStore()
		s.interrupt("scale-in prod -N 4 --prune", 30*time.Second)
	},
	"stuck": func(s *transcript) {
		s.onSleep = func() { s.pd.SetConfig("replica-schedule-limit", 0) }
		s.isStuck = true
		s.run("scale-in prod -N 4 --wait --timeout 90s")
	},
	"orphans": func(s *transcript) {
		s.pd.MoveLeaders(4)
		s.pd.DropStore(4)
		s.pd.SetConfig("halt-scheduling", true)
		s.pd.Edit(func(state *pdtest.State) { state.Obey = true })
		s.run("orphans apply prod")
		s.editTopology(finishNode, "")
		s.run("orphans apply prod")
	},
	"rebuild": func(s *transcript) {
		damageStore(s.removal)
		s.run("force-remove prod -N 4 --rebuild")
	},
	"resume": func(s *transcript) {
		s.startStore()
		s.interrupt("scale-in prod -N 4 --prune", 10*time.Second)
		s.output.Reset()
		s.run("pause prod")
		s.run("resume prod")
	},
}

// TestTranscripts compares all that stays on the screen after a change with a golden file. It is not parallel, because
// TIUP_HOME belongs to the process.
func TestTranscripts(t *testing.T) {
	sizes := map[string]screenSize{"80x24": {columns: 80, rows: 24}, "120x40": {columns: 120, rows: 40}, "pipe": {}}
	if testing.Short() && !golden.Update() {
		delete(sizes, "120x40")
	}

	for scenario, play := range transcriptScenarios {
		for name, size := range sizes {
			t.Run(scenario+"-"+name, func(t *testing.T) {
				s := newTranscript(t, size)
				play(s)
				golden.Check(t, "transcripts/"+scenario+"-"+name+".txt", []byte(s.String()))
			})
		}
	}
}

// screenSize is the size of a terminal. The zero value stands for a pipe that has both stdout and stderr.
type screenSize struct{ columns, rows int }

// A transcript records the commands of an operator who approves each plan, on the tiup cluster "prod".
type transcript struct {
	*removal
	size   screenSize
	output ui.Buffer
	// isStuck keeps the Regions on store 4.
	isStuck bool
}

const transcriptRegions = 40

// shownHome replaces the home directory, which has the same length, so that lines wrap alike on all machines.
const shownHome = "/home/alice"

func newTranscript(t *testing.T, size screenSize) *transcript {
	home := ("/tmp/" + rand.Text())[:len(shownHome)]
	if err := os.Mkdir(home, 0o700); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { os.RemoveAll(home) })
	t.Setenv("TIUP_HOME", home+"/.tiup")

	s := &transcript{removal: newRemoval(t, home), size: size}
	s.topology = home + "/.tiup/storage/cluster/clusters/prod/meta.yaml"

	if err := os.MkdirAll(filepath.Dir(s.topology), 0o700); err != nil {
		t.Fatal(err)
	}

	const header = "user: tidb\ntidb_version: v8.5.0\ntopology:\n"

	// The items of a list need no further indentation.
	s.writeTopology(header + regexp.MustCompile(`(?m)^ *\w`).ReplaceAllString(finishTopology, "  $0"))
	s.pd.AddRegions(transcriptRegions, 1, 2, 3, 4)

	// PD has run for a while, and reports its time in whole seconds.
	s.pd.StopClock()
	s.start = s.pd.Now().UTC().Truncate(time.Second).Add(10 * time.Minute)
	s.pd.Advance(s.start.Sub(s.pd.Now()))

	return s
}

func (s *transcript) startStore() { s.host.shell("systemctl start " + finishUnit) }

// run records a command that ends by itself.
func (s *transcript) run(line string) { s.interrupt(line, time.Hour) }

// interrupt records a command, and presses Ctrl-C if it still runs after a time.
func (s *transcript) interrupt(line string, after time.Duration) {
	isTerminal := s.size != screenSize{}
	if !isTerminal && !strings.HasPrefix(line, "display") {
		line += " --yes"
	}

	if !isTerminal && strings.HasPrefix(line, "force-remove") {
		line += fmt.Sprint(" --cluster-id ", s.store.ClusterID)
	}

	streams := ui.NewTestStreams("")
	streams.SetTTY(isTerminal, isTerminal, isTerminal)
	streams.SetSize(s.size.columns, s.size.rows)
	streams.Setenv("LANG", "C.UTF-8")
	streams.Merge(&s.output)

	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()

	env := s.newEnv(streams)
	env.Actor, env.PID = "alice@control", 4242
	env.Prompter = approvingPrompter{screen: streams.Err}
	env.Every = func(context.Context, time.Duration, func(context.Context)) func() { return func() {} }

	deadline := env.Now().Add(after)
	env.Sleep = func(ctx context.Context, d time.Duration) error {
		if s.advance(d); env.Now().After(deadline) {
			cancel()
		}

		return ctx.Err()
	}

	fmt.Fprintf(&s.output, "$ ebb %s\n", line)
	code := cmd.Run(ctx, env, strings.Fields(line))
	fmt.Fprintf(&s.output, "[exit code %d]\n", code)
}

// advance advances the time, in which an Offline store 4 loses 30 Regions per minute.
func (s *transcript) advance(d time.Duration) {
	const perRegion = 2 * time.Second

	elapsed := time.Duration(s.elapsed.Add(int64(d)))
	s.pd.Advance(d)

	if s.onSleep != nil {
		s.onSleep()
	}

	if store, _ := s.pd.Store(4); store.State == cluster.Offline && !s.isStuck {
		s.pd.MoveRegions(4, int(elapsed/perRegion-(elapsed-d)/perRegion))
		s.pd.EndScaleIns()
	}
}

var (
	timeOrDate = regexp.MustCompile(`\b\d\d:\d\d(:\d\d)?\b|\d{4}-\d\d-\d\d|\d{8}T\d{6}`)
	weekday    = regexp.MustCompile(`\b(Tue|Wed|Thu|Fri|Sat|Sun)\b`)
	jobID      = regexp.MustCompile(`\d{8}-\d{6}-\w{4}`)
	digit      = regexp.MustCompile(`\d`)
)

// String returns the screen, with tags for the colors, and with zeros for times.
func (s *transcript) String() string {
	text := strings.ReplaceAll(finalScreen(s.output.String()), s.home, shownHome)
	text = weekday.ReplaceAllString(text, "Mon")
	text = jobID.ReplaceAllString(text, "00000000-000000-abcd")
	text = timeOrDate.ReplaceAllStringFunc(text, func(at string) string { return digit.ReplaceAllString(at, "0") })

	return strings.NewReplacer("\x1b[0m", "</>", "\x1b[1m", "<bold>", "\x1b[2m", "<faint>",
		"\x1b[31m", "<red>", "\x1b[32m", "<green>", "\x1b[33m", "<yellow>", "\x1b[36m", "<cyan>").Replace(text)
}

// screenToken matches a cursor movement, an erasure or one character.
var screenToken = regexp.MustCompile(`(?s)\x1b\[(1A|K|J)|.`)

// finalScreen returns what a terminal with scrollback shows after the output. Color codes stay in the text.
func finalScreen(output string) string {
	lines := []string{""}
	row, column := 0, 0

	for _, token := range screenToken.FindAllString(output, -1) {
		switch line := lines[row]; token {
		case "\r":
			column = 0
		case "\n":
			if row, column = row+1, 0; row == len(lines) {
				lines = append(lines, "")
			}
		case "\x1b[1A":
			row--
		case "\x1b[K":
			lines[row] = line[:column]
		case "\x1b[J":
			lines = append(lines[:row], line[:column])
		default:
			end := column + len(token)
			lines[row], column = line[:column]+token+line[min(end, len(line)):], end
		}
	}

	return strings.Join(lines, "\n")
}

// approvingPrompter prints each prompt with the response that approves it.
type approvingPrompter struct {
	ui.Prompter
	screen *ui.Output
}

func (p approvingPrompter) Confirm(_ context.Context, question string) (bool, error) {
	p.screen.Printf("%s (y/N) y\n", question)
	return true, nil
}

func (p approvingPrompter) TypedConfirm(_ context.Context, what, expected string) (bool, error) {
	p.screen.Printf("Type %q to %s: %s\n", expected, what, expected)
	return true, nil
}
