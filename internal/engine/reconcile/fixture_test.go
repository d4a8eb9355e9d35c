package reconcile_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
	"ebb/topology"
)

// pollInterval is the time between two passes while a store is Offline.
const pollInterval = 10 * time.Second

var errBroken = errors.New("broken")

// world is a PD with the empty stores 1 to 6, in virtual time. It is also the frontend of its reconcilers.
type world struct {
	*testing.T
	pd       *pdtest.PD
	stateDir string
	// config is completed for each new reconciler.
	config reconcile.Config
	// onConfirm, if set, answers the confirmations.
	onConfirm func() error
	// digest is that of the last plan.
	digest string
	// onBackup, if set, is called for each backup of PD.
	onBackup func()
	// ctx is the context of the operations, and interrupt ends it.
	ctx       context.Context
	interrupt func()

	mu       sync.Mutex
	events   []reconcile.Event
	messages []string
	trace    []string
}

// runInWorld runs a subtest in a new world.
func runInWorld(t *testing.T, name string, test func(w *world)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := &world{T: t, pd: pdtest.New(t, pdtest.V8_5, pdtest.InMemory("http://pd:2379")), stateDir: t.TempDir()}
			w.ctx, w.interrupt = context.WithCancel(t.Context())
			w.pd.AddStores(1, 2, 3, 4, 5, 6)

			defer w.interrupt()

			test(w)
		})
	})
}

func (w *world) Confirm(_ context.Context, c *reconcile.Confirmation) error {
	w.digest = c.Plan.Digest

	if w.onConfirm == nil {
		return nil
	}

	return w.onConfirm()
}

func appendLocked[T any](w *world, list *[]T, item T) {
	w.mu.Lock()
	defer w.mu.Unlock()

	*list = append(*list, item)
}

func (w *world) Report(e reconcile.Event)     { appendLocked(w, &w.events, e) }
func (w *world) Progress(advice.Advice, bool) {}
func (w *world) Note(text advice.Advice)      { appendLocked(w, &w.messages, text.String()) }
func (w *world) Warn(text advice.Advice)      { appendLocked(w, &w.messages, text.String()) }
func (w *world) Hint(text advice.Advice)      { appendLocked(w, &w.messages, text.String()) }

func (w *world) Activity(string)                                       {}
func (w *world) Conclude(_ session.ConclusionPart, text advice.Advice) { w.Note(text) }

func (w *world) StartRegionScan() (update func(int), done func()) { return func(int) {}, func() {} }

// Dir implements [reconcile.Backup].
func (*world) Dir(*session.Env) string { return "metadata" }

// SaveBeforeChange implements [reconcile.Backup].
func (w *world) SaveBeforeChange(context.Context, *session.Session) {
	if w.onBackup != nil {
		w.onBackup()
	}
}

// addTrace adds an entry to the trace.
func (w *world) addTrace(format string, args ...any) {
	appendLocked(w, &w.trace, fmt.Sprintf(format, args...))
}

// eventsOf returns the reported events of one type.
func eventsOf[E reconcile.Event](w *world) (found []E) {
	for _, e := range w.events {
		if e, ok := e.(E); ok {
			found = append(found, e)
		}
	}

	return found
}

func (w *world) open() *session.Session {
	sess, err := session.Open(session.Env{
		Now:   time.Now,
		Sleep: pdclient.Sleep,
		Every: session.Every,
		NewPD: func(config pdclient.Config) (*pdclient.Client, error) {
			config.Transport = w.pd
			return pdclient.New(config)
		},
		Notifier: w,
		Log:      slog.New(slog.DiscardHandler),
		Actor:    "alice@ops",
		PID:      1,
		StateDir: w.stateDir,
	}, session.Options{PDEndpoints: w.pd.URLs()})
	w.must(err)

	return sess
}

func read(ctx context.Context, sess *session.Session) (*session.Session, error) {
	return sess.Read(ctx)
}

// load opens a session, and reads the jobs.
func (w *world) load() (*session.Session, *reconcile.Jobs) {
	sess, err := w.open().Read(w.Context())
	w.must(err)

	jobs, err := reconcile.LoadJobs(w.Context(), sess)
	w.must(err)

	return sess, jobs
}

