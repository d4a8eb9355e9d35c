package clitest

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/sshexec"
)

// newInterruptedPrune returns a removal whose prune has lost the connection just after it has dealt with the data directory.
func newInterruptedPrune(t *testing.T, flags string) *removal {
	r := newRemoval(t, t.TempDir())
	r.pd.DeleteStore(4)
	_ = r.sleep(t.Context(), time.Minute)

	r.host.beforeRun = func(ctx context.Context, c sshexec.Cmd) error {
		if c.ReadOnly || !strings.HasSuffix(c.Activity, " "+finishData) {
			return nil
		}

		r.host.beforeRun = nil
		_, err := r.host.enter(ctx, c.Argv)

		return errors.Join(err, errors.New("connection lost"))
	}

	if code, _ := r.ebb("prune -N 4 --yes -t " + r.topology + flags); code != cmd.ExitPartial {
		t.Fatalf("the interrupted prune has exited with %d", code)
	}

	return r
}

func TestKeepingFilesAfterDeletionNamesWhatIsGone(t *testing.T) {
	t.Parallel()

	for name, flag := range map[string]string{"move": "--keep-data", "leave": "--cleanup=never"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			r := newInterruptedPrune(t, "")

			code, output := r.ebb("prune -N 4 --yes -t " + r.topology + " " + flag)
			if want := "already deleted " + finishData + "."; code != cmd.ExitDone || !strings.Contains(output, want) {
				t.Errorf("exit code %d; want 0, and %q", code, want)
			}
		})
	}
}

func TestRepeatedKeepDataListsEarlierMoves(t *testing.T) {
	t.Parallel()

	r := newInterruptedPrune(t, " --keep-data")
	_, listed := r.ebb("prune -N 4 --keep-data --yes -r --jq .summary.conclusion.renamed[]?.paths[] -t " + r.topology)

	for _, dir := range []string{finishData, finishDeploy} {
		if kept := strings.TrimSpace(r.host.shell(`ls -d "$1".ebb-*`, dir)); !strings.Contains(listed, kept+"\n") {
			t.Errorf("the result does not list %s", kept)
		}
	}
}

func TestSummaryKnowsEarlierDeletion(t *testing.T) {
	t.Parallel()

	r := newInterruptedPrune(t, "")
	r.host.loginErr = sshexec.ErrUnreachable

	code, output := r.ebb("scale-in -N 4 --prune --timeout 2m --yes -t " + r.topology)
	if code != cmd.ExitPartial || !strings.Contains(output, "partly pruned") {
		t.Errorf("exit code %d; want 8, and a store that is partly pruned", code)
	}
}
