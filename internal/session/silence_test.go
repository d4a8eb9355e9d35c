package session_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/host/statusapi"
	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

func readSnapshot(ctx context.Context, sess *session.Session) (*cluster.Snapshot, error) {
	sess, err := sess.ReadOnce(ctx)
	if err != nil {
		return nil, err
	}

	return sess.Snap, nil
}

func TestSnapshotEndsIfStoreKeepsReturning(t *testing.T) {
	for name, read := range map[string]func(context.Context, *session.Session) (*cluster.Snapshot, error){
		"complete": readSnapshot,
		"preliminary": func(ctx context.Context, sess *session.Session) (*cluster.Snapshot, error) {
			snap, _, err := sess.PreliminarySnapshot(ctx)
			return snap, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()

				snapshots := 0
				sess := openWithReturningStore(t, func() {
					if snapshots++; snapshots > 20 {
						cancel()
					}
				})

				snap, err := read(ctx, sess)
				if err != nil || snapshots < 2 {
					t.Fatalf("got error %v after %d snapshots, want a repetition and no error", err, snapshots)
				}

				if !snap.Has(snap.Store(3), cluster.Unconfirmed) {
					t.Error("store 3 responds, but is not unconfirmed")
				}
			})
		})
	}
}

// openWithReturningStore opens a cluster whose store 3 stays silent, although PD has a later heartbeat after each
// response of its status port. onProbe is called before each of those responses.
func openWithReturningStore(t *testing.T, onProbe func()) *session.Session {
	t.Helper()

	pd := pdtest.New(t, pdtest.V8_5, pdtest.InMemory("http://a:2379"))
	pd.AddStores(1, 2, 3)
	time.Sleep(time.Hour) // the leader is no longer new
	pd.Silence(3, 10*time.Minute)

	return openWithStatusPorts(t, pd, func(address string) string {
		if address == "10.0.1.3:20180" {
			onProbe()
			pd.EditStore(3, func(s *cluster.Store) { s.LastHeartbeat = s.LastHeartbeat.Add(time.Second) })
		}

		return ""
	})
}

// noteCounter counts the notes for the user.
type noteCounter struct {
	session.Notifier
	notes atomic.Int64
}

func (n *noteCounter) Note(advice.Advice) { n.notes.Add(1) }

// openWithStatusPorts opens a cluster whose status ports send the body that respond returns.
func openWithStatusPorts(t *testing.T, pd *pdtest.PD, respond func(address string) string) *session.Session {
	t.Helper()

	env := newEnv(t)
	env.Now, env.Sleep = time.Now, pdclient.Sleep
	env.Notifier = new(noteCounter)
	env.NewPD = func(config pdclient.Config) (*pdclient.Client, error) {
		config.Transport = pd
		return pdclient.New(config)
	}
	env.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
		client, server := net.Pipe()

		go func() {
			defer server.Close()

			if _, err := http.ReadRequest(bufio.NewReader(server)); err != nil {
				return
			}

			_, _ = io.WriteString(server, "HTTP/1.0 200 OK\r\n\r\n"+respond(address))
		}()

		return client, nil
	}

	sess := mustOpen(t, env, session.Options{PDEndpoints: pd.URLs()})
	sess.Status.Dial = env.Dial

	return sess
}

