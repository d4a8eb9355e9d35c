package placement

import (
	"math"
	"math/rand/v2"
	"testing"
)

// TestSpread holds the bottleneck against all sets of stores: by Gale's theorem on
// supply and demand, the worst of them says how full the fullest store has to be.
func TestSpread(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for n := range 3000 {
		capacity := make([]float64, 1+random.IntN(8))
		for i := range capacity {
			capacity[i] = math.Round(random.Float64() * math.Pow(10, random.Float64()*6))
		}

		demands := randomDemands(random, len(capacity))
		want := worstFill(demands, capacity)
		got := spread(demands, capacity)

		if math.IsInf(want, 1) {
			if !math.IsInf(got.fill(), 1) {
				t.Fatalf("case %d: fill %g, want no room at all", n, got.fill())
			}

			continue
		}

		if got.fill() < want*0.98 || got.fill() > want*1.000001 || got.fullest < want*0.999999 ||
			got.fullest > want*1.05 {
			t.Fatalf("case %d: the bottleneck is %g full, the fullest store %g, want %g\n%v\n%v", n, got.fill(),
				got.fullest, want, demands, capacity)
		}
	}
}

func randomDemands(random *rand.Rand, stores int) (demands []demand) {
	for range random.IntN(6) {
		d := demand{amount: 1 + random.Float64()*1000}
		for at := range stores {
			if random.IntN(2) == 0 {
				d.stores = d.stores.with(setOf(at))
			}
		}

		if d.stores != "" {
			d.rivals = random.IntN(4)
			demands = append(demands, d)
		}
	}

	return demands
}

// worstFill tries every set of stores.
func worstFill(demands []demand, capacity []float64) (worst float64) {
	for mask := 1; mask < 1<<len(capacity); mask++ {
		var set distribution
		for at, c := range capacity {
			set.have += c * float64(mask>>at&1)
		}

		for _, d := range demands {
			outside := d.stores.where(func(at int) bool { return mask>>at&1 == 0 }).size()
			if parts := min(max(1, d.rivals), d.stores.size()); outside < parts { // of which each takes one part
				set.need += d.amount * float64(parts-outside) / float64(parts)
			}
		}

		worst = max(worst, set.fill())
	}

	return worst
}
