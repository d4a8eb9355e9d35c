package session_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// The cleanup of an interrupted operation uses the snapshot to restore the store limits.
func TestFailedRefreshKeepsTheSnapshot(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3)
	pd.Advance(time.Hour)

	sess, err := session.Open(session.Env{
		NewPD:           pdclient.New,
		Log:             slog.New(slog.DiscardHandler),
		Now:             pd.Now,
		PinnedClusterID: new(atomic.Uint64),
		StateDir:        t.TempDir(),
	}, session.Options{PDEndpoints: pd.URLs()})
	if err != nil {
		t.Fatal(err)
	}

	if err := sess.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	before := sess.Snap
	if err := sess.Refresh(ctx); err == nil || sess.Snap != before {
		t.Errorf("got error %v and snapshot %p, want an error and snapshot %p", err, sess.Snap, before)
	}
}
