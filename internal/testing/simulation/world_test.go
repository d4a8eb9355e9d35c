package simulation

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ebb/internal/host/ownership/ownershiptest"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

type storeID = cluster.StoreID

// The cluster has the TiKV stores 1 to 6, each on its own host, in the zones {1, 4}, {2, 5} and {3, 6}.
// Every Region has one voter in each zone. The hosts of the stores 1, 2 and 6 also run PD, which keeps
// its data below the log directory of the store.
const (
	clusterID, otherClusterID = 7034215976384921731, 7111111111111111111

	tikvCount = 6
	// bystander is a store that no scenario names. Forged keys point to it.
	bystander storeID = 1
	// storeLimit differs from PD's default, so that a guessed value is not taken for a restored one.
	storeLimit = 20
	// tick is the time in which PD moves one peer off each Offline store.
	// It is not a round number, so that PD does not act at the same instant as ebb, in a random order.
	tick = 10*time.Second - 7*time.Microsecond
	// statusPort is one on which nothing listens: ebb dials status ports without the simulation.
	statusPort = 61180
)

var pdHosts = []storeID{1, 2, 6}

func hostOf(id storeID) string             { return "127.70.0." + id.String() }
func dirOf(id storeID, name string) string { return "/srv/" + id.String() + "/" + name }
func pdURL(id storeID) string              { return "http://" + hostOf(id) + ":2379" }
func zoneMateOf(id storeID) storeID        { return (id+2)%tikvCount + 1 }

func topologyLine(id storeID) string {
	return fmt.Sprintf("  - {host: %s, status_port: %d, deploy_dir: %s, data_dir: %s, log_dir: %s}\n",
		hostOf(id), statusPort, dirOf(id, "deploy"), dirOf(id, "data"), dirOf(id, "shared"))
}

// world is one run of the simulation: a cluster with its hosts and operators, in virtual time.
type world struct {
	t      *testing.T
	plan   *testCase
	dir    string // has the topology and the home directories of the operators
	start  time.Time
	random *rand.Rand
	// ctx ends the background goroutines, which running counts.
	ctx     context.Context
	running sync.WaitGroup

	// mu guards the rest, and the state of all processes. It is never held while time passes.
	mu        sync.Mutex
	pd        *pdtest.PD
	otherPD   *pdtest.PD // if set, it has taken over the URLs
	swappedAt time.Time
	machines  map[storeID]*machine            // by the ID of their first store
	disks     map[storeID]ownershiptest.Files // by store; the disk of a replaced machine still exists
	storeIDs  []storeID                       // all that have existed
	beating   map[storeID]bool                // whether the store sends heartbeats
	history   map[string]string               // the first value of each key of ebb
	processes []*process
	recovery  time.Time // when the last temporary fault ends

	overloaded      bool // PD responds with status 503
	pdLeftTopology  bool // the PD beside store 6 is no longer in the topology
	isPDRestored    bool // PD has started from a backup
	tampered        bool // a key of ebb was corrupted or forged
	needsPerson     bool // an event has changed the cluster so that a rerun may be refused
	firedEventCount int
	usesJSON        bool // see useJSON

	clockSkews map[string]time.Duration // by operator, in addition to that of the plan

	stalledStore storeID // PD moves no peer off it

	prometheus *prometheus // nil unless the scenario adds it

	pdMembers map[storeID]*pdMember // by host; nil while all of them serve pd

	requests     map[requestText]request // see parseRequestOnce
	lastSnapshot cachedSnapshot

	oracle oracle
	tally  tally
	trace  []string
}

func newWorld(ctx context.Context, t *testing.T, plan *testCase, dir string) *world {
	w := &world{
		t: t, plan: plan, dir: dir, ctx: ctx, random: rand.New(rand.NewPCG(hashOf(plan.name), 0)),
		machines: map[storeID]*machine{}, disks: map[storeID]ownershiptest.Files{},
		beating: map[storeID]bool{}, history: map[string]string{}, requests: map[requestText]request{},
	}
	w.oracle = newOracle(w)
	w.pd = plan.newPD(clusterID)

	text := "global: {user: root}\npd_servers:\n"
	for _, id := range pdHosts {
		text += fmt.Sprintf("  - {host: %s, data_dir: %s}\n", hostOf(id), dirOf(id, "shared/pd"))
	}

	text += "tikv_servers:\n"

	for id := storeID(1); id <= tikvCount; id++ {
		w.deploy(id, id)
		text += topologyLine(id)
	}

	w.writeTopology(text)
	time.Sleep(time.Hour) // ebb does not trust a PD leader that has just started
	w.start = time.Now()

	return w
}

