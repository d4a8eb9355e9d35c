package drain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/placement"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/host/statusapi"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/tune"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
)

// PlanSpeed adds the speed to a plan whose stores leave as in forecast, which may be nil.
func PlanSpeed(ctx context.Context, sess *session.Session, plan *change.Plan, forecast *placement.Forecast, speed job.Speed, isRepair bool) {
	forecast = cmp.Or(forecast, new(placement.Forecast))
	if isRepair {
		plan.Estimate = forecast.RepairEstimate()
		plan.View.Repair = &change.RepairView{Estimate: plan.Estimate, UnknownTimeReason: forecast.UnknownTimeReason}
	}

	text := advice.Text("raised gradually while write latency stays normal")
	mayUseAuto := speed == job.AutoSpeed || speed == job.DefaultSpeed && (isRepair || forecast.MinDuration >= minTunedDuration)

	// With this obstacle, only the user can raise a limit.
	obstacle, prefix := tune.CheckSupported(sess.Snap), "not raised"

	if obstacle == nil && mayUseAuto {
		probing, done := sess.LimitProbes(ctx, sess.Snap)
		configs := readConfigs(probing, sess, sess.Snap)

		done()
		forecast.ScaleBandwidth(bandwidthFactor(configs, forecast.TargetStores))

		obstacle, prefix = checkLatencySources(sess.Snap, configs), "not raised for now"
	}

	switch err := tune.CheckTunable(sess.Snap, plan.StoreIDs()); {
	case obstacle != nil:
		why := advice.New("%v%v", obstacle, describeManualSpeed(sess, forecast.LimitBottleneck.Stores))
		text, forecast.MaxSpeedDuration = advice.New("%s: %v", prefix, why), forecast.MinDuration

		if isRepair {
			plan.View.Repair.UntunableReason = why
		}
	case speed == job.MaxSpeed:
		text = advice.Text("as fast as disks and network allow; queries will be slower")
	case err != nil: // the tuner tries again
		text, forecast.MaxSpeedDuration = advice.New("not raised for now: %v", err), forecast.MinDuration
	}

	if speed != job.DefaultSpeed {
		plan.View.Speed = text
	}
}

const (
	// minTunedDuration is the duration below which a plan does not look for a higher speed, because a baseline takes too long.
	minTunedDuration = 2 * time.Minute
	// configTimeout is short, because a firewall can drop the connections to status ports.
	configTimeout = 2 * time.Second
)

// readConfigs returns the configuration of each live TiKV store, which is nil if its status port does not respond.
func readConfigs(ctx context.Context, sess *session.Session, snap *cluster.Snapshot) map[cluster.StoreID]*statusapi.StoreConfig {
	ctx, cancel := context.WithTimeout(ctx, configTimeout)
	defer cancel()

	stores := cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool { return s.Engine() == cluster.TiKV && s.Live(snap.ReadAt) })
	responses := parallel.Map(stores, func(s *cluster.Store) *statusapi.StoreConfig {
		if config, ok := sess.ProbeClient().Config(ctx, s.StatusAddress); ok {
			return &config
		}

		return nil
	})

	configs := make(map[cluster.StoreID]*statusapi.StoreConfig)
	for i, s := range stores {
		configs[s.ID] = responses[i]
	}

	return configs
}

// bandwidthFactor returns the snapshot bandwidth of the slowest target store, as a multiple of the default. A store
// without a known setting has the default.
func bandwidthFactor(configs map[cluster.StoreID]*statusapi.StoreConfig, targets []cluster.StoreID) float64 {
	if len(targets) == 0 {
		return 1
	}

	return slices.Min(lists.Map(targets, func(id cluster.StoreID) float64 {
		config := cmp.Or(configs[id], new(statusapi.StoreConfig))
		return cmp.Or(config.SnapshotMiB()/placement.DefaultSnapshotMiB, 1)
	}))
}

// checkLatencySources returns an error if PD lacks the latency of a store whose status port has not responded.
func checkLatencySources(snap *cluster.Snapshot, configs map[cluster.StoreID]*statusapi.StoreConfig) error {
	for _, s := range snap.Stores {
		if config, wasAsked := configs[s.ID]; wasAsked && config == nil && s.WriteLatency == nil && !s.Slow() {
			return tune.NoLatencyError(&s)
		}
	}

	return nil
}

