package limits

import (
	"slices"

	"ebb/internal/analysis/movement"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// OwnLimits returns the lowered limits that PD has, as evidence for a diagnosis.
func (s *State) OwnLimits() (all []movement.OwnLimit) {
	for _, status := range s.Statuses() {
		if status.Effect != InForce && !status.IsUnwanted() {
			continue
		}

		all = append(all, movement.OwnLimit{
			Kind:       movement.LimitKind(status.Cause),
			Stores:     status.Stores,
			Actor:      status.Actor,
			IsBlocking: status.Effect == Blocking,
			IsLeftOver: status.Effect == LeftOver,
			Reason:     status.Reason,
		})
	}

	return all
}

// Forecast returns a sentence for each lowered limit, for the plan of a command that reconciles the limits. leaving
// are the stores that the command scales in.
func (s *State) Forecast(leaving []cluster.StoreID) []string {
	if s.cluster.Snapshot == nil {
		return nil
	}

	after := s.withOfflineStores(leaving)

	return lists.Map(s.Statuses(), func(status Status) string { return status.String() + describeChange(status, after) })
}

// withOfflineStores returns the state that would result if the stores were set Offline.
func (s *State) withOfflineStores(ids []cluster.StoreID) *State {
	snap := s.cluster.WithStores(slices.Clone(s.cluster.Stores))

	for _, id := range ids {
		if store := snap.Store(id); !store.Gone() {
			store.State = cluster.Offline
		}
	}

	after := *s
	after.cluster.Snapshot = snap
	after.decide(s.cluster.Repair)

	return &after
}

// describeChange returns a clause about what a command will do to a limit, or "" if the limit stays as it is.
func describeChange(status Status, after *State) string {
	switch {
	case status.IsUnwanted():
		return "; this command will restore the store limits"
	case status.Effect == NotApplied && status.Cause == Paused:
		return "; this command will apply the pause again"
	case status.Effect == InForce && status.Cause == Cordoned:
		if ids := after.yieldingStores(status.Stores); len(ids) > 0 {
			return "; this scale-in needs target stores, and will override the cordon of " + cluster.StoresText(ids)
		}
	}

	return ""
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

// EffectiveLimit is one of the two limits of a store, as PD applies it.
type EffectiveLimit struct {
	// Rate and Configured are in peers a minute. 100,000,000 means unlimited.
	Rate       float64 `json:"rate"`
	Configured float64 `json:"configured"`
	// Cause is pause, cordon or speed. It is omitted unless ebb has changed the limit.
	Cause Cause `json:"cause,omitempty"`
	// Actor is who has changed the limit with ebb, as user@host. It is omitted if that is no longer known.
	Actor string `json:"actor,omitempty"`
}

// StoreLimits are the limits of one store, and its pause, which need not be in force.
type StoreLimits struct {
	ID         cluster.StoreID `json:"store_id"`
	Address    string          `json:"address"`
	AddPeer    EffectiveLimit  `json:"add_peer"`
	RemovePeer EffectiveLimit  `json:"remove_peer"`
	Pause      *Pause          `json:"pause,omitempty"`
}

// ListStores returns the limits of all stores of a snapshot that are not Tombstone. temporary are the limits with
// a TTL, which other tools can set too. The result is empty with store-limit-version v2.
func (s *State) ListStores(snap *cluster.Snapshot, temporary cluster.StoreLimits) []StoreLimits {
	if isVersion2(snap) {
		return nil
	}

	effective := func(k Key) EffectiveLimit {
		rate := Cluster{Snapshot: snap}.configuredRate(k)
		if w := s.findInForce(k); w != nil {
			return EffectiveLimit{Rate: w.Rate, Configured: rate, Cause: w.Cause, Actor: s.findActor(w.Limit)}
		}

		if ofOtherTool := temporary[k.Store].Rate(k.Type); ofOtherTool != 0 {
			return EffectiveLimit{Rate: ofOtherTool, Configured: rate}
		}

		return EffectiveLimit{Rate: rate, Configured: rate}
	}

	stores := cluster.FilterStores(snap.Stores, func(store *cluster.Store) bool { return !store.Gone() })

	return lists.Map(stores, func(store *cluster.Store) StoreLimits {
		return StoreLimits{
			ID:         store.ID,
			Address:    store.Address,
			AddPeer:    effective(Key{store.ID, cluster.AddPeer}),
			RemovePeer: effective(Key{store.ID, cluster.RemovePeer}),
			Pause:      s.Pauses[store.ID],
		}
	})
}

// findActor returns who has requested a limit, or "" if the record no longer has the wish.
func (s *State) findActor(l Limit) string {
	switch l.Cause {
	case Paused:
		return valueOrZero(s.Pauses[l.Store]).Actor
	case Tuned:
		return valueOrZero(s.Speed()).Actor
	}

	for _, process := range slices.Concat(s.Processes, s.dead) {
		if slices.Contains(process.Cordoned, l.Store) {
			return process.Actor
		}
	}

	return ""
}
