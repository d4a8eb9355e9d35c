package decommission

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/finding"
	"ebb/topology"
)

// pruneBench is a cluster in which store 4 is Tombstone, no Region names it, and its host answers.
type pruneBench struct {
	*fakePD
	t         *testing.T
	stats     *cluster.RegionStats
	count     func() *cluster.RegionStats // in place of stats, when set
	operators []cluster.Operator
	host      *fakeHost
	topo      fakeTopology
	target    PruneTarget
	req       PruneRequest
	noted     []bool // whether the host was clean
	waited    time.Duration
}

func place4() Place {
	return Place{
		StoreID: 4, Address: "10.0.0.4:20160", Node: "10.0.0.4:20160", Host: "10.0.0.4:22",
		Listen: []string{"10.0.0.4"}, Ports: []int{20160, 20180},
		Unit: tikvUnit, DeployDir: tikvRoot, Dirs: []Dir{{tikvData, "data"}, {tikvRoot, "deploy"}},
	}
}

func newPruneBench(t *testing.T, writes ...string) *pruneBench {
	b := &pruneBench{
		t: t, fakePD: newFakePD(t, snapshot(tikv(1), tikv(2), tikv(3), tikv(4, tombstone)), writes...),
		host: newFakeHost(t),
		stats: &cluster.RegionStats{
			Regions: 10, PeerCount: map[cluster.StoreID]int{1: 10, 2: 10, 3: 10},
			LeaderCount: map[cluster.StoreID]int{1: 4, 2: 3, 3: 3},
		},
		target: PruneTarget{Place: place4(), Instance: &topology.Instance{DataDirs: []string{tikvData}}},
	}

	b.req = PruneRequest{
		PD: b, Editor: &b.topo, Topology: "topology.yaml", Cluster: "prod", Now: now, Say: func(string) {},
		Host:        func(context.Context, *Place) (Host, error) { return b.host, nil },
		Unreachable: func(err error) bool { return errors.Is(err, errDown) },
		Note: func(_ context.Context, _ *PruneTarget, clean bool) error {
			b.noted = append(b.noted, clean)
			return nil
		},
		Sleep: func(_ context.Context, d time.Duration) error { b.waited += d; return nil },
		Clean: func(*cluster.Store) bool { return false },
	}

	return b
}

var errDown = errors.New("connection refused")

func (b *pruneBench) Operators(context.Context, string) ([]cluster.Operator, error) {
	return b.operators, nil
}
func (b *pruneBench) Stores(context.Context) ([]cluster.Store, time.Time, error) {
	return b.snap.Stores, now, nil
}
func (b *pruneBench) RegionStats(context.Context) (*cluster.RegionStats, error) {
	if b.count != nil {
		return b.count(), nil
	}

	return b.stats, nil
}
func (b *pruneBench) RemoveTombstones(context.Context) error { return b.write("remove-tombstone") }

func (b *pruneBench) plan() *PrunePlan {
	b.t.Helper()
	b.req.Targets = []PruneTarget{b.target}
	plan, err := PlanPrune(b.t.Context(), b.snap, b.req)
	if err != nil {
		b.t.Fatal(err)
	}

	return plan
}

// prune plans and makes the plan.
func (b *pruneBench) prune() error {
	b.t.Helper()
	_, err := b.plan().Run(b.t.Context(), new(fakeRecord).Begin, nil)
	return err
}

func (b *pruneBench) wantGone() {
	b.t.Helper()

	if b.host.unit.Exists() || len(b.host.dirs) > 0 || !slices.Contains(b.topo.removed, "10.0.0.4:20160") {
		b.t.Errorf("left: %+v, %v; removed from the topology: %q", b.host.unit, b.host.dirs, b.topo.removed)
	}
}

var pruneSteps = []string{"stop " + tikvUnit, "remove " + tikvUnit, "delete " + tikvData, "delete " + tikvRoot}

