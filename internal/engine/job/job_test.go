package job_test

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"ebb/internal/engine/job"
	"ebb/pdclient/cluster"
)

const (
	clusterID = 7
	node4     = "10.0.1.4:20160"
	host4     = "10.0.1.4:22"
)

// newJob returns a job that approves something in each field that has a wider value.
func newJob() *job.Job {
	j := job.New(clusterID, "scale-in", "alice@ops", time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC))
	j.Spec = job.Spec{
		Stores: []job.StoreSpec{
			{ID: 4, Node: node4, Target: job.Tombstone, Host: host4, Deletions: []string{"/data/tikv"}, KeepData: true, LeaveFiles: true},
		},
		OneByOne: true,
		Speed:    job.AutoSpeed,
	}

	return j
}

// widenings each make the spec of newJob approve something more.
var widenings = map[string]func(*job.Spec){
	"another store":      func(s *job.Spec) { s.Put(job.StoreSpec{ID: 5, Target: job.Offline}) },
	"another store ID":   func(s *job.Spec) { s.Stores[0].ID = 5 },
	"another node":       func(s *job.Spec) { s.Stores[0].Node = "10.0.1.5:20160" },
	"another host":       func(s *job.Spec) { s.Stores[0].Host = "10.0.1.5:22" },
	"another directory":  func(s *job.Spec) { s.Stores[0].Deletions = []string{"/data/tikv", "/data/pd"} },
	"parent directory":   func(s *job.Spec) { s.Stores[0].Deletions = []string{"/data"} },
	"later phase":        func(s *job.Spec) { s.Stores[0].Target = job.Removed },
	"data not kept":      func(s *job.Spec) { s.Stores[0].KeepData = false },
	"edit of Prometheus": func(s *job.Spec) { s.Stores[0].RemoveTargets = true },
	"override":           func(s *job.Spec) { s.Stores[0].Overrides = []string{"a"} },
	"files not left":     func(s *job.Spec) { s.Stores[0].LeaveFiles = false },
	"risk":               func(s *job.Spec) { s.AcceptedRisks = []string{"unfenced"} },
	"concurrently":       func(s *job.Spec) { s.OneByOne = false },
	"evict leader":       func(s *job.Spec) { s.EvictLeader = true },
	"faster":             func(s *job.Spec) { s.Speed = job.MaxSpeed },
	"clean up later":     func(s *job.Spec) { s.Cleanup = job.CleanupLater },
	"no cleanup":         func(s *job.Spec) { s.Cleanup = job.CleanupNever },
}

func TestWidenedJobIsNotApproved(t *testing.T) {
	approved, approvals := newJob(), job.Approvals{Dir: t.TempDir()}
	if err := approvals.Save(approved); err != nil {
		t.Fatal(err)
	}

	if covered, err := approvals.Covers(approved); !covered || err != nil {
		t.Fatalf("Covers(the saved job) = %v, %v", covered, err)
	}

	for name, widen := range widenings {
		t.Run(name, func(t *testing.T) {
			forged := newJob()
			forged.ID = approved.ID
			widen(&forged.Spec)

			if covered, err := approvals.Covers(forged); covered || err != nil {
				t.Errorf("Covers = %v, %v; want false", covered, err)
			}

			if digestOf(forged) == digestOf(approved) {
				t.Error("the digest has not changed")
			}
		})
	}
}

func TestApprovalIsForOneJob(t *testing.T) {
	approved, approvals := newJob(), job.Approvals{Dir: t.TempDir()}
	if err := approvals.Save(approved); err != nil {
		t.Fatal(err)
	}

	for name, edit := range map[string]func(*job.Job){
		"cluster":   func(j *job.Job) { j.Cluster.ID++ },
		"ID":        func(j *job.Job) { j.ID += "x" },
		"operation": func(j *job.Job) { j.Command = "force-remove" },
	} {
		other := *approved
		edit(&other)

		if covered, err := approvals.Covers(&other); covered || err != nil {
			t.Errorf("another %s: Covers = %v, %v; want false", name, covered, err)
		}

		if name != "ID" && digestOf(&other) == digestOf(approved) {
			t.Errorf("another %s: the digest has not changed", name)
		}
	}
}

func digestOf(j *job.Job, terms ...string) string {
	return j.Spec.Digest(j.Cluster.ID, j.Command, terms)
}

func TestDigestCoversTermsAndOrderOfQueue(t *testing.T) {
	for _, oneByOne := range []bool{false, true} {
		j := newJob()
		j.Spec.OneByOne = oneByOne
		j.Spec.Put(job.StoreSpec{ID: 3, Target: job.Offline})
		j.Spec.AcceptedRisks = slices.Clone(risks)
		original := toJSON(j)

		before := digestOf(j, "a", "b")
		if before == digestOf(j, "a") {
			t.Error("a term has not changed the digest")
		}

		if toJSON(j) != original {
			t.Errorf("Digest has changed the job to %s", toJSON(j))
		}

		slices.Reverse(j.Spec.Stores)
		slices.Reverse(j.Spec.AcceptedRisks)

		if changed := digestOf(j, "b", "a") != before; changed != oneByOne {
			t.Errorf("with OneByOne = %t, the order changes the digest: %t", oneByOne, changed)
		}
	}
}

