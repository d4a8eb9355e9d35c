package diagnose

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"ebb/internal/analysis/finding"
	"ebb/pdclient/cluster"
)

// seedCount returns the number of random clusters to test: all, or a quarter with -short.
func seedCount(all uint64) uint64 {
	if testing.Short() {
		return all / 4
	}

	return all
}

// randomObstacles returns edits that can block the scale-in of the last store, alone or in combination.
func randomObstacles(rnd *rand.Rand, last id) []edit {
	some := func(most int) (ids []id) {
		for range 1 + rnd.IntN(most) {
			ids = append(ids, 1+id(rnd.IntN(int(last)-1)))
		}

		return ids
	}

	zones := []byte("aabbccdd")
	rnd.Shuffle(len(zones), func(i, j int) { zones[i], zones[j] = zones[j], zones[i] })

	return []edit{
		offlineStores(some(3)...), noHeartbeatFor(minute, some(3)...), noHeartbeatFor(hour, some(3)...), fullStores(some(12)...),
		storeLabel("specialUse", "reserved", some(12)...), isolatedZones(string(zones)), ruleForStores("pd/default", some(5)...),
		lastRegionLeaderless, noRules,
		func(f *fakePD) { evictLeaderOn(some(40)...)(f); leadersOnOfflineStore(f) },
		func(f *fakePD) { noRules(f); f.addRegion(99, 1, last) },
		func(f *fakePD) { noHeartbeatFor(hour, last)(f); forceDeletedStores(last)(f) },
	}
}

// Permanently blocked Regions always produce a problem with a remediation.
func TestBlockedRegionsAlwaysYieldProblem(t *testing.T) {
	t.Parallel()

	seen := make(map[string]int)
	for seed := range seedCount(600) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		n := 4 + rnd.IntN(5)
		edits := randomObstacles(rnd, id(n))
		r := Run(newHealthyCluster(n, 1+rnd.IntN(60)).collect(t, edits[rnd.IntN(len(edits))], edits[rnd.IntN(len(edits))]))

		stay := r.Forecast.CountBlocked(0)
		for _, f := range r.Causes {
			if f.Result == finding.Problem && !f.Remediation.IsZero() {
				stay -= f.Blocked
				seen[f.Name]++
			}
		}

		if stay > 0 {
			t.Errorf("seed %d: no problem names %d Regions: %s\n%+v", seed, stay, r.Headline, r.Forecast.Blocked)
		}
	}

	if len(seen) < 8 {
		t.Errorf("only %v were named: the clusters are too much alike", seen)
	}
}

// Regions in transition, a restarting store and a newly applied policy are normal in every version.
func TestTransientStatesAreNotProblems(t *testing.T) {
	t.Parallel()

	versions := []string{"v4.0.16", "v5.4.3", "v6.1.7", "v6.5.2", "v7.1.5", "v8.5.3", "v9.0.0-beta.2", "None"}
	for seed := range seedCount(400) {
		rnd := rand.New(rand.NewPCG(seed, 3))
		f := newHealthyCluster(7+rnd.IntN(6), rnd.IntN(100))
		for i := range f.regions {
			f.addTransientState(rnd, &f.regions[i])
		}

		edits := []edit{pdVersion(versions[rnd.IntN(len(versions))]), runningOperator(0, "add peer: store [1]")}
		for _, maybe := range []edit{
			func(f *fakePD) { f.snap.Rules[0].Count = 5 },
			noRules,
			noHeartbeatFor(30*second, 2),
			func(f *fakePD) {
				if f.snap.Replication.EnablePlacementRules { // otherwise PD refuses to register TiFlash
					storeLabel("engine", "tiflash", 90)(f)
				}
			},
		} {
			if rnd.IntN(3) == 0 {
				edits = append(edits, maybe)
			}
		}

		if r := Run(f.collect(t, edits...)); r.Result != finding.OK && r.Result != warning {
			t.Fatalf("seed %d: %s\n%+v", seed, r.Headline, r.Causes)
		}

		if list := Run(f.collect(t, cancelScaleIn)).PreflightChecks(); finding.Verdict(list) != finding.OK {
			t.Fatalf("seed %d, before the scale-in: %+v", seed, list)
		}
	}
}

func cancelScaleIn(f *fakePD) {
	s := f.store(f.subjects[0])
	s.State, s.StateName = cluster.Up, cluster.StateUp
}

// addTransientState puts a Region into a transient state. Store 2 may be restarting, so its Regions have their leader
// elsewhere and no other unhealthy voter.
func (f *fakePD) addTransientState(rnd *rand.Rand, r *cluster.Region) {
	extra := cluster.Peer{ID: 5000, StoreID: 3}
	for r.PeerOn(extra.StoreID) != nil {
		extra.StoreID++
	}

	r.Leader = r.Peers[rnd.IntN(2)]

	state := rnd.IntN(8)
	if r.PeerOn(2) != nil {
		r.Leader, state = r.Peers[0], rnd.IntN(2)
	}

	switch state {
	case 0: // an extra peer
		r.Peers = append(r.Peers, extra)
	case 1: // a learner gets its snapshot
		extra.Role = cluster.Learner
		r.Peers, r.Pending = append(r.Peers, extra), []cluster.Peer{extra}
	case 2: // a missing peer
		r.Peers = r.Peers[:2]
	case 3: // a pending peer
		r.Pending = slices.Clone(r.Peers[2:])
	case 4: // a joint state
		extra.Role = cluster.IncomingVoter
		r.Peers = append(r.Peers, extra)
	}
}

// After an election, any stores can reach PD's new leader late, and Regions are left in the middle of their moves.
// Besides notes and advice about speed, the only finding is that ebb cannot tell.
func TestLateStoresAreNoAlarm(t *testing.T) {
	t.Parallel()

	for seed := range uint64(300) {
		rnd := rand.New(rand.NewPCG(seed, 4))
		n := 7
		f := newHealthyCluster(n, 1+rnd.IntN(6))

		for i, r := range f.regions {
			if f.addTransientState(rnd, &r); len(r.Peers) >= 3 { // a missing peer is a real fault
				f.regions[i] = r
			}
		}

		var late []id
		for _, i := range rnd.Perm(n)[:1+rnd.IntN(n)] {
			late = append(late, id(i+1))
		}

		f.snap.HasRecentElection = true
		age := time.Duration(30+rnd.IntN(270)) * second // the new leader has only the persisted heartbeats

		for _, c := range Run(f.collect(t, noHeartbeatFor(age, late...), respondingStores(late...))).Causes {
			if c.Result != note && !c.SpeedOnly && (c.Name != UnconfirmedName || c.Result != undecided) {
				t.Errorf("seed %d, late stores %v: %+v", seed, late, c)
			}
		}
	}
}
