package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/playground/store"
)

// lesser is a cause that limits the pace, or that is worth knowing: no problem.
type lesser struct {
	cause, result string
	make          func(s *scene)
	// way is which of several alternatives of the next command is taken.
	way int
	// mended says whether it is gone after the next command; nil where that only
	// looks or asks for time.
	mended func(s *scene) bool
	// undo is for the lessers that come after.
	undo func(s *scene)
}

// gone is how most are mended: diagnose no longer names the cause.
func gone(s *scene) bool { d := s.diagnose(); return d.of(s.cause) == nil }

func lessers() []lesser {
	limit := func(rate float64, kind string) func(*scene) {
		return func(s *scene) {
			s.Helper()
			s.tell(http.MethodPost, fmt.Sprintf("/store/%d/limit", s.leaving[0].ID),
				map[string]any{"rate": rate, "type": kind})
		}
	}

	one := func(s *scene) uint64 { return s.staying[0].ID }

	return []lesser{
		{cause: "D03", result: "warning", make: func(*scene) {}},
		{cause: "D15", result: "note", make: func(*scene) {}},
		{cause: "P06", result: "warning", make: limit(5, "remove-peer"), mended: gone},
		{
			cause: "P08", result: "warning", make: set(map[string]any{
				"schedule.max-snapshot-count": 3, "schedule.max-pending-peer-count": 16,
				"schedule.patrol-region-interval": "100ms",
			}), mended: gone,
		},
		{
			cause: "P07", result: "warning", make: set(map[string]any{"schedule.replica-schedule-limit": 1}),
			undo: set(map[string]any{"schedule.replica-schedule-limit": 64}),
		},
		{
			cause: "D18", result: "note",
			make: func(s *scene) { s.must(s.Fleet().SlowStore(one(s), store.Slowness{Busy: true})) },
			undo: func(s *scene) { s.must(s.Fleet().SlowStore(one(s), store.Slowness{})) },
		},
		{
			// No operator runs on a region when it is split.
			cause: "D17", result: "warning", make: func(s *scene) {
				s.regions = s.on(s.leaving[0].ID, 1)
				s.must(s.Fleet().ResizeRegion(s.regions[0], 3000))
			},
			mended: func(s *scene) bool { return s.region(s.regions[0]).SizeMiB < 2000 },
		},
		{
			cause: "D12", result: "note", make: func(s *scene) {
				s.tell(http.MethodPost, "/schedulers",
					map[string]any{"name": "evict-leader-scheduler", "store_id": one(s)})
			},
			mended: gone,
		},
		{
			cause: "D32", result: "note", make: func(s *scene) {
				s.tell(http.MethodPost, "/config/region-label/rule", map[string]any{
					"id": "schema/1/2", "labels": []map[string]string{{"key": "schedule", "value": "deny"}},
					"rule_type": "key-range",
					"data":      []map[string]string{{"start_key": "", "end_key": ""}},
				})
			},
			way: 1, mended: gone,
		},
		{
			cause: "P12", result: "note", make: func(s *scene) {
				s.regions = s.on(s.leaving[0].ID, 1)
				r := s.region(s.regions[0])

				stays := slices.IndexFunc(r.Peers, func(p store.PeerState) bool {
					return p.Store != r.LeaderStore &&
						p.Store != s.leaving[0].ID
				})

				s.must(s.Fleet().DownPeer(r.ID, r.Peers[stays].Store))
			},
			undo: func(s *scene) { s.must(s.Fleet().HealRegion(s.regions[0])) },
		},
		{
			cause: "D20", result: "note", make: func(s *scene) { s.must(s.Fleet().StopStore(s.leaving[0].ID)) },
			undo: func(s *scene) { s.must(s.Fleet().StartStore(s.leaving[0].ID)) },
		},
	}
}

// What is no problem is not called one, and what is recommended against it works.
// The store leaves so slowly that all of it can be seen in one leaving.
func TestDiagnoseNamesTheLesser(t *testing.T) {
	s := &scene{bench: newBench(t, setup{tikv: 6, regions: 300, limit: 2}), scenario: &scenario{}}
	s.leaving, s.staying = s.tikv()[:1], s.tikv()[1:]
	s.leave(s.leaving...)

	for _, l := range lessers() {
		t.Run(l.cause, func(t *testing.T) {
			s := &scene{
				bench:    s.in(t),
				scenario: &scenario{cause: l.cause, way: l.way},
				leaving:  s.leaving,
				staying:  s.staying,
			}

			l.make(s)

			s.await(l.cause+" is named", func() bool {
				if s.regions != nil && s.on(s.leaving[0].ID, 1)[0] != s.regions[0] {
					l.make(s) // PD has moved the Region with the fault away
				}

				s.last = s.diagnose()
				if problems := s.last.problems(); len(problems) > 0 {
					t.Fatalf("%v are no problems here:\n%s", problems, s.last.brief())
				}

				c := s.last.of(l.cause)

				return c != nil && c.Result == l.result
			})

			c := s.last.of(l.cause)
			t.Logf("%s: %s\n    next: %s", s.last.Headline, c.Sentence, c.Next)

			if l.mended != nil {
				s.follow(c.Next)
				s.await("it is mended", func() bool { return l.mended(s) })
			}

			s.act(l.undo)
		})
	}
}

