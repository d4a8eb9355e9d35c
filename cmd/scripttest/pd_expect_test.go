package scripttest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"
)

// awaitCalls is "await N 'GET /stores'": it waits until that has been called N
// times since the start.
func awaitCalls(ts *testscript.TestScript, pd *scriptPD, w *words) {
	n, pattern := w.int(), w.next()
	eventually(ts, fmt.Sprintf("%d calls %q", n, pattern), func() bool { return pd.CountCalls(pattern) >= n })
}

// awaitFaults waits until every fault has hit a request.
func awaitFaults(ts *testscript.TestScript, pd *scriptPD, _ *words) {
	eventually(ts, "the faults to happen", func() bool { return len(pd.UnusedFaults()) == 0 })
}

func expectWrites(ts *testscript.TestScript, pd *scriptPD, w *words) {
	want := w.rest()
	var got []string
	for _, c := range pd.calls() {
		if c.IsWrite() {
			got = append(got, c.String())
		}
	}

	if !slices.Equal(got, want) {
		ts.Fatalf("pd got the writes\n  %s\nwant\n  %s", strings.Join(got, "\n  "), strings.Join(want, "\n  "))
	}
}

// expectEtcdMaintenance is "expect-etcd 'defragment pd-2'...": all maintenance since the last such line.
func expectEtcdMaintenance(ts *testscript.TestScript, pd *scriptPD, w *words) {
	if got, want := pd.TakeMaintenanceLog(), w.rest(); !slices.Equal(got, want) {
		ts.Fatalf("etcd performed %q, want %q", got, want)
	}
}

func expectNothing(ts *testscript.TestScript, pd *scriptPD, _ *words) {
	if calls := pd.calls(); len(calls) > 0 {
		ts.Fatalf("pd got %d requests, first %s", len(calls), calls[0])
	}
}

// expectCalls is "expect-calls PATTERN... [!PATTERN]..." over the whole script.
func expectCalls(ts *testscript.TestScript, pd *scriptPD, w *words) {
	for !w.empty() {
		pattern, not := strings.CutPrefix(w.next(), "!")
		if n := pd.CountCalls(pattern); (n == 0) != not {
			ts.Fatalf("pd got %d calls %q", n, pattern)
		}
	}
}

func expectState(ts *testscript.TestScript, pd *scriptPD, w *words) {
	storeID, want := id(w), w.next()
	if s, known := pd.Store(storeID); !known || s.State.String() != want {
		ts.Fatalf("store %d is %s (known: %v), want %s", storeID, s.State, known, want)
	}
}

func expectLimit(ts *testscript.TestScript, pd *scriptPD, w *words) {
	storeID := id(w)
	if got, want := pd.Limit(storeID), limit(w); got != want {
		ts.Fatalf("store %d has limits %+v, want %+v", storeID, got, want)
	}
}

// expectEffectiveLimit is "expect-effective-limit ID ADD REMOVE", which checks the effective store limits.
func expectEffectiveLimit(ts *testscript.TestScript, pd *scriptPD, w *words) {
	storeID, want := id(w), limit(w)
	if got := pd.EffectiveLimit(storeID); got != want {
		ts.Fatalf("store %d works by limits %+v, want %+v", storeID, got, want)
	}
}

// expectConfig is "expect-config NAME VALUE", which checks an effective setting.
func expectConfig(ts *testscript.TestScript, pd *scriptPD, w *words) {
	name, want := w.next(), w.next()
	if got := fmt.Sprint(pd.Config(name)); got != want {
		ts.Fatalf("%s is %s, want %s", name, got, want)
	}
}

func expectEvicting(ts *testscript.TestScript, pd *scriptPD, w *words) {
	if got, want := pd.EvictLeaders(), ids(w); !slices.Equal(got, want) && len(got)+len(want) > 0 {
		ts.Fatalf("under evict-leader are %v, want %v", got, want)
	}
}
