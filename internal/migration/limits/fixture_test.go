package limits_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ebb/internal/migration/limits"
	"ebb/internal/state"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

const (
	recordKey = state.Prefix + "limits"
	// configured is the limit of each store, and cordoned is the limit of a cordoned store from PD 7.1.
	configured, cordoned = 15, 0.04
	unlimited            = cluster.LimitUnlimited
)

// world is a PD in virtual time. The stores 1 to 5 have Regions, store 6 has none, and store 1 is leaving.
type world struct {
	*testing.T
	pd       *pdtest.PD
	warnings []string
	// isLeaderNew and hasSchedulingService are reported to the controllers.
	isLeaderNew, hasSchedulingService bool
}

// runInWorld runs a subtest in a new world for each profile.
func runInWorld(t *testing.T, name string, test func(*world), profiles ...pdtest.Profile) {
	for _, profile := range profiles {
		t.Run(name+"/"+profile.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &world{T: t, pd: pdtest.New(t, profile, pdtest.InMemory("http://pd:2379"))}
				w.pd.AddStores(1, 2, 3, 4, 5, 6)
				w.pd.AddRegions(10, 1, 2, 3, 4, 5)
				w.pd.DeleteStore(1)

				test(w)
			})
		})
	}
}

// process is one run of ebb.
type process struct {
	*limits.Controller
	w  *world
	id string
	pd *hookedPD
	// kill ends the process without a cleanup.
	kill func()
}

// hookedPD lets another process act between two requests of a controller. Each hook runs once.
type hookedPD struct {
	*pdclient.Client
	// version, if set, replaces that of PD.
	version string

	mu                                sync.Mutex
	beforeStores, beforeSet, afterSet func()
}

func (pd *hookedPD) runHook(hook *func()) {
	pd.mu.Lock()
	run := *hook
	*hook = nil
	pd.mu.Unlock()

	if run != nil {
		run()
	}
}

// Stores is the first request after the controller has read the record, unless it needs a snapshot.
func (pd *hookedPD) Stores(ctx context.Context) ([]cluster.Store, time.Time, error) {
	pd.runHook(&pd.beforeStores)
	return pd.Client.Stores(ctx)
}

func (pd *hookedPD) Snapshot(ctx context.Context) (*cluster.Snapshot, error) {
	pd.runHook(&pd.beforeStores)

	snap, err := pd.Client.Snapshot(ctx)
	if err == nil && pd.version != "" {
		snap.PDVersion = pd.version
	}

	return snap, err
}

func (pd *hookedPD) SetStoreLimit(ctx context.Context, id cluster.StoreID, t cluster.LimitType, rate float64) error {
	pd.runHook(&pd.beforeSet)
	defer pd.runHook(&pd.afterSet)

	return pd.Client.SetStoreLimit(ctx, id, t, rate)
}

func (pd *hookedPD) SetStoreLimitTTL(ctx context.Context, id cluster.StoreID, t cluster.LimitType, rate float64, ttl time.Duration) error {
	pd.runHook(&pd.beforeSet)
	defer pd.runHook(&pd.afterSet)

	return pd.Client.SetStoreLimitTTL(ctx, id, t, rate, ttl)
}

func onlyLifts(c *limits.Config) { c.OnlyLifts = true }

// start returns a process that the audit log shows as running.
func (w *world) start(id string, options ...func(*limits.Config)) *process {
	client, err := pdclient.New(pdclient.Config{Endpoints: w.pd.URLs(), Transport: w.pd})
	w.must(err)
	w.Cleanup(func() { client.Close() })

	pd, running := &hookedPD{Client: client}, state.Prefix+"running/"+id
	w.pd.Put(running, []byte(`{"command":"scale-in","actor":"bob@ops","pid":2,"machine":"other"}`))

	config := limits.Config{
		PD: pd, Keys: client.Keys(),
		Regions: func(ctx context.Context) iter.Seq2[cluster.Region, error] {
			return client.Regions(ctx, pdclient.RegionScan{})
		},
		IsLeaderNew:          func(context.Context, *cluster.Snapshot) bool { return w.isLeaderNew },
		HasSchedulingService: func(context.Context) bool { return w.hasSchedulingService },
		Warn:                 func(format string, args ...any) { w.warnings = append(w.warnings, fmt.Sprintf(format, args...)) },
	}

	for _, option := range options {
		option(&config)
	}

	return &process{Controller: limits.NewController(config), w: w, id: id, pd: pd, kill: func() { w.pd.Delete(running) }}
}

