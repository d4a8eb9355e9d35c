package pdclient

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ebb/pdclient/pdtest"
)

func TestEtcdPagesAndGateway(t *testing.T) {
	pd, c := newPD(t, pdtest.V6_1, 1)
	for i := range 9 {
		pd.Put(fmt.Sprint("k", i), nil)
	}

	pd.Inject(pdtest.Fault{Times: 8, Status: 429, Body: `{"message":"grpc: received message larger than max"}`})

	if keys, _, err := c.Etcd(pd.URLs()[0]).Range(t.Context(), "k", "l", 0); len(keys) != 9 {
		t.Errorf("%d keys, %v", len(keys), err)
	}

	pd.Edit(func(s *pdtest.State) { s.Etcd.GatewayOff = true })
	wantError(t, c.Keys().Write(t.Context(), "k", nil), "remove the line enable-grpc-gateway")
}

// A lock survives a slow PD, and a single request without a response.
func TestKeepLeaseAlive(t *testing.T) {
	for name, tt := range map[string]struct {
		first, later time.Duration // that a renewal takes
		lives, lost  bool
	}{
		"slow":           {15 * time.Second, 15 * time.Second, true, false},
		"one is silent":  {time.Hour, 8 * time.Second, true, false},
		"all are silent": {time.Hour, time.Hour, true, true},
		"it has expired": {0, 0, false, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*LeaseTTL)
			defer cancel()

			var lost atomic.Bool

			keepLeaseAlive(ctx, time.Now(), func(ctx context.Context) (bool, error) {
				err := Sleep(ctx, tt.first)
				tt.first = tt.later

				return tt.lives && err == nil, err
			}, func() { lost.Store(true) })

			if lost.Load() != tt.lost {
				t.Errorf("%s: lost: %v", name, lost.Load())
			}
		})
	}
}
