package fence

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/host"
	"ebb/internal/plan/preflight"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// AdviseReconnecting returns the advice for a store that is running but sends no heartbeats.
func (f *Store) AdviseReconnecting() advice.Advice {
	return advice.Text("repair the connection between PD and store " + f.StoreID.String() + ", whose process is running. " +
		"If it is still starting, wait; if it hangs, stop it on its host")
}

// CheckHeartbeatAge returns a refusal unless the store has been silent for cluster.DisconnectedAfter or is
// meant to be stopped alive. A running store can be scaled in without loss instead. s is PD's record at
// the time at.
func (f *Store) CheckHeartbeatAge(s *cluster.Store, at time.Time) []finding.Finding {
	found := finding.Finding{
		Name:   "store-state",
		Result: finding.Problem,
		Stores: []cluster.StoreID{f.StoreID},
	}
	age, heard := s.HeartbeatAge(at)

	switch {
	case s.Address == "" && !s.PhysicallyDestroyed:
		found.Summary = s.String() + " cannot be fenced: PD has no valid address for it"
		found.Remediation = advice.New("let PD replace its peers, which needs no address: %v", f.CheckScaleIn())

	case !heard:
		found.Result = finding.Inconclusive
		found.Summary = s.String() + ": PD has received no heartbeat yet, " +
			"so it is unknown how long the store has been down"
		found.Remediation = advice.New("wait a minute and run the command again; "+
			"if the store never starts, take it offline: %v", f.CheckScaleIn())

	case !s.HasRecentHeartbeat(at), f.stopsAlive:
		return nil

	default:
		instead := advice.New("take it offline without data loss: %v", f.CheckScaleIn())
		if s.Leaving() {
			instead = advice.New("watch its scale-in, which loses no data: %v", advice.Watch.On(f.Cluster.Request.ClusterArgs))
		}

		retry := (cluster.DisconnectedAfter - age + preflight.ClockSlack).Truncate(time.Second)
		found.Summary = fmt.Sprintf("%s: last heartbeat %s ago, so it may still be running",
			s, age.Round(time.Second))
		found.Remediation = advice.New(
			"if the store is down, retry in %s, after %s without a heartbeat; if it is running, %s",
			retry, cluster.DisconnectedAfter, instead)
	}

	return []finding.Finding{found}
}

// filterSilent returns the stores that are silent now, and adds a refusal to the others.
func (f *Fencer) filterSilent(ctx context.Context, fences []*Store) []*Store {
	now := f.Cluster.ReadStores(ctx)

	return lists.Where(fences, func(one *Store) bool { return one.checkSilent(now) })
}

// checkSilent reports whether the store passes CheckHeartbeatAge in now. Otherwise it adds a finding.
func (f *Store) checkSilent(now host.StoreList) bool {
	s := now.Stores[f.StoreID]
	if s == nil {
		reason := "PD has no record of it"
		if now.Err != nil {
			reason = now.Err.Error()
		}

		f.AddFinding(finding.Inconclusive, "heartbeat",
			"cannot read the heartbeats of "+f.String()+" from PD",
			advice.Text("run the command again"),
			reason)

		return false
	}

	running := f.CheckHeartbeatAge(s, now.ReadAt)
	f.Findings = append(f.Findings, running...)

	return running == nil
}

// watchHeartbeats checks that PD receives no heartbeat from the stores during the window. PD keeps the
// last heartbeat of each store, so polling misses none. The window is measured on the local clock, which a
// PD leader change does not affect.
func (f *Fencer) watchHeartbeats(ctx context.Context, fences []*Store) {
	first, end := f.Cluster.ReadStores(ctx), f.Cluster.Now().Add(f.Window)
	last := first

	for f.Cluster.Now().Before(end) && f.Cluster.Sleep(ctx, min(5*time.Second, end.Sub(f.Cluster.Now()))) == nil {
		last = f.Cluster.ReadStores(ctx)

		// A new PD leader reports the heartbeats that were last persisted (every 5 minutes; PD 4.0 to
		// master), so the window starts over.
		if slices.ContainsFunc(fences, func(one *Store) bool { return last.HeartbeatAdvance(first, one.StoreID) < 0 }) {
			first, end = last, f.Cluster.Now().Add(f.Window)
		}
	}

	others := false // unless some store sent a heartbeat, PD's data may be stale
	for id := range last.Stores {
		others = others || last.HeartbeatAdvance(first, id) > 0
	}

	for _, one := range fences {
		switch {
		case !one.checkSilent(first) || !one.checkSilent(last):

		case last.HeartbeatAdvance(first, one.StoreID) != 0:
			one.AddFinding(finding.Problem, "heartbeat", one.String()+" sent a heartbeat during the check",
				advice.New("run the command again; if the store is running, take it offline: %v",
					one.CheckScaleIn()))

		case !others:
			one.AddFinding(finding.Inconclusive, "heartbeat",
				"PD received no heartbeat from any store during the check, "+
					"so there is no proof that "+one.String()+" is down",
				advice.New("check that PD is healthy, then run the command again: %v", advice.PDHealth.On(f.Cluster.Request.ClusterArgs)))

		default:
			one.startTime = first.Stores[one.StoreID].StartTime
			one.lastHeartbeat = last.Stores[one.StoreID].LastHeartbeat
			one.AddFinding(finding.OK, "heartbeat",
				fmt.Sprintf("PD received no heartbeat from %s during the %s check",
					one, f.Window), advice.Advice{})
		}
	}
}
