package clitest

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/host"
	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// An outageRun is a run of ebb diagnose in which parts of the cluster respond only after some output.
type outageRun struct {
	t       *testing.T
	env     *cmd.Env
	streams *ui.TestStreams
}

func newOutageRun(t *testing.T) *outageRun {
	streams := ui.NewTestStreams("")
	streams.Setenv("HOME", t.TempDir())
	env := cmd.NewEnv(streams.Streams)
	env.FirstAnswerAfter = time.Nanosecond

	return &outageRun{t, env, streams}
}

// awaitNote blocks until stderr contains text. The timeout only keeps a failing test from hanging.
func (r *outageRun) awaitNote(text string) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 20*time.Second)
	defer cancel()

	for !strings.Contains(r.streams.ErrBuf.String(), text) {
		if pdclient.Sleep(ctx, 5*time.Millisecond) != nil {
			r.t.Errorf("ebb waited without printing %q:\n%s", text, r.streams.ErrBuf)
			return
		}
	}
}

// lateHosts are hosts with a stopped unit. Each responds only after its note in after was printed.
type lateHosts struct {
	run   *outageRun
	after map[string]string
}

func (h lateHosts) Host(_ context.Context, address string, _ bool) (host.Runner, error) {
	h.run.awaitNote(h.after[address])
	return &unitStateHosts{unit: "ActiveState=inactive"}, nil
}

func (lateHosts) Close() {}

func TestDiagnoseAnswersBeforeSlowHosts(t *testing.T) {
	t.Parallel()

	for _, format := range []string{"text", "json"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			pd := leavingCluster(t, pdtest.V8_5)
			pd.Silence(2, 5*time.Minute)
			pd.Silence(3, 5*time.Minute)

			r := newOutageRun(t)
			r.env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer {
				return lateHosts{r, map[string]string{
					"10.0.1.2:22": "early result: ",
					"10.0.1.3:22": "tikv-20160.service on 10.0.1.2 was stopped",
				}}
			}

			code := cmd.Run(t.Context(), r.env, []string{"diagnose", "-u", pd.URLs()[0], "-t", diagnoseTopology(t), "-o", format})
			stdout, stderr := r.streams.OutBuf.String(), r.streams.ErrBuf.String()

			if code != cmd.ExitRefused || !strings.Contains(stdout, "on 10.0.1.2, 10.0.1.3: systemctl start") {
				t.Errorf("exit %d; the report lacks the advice for both hosts:\n%s", code, stdout)
			}

			notes, _, _ := strings.Cut(stderr, `"type":"error"`) // the final error repeats the advice
			if strings.Contains(notes, "systemctl") || strings.Contains(notes, "force-remove") {
				t.Errorf("advice before all hosts responded:\n%s", stderr)
			}

			if format == "json" && !json.Valid([]byte(stdout)) {
				t.Errorf("stdout is not one document:\n%s", stdout)
			}
		})
	}
}

func TestDiagnoseAnswersBeforeFrozenStore(t *testing.T) {
	t.Parallel()
	r := newOutageRun(t)

	status := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		r.awaitNote("store 2 (10.0.1.2:20160) is overloaded, or its disk may hang")
		_, _ = w.Write([]byte("raft_engine_write_duration_seconds_count 7\n"))
	}))
	defer status.Close()

	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3, 4)
	pd.AddRegions(8, 1, 2, 3, 4)
	pd.EditStore(2, func(s *cluster.Store) {
		s.StatusAddress, s.SlowScore, s.WriteLatency = status.Listener.Addr().String(), 100, new(260*time.Millisecond)
	})

	cmd.Run(t.Context(), r.env, []string{"diagnose", "-u", pd.URLs()[0]})

	if stdout := r.streams.OutBuf.String(); !strings.Contains(stdout, "do    on 10.0.1.2: stop the store's process") {
		t.Errorf("the report does not confirm the early result:\n%s", stdout)
	}
}

// roundTripFunc adapts a function to http.RoundTripper.
type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// While one member hangs, the leader is slow to report the health of the members.
func TestDiagnoseAnswersBeforeHungPDMember(t *testing.T) {
	t.Parallel()
	pd := leavingCluster(t, pdtest.V8_5)
	pd.Silence(2, 5*time.Minute)

	r := newOutageRun(t)
	r.env.NewPD = func(config pdclient.Config) (*pdclient.Client, error) {
		config.Transport = roundTripFunc(func(req *http.Request) (*http.Response, error) {
			if req.URL.Host == "127.0.0.1:1" {
				<-req.Context().Done()
				return nil, req.Context().Err()
			}

			if strings.HasSuffix(req.URL.Path, "/health") {
				r.awaitNote("early result: ")
			}

			return pd.RoundTrip(req)
		})

		return pdclient.New(config)
	}

	cmd.Run(t.Context(), r.env, []string{"diagnose", "-u", "http://127.0.0.1:1," + pd.URLs()[0]})

	if stderr := r.streams.ErrBuf.String(); !strings.Contains(stderr, "store 2") {
		t.Errorf("the first answer does not name the silent store:\n%s", stderr)
	}
}
