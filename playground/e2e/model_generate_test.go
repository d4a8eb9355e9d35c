package e2e

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"ebb/pdclient/cluster"
)

// generated is a random cluster as PD's API would show it, plus PD's internal state.
type generated struct {
	rand    *rand.Rand
	snap    *cluster.Snapshot
	regions []cluster.Region
	space   map[cluster.StoreID][2]uint64 // the exact sizes, which PD rounds when it shows them
}

// generate returns a small cluster with many faults.
func generate(seed uint64) *generated {
	g := &generated{
		rand: rand.New(rand.NewPCG(seed, 1)), space: make(map[cluster.StoreID][2]uint64),
		snap: &cluster.Snapshot{
			ReadAt: time.Now(), PDVersion: "v8.1.0", Limits: cluster.StoreLimits{}, Unread: cluster.Unread{},
		},
	}

	g.snap.Schedule = &cluster.ScheduleConfig{
		ReplicaScheduleLimit: 64, MergeScheduleLimit: 8, MaxSnapshotCount: g.pickInt(3, 64),
		MaxPendingPeerCount: g.pickInt(0, 16, 64),
		MaxStoreDownTime:    30 * time.Minute, LowSpaceRatio: []float64{0.8, 0.8, 0.6}[g.rand.IntN(3)],
		HighSpaceRatio:        0.7,
		ReplaceOfflineReplica: !g.chance(10), MakeUpReplica: !g.chance(20), RemoveExtraReplica: !g.chance(20),
		RemoveDownReplica: !g.chance(20), LocationReplacement: !g.chance(50),
	}

	joint := !g.chance(25)
	g.snap.Schedule.EnableJointConsensus = &joint
	locations := [][]string{nil, {"host"}, {"zone", "host"}, {"zone", "rack", "host"}}[g.rand.IntN(4)]

	isolation := ""
	if len(locations) > 0 && g.chance(40) {
		isolation = append(locations, "elsewhere")[g.rand.IntN(len(locations)+1)]
	}

	g.snap.Replication = &cluster.ReplicationConfig{
		MaxReplicas: g.pickInt(1, 2, 3, 3, 3, 5), LocationLabels: locations, IsolationLevel: isolation,
		EnablePlacementRules: !g.chance(25),
	}

	for id := range cluster.StoreID(3 + g.rand.IntN(8)) {
		g.addStore(id + 1)
	}

	if g.snap.Replication.EnablePlacementRules {
		g.addRules()
	}

	for id := range 24 {
		g.addRegion(id)
	}

	return g
}

func (g *generated) chance(percent int) bool { return g.rand.IntN(100) < percent }

func (g *generated) pickInt(values ...int) int { return values[g.rand.IntN(len(values))] }

func (g *generated) pickString(words ...string) string { return words[g.rand.IntN(len(words))] }

func (g *generated) addStore(id cluster.StoreID) {
	s := cluster.Store{
		ID:            id,
		Address:       fmt.Sprintf("10.0.0.%d:20160", id),
		RegionCount:   g.pickInt(0, 50, 99, 100, 5000),
		RegionSizeMiB: int64(1000 + g.rand.IntN(9000)),
	}

	for _, l := range []cluster.Label{
		{Key: "zone", Value: g.pickString("z1", "z2", "z3", "Z3", "")}, {Key: "rack", Value: g.pickString("r1", "r2")},
		{Key: "host", Value: fmt.Sprintf("h%d", g.rand.IntN(6))},
		{Key: "disk", Value: g.pickString("ssd", "ssd", "hdd", "")},
	} {
		if l.Value != "" && !g.chance(10) {
			s.Labels = append(s.Labels, l)
		}
	}

	switch {
	case g.chance(15):
		s.Labels = append(s.Labels, cluster.Label{Key: "engine", Value: "tiflash"})
	case g.chance(4):
		s.Labels = append(s.Labels, cluster.Label{Key: "specialUse", Value: g.pickString("hotRegion", "reserved", "other")})
	case g.chance(4):
		s.Labels = append(s.Labels, cluster.Label{Key: "$mine", Value: "x"})
	}

	age := time.Duration(g.rand.IntN(12)) * time.Second
	if g.chance(10) {
		age = []time.Duration{30 * time.Second, 5 * time.Minute, 2 * time.Hour}[g.rand.IntN(3)]
	}

	s.LastHeartbeat = g.snap.ReadAt.Add(-age)
	s.NodeState, s.StateName = cluster.Serving, cluster.StateUp
	switch {
	case g.chance(30):
		s.State, s.NodeState, s.StateName = cluster.Offline, cluster.Removing, cluster.StateOffline
		s.PhysicallyDestroyed = age > cluster.DisconnectedAfter && g.chance(50)
	case g.chance(3):
		s.State, s.NodeState, s.StateName = cluster.Tombstone, cluster.Removed, cluster.StateTombstone
	case age > 30*time.Minute:
		s.StateName = cluster.StateDown
	case age > 20*time.Second:
		s.StateName = cluster.StateDisconnected
	case g.chance(10):
		s.NodeState = cluster.Preparing
	}

	s.IsBusy = g.chance(8)
	if g.chance(15) {
		s.SendingSnapCount, s.ReceivingSnapCount = g.pickInt(0, 2, 3, 4, 65), g.pickInt(0, 2, 3, 4, 65)
	}

	if g.chance(15) {
		s.PendingPeerCount = g.pickInt(16, 17, 64, 65)
	}

	g.addSpace(&s)
	limit := float64(g.pickInt(0, 15, cluster.LimitUnlimited))
	g.snap.Limits[id] = cluster.StoreLimit{AddPeer: limit, RemovePeer: limit}
	g.snap.Stores = append(g.snap.Stores, s)
}

