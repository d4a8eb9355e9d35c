package audit

import (
	"slices"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/observe/sampling"
	"ebb/internal/state"
	"ebb/internal/x/lists"
)

// A Removal is the history of a store, completed with the samples on this machine.
type Removal struct {
	StoreHistory
	// ScaleIns are the sampled migrations of the store, oldest first.
	ScaleIns []*sampling.ScaleIn
}

// Removals returns one entry for each store, oldest first. If ebb did not start the scale-in, the start is that of the
// teardown. A store that only the samples show has no user.
func (h *History) Removals() []*Removal {
	removals := lists.Map(h.Stores, func(s *StoreHistory) *Removal { return &Removal{StoreHistory: *s} })

	for _, scaleIns := range lists.Groups(h.ScaleIns, func(s *sampling.ScaleIn) string { return s.StoreID.String() }) {
		last := scaleIns[len(scaleIns)-1]

		if i := slices.IndexFunc(removals, func(r *Removal) bool { return r.ID == last.StoreID }); i >= 0 {
			removals[i].ScaleIns = scaleIns
			continue
		}

		removals = append(removals, &Removal{ScaleIns: scaleIns, StoreHistory: StoreHistory{
			StoreRef:  state.StoreRef{ID: last.StoreID, Address: last.Address},
			State:     job.Removal(last.Result),
			StartedAt: last.StartedAt,
			Regions:   last.InitialRegions,
			Migrated:  last.Moved(),
		}})
	}

	for _, r := range removals {
		if r.StartedAt.IsZero() {
			r.StartedAt, r.StartedBy = r.Host.Since, r.Host.Actor
		}
	}

	slices.SortStableFunc(removals, func(a, b *Removal) int { return a.StartedAt.Compare(b.StartedAt) })

	return removals
}

// Latencies returns the measured write latencies during the migrations, in rising order.
func (r *Removal) Latencies() (latencies []time.Duration) {
	for _, s := range r.ScaleIns {
		for _, m := range s.Measurements {
			if m.Latency > 0 { // it is measured only while ebb waits for the store
				latencies = append(latencies, m.Latency)
			}
		}
	}

	slices.Sort(latencies)

	return latencies
}

// Commands returns the audit log with only the first and the last run of each retried command.
func (h *History) Commands() (commands []state.Operation) {
	for i, o := range h.Operations {
		if !o.IsSuperseded(h.Operations[i+1:]) {
			commands = append(commands, o)
		}
	}

	return commands
}
