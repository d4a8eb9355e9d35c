package placement

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"ebb/internal/cluster"
)

// policies is a cluster of 90 stores on 30 hosts in three zones, with 100 placement
// policies, and 30,000 regions of its first store.
func policies() (*cluster.Snapshot, []cluster.Region) {
	const stores, rules, regions = 90, 100, 30_000
	names := make([]string, stores)
	for i := range names {
		names[i] = fmt.Sprint("z", i%3)
	}

	snap := zones(names...)
	snap.Replication.LocationLabels = []string{"zone", "host"}
	for i := range snap.Stores {
		s := &snap.Stores[i]
		s.Labels = append(s.Labels, cluster.Label{Key: "host", Value: fmt.Sprint("h", i/3)},
			cluster.Label{Key: "rack", Value: fmt.Sprint("r", i/30)})
	}

	key := func(n int) []byte { return fmt.Appendf(nil, "k%05d", n) }

	snap.Rules, snap.RuleGroups = nil, nil
	for i := range rules {
		r := snap.Replication.DefaultRule()
		r.GroupID, r.ID, r.StartKey, r.EndKey = fmt.Sprint("policy", i), "voters", key(i*regions/rules), key((i+1)*regions/rules)

		r.LabelConstraints = []cluster.LabelConstraint{{
			Key: "rack", Op: "in", Values: []string{"r0", "r1", "r2", fmt.Sprint("p", i)},
		}}

		snap.Rules = append(snap.Rules, r)
	}

	random := rand.New(rand.NewPCG(1, 2))

	list := make([]cluster.Region, regions)
	for i := range list {
		b, c := random.IntN(stores/3)*3+2, random.IntN(stores/3)*3+3
		r := region(1, cluster.StoreID(b), cluster.StoreID(c))
		r.ID, r.StartKey, r.EndKey = cluster.RegionID(i+1), key(i), key(i+1)
		list[i] = *r
	}

	return snap, list
}

// BenchmarkSurvey adds all regions once. A region may take a microsecond.
func BenchmarkSurvey(b *testing.B) {
	snap, regions := policies()
	b.ReportAllocs()

	var s *Survey
	for b.Loop() {
		s = New(snap, []cluster.StoreID{1}, nil).NewSurvey()
		for i := range regions {
			s.Add(&regions[i], 1)
		}
	}

	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(regions)), "ns/region")
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	b.ReportMetric(float64(len(s.anywhere.list)), "groups")
	b.ReportMetric(float64(m.HeapAlloc)/cluster.MiB, "MiB")
}
