package diagnose

import (
	"bytes"
	"slices"

	"ebb/internal/cluster"
	"ebb/internal/placement"
)

// bigRegionMiB is a size from which on moves run into their timeouts. Regions have 96 to 384 MiB
// by default.
const bigRegionMiB = 1024

// Tally counts the Regions of one store. Its size does not grow with them.
type Tally struct {
	Regions int   `json:"regions"`
	Leaders int   `json:"leaders"` // of these, led from the store
	SizeMiB int64 `json:"size_mib"`
	// TimedOut are those whose last move off the store ran into its timeout, and HalfDone
	// those that stay in the middle of a change of replicas.
	TimedOut cluster.RegionCount `json:"timed_out"`
	HalfDone cluster.RegionCount `json:"half_done"`
	// Big Regions may take longer to move than PD allows.
	Big cluster.RegionCount `json:"big"`
	// Fragile Regions have a majority, and a down peer on another store.
	Fragile cluster.RegionCount `json:"fragile"`
	// Unknown have a peer on a store that PD has no record of.
	Unknown cluster.RegionCount `json:"unknown"`
	// Denied lie in a key range with the label schedule=deny.
	Denied cluster.RegionCount `json:"denied"`
	// LargestMiB is the size of the largest Region, and Largest its id.
	LargestMiB int64            `json:"largest_mib"`
	Largest    cluster.RegionID `json:"largest,omitempty"`
}

// Led are the Regions that a store leads while its disk hangs: nothing is written to them.
type Led struct {
	Regions int `json:"regions"`
	// Bound are those on the store, led or not, that were not seen to have a majority without it.
	Bound cluster.RegionCount `json:"bound"`
}

// on has each Region of a store visited when it is read. Visits do not overlap.
func (c *collector) on(store cluster.StoreID, visit func(*cluster.Region)) {
	c.visits[store] = append(c.visits[store], visit)
}

// onAny has each Region of some stores visited once.
func (c *collector) onAny(stores storeList, visit func(*cluster.Region)) {
	for i, s := range stores {
		c.on(s.ID, func(r *cluster.Region) {
			if i == slices.IndexFunc(stores, func(s *cluster.Store) bool { return r.PeerOn(s.ID) != nil }) {
				visit(r)
			}
		})
	}
}

// survey has the Regions of the stores that ev asks about counted, and judged as if these left now.
func (c *collector) survey(ev *Evidence) *placement.Survey {
	survey, overdue := ev.model(ev.Stores...).NewSurvey(), ev.overdue()
	ev.Tallies = make(map[cluster.StoreID]*Tally)
	for _, id := range ev.Stores {
		t := new(Tally)
		ev.Tallies[id] = t

		c.on(id, func(r *cluster.Region) {
			survey.Add(r, id)
			c.count(t, r, id)

			if op, ok := overdue[r.ID]; ok {
				countIf(r.InJointState(), &t.HalfDone, r)
				countIf(op.Desc != leaveJointState, &t.TimedOut, r)
			}

			if c.opts.Each != nil {
				c.opts.Each(r, id)
			}
		})
	}

	// PD empties other stores in any case, and their Regions go to the same places.
	for id, s := range c.stores {
		if c.opts.Region == nil && (s.Leaving() || s.StateName == cluster.StateDown) && ev.Tallies[id] == nil {
			today := c.today()
			c.on(id, func(r *cluster.Region) { survey.AddOther(r, id, today) })
		}
	}

	return survey
}

