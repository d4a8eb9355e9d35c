package e2e

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

// world is a random, well-placed cluster in which a store is about to leave.
type world struct {
	*generated
	leaver cluster.StoreID
	about  []string // describes the random choices
}

// emptyWorld has one rule for three voters, and neither stores nor Regions.
func emptyWorld(isolation string, locations ...string) *world {
	w := &world{generated: generate(0)}

	clear(w.snap.Limits)
	w.snap.Stores, w.snap.RuleGroups, w.regions = nil, nil, nil

	w.snap.Replication = &cluster.ReplicationConfig{
		MaxReplicas: 3, EnablePlacementRules: true,
		LocationLabels: locations, IsolationLevel: isolation,
	}

	voters := w.snap.Replication.DefaultRule()
	voters.ID = "voters"
	w.snap.Rules = []cluster.Rule{voters}

	return w
}

// randomWorld has uneven labels, and often a placement policy, small disks or a fault.
func randomWorld(t *testing.T, seed uint64) *world {
	rng := &generated{rand: rand.New(rand.NewPCG(seed, 3))}
	stores, zones := 4+rng.rand.IntN(6), rng.pickInt(0, 2, 3, 3, 4)

	w := emptyWorld("", "zone", "host")

	if zones == 0 {
		w = emptyWorld("", "host")
	} else if zones > 2 && rng.chance(30) {
		w = emptyWorld("zone", "zone", "host")
		w.note("isolated")
	}

	w.rand = rng.rand

	sizes := [][]int64{{96}, {8}, mixedSizes, {256}}[w.rand.IntN(4)]
	regions := 40 + w.rand.IntN(80)
	limits := [][]float64{{15}, {60}, {15, 15, 90}, {600}}[w.rand.IntN(4)]
	capacity := w.randomCapacity(stores, regions, sizes)
	w.note("%d Regions of %v MiB, limits %v, disks of %d MiB", regions, sizes, limits, capacity>>20)

	for i := range stores {
		labels := []cluster.Label{
			{Key: "host", Value: fmt.Sprint("h", i)},
			{Key: "disk", Value: w.pickString("ssd", "ssd", "hdd")},
		}

		if zones > 0 && !w.chance(4) {
			labels = append(labels, cluster.Label{Key: "zone", Value: fmt.Sprint("z", w.rand.IntN(zones)+1)})
		}

		s := w.join(capacity, limits[i%len(limits)], labels...)
		w.note("%d:%s/%s", s.ID, s.Label("zone"), s.Label("disk"))
	}

	if w.chance(60) {
		w.addPolicy(t)
	}

	w.placeRegions(t, regions, sizes)

	w.leaver = cluster.StoreID(1 + w.rand.IntN(stores))
	w.note("store %d leaves", w.leaver)
	w.addFault()

	return w
}

// mixedSizes are those of normal, small and empty Regions, in MiB.
var mixedSizes = []int64{96, 96, 10, 1}

const largeDisk = 2 << 40

func (w *world) note(format string, args ...any) {
	w.about = append(w.about, fmt.Sprintf(format, args...))
}

// randomCapacity is often so small that the Regions take 45 to 95 % of what PD fills.
func (w *world) randomCapacity(stores, regions int, sizes []int64) uint64 {
	if !w.chance(40) {
		return largeDisk
	}

	var total uint64
	for n := range regions {
		total += uint64(3*sizes[n%len(sizes)]) << 20
	}

	full := total / uint64(stores) * 100 / 80
	percent := uint64(45 + w.rand.IntN(50))

	return max(full*100/percent, 1<<30)
}

// join adds an empty, healthy store.
func (w *world) join(capacity uint64, addPeer float64, labels ...cluster.Label) *cluster.Store {
	id := cluster.StoreID(len(w.snap.Stores) + 1)
	size := cluster.Size{Bytes: capacity, Known: true}

	w.space[id] = [2]uint64{capacity, capacity}
	w.snap.Limits[id] = cluster.StoreLimit{AddPeer: addPeer, RemovePeer: 15}

	w.snap.Stores = append(w.snap.Stores, cluster.Store{
		ID: id, Address: fmt.Sprintf("10.0.0.%d:20160", id), Labels: labels,
		NodeState: cluster.Serving, StateName: cluster.StateUp, LastHeartbeat: w.snap.ReadAt,
		Capacity: size, Available: size,
	})

	return w.snap.Store(id)
}

// setOffline sets a store Offline as PD does.
func (w *world) setOffline(id cluster.StoreID) {
	s := w.snap.Store(id)
	s.State, s.NodeState, s.StateName = cluster.Offline, cluster.Removing, cluster.StateOffline

	w.snap.Limits[id] = cluster.StoreLimit{AddPeer: w.snap.Limits[id].AddPeer, RemovePeer: cluster.LimitUnlimited}
}

// policyStart is the start key of a policy that covers only some Regions.
var policyStart = key(20)

