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
	return fmt.Sprintf("if one %s fails, up to %d more %s than today", e.Of, more, cluster.Word(more, "Region stops", "Regions stop"))
}

// level is what can fail as one: hosts, or zones.
type level struct {
	of     string
	places int
	// failures has, for each store, the sets of stores that it can fail with.
	failures map[cluster.StoreID][]storeSet
}

// addLevels finds the levels that tell at least two places apart.
func (m *Model) addLevels() {
	if m.snap.Replication == nil {
		return
	}
	for _, together := range m.snap.Levels() {
		members := make(map[string]storeSet)
		staying := make(map[string]bool)
		for _, s := range m.stores {
			for i, place := range together.With[s.ID] {
				members[place] = members[place].with(setOf(s.at))
				if i == 0 && s.stays() && s.Engine() == cluster.TiKV {
					staying[place] = true
				}
			}
		}
		if len(staying) > 1 {
			m.levels = append(m.levels, level{together.Of, len(staying), failuresOf(together, members)})
		}
	}
}

func failuresOf(together cluster.Level, members map[string]storeSet) map[cluster.StoreID][]storeSet {
	failures := make(map[cluster.StoreID][]storeSet)
	for id, places := range together.With {
		for _, place := range places {
			failures[id] = append(failures[id], members[place])
		}
	}
	return failures
}

// stays reports whether the store is Up, and not judged as leaving.
func (s *store) stays() bool { return !s.fails.has(Removing) && !s.fails.has(Removed) }

// expose counts a Region whose peer on the leaving store goes to one of the receivers.
func (s *Survey) expose(r *cluster.Region, leaving cluster.StoreID, receivers storeSet) {
	voters := make([]*store, 0, maxPeers)
	others := make([]*store, 0, maxPeers)
	for i := range r.Peers {
		if p := &r.Peers[i]; p.Role != cluster.Learner {
			voters = append(voters, s.m.store(p.StoreID))
			if p.StoreID != leaving {
				others = append(others, voters[len(voters)-1])
			}
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.exposed {
		e, l := &s.exposed[i], &s.m.levels[i]
		exposed := s.m.dependsOnOne(l, voters, "")
		if exposed {
			e.Today.Add(r.ID)
		}
		if receivers != "" && len(others) < len(voters) {
			exposed = s.m.willDependOnOne(l, others, receivers)
		}
		if exposed {
			e.After.Add(r.ID)
		}
	}
}

// willDependOnOne is dependsOnOne for the worst choice of PD. A receiver that has an extra voter
// already just keeps it.
func (m *Model) willDependOnOne(l *level, voters []*store, receivers storeSet) bool {
	for _, v := range voters {
		if !receivers.has(v.at) {
			continue
		}
		if m.dependsOnOne(l, voters, "") {
			return true
		}
		receivers = receivers.without(setOf(v.at))
	}
	return receivers != "" && m.dependsOnOne(l, voters, receivers)
}

// dependsOnOne reports whether one failure takes the majority from the voters. If there are
// receivers, one more voter is on any of them.
func (m *Model) dependsOnOne(l *level, voters []*store, receivers storeSet) bool {
	need := cluster.Majority(len(voters) + min(receivers.size(), 1))
	for _, v := range voters {
		for _, failed := range l.failures[v.ID] {
			survivors := m.survivors(voters, failed)
			if receivers != "" && !receivers.meets(failed) {
				survivors++
			}
			if survivors < need {
				return true
			}
		}
	}
	return receivers != "" && m.survivors(voters, "") < need // the receiver fails
}

func (m *Model) survivors(voters []*store, failed storeSet) (n int) {
	for _, v := range voters {
		if v != unrecorded && !m.dead.has(v.at) && !failed.has(v.at) {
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