// A PD that has just started moves nothing, which sets the pace until something
// moves; from then on it is no cause.
func TestDiagnoseAfterTheStartOfPD(t *testing.T) {
	b := newBench(t, setup{limit: 60})
	b.config(map[string]any{"schedule.replica-schedule-limit": 0})
	b.leave(b.tikv()[1])
	b.restartPD()

	if d := b.diagnose(); d.of("P23") == nil {
		t.Errorf("PD has just started:\n%s", d.brief())
	}

	b.await("PD takes the setting", func() bool {
		status, _ := b.ask(http.MethodPost, "/config", map[string]any{"schedule.replica-schedule-limit": 64})
		return status == http.StatusOK
	})

	b.await("something moves", func() bool {
		d := b.diagnose()
		if len(d.problems()) > 0 {
			t.Fatalf("there is no problem:\n%s", d.brief())
		}

		var running []string
		b.read("/operators", &running)

		return len(running) > 0
	})

	for range 5 {
		if d := b.diagnose(); d.of("P23") != nil {
			t.Errorf("Regions move:\n%s", d.brief())
		}

		time.Sleep(200 * time.Millisecond)
	}
}

// Regions that lost their majority are named also when no store leaves.
func TestDiagnoseOfAnOutage(t *testing.T) {
	b := newBench(t, setup{})
	dead := b.tikv()[3:]
	for _, st := range dead {
		b.must(b.Fleet().StopStore(st.ID))
	}

	for _, st := range dead {
		b.await("PD misses the store", func() bool { return b.pdState(st.ID) == "Disconnected" })
	}

	lost := 0
	for _, r := range b.Fleet().Regions(store.RegionFilter{}) {
		if !r.Majority {
			lost++
		}
	}

	for _, args := range [][]string{nil, {"-N", fmt.Sprint(dead[0].ID)}} {
		d := b.diagnose(args...)
		if want := fmt.Sprintf("%d Regions have lost the majority", lost); !strings.HasPrefix(d.Headline, want) ||
			!slices.Equal(d.problems(), []string{"D02"}) {
			t.Errorf("want %q:\n%s", want, d.brief())
		}

		if c := d.of("D02"); c != nil &&
			!strings.Contains(c.Next, fmt.Sprintf("-N %d,%d --dry-run", dead[0].ID, dead[1].ID)) {
			t.Errorf("next: %s", c.Next)
		}
	}
}

// A store that has left is a note, and a problem while a region still names it.
func TestDiagnoseOfWhatIsLeftBehind(t *testing.T) {
	b := newBench(t, setup{})
	leaver := b.tikv()[1]
	b.retire(leaver)

	if d := b.diagnose("-N", fmt.Sprint(leaver.ID)); d.code != 0 || d.of("D08") == nil {
		t.Errorf("the store has left:\n%s", d.brief())
	}

	b.must(b.Fleet().StopStore(leaver.ID))
	b.must(b.Fleet().IgnoreOperators(store.Obedience{Ignore: true}))
	region := b.Fleet().Regions(store.RegionFilter{})[0].ID

	_, err := b.Fleet().OrphanPeers(b.Context(),
		store.Orphan{Store: leaver.ID, Region: region, Replace: true, Tombstone: true})

	b.must(err)
	var d diagnosis

	b.await("D22 is named", func() bool {
		d = b.diagnose()
		return d.code == 3 && d.problems()[0] == "D22"
	})

	if next := d.of("D22").Next; !strings.HasPrefix(next, "stop its process and keep its data") {
		t.Errorf("the Region has a majority without the store, which is stopped: %s", next)
	}

	b.must(b.Fleet().IgnoreOperators(store.Obedience{}))

	b.await("PD removes the peer", func() bool {
		d = b.diagnose()
		return d.of("D22") == nil
	})
}
