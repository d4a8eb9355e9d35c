package diagnose

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/movement"
	"ebb/pdclient/cluster"
)

// edit modifies a healthy cluster in which store 5 is leaving.
type edit = func(*fakePD)

func editStores(change func(*cluster.Store), ids ...id) edit {
	return func(f *fakePD) {
		for _, n := range ids {
			change(f.store(n))
		}
	}
}

func offlineStores(ids ...id) edit {
	return func(f *fakePD) {
		for _, n := range ids {
			f.store(n).State, f.store(n).StateName = cluster.Offline, cluster.StateOffline
			f.snap.Limits[n] = cluster.StoreLimit{AddPeer: 15, RemovePeer: cluster.LimitUnlimited}
		}
	}
}

// plannedScaleIn sets store 5 back to Up and diagnoses a planned scale-in of the given stores.
func plannedScaleIn(ids ...id) edit {
	return func(f *fakePD) {
		f.store(5).State, f.store(5).StateName, f.subjects = cluster.Up, cluster.StateUp, append([]id{}, ids...)
	}
}

func noHeartbeatFor(age time.Duration, ids ...id) edit {
	return editStores(func(s *cluster.Store) {
		s.LastHeartbeat = noon.Add(-age)
		if s.State == cluster.Up && age > 30*time.Minute {
			s.StateName = cluster.StateDown
		} else if s.State == cluster.Up {
			s.StateName = cluster.StateDisconnected
		}
	}, ids...)
}

func respondingStores(ids ...id) edit {
	return editStores(func(s *cluster.Store) { s.Doubt = cluster.DoubtResponds }, ids...)
}

func noHeartbeatEver(ids ...id) edit {
	return editStores(func(s *cluster.Store) { s.LastHeartbeat = time.Time{} }, ids...)
}

// regionListFails makes the list of the Regions of a store fail.
func regionListFails(store id) edit { return func(f *fakePD) { f.unreadableStore = store } }

// addPeerLimit sets how many peers some stores may add in a minute.
func addPeerLimit(rate float64, ids ...id) edit {
	return func(f *fakePD) {
		for _, n := range ids {
			f.snap.Limits[n] = cluster.StoreLimit{AddPeer: rate, RemovePeer: 15}
		}
	}
}

// spareBytes sets the bytes that the stores can receive before they are low on space.
func spareBytes(bytes int, ids ...id) edit {
	return editStores(func(s *cluster.Store) { s.Available.Bytes = uint64(tebibyte/5 + bytes) }, ids...)
}

func fullStores(ids ...id) edit { return spareBytes(-tebibyte/10, ids...) }

func busyStores(ids ...id) edit {
	return editStores(func(s *cluster.Store) { s.IsBusy = true }, ids...)
}

func forceDeletedStores(ids ...id) edit {
	return editStores(func(s *cluster.Store) { s.PhysicallyDestroyed = true }, ids...)
}

func slowStore(store id, score int, write time.Duration) edit {
	return editStores(func(s *cluster.Store) { s.SlowScore, s.WriteLatency = score, &write }, store)
}

func storeLabel(key, value string, ids ...id) edit {
	return editStores(func(s *cluster.Store) { s.Labels = append(s.Labels, cluster.Label{Key: key, Value: value}) }, ids...)
}

func evictLeaderOn(ids ...id) edit { return func(f *fakePD) { f.snap.EvictLeader = ids } }

func withoutStores(ids ...id) edit {
	return func(f *fakePD) {
		f.snap.Stores = slices.DeleteFunc(f.snap.Stores, func(s cluster.Store) bool {
			return slices.Contains(ids,
				s.ID)
		})
	}
}

var (
	tombstoneStore8 = editStores(func(s *cluster.Store) { s.State = cluster.Tombstone }, 8)
	// store2OnHost1 puts store 2 on the machine of store 1.
	store2OnHost1 = editStores(func(s *cluster.Store) { s.Address = "10.0.1.1:20161" }, 2)
	hungStore2    = editStores(func(s *cluster.Store) { s.Hangs, s.LeaderCount = true, 1 }, 2)
)

