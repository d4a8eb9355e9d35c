package e2e

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"ebb/playground/store"
)

// Each cause that keeps Regions on a store is made here, in one way. It comes first,
// no other problem is named unless it is true as well, and what is recommended
// makes the stores leave.
func TestDiagnoseNamesTheCause(t *testing.T) {
	t.Parallel()

	for _, list := range [][]scenario{settingScenarios(), placementScenarios(), regionScenarios(), storeScenarios()} {
		for _, sc := range list {
			t.Run(sc.cause+"/"+sc.name, sc.run)
		}
	}
}

// set is a fault that is a setting.
func set(items map[string]any) func(*scene) {
	return func(s *scene) { s.Helper(); s.config(items) }
}

// withoutRules turns placement rules off first.
func withoutRules(next func(*scene)) func(*scene) {
	return func(s *scene) {
		s.Helper()
		s.config(map[string]any{"replication.enable-placement-rules": "false"})
		next(s)
	}
}

// deaf makes all stores ignore what PD orders.
func deaf(s *scene) { s.Helper(); s.must(s.Fleet().IgnoreOperators(store.Obedience{Ignore: true})) }

func obedient(s *scene) { s.Helper(); s.must(s.Fleet().IgnoreOperators(store.Obedience{})) }

func settingScenarios() []scenario {
	return []scenario{
		{cause: "D13", name: "halted", before: set(map[string]any{"schedule.halt-scheduling": "true"})},
		{cause: "P07", name: "zero", before: set(map[string]any{"schedule.replica-schedule-limit": 0})},
		{cause: "P16", name: "rule", before: func(s *scene) {
			s.tell(http.MethodPost, "/checker/rule", map[string]any{"delay": 3600})
		}},
		{
			cause:  "D31",
			name:   "off",
			before: withoutRules(set(map[string]any{"schedule.enable-replace-offline-replica": "false"})),
		},
		// PD refuses the delete while no other store takes leaders.
		{cause: "D12", name: "everywhere", before: deaf, after: func(s *scene) {
			for _, st := range s.staying {
				s.tell(http.MethodPost, "/schedulers",
					map[string]any{"name": "evict-leader-scheduler", "store_id": st.ID})
			}

			// Operators that PD has made before that would still move the leaders.
			for _, r := range s.Fleet().Regions(store.RegionFilter{}) {
				s.ask(http.MethodDelete, fmt.Sprintf("/operators/%d", r.ID), nil)
			}

			obedient(s)
		}},
	}
}

func placementScenarios() []scenario {
	tiflashLeaves := func(s *scene) []store.StoreState { return s.tiflash()[:1] }

	// PD counts TiFlash stores among those that are Up (pd#9933), and accepts.
	return []scenario{
		{cause: "D01", name: "add one", foreseen: true, setup: setup{tikv: 3, tiflash: 1}},
		{
			cause: "D04", name: "fewer replicas", setup: setup{tikv: 3, tiflash: 2}, leavers: tiflashLeaves,
			before: func(s *scene) { s.replicate(2); s.awaitLearners() },
		},
		{
			cause: "D14", name: "the only store of a zone", setup: setup{tikv: 5, zones: 3},
			before:  (*scene).isolateAll,
			leavers: func(s *scene) []store.StoreState { return s.inZone(2) },
		},
		{
			cause: "D11", name: "a zone leaves", setup: setup{tikv: 6, zones: 3}, before: (*scene).isolateAll,
			way:     1,
			leavers: func(s *scene) []store.StoreState { return s.inZone(0) },
		},
		// PD calls no store low on space that has fewer than 100 regions.
		{
			cause: "D10", name: "all full", setup: setup{regions: 200}, before: func(s *scene) { s.fill(0.95) },
			person: func(s *scene) { s.fill(0) },
		},
	}
}

// inZone are the TiKV stores in the zone of the one at a position.
func (s *scene) inZone(at int) []store.StoreState {
	zone := s.tikv()[at].Labels["zone"]
	return slices.DeleteFunc(s.tikv(), func(st store.StoreState) bool { return st.Labels["zone"] != zone })
}

func (s *scene) isolateAll() { s.Helper(); s.isolate() }

// fill makes the stores that stay as full as that.
func (s *scene) fill(fraction float64) {
	s.Helper()

	for _, st := range s.staying {
		s.must(s.Fleet().FillStore(st.ID, fraction))
	}

	s.await("PD knows how full they are", func() bool {
		var one struct {
			Status struct {
				Available string `json:"available"` // such as 102.4GiB, of 2TiB
			} `json:"status"`
		}

		for _, st := range s.staying {
			s.read(fmt.Sprintf("/store/%d", st.ID), &one)

			if low := strings.HasSuffix(one.Status.Available, "GiB"); low != (fraction > 0.9) {
				return false
			}
		}

		return true
	})
}

// withoutReplicas takes all TiFlash replicas away.
func (s *scene) withoutReplicas() {
	s.Helper()
	var rules []struct {
		ID string `json:"id"`
	}

	s.read("/config/rules/group/tiflash", &rules)

	for _, rule := range rules {
		s.tell(http.MethodDelete, "/config/rule/tiflash/"+rule.ID, nil)
	}

	s.await("the learners are gone", func() bool { return s.regionsOn(s.tiflash()[0].ID) == 0 })
}

