package placement

import (
	"cmp"
	"math"
	"slices"
)

// demand is an amount that only some stores can take. There is at least one.
type demand struct {
	amount float64
	stores storeSet
	// rivals is how many new peers each of its Regions needs at once. They go to different
	// stores, so that one store takes only a part of the amount.
	rivals int
	// asked is set if some of it comes from the stores that are asked about.
	asked bool
}

// parts returns how many stores it takes at least.
func (d *demand) parts() int { return min(max(d.rivals, 1), d.stores.size()) }

// forcedOn returns the amount that can go nowhere but to these stores.
func (d *demand) forcedOn(stores storeSet) float64 {
	parts := d.parts()
	elsewhere := d.stores.without(stores).size()
	return d.amount * float64(max(0, parts-elsewhere)) / float64(parts)
}

// distribution is a way to deal demands out to stores.
type distribution struct {
	// received is the amount of each store, by position.
	received []float64
	// fullest is the largest share of its capacity that a store receives.
	fullest float64

	// tight is the bottleneck: the stores that no distribution can fill less. They have to take
	// need, and can take have.
	tight      storeSet
	need, have float64
}

// fill returns how many times its capacity the bottleneck has to take.
func (d *distribution) fill() float64 {
	if d.need == 0 {
		return 0
	}

	return d.need / d.have
}

// maxRounds bounds the leveling. Few cases need more than ten.
const maxRounds = 100

// spread deals the demands out so that the fullest store is as little full as possible.
//
// Each demand is shared among its stores in proportion to their capacity and their appeal,
// and the appeal of a store grows while others are fuller (Sinkhorn's matrix scaling).
func spread(demands []demand, capacity []float64) (d distribution) {
	appeal := slices.Repeat([]float64{math.Inf(1)}, len(capacity))
	for _, one := range demands {
		withRoom := one.stores.where(func(at int) bool { return capacity[at] > 0 })
		if withRoom.size() < one.parts() {
			return distribution{fullest: math.Inf(1), tight: one.stores, need: one.amount}
		}

		for at := range one.stores.all() {
			appeal[at] = 1
		}
	}

	for range maxRounds {
		d = dealOut(demands, capacity, appeal)
		if d.findBottleneck(demands, capacity, appeal); d.fullest <= d.fill()*1.01 {
			break
		}

		d.raiseAppeal(capacity, appeal)
	}

	return d
}

func dealOut(demands []demand, capacity, appeal []float64) distribution {
	d := distribution{received: make([]float64, len(capacity))}
	for _, one := range demands {
		d.share(one.amount, one.amount/float64(one.parts()), one.stores, func(at int) float64 {
			return capacity[at] * appeal[at]
		})
	}

	for at, amount := range d.received {
		if amount > 0 {
			d.fullest = max(d.fullest, amount/capacity[at])
		}
	}

	return d
}

// share divides an amount among stores by their weight. What exceeds most goes to the others.
func (d *distribution) share(amount, most float64, stores storeSet, weight func(at int) float64) {
	total := 0.0
	for at := range stores.all() {
		total += weight(at)
	}

	for at := range stores.all() {
		if amount*weight(at)/total > most*(1+1e-9) {
			d.received[at] += most
			d.share(amount-most, most, stores.without(setOf(at)), weight)
			return
		}
	}

	for at := range stores.all() {
		d.received[at] += amount * weight(at) / total
	}
}

func (d *distribution) raiseAppeal(capacity, appeal []float64) {
	for at, amount := range d.received {
		if amount > 0 {
			appeal[at] *= min(d.fullest*capacity[at]/amount, 100)
		}
	}
}

// findBottleneck tries the sets that leave out the more appealing stores: whatever can go
// nowhere else makes its stores the least appealing ones.
func (d *distribution) findBottleneck(demands []demand, capacity, appeal []float64) {
	order := make([]int, len(capacity))
	for at := range order {
		order[at] = at
	}

	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(appeal[a], appeal[b]) })

	// A part of a demand is forced on a set once the set has one of its most appealing stores.
	forced := make([]float64, len(order))
	for _, one := range demands {
		parts := one.parts()
		for i, rest := len(order)-1, parts; rest > 0; i-- {
			if one.stores.has(order[i]) {
				forced[i] += one.amount / float64(parts)
				rest--
			}
		}
	}

	var set distribution
	for i, at := range order {
		set.need += forced[i]
		set.have += capacity[at]
		if set.fill() > d.fill() {
			d.tight, d.need, d.have = setOf(order[:i+1]...), set.need, set.have
		}
	}
}

// spreadAsked is spread for what is asked about. A bottleneck of other demands takes no part in
// it: these fill its stores, and what remains of them goes to the rest.
func spreadAsked(demands []demand, capacity []float64) distribution {
	d := spread(demands, capacity)
	if d.need == 0 || slices.ContainsFunc(demands, func(one demand) bool {
		return one.asked && one.forcedOn(d.tight) > 0
	}) {
		return d
	}

	var rest []demand
	for _, one := range demands {
		one.amount -= one.forcedOn(d.tight)
		if one.stores = one.stores.without(d.tight); one.stores != "" {
			rest = append(rest, one)
		}
	}

	return spreadAsked(rest, capacity)
}