func TestCoversPath(t *testing.T) {
	store := job.StoreSpec{Host: host4, Deletions: []string{"/data/tikv", "/"}} // the root directory covers nothing

	for _, test := range []struct {
		host, path string
		want       bool
	}{
		{host: host4, path: "/data/tikv", want: true},
		{host: host4, path: "/data/tikv/db", want: true},
		{host: host4, path: "/data/tikv-2", want: false},
		{host: host4, path: "/data", want: false},
		{host: "10.0.1.5:22", path: "/data/tikv", want: false},
	} {
		if got := store.CoversPath(test.host, test.path); got != test.want {
			t.Errorf("CoversPath(%q, %q) = %v, want %v", test.host, test.path, got, test.want)
		}
	}
}

var (
	nodes  = []string{"", node4, "10.0.1.5:20160"}
	hosts  = []string{"", host4, "10.0.1.5:22"}
	dirs   = []string{"/data", "/data/tikv", "/deploy"}
	risks  = []string{"unfenced", "capacity"}
	speeds = []job.Speed{job.DefaultSpeed, job.AutoSpeed, job.MaxSpeed}
)

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

func someOf[T any](r *rand.Rand, values []T) []T {
	return slices.DeleteFunc(slices.Clone(values), func(T) bool { return oneOf(r, true, false) })
}

// randomSpec draws from few values, so that two specs often overlap.
func randomSpec(r *rand.Rand) *job.Spec {
	spec := &job.Spec{
		AcceptedRisks: someOf(r, risks), Speed: oneOf(r, speeds...),
		OneByOne: oneOf(r, true, false), EvictLeader: oneOf(r, true, false),
		Cleanup: oneOf(r, job.CleanupNow, job.CleanupLater, job.CleanupNever),
		To:      someOf(r, []cluster.StoreID{7, 8}),
	}

	for _, id := range someOf(r, []cluster.StoreID{4, 5, 6}) {
		spec.Put(job.StoreSpec{
			ID: id, Node: oneOf(r, nodes...), Target: oneOf(r, job.Offline, job.Tombstone, job.Removed),
			Host: oneOf(r, hosts...), Deletions: someOf(r, dirs), KeepData: oneOf(r, true, false),
			RemoveTargets: oneOf(r, true, false),
			LeaveFiles:    oneOf(r, true, false),
			Overrides:     someOf(r, []string{"a", "b"}),
			Protections:   someOf(r, []job.Protection{{Kind: job.KindDequeued}, {Kind: job.KindCancelled}}),
		})
	}

	return spec
}

// permissions lists what a spec allows, without using Narrow or Covers.
func permissions(s *job.Spec) []string {
	list := slices.Clone(s.AcceptedRisks)
	allowIf := func(allowed bool, what ...any) {
		if allowed {
			list = append(list, toJSON(what))
		}
	}

	allowIf(!s.OneByOne, "concurrently")
	allowIf(s.EvictLeader, "evict leader")
	allowIf(s.Speed != job.DefaultSpeed, "raise limits")
	allowIf(s.Speed == job.MaxSpeed, "remove limits")
	allowIf(len(s.To) > 0, "cordon all stores but", s.To)

	for _, store := range s.Stores {
		allowIf(!store.StopsQueue(), "continue after", store.ID)
		allowIf(!store.IsCancelled(), "change", store.ID, store.Node)
		allowIf(store.Target.HasReached(job.Tombstone), "wait for", store.ID)
		allowIf(store.Target.HasReached(job.Removed), "remove", store.ID)
		allowIf(!store.KeepData, "delete data of", store.ID)
		allowIf(store.RemoveTargets, "edit Prometheus for", store.ID)
		allowIf(!store.LeaveFiles, "change the files of", store.ID)

		for _, id := range store.Overrides {
			allowIf(true, "override", store.ID, id)
		}

		for _, dir := range store.Deletions {
			allowIf(true, "delete", store.ID, store.Host, dir)
			allowIf(dir == "/data", "delete", store.ID, store.Host, "/data/tikv") // a deletion is recursive
		}
	}

	return list
}

func toJSON(value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}

	return string(text)
}

func TestNarrowApprovesOnlyWhatBothSpecsApprove(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))

	for range 2000 {
		own, stored := randomSpec(r), randomSpec(r)
		narrowed := own.Narrow(stored)

		for _, spec := range []*job.Spec{own, stored} {
			allowed := permissions(spec)

			for _, permission := range permissions(&narrowed) {
				if !slices.Contains(allowed, permission) {
					t.Fatalf("Narrow allows %s\n   own: %s\nstored: %s", permission, toJSON(own), toJSON(stored))
				}
			}
		}

		if same := own.Narrow(own); !slices.Equal(permissions(&same), permissions(own)) {
			t.Fatalf("Narrow with an equal spec = %s, want %s", toJSON(same), toJSON(own))
		}

		if !own.Covers(&narrowed) {
			t.Fatalf("%s does not cover its narrowed form %s", toJSON(own), toJSON(narrowed))
		}
	}
}

func TestRebuildAndRemovalDoNotCoverEachOther(t *testing.T) {
	removal := &job.Spec{Stores: []job.StoreSpec{{ID: 4, Target: job.Removed}}}
	rebuild := &job.Spec{Stores: []job.StoreSpec{{ID: 4, Target: job.Removed, Rebuild: true}}}

	if removal.Covers(rebuild) || rebuild.Covers(removal) {
		t.Error("an edit of the job can change what happens to the node")
	}
}
