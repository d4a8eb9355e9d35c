package clitest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/host/hosttest"
	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// decisions are the commands that decide about stores and replicas. Each succeeds if all of its evidence
// can be read.
var decisions = map[string][]string{
	"check":        {"check", "-N", "1"}, // with all preflight checks of scale-in
	"fence":        {"fence", "-N", "4", "--fence-hook", "/bin/true", "--yes"},
	"force-remove": {"force-remove", "-N", "4", "--dry-run", "--accept-risk", "unfenced"},
	"orphans":      {"orphans", "apply", "--dry-run"},
	"prune":        {"prune", "-N", "5", "--cleanup=later", "--dry-run"},
}

// requiredRequests maps every request of the decisions to the commands that require its response. The other
// commands continue, because they have a second source or the response only affects estimates.
var requiredRequests = map[string]string{
	"GET /members": "fence check force-remove orphans prune",
	"GET /stores":  "fence check force-remove orphans prune",
	"GET /health":  "fence check force-remove prune",
	"GET /version": "check force-remove orphans",
	"GET /status":  "",
	"GET /config":  "", // the dashboard

	"GET /config/replicate":                             "check orphans",
	"GET /config/rules":                                 "check orphans",
	"GET /config/rule_groups":                           "check orphans",
	"GET /config/schedule":                              "check orphans",
	"GET /config/region-label/rules":                    "", // has not blocked a scale-in since 7.1
	"GET /scheduler-config/evict-leader-scheduler/list": "check",
	"GET /checker/*":                                    "check orphans",
	"GET /stores/limit":                                 "",
	"GET /operators":                                    "check orphans",
	"GET /operators/records":                            "check",
	"GET /admin/unsafe/remove-failed-stores/show":       "check force-remove orphans",

	"GET /regions/store/*":         "check force-remove orphans prune",
	"GET /regions/key":             "check force-remove orphans prune", // the last one is counted by hand
	"GET /regions/range-holes":     "check force-remove orphans prune",
	"GET /regions/count":           "",
	"GET /regions/check/miss-peer": "", // for the count of the replicas, which is a note
	"GET /stats/region":            "orphans prune",
	"POST /v3/kv/range":            "fence prune force-remove", // which hosts are clean, and which stores were cancelled
}

// responseFaults are faults that make a response useless or stale.
var responseFaults = map[string]pdtest.Fault{
	"503":            {Status: 503, Body: "service unavailable"},
	"empty object":   {Status: 200, Body: `{}`},
	"empty list":     {Status: 200, Body: `[]`},
	"missing fields": {Status: 200, Body: `{"count":0,"stores":[],"regions":[]}`},
	staleCopy:        {Status: 200},
}

// staleCopy names a response that is ten minutes old. Only the store list reveals its age.
const staleCopy = "stale copy"

// answers reports whether a faulty response is still valid. PD returns these lists empty when they have no
// entries, and the Regions of a store have a second source.
func answers(on, name string) bool {
	if on == "POST /v3/kv/range" {
		return name != "503" // a record without entries
	}

	return name == "empty list" && (strings.HasPrefix(on, "GET /operators") || on == "GET /regions/range-holes") ||
		name == "missing fields" && strings.HasPrefix(on, "GET /regions/") ||
		name == staleCopy && on != "GET /stores"
}

