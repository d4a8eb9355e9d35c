package diagnose

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"ebb/pdclient/cluster"
)

// edit modifies a healthy cluster in which store 5 is leaving.
type edit = func(*fakePD)

func stores(change func(*cluster.Store), ids ...id) edit {
	return func(f *fakePD) {
		for _, n := range ids {
			change(f.store(n))
		}
	}
}

func leaving(ids ...id) edit {
	return func(f *fakePD) {
		for _, n := range ids {
			f.store(n).State, f.store(n).StateName = cluster.Offline, cluster.StateOffline
			f.snap.Limits[n] = cluster.StoreLimit{AddPeer: 15, RemovePeer: cluster.LimitUnlimited}
		}
	}
}

// planned sets store 5 back to Up and diagnoses a planned scale-in of the given stores.
func planned(ids ...id) edit {
	return func(f *fakePD) {
		f.store(5).State, f.store(5).StateName, f.asked = cluster.Up, cluster.StateUp, append([]id{}, ids...)
	}
}

func silent(age time.Duration, ids ...id) edit {
	return stores(func(s *cluster.Store) {
		s.LastHeartbeat = noon.Add(-age)
		if s.State == cluster.Up && age > 30*time.Minute {
			s.StateName = cluster.StateDown
		} else if s.State == cluster.Up {
			s.StateName = cluster.StateDisconnected
		}
	}, ids...)
}

func responding(ids ...id) edit {
	return stores(func(s *cluster.Store) { s.Doubt = cluster.DoubtResponds }, ids...)
}

func unheard(ids ...id) edit {
	return stores(func(s *cluster.Store) { s.LastHeartbeat = time.Time{} }, ids...)
}

// noList makes the list of the Regions of a store fail.
func noList(store id) edit { return func(f *fakePD) { f.unlisted = store } }

// addPeers sets how many peers some stores may add in a minute.
func addPeers(rate float64, ids ...id) edit {
	return func(f *fakePD) {
		for _, n := range ids {
			f.snap.Limits[n] = cluster.StoreLimit{AddPeer: rate, RemovePeer: 15}
		}
	}
}

// free sets the bytes that the stores can receive before they are low on space.
func free(bytes int, ids ...id) edit {
	return stores(func(s *cluster.Store) { s.Available.Bytes = uint64(tebibyte/5 + bytes) }, ids...)
}

func full(ids ...id) edit { return free(-tebibyte/10, ids...) }

func busy(ids ...id) edit { return stores(func(s *cluster.Store) { s.IsBusy = true }, ids...) }

func forced(ids ...id) edit {
	return stores(func(s *cluster.Store) { s.PhysicallyDestroyed = true }, ids...)
}

func slow(store id, score int, write time.Duration) edit {
	return stores(func(s *cluster.Store) { s.SlowScore, s.WriteLatency = score, &write }, store)
}

func labelled(key, value string, ids ...id) edit {
	return stores(func(s *cluster.Store) { s.Labels = append(s.Labels, cluster.Label{Key: key, Value: value}) }, ids...)
}

func evicted(ids ...id) edit { return func(f *fakePD) { f.snap.EvictLeader = ids } }

func absent(ids ...id) edit {
	return func(f *fakePD) {
		f.snap.Stores = slices.DeleteFunc(f.snap.Stores, func(s cluster.Store) bool {
			return slices.Contains(ids,
				s.ID)
		})
	}
}

var (
	tombstone = stores(func(s *cluster.Store) { s.State = cluster.Tombstone }, 8)
	// sharedHost puts store 2 on the machine of store 1.
	sharedHost = stores(func(s *cluster.Store) { s.Address = "10.0.1.1:20161" }, 2)
	hanging    = stores(func(s *cluster.Store) { s.Hangs, s.LeaderCount = true, 1 }, 2)
)

// isolated puts the stores into the zones that the letters name, and keeps replicas apart.
func isolated(zones string) edit {
	return func(f *fakePD) {
		for i := range f.snap.Stores {
			labelled("zone", zones[i:i+1], f.snap.Stores[i].ID)(f)
		}

		f.snap.Replication.LocationLabels, f.snap.Replication.IsolationLevel = []string{"zone"}, "zone"
		for i := range f.snap.Rules {
			f.snap.Rules[i].LocationLabels, f.snap.Rules[i].IsolationLevel = []string{"zone"}, "zone"
		}
	}
}