// describeManualSpeed returns a further sentence with the command that raises the limit of a slow store, if there is one.
func describeManualSpeed(sess *session.Session, slow []cluster.StoreID) advice.Advice {
	url := sess.Snap.LeaderURL()
	if len(slow) == 0 || url == "" {
		return advice.Advice{}
	}

	configured := tune.ConfiguredLimit(sess.Snap, slow[0]).AddPeer
	command := fmt.Sprintf("%s store limit %d %.0f add-peer", sess.PDCtlCommand(url), slow[0], 2*configured)

	return advice.New(". To raise it manually (restore %.0f afterwards): %v", configured, advice.Run(command))
}

// WithoutTuner is the clause of [Monitor.WithoutEbb] for an operation that raises the speed.
const WithoutTuner = "PD returns to the configured speed"

// Tuner sets the speed while a monitor follows a migration. Its failures never end the operation, because
// PD returns to its own speed by itself.
type Tuner struct {
	env     *session.Env
	monitor *Monitor

	// scope is nil until a diagnosis has found the target stores.
	scope *tune.Scope
	pace  tune.Pace
	// configs were read when the target stores were configuredTargets.
	configs           map[cluster.StoreID]*statusapi.StoreConfig
	configuredTargets []cluster.StoreID
	// baseline is the snapshot from the last change of speed. decidedAt is the time of the last decision.
	baseline  *cluster.Snapshot
	decidedAt time.Time

	// wish is nil before the first change, and while another process controls the speed.
	wish *limits.Speed
	// why is the reason for the speed, until it was reported.
	why string
	// stopped is set once another command has restored the speed, or the job no longer approves it.
	stopped bool
}

// NewTuner returns the tuner of the stores that a monitor follows, and makes the monitor poll often enough for it.
// At the default speed, the tasks of the tuner are never due.
func NewTuner(env *session.Env, monitor *Monitor, speed job.Speed) *Tuner {
	if speed != job.DefaultSpeed {
		monitor.Interval, monitor.meter = min(monitor.Interval, tune.ObserveInterval), new(statusapi.Meter)
	}

	return &Tuner{env: env, monitor: monitor, pace: tune.NewPace(time.Time{}), stopped: speed == job.DefaultSpeed}
}

// Task returns the task that adjusts the speed, once for each report of the stores to PD.
func (t *Tuner) Task() reconcile.Task {
	return reconcile.Task{
		Name: "control-speed",
		Mode: reconcile.Optional,
		Due: func(stores reconcile.Stores) reconcile.Stores {
			if t.stopped || t.monitor.latest == nil || t.env.Now().Sub(t.decidedAt) < tune.ObserveInterval {
				return nil
			}

			return stores.In(job.Offline)
		},
		Run: reconcile.Retrying(t.adjust),
	}
}

// RestoreTask returns the task that restores PD's own speed once all stores are Tombstone. Nothing watches
// the raised limits during the teardown that follows.
func (t *Tuner) RestoreTask() reconcile.Task {
	return reconcile.Task{
		Name: "restore-speed",
		Mode: reconcile.Optional,
		Due: func(stores reconcile.Stores) reconcile.Stores {
			if t.stopped || t.wish == nil || len(stores.In(job.Tombstone)) < len(stores) {
				return nil
			}

			return stores
		},
		Run: func(ctx context.Context, p *reconcile.Pass) reconcile.Result {
			t.stop(ctx, p, "all Regions have migrated")
			return reconcile.Done()
		},
	}
}

// adjust wishes for a speed, if it has to change or would expire.
func (t *Tuner) adjust(ctx context.Context, p *reconcile.Pass) error {
	t.decidedAt = t.env.Now()

	_, diagnosed := t.monitor.latestDiagnosis()

	switch own := p.Limits(ctx); {
	case p.Spec().Speed == job.DefaultSpeed:
		t.stop(ctx, p, "the job no longer raises the speed")
	case p.LimitController().IsSpeedRestored():
		t.stop(ctx, p, "restored by another command")
	case diagnosed == nil:
		return errors.New("could not set the speed: the target stores are not known yet")
	case t.isTakenBy(own.Speed()):
		p.Session.Env.ProgressOnce("%s is already controlling the speed; this command will take over when that run ends, or after: %v",
			own.Speed().Actor, advice.Tune.On(p.Session.ClusterArgs).With(advice.Speed("default")))
		t.wish, t.pace = nil, tune.NewPace(t.decidedAt)
		_ = p.Wish(ctx, func(run *limits.ProcessWishes) { run.Speed = nil }) // it warns, and retries
	default:
		t.raise(ctx, p, t.decide(ctx, p, own))
	}

	return nil
}

