package cmd

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/finding"
	"ebb/pdclient/pdtest"
)

// madeUp is a cluster that was made from a seed, with one store that is to leave.
type madeUp struct {
	*pdtest.PD
	*rand.Rand
	leaver cluster.StoreID
	stores []cluster.StoreID // all TiKV stores
	zone   map[cluster.StoreID]int
	rule   cluster.Rule
	// silent is a store that restarts, 0 for none.
	silent cluster.StoreID
	did    []string // for failures
}

// shape is what a made-up cluster has to be like; zero fields are made up as well.
type shape struct {
	stores int  // without zones
	alone  bool // the store to leave is the only one of its zone, and zones are kept apart
}

// makeUp makes a healthy cluster: every region lies as PD would place it.
func makeUp(t *testing.T, seed uint64, s shape) *madeUp {
	profiles := pdtest.Profiles()
	m := &madeUp{Rand: rand.New(rand.NewPCG(seed, 4)), zone: make(map[cluster.StoreID]int)}
	m.PD = pdtest.New(t, profiles[m.IntN(len(profiles))])
	m.StopClock()
	m.Advance(time.Hour)

	zones := 3
	if !s.alone && (s.stores > 0 || m.IntN(2) == 0) {
		zones = 0
	}

	m.rule = cluster.Rule{
		GroupID: "pd", ID: "default", Role: cluster.RoleVoter, Count: 3, LocationLabels: []string{"host"},
	}

	if zones > 0 {
		m.rule.LocationLabels = []string{"zone", "host"}
	}

	if s.alone || m.IntN(2) == 0 {
		m.rule.IsolationLevel = m.rule.LocationLabels[0]
	}

	m.SetRules(m.rule)
	m.SetConfig("replication.isolation-level", m.rule.IsolationLevel)
	m.SetConfig("replication.location-labels", map[bool]string{true: "zone,host", false: "host"}[zones > 0])

	for z := range max(zones, 1) {
		n := 2 + m.IntN(3)
		switch {
		case s.stores > 0:
			n = s.stores
		case zones == 0:
			n = 5 + m.IntN(6)
		case s.alone && z == 0:
			n = 1
		}

		for range n {
			m.addStore(z, zones > 0)
		}
	}

	m.leaver = m.stores[0]
	m.addRegions(20 + m.IntN(60))

	return m
}

func (m *madeUp) addStore(zone int, labelled bool) {
	id := cluster.StoreID(len(m.stores) + 1)
	m.AddStores(id)

	m.EditStore(id, func(s *cluster.Store) {
		s.Labels = []cluster.Label{{Key: "host", Value: fmt.Sprint("h", id)}}
		if labelled {
			s.Labels = append(s.Labels, cluster.Label{Key: "zone", Value: fmt.Sprint("z", zone)})
		}

		s.RegionCount, s.RegionSizeMiB = 500, 40_000
	})

	m.stores, m.zone[id] = append(m.stores, id), zone
}

// addRegions gives every region a peer in each zone, or on any three stores. The one that
// is to leave has a peer of every other region at least.
func (m *madeUp) addRegions(n int) {
	m.PD.AddRegions(n, m.stores[:3]...)

	for i := range n {
		m.EditRegion(cluster.RegionID(1000+i), func(r *cluster.Region) {
			r.Peers = nil
			order := m.Perm(len(m.stores))
			if i%2 == 0 {
				order = slices.Insert(order, 0, 0)
			}

			for _, at := range order {
				id := m.stores[at]
				taken := slices.ContainsFunc(r.Peers, func(p cluster.Peer) bool {
					return p.StoreID == id || len(m.rule.LocationLabels) > 1 && m.zone[p.StoreID] == m.zone[id]
				})
				if !taken && len(r.Peers) < 3 {
					r.Peers = append(r.Peers, m.peer(id))
				}
			}

			r.Leader = r.Peers[m.IntN(3)]
		})
	}
}

func (m *madeUp) peer(id cluster.StoreID) cluster.Peer {
	return cluster.Peer{ID: 10_000 + m.Uint64N(1<<40), StoreID: id}
}

// regions calls edit with every region.
func (m *madeUp) regions(edit func(*cluster.Region)) {
	for id := cluster.RegionID(1000); ; id++ {
		if _, ok := m.Region(id); !ok {
			return
		}

		m.EditRegion(id, edit)
	}
}