// addPolicy adds placement rules as TiDB writes them, unless PD refuses them.
func (w *world) addPolicy(t *testing.T) {
	rule := func(role cluster.RuleRole, count int, where ...cluster.LabelConstraint) cluster.Rule {
		return cluster.Rule{Role: role, Count: count, LabelConstraints: where}
	}

	in := func(key string, values ...string) cluster.LabelConstraint {
		return cluster.LabelConstraint{Key: key, Op: "in", Values: values}
	}

	notIn := func(key string, values ...string) cluster.LabelConstraint {
		return cluster.LabelConstraint{Key: key, Op: "notIn", Values: values}
	}

	const leader, follower, voter = cluster.RoleLeader, cluster.RoleFollower, cluster.RoleVoter

	policies := [][]cluster.Rule{
		{rule(leader, 1, in("zone", "z1")), rule(follower, 2, notIn("zone", "z1"))},
		{rule(voter, 3, in("disk", "ssd"))},
		{rule(voter, 3, in("disk", "hdd"))},
		{rule(voter, 5)},
		{rule(voter, 2, notIn("disk", "hdd")), rule(voter, 1, in("disk", "hdd"))},
		{rule(voter, 3), rule(cluster.RoleLearner, 1, in("zone", "z2"))},
		{rule(leader, 1), rule(follower, 2)},
		{rule(voter, 1, in("zone", "z1")), rule(voter, 1, in("zone", "z2")), rule(voter, 1, notIn("zone", "z1", "z2"))},
	}

	kind := w.rand.IntN(len(policies))

	var start []byte
	if w.chance(50) {
		start = policyStart
	}

	for i, r := range policies[kind] {
		r.GroupID, r.ID = "policy", fmt.Sprint(i+1)
		r.StartKey, r.LocationLabels = start, w.snap.Replication.LocationLabels
		w.snap.Rules = append(w.snap.Rules, r)
	}

	w.snap.RuleGroups = []cluster.RuleGroup{{ID: "policy", Index: 40, Override: true}}

	if _, err := newRealChecker(t.Context(), w.generated); err != nil { // no store has the labels
		w.snap.Rules, w.snap.RuleGroups = w.snap.Rules[:1], nil
		return
	}

	w.note("policy %d from %q", kind, start)
}

// regionOn is Region number n with a voter on each of the stores, which are counted from 0.
func regionOn(n int, sizeMiB int64, stores ...int) cluster.Region {
	r := cluster.Region{
		ID: cluster.RegionID(n + 1), StartKey: key(n), EndKey: key(n + 1),
		Epoch:              cluster.RegionEpoch{ConfVer: 1, Version: 1},
		ApproximateSizeMiB: sizeMiB, ApproximateKeys: sizeMiB * 10_000,
	}

	for i, at := range stores {
		r.Peers = append(r.Peers, cluster.Peer{ID: uint64(10*n + i + 1), StoreID: cluster.StoreID(at + 1)})
	}

	r.Leader = r.Peers[0]

	return r
}

// placeRegions has PD place all Regions while all stores are well.
func (w *world) placeRegions(t *testing.T, count int, sizes []int64) {
	pd := w.checker(t)

	for n := range count {
		r := regionOn(n, sizes[n%len(sizes)], w.rand.Perm(len(w.snap.Stores))[:3]...)
		if n == 0 {
			r.StartKey = nil
		}

		if n == count-1 {
			r.EndKey = nil
		}

		r = pd.settle(r, 0, func(*cluster.Region, move) {})

		for _, p := range r.Peers {
			if p.Role == cluster.Voter && w.chance(40) && len(w.snap.Rules) == 1 {
				r.Leader = p
			}

			w.account(pd, p.StoreID, &r, +1)
		}

		w.regions = append(w.regions, r)
	}
}

// addFault disturbs a store other than the leaver in six worlds of ten.
func (w *world) addFault() {
	others := cluster.StoreIDs(cluster.FilterStores(w.snap.Stores, func(s *cluster.Store) bool { return s.ID != w.leaver }))
	other := others[w.rand.IntN(len(others))]

	switch w.rand.IntN(10) {
	case 0, 1, 2:
		w.setOffline(other)
		w.note("store %d leaves already", other)
	case 3:
		w.silence(other, 5*time.Minute)
	case 4:
		w.silence(other, 2*time.Hour)
	case 5:
		w.snap.EvictLeader = others[:1+w.rand.IntN(len(others))]
		w.note("evict-leader on %v", w.snap.EvictLeader)
	}
}

// silence makes a store one that died a while ago. Its Regions have elected other leaders.
func (w *world) silence(id cluster.StoreID, since time.Duration) {
	w.note("store %d dead for %s", id, since)

	s := w.snap.Store(id)
	s.LastHeartbeat, s.StateName = w.snap.ReadAt.Add(-since), cluster.StateDisconnected
	if since > w.snap.Schedule.MaxStoreDownTime {
		s.StateName = cluster.StateDown
	}

	for i := range w.regions {
		r := &w.regions[i]
		led := r.Leader.StoreID == id

		for _, p := range r.Peers {
			if p.StoreID == id && s.StateName == cluster.StateDown {
				r.Down = append(r.Down, cluster.DownPeer{Peer: p, DownSeconds: uint64(since.Seconds())})
			}

			if p.StoreID != id && p.Role == cluster.Voter && led {
				r.Leader = p
			}
		}
	}
}
