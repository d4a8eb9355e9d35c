package clitest

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"ebb/pdclient/pdtest"
)

func newPDWithFiveStores(t *testing.T) *pdtest.PD {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.StopClock()
	pd.AddStores(1, 2, 3, 4, 5)
	pd.AddRegions(20, 1, 2, 3, 4, 5)

	return pd
}

// The queue is shown by the command that runs the job, and by a watch on another machine.
func TestQueueOnATerminal(t *testing.T) {
	t.Parallel()

	url := newPDWithFiveStores(t).URLs()[0]

	for _, args := range [][]string{{"scale-in", "-N", "4,5", "--one-by-one", "--yes"}, {"watch"}} {
		m := startOnSizedTerminal(t, 80, 24, t.TempDir(), []string{"NO_COLOR=1"}, append(args, "-u", url, "--interval", "100ms")...)
		m.answerPrompts("[..........]", "", "Queued: store 5 (", "")
	}
}

// systemd restarts the example unit after a reboot. After a cancellation, ebb must exit with a code that
// prevents further restarts.
func TestScaleInUnitDoesNotRestartCancelledStore(t *testing.T) {
	t.Parallel()

	unit, err := os.ReadFile("../../examples/runbooks/ebb-scale-in.service")
	if err != nil {
		t.Fatal(err)
	}

	home, url := t.TempDir(), newPDWithFiveStores(t).URLs()[0]
	start := string(regexp.MustCompile(`ExecStart=/usr/local/bin/(.*)`).FindSubmatch(unit)[1])

	// This cluster has no hosts to prune.
	replacer := strings.NewReplacer(" prod ", " -u "+url+" ", "${STORES}", "4", " --prune", "", "/usr/local/bin/ebb-chat", "true")

	for _, step := range []struct {
		line string
		code int
	}{
		{"ebb scale-in prod -N 4 --yes", 0},
		{"ebb cancel-offline prod -N 4 --yes", 0},
		{start + " --timeout 10s", 11},
	} {
		c := exec.CommandContext(t.Context(), "sh", "-c", replacer.Replace(step.line))
		c.Env = childEnviron(home)

		if out, err := c.CombinedOutput(); c.ProcessState.ExitCode() != step.code {
			t.Fatalf("%s: got error %v, want exit code %d\n%s", step.line, err, step.code, out)
		}
	}

	if !regexp.MustCompile(`RestartPreventExitStatus=.*\b11\b`).Match(unit) {
		t.Error("exit code 11 restarts the unit")
	}
}
