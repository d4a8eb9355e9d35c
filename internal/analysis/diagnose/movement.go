package diagnose

import (
	"slices"
	"time"

	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/movement"
	"ebb/pdclient/cluster"
)

// Headline combines the progress with the first cause, if that is a problem. The cause comes first if it
// endangers data or availability, or blocks no Region.
func Headline(m movement.Movement, causes []finding.Finding) string {
	if len(causes) == 0 || causes[0].Result != problem && causes[0].Name != UnconfirmedName {
		return m.String()
	}

	m.TimeLeft = 0 // some Regions may never leave

	switch top := causes[0]; {
	case m.State == movement.Paused && top.Name == OwnLimitName:
		return top.Summary
	case !IsBlocking(&top) || slices.Contains(harmfulCauses, top.Name):
		return top.Summary + "; " + m.String()
	case m.IsUnmeasured():
		return "the scale-in of " + cluster.StoresText(m.Stores) + " has a problem: " + top.Summary
	case m.State == movement.Stalled || m.State == movement.NoProgress:
		return m.String() + ": " + top.Summary
	default:
		return m.String() + ", but " + top.Summary
	}
}

// MayBeAdvancing reports whether a store counts as stalled, but would not after a recent change of the PD leader.
func (ev *Evidence) MayBeAdvancing() bool {
	_, m := ev.buildTracks()
	return m.MayBeAdvancing()
}

// buildTracks returns the track of each subject store being scaled in, and their combined progress.
func (ev *Evidence) buildTracks() (map[cluster.StoreID]movement.Track, movement.Movement) {
	var limits time.Duration
	if ev.Limits != nil {
		limits = ev.Forecast.MinDuration
	}

	var moves []movement.Movement
	tracks := map[cluster.StoreID]movement.Track{}

	for _, sum := range ev.Summaries {
		s := ev.Store(sum.ID)
		if s == nil || !s.Leaving() {
			continue
		}

		if ev.Region != 0 {
			sum.Regions, sum.RegionSizeMiB = s.RegionCount, s.RegionSizeMiB
		}

		t := ev.buildTrack(s.ID, sum.Regions, sum.RegionSizeMiB)
		if later, ok := ev.Later[s.ID]; ok {
			later.Regions = max(sum.Regions+later.Regions-s.RegionCount, 0)
			later.MiB += sum.RegionSizeMiB - s.RegionSizeMiB
			t = t.With(later)
		}

		tracks[s.ID] = t
		m := t.Movement(s.ID, limits).WithOperators(ev.Running, ev.PDElected, ev.ReadAt)
		moves = append(moves, m.WithPause(ev.Pauses[s.ID], ev.Forecast.CountUnlimited(s.ID)))
	}

	return tracks, movement.Combine(moves)
}

func (ev *Evidence) buildTrack(id cluster.StoreID, regions int, mib int64) movement.Track {
	records := movement.Records{
		ReadAt: ev.ReadAt, Running: ev.Running, Finished: ev.Records, TargetStores: ev.Forecast.TargetStores, Past: ev.Past[id],
	}

	return records.BuildTrack(id, regions, mib)
}
