package clitest

import (
	"context"
	"net"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// A slow PD (three seconds per response, over ten for a Region list) is not reported as dead and does not
// block a scale-in. ebb waits and reports the latency.
func TestSlowPD(t *testing.T) {
	t.Parallel()

	// The first use of os/signal starts goroutines that never end, so it must happen outside of a bubble.
	_, stop := signal.NotifyContext(t.Context(), syscall.SIGUSR1)
	stop()

	for _, tt := range []struct {
		line   string
		code   cmd.ExitCode
		output []string
	}{
		{"pd health", 3, []string{`^PD works, but slowly: a write through pd-1 took \d+(\.\d)?s$`}},
		{"scale-in -N 4 --dry-run", cmd.ExitDone, []string{
			`^All checks passed`,
			`no response from PD for 2s; still waiting$`,
			`PD is slow: its response to /regions/store/4 took [12]\d(\.\d)?s$`,
		}},
	} {
		t.Run(tt.line, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				output, code := runWithSlowPD(t, tt.line)
				if code != tt.code {
					t.Errorf("got exit code %d, want %d:\n%s", code, tt.code, output)
				}

				for _, want := range tt.output {
					if !regexp.MustCompile("(?m)" + want).MatchString(output) {
						t.Errorf("no match for %q:\n%s", want, output)
					}
				}
			})
		})
	}
}

// runWithSlowPD must be called in a synctest bubble. It returns stdout followed by stderr.
func runWithSlowPD(t *testing.T, line string) (string, cmd.ExitCode) {
	const url = "http://127.0.0.1:2379"

	pd := pdtest.New(t, pdtest.V8_5, pdtest.InMemory(url))
	pd.AddStores(1, 2, 3, 4, 5)
	pd.AddRegions(30, 1, 2, 3, 4, 5)
	pd.Inject(pdtest.Fault{On: "GET /regions/store/*", Delay: 14 * time.Second, Times: -1})
	pd.Inject(pdtest.Fault{Delay: 3 * time.Second, Times: -1})

	streams := ui.NewTestStreams("")
	streams.Setenv("HOME", t.TempDir())

	env := cmd.NewEnv(streams.Streams)
	env.ReportsSlowPD = true
	env.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	env.NewPD = func(config pdclient.Config) (*pdclient.Client, error) {
		config.Transport = pd
		return pdclient.New(config)
	}

	code := cmd.Run(t.Context(), env, append(strings.Fields(line), "-u", url))
	time.Sleep(time.Hour) // lets the remaining goroutines of ebb end

	return streams.OutBuf.String() + streams.ErrBuf.String(), code
}