func (c *collector) count(t *Tally, r *cluster.Region, store cluster.StoreID) {
	t.Regions++

	t.SizeMiB += r.ApproximateSizeMiB
	if r.Leader.StoreID == store {
		t.Leaders++
	}

	if r.ApproximateSizeMiB > t.LargestMiB {
		t.LargestMiB, t.Largest = r.ApproximateSizeMiB, r.ID
	}

	down := slices.ContainsFunc(r.Down, func(d cluster.DownPeer) bool { return d.Peer.StoreID != store })
	countIf(down && !c.lost(r), &t.Fragile, r)
	countIf(r.ApproximateSizeMiB >= bigRegionMiB, &t.Big, r)

	countIf(slices.ContainsFunc(r.Peers, func(p cluster.Peer) bool {
		return c.stores[p.StoreID] == nil
	}), &t.Unknown, r)

	countIf(c.denied(r), &t.Denied, r)
}

func countIf(is bool, count *cluster.RegionCount, r *cluster.Region) {
	if is {
		count.Add(r.ID)
	}
}

// lost reports whether a Region has no live majority.
func (c *collector) lost(r *cluster.Region) bool {
	return cluster.JudgeLoss(r, c.stores, nil, c.ev.Snapshot.ReadAt).Answer == cluster.No
}

// denied reports whether a Region has keys in a range with the label schedule=deny.
func (c *collector) denied(r *cluster.Region) bool {
	overlaps := func(k cluster.KeyRange) bool {
		return (len(k.End) == 0 || bytes.Compare(r.StartKey, k.End) < 0) &&
			(len(r.EndKey) == 0 || bytes.Compare(k.Start, r.EndKey) < 0)
	}

	return slices.ContainsFunc(c.ev.LabelRules, func(rule cluster.RegionLabelRule) bool {
		return rule.DeniesScheduling() && slices.ContainsFunc(rule.Ranges, overlaps)
	})
}

// survives returns whether a Region keeps its majority if some stores fail now.
func (c *collector) survives(stores ...*cluster.Store) func(*cluster.Region) cluster.Answer {
	gone := make(map[cluster.StoreID]bool)
	for _, s := range stores {
		gone[s.ID] = true
	}

	return func(r *cluster.Region) cluster.Answer {
		return cluster.JudgeSuddenLoss(r, c.stores, gone, c.ev.Snapshot.ReadAt).Answer
	}
}

// surveyAiling has the Regions of silent and hanging stores counted. The survey says whether PD
// can place the replicas of the silent ones elsewhere.
func (c *collector) surveyAiling() *placement.Survey {
	ev := c.ev
	ev.Led = make(map[cluster.StoreID]*Led)
	for _, s := range ev.Snapshot.With(cluster.Hanging) {
		led, survives := new(Led), c.survives(s)
		ev.Led[s.ID] = led

		c.on(s.ID, func(r *cluster.Region) {
			leads, answer := r.Leader.StoreID == s.ID, survives(r)
			if leads {
				led.Regions++
			}

			countIf(answer == cluster.No || leads && answer != cluster.Yes, &led.Bound, r)
		})
	}

	dead := storeList(ev.Snapshot.With(cluster.Silent))
	survey := ev.model(slices.Concat(ev.Stores, dead.ids())...).NewSurvey()
	for _, s := range dead {
		c.on(s.ID, func(r *cluster.Region) { survey.Add(r, s.ID) })
	}

	c.onAny(dead, func(r *cluster.Region) { countIf(c.lost(r), &ev.Lost, r) })

	return survey
}

// countMachines has the Regions counted that stop with a machine which PD takes for several,
// unless these machines have more than so many replicas.
func (c *collector) countMachines(most int) {
	machines := c.ev.Snapshot.Misplaced()
	for _, m := range machines {
		for _, s := range m.Stores {
			most -= s.RegionCount
		}
	}

	if most < 0 {
		return
	}

	counts := make(map[cluster.StoreID]cluster.RegionCount)
	c.ev.OneMachine = counts
	for _, m := range machines {
		var stop cluster.RegionCount
		first, survives := m.Stores[0].ID, c.survives(m.Stores...)
		counts[first] = stop

		c.onAny(m.Stores, func(r *cluster.Region) {
			countIf(survives(r) == cluster.No, &stop, r)
			counts[first] = stop
		})
	}
}
