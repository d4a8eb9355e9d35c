package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"ebb/playground/store"
)

// ebb reads the Regions in pages. Each is listed once and in the order of keys, also when PD's
// leader changes between two pages.
func TestRegionsWhileLeaderMoves(t *testing.T) {
	b := newBench(t, setup{members: 3, regions: 14_000})

	var pages atomic.Int64

	b.proxy.on(http.MethodGet, "/regions/key", func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if pages.Add(1) == 3 {
			if err := b.Members().TransferLeader(t.Context(), ""); err != nil {
				t.Error(err)
			}
		}

		next.ServeHTTP(w, r)
	})

	r := b.runRaw("region", "-u", b.endpoints, "--jq", ".regions[].id")
	b.wantCode(r, 0)

	var want strings.Builder
	for _, region := range b.Fleet().Regions(store.RegionFilter{}) {
		fmt.Fprintln(&want, region.ID)
	}

	if r.out != want.String() || pages.Load() < 3 {
		t.Errorf("%d Regions are listed, from %d pages", len(r.events), pages.Load())
	}
}
