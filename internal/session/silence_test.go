package session_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

func TestSnapshotEndsIfStoreKeepsReturning(t *testing.T) {
	for name, read := range map[string]func(*session.Session, context.Context) (*cluster.Snapshot, error){
		"complete": (*session.Session).Snapshot,
		"preliminary": func(sess *session.Session, ctx context.Context) (*cluster.Snapshot, error) {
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

				snap, err := read(sess, ctx)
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

	env := newEnv(t)
	env.Now, env.Sleep = time.Now, pdclient.Sleep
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

			if address == "10.0.1.3:20180" {
				onProbe()
				pd.EditStore(3, func(s *cluster.Store) { s.LastHeartbeat = s.LastHeartbeat.Add(time.Second) })
			}

			_, _ = io.WriteString(server, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
		}()

		return client, nil
	}

	return mustOpen(t, env, session.Options{PDEndpoints: pd.URLs()})
}
