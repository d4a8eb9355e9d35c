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

// systemd restarts the example unit after a reboot. Its ExecStartPre must fail after a cancellation.
func TestScaleInUnitDoesNotRestartCancelledStore(t *testing.T) {
	t.Parallel()

	unit, err := os.ReadFile("../../examples/runbooks/ebb-scale-in.service")
	if err != nil {
		t.Fatal(err)
	}

	home, url := t.TempDir(), newPDWithFiveStores(t).URLs()[0]
	guard := string(regexp.MustCompile(`ExecStartPre=/usr/local/bin/(.*)`).FindSubmatch(unit)[1])

	for _, step := range []struct {
		line  string
		fails bool
	}{
		{guard, false},
		{"ebb scale-in prod -N 4 --yes", false},
		{guard, false},
		{"ebb cancel-offline prod -N 4 --yes", false},
		{guard, true},
	} {
		line := strings.NewReplacer(" prod ", " -u "+url+" ", "${STORES}", "4,5").Replace(step.line)
		c := exec.CommandContext(t.Context(), "sh", "-c", line)
		c.Env = childEnviron(home)

		if out, err := c.CombinedOutput(); (err != nil) != step.fails {
			t.Fatalf("%s: got error %v, want failure: %t\n%s", line, err, step.fails, out)
		}
	}
}
