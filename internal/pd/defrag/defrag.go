// Package defrag shrinks the database of PD's etcd, and recovers a PD whose database has reached the quota.
//
// A member serves no request while it is defragmented. Members are therefore defragmented one at a time,
// and never while they lead. Under the NOSPACE alarm PD serves nothing anyway, so neither the quorum nor the
// leader needs protection. PD then has no leader and cannot store a lock, and only etcd's gateway is used.
package defrag

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/pdhealth"
	"ebb/internal/engine/reconcile"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// RiskQuorum is the risk that PD is unavailable while a member is defragmented.
const RiskQuorum = "pd-quorum"

const command = string(advice.PDDefrag)

// Options are the options of [Run].
type Options struct {
	// MinFragmentation (0 to 1) and MinSize (bytes) select the members whose files reach both. They do not
	// apply if a database is full or near its quota.
	MinFragmentation float64
	MinSize          int64
	// Compact discards old history even if the space is not needed.
	Compact bool
	// Risks are the names of the accepted risks.
	Risks []string
	// ShowResult shows the sizes after the last step. It must be set.
	ShowResult func(Result)
}

// Plan is the plan of a defragmentation, with the state of all members.
type Plan struct {
	*change.Plan
	Members []Member `json:"members"`
}

// Result is the event that follows a complete defragmentation.
type Result struct {
	Members []SizeChange `json:"members"`
}

// SizeChange is the size of one member's database file in bytes, before and after the command.
type SizeChange struct {
	Name   string `json:"name"`
	Before int64  `json:"before_bytes"`
	After  int64  `json:"after_bytes"`
	// Quota is 0 if it could not be read.
	Quota int64 `json:"quota_bytes,omitempty"`
}

// defragmenter is the state of one call of [Run].
type defragmenter struct {
	opts Options
	sess *session.Session

	clients []*pdclient.EtcdMember
	// quotas has the quota of each member by its ID, or 0.
	quotas map[uint64]int64
	// planned is the state that the plan is based on, and latest the state after the last wait.
	planned, latest members
	// pending has the IDs of the members that are still to be defragmented.
	pending []uint64
	// mayLoseQuorum is set if the approved plan has shown RiskQuorum as accepted.
	mayLoseQuorum bool
}

// Run compacts etcd if the space is needed, defragments the members, clears the NOSPACE alarm, and verifies
// that PD has a leader and can write. It changes nothing if no member reaches the thresholds.
func Run(ctx context.Context, r *reconcile.Reconciler, opts Options) error {
	d := &defragmenter{opts: opts, sess: r.Session()}

	if err := d.discover(ctx); err != nil {
		return err
	}

	selected := d.selectMembers()
	if len(selected) == 0 && len(d.planned.healthy()) > 0 {
		for _, m := range d.planned.unhealthy() {
			d.sess.Env.Warnf("ebb could not check %s: %s", m.Name, m.Error)
		}

		m := d.planned.largest()
		r.Env().Resultf("nothing to do: no member reaches the threshold; the largest database has %s, of which %s is free",
			formatBytes(m.Size), humanize.Percent(m.Fragmentation()))

		return nil
	}

	plan := d.plan(selected)
	c := reconcile.NewConfirmation(plan, "Defragment PD's database?")
	c.Document, c.Change.IsPDUnwritable = Plan{plan, d.planned}, d.planned.isFull()

	if err := r.ApplyOnce(ctx, nil, c); err != nil {
		return err
	}

	r.Env().Resultf("defragmented %s", humanize.Plural(len(selected), "PD member"))
	d.reportResult(ctx)

	return nil
}

// selectMembers returns the members to defragment, with the leader last.
func (d *defragmenter) selectMembers() members {
	isUrgent := d.planned.isFull() || d.planned.isNearQuota()

	selected := lists.Where(d.planned.healthy(), func(m Member) bool {
		return isUrgent || m.Fragmentation() >= d.opts.MinFragmentation && m.Size >= d.opts.MinSize
	})
	isLeader := func(m Member) bool { return m.Leader }

	return append(lists.Without(selected, isLeader), lists.Where(selected, isLeader)...)
}

func (d *defragmenter) plan(selected members) *change.Plan {
	isFull := d.planned.isFull()
	plan := &change.Plan{
		SchemaVersion: cluster.SchemaVersion,
		Command:       command,
		ClusterID:     d.sess.PD.ClusterID(),
		ReadAt:        d.sess.Now(),
		View:          change.View{Title: "defragment PD's database"},
	}

	quorum := d.checkQuorum(d.planned, slices.Contains(d.opts.Risks, RiskQuorum))
	d.mayLoseQuorum = quorum.Accepted
	plan.Findings = append([]finding.Finding{quorum}, d.checkMembers()...)

	switch {
	case isFull:
		plan.View.Title = "recover PD from a full database"
		plan.Add(change.Step{Kind: change.StepCompact, Text: "compact etcd: discard all history", Do: d.compactAll})
	case d.planned.needsSpace(), d.opts.Compact:
		plan.Add(change.Step{Kind: change.StepCompact, Do: d.compactOldest, Text: fmt.Sprintf(
			"compact etcd: keep the last %d revisions, or none if half of the quota stays in use", keptRevisions)})
	}

	for _, m := range selected {
		d.pending = append(d.pending, m.ID)

		if m.Leader && !isFull && len(d.planned.healthy()) > 1 {
			plan.Add(change.Step{
				Kind:   change.StepTransferLeader,
				Text:   "transfer the leadership away from " + m.Name + "; TiDB waits for the new PD leader",
				Object: m.Name,
				Do:     func(ctx context.Context) (string, error) { return d.prepareToPause(ctx, m.ID) },
			})
		}

		plan.Add(change.Step{
			Kind:   change.StepDefragment,
			Text:   "defragment " + m.Name,
			Object: m.Name,
			Do:     func(ctx context.Context) (string, error) { return d.defragment(ctx, m.ID) },
		})
	}

	switch {
	case isFull:
		plan.Add(change.Step{
			Kind: change.StepClearAlarm, Text: "clear the NOSPACE alarm if the databases are below the quota", Do: d.clearAlarm,
		})
	case d.planned.isNearQuota(), d.planned.needsSpace(): // a compaction makes the files grow at first
		plan.Add(change.Step{
			Kind: change.StepClearAlarm, Text: "clear the NOSPACE alarm if etcd raises it during these steps", Do: d.clearAlarm,
		})
	}

	plan.Add(change.Step{Kind: change.StepVerifyPD, Text: "verify that PD has a leader and can write", Do: d.verify})

	for i, step := range plan.Steps {
		plan.Steps[i].Waits = true // a grace period could pause a member after the interrupt
		plan.Steps[i].Do = func(ctx context.Context) (string, error) {
			defer d.startProgress(step.Text)()
			return step.Do(ctx)
		}
	}

	return plan
}