// addSpace gives the store a size, and shows it as rounded as PD does.
func (g *generated) addSpace(s *cluster.Store) {
	capacity := uint64(g.pickInt(20, 500, 2000)) << 30
	available := capacity / 100 * uint64(g.pickInt(5, 15, 19, 20, 21, 39, 41, 60, 80, 90))
	if g.chance(60) {
		available = capacity / 100 * uint64(50+g.rand.IntN(45))
	}

	if g.chance(3) {
		capacity, available = 0, 0
	}

	g.space[s.ID] = [2]uint64{capacity, available}

	shown := func(bytes uint64) cluster.Size {
		precision := bytes / 2000
		if precision == 0 {
			return cluster.Size{Bytes: bytes, Known: bytes > 0}
		}

		return cluster.Size{Bytes: bytes - precision/2 + g.rand.Uint64N(precision), Precision: precision, Known: true}
	}

	s.Capacity, s.Available = shown(capacity), shown(available)
}

// addRules adds one to three rules for all regions, and others for some.
func (g *generated) addRules() {
	locations, isolation := g.snap.Replication.LocationLabels, g.snap.Replication.IsolationLevel
	rule := func(id string, role cluster.RuleRole, count int, constraints ...cluster.LabelConstraint) {
		g.snap.Rules = append(g.snap.Rules, cluster.Rule{
			GroupID: "pd", ID: id, Index: len(g.snap.Rules), Role: role, Count: count, LabelConstraints: constraints,
			LocationLabels: locations, IsolationLevel: isolation,
		})
	}

	in := func(key, op string, values ...string) cluster.LabelConstraint {
		return cluster.LabelConstraint{Key: key, Op: op, Values: values}
	}

	switch g.rand.IntN(6) {
	case 0:
		rule("1", cluster.RoleVoter, 2, in("disk", "in", "ssd"))
		rule("2", cluster.RoleVoter, g.pickInt(1, 2), in("disk", "notIn", "ssd"))
	case 1:
		rule("1", cluster.RoleLeader, 1, in("zone", g.pickString("in", "notIn"), "z1"))
		rule("2", cluster.RoleFollower, 2)
	case 2:
		rule("1", cluster.RoleVoter, 3, in("disk", g.pickString("exists", "notExists")))
	case 3:
		rule("1", cluster.RoleVoter, 2)
		rule("2", cluster.RoleLearner, 1, in("zone", "in", "z2", "z3"))
	default:
		rule("1", cluster.RoleVoter, g.snap.Replication.MaxReplicas)
	}

	if g.chance(40) {
		g.snap.Rules = append(g.snap.Rules, cluster.Rule{
			GroupID: "tiflash", ID: "table-1-r", Role: cluster.RoleLearner, Count: g.pickInt(1, 2),
			StartKey: key(g.rand.IntN(24)), EndKey: key(30),
			LabelConstraints: []cluster.LabelConstraint{in("engine", "in", "tiflash")},
			LocationLabels:   []string{"host"},
		})
	}

	if g.chance(20) {
		at := key(g.rand.IntN(24))
		if g.chance(50) {
			at = append(at, 'x') // in the middle of a region
		}

		g.snap.Rules = append(g.snap.Rules,
			cluster.Rule{
				GroupID:  "policy",
				ID:       "p",
				Index:    1,
				Override: g.chance(50),
				Role:     cluster.RoleVoter,
				Count:    1,
				StartKey: at,
			})

		g.snap.RuleGroups = append(g.snap.RuleGroups,
			cluster.RuleGroup{ID: "policy", Index: g.pickInt(0, 7), Override: g.chance(50)})
	}
}

func key(n int) []byte { return fmt.Appendf(nil, "k%03d", n) }

