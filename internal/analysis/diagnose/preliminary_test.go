package diagnose

import (
	"slices"
	"testing"
	"time"
)

func TestPreliminaryNamesSlowStoresInOneLine(t *testing.T) {
	ev := newHealthyCluster(5, 40).collect(t, func(f *fakePD) {
		for _, store := range []id{1, 2, 3} {
			s := f.snap.Store(store)
			s.SlowScore, s.WriteLatency = 100, new(time.Second)
		}
	})

	const want = "stores 1, 2 and 3 are overloaded, or their disks may hang"
	if got := Preliminary(ev); !slices.Contains(got, want) {
		t.Errorf("got %q, want the line %q", got, want)
	}
}
