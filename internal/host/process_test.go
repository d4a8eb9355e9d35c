package host_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/liveness"
	"ebb/internal/host"
	"ebb/internal/host/hosttest"
)

// The latest start was at 12:00:00, and systemd restarts the store every 20 seconds.
func TestReasonComesFromCurrentCrashLoop(t *testing.T) {
	const (
		exited  = "ActiveState=activating\nExecMainCode=1\nExecMainStatus=1\n"
		killed  = "ActiveState=activating\nExecMainCode=2\nExecMainStatus=9\n"
		running = "ActiveState=active\nMainPID=7\n"
		stopped = "ActiveState=inactive\nExecMainCode=2\nExecMainStatus=9\n"
	)

	line := func(at, level, message string) string {
		return fmt.Sprintf("log [2025/01/01 %s.000 +08:00] [%s] [lib.rs:1] [%q] [thread_id=1]\n", at, level, message)
	}
	starts := func(times ...string) (lines string) {
		for _, at := range times {
			lines += line(at, "INFO", "Welcome to TiKV")
		}

		return lines
	}
	stderr := func(at, text string) string { return "stderr-time 2025-01-01 " + at + "\nstderr " + text + "\n" }

	ready := starts("09:00:00") + line("09:00:05", "INFO", "TiKV is ready to serve")
	briefRun := func(at string) string { return starts(at+"0") + line(at+"2", "INFO", "TiKV is ready to serve") }
	loop := ready + starts("11:59:20", "11:59:40", "12:00:00")
	damage := line("11:59:21", "FATAL", "Corruption")

	for name, tt := range map[string]struct {
		unit, files string
		restarts    int
		// age is the time since the latest start.
		age time.Duration
		// want is a part of the summary, followed by the evidence.
		want string
	}{
		"the latest start has lost its line": {exited, loop + damage, 2, 0, "is damaged [log of an earlier attempt: Corruption]"},
		"a signal outranks that line":        {killed, loop + damage, 2, 0, "(3 attempts since 11:59 UTC): it was killed by SIGKILL"},
		"a signal outranks old stderr":       {killed, ready + stderr("11:59:40", "old"), 5, 0, "(5 restarts): it was killed by SIGKILL"},
		"someone has started it since":       {exited, loop + damage, 1, 0, "exits with status 1"},
		"the error is old":                   {exited, loop + line("11:50:00", "FATAL", "Corruption"), 40, 0, "exits with status 1"},
		"many starts have lost their lines":  {exited, starts("11:53:00", "11:55:00", "11:57:00") + line("11:53:01", "FATAL", "BindFail") + starts("11:59:00", "12:00:00"), 4, 0, "cannot listen"},
		"stderr after old damage":            {exited, ready + line("11:00:00", "FATAL", "Corruption") + stderr("12:00:00", "new"), 3, 0, `"new"`},
		"running in a loop with an error":    {running, loop + damage, 2, time.Second, "is damaged"},
		"running in a silent loop":           {running, loop, 2, time.Minute, "(3 attempts since 11:59 UTC): it keeps restarting"},
		"running in a slow loop":             {running, ready + starts("11:40:00", "11:50:00", "12:00:00"), 2, 9 * time.Minute, "it keeps restarting"},
		"a slow start after the fix":         {running, loop + line("11:59:41", "FATAL", "BindFail"), 2, 5 * time.Minute, "has been starting"},
		"each start is ready, and fails":     {running, ready + briefRun("11:59:2") + briefRun("11:59:4") + starts("12:00:00"), 40, 0, "keeps restarting"},
		"running before its first line":      {running, ready, 4, time.Second, "(4 restarts): it keeps restarting"},
		"running longer than it has failed":  {running, loop + damage, 2, 2 * time.Minute, "log, before that: Corruption"},
		"started by hand after a repair":     {running, loop + damage, 0, time.Second, "has been starting"},
		"slow start after older crashes":     {running, ready + starts("12:00:00"), 6, time.Second, "has been starting"},
		"restarted once":                     {running, ready + line("11:59:45", "FATAL", "x") + starts("12:00:00"), 1, 0, "has been starting"},
		"it has survived a line on stderr":   {running, starts("12:00:00") + stderr("12:00:01", "warning"), 0, time.Second, "has been starting"},
		"stopped after a curable error":      {stopped, loop + line("12:00:01", "FATAL", "BindFail"), 2, time.Hour, "was stopped"},
		"stopped with damaged data":          {stopped, loop + line("12:00:01", "FATAL", "Corruption"), 2, time.Hour, "is damaged"},
		"a truncated line of JSON": {
			exited, `log {"time":"2025/01/01 12:00:01.000 +08:00","level":"FATAL","caller":"lib.rs:1","message":"a \"b\"","backtrace":"0: ti` + "\n",
			0, 0, `[log: a "b"]`,
		},
	} {
		now := time.Date(2025, 1, 1, 12, 0, 0, 0, time.UTC).Add(tt.age)
		out := fmt.Sprintf("now %s\nmount /\nunit %s\nLoadState=loaded\nNRestarts=%d\n%s", now.Format(time.DateTime), hosttest.TiKVUnit, tt.restarts, tt.unit) +
			"ExecMainStartTimestamp=Wed 2025-01-01 12:00:00 CST\nStateChangeTimestamp=Wed 2025-01-01 12:00:00 CST\n" + tt.files + "end\n"

		d := hosttest.DeployedIn()

		facts, err := d.Inspect(t.Context(), fixedOutput(out), host.InspectFailure)
		if err != nil {
			t.Fatal(err)
		}

		if got := explain(d.Process(facts, now)); !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %s, want %s", name, got, tt.want)
		}
	}
}

func explain(p liveness.Process) string {
	f := p.Explain("it", advice.AnyCluster)
	return fmt.Sprint(f.Summary, " ", f.Evidence)
}