// awaitLearners waits until every table with TiFlash replicas has two.
func (s *scene) awaitLearners() {
	s.Helper()
	s.await("the TiFlash stores are alike", func() bool {
		flash := s.tiflash()
		return flash[0].Regions > 0 && flash[0].Regions == flash[1].Regions &&
			s.regionsOn(flash[0].ID) == s.regionsOn(flash[1].ID)
	})
}

func regionScenarios() []scenario {
	return []scenario{
		{
			cause: "D02", name: "two stores dead", also: []string{"D19", "D20"}, setup: setup{tikv: 6},
			before: func(s *scene) { s.die(s.staying[:2]...) },
		},
		{
			cause: "D06", name: "alive", setup: setup{limit: 40},
			after: func(s *scene) {
				s.tell(http.MethodDelete, fmt.Sprintf("/store/%d?force=true", s.leaving[0].ID),
					nil)
			},
		},
		{
			cause: "D07", name: "placement rules off", before: withoutRules(func(s *scene) {
				_, err := s.Fleet().OrphanPeers(s.Context(),
					store.Orphan{Store: lost, Region: s.on(s.leaving[0].ID, 1)[0], Replace: true})
				s.must(err)
			}),
			person: func(s *scene) {
				s.await("no operator is in the way", func() bool {
					r := s.runRaw("orphans", "apply", "-t", s.Topology(), "-u", s.endpoints, "--yes")
					return r.code == 0
				})
			},
		},
		{
			cause: "D16", name: "half done", says: "middle of a change", before: func(s *scene) {
				s.regions = s.on(s.leaving[0].ID, 1)
				s.must(s.Fleet().JointStuck(s.Context(), s.regions[0]))
			}, person: func(s *scene) { s.must(s.Fleet().HealRegion(s.regions[0])) },
		},
	}
}

func storeScenarios() []scenario {
	return []scenario{
		{
			cause: "D20", name: "the last place", also: []string{"D19"}, setup: setup{tikv: 4},
			before: func(s *scene) { s.die(s.staying[0]) },
		},
		{
			cause: "D19", name: "in flight", result: "warning or problem", before: deaf, after: (*scene).dieInFlight,
			person: obedient,
		},
		{
			cause: "P20", name: "a leader that ignores PD", says: "not end; ",
			before: func(s *scene) {
				s.must(s.Fleet().IgnoreOperators(store.Obedience{Store: s.staying[0].ID, Ignore: true}))
			},
		},
		{
			// PD calls the store Tombstone at once.
			cause: "D21", name: "another store", also: []string{"D22", "D19", "D20"}, setup: setup{tikv: 6},
			before: func(s *scene) { s.die(s.staying[0]) },
			// The recovery waits for every other store that PD calls Up.
			after: func(s *scene) {
				s.must(s.Fleet().HangDisk(s.staying[1].ID, true))
				s.tell(http.MethodPost, "/admin/unsafe/remove-failed-stores",
					map[string]any{"stores": []uint64{s.staying[0].ID}, "timeout": 600})
			},
			person: func(s *scene) {
				if next, off := s.last.of(s.cause).Next, fmt.Sprintf("keep the hosts of store %d off",
					s.staying[0].ID); !strings.Contains(next, off) {
					s.Errorf("%q lacks %q", next, off)
				}

				s.must(s.Fleet().HangDisk(s.staying[1].ID, false))
			},
		},
		{
			cause: "D24", name: "removed without PD", also: []string{"D19"}, setup: setup{tikv: 6},
			before: func(s *scene) {
				s.die(s.staying[0])
				s.must(os.WriteFile(s.Topology(), []byte(without(s.topologyText(), s.staying[0])), 0o644))
			},
			person: func(s *scene) {
				s.leaving = append(s.leaving, s.staying[0])
			},
		},
		{
			cause: "D25", name: "three and one", setup: setup{tikv: 3, tiflash: 1}, refused: true,
			leavers: func(s *scene) []store.StoreState { return s.tiflash() },
			before: func(s *scene) {
				s.withoutReplicas()
				s.tell(http.MethodDelete, fmt.Sprintf("/store/%d", s.staying[1].ID), nil)

				if status, _ := s.ask(http.MethodDelete, fmt.Sprintf("/store/%d", s.leaving[0].ID), nil); status == http.StatusOK {
					s.Error("PD accepts the delete")
				}
			},
			person: func(s *scene) { s.add(s.staying[0]); s.leave(s.leaving...) },
		},
	}
}

// dieInFlight stops a store that operators wait for.
func (s *scene) dieInFlight() {
	s.Helper()
	s.await("an operator for the store", func() bool {
		var list []string
		s.read("/operators", &list)

		for _, op := range list {
			if _, move, ok := strings.Cut(op, "{"); ok {
				var from uint64
				if _, err := fmt.Sscanf(move, "mv peer: store [%d] to [%d]", &from, &s.store); err == nil {
					return true
				}
			}
		}

		return false
	})

	s.die(s.truth(s.store))
}