func (g *generated) addRegion(n int) {
	r := cluster.Region{
		ID:                 cluster.RegionID(1000 + n),
		StartKey:           key(n),
		EndKey:             key(n + 1),
		Epoch:              cluster.RegionEpoch{ConfVer: 1, Version: 1},
		ApproximateSizeMiB: 96,
		ApproximateKeys:    960000,
	}

	stores := g.rand.Perm(len(g.snap.Stores))
	count := min(g.pickInt(1, 2, 3, 3, 3, 3, 3, 4, 4, 5, 6), len(stores))
	for i, at := range stores[:count] {
		s := &g.snap.Stores[at]
		p := cluster.Peer{ID: uint64(100*n + g.rand.IntN(10)*10 + i + 1), StoreID: s.ID}
		if s.Engine() == cluster.TiFlash || i > 0 && g.chance(8) {
			p.Role = cluster.Learner
		}

		if g.chance(6) {
			p.StoreID = cluster.StoreID(90 + i) // PD has no record of it
		}

		r.Peers = append(r.Peers, p)
	}

	for i := range r.Peers {
		switch {
		case g.chance(8):
			r.Down = append(r.Down, cluster.DownPeer{Peer: r.Peers[i], DownSeconds: 4000})
		case g.chance(8):
			r.Pending = append(r.Pending, r.Peers[i])
		}

		if r.Peers[i].Role == cluster.Voter && (!r.HasLeader() || g.chance(30)) {
			r.Leader = r.Peers[i]
		}
	}

	if g.chance(4) && r.HasLeader() {
		if p := &r.Peers[g.rand.IntN(count)]; p.ID != r.Leader.ID && p.Role == cluster.Voter {
			p.Role = cluster.DemotingVoter
		}
	}

	g.regions = append(g.regions, r)
}

// with returns a copy of the cluster with change applied to its stores.
func (g *generated) with(change func(s *cluster.Store)) *generated {
	next, snap := *g, *g.snap
	next.snap, snap.Stores = &snap, slices.Clone(snap.Stores)
	for i := range snap.Stores {
		change(&snap.Stores[i])
	}

	return &next
}

func clearLoad(s *cluster.Store) {
	s.IsBusy, s.SendingSnapCount, s.ReceivingSnapCount, s.PendingPeerCount = false, 0, 0, 0
}

// withoutTransientFaults returns the cluster after all transient conditions have ended.
func (g *generated) withoutTransientFaults() *generated {
	return g.with(func(s *cluster.Store) {
		clearLoad(s)

		if age := g.snap.ReadAt.Sub(s.LastHeartbeat); age > cluster.DisconnectedAfter &&
			age < g.snap.Schedule.MaxStoreDownTime {
			s.LastHeartbeat = g.snap.ReadAt
			if s.State == cluster.Up {
				s.StateName = cluster.StateUp
			}
		}
	})
}

// healthy returns the cluster before any store left or died.
func (g *generated) healthy() *generated {
	return g.with(func(s *cluster.Store) {
		clearLoad(s)
		s.LastHeartbeat, s.State, s.NodeState, s.StateName, s.PhysicallyDestroyed = g.snap.ReadAt, cluster.Up, cluster.Serving, cluster.StateUp, false
	})
}

func (g *generated) dead(id cluster.StoreID) bool { return !g.snap.Store(id).Live(g.snap.ReadAt) }

// disturb gives a region the state that it has now, and often a peer too few or too many.
func (g *generated) disturb(r *cluster.Region) {
	for i := range r.Peers {
		p := &r.Peers[i]
		switch {
		case !g.dead(p.StoreID):
			if p.Role == cluster.Voter && g.dead(r.Leader.StoreID) {
				r.Leader = *p
			}
		case g.chance(70):
			r.Down = append(r.Down, cluster.DownPeer{Peer: *p, DownSeconds: 4000})
		}
	}

	at := g.rand.IntN(len(r.Peers))
	p, s := r.Peers[at], &g.snap.Stores[g.rand.IntN(len(g.snap.Stores))]
	follows := p.ID != r.Leader.ID
	switch g.rand.IntN(10) {
	case 0:
		if follows {
			r.Peers = slices.Delete(r.Peers, at, at+1)
		}
	case 1:
		if r.PeerOn(s.ID) == nil && s.State == cluster.Up {
			r.Peers = append(r.Peers, cluster.Peer{ID: 5e6, StoreID: s.ID, Role: cluster.Learner})
		}
	case 2:
		if follows {
			r.Pending = append(r.Pending, p)
		}
	case 3:
		if follows && p.Role == cluster.Voter {
			r.Peers[at].Role = cluster.DemotingVoter
		}
	}
}

// caughtUp returns the Region after its live peers have caught up.
func (g *generated) caughtUp(r cluster.Region) cluster.Region {
	r.Pending = slices.DeleteFunc(slices.Clone(r.Pending), func(p cluster.Peer) bool { return !g.dead(p.StoreID) })
	r.Down = slices.DeleteFunc(slices.Clone(r.Down), func(p cluster.DownPeer) bool { return !g.dead(p.Peer.StoreID) })
	return r
}

func (g *generated) describe(r *cluster.Region) string {
	text := fmt.Sprintf("%+v\nreplication %+v\nschedule %+v\n", *r, *g.snap.Replication, *g.snap.Schedule)
	for i := range g.snap.Rules {
		text += fmt.Sprintf("rule %+v\n", g.snap.Rules[i])
	}

	for i := range g.snap.Stores {
		s := &g.snap.Stores[i]
		text += fmt.Sprintf("store %d %s labels %v busy %v snap %d/%d pending %d Regions %d space %v age %s\n", s.ID,
			s.StateName, s.Labels, s.IsBusy,
			s.SendingSnapCount, s.ReceivingSnapCount, s.PendingPeerCount, s.RegionCount, g.space[s.ID],
			g.snap.ReadAt.Sub(s.LastHeartbeat))
	}

	return text
}