// A check whose evidence cannot be read never passes.
func TestDecisionsWithoutEvidence(t *testing.T) {
	t.Parallel()

	slots := make(chan struct{}, 24) // ebb waits for some seconds of real time if PD is unreachable
	for verb, args := range decisions {
		t.Run(verb, func(t *testing.T) {
			t.Parallel()

			code, said, pd := decide(t, args, nil)
			if code != cmd.ExitDone {
				t.Fatalf("with all evidence: %v\n%s", code, said)
			}

			asked := make(map[string]bool)
			for _, c := range pd.Calls() {
				on := regexp.MustCompile(`^(GET /checker|GET /regions/store)/.*`).ReplaceAllString(c.Method+" "+c.Path,
					"$1/*")

				if _, known := requiredRequests[on]; !known && !strings.HasPrefix(on, "GET /region/id/") &&
					!strings.HasPrefix(on, "GET /pd/api/v2/") && !strings.HasPrefix(on, "POST /v3/") {
					t.Errorf("%s is not in the table", on)
				}

				asked[on] = true
			}

			var wg sync.WaitGroup
			for on, needed := range requiredRequests {
				for name, fault := range responseFaults {
					needs := slices.Contains(strings.Fields(needed), verb)
					if !asked[on] || answers(on, name) || !needs && name != "503" {
						continue
					}

					wg.Go(func() {
						slots <- struct{}{}
						defer func() { <-slots }()

						fault.On, fault.Times = on, -1
						code, said, _ := decide(t, args, &fault)
						if proceeds := code == cmd.ExitDone; proceeds == needs {
							t.Errorf("%s of %s: exit %d\n%s", name, on, code, said)
						}
					})
				}
			}

			wg.Wait()
		})
	}
}

// decide runs a command in a cluster in which store 4 is dead, store 5 has left, and a Region has a peer
// on store 97, which PD does not know.
func decide(t *testing.T, args []string, fault *pdtest.Fault) (cmd.ExitCode, string, *pdtest.PD) {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3, 4, 5, 6)
	pd.AddRegions(12, 1, 2, 3, 6)

	if fault != nil && fault.Body == "" {
		fault.Body = answerOf(t, pd, fault.On)
	}

	pd.EditRegion(1003, func(r *cluster.Region) { r.Peers[2].StoreID = 4 })

	if args[0] == "orphans" {
		pd.SetConfig("schedule.halt-scheduling", true) // or PD would repair it
		pd.EditRegion(1004, func(r *cluster.Region) { r.Peers[2].StoreID = 97 })
	}

	pd.EditStore(5, func(s *cluster.Store) { s.State = cluster.Tombstone })
	pd.Advance(10 * time.Minute) // PD has long started

	if args[0] != "check" { // a healthy store may not leave while another has failed
		pd.Silence(4, time.Hour)
	}

	if fault != nil {
		pd.Inject(*fault)
	}

	streams, home := ui.NewTestStreams(""), t.TempDir()
	streams.Setenv("HOME", home)

	path := filepath.Join(home, "topology.yaml")
	if err := os.WriteFile(path, []byte(forceTopology), 0o600); err != nil {
		t.Fatal(err)
	}

	env := cmd.NewEnv(streams.Streams)
	env.Sleep = func(ctx context.Context, _ time.Duration) error { return ctx.Err() }
	env.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer { return hosttest.Unreachable{} }

	if args[0] == "fence" { // a hook is called only for unreachable machines
		var slept atomic.Int64 // the controller of the store limits reads the clock in the background

		start := time.Now()
		env.Now = func() time.Time { return start.Add(time.Duration(slept.Load())) }
		env.Sleep = func(ctx context.Context, d time.Duration) error { slept.Add(int64(d)); pd.Advance(d); return ctx.Err() }

		env.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
			if isLiveAddress(address) {
				return nil, syscall.ECONNREFUSED
			}

			return nil, syscall.EHOSTUNREACH
		}
	}

	env.NewPD = func(c pdclient.Config) (*pdclient.Client, error) {
		c.Sleep = func(context.Context, time.Duration) error { return errors.New("no second attempt") }
		return pdclient.New(c)
	}

	args = append([]string{args[0], "-t", path, "-u", pd.URLs()[0]}, args[1:]...)
	if args[0] == "orphans" {
		args = append([]string{"orphans", "apply", "-u", pd.URLs()[0]}, "--dry-run")
	}

	code := cmd.Run(t.Context(), env, args)

	return code, fmt.Sprintf("%.600s\n%.300s", streams.OutBuf.String(), streams.ErrBuf.String()), pd
}

func answerOf(t *testing.T, pd *pdtest.PD, on string) string {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
		pd.URLs()[0]+"/pd/api/v1"+strings.TrimPrefix(on, "GET ")+"?state=0&state=1&state=2", nil)
	if err != nil {
		t.Fatal(err)
	}

	req.Header.Set("X-Caller-ID", "ebb")

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}

	return string(body)
}