func (p *process) requestLimits(edit func(*limits.ProcessWishes)) error {
	return p.Wish(p.w.Context(), func(run *limits.ProcessWishes) {
		run.ID, run.Stores = p.id, []cluster.StoreID{1}
		edit(run)
	})
}

// runScaleIn makes the process run the scale-in of store 1, with a cordon of some stores.
func (p *process) runScaleIn(cordon ...cluster.StoreID) *process {
	p.w.Helper()
	p.w.must(p.requestLimits(func(run *limits.ProcessWishes) { run.Cordoned = cordon }))

	return p
}

// tune requests a raised limit on store 5.
func (p *process) tune(rate float64) *process {
	p.w.Helper()
	p.w.must(p.requestLimits(func(run *limits.ProcessWishes) {
		run.Speed = &limits.Speed{
			ID: p.id, Until: time.Now().Add(limits.TTL), Speed: rate / configured, AddPeer: map[cluster.StoreID]float64{5: rate},
		}
	}))

	return p
}

// setPause replaces the pause of store 1.
func (p *process) setPause(pause *limits.Pause) {
	p.w.Helper()
	p.w.must(p.Edit(p.w.Context(), func(r *limits.Record) { r.SetPause([]cluster.StoreID{1}, pause) }))
}

func (p *process) pause(d time.Duration) {
	p.w.Helper()
	p.setPause(&limits.Pause{Until: time.Now().Add(d)})
}

func (p *process) restoreSpeed() { p.w.must(p.Edit(p.w.Context(), (*limits.Record).RestoreSpeed)) }

func (p *process) reconcile() {
	p.w.Helper()
	p.w.must(p.Reconcile(p.w.Context()))
}

func (p *process) exit() {
	p.w.Helper()
	p.w.must(p.Release(p.w.Context()))
	p.kill()
}

// run lets processes reconcile at their interval for some time. It ignores their errors.
func (w *world) run(d time.Duration, processes ...*process) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(limits.Interval)

		for _, p := range processes {
			_ = p.Reconcile(w.Context())
		}
	}
}

// failAlways makes PD reject the requests that match a pattern.
func (w *world) failAlways(pattern string) {
	w.pd.Inject(pdtest.Fault{On: pattern, Times: -1, Status: 400, Body: `"broken"`})
}

// configure changes a limit as pd-ctl does.
func (w *world) configure(id cluster.StoreID, addPeer float64) {
	w.pd.Edit(func(s *pdtest.State) {
		s.Limits[id] = cluster.StoreLimit{AddPeer: addPeer, RemovePeer: s.Limits[id].RemovePeer}
	})
}

func (w *world) countLimitWrites() int { return w.pd.CountCalls("POST /store/*/limit") }

func (w *world) must(err error) {
	w.Helper()

	if err != nil {
		w.Fatalf("unexpected error: %v", err)
	}
}

func (w *world) wantAddPeer(id cluster.StoreID, want float64) {
	w.Helper()

	if got := w.pd.EffectiveLimit(id).AddPeer; got != want {
		w.Errorf("the add-peer limit of store %d is %v, want %v", id, got, want)
	}
}

// wantLeavingRate verifies the remove-peer limit of store 1.
func (w *world) wantLeavingRate(want float64) {
	w.Helper()

	if got := w.pd.EffectiveLimit(1).RemovePeer; got != want {
		w.Errorf("the remove-peer limit of store 1 is %v, want %v", got, want)
	}
}

// wantRestored verifies that nothing of ebb remains.
func (w *world) wantRestored() {
	w.Helper()
	w.wantLeavingRate(unlimited)

	for id := cluster.StoreID(2); id <= 6; id++ {
		if got := w.pd.EffectiveLimit(id); got.AddPeer != configured || got.RemovePeer != configured {
			w.Errorf("the limits of store %d are %+v, want %v", id, got, configured)
		}
	}

	if record := w.pd.Value(recordKey); record != nil {
		w.Errorf("the record remains: %s", record)
	}
}

// wantWarning verifies that a warning contains a text. For "", there must be no warning.
func (w *world) wantWarning(text string) {
	w.Helper()

	if slices.ContainsFunc(w.warnings, func(warning string) bool { return strings.Contains(warning, text) }) != (text != "") {
		w.Errorf("warnings = %q, want %q", w.warnings, text)
	}
}