// checkQuorum checks that PD keeps its quorum while any one healthy member is paused.
func (d *defragmenter) checkQuorum(state members, isAccepted bool) finding.Finding {
	healthy, needed := len(state.healthy()), len(state)/2+1
	f := finding.Finding{Name: RiskQuorum, Result: finding.OK}

	for _, m := range state.unhealthy() {
		f.Evidence = append(f.Evidence, m.Name+": "+m.Error)
	}

	repair := advice.New("repair the members first; for details: %v", advice.PDHealth.On(d.sess.ClusterArgs))

	switch {
	case healthy == 0:
		f.Result, f.Summary, f.Remediation = finding.Problem, "no PD member is healthy", repair

	case state.isFull():
		f.Summary = "PD cannot write anyway, so pausing a member interrupts nothing"

	case healthy > needed:
		f.Summary = fmt.Sprintf("PD keeps its quorum while one member is paused: %d of %d are healthy", healthy, len(state))

	default:
		f.Result, f.Risk, f.Accepted, f.Remediation = finding.Problem, RiskQuorum, isAccepted, repair
		f.Summary = fmt.Sprintf("pausing a member would cost PD its quorum: %d of %d are healthy", healthy, len(state))

		if len(state) == 1 {
			f.Summary = "pausing the only member would cost PD its quorum"
		}

		if healthy == len(state) {
			f.Remediation = advice.Text("scale out PD to 3 members, or choose a time at which TiDB may stop")
		}

		f.Evidence = append(f.Evidence, "TiDB would get no timestamps for about 2 s for each 100 MiB in use")
	}

	return f
}

// checkMembers warns of the members that the plan skips, and of quotas that could not be read.
func (d *defragmenter) checkMembers() (found []finding.Finding) {
	for _, m := range d.planned {
		f := finding.Finding{Result: finding.Warning, Variant: m.Name}

		switch {
		case m.Error != "" && d.planned.isFull():
			f.Name, f.Summary = "member-skipped", m.Name+" did not pass its health check, and its database can raise the alarm again"
			f.Evidence, f.Remediation = []string{m.Error}, advice.Text("run the same command again as soon as "+m.Name+" is back")
		case m.Error != "":
			f.Name, f.Summary = "member-skipped", m.Name+" did not pass its health check, and will not be defragmented"
			f.Evidence, f.Remediation = []string{m.Error}, advice.Text("run the same command again when "+m.Name+" is back")
		case m.Quota == 0:
			f.Name, f.Summary = "quota-unknown", "ebb could not read the quota of "+m.Name+" from its /metrics"
			f.Evidence = []string{"etcd still enforces the quota, and raises the alarm if the database exceeds it"}
		default:
			continue
		}

		found = append(found, f)
	}

	return found
}

// reportResult reports the sizes, and warns if a database is still near its quota.
func (d *defragmenter) reportResult(ctx context.Context) {
	var result Result

	for _, before := range d.planned.healthy() {
		after := d.latest.find(before.ID)
		result.Members = append(result.Members, SizeChange{before.Name, before.Size, after.Size, after.Quota})
	}

	d.opts.ShowResult(result)

	if i := slices.IndexFunc(d.latest, Member.IsNearQuota); i >= 0 {
		m := d.latest[i]
		d.sess.Env.Remarkf("the database of %s is still at %s; %s; %s",
			m.Name, m.DescribeQuota(), d.describeContents(ctx, m), pdhealth.QuotaConsequence)
		d.sess.Env.NextStepf("%s", d.raiseQuotaAdvice())
	}
}

// startProgress reports after 2 seconds, and then every 10, that an action is still running.
func (d *defragmenter) startProgress(action string) (stop func()) {
	started := time.Now()
	stopping, stopped := make(chan struct{}), make(chan struct{})

	go func() {
		defer close(stopped)

		for delay := 2 * time.Second; ; delay = 10 * time.Second {
			select {
			case <-stopping:
				return
			case <-time.After(delay):
				d.sess.Env.Progressf("still running: %s (%s)", action, time.Since(started).Round(time.Second))
			}
		}
	}()

	return func() {
		close(stopping)
		<-stopped
	}
}

func formatBytes(n int64) string { return humanize.FormatBytes(uint64(max(n, 0))) }