// disturb makes it as untidy as a busy cluster is at any moment.
func (m *madeUp) disturb() {
	others := m.stores[1:]
	if len(others) > 3 && m.IntN(2) == 0 {
		m.silent = others[m.IntN(len(others))*m.IntN(2)] // often that in the same zone
		age := time.Duration(5+m.IntN(50)) * time.Second
		m.Silence(m.silent, age)
		m.did = append(m.did, fmt.Sprintf("store %d silent for %s", m.silent, age))
	}

	var started []cluster.RegionID

	m.regions(func(r *cluster.Region) {
		restarts := r.PeerOn(m.silent)
		if restarts != nil {
			r.Down = []cluster.DownPeer{{Peer: *restarts, DownSeconds: 20}}
			for _, p := range r.Peers {
				if p.StoreID != m.silent {
					r.Leader = p
				}
			}
		}

		last := r.Peers[len(r.Peers)-1]

		free := others[m.IntN(len(others))]
		switch state := m.IntN(10); {
		case state == 0 && restarts == nil && last.ID != r.Leader.ID: // one replica is missing
			r.Peers = r.Peers[:len(r.Peers)-1]
		case state == 1 && r.PeerOn(free) == nil: // one too many
			r.Peers = append(r.Peers, m.peer(free))
		case state == 2 && r.PeerOn(free) == nil: // one gets its snapshot
			p := m.peer(free)
			p.Role = cluster.Learner
			r.Peers, r.Pending = append(r.Peers, p), []cluster.Peer{p}
			started = append(started, r.ID)
		case state == 3 && restarts == nil && last.ID != r.Leader.ID: // one lags behind
			r.Pending = []cluster.Peer{last}
		}
	})

	for _, id := range started {
		m.AddOperator(id, "balance-region", "mv peer: store [1] to [2]", "region", "RUNNING")
	}

	if m.IntN(3) == 0 { // a placement policy that few regions follow yet
		m.did = append(m.did, "policy")
		for i, id := range m.stores {
			if i != len(m.stores)/2 || len(m.stores) < 6 || m.rule.IsolationLevel == "zone" {
				m.EditStore(id, func(s *cluster.Store) {
					s.Labels = append(s.Labels,
						cluster.Label{Key: "disk", Value: "ssd"})
				})
			}
		}

		policy := m.rule
		policy.GroupID, policy.ID, policy.StartKey = "TiDB_DDL_71", "table_rule_71_0", []byte("t\x80\x00\x00\x00\x00\x00\x00\x05")
		policy.LabelConstraints = []cluster.LabelConstraint{{Key: "disk", Op: "in", Values: []string{"ssd"}}}

		m.Edit(func(s *pdtest.State) {
			s.RuleGroups = []cluster.RuleGroup{{ID: policy.GroupID, Index: 40, Override: true}}
		})

		m.SetRules(m.rule, policy)
	}
}

// only reports whether a store is the last one that the regions of the leaving one can go
// to while they keep their zones.
func (m *madeUp) only(id cluster.StoreID) bool {
	alike := slices.DeleteFunc(slices.Clone(m.stores), func(o cluster.StoreID) bool { return m.zone[o] != m.zone[m.leaver] })
	return len(m.rule.LocationLabels) > 1 && len(alike) == 2 && alike[1] == id || len(m.stores) < 6 && id != 0
}

// ask runs a verb about the store that is to leave.
func (m *madeUp) ask(t *testing.T, want ExitCode, verb string, args ...string) string {
	t.Helper()

	out, errs, code := ebb(t,
		append([]string{verb, "-u", m.URLs()[0], "-N", strconv.FormatUint(uint64(m.leaver), 10)}, args...)...)
	if code != want {
		t.Errorf("%s: exit code %d, want %d; %v\n%s%s", verb, code, want, m.did, out, errs)
	}

	return out
}

// leave sets the store Offline as PD does.
func (m *madeUp) leave() {
	m.EditStore(m.leaver, func(s *cluster.Store) { s.State, s.NodeState = cluster.Offline, cluster.Removing })
	m.Edit(func(s *pdtest.State) {
		s.Limits[m.leaver] = cluster.StoreLimit{AddPeer: 15, RemovePeer: cluster.LimitUnlimited}
	})
}

// madeUpClusters is how many random clusters a test tries: with -short, two for each obstacle.
func madeUpClusters() uint64 {
	if testing.Short() {
		return 2 * uint64(len(obstacles()))
	}

	return 200
}

// A store of a healthy cluster can leave, however untidy the cluster is: regions are in
// transition, a store restarts, a placement policy is being applied.
func TestUntidyClusters(t *testing.T) {
	t.Parallel()

	for seed := range madeUpClusters() {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			m := makeUp(t, seed, shape{})
			m.disturb()
			m.ask(t, ExitDone, "check")
			m.ask(t, ExitDone, "scale-in", "--dry-run")

			if m.leave(); !m.only(m.silent) { // else its regions do wait for that store
				m.ask(t, ExitDone, "diagnose")
			}
		})
	}
}

// obstacle keeps the store from leaving until an operator acts.
type obstacle struct {
	name string
	// causes are the checks that may name it.
	causes []string
	shape  shape
	make   func(*madeUp)
}