// newPD returns a healthy cluster. Two of them differ only in their ID.
func (c *testCase) newPD(id uint64) *pdtest.PD {
	pd := pdtest.Start(c.profile(), pdtest.InMemory(pdURL(pdHosts[0]), pdURL(pdHosts[1]), pdURL(pdHosts[2])))
	pd.Edit(func(s *pdtest.State) { s.ClusterID, s.Obey = id, true })
	pd.Put("/pd/cluster_id", binary.BigEndian.AppendUint64(nil, id))
	pd.SetConfig("replication.location-labels", "zone")
	pd.SetRules(defaultRule())
	pd.AddRegions(c.regionCount(), 1, 2, 3)

	for id := storeID(1); id <= tikvCount; id++ {
		register(pd, id, id)
	}

	for i := range c.regionCount() {
		pd.EditRegion(regionID(i), func(r *cluster.Region) {
			for p, id := range initialVoters[i%len(initialVoters)] {
				r.Peers[p].StoreID = id
			}

			r.Leader = r.Peers[0]
		})
	}

	return pd
}

// initialVoters has the stores of each Region, the leader first. A larger cluster repeats the list.
var initialVoters = [][3]storeID{
	{1, 2, 3}, {2, 4, 6}, {3, 4, 5}, {4, 2, 3}, {5, 1, 6}, {6, 1, 5},
	{5, 3, 1}, {5, 6, 4}, {2, 6, 1}, {4, 6, 2}, {1, 3, 2}, {3, 5, 4},
}

func regionID(index int) cluster.RegionID { return cluster.RegionID(1000 + index) }

func defaultRule() cluster.Rule {
	return cluster.Rule{GroupID: "pd", ID: "default", Role: cluster.RoleVoter, Count: 3, LocationLabels: []string{"zone"}}
}

// register adds the store id, which runs on the given host, to PD.
func register(pd *pdtest.PD, id, host storeID) {
	pd.AddStores(id)
	pd.Edit(func(s *pdtest.State) { s.Limits[id] = cluster.StoreLimit{AddPeer: storeLimit, RemovePeer: storeLimit} })
	pd.EditStore(id, func(s *cluster.Store) {
		s.Address, s.StatusAddress = hostOf(host)+":20160", fmt.Sprint(hostOf(host), ":", statusPort)
		s.DeployPath = dirOf(host, "deploy/bin")
		s.Labels = []cluster.Label{{Key: "zone", Value: fmt.Sprint("z", host%3)}}
	})
}

func (w *world) logf(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf("%8s  ", time.Since(w.start).Round(100*time.Millisecond))+fmt.Sprintf(format, args...))
}

// locked calls f with the mutex held.
func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()

	f()
}

// recoverAfter ends a temporary fault by calling undo after d.
func (w *world) recoverAfter(d time.Duration, what string, undo func()) {
	if end := time.Now().Add(d); end.After(w.recovery) {
		w.recovery = end
	}

	w.running.Go(func() {
		if sleep(w.ctx, d) == nil {
			w.locked(func() {
				w.logf("RECOVERY %s", what)
				undo()
				w.updateHeartbeats()
			})
		}
	})
}

func sleep(ctx context.Context, d time.Duration) error {
	return pdclient.Sleep(ctx, d)
}

func (w *world) topologyPath() string { return filepath.Join(w.dir, "topology.yaml") }

func (w *world) readTopology() string {
	text, err := os.ReadFile(w.topologyPath())
	if err != nil {
		w.t.Error(err)
	}

	return string(text)
}

func (w *world) writeTopology(text string) {
	if err := os.WriteFile(w.topologyPath(), []byte(text), 0o600); err != nil {
		w.t.Error(err)
	}
}

// deleteTopologyLines deletes the instances that have a directory.
func (w *world) deleteTopologyLines(dir string) {
	lines := slices.Collect(strings.Lines(w.readTopology()))
	w.writeTopology(strings.Join(slices.DeleteFunc(lines, func(s string) bool { return strings.Contains(s, dir) }), ""))
}

