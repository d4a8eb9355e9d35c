package cmd

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/metadata"
	"ebb/internal/ui"
	"ebb/pdclient/pdtest"
)

// stalledWatch watches a store that nothing leaves, since scheduling is halted, for
// five minutes of its own time.
func stalledWatch(t *testing.T, args ...string) (*ui.TestStreams, ExitCode) {
	pd := stalledPD(t)
	pd.SetConfig("halt-scheduling", "true")
	return watchStalled(t, pd, args...)
}

// stalledPD is a PD with a scale-in of store 4, for which it does nothing.
func stalledPD(t *testing.T) *pdtest.PD {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3, 4)
	pd.AddRegions(20, 1, 2, 3, 4)
	pd.EditStore(4, func(s *cluster.Store) { s.State = cluster.Offline })
	pd.Advance(time.Hour)

	return pd
}

// watchStalled watches store 4 for five minutes of its own time.
func watchStalled(t *testing.T, pd *pdtest.PD, args ...string) (*ui.TestStreams, ExitCode) {
	return waitStalled(t, pd, append([]string{"watch", "-N", "4"}, args...)...)
}

// waitStalled runs a command that waits for five minutes of its own time.
func waitStalled(t *testing.T, pd *pdtest.PD, args ...string) (*ui.TestStreams, ExitCode) {
	streams := ui.Test("")
	streams.Setenv("XDG_STATE_HOME", t.TempDir())
	env := systemEnv(streams.Streams)
	watchJSON(t, env)
	now := time.Unix(1_700_000_000, 0)
	env.Now = func() time.Time { return now }

	env.Sleep = func(ctx context.Context, d time.Duration) error {
		now = now.Add(d)
		return ctx.Err()
	}

	args = append(args, "-u", strings.Join(pd.URLs(), ","), "--timeout", "5m", "--interval", "10s")

	return streams, run(t.Context(), env, args)
}

// A stall brings the likeliest causes, with the next command for this cluster.
func TestStallIsDiagnosed(t *testing.T) {
	t.Parallel()
	streams, code := stalledWatch(t)
	text := streams.ErrBuf.String()
	if code != ExitInProgress {
		t.Errorf("exit %d: %s", code, text)
	}

	for _, want := range []string{"is standing still with 15 Regions", "  1. D13 ", "     next: ", "15 stuck"} {
		if !strings.Contains(text, want) {
			t.Errorf("stderr has no %q:\n%s", want, text)
		}
	}

	if strings.Contains(text, "CLUSTER") {
		t.Errorf("a command does not name the cluster:\n%s", text)
	}
}

// Two healthy stores are missing in the topology. That keeps no Region on the store that leaves,
// so it is not among the causes, and their scale-in is no advice.
func TestStallNamesOnlyWhatHoldsRegions(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "topology.yaml")

	text := "pd_servers: [{host: 10.0.1.1}]\ntikv_servers: [{host: 10.0.1.1}, {host: 10.0.1.4, offline: true}]\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	pd := stalledPD(t)

	pd.Edit(func(s *pdtest.State) {
		s.Limits[4] = cluster.StoreLimit{AddPeer: 15, RemovePeer: cluster.LimitUnlimited}
	})

	streams, _ := watchStalled(t, pd, "-t", file)
	said := streams.ErrBuf.String()
	if !strings.Contains(said, "  1. ") || strings.Contains(said, "  2. ") || strings.Contains(said, "-N 2,3") {
		t.Error(said)
	}
}

// PD has stopped to move Regions, though nothing is in the way. A command that takes stores out
// moves some by hand, after which PD goes on. One that only watches says how.
func TestStallWithoutReasonIsEnded(t *testing.T) {
	t.Parallel()

	for verb, args := range map[string][]string{
		"watch":      {"watch", "-N", "4"},
		"scale-in":   {"scale-in", "-N", "4", "--wait", "--yes"},
		"tune apply": {"tune", "apply", "--yes"},
	} {
		pd := stalledPD(t)
		pd.Edit(func(s *pdtest.State) { s.Obey = true })
		streams, _ := waitStalled(t, pd, args...)
		said := streams.ErrBuf.String()
		advised := strings.Contains(said, "next: move one by hand, after which PD goes on: ebb scale-in -u ")
		moved := strings.Contains(said, "done     move Region 1001 from store 4 to store 1; PD then goes on by itself")

		r, _ := pd.Region(1001)
		if watches := verb == "watch"; advised != watches || moved == watches || (r.PeerOn(1) == nil) != watches {
			t.Errorf("%s: advised %t, moved %t, Region %+v\n%s", verb, advised, moved, r.Peers, said)
		}
	}
}

func TestStallAsJSON(t *testing.T) {
	t.Parallel()
	streams, _ := stalledWatch(t, "-o", "json")

	found := 0
	for line := range strings.Lines(streams.OutBuf.String()) {
		var event struct {
			Type      string
			Diagnosis struct {
				Result string
				Causes []struct{ ID, Next string }
			}
			Store struct{ Stuck *int }
		}

		if err := json.Unmarshal([]byte(line), &event); err != nil {
			t.Fatalf("%v: %s", err, line)
		}

		if event.Type != "diagnosis" {
			continue
		}

		found++

		d := event.Diagnosis
		if len(d.Causes) == 0 || len(d.Causes) > likeliest || d.Causes[0].ID != "D13" || d.Causes[0].Next == "" {
			t.Errorf("diagnosis %+v", d)
		}
	}

	if found != 1 {
		t.Errorf("%d diagnoses of one stall", found)
	}

	if !strings.Contains(streams.OutBuf.String(), `"stuck":15`) {
		t.Error("no event counts the stuck Regions")
	}
}

// While PD's leader changes every few seconds, none of them has the heartbeats of the stores.
// Every command waited for them for ever, and said nothing.
func TestLeaderOfPDChangesAgainAndAgain(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3)

	for id := range cluster.StoreID(3) {
		pd.Silence(id+1, time.Minute)
	}

	pd.Inject(pdtest.Fault{On: "GET /stores", Times: -1, Then: func(pd *pdtest.PD) {
		pd.Put(metadata.TimestampKey(pd.ClusterID), binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixNano())))
		pd.Put(fmt.Sprintf("/pd/%d/leader", pd.ClusterID), []byte("a new one"))
	}})

	streams := ui.Test("")
	env := systemEnv(streams.Streams)
	now := time.Unix(1_700_000_000, 0)
	env.Now = func() time.Time { return now }

	env.Sleep = func(ctx context.Context, d time.Duration) error {
		now = now.Add(d)
		return ctx.Err()
	}

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	code := run(ctx, env, []string{"watch", "-u", pd.URLs()[0]})

	text := streams.ErrBuf.String()
	if code != ExitUnreachable || !strings.Contains(text, "waiting for the heartbeats") ||
		!strings.Contains(text, "PD's leader has changed again and again") {
		t.Errorf("exit %d: %s", code, text)
	}
}