// isTakenBy reports whether a speed is that of another process. speed may be nil.
func (t *Tuner) isTakenBy(speed *limits.Speed) bool {
	return speed != nil && (t.wish == nil || speed.ID != t.wish.ID)
}

// decide returns the speed for the latest snapshot of the stores.
func (t *Tuner) decide(ctx context.Context, p *reconcile.Pass, own *limits.State) float64 {
	report, diagnosed := t.monitor.latestDiagnosis()

	// Refresh the target stores. An empty set matters only if Regions are blocked: it is also empty at the
	// very end, and when the Regions could not be read.
	forecast := cmp.Or(report.Forecast, new(placement.Forecast))
	if t.scope == nil || len(forecast.TargetStores) > 0 || forecast.CountBlocked(0) > 0 {
		open := *forecast
		open.TargetStores = lists.Without(forecast.TargetStores, own.IsCordoned)

		if slices.ContainsFunc(open.TargetStores, func(id cluster.StoreID) bool { return !slices.Contains(t.configuredTargets, id) }) {
			t.configs, t.configuredTargets = readConfigs(ctx, p.Session, diagnosed), open.TargetStores
		}

		open.ScaleBandwidth(bandwidthFactor(t.configs, open.TargetStores))

		t.scope = tune.NewScope(diagnosed, &open)
		if report.Forecast == nil {
			t.scope.Err = errors.New("could not read the Regions")
		}
	}

	latest := t.monitor.latest
	t.baseline = cmp.Or(t.baseline, latest)

	if p.Spec().Speed == job.MaxSpeed && t.scope.Err == nil {
		if t.wish == nil || t.wish.Speed != tune.Unlimited {
			t.why, t.pace = "queries will be slower", tune.NewPace(t.decidedAt)
		}

		return tune.Unlimited
	}

	before := t.pace.Speed()
	observation := t.scope.Measure(t.baseline, latest, before)

	if observation.Unknown == "" {
		p.Session.Env.ProgressOnce("measuring write latency for about a minute before raising the speed")
	}

	pace, why := t.pace.Step(t.decidedAt, observation)
	t.env.Log.DebugContext(ctx, "speed", "speed", pace.Speed(), "observation", observation)

	t.pace, t.why = pace, cmp.Or(why, t.why)
	if pace.Speed() != before {
		t.baseline = latest
	}

	return pace.Speed()
}

// raise wishes for the store limits of a speed, and reports why once they are in force.
func (t *Tuner) raise(ctx context.Context, p *reconcile.Pass, speed float64) {
	now := p.Session.Now()

	if t.wish == nil || t.wish.Speed != speed || t.wish.Until.Sub(now) <= limits.TTL-limits.RenewAfter {
		since := cmp.Or(t.wish, &limits.Speed{Since: now}).Since

		p.MarkChanged()

		_ = p.Wish(ctx, func(run *limits.ProcessWishes) { // it warns, and retries
			t.wish = &limits.Speed{
				ID: run.ID, Actor: run.Actor, Since: since, Until: now.Add(limits.TTL), Speed: speed, AddPeer: t.scope.Limits(speed),
			}
			run.Speed = t.wish
		})
	}

	own := p.Limits(ctx)
	isWishInForce := t.wish != nil && own.Speed() == t.wish && own.IsSpeedInForce()

	if isWishInForce && t.why != "" {
		p.Report(reconcile.SpeedChanged{Times: speed, Why: t.why + describePauses(own)})
		t.why = ""
	}
}

// stop returns to PD's own speed for good, and reports why.
func (t *Tuner) stop(ctx context.Context, p *reconcile.Pass, why string) {
	t.stopped, t.monitor.meter = true, nil

	err := p.Wish(ctx, func(run *limits.ProcessWishes) { run.Speed = nil })
	if err == nil && (t.wish.IsAboveDefault() || p.LimitController().IsSpeedRestored()) {
		p.Report(reconcile.SpeedChanged{Times: 1, Why: why + describePauses(p.Limits(ctx))})
	}
}

// describePauses returns a clause for each pause that is in force, because no speed overrides it.
func describePauses(own *limits.State) (clauses string) {
	for _, status := range own.Statuses() {
		if status.Effect == limits.InForce && status.Cause == limits.Paused {
			clauses += "; " + status.String()
		}
	}

	return clauses
}
