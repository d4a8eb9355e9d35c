package cmd

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"ebb/internal/cli/ui"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// Three stores have not reached PD's leader. They count as lost only if they do not respond either.
func TestMissingHeartbeatsAloneProveNoLoss(t *testing.T) {
	t.Parallel()

	status := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer status.Close()

	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3, 4, 5)
	pd.AddRegions(20, 1, 2, 3, 4, 5)

	silence := func(statusAddress string) {
		for id := cluster.StoreID(1); id <= 5; id++ {
			pd.EditStore(id, func(s *cluster.Store) { s.StatusAddress = statusAddress })

			if id <= 3 {
				pd.Silence(id, 45*time.Second)
			}
		}
	}

	ebb := func(args ...string) (code int, output string) {
		streams := ui.NewTestStreams("")
		streams.Setenv("HOME", t.TempDir())
		env := systemEnv(streams.Streams)
		env.FirstAnswerAfter = time.Nanosecond

		if args[1] != "--from" {
			args = append(args, "-u", pd.URLs()[0])
		}

		code = int(run(t.Context(), env, args))

		return code, strings.Join(strings.Fields(streams.OutBuf.String()+streams.ErrBuf.String()), " ")
	}

	const doubt = "PD receives no heartbeats from stores 1, 2 and 3, which are running"

	bundle := filepath.Join(t.TempDir(), "bundle.json")
	alarm := regexp.MustCompile(`lost the majority|no leader|unavailable|ebb force-remove|unsafe|start (store|one)`)

	silence(status.Listener.Addr().String())

	for _, tt := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"diagnose", "--bundle", bundle}, int(ExitInconclusive), "Cannot tell: " + doubt},
		{[]string{"diagnose", "--from", bundle}, int(ExitInconclusive), doubt},
		{[]string{"display", "--wide"}, 0, doubt},
		{[]string{"check", "--lost", "-N", "5"}, int(ExitInconclusive), "may be serving"},
	} {
		code, output := ebb(tt.args...)
		if code != tt.code || !strings.Contains(output, tt.want) || alarm.MatchString(output) {
			t.Errorf("ebb %v: exit %d, want %d with %q and without %q:\n%s",
				tt.args, code, tt.code, tt.want, alarm.FindString(output), output)
		}
	}

	silence("127.0.0.1:1")

	if code, output := ebb("diagnose", "--rules"); code != int(ExitRefused) || !strings.Contains(output, "lost the majority") {
		t.Errorf("exit %d; a real loss is not named:\n%s", code, output)
	}
}