func TestPrune(t *testing.T) {
	b := newPruneBench(t, "unevict 4", "remove-tombstone")
	b.snap.EvictLeader = []cluster.StoreID{4} // PD would keep that
	plan := b.plan()
	if err := plan.Err(); err != nil || len(b.host.did) > 0 {
		t.Fatalf("%v: %+v; done: %q", err, plan.Findings, b.host.did)
	}

	if err := b.prune(); err != nil || !slices.Equal(b.host.did, pruneSteps) {
		t.Errorf("%v; on the host: %q", err, b.host.did)
	}

	b.wantGone()
}

// Stopped at every point, the second run ends in the same state and deletes nothing that the first plan did
// not list.
func TestPruneGoesOn(t *testing.T) {
	for _, at := range pruneSteps {
		b := newPruneBench(t, "remove-tombstone")
		b.host.fail[at] = errLost
		if err := b.prune(); err == nil || len(b.topo.removed) != 0 || len(b.made) != 0 {
			t.Fatalf("%s: %v, topology %q, PD %q", at, err, b.topo.removed, b.made)
		}

		b.host.fail = nil
		if err := b.prune(); err != nil {
			t.Fatalf("%s: second run: %v", at, err)
		}

		b.wantGone()
	}
}

// Interrupted after any of its steps, prune says what it has done, and the next run does the rest.
func TestPruneInterrupted(t *testing.T) {
	steps := len(newPruneBench(t).plan().Steps)
	for after := 1; after < steps; after++ {
		b := newPruneBench(t, "remove-tombstone")
		ctx, cancel := context.WithCancel(t.Context())
		told := 0

		_, err := b.plan().Run(ctx, new(fakeRecord).Begin, func(change.Outcome) {
			if told++; told == after {
				cancel()
			}
		})

		want := fmt.Sprintf("prune: %d of %d steps made, %d left: interrupted", after, steps, steps-after)
		if told != steps || err == nil || err.Error() != want {
			t.Errorf("%d of %d steps were told of; error %q, want %q", told, steps, err, want)
		}

		if err := b.prune(); err != nil {
			t.Errorf("second run: %v", err)
		}

		b.wantGone()
	}
}