// policy adds a rule that accepts only some stores.
func policy(name string, ids ...id) edit {
	return func(f *fakePD) {
		labelled("disk", "ssd", ids...)(f)

		for i := range f.snap.Rules {
			r := &f.snap.Rules[i]
			r.GroupID, r.ID, _ = strings.Cut(name, "/")
			r.LabelConstraints = []cluster.LabelConstraint{{Key: "disk", Op: "in", Values: []string{"ssd"}}}
		}
	}
}

// readOnlyRule adds a learner rule for the stores with the label $mode=readonly.
func readOnlyRule(f *fakePD) {
	f.snap.Rules = append(f.snap.Rules, cluster.Rule{
		GroupID: "pd", ID: "readonly", Role: cluster.RoleLearner, Count: 1,
		LabelConstraints: []cluster.LabelConstraint{{Key: "$mode", Op: "in", Values: []string{"readonly"}}},
	})
}

// learnersOn4 leaves store 4 as the only target store, and gives it a learner of each of 40 Regions.
func learnersOn4(f *fakePD) {
	absent(3)(f)

	f.regions = nil
	for range 40 {
		f.add(5, 1, 2, 4).Peers[3].Role = cluster.Learner
	}
}

func removePeers(rate float64, store id) edit {
	return func(f *fakePD) { f.snap.Limits[store] = cluster.StoreLimit{AddPeer: 200, RemovePeer: rate} }
}

// empty adds stores without Regions.
func empty(ids ...id) edit { return stores(func(s *cluster.Store) { s.RegionCount = 0 }, ids...) }

// zoned is like isolated without an isolation level.
func zoned(zones string) edit {
	return func(f *fakePD) {
		isolated(zones)(f)
		f.snap.Replication.IsolationLevel, f.snap.Rules[0].IsolationLevel = "", ""
	}
}

// tiflash gives table 45 two TiFlash replicas, and lets one of their stores leave.
func tiflash(f *fakePD) {
	labelled("engine", "tiflash", 91, 92)(f)
	leaving(91)(f)

	f.snap.Rules = append(f.snap.Rules, cluster.Rule{
		GroupID: "tiflash", ID: "table-45-r", Role: cluster.RoleLearner, Count: 2,
		LabelConstraints: []cluster.LabelConstraint{{Key: "engine", Op: "in", Values: []string{"tiflash"}}},
	})

	f.regions = nil
	r := f.add(1, 2, 3, 91, 92)
	r.Peers[3].Role, r.Peers[4].Role = cluster.Learner, cluster.Learner
}

// computeNode adds store 6 as a TiFlash compute node, and a rule that excludes only engine=tiflash.
func computeNode(f *fakePD) {
	labelled("engine", "tiflash_compute", 6)(f)
	f.snap.Rules[0].LabelConstraints = []cluster.LabelConstraint{{Key: "engine", Op: "notIn", Values: []string{"tiflash"}}}
}

func noRules(f *fakePD) { f.snap.Replication.EnablePlacementRules, f.snap.Rules = false, nil }

// gap makes PD report a hole in the key space.
func gap(f *fakePD) { f.gap = errors.New("a gap") }

func halted(f *fakePD) { f.snap.Schedule.HaltScheduling = true }

func recovery(f *fakePD) { f.snap.UnsafeRecovery = "collecting" }

func paused(checkers ...string) edit { return func(f *fakePD) { f.snap.PausedCheckers = checkers } }

func version(v string) edit { return func(f *fakePD) { f.snap.PDVersion = v } }

func operatorLimit(n int) edit { return func(f *fakePD) { f.snap.Schedule.ReplicaScheduleLimit = n } }

func restarted(f *fakePD) { f.started = noon.Add(-90 * time.Second) }

func elected(ago time.Duration) edit {
	return beside(func(ev *Evidence) { ev.PDElected = noon.Add(-ago) })
}

