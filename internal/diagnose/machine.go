package diagnose

import (
	"fmt"
	"slices"
	"strings"

	"ebb/internal/cluster"
)

// oneMachine finds machines on which PD can put the majority of a Region: it keeps replicas apart
// by labels only. All such machines are one finding, the worst one first.
func oneMachine(d *inquiry) {
	stops := func(m cluster.Machine) cluster.RegionCount { return d.OneMachine[m.Stores[0].ID] }
	machines := filter(d.snap.Misplaced(), func(m cluster.Machine) bool {
		_, counted := d.OneMachine[m.Stores[0].ID]
		harmless := counted && stops(m).Count == 0 && len(d.places(m)) < 2
		return !harmless && len(storeList(m.Stores).without(d.subjects...)) > 1
	})
	if len(machines) == 0 || !d.need(placementNeeds...) {
		return
	}

	slices.SortStableFunc(machines, func(a, b cluster.Machine) int { return stops(b).Count - stops(a).Count })

	worst := machines[0]
	harm := "PD can put two replicas of a Region on " + worst.Host
	if n := stops(worst).Count; n > 0 {
		harm = "if " + worst.Host + " fails, " + cluster.Agree(n, "Region", "stops", "stop")
	}

	f := d.warning("%s: %s run there, but their labels do not say so", harm, storeList(worst.Stores)).
		on(worst.Stores...).about(stops(worst)).
		risk("PD then moves replicas; a TiKV sets its own labels again when it starts, so change server.labels in the topology too")

	if more := len(machines) - 1; more > 0 {
		f.Summary += "; " + cluster.Agree(more, "more machine", "is", "are") + " like it"
	}

	var commands []string
	for _, m := range machines[:min(len(machines), cluster.MaxExamples)] {
		for _, s := range m.Stores {
			f.why("stores: %s: %s", s, d.location(s, "=", ", "))
		}

		commands = append(commands, d.relabel(m))
	}

	f.do(strings.Join(slices.Compact(commands), "\n"))
}

// location returns the location labels of a store with their values.
func (d *inquiry) location(s *cluster.Store, equals, separator string) string {
	var pairs []string
	for _, key := range d.snap.LocationLabels() {
		pairs = append(pairs, cluster.ShellWord(key)+equals+cluster.ShellWord(s.Label(key)))
	}

	if len(pairs) == 0 {
		return "no location labels"
	}

	return strings.Join(pairs, separator)
}

// places returns one store of a machine for each place that their labels name.
func (d *inquiry) places(m cluster.Machine) storeList {
	named := map[string]bool{"": true}
	return filter(m.Stores, func(s *cluster.Store) bool {
		place := s.Location(d.snap.LocationLabels())
		first := !named[place]
		named[place] = true

		return first
	})
}

// relabel returns how to tell PD that the stores of a machine are at one place: of those that
// their labels name, the one that leaves PD most zones and hosts to choose from.
func (d *inquiry) relabel(m cluster.Machine) string {
	labels, places := d.snap.LocationLabels(), d.places(m)
	switch {
	case len(labels) == 0:
		return "give each TiKV a label host with the name of its machine, then: " + d.pdctl("config set location-labels host")
	case len(places) == 0:
		return fmt.Sprintf("give each TiKV all labels (%s), and those of one machine the same: %s",
			strings.Join(labels, ", "), d.pdctl("store label ID KEY=VALUE"))
	}

	choices := func(place *cluster.Store) int {
		named := make(map[string]bool)
		for _, s := range append(d.all.that(isUp).without(m.Stores...), place) {
			for depth := range labels {
				named[s.Location(labels[:depth+1])] = true
			}
		}

		return len(named)
	}

	place := slices.MaxFunc(places, func(a, b *cluster.Store) int { return choices(a) - choices(b) })

	equals := "="
	if d.oldLabelSyntax() {
		equals = " "
	}

	var commands []string
	for _, s := range m.Stores {
		if s.Location(labels) != place.Location(labels) {
			commands = append(commands, d.pdctl("store label %d %s", s.ID, d.location(place, equals, " ")))
		}
	}

	return strings.Join(commands, " && ")
}

// oldLabelSyntax reports whether pd-ctl takes a label as two words, and cannot delete one.
func (d *inquiry) oldLabelSyntax() bool {
	return d.release.Before(cluster.Release{Major: 6, Minor: 3})
}
