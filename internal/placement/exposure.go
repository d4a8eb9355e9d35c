package placement

import (
	"fmt"
	"math"

	"ebb/internal/cluster"
)

// Exposure counts the Regions of the leaving stores that one failure takes the majority
// from, as they lie today and once PD has moved them.
type Exposure struct {
	// Of is what fails: "host", or a location label, such as "zone".
	Of string `json:"of"`
	// Places are the hosts or zones of the stores that are Up.
	Places int                 `json:"places"`
	Today  cluster.RegionCount `json:"today"`
	// After also counts the Regions for which it depends on the store that PD chooses.
	After cluster.RegionCount `json:"afterwards"`
}

// Risk says what will be worse. Regions that stay where they are can depend on one place too, so
// this is no total.
func (e *Exposure) Risk() string {
	more := e.After.Count - e.Today.Count
	return fmt.Sprintf("if one %s fails, up to %d more %s than today", e.Of, more,
		cluster.Word(more, "Region stops", "Regions stop"))
}

// level is what can fail as one: hosts, or zones.
type level struct {
	of     string
	places int
	// failures has the sets of stores that a store can fail with, by its position.
	failures [][]storeSet
}

// addLevels finds the levels that tell at least two places apart.
func (m *Model) addLevels() {
	if m.snap.Replication == nil {
		return
	}

	for _, together := range m.snap.Levels() {
		if l := m.newLevel(together); l.places > 1 {
			m.levels = append(m.levels, l)
		}
	}
}

func (m *Model) newLevel(together cluster.Level) level {
	members := make(map[string]storeSet)
	for _, s := range m.stores {
		for _, place := range together.With[s.ID] {
			members[place] = members[place].with(setOf(s.at))
		}
	}

	failures := make([][]storeSet, len(m.stores))

	staying := make(map[string]bool)
	for _, s := range m.stores {
		places := together.With[s.ID]
		for _, place := range places {
			failures[s.at] = append(failures[s.at], members[place])
		}

		if len(places) > 0 && s.stays() && s.Engine() == cluster.TiKV {
			staying[places[0]] = true
		}
	}

	return level{together.Of, len(staying), failures}
}

// stays reports whether the store is Up, and not judged as leaving.
func (s *store) stays() bool { return !s.fails.has(Removing) && !s.fails.has(Removed) }

// voters are the voters of a Region, by the positions of their stores. A store that PD has no
// record of is at -1.
type voters []int

// expose counts a Region whose peer on the leaving store goes to one of the receivers.
func (s *Survey) expose(r *cluster.Region, leaving cluster.StoreID, receivers storeSet) {
	all := make(voters, 0, maxPeers)
	for i := range r.Peers {
		if p := &r.Peers[i]; p.Role != cluster.Learner {
			all = append(all, s.m.store(p.StoreID).at)
		}
	}

	from := s.m.store(leaving).at
	staying := those(all, func(at int) bool { return at != from })
	moves := receivers != "" && len(staying) < len(all)

	s.mu.Lock()
	defer s.mu.Unlock()

	for i := range s.exposed {
		e, l := &s.exposed[i], &s.m.levels[i]
		exposed := s.m.dependsOnOne(l, all, "")
		if exposed {
			e.Today.Add(r.ID)
		}

		if moves {
			exposed = s.m.willDependOnOne(l, staying, receivers)
		}

		if exposed {
			e.After.Add(r.ID)
		}
	}
}

// willDependOnOne is dependsOnOne for the worst choice of PD. A receiver that has an extra voter
// already just keeps it.
func (m *Model) willDependOnOne(l *level, staying voters, receivers storeSet) bool {
	for _, at := range staying {
		if !receivers.has(at) {
			continue
		}

		if m.dependsOnOne(l, staying, "") {
			return true
		}

		receivers = receivers.without(setOf(at))
	}

	return receivers != "" && m.dependsOnOne(l, staying, receivers)
}

// dependsOnOne reports whether one failure takes the majority from the voters. If there are
// receivers, one more voter is on any of them.
func (m *Model) dependsOnOne(l *level, v voters, receivers storeSet) bool {
	need := cluster.Majority(len(v))
	if receivers != "" {
		need = cluster.Majority(len(v) + 1)
	}

	for _, at := range v {
		if at < 0 {
			continue
		}

		for _, failed := range l.failures[at] {
			survivors := m.survivors(v, failed)
			if receivers != "" && !receivers.meets(failed) {
				survivors++
			}

			if survivors < need {
				return true
			}
		}
	}

	return receivers != "" && m.survivors(v, "") < need // the receiver fails
}

func (m *Model) survivors(v voters, failed storeSet) (n int) {
	for _, at := range v {
		if at >= 0 && !m.dead.has(at) && !failed.has(at) {
			n++
		}
	}

	return n
}

// exposeMisplaced counts the Regions that get two replicas into one place since the better
// stores fill up.
func (o *Outlook) exposeMisplaced() {
	if o.Misplaced == 0 || o.MiB == 0 {
		return
	}

	share := float64(o.Misplaced) / cluster.MiB / float64(o.MiB)
	regions := int(math.Ceil(share * float64(o.Regions)))
	for i := range o.Exposed {
		if e := &o.Exposed[i]; e.Of != "host" {
			e.After.Count = max(e.After.Count, e.Today.Count+regions)
		}
	}
}
