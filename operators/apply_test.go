package operators

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
)

// fakePD carries out an operator when its Region is read for the second time.
type fakePD struct {
	mu      sync.Mutex
	reading Reading
	regions map[cluster.RegionID]cluster.Region
	running map[cluster.RegionID]cluster.StoreID
	// answer is that to each new operator. ignores is set if PD never carries one out, and
	// forgets is set if it then has none.
	answer           error
	ignores, forgets bool
	// away is set when PD no longer answers.
	away  bool
	added []string
}

func newFakePD(regions ...cluster.Region) *fakePD {
	f := &fakePD{
		reading: reading(),
		regions: make(map[cluster.RegionID]cluster.Region),
		running: make(map[cluster.RegionID]cluster.StoreID),
	}

	for _, r := range regions {
		f.regions[r.ID] = r
	}

	return f
}

func (f *fakePD) Judge(context.Context) (*Judge, error) {
	if f.away {
		return nil, errors.New("pd is away")
	}

	return NewJudge(f.reading)
}

func (f *fakePD) Operators(context.Context, string) (list []cluster.Operator, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	for id := range f.running {
		list = append(list, cluster.Operator{RegionID: id})
	}

	return list, nil
}

func (f *fakePD) Region(_ context.Context, id cluster.RegionID) (cluster.Region, bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	r, found := f.regions[id]

	if store, runs := f.running[id]; runs && !f.ignores {
		r.Peers = slices.DeleteFunc(slices.Clone(r.Peers), func(p cluster.Peer) bool { return p.StoreID == store })
		f.regions[id] = r
		delete(f.running, id)
	}

	return r, found, nil
}

func (f *fakePD) AddRemovePeer(_ context.Context, id cluster.RegionID, store cluster.StoreID) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.added = append(f.added, fmt.Sprintf("%d/%d", id, store))
	if (f.answer == nil || change.OutcomeUnknown(f.answer)) && !f.forgets {
		f.running[id] = store
	}

	return f.answer
}

func (f *fakePD) Sleep(ctx context.Context, _ time.Duration) error { return ctx.Err() }

// lostError is an answer that was lost on its way.
type lostError struct{ error }

func (lostError) OutcomeUnknown() bool { return true }

func TestRemovals(t *testing.T) {
	for _, tt := range []struct {
		name  string
		after func(*fakePD) // what happens after the plan
		want  string
		added string
	}{
		{"all goes well", func(*fakePD) {}, "1/9 done, 2/8 done, 2/9 done", "1/9 2/8 2/9"},
		{
			"the answer is lost",
			func(f *fakePD) { f.answer = lostError{errors.New("no answer")} },
			"1/9 done, 2/8 done, 2/9 done",
			"1/9 2/8 2/9",
		},
		{"PD refuses", func(f *fakePD) { f.answer = errors.New("no") }, "1/9 failed, 2/8 failed, 2/9 left", "1/9 2/8"},
		{"PD never ends it", func(f *fakePD) { f.ignores = true }, "1/9 unknown, 2/8 unknown, 2/9 left", "1/9 2/8"},
		{"PD gives it up", func(f *fakePD) { f.forgets = true }, "1/9 unknown, 2/8 unknown, 2/9 left", "1/9 2/8"},
		{"PD is away", func(f *fakePD) { f.away = true }, "", ""},
		{"another cluster answers", func(f *fakePD) { f.reading.Snapshot.Members.ClusterID = 8 }, "", ""},
		{
			"the peer has gone",
			func(f *fakePD) { f.regions[1] = region(1, 1, 2) },
			"1/9 done, 2/8 done, 2/9 done",
			"2/8 2/9",
		},
		{"the Region has gone", func(f *fakePD) { delete(f.regions, 1) }, "1/9 skipped, 2/8 done, 2/9 done", "2/8 2/9"},
		{
			"a store has died",
			func(f *fakePD) { f.reading.Snapshot.Stores[1].LastHeartbeat = noon.Add(-time.Hour) },
			"1/9 skipped, 2/8 done, 2/9 done",
			"2/8 2/9",
		},
		{"the store is back", func(f *fakePD) {
			f.reading.Snapshot.Stores = append(f.reading.Snapshot.Stores, cluster.Store{ID: 9, LastHeartbeat: noon})
		}, "1/9 skipped, 2/8 done, 2/9 skipped", "2/8"},
		{
			"another operator runs",
			func(f *fakePD) { f.running[1], f.ignores = 3, true },
			"1/9 skipped, 2/8 unknown, 2/9 left",
			"2/8",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			// The second Region has three live voters of five, and one learner more.
			f := newFakePD(region(1, 1, 2, 9), region(2, 1, 3, 4, 8, 9))
			judge, err := NewJudge(f.reading)
			if err != nil {
				t.Fatal(err)
			}

			var regions []cluster.Region
			for _, r := range f.regions {
				regions = append(regions, r)
			}

			plan := NewPlan(judge, judge.Orphans(regions), f)
			f.reading = reading()
			tt.after(f)
			outcomes, err := plan.Run(t.Context(), func(*change.Step) error { return nil }, nil)

			var got []string
			for _, o := range outcomes {
				got = append(got, fmt.Sprintf("%s/%d %s", o.Step.Group, o.Step.StoreID, o.Result))
			}

			slices.Sort(got)
			slices.Sort(f.added)

			if all := strings.Join(got, ", "); all != tt.want || strings.Join(f.added, " ") != tt.added {
				t.Errorf("%s, operators %s, %v\nwant %s, %s", all, f.added, err, tt.want, tt.added)
			}
		})
	}
}