func obstacles() []obstacle {
	silence := func(ids ...cluster.StoreID) func(*madeUp) {
		return func(m *madeUp) {
			for _, id := range ids {
				m.Silence(id, 10*time.Minute)
			}
		}
	}

	return []obstacle{
		{"too few stores", []string{"D01"}, shape{stores: 3}, func(*madeUp) {}},
		{"another one leaves", []string{"D11"}, shape{stores: 4}, func(m *madeUp) {
			m.EditStore(4, func(s *cluster.Store) { s.State, s.NodeState = cluster.Offline, cluster.Removing })
		}},
		{"the only store of its zone", []string{"D14"}, shape{alone: true}, func(*madeUp) {}},
		{"full stores", []string{"D10"}, shape{}, func(m *madeUp) {
			for _, id := range m.stores[1:] {
				m.EditStore(id, func(s *cluster.Store) { s.Available.Bytes = s.Capacity.Bytes / 10 })
			}
		}},
		{"small stores", []string{"D10"}, shape{}, func(m *madeUp) {
			for _, id := range m.stores[1:] {
				m.EditStore(id, func(s *cluster.Store) { s.Capacity.Bytes, s.Available.Bytes = 50<<30, 10<<30+128<<20 })
			}

			m.regions(func(r *cluster.Region) { r.ApproximateSizeMiB = 500 })
		}},
		{"a policy for three stores", []string{"D01", "D14"}, shape{stores: 6}, func(m *madeUp) {
			rule := m.rule
			rule.LabelConstraints = []cluster.LabelConstraint{{
				Key: "host", Op: "in", Values: []string{"h1", "h2", "h3"},
			}}

			m.SetRules(rule)

			m.regions(func(r *cluster.Region) {
				r.Peers = []cluster.Peer{m.peer(1), m.peer(2), m.peer(3)}
				r.Leader = r.Peers[m.IntN(3)]
			})
		}},
		{"a Region without leader", []string{"D02"}, shape{}, func(m *madeUp) {
			m.EditRegion(1000, func(r *cluster.Region) { r.Leader = cluster.Peer{} })
		}},
		{"Regions without majority", []string{"D02"}, shape{stores: 5}, func(m *madeUp) {
			m.EditRegion(1000, func(r *cluster.Region) {
				r.Peers = []cluster.Peer{m.peer(1), m.peer(2), m.peer(3)}
				r.Leader = r.Peers[0]
			})

			silence(2, 3)(m)
		}},
		{"the last place is on a dead store", []string{"D20"}, shape{stores: 4}, func(m *madeUp) {
			m.regions(func(r *cluster.Region) {
				r.Peers = []cluster.Peer{m.peer(1), m.peer(2), m.peer(3)}
				r.Leader = r.Peers[m.IntN(3)]
			})

			silence(4)(m)
		}},
		{
			"no replica scheduling",
			[]string{"P07"},
			shape{},
			func(m *madeUp) { m.SetConfig("schedule.replica-schedule-limit", 0.0) },
		},
		{
			"checker paused",
			[]string{"P16"},
			shape{},
			func(m *madeUp) { m.Edit(func(s *pdtest.State) { s.Paused = []string{"rule"} }) },
		},
		{
			"no store takes leaders",
			[]string{"D12"},
			shape{},
			func(m *madeUp) { m.Edit(func(s *pdtest.State) { s.Evicting = m.stores[1:] }) },
		},
		{"unsafe recovery", []string{"D21"}, shape{}, func(m *madeUp) {
			m.Edit(func(s *pdtest.State) { s.Recovery = []string{"Unsafe recovery enters collect report stage"} })
		}},
		{"rules off, and an unknown store", []string{"D07"}, shape{stores: 5}, func(m *madeUp) {
			m.SetRules()
			m.EditRegion(1000, func(r *cluster.Region) {
				r.Peers = []cluster.Peer{m.peer(99), m.peer(1), m.peer(2)}
				r.Leader = r.Peers[1]
			})
		}},
	}
}

// Where a store cannot leave, check and scale-in say so before, and diagnose afterwards.
func TestStuckClusters(t *testing.T) {
	t.Parallel()

	list := obstacles()
	for seed := range madeUpClusters() {
		o := list[seed%uint64(len(list))]
		t.Run(fmt.Sprintf("seed %d %s", seed, o.name), func(t *testing.T) {
			t.Parallel()

			m := makeUp(t, seed, o.shape)
			if seed%2 == 0 && o.shape.stores == 0 {
				m.disturb()
			}

			o.make(m)
			m.ask(t, ExitNo, "check")
			m.ask(t, ExitNo, "scale-in", "--yes")
			m.ExpectWrites(t)
			m.leave()

			var r struct {
				Headline string
				Causes   []struct{ ID, Result string }
			}

			if err := json.Unmarshal([]byte(m.ask(t, ExitNo, "diagnose", "-o", "json")), &r); err != nil {
				t.Fatal(err)
			}

			if len(r.Causes) == 0 || r.Causes[0].Result != finding.Problem.String() ||
				!slices.Contains(o.causes, r.Causes[0].ID) {
				t.Errorf("want %v first: %s; %v\n%+v", o.causes, r.Headline, m.did, r.Causes)
			}
		})
	}
}