func TestPruneRefuses(t *testing.T) {
	for _, tt := range []struct {
		name   string
		change func(*pruneBench)
		check  string
		want   finding.Result
	}{
		{"the store is still Offline", func(b *pruneBench) { offline(&b.snap.Stores[3]) }, "drained", finding.Problem},
		{
			"Regions still name it",
			func(b *pruneBench) { b.regions = map[cluster.StoreID][]cluster.Region{4: {{ID: 9}}} },
			"drained",
			finding.Problem,
		},
		{"PD counts peers on it", func(b *pruneBench) { b.stats.PeerCount[4] = 1 }, "drained", finding.Problem},
		{
			"it sends heartbeats",
			func(b *pruneBench) { b.snap.Stores[3].LastHeartbeat = now.Add(-3 * time.Second) },
			"drained",
			finding.Problem,
		},
		{"PD's leader is fresh", func(b *pruneBench) { // and changes again
			b.count = func() *cluster.RegionStats {
				b.stats.LeaderCount[1]--
				return &cluster.RegionStats{
					Regions: 10, LeaderCount: map[cluster.StoreID]int{1: b.stats.LeaderCount[1]},
				}
			}
		}, "drained", finding.Unknown},
		{"PD knows of no Region", func(b *pruneBench) { b.stats = &cluster.RegionStats{} }, "drained", finding.Unknown},
		{
			"a unit of that name runs something else",
			func(b *pruneBench) { b.host.unit.ExecStart = "/other/scripts/run_tikv.sh" },
			"identity",
			finding.Problem,
		},
		{
			"its unit does not say what it runs",
			func(b *pruneBench) { b.host.unit.ExecStart = "" },
			"identity",
			finding.Problem,
		},
		{
			"the unit file lies elsewhere",
			func(b *pruneBench) { b.host.unit.FragmentPath = "/usr/lib/systemd/system/" + tikvUnit },
			"identity",
			finding.Problem,
		},
		{"a stray process uses the data", func(b *pruneBench) {
			b.host.unit.Active, b.host.process = "inactive", "tikv-server --data-dir "+tikvData
		}, "identity", finding.Problem},
		{
			"something listens on its ports",
			func(b *pruneBench) { b.host.unit.Active, b.host.listens = "inactive", true },
			"identity",
			finding.Problem,
		},
		{
			"the data directory is a link",
			func(b *pruneBench) { b.host.links[tikvData] = "/home/x" },
			"paths",
			finding.Problem,
		},
		{
			"something is mounted below",
			func(b *pruneBench) { b.host.mounts = append(b.host.mounts, tikvData+"/raft") },
			"paths",
			finding.Problem,
		},
		{"another instance's link leads into it", func(b *pruneBench) {
			b.target.Others, b.host.links["/data2"] = []string{"/data2"}, tikvData+"/db"
		}, "paths", finding.Problem},
		{
			"another store is at its address",
			func(b *pruneBench) { b.target.Objections = []string{"PD also has store 9 at its address"} },
			"paths",
			finding.Problem,
		},
		{
			"another store is there under another name of the machine",
			func(b *pruneBench) { b.host.started[0] = b.snap.Stores[2].Address },
			"identity",
			finding.Problem,
		},
		{"its disk is not mounted after a new installation", func(b *pruneBench) {
			b.host.unit, b.host.dirs, b.host.disk = Unit{Load: "not-found", Active: "inactive"}, nil, "/dev/sdb"
		}, "paths", finding.Problem},
		{"its data is older than the cluster, which has no record of it", func(b *pruneBench) {
			b.snap.Members.ClusterID, b.snap.Stores, b.target.StoreID = uint64(now.Add(-time.Hour).Unix())<<32, b.snap.Stores[:3], 0
		}, "identity", finding.Problem},
		{"its disk is not mounted", func(b *pruneBench) { b.host.dirs[tikvData] = 0 }, "paths", finding.Problem},
		{
			"the machine belongs to another cluster by now",
			func(b *pruneBench) { b.host.started[1] = "10.9.0.1:2379" },
			"identity",
			finding.Problem,
		},
		{
			"its process holds Regions",
			func(b *pruneBench) { b.status(&StoreStatus{DataDir: tikvData, Leaders: 23, Regions: 70}) },
			"drained",
			finding.Problem,
		},
		{
			"the process at its status port is another",
			func(b *pruneBench) { b.status(&StoreStatus{DataDir: "/data/tikv-20161"}) },
			"identity",
			finding.Problem,
		},
		{
			"it runs, and its status port does not answer",
			func(b *pruneBench) { b.host.listens = true; b.status(nil) },
			"drained",
			finding.Unknown,
		},
		{"its host is down", func(b *pruneBench) { b.login(errDown) }, "host", finding.Unknown},
		{
			"its host refuses the login, which is not skipped",
			func(b *pruneBench) { b.req.SkipUnreachable = true; b.login(errors.New("no key")) },
			"host",
			finding.Unknown,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := newPruneBench(t)
			tt.change(b)
			plan := b.plan()

			found := slices.ContainsFunc(plan.Findings, func(f finding.Finding) bool {
				return f.Name == tt.check &&
					f.Result == tt.want
			})

			if got := finding.Verdict(plan.Findings); got != tt.want || !found {
				t.Errorf("verdict %v, want %v by %s: %+v", got, tt.want, tt.check, plan.Findings)
			}
		})
	}
}

// status is the answer of the store's process.
func (b *pruneBench) status(s *StoreStatus) {
	b.target.StatusAddress = "10.0.0.4:20180"
	b.req.Status = func(context.Context, Host, string) *StoreStatus { return s }
}

