package decommission

import (
	"fmt"
	"testing"
	"time"

	"ebb/internal/change"
	"ebb/pdclient/cluster"
)

func (f *fencing) forceRemove() (ended, said string) {
	f.Nodes = f.nodes(f.ids...)

	plan, err := f.PlanForceRemove(f.ctx, "pd-ctl")
	if err != nil {
		f.Fatal(err)
	}

	if ended, said = f.run(f.ctx, &plan.WriteOff); ended == done {
		// It shows in what was done.
		_, _ = plan.Forget.Run(f.ctx, func(*change.Step) error { return nil }, nil)
	}

	return ended, fmt.Sprintln(said, plan.Instead)
}

// accepted takes the power of the machine, and the risk of that.
func (f *fencing) accepted() { f.down(); f.Risks = []string{RiskUnfenced} }

func writtenOff(s *cluster.Store) { offline(s); s.PhysicallyDestroyed = true }

const forced = "force 4, topology"

// Nothing is deleted in PD unless every Region was seen to survive, also after the fencing.
func TestForceRemoveKeepsEveryRegion(t *testing.T) {
	lose := func(f *fencing) { f.regions = append(f.regions, region(9, 1, 4)) }
	longDead := func(f *fencing) { lose(f); f.store.LastHeartbeat = now.Add(-time.Hour) }

	try(t, newFencing, (*fencing).forceRemove, []trial[*fencing]{
		{"all is well", func(*fencing) {}, done, "mask, " + forced, "none of 2 Regions"},
		{"Up", func(f *fencing) { *f.store = tikv(4) }, refused, "", "ebb scale-in"},
		{"Tombstone", func(f *fencing) { tombstone(f.store) }, refused, "", "ebb prune"},
		{"Offline after the plan", func(f *fencing) {
			f.between = func() { offline(f.store) }
		}, stopped, "", "was Up"},
		{"PD's members are not known", func(f *fencing) {
			f.Snap.Members, f.pds = nil, ""
		}, cannotTell, "", "PD members"},
		{"an unsafe recovery runs", func(f *fencing) {
			f.Snap.UnsafeRecovery = "running"
		}, refused, "", "unsafe-recovery"},
		{"that is not known", func(f *fencing) {
			f.Snap.Unread[cluster.FieldUnsafeRecovery] = errLost
		}, cannotTell, "", "unsafe-recovery"},

		{"a Region loses its majority", lose, refused, "", "Region 9: 1 of 2 voters left, keys [09, 0A)"},
		{"the store can still come back", lose, refused, "", "not yet: store 4"},
		{"it has been dead for long", longDead, refused, "", "pd-ctl unsafe remove-failed-stores 4}"},
		{"it runs without PD", func(f *fencing) {
			longDead(f)
			f.unit["MainPID"] = "7"
		}, refused, "", "repair the connection between PD and store 4"},
		{"one loses it after the plan", func(f *fencing) {
			f.between = func() { lose(f) }
		}, stopped, "mask", "majority"},
		{"another dead store matters", func(f *fencing) {
			dead(&f.stores[2])
		}, refused, "", "also dead: store 3"},
		{"one has no leader", func(f *fencing) {
			f.regions[1].Leader = cluster.Peer{}
		}, cannotTell, "", "have no leader"},
		{"one has not reported", func(f *fencing) {
			f.unreported = 1
		}, cannotTell, "", "have sent no heartbeat"},
		{"that is not known either", func(f *fencing) {
			f.fail["reported"] = errLost
		}, cannotTell, "", "could not read"},
		{"the list breaks off", func(f *fencing) {
			f.fail["regions"] = errLost
		}, cannotTell, "", "could not read"},
		{"the list is empty", func(f *fencing) { f.regions = nil }, cannotTell, "", "cache can be empty"},

		{"the last TiFlash replica", func(f *fencing) {
			f.store.Labels, f.regions[0].Peers[2].Role = tiflash(4).Labels, cluster.Learner
		}, done, "mask, " + forced, "1 Region would lose the last TiFlash replica"},
		{"PD will not replace the peers", func(f *fencing) {
			f.Snap.Schedule.HaltScheduling = true
		}, done, "mask, " + forced, "halt-scheduling"},
		{"a new TiKV waits at its address", func(f *fencing) {
			f.more = []string{duplicated + ` "]`}
		}, done, "force 4", ""},
		{"PD's answer is lost", func(f *fencing) {
			f.fail["force 4"] = errLost
		}, stopped, "mask, force 4", "unknown outcome"},
		{"only the topology is left", func(f *fencing) {
			writtenOff(f.store)
			tombstone(f.store)
		}, done, "topology", ""},
	})
}

// The risk covers a machine that cannot be asked, and never a store that runs.
func TestForceRemoveWithTheRisk(t *testing.T) {
	accepted := func(b *bench) *fencing {
		f := newFencing(b)
		f.accepted()

		return f
	}

	try(t, accepted, (*fencing).forceRemove, []trial[*fencing]{
		{"it is taken", func(*fencing) {}, done, forced, ""},
		{"it is not taken", func(f *fencing) { f.Risks = nil }, refused, "", "it can still be running"},
		{"it is not there", func(f *fencing) { f.login = nil }, refused, "", "leave it out"},
		{"an empty name takes no other", func(f *fencing) {
			f.Risks, f.regions[0] = append(f.Risks, ""), region(1, 1, 4)
		}, refused, "", "no majority"},
		{"the machine refuses connections", func(f *fencing) { f.answer(PortClosed) }, done, forced, ""},
		{"a port is open", func(f *fencing) {
			f.ports[tikvAddress] = PortOpen
		}, refused, "", "may be running"},
		{"a port opens later", func(f *fencing) {
			f.between = func() { f.answer(PortOpen) }
		}, stopped, "", "ALIVE"},
		{"a heartbeat while it is watched", func(f *fencing) {
			f.events[25*time.Second] = f.beat
		}, stopped, "", "ALIVE"},
		{"a heartbeat while the Regions are read", func(f *fencing) {
			f.between = func() { f.after["scan"] = f.beat }
		}, stopped, "", "has sent a heartbeat"},
		{"no store sends heartbeats", func(f *fencing) { f.stale = true }, stopped, "", unfenced},
		{"the hook fails", func(f *fencing) {
			f.Hook, f.fail["off 10.0.0.4"] = "hook", errHost
		}, done, "off 10.0.0.4, " + forced, ""},
		{"the hook fails without it", func(f *fencing) {
			f.Hook, f.fail["off 10.0.0.4"], f.Risks = "hook", errHost, nil
		}, stopped, "off 10.0.0.4", unfenced},
		{"one of two stores wakes up", func(f *fencing) {
			f.secondDead()
			f.events[25*time.Second] = func() { f.stores[4].LastHeartbeat = f.clock }
		}, stopped, "", "ALIVE"},
		{"PD has the first of two already", func(f *fencing) {
			f.secondDead()
			writtenOff(f.store)
		}, done, "force 5, topology", ""},
	})
}