// Each status port takes the given time, and its store completes the given number of writes between two requests.
func TestSnapshotTellsSlowFromHungAndDead(t *testing.T) {
	for name, tt := range map[string]struct {
		delay    time.Duration
		writes   float64
		isSilent bool
		want     string
	}{
		"overloaded":                     {delay: 5 * time.Second, writes: 1},
		"one interval without a write":   {writes: 0.5},
		"hung":                           {want: "hanging"},
		"no response":                    {delay: time.Hour, want: "may hang"},
		"overloaded, without heartbeats": {delay: 5 * time.Second, isSilent: true, want: "unconfirmed"},
		"frozen":                         {delay: time.Hour, isSilent: true, want: "dead"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pd := pdtest.New(t, pdtest.V8_5, pdtest.InMemory("http://a:2379"))
				pd.AddStores(1, 2, 3)
				time.Sleep(time.Hour) // the leader is no longer new
				pd.EditStore(3, func(s *cluster.Store) { s.SlowScore, s.WriteLatency = 100, new(time.Second) })

				if tt.isSilent {
					pd.Silence(3, time.Minute)
				}

				var requests atomic.Int64

				sess := openWithStatusPorts(t, pd, func(address string) string {
					if address == "10.0.1.3:20180" {
						_ = pdclient.Sleep(t.Context(), tt.delay)
					}

					return fmt.Sprintln(statusapi.RaftLogWrites, int(float64(requests.Add(1)-1)*tt.writes))
				})

				snap, err := readSnapshot(t.Context(), sess)
				if err != nil {
					t.Fatal(err)
				}

				for name, c := range map[string]cluster.Condition{
					"hanging": cluster.Hanging, "may hang": cluster.MayHang, "unconfirmed": cluster.Unconfirmed, "dead": cluster.Dead,
				} {
					if got := snap.Has(snap.Store(3), c); got != (name == tt.want) {
						t.Errorf("%s: %t", name, got)
					}
				}
			})
		})
	}
}

// Store 2 fails while ebb waits for the status port of store 3.
func TestSnapshotShowsFailureDuringSlowProbe(t *testing.T) {
	slow := func(s *cluster.Store) { s.SlowScore, s.WriteLatency = 100, new(time.Second) }

	die := func(pd *pdtest.PD) { pd.Silence(2, time.Minute) }
	recheck := func(ctx context.Context, sess *session.Session) (*cluster.Snapshot, error) {
		snap, err := sess.PD.Snapshot(ctx)
		if err != nil {
			return nil, err
		}

		return sess.ProbeWrites(ctx, snap)
	}

	for name, tt := range map[string]struct {
		fail func(*pdtest.PD)
		read func(context.Context, *session.Session) (*cluster.Snapshot, error)
	}{
		"dead":                  {die, readSnapshot},
		"hung":                  {func(pd *pdtest.PD) { pd.EditStore(2, slow) }, readSnapshot},
		"dead during a recheck": {die, recheck},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pd := pdtest.New(t, pdtest.V8_5, pdtest.InMemory("http://a:2379"))
				pd.AddStores(1, 2, 3)
				time.Sleep(time.Hour) // the leader is no longer new
				pd.EditStore(3, slow)

				sess := openWithStatusPorts(t, pd, func(address string) string {
					if address == "10.0.1.3:20180" && pdclient.Sleep(t.Context(), 14*time.Second) == nil {
						tt.fail(pd)
					}

					return fmt.Sprintln(statusapi.RaftLogWrites, 1)
				})

				snap, err := tt.read(t.Context(), sess)
				if err != nil {
					t.Fatal(err)
				}

				if s := snap.Store(2); snap.Can(s, cluster.Vote) && !snap.Has(s, cluster.MayHang) {
					t.Error("the vote of store 2 still counts")
				}
			})
		})
	}
}

// PD's leader is new, so only the response of a live store shows that the silence of store 5 is no fault of PD.
func TestDeadStoreIsComparedWithStoreThatIsNotOverloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pd := pdtest.New(t, pdtest.V8_5, pdtest.InMemory("http://a:2379"))
		pd.AddStores(1, 2, 3, 4, 5)
		pd.Put(fmt.Sprintf("/pd/%d/leader", pd.ClusterID), []byte("pd-1"))
		pd.Silence(5, time.Minute)

		for _, id := range []cluster.StoreID{1, 2, 3} {
			pd.EditStore(id, func(s *cluster.Store) { s.IsBusy = true })
		}

		sess := openWithStatusPorts(t, pd, func(address string) string {
			if address != "10.0.1.4:20180" {
				_ = pdclient.Sleep(t.Context(), time.Hour)
			}

			return ""
		})

		snap, err := readSnapshot(t.Context(), sess)
		if err != nil {
			t.Fatal(err)
		}

		if !snap.HasRecentElection || !snap.Has(snap.Store(5), cluster.Dead) {
			t.Errorf("recent election: %t, doubt %q; want an election and a dead store", snap.HasRecentElection, snap.Store(5).Doubt)
		}
	})
}

func TestSlowProbesAreExplainedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pd := pdtest.New(t, pdtest.V8_5, pdtest.InMemory("http://a:2379"))
		pd.AddStores(1, 2, 3)
		pd.EditStore(3, func(s *cluster.Store) { s.SlowScore, s.WriteLatency = 100, new(time.Second) })

		sess := openWithStatusPorts(t, pd, func(string) string {
			time.Sleep(5 * time.Second)
			return fmt.Sprintln(statusapi.RaftLogWrites, time.Now().Unix())
		})

		for range 2 {
			if _, err := readSnapshot(t.Context(), sess); err != nil {
				t.Fatal(err)
			}
		}

		if got := sess.Env.Notifier.(*noteCounter).notes.Load(); got != 1 {
			t.Errorf("got %d notes, want 1", got)
		}
	})
}

// Store 3 is dead. Store 2 is starved of CPU: it writes, but its status port needs 10 seconds.
// Store 4 is Tombstone.
func TestOnlyRemovalOfDeadStoresLimitsItsProbes(t *testing.T) {
	for name, tt := range map[string]struct {
		names     []string
		isLimited bool
	}{
		"scale-in of the dead store":    {[]string{"3"}, true},
		"scale-in of a live store, too": {[]string{"3", "1"}, false},
		"queue with a Tombstone store":  {[]string{"4", "3"}, false},
		"another command":               {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pd := pdtest.New(t, pdtest.V8_5, pdtest.InMemory("http://a:2379"))
				pd.AddStores(1, 2, 3, 4)
				pd.EditStore(4, func(s *cluster.Store) { s.State = cluster.Tombstone })
				time.Sleep(time.Hour) // the leader is no longer new
				pd.EditStore(2, func(s *cluster.Store) { s.SlowScore, s.WriteLatency = 100, new(time.Second) })
				pd.Silence(3, time.Minute)

				delays := map[string]time.Duration{"10.0.1.2:20180": 10 * time.Second, "10.0.1.3:20180": time.Hour}
				sess := openWithStatusPorts(t, pd, func(address string) string {
					_ = pdclient.Sleep(t.Context(), delays[address])
					return fmt.Sprintln(statusapi.RaftLogWrites, time.Now().Unix())
				})
				sess.Options.ScaleInNames = tt.names

				// The recheck under the lock only verifies that store 3 is still dead.
				for _, limit := range []time.Duration{5 * time.Second, 1500 * time.Millisecond} {
					began := time.Now()

					sess, err := sess.Read(t.Context())
					if err != nil {
						t.Fatal(err)
					}

					if took := time.Since(began); tt.isLimited && took > limit {
						t.Errorf("the probes took %v of virtual time, want at most %v", took, limit)
					}

					if got := sess.Snap.Store(2).MayHang; got != tt.isLimited {
						t.Errorf("the probe of store 2 is inconclusive: %t", got)
					}
				}
			})
		})
	}
}

// Store 3 was busy before it froze, so only a long probe shows that it is dead.
func TestRemovalWaitsOnceForFrozenStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pd := pdtest.New(t, pdtest.V8_5, pdtest.InMemory("http://a:2379"))
		pd.AddStores(1, 2, 3)
		time.Sleep(time.Hour) // the leader is no longer new
		pd.EditStore(3, func(s *cluster.Store) { s.IsBusy = true })
		pd.Silence(3, time.Minute)

		sess := openWithStatusPorts(t, pd, func(address string) string {
			if address == "10.0.1.3:20180" {
				_ = pdclient.Sleep(t.Context(), time.Hour)
			}

			return ""
		})
		sess.Options.ScaleInNames = []string{"3"}

		for _, want := range []time.Duration{15 * time.Second, 1500 * time.Millisecond} {
			began := time.Now()

			sess, err := sess.Read(t.Context())
			if err != nil {
				t.Fatal(err)
			}

			if took := time.Since(began); took != want {
				t.Errorf("the probes took %v of virtual time, want %v", took, want)
			}

			if !sess.Snap.Has(sess.Snap.Store(3), cluster.Dead) {
				t.Error("store 3 is not dead")
			}
		}
	})
}
