package clitest

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"ebb/cmd"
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
		env := cmd.NewEnv(streams.Streams)
		env.Dial = dialLoopback
		env.FirstAnswerAfter = time.Nanosecond

		if args[1] != "--from" {
			args = append(args, "-u", pd.URLs()[0])
		}

		code = int(cmd.Run(t.Context(), env, args))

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
		{[]string{"diagnose", "--bundle", bundle}, int(cmd.ExitInconclusive), "Cannot tell: " + doubt},
		{[]string{"diagnose", "--from", bundle}, int(cmd.ExitInconclusive), doubt},
		{[]string{"display", "--wide"}, 0, doubt},
		{[]string{"check", "--lost", "-N", "5"}, int(cmd.ExitInconclusive), "may be serving"},
	} {
		code, output := ebb(tt.args...)
		if code != tt.code || !strings.Contains(output, tt.want) || alarm.MatchString(output) {
			t.Errorf("ebb %v: exit %d, want %d with %q and without %q:\n%s",
				tt.args, code, tt.code, tt.want, alarm.FindString(output), output)
		}
	}

	pd.AddStores(6)
	pd.EditStore(1, func(s *cluster.Store) { s.StatusAddress = "127.0.0.1:1" })

	if code, output := ebb("scale-in", "-N", "1", "--dry-run"); code != 0 {
		t.Errorf("exit %d; stores of unknown health refuse the scale-in of a dead one:\n%s", code, output)
	}

	silence("127.0.0.1:1")

	if code, output := ebb("diagnose", "--rules"); code != int(cmd.ExitRefused) || !strings.Contains(output, "lost the majority") {
		t.Errorf("exit %d; a real loss is not named:\n%s", code, output)
	}
}

// A store that restarts has an old heartbeat and an open status port, like one that cannot reach PD.
func TestRestartIsNoNetworkProblem(t *testing.T) {
	t.Parallel()

	const network, started = "the network between PD and", "has restarted"

	register := func(pd *pdtest.PD) { pd.EditStore(1, func(s *cluster.Store) { s.StartTime = time.Now() }) }

	for _, tt := range []struct {
		name           string
		before, during func(*pdtest.PD) // relative to the probe of the status port
		want           string
	}{
		{name: "is partitioned", want: network},
		{name: "registers before the probe", before: register, want: started},
		{name: "registers during the probe", during: register, want: started},
		{name: "sends a heartbeat during the probe", during: func(pd *pdtest.PD) { pd.Revive(1) }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()

			pd := pdtest.New(t, pdtest.V8_5)
			pd.AddStores(1, 2, 3, 4)
			pd.AddRegions(20, 2, 3, 4)

			var once sync.Once

			status := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
				if tt.during != nil {
					once.Do(func() { tt.during(pd) })
				}
			}))
			defer status.Close()

			pd.EditStore(1, func(s *cluster.Store) { s.StatusAddress = status.Listener.Addr().String() })
			pd.Silence(1, 24*time.Second)

			if tt.before != nil {
				tt.before(pd)
			}

			streams := ui.NewTestStreams("")
			streams.Setenv("HOME", t.TempDir())

			code := cmd.Run(t.Context(), cmd.NewEnv(streams.Streams), []string{"diagnose", "-u", pd.URLs()[0]})
			output := strings.Join(strings.Fields(streams.OutBuf.String()+streams.ErrBuf.String()), " ")

			if isProblem := tt.want == network; (code == cmd.ExitRefused) != isProblem ||
				strings.Contains(output, network) != isProblem || !strings.Contains(output, tt.want) {
				t.Errorf("exit %d, want %q:\n%s", code, tt.want, output)
			}
		})
	}
}