func (b *pruneBench) login(err error) {
	b.req.Host = func(context.Context, *Place) (Host, error) { return nil, err }
}

// Operators that need the store would wait for ten minutes, and keep others from running.
func TestPruneCancelsOperators(t *testing.T) {
	b := newPruneBench(t, "cancel-operator 7", "remove-tombstone")
	b.operators = []cluster.Operator{{RegionID: 7, Steps: []string{"add learner peer 5 on store 4"}}}
	if err := b.prune(); err != nil {
		t.Error(err)
	}
}

// What holds when the plan is made may not hold when it is carried out. Deleting can take hours.
func TestPruneLooksAgain(t *testing.T) {
	successor := func(b *pruneBench) {
		s := tikv(9)
		s.Address = b.target.Address
		b.snap.Stores = append(slices.Clone(b.snap.Stores), s)
	}

	for name, change := range map[string]func(*pruneBench){
		"a Region has a peer there": func(b *pruneBench) { b.stats.PeerCount[4] = 1 },
		"a new store is there":      successor,
	} {
		b := newPruneBench(t)
		plan := b.plan()
		change(b)

		if _, err := plan.Run(t.Context(), new(fakeRecord).Begin, nil); err == nil || len(b.host.did) > 0 ||
			len(b.topo.removed) > 0 {
			t.Errorf("%s: %v; changed: %q, topology %q", name, err, b.host.did, b.topo.removed)
		}
	}

	b := newPruneBench(t, "remove-tombstone")
	b.host.after[pruneSteps[3]] = func() { successor(b) }
	if err := b.prune(); err != nil || len(b.topo.removed) > 0 {
		t.Errorf("a new store has come meanwhile: %v; topology %q", err, b.topo.removed)
	}
}

// What is missing of a host keeps PD's record of its store, whatever was said about it.
func TestPruneUnreachable(t *testing.T) {
	for _, node := range []string{"10.0.0.4:20160", ""} { // "": left by an earlier run
		b := newPruneBench(t)
		b.login(errDown)

		b.target.Node, b.req.SkipUnreachable = node, node != ""
		if err := b.prune(); err != nil || !slices.Equal(b.noted, []bool{false}) ||
			strings.Join(b.topo.removed, "") != node {
			t.Errorf("%v; noted %v, removed from the topology %q", err, b.noted, b.topo.removed)
		}
	}
}

// PD has lost the record of a node: its host is cleaned when no Region can have a peer on it.
func TestPruneWithoutARecord(t *testing.T) {
	b := newPruneBench(t)
	b.target.StoreID, b.snap.Stores = 0, b.snap.Stores[:3]
	b.stats.PeerCount[4] = 1
	if got := finding.Verdict(b.plan().Findings); got != finding.Problem {
		t.Errorf("verdict %v while a Region names an unknown store", got)
	}

	delete(b.stats.PeerCount, 4)

	if err := b.prune(); err != nil {
		t.Error(err)
	}

	b.wantGone()
}

func TestPruneKeepsData(t *testing.T) {
	b := newPruneBench(t, "remove-tombstone")
	b.req.KeepData = true
	if err := b.prune(); err != nil ||
		!strings.HasPrefix(b.host.did[2], "rename /data/tikv-20160 to /data/tikv-20160.ebb-") ||
		strings.Contains(fmt.Sprint(b.host.did), "delete") {
		t.Errorf("%v; on the host: %q", err, b.host.did)
	}
}