func denied(f *fakePD) {
	f.labels = []cluster.RegionLabelRule{{
		ID: "schema/secret/t", Labels: []cluster.RegionLabel{{Key: "schedule", Value: "deny"}},
		Ranges: []cluster.KeyRange{{Start: []byte("k000"), End: []byte("k003")}},
	}}
}

// region adds a Region, which is led from the second of its stores.
func region(on ...id) edit { return func(f *fakePD) { f.add(on...) } }

// only removes all Regions except the given one.
func only(on ...id) edit {
	return func(f *fakePD) {
		f.regions = nil
		f.add(on...)
	}
}

// last changes the Region that was added last.
func last(change func(*cluster.Region)) edit {
	return func(f *fakePD) { change(&f.regions[len(f.regions)-1]) }
}

var (
	leaderless = last(func(r *cluster.Region) { r.Leader = cluster.Peer{} })
	halfDone   = last(func(r *cluster.Region) { r.Peers[0].Role = cluster.DemotingVoter })
	learner    = last(func(r *cluster.Region) { r.Peers[len(r.Peers)-1].Role = cluster.Learner })
	peerDown   = last(func(r *cluster.Region) { r.Down = []cluster.DownPeer{{Peer: r.Peers[len(r.Peers)-1]}} })
)

func ledFromLeaver(f *fakePD) {
	for i := range f.regions {
		f.regions[i].Leader = f.regions[i].Peers[0]
	}
}

func operator(age time.Duration, brief string) cluster.Operator {
	return cluster.Operator{
		RegionID: 1000, Desc: "replace-rule-offline-peer", Brief: brief, Kinds: []string{"replica", "region"},
		CreatedAt: noon.Add(-age - time.Second), StartedAt: noon.Add(-age), FinishedAt: noon.Add(-age),
	}
}

// running starts an operator for Region 1000, which is at the last but one of its steps.
func running(age time.Duration, brief string, steps ...string) edit {
	op := operator(age, brief)
	op.Steps, op.CurrentStep = steps, max(0, len(steps)-2)
	if brief == "" {
		op.Desc = leaveJointState
	}

	return func(f *fakePD) { f.running = append(f.running, op) }
}

// ended adds a finished operator for Region 1000.
func ended(age time.Duration, brief, status string) edit {
	op := operator(age, brief)
	op.Status = status
	return func(f *fakePD) { f.records = append(f.records, op) }
}

const toStore4 = "mv peer: store [5] to [4]"

// moved adds an operator record for a Region that left store 5.
func moved(ago time.Duration) edit { return ended(ago, toStore4, "SUCCESS") }

// counted adds an earlier sample of the Region count of store 5.
func counted(ago time.Duration, regions int) edit {
	return func(f *fakePD) { f.past.Counts = append(f.past.Counts, Sample{noon.Add(-ago), regions}) }
}

// standing simulates ten minutes without progress.
func standing(f *fakePD) { counted(10*time.Minute, len(f.regions))(f) }

func ownLimit(l OwnLimit) edit { return func(f *fakePD) { f.ownLimits = append(f.ownLimits, l) } }

var leftCordon = OwnLimit{Kind: CordonLimit, Stores: []id{4}, IsLeftOver: true, Reason: "it has ended"}

func beside(add func(*Evidence)) edit { return func(f *fakePD) { f.beside = append(f.beside, add) } }

// inspected sets the result of inspecting a store's host.
func inspected(store id, h Process) edit {
	h.Name, h.Unit = cmp.Or(h.Name, "h"+store.String()), cmp.Or(h.Unit, "tikv.service")
	return beside(func(ev *Evidence) { ev.Hosts[store] = h })
}

func table(t TableInfo) edit {
	return beside(func(ev *Evidence) { ev.Tables[cluster.Table{ID: 45}] = t })
}

// unlisted takes store 2 out of the topology.
var unlisted = beside(func(ev *Evidence) { ev.Nodes = slices.Delete(ev.Nodes, 1, 2) })

// downOn2 makes the leader of the last Region report its peer on store 2 as down.
var downOn2 = last(func(r *cluster.Region) { r.Down = []cluster.DownPeer{{Peer: *r.PeerOn(2)}} })
