package limits

import (
	"slices"

	"ebb/internal/analysis/diagnose"
	"ebb/pdclient/cluster"
)

// kinds has the noun for each cause of a lowered limit.
var kinds = map[Cause]diagnose.LimitKind{
	Paused:       diagnose.PauseLimit,
	WindowClosed: diagnose.WindowLimit,
	RateCapped:   diagnose.RateLimit,
	Cordoned:     diagnose.CordonLimit,
}

// OwnLimits returns the lowered limits that PD has, as evidence for a diagnosis.
func (s *State) OwnLimits() (all []diagnose.OwnLimit) {
	for _, status := range s.Statuses() {
		if status.Effect != InForce && !status.IsUnwanted() {
			continue
		}

		all = append(all, diagnose.OwnLimit{
			Kind:       kinds[status.Cause],
			Stores:     status.Stores,
			Actor:      status.Actor,
			IsBlocking: status.Effect == Blocking,
			IsLeftOver: status.Effect == LeftOver,
			Reason:     status.Reason,
			IsPermanent: slices.ContainsFunc(s.inForce, func(w Written) bool {
				return w.IsPermanent() && slices.Contains(status.Stores, w.Store)
			}),
		})
	}

	return all
}

// Forecast returns a sentence for each lowered limit, for the plan of a command that reconciles the limits. leaving
// are the stores that the command scales in.
func (s *State) Forecast(leaving []cluster.StoreID) (sentences []string) {
	if s.cluster.Snapshot == nil {
		return nil
	}

	snap, after := *s.cluster.Snapshot, *s
	snap.Stores, after.cluster.Snapshot = slices.Clone(snap.Stores), &snap

	for _, id := range leaving {
		if store := snap.Store(id); !store.Gone() {
			store.State = cluster.Offline
		}
	}

	after.decide(s.cluster.Repair)

	for _, status := range s.Statuses() {
		text := status.String()

		switch {
		case status.YieldsTo == NoProcess && slices.ContainsFunc(status.Stores, func(id cluster.StoreID) bool { return slices.Contains(leaving, id) }):
			// The command can be the missing process.
		case status.IsUnwanted():
			text += "; this command will restore the store limits"
		case status.Effect == NotApplied && status.Cause == Paused:
			text += "; this command will apply the pause again"
		case status.Effect == InForce && status.Cause == Cordoned:
			if ids := after.yieldingStores(status.Stores); len(ids) > 0 {
				text += "; this scale-in needs target stores, and will override the cordon of " + cluster.StoresText(ids)
			}
		}

		sentences = append(sentences, text)
	}

	return sentences
}

// yieldingStores returns those of the stores whose cordon yields to a scale-in.
func (s *State) yieldingStores(stores []cluster.StoreID) (ids []cluster.StoreID) {
	for _, status := range s.Statuses() {
		for _, id := range status.Stores {
			if status.YieldsTo == ForScaleIn && slices.Contains(stores, id) {
				ids = append(ids, id)
			}
		}
	}

	return ids
}