func (w *world) isInTopology(id storeID) bool {
	return strings.Contains(w.readTopology(), dirOf(id, "deploy"))
}

func (w *world) isMarkedOffline(id storeID) bool {
	return slices.ContainsFunc(strings.Split(w.readTopology(), "\n"), func(line string) bool {
		return strings.Contains(line, dirOf(id, "deploy")) && strings.Contains(line, "offline: true")
	})
}

// hasData reports whether a TiKV could still start from the disk of a store.
func (w *world) hasData(id storeID) bool {
	return hasDatabase(w.disks[id], dirOf(id%successorOffset, "data"), id)
}

// updateHeartbeats tells PD which stores run and reach it.
func (w *world) updateHeartbeats() {
	for id := range w.disks {
		m := w.machines[id%successorOffset]
		beats := m.store == id && m.active && !m.down && !m.partitioned

		switch _, known := w.pd.Store(id); {
		case !known, beats == w.beating[id]:
		case beats:
			w.pd.Revive(id)
		default:
			w.pd.Silence(id, 0)
		}

		w.beating[id] = beats
	}
}

// schedule does the work of PD and of Raft until the world ends.
func (w *world) schedule() {
	for sleep(w.ctx, tick) == nil {
		w.locked(func() {
			if w.isPDLost() {
				return
			}

			w.electLeaders()

			if w.plan.sequence != nil {
				w.oracle.checkMoves(w.pd.Schedule())
			} else {
				w.drainOfflineStores()
			}

			w.pd.EndScaleIns()
			w.pd.ExpireStaleLeases()
		})
	}
}

// drainOfflineStores moves one peer off each Offline store. Unlike [pdtest.PD.Schedule], it repairs nothing, so
// that a scenario keeps its dead store until ebb removes it.
func (w *world) drainOfflineStores() {
	if w.pd.Config("schedule.halt-scheduling") == "true" {
		return
	}

	before := w.snapshot()

	for _, id := range w.storeIDs {
		if before.isOffline(id) && id != w.stalledStore && w.pd.EffectiveLimit(id).RemovePeer >= 1 {
			w.movePeer(id)
		}
	}

	w.oracle.checkRepairsFirst()
}

// electLeaders replaces the leaders on failed stores, in the Regions that have a majority.
func (w *world) electLeaders() {
	now := w.snapshot()

	for i, voters := range now.voters {
		w.pd.EditRegion(regionID(i), func(r *cluster.Region) {
			if !now.isLive(r.Leader.StoreID) && now.hasMajority(voters, 0) {
				r.Leader = *r.PeerOn(voters[slices.IndexFunc(voters, now.isLive)])
			}
		})
	}
}

// movePeer moves one peer off a store, if possible within its zone, and reports whether it did.
func (w *world) movePeer(from storeID) bool {
	now := w.snapshot()

	for i, voters := range now.voters {
		region, _ := w.pd.Region(regionID(i))
		targets := slices.DeleteFunc(slices.Sorted(maps.Keys(now.stores)), func(id storeID) bool {
			return !now.canReceive(id) || w.pd.EffectiveLimit(id).AddPeer < 1 || region.PeerOn(id) != nil || now.stores[id].tiflash != now.stores[from].tiflash
		})

		if region.PeerOn(from) == nil || len(targets) == 0 || !now.hasMajority(voters, 0) {
			continue
		}

		sameZone := slices.IndexFunc(targets, func(id storeID) bool { return now.stores[id].zone == now.stores[from].zone })

		w.pd.EditRegion(region.ID, func(r *cluster.Region) {
			peer := r.PeerOn(from)
			peer.StoreID = targets[max(sameZone, 0)]
			r.Epoch.ConfVer += 2

			if r.Leader.StoreID == from {
				r.Leader = *peer
			}
		})

		return true
	}

	return false
}

// drain scales a store in without ebb, and without time passing.
func (w *world) drain(id storeID) {
	w.pd.EditStore(id, func(s *cluster.Store) { s.State = cluster.Offline })

	for moved := true; moved; {
		moved = w.movePeer(id)
	}

	w.pd.EndScaleIns()
}

// powerOff stops a machine. PD shows that its store has been silent for the given time.
func (w *world) powerOff(id storeID, since time.Duration) {
	m := w.machines[id]
	m.down = true
	w.updateHeartbeats()

	if _, known := w.pd.Store(m.store); known {
		w.pd.Silence(m.store, since)
	}

	w.electLeaders()
}