// isolatedZones puts the stores into the zones that the letters name, and keeps replicas apart.
func isolatedZones(zones string) edit {
	return func(f *fakePD) {
		for i := range f.snap.Stores {
			storeLabel("zone", zones[i:i+1], f.snap.Stores[i].ID)(f)
		}

		f.snap.Replication.LocationLabels, f.snap.Replication.IsolationLevel = []string{"zone"}, "zone"
		for i := range f.snap.Rules {
			f.snap.Rules[i].LocationLabels, f.snap.Rules[i].IsolationLevel = []string{"zone"}, "zone"
		}
	}
}

// ruleForStores adds a rule that accepts only some stores.
func ruleForStores(name string, ids ...id) edit {
	return func(f *fakePD) {
		storeLabel("disk", "ssd", ids...)(f)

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
	withoutStores(3)(f)

	f.regions = nil
	for range 40 {
		f.addRegion(5, 1, 2, 4).Peers[3].Role = cluster.Learner
	}
}

func removePeerLimit(rate float64, store id) edit {
	return func(f *fakePD) { f.snap.Limits[store] = cluster.StoreLimit{AddPeer: 200, RemovePeer: rate} }
}

// emptyStores adds stores without Regions.
func emptyStores(ids ...id) edit {
	return editStores(func(s *cluster.Store) { s.RegionCount = 0 }, ids...)
}

// zonesWithoutIsolation is like isolatedZones without an isolation level.
func zonesWithoutIsolation(zones string) edit {
	return func(f *fakePD) {
		isolatedZones(zones)(f)
		f.snap.Replication.IsolationLevel, f.snap.Rules[0].IsolationLevel = "", ""
	}
}

// offlineTiFlashStore gives table 45 two TiFlash replicas, and lets one of their stores leave.
func offlineTiFlashStore(f *fakePD) {
	storeLabel("engine", "tiflash", 91, 92)(f)
	offlineStores(91)(f)

	f.snap.Rules = append(f.snap.Rules, cluster.Rule{
		GroupID: "tiflash", ID: "table-45-r", Role: cluster.RoleLearner, Count: 2,
		LabelConstraints: []cluster.LabelConstraint{{Key: "engine", Op: "in", Values: []string{"tiflash"}}},
	})

	f.regions = nil
	r := f.addRegion(1, 2, 3, 91, 92)
	r.Peers[3].Role, r.Peers[4].Role = cluster.Learner, cluster.Learner
}

// computeNode adds store 6 as a TiFlash compute node, and a rule that excludes only engine=tiflash.
func computeNode(f *fakePD) {
	storeLabel("engine", "tiflash_compute", 6)(f)
	f.snap.Rules[0].LabelConstraints = []cluster.LabelConstraint{{Key: "engine", Op: "notIn", Values: []string{"tiflash"}}}
}

func noRules(f *fakePD) { f.snap.Replication.EnablePlacementRules, f.snap.Rules = false, nil }

// keyRangeGap makes PD report a hole in the key space.
func keyRangeGap(f *fakePD) { f.gapErr = errors.New("a gap") }

func schedulingHalted(f *fakePD) { f.snap.Schedule.HaltScheduling = true }

func unsafeRecoveryRunning(f *fakePD) { f.snap.UnsafeRecovery = "collecting" }

func pausedCheckers(checkers ...string) edit {
	return func(f *fakePD) { f.snap.PausedCheckers = checkers }
}

func pdVersion(v string) edit { return func(f *fakePD) { f.snap.PDVersion = v } }

func operatorLimit(n int) edit { return func(f *fakePD) { f.snap.Schedule.ReplicaScheduleLimit = n } }

func pdJustRestarted(f *fakePD) { f.started = noon.Add(-90 * time.Second) }

func pdElectedAgo(ago time.Duration) edit {
	return editEvidence(func(ev *Evidence) { ev.PDElected = noon.Add(-ago) })
}

func scheduleDenyLabel(f *fakePD) {
	f.labels = []cluster.RegionLabelRule{{
		ID: "schema/secret/t", Labels: []cluster.RegionLabel{{Key: "schedule", Value: "deny"}},
		Ranges: []cluster.KeyRange{{Start: []byte("k000"), End: []byte("k003")}},
	}}
}

// addRegionOn adds a Region, which is led from the second of its stores.
func addRegionOn(on ...id) edit { return func(f *fakePD) { f.addRegion(on...) } }

// singleRegionOn replaces all Regions with one that has its voters on the given stores.
func singleRegionOn(on ...id) edit {
	return func(f *fakePD) {
		f.regions = nil
		f.addRegion(on...)
	}
}

// editLastRegion changes the Region that was added last.
func editLastRegion(change func(*cluster.Region)) edit {
	return func(f *fakePD) { change(&f.regions[len(f.regions)-1]) }
}

var (
	lastRegionLeaderless   = editLastRegion(func(r *cluster.Region) { r.Leader = cluster.Peer{} })
	lastRegionInJointState = editLastRegion(func(r *cluster.Region) { r.Peers[0].Role = cluster.DemotingVoter })
	lastPeerIsLearner      = editLastRegion(func(r *cluster.Region) { r.Peers[len(r.Peers)-1].Role = cluster.Learner })
	lastPeerIsDown         = editLastRegion(func(r *cluster.Region) { r.Down = []cluster.DownPeer{{Peer: r.Peers[len(r.Peers)-1]}} })
)

func leadersOnOfflineStore(f *fakePD) {
	for i := range f.regions {
		f.regions[i].Leader = f.regions[i].Peers[0]
	}
}

func newOperator(age time.Duration, brief string) cluster.Operator {
	return cluster.Operator{
		RegionID: 1000, Desc: "replace-rule-offline-peer", Brief: brief, Kinds: []string{"replica", "region"},
		CreatedAt: noon.Add(-age - time.Second), StartedAt: noon.Add(-age), FinishedAt: noon.Add(-age),
	}
}

// runningOperator starts an operator for Region 1000, which is at the last but one of its steps.
func runningOperator(age time.Duration, brief string, steps ...string) edit {
	op := newOperator(age, brief)
	op.Steps, op.CurrentStep = steps, max(0, len(steps)-2)
	if brief == "" {
		op.Desc = leaveJointState
	}

	return func(f *fakePD) { f.running = append(f.running, op) }
}

// finishedOperator adds a finished operator for Region 1000.
func finishedOperator(age time.Duration, brief, status string) edit {
	op := newOperator(age, brief)
	op.Status = status
	return func(f *fakePD) { f.records = append(f.records, op) }
}

const toStore4 = "mv peer: store [5] to [4]"

// regionMovedAgo adds an operator record for a Region that left store 5.
func regionMovedAgo(ago time.Duration) edit { return finishedOperator(ago, toStore4, "SUCCESS") }

// pastRegionCount adds an earlier sample of the Region count of store 5.
func pastRegionCount(ago time.Duration, regions int) edit {
	return func(f *fakePD) {
		f.past.Counts = append(f.past.Counts, movement.Sample{At: noon.Add(-ago), Regions: regions})
	}
}

// noProgress simulates ten minutes without progress.
func noProgress(f *fakePD) { pastRegionCount(10*time.Minute, len(f.regions))(f) }

func ownLimit(l movement.OwnLimit) edit {
	return func(f *fakePD) { f.ownLimits = append(f.ownLimits, l) }
}

var leftoverCordon = movement.OwnLimit{Kind: movement.CordonLimit, Stores: []id{4}, IsLeftOver: true, Reason: "it has ended"}

func editEvidence(add func(*Evidence)) edit {
	return func(f *fakePD) { f.evidenceEdits = append(f.evidenceEdits, add) }
}

// hostProcess sets the result of inspecting a store's host.
func hostProcess(store id, h liveness.Process) edit {
	h.Name, h.Unit = cmp.Or(h.Name, "h"+store.String()), cmp.Or(h.Unit, "tikv.service")
	return editEvidence(func(ev *Evidence) { ev.Hosts[store] = h })
}

func tableInfo(t cluster.TableInfo) edit {
	return editEvidence(func(ev *Evidence) { ev.Tables[cluster.Table{ID: 45}] = t })
}

// store2NotInTopology takes store 2 out of the topology.
var store2NotInTopology = editEvidence(func(ev *Evidence) { ev.Nodes = slices.Delete(ev.Nodes, 1, 2) })

// peerDownOnStore2 makes the leader of the last Region report its peer on store 2 as down.
var peerDownOnStore2 = editLastRegion(func(r *cluster.Region) { r.Down = []cluster.DownPeer{{Peer: *r.PeerOn(2)}} })