// run runs an operation as a command with "-N ids" does.
func (w *world) run(op reconcile.Operation, ids ...cluster.StoreID) error {
	config := w.config
	config.Read, config.Frontend, config.Backup = read, w, w
	config.SameCommand = func(nodes []string, options ...advice.Option) advice.Advice {
		return advice.Run(fmt.Sprint("ebb scale-in ", nodes, options))
	}

	r, err := reconcile.New(w.ctx, w.open(), config)
	w.must(err)

	defer r.Close(w.Context(), "ok", nil)

	return r.Execute(w.ctx, func(ctx context.Context, r *reconcile.Reconciler) error {
		names := lists.Map(ids, cluster.StoreID.String)
		nodes := lists.Map(ids, func(id cluster.StoreID) topology.Node { return topology.Node{Store: r.Session().Snap.Store(id)} })

		jobs, err := reconcile.LoadJobs(ctx, r.Session())
		w.must(err)

		op.Job, err = r.NewJobRequest(ctx, jobs, reconcile.Selection{Intent: job.Intent{Operation: op.Name, Target: op.Target}, Names: names, Nodes: nodes})
		if err != nil || len(op.Job.Nodes) == 0 {
			return err
		}

		return r.Run(ctx, withOverrides(op), op.Job.Nodes)
	})
}

// withOverrides adds the overrides of the request to the spec that an operation proposes.
func withOverrides(op reconcile.Operation) reconcile.Operation {
	propose := op.Propose
	if len(op.Job.Command.Overrides) == 0 {
		return op
	}

	op.Propose = func(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
		c, err := propose(ctx, p)
		c.Spec.Stores = op.Job.Entries(p.Stores)

		return c, err
	}

	return op
}

// step returns a step that only adds its kind and its store to the trace.
func (w *world) step(kind change.Kind, id cluster.StoreID) change.Step {
	return change.Step{Kind: kind, StoreID: id, Text: string(kind), Do: func(context.Context) (string, error) {
		w.addTrace("%s %d", kind, id)
		return "", nil
	}}
}

func newPlan(p *reconcile.Pass, steps ...change.Step) *change.Plan {
	plan := change.NewPlan(change.OpScaleIn, p.Session.Snap)
	plan.Steps = steps

	return plan
}

// operation returns a scale-in whose approval covers all stores up to a phase, and whose tasks do all the work.
func operation(target job.Phase, tasks ...reconcile.Task) reconcile.Operation {
	return reconcile.Operation{
		Name: change.OpScaleIn, Target: target, Tasks: tasks, SkipsCancelled: true,
		Propose: func(_ context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
			plan := newPlan(p)
			plan.SetFollowUp("The tasks will do the work.")

			return &reconcile.Confirmation{Plan: plan, Spec: job.Spec{Stores: p.Stores.Specs(target)}}, nil
		},
	}
}

// pendingTask returns a task that runs for the Pending stores, and takes them to Offline unless it fails.
func pendingTask(run func(context.Context, *reconcile.Pass) error) reconcile.Task {
	return reconcile.Task{Name: "test", Due: reconcile.InPhase(job.Pending), Run: reconcile.Retrying(
		func(ctx context.Context, p *reconcile.Pass) error {
			err := run(ctx, p)
			if err == nil {
				p.Advance(job.Offline, p.Stores)
			}

			return err
		})}
}

// apply approves the scale-in of store 4, and applies one change.
func (w *world) apply(build func(*reconcile.Pass) *reconcile.Change) error {
	return w.run(operation(job.Offline, pendingTask(func(ctx context.Context, p *reconcile.Pass) error {
		return p.Apply(ctx, build(p))
	})), 4)
}