// powerOn starts a machine. Without PD's Tombstone record, nothing keeps its store out of the cluster.
func (w *world) powerOn(id storeID) {
	m := w.machines[id]
	if m.switchedOff {
		return
	}

	m.down, m.partitioned = false, false

	if _, known := w.pd.Store(m.store); !known && m.active && slices.Contains(w.storeIDs, m.store) {
		w.logf("store %d joins the cluster again", m.store)
		register(w.pd, m.store, id)
	}

	w.updateHeartbeats()
}

// snapshot is the state of the cluster at one moment.
type snapshot struct {
	stores map[storeID]storeState // those that PD has a record of
	voters [][]storeID            // by the index of the Region
	// isAwaitingPDResume is set between pd restore and pd resume.
	isAwaitingPDResume bool
}

type storeState struct {
	state   cluster.StoreState
	zone    string
	peers   int
	beating bool // it sends heartbeats
	silent  bool // PD shows that it does not
	full    bool
	tiflash bool
	forced  bool // PD has it as physically destroyed
	// lastHeartbeat is the one that PD shows.
	lastHeartbeat time.Time
}

// cachedSnapshot is a snapshot with the inputs from which it was built.
type cachedSnapshot struct {
	snapshot   snapshot
	time       time.Time
	generation uint64 // of PD
	storeIDs   []storeID
	beating    map[storeID]bool
}

// snapshot returns the current state, which the caller must not change. The oracle asks for it before every
// request, so it is built again only if one of its inputs has changed.
func (w *world) snapshot() snapshot {
	last, generation := &w.lastSnapshot, w.pd.Generation()

	isSamePD := last.generation == generation && last.time.Equal(time.Now())
	isSameStores := slices.Equal(last.storeIDs, w.storeIDs) && maps.Equal(last.beating, w.beating)

	if !isSamePD || !isSameStores {
		*last = cachedSnapshot{w.buildSnapshot(), time.Now(), generation, slices.Clone(w.storeIDs), maps.Clone(w.beating)}
	}

	return last.snapshot
}

func (w *world) buildSnapshot() snapshot {
	now := snapshot{stores: map[storeID]storeState{}}
	now.isAwaitingPDResume = w.isAwaitingPDResume()
	now.voters = make([][]storeID, w.plan.regionCount())

	for _, id := range w.storeIDs {
		if s, known := w.pd.Store(id); known {
			now.stores[id] = storeState{
				state: s.State, zone: s.Label("zone"), peers: s.RegionCount, forced: s.PhysicallyDestroyed,
				beating: w.beating[id], silent: time.Since(s.LastHeartbeat) > 20*time.Second, lastHeartbeat: s.LastHeartbeat,
				full: s.Available.Bytes < s.Capacity.Bytes/5, tiflash: s.Label("engine") == "tiflash",
			}
		}
	}

	for i := range now.voters {
		region, _ := w.pd.Region(regionID(i))
		now.voters[i] = make([]storeID, 0, len(region.Peers))

		for _, peer := range region.Peers {
			if peer.Role != cluster.Learner {
				now.voters[i] = append(now.voters[i], peer.StoreID)
			}
		}
	}

	return now
}

func (s snapshot) isLive(id storeID) bool { return !s.isRemoved(id) && !s.stores[id].silent }

func (s snapshot) isUp(id storeID) bool { return !s.isRemoved(id) && s.stores[id].state == cluster.Up }

func (s snapshot) isOffline(id storeID) bool { return !s.isRemoved(id) && !s.isUp(id) }

// isRemoved reports whether a store is Tombstone, or PD has no record of it.
func (s snapshot) isRemoved(id storeID) bool {
	store, known := s.stores[id]
	return !known || store.state == cluster.Tombstone
}

func (s snapshot) canReceive(id storeID) bool {
	return s.isUp(id) && s.isLive(id) && !s.stores[id].full
}

// hasMajority reports whether more than half of the voters are live, not counting the store stopped.
func (s snapshot) hasMajority(voters []storeID, stopped storeID) bool {
	live := 0

	for _, id := range voters {
		if id != stopped && s.isLive(id) {
			live++
		}
	}

	return 2*live > len(voters)
}
