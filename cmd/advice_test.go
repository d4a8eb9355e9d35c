package cmd

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/ui"
	"ebb/pdclient/pdtest"
)

// ebb diagnose and ebb explain never send to each other, whatever the trouble
// is. Whoever follows the advice comes to an end.
func TestAdviceHasNoCircles(t *testing.T) {
	t.Parallel()
	silence := func(ids ...cluster.StoreID) func(*pdtest.PD) {
		return func(pd *pdtest.PD) {
			for _, id := range ids {
				pd.Silence(id, time.Hour)
			}
		}
	}

	full := func(pd *pdtest.PD) {
		for _, id := range []cluster.StoreID{1, 2, 3} {
			pd.EditStore(id, func(s *cluster.Store) {
				s.Available, s.RegionCount = cluster.Size{
					Known: true, Bytes: 1 << 30,
				}, 500
			})
		}
	}

	config := func(name string, value any) func(*pdtest.PD) {
		return func(pd *pdtest.PD) { pd.SetConfig(name, value) }
	}

	troubles := map[string]func(*pdtest.PD){
		"PD does nothing":       func(*pdtest.PD) {},
		"PD has just started":   func(pd *pdtest.PD) { pd.Elect(-1); pd.Elect(0) },
		"halted":                config("halt-scheduling", "true"),
		"no operators allowed":  config("schedule.replica-schedule-limit", 0.0),
		"the checker is paused": func(pd *pdtest.PD) { pd.Edit(func(s *pdtest.State) { s.Paused = []string{"rule"} }) },
		"no store takes leaders": func(pd *pdtest.PD) {
			pd.Edit(func(s *pdtest.State) {
				s.Evicting = []cluster.StoreID{
					1, 2, 3,
				}
			})
		},
		"a dead store":      silence(3),
		"two dead stores":   silence(2, 3),
		"it is dead itself": silence(4),
		"full stores":       full,
		"busy stores": func(pd *pdtest.PD) {
			for _, id := range []cluster.StoreID{1, 2, 3} {
				pd.EditStore(id, func(s *cluster.Store) { s.IsBusy = true })
			}
		},
		"no heartbeat yet": func(pd *pdtest.PD) {
			pd.EditStore(3, func(s *cluster.Store) { s.LastHeartbeat = pdtest.NeverBeat })
		},
		"a slow store": func(pd *pdtest.PD) {
			pd.EditStore(3, func(s *cluster.Store) { s.SlowScore, s.LeaderCount = 90, 0 })
		},
		"too few stores": func(pd *pdtest.PD) {
			pd.EditStore(3, func(s *cluster.Store) { s.State = cluster.Offline })
		},
		"no leader": func(pd *pdtest.PD) {
			pd.EditRegion(1001, func(r *cluster.Region) { r.Leader = cluster.Peer{} })
		},
		"half done": func(pd *pdtest.PD) {
			pd.EditRegion(1001, func(r *cluster.Region) { r.Peers[0].Role = cluster.IncomingVoter })
			pd.AddOperator(1001, "leave-joint-state", "leave joint state", "region", "RUNNING")
		},
		"an operator does not end": func(pd *pdtest.PD) {
			pd.AddOperator(1001, "replace-rule-offline-peer", "mv peer: store [4] to [1]", "replica,region", "RUNNING")
		},
		"a lost store": func(pd *pdtest.PD) {
			pd.EditRegion(1001, func(r *cluster.Region) { r.Peers[2].StoreID = 99 })
		},
		"too few replicas": func(pd *pdtest.PD) {
			pd.EditRegion(1001, func(r *cluster.Region) { r.Peers = r.Peers[:2] })
		},
	}

	for name, trouble := range troubles {
		t.Run(name, func(t *testing.T) {
			pd := stalledPD(t)
			state := t.TempDir()
			now := time.Unix(1_700_000_000, 0)

			ebb := func(args ...string) string {
				streams := ui.Test("")
				streams.Setenv("XDG_STATE_HOME", state)
				env := systemEnv(streams.Streams)
				env.Now = func() time.Time { return now }
				env.Sleep = func(ctx context.Context, _ time.Duration) error { return ctx.Err() }
				run(t.Context(), env, append(args, "-u", strings.Join(pd.URLs(), ",")))

				return streams.OutBuf.String() + streams.ErrBuf.String()
			}

			ebb("diagnose")
			now = now.Add(6 * time.Minute) // the store stands still
			pd.Advance(6 * time.Minute)
			trouble(pd)
			said := ebb("diagnose")

			regions := strings.Fields(ebb("diagnose", "--jq", "[.causes[].regions[]?] | unique | .[]"))
			for _, region := range append(regions, "1001") {
				if !slices.ContainsFunc([]byte(region), func(c byte) bool { return c < '0' || c > '9' }) {
					if text := ebb("explain", region); strings.Contains(text, "ebb diagnose") ||
						strings.Contains(said+text, "ebb explain") {
						t.Errorf("ebb diagnose:\n%s\nebb explain %s:\n%s", said, region, text)
						return
					}
				}
			}
		})
	}
}