// queueOperation returns a scale-in that removes its stores one by one. A store is Offline until [world.endScaleIns] is called for
// it. The trace gets "start N" and "clean N".
func (w *world) queueOperation() reconcile.Operation {
	start := pendingTask(func(ctx context.Context, p *reconcile.Pass) error {
		id := p.Stores[0].ID

		return p.Apply(ctx, &reconcile.Change{Plan: newPlan(p, change.Step{
			Kind: change.StepSetOffline, StoreID: id,
			Do: func(ctx context.Context) (string, error) {
				w.addTrace("start %d", id)
				return "", p.Session.PD.DeleteStore(ctx, id)
			},
		})})
	})
	start.Due = func(stores reconcile.Stores) reconcile.Stores {
		if queued := stores.In(job.Pending); len(queued) > 0 && len(stores.In(job.Offline)) == 0 {
			return queued[:1]
		}

		return nil
	}

	clean := reconcile.Retrying(func(ctx context.Context, p *reconcile.Pass) error {
		id := p.Stores[0].ID

		return p.Apply(ctx, &reconcile.Change{
			Plan: newPlan(p, change.Step{Kind: change.StepStopUnit, StoreID: id, Do: func(context.Context) (string, error) {
				w.addTrace("clean %d", id)
				return "", nil
			}}),
			Verify: func(context.Context) error {
				p.Advance(job.Removed, p.Stores[:1])
				return nil
			},
		})
	})

	op := operation(job.Removed, start,
		reconcile.Task{Name: "monitor", Mode: reconcile.Monitor, Due: reconcile.InPhase(job.Offline), Run: w.monitor},
		reconcile.Task{Name: "clean", Mode: reconcile.Background, Due: reconcile.InPhase(job.Tombstone), Run: clean})
	op.Unattended, op.Timeout = true, 3*time.Hour

	return op
}

func (w *world) monitor(ctx context.Context, p *reconcile.Pass) reconcile.Result {
	switch store, _ := w.pd.Store(p.Stores[0].ID); store.State {
	case cluster.Tombstone:
		p.Advance(job.Tombstone, p.Stores)
	case cluster.Up:
		p.HaltReturned(ctx, p.Stores)
	default:
		return reconcile.Wait(pollInterval)
	}

	return reconcile.Done()
}

// endScaleIns makes the Offline stores Tombstone.
func (w *world) endScaleIns() { w.pd.EndScaleIns() }

// atMinute calls do after a number of minutes, between two passes.
func (w *world) atMinute(minutes int, do func()) {
	timer := time.AfterFunc(time.Duration(minutes)*time.Minute+pollInterval/2, do)
	w.Cleanup(func() { timer.Stop() })
}

// cancel stores a cancellation as ebb cancel-offline does. It does not set the store Up.
func (w *world) cancel(id cluster.StoreID) {
	sess, jobs := w.load()
	p := job.Protection{Kind: job.KindDequeued, Store: job.StoreRef{ID: id}, Actor: "alice@ops"}

	if jobs.HasStarted(reconcile.Store{ID: id, Node: topology.Node{Store: sess.Snap.Store(id)}}) {
		p.Kind = job.KindCancelled
	}

	w.must(job.Storage{Keys: sess.State}.Protect(w.Context(), p))
}

// forgeJob edits the newest job, as anyone with access to PD can.
func (w *world) forgeJob(edit func(*job.Job)) {
	sess, jobs := w.load()
	w.must(job.Storage{Keys: sess.State, ClusterID: sess.Snap.ClusterID()}.Update(w.Context(), jobs.All[len(jobs.All)-1].ID, edit))
}

func (w *world) deleteJobs() {
	for key := range w.pd.DurableValues(state.Prefix + "job/") {
		w.pd.Delete(key)
	}
}

func (w *world) isLocked() bool { return w.pd.Value(state.ClusterLock) != nil }

// lockAsOther lets another process hold the lock of the cluster.
func (w *world) lockAsOther() {
	w.pd.Put(state.ClusterLock, []byte(`{"command":"prune","actor":"bob@ops","pid":2,"machine":"other"}`))
}

func (w *world) must(err error) {
	w.Helper()

	if err != nil {
		w.Fatalf("unexpected error: %v", err)
	}
}

func (w *world) wantError(err error, text string) {
	w.Helper()

	if err == nil || !strings.Contains(err.Error(), text) {
		w.Errorf("error = %v, want one with %q", err, text)
	}
}

func (w *world) wantKind(err error, kind failure.Kind) {
	w.Helper()

	if err == nil || failure.KindOf(err) != kind {
		w.Errorf("error = %v, of the kind %v; want %v", err, failure.KindOf(err), kind)
	}
}

func (w *world) wantTrace(want ...string) {
	w.Helper()

	if !slices.Equal(w.trace, want) {
		w.Errorf("trace = %q, want %q", w.trace, want)
	}
}

func (w *world) wantMessage(text string) {
	w.Helper()

	if !slices.ContainsFunc(w.messages, func(m string) bool { return strings.Contains(m, text) }) {
		w.Errorf("messages = %q, want one with %q", w.messages, text)
	}
}