// PD removes all Tombstone records at once, so a record of another store keeps them all, unless its host was
// seen clean. So does data that has to stay: an old TiKV could start with it.
func TestPruneKeepsRecords(t *testing.T) {
	b := newPruneBench(t)
	b.snap.Stores = append(b.snap.Stores, tikv(9, tombstone))
	if err := b.prune(); err != nil {
		t.Error(err)
	}

	b.req.Clean = func(s *cluster.Store) bool { return s.ID == 9 }
	if steps := b.plan().Steps; steps[len(steps)-1].Kind != StepRemoveTombstone {
		t.Error("a record that an earlier run left still keeps the others")
	}

	b = newPruneBench(t)
	b.target.Dirs, b.target.Kept = b.target.Dirs[1:], []KeptDir{{Path: tikvData, Data: true, Reason: "PD uses it"}}
	if err := b.prune(); err != nil || slices.Contains(b.noted, true) || b.host.dirs[tikvData] == 0 {
		t.Errorf("%v; noted as clean: %v; left: %v", err, b.noted, b.host.dirs)
	}
}

// What PD says may be too new to judge: it is looked at again after a while.
func TestSettle(t *testing.T) {
	for _, tt := range []struct {
		name       string
		leaderless []int         // at each look
		heartbeat  time.Duration // its age
		waited     time.Duration
		want       int
	}{
		{"nothing is new", []int{0}, time.Minute, 0, 0},
		{"Tombstone a moment ago", []int{0}, 4 * time.Second, 10 * time.Second, 0},
		{"a Region lost its majority long ago", []int{1, 1}, time.Minute, regionReports, 1},
		{"PD's leader is new", []int{9, 3, 0}, time.Minute, 2 * regionReports, 0},
		{"PD's leader is new, and a Region has lost its majority", []int{9, 1, 1}, time.Minute, 2 * regionReports, 1},
		{"PD's leader changes while it waits", []int{1, 9}, time.Minute, regionReports, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := newPruneBench(t)
			b.snap.Stores[3].LastHeartbeat = now.Add(-tt.heartbeat)
			looks := 0

			b.count = func() *cluster.RegionStats {
				looks++
				return &cluster.RegionStats{
					Regions: 10, LeaderCount: map[cluster.StoreID]int{1: 10 - tt.leaderless[looks-1]},
				}
			}

			b.req.Targets = []PruneTarget{b.target}
			c, err := Settle(t.Context(), b.snap, &b.req)
			if err != nil || c.err != nil || c.leaderless != tt.want || b.waited != tt.waited ||
				looks != len(tt.leaderless) {
				t.Errorf("%+v (%v) after %s and %d looks, want %d after %s", c, err, b.waited, looks, tt.want,
					tt.waited)
			}
		})
	}
}

// PD can keep an old count in its record of a Tombstone store for ever. A Region that has lost its majority
// and does not name the store is no reason to keep the store's data either, unless PD's leader has changed
// since.
func TestCensus(t *testing.T) {
	b := newPruneBench(t)
	b.snap.Stores[3].RegionCount = 1
	for _, want := range []finding.Result{finding.OK, finding.OK, finding.Unknown} {
		c := (&Census{pd: b, leaderless: 1}).Again(t.Context())
		if f := c.Left(t.Context(), 4); f.Result != want {
			t.Errorf("%+v, want %v", f, want)
		}

		b.stats.LeaderCount[1]--
	}
}

// The exporters of a host run on when its store has ended, and tee(1) writes their logs.
func TestPruneWhileExportersRun(t *testing.T) {
	b := newPruneBench(t)
	b.target.Exporters = []PruneExporter{{
		Unit: "node_exporter-9100.service", Dirs: []Dir{{"/deploy/monitor-9100", "exporter"}},
	}}

	b.host.unit.Active, b.host.process = "inactive", "tee -i -a /deploy/monitor-9100/log/node_exporter.log"
	if err := b.plan().Err(); err != nil {
		t.Error(err)
	}
}

// The deploy directory stays if another instance uses it.
func TestPruneBesideAnotherInstance(t *testing.T) {
	b := newPruneBench(t, "remove-tombstone")
	b.target.Dirs, b.target.Others = b.target.Dirs[:1], []string{tikvRoot}
	if err := b.prune(); err != nil || len(b.host.dirs) != 1 {
		t.Errorf("%v; still there: %v", err, b.host.dirs)
	}
}
