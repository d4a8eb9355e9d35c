package simulation

import "slices"

// This file has the invariants for force-remove --rebuild, which works on the host of a store that still has peers.

var (
	movingData   = lockedChange{"moved the data of a store", lockKey, storeReads}
	startingUnit = lockedChange{"started a unit", lockKey, storeReads}
)

func (a *approval) rebuilds() bool { return a.by.line.has("--rebuild") }

// checkDataMove is called before a process moves the data of a store that it may rebuild.
func (o *oracle) checkDataMove(p *process, m *machine, dir string) {
	id, now, then := m.store, o.world.snapshot(), p.audit.checkpoint

	o.checkLocked(p, movingData)

	switch {
	case dir != dirOf(m.host, "data"):
		o.report(p, invariantApproval, "it moved %s of store %d, which has no data", dir, id)
	case !now.isRemoved(id) && !now.stores[id].forced && !then.stores[id].forced:
		o.report(p, invariantApproval, "it moved the data of store %d, which is not marked as destroyed", id)
	case m.active || !m.masked:
		o.report(p, invariantApproval, "it moved the data of store %d, whose unit can run", id)
	}

	for i, voters := range now.voters {
		if slices.Contains(voters, id) && !now.hasMajority(voters, id) && !then.hasMajority(then.voters[i], id) {
			o.report(p, invariantMajority, "it moved the data of store %d, which Region %d needs", id, regionID(i))
		}
	}
}

// checkUnitStart is called before a process starts the unit of a machine.
func (o *oracle) checkUnitStart(p *process, m *machine) {
	o.checkLocked(p, startingUnit)

	switch id := m.store; {
	case m.isRebuilt && o.mayRebuild(p, id-successorOffset): // the response to an earlier start was lost
	case !o.mayRebuild(p, id):
		o.report(p, invariantApproval, "it started the unit of store %d without approval", id)
	case o.world.hasData(id):
		o.report(p, invariantIdentity, "it started the destroyed store %d on its old data", id)
	}
}

func (o *oracle) mayRebuild(p *process, id storeID) bool {
	return slices.ContainsFunc(o.approvalsFor(p, id), (*approval).rebuilds)
}

// checkRebuilt is called when a rebuild has exited with 0, and its store is Tombstone.
func (o *oracle) checkRebuilt(p *process, id storeID) {
	switch w := o.world; {
	case !w.hasSuccessor(id):
		o.report(p, invariantSuccess, "it exited with 0, but no new store has replaced store %d", id)
	case !w.hasData(id) && w.findOldCopy(id) == "":
		o.report(p, invariantApproval, "it exited with 0, but the old copy of store %d is gone", id)
	}
}

// isOnlyRebuilt reports whether a job rebuilds a store, and no plain force-remove can have ended its approval.
func (o *oracle) isOnlyRebuilt(id storeID) bool {
	forced := slices.DeleteFunc(o.approvalsOf(id), func(a *approval) bool { return !a.destroy || !a.isStored() })
	return len(forced) > 0 && !slices.ContainsFunc(forced, func(a *approval) bool { return !a.rebuilds() })
}
