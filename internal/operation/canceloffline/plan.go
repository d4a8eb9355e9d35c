package canceloffline

import (
	"context"
	"fmt"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/migration/limits"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/pdclient/cluster"
)

// planner is a [preflight.Builder] with the checks and steps of a cancellation.
type planner struct{ *preflight.Builder }

// buildPlan returns the plan that sets leaving stores Up and restores the settings that the scale-in
// or PD changed. It accepts stores that are already Up, to complete a cancellation that was interrupted or
// done with another tool. tombstones has an entry for each Tombstone store whose Regions could be read.
func buildPlan(
	snap *cluster.Snapshot, tombstones map[cluster.StoreID]cluster.EarlyTombstone, req preflight.Request, undoRecords state.UndoRecords,
) *change.Plan {
	p := &planner{preflight.NewBuilder(change.OpCancelOffline, snap, &req)}
	pd := p.CheckPD()
	if pd.Result == finding.Problem && preflight.HasPDLeader(snap) { // the request is safe to attempt
		pd.Result = finding.Warning
	}

	p.Plan.Findings = append(p.Plan.Findings, pd)
	for _, s := range p.Targets {
		early, read := tombstones[s.ID]
		p.Plan.Findings = append(p.Plan.Findings, p.checkCancellable(s, early, read))
	}

	if snap.Unread[cluster.FieldEvictLeader] != nil {
		p.Plan.Findings = append(p.Plan.Findings,
			p.Unreadable("evict-leader", cluster.FieldEvictLeader, "the evict-leader scheduler"))
	}

	for i := range p.Plan.Stores {
		s := &p.Plan.Stores[i]
		before, recorded := undoRecords[s.ID]

		p.Plan.Add(change.Step{
			Kind:    change.StepSetUp,
			StoreID: s.ID,
			Done:    s.State == cluster.Up,
			Undo:    p.Command(advice.ScaleIn).Advice(),
			Text:    fmt.Sprintf("set %s Up; it will keep its remaining Regions", s.Name()),
			Do:      change.StepFunc(req.PD.SetStoreUp, s.ID),
		})

		p.addRestoreLimit(s, before, recorded)
		p.AddStopEviction(s, before, recorded)
	}

	p.AddOfflineMark(false)

	for i := range p.Plan.Findings { // a refusal would let the store keep losing Regions
		if f := &p.Plan.Findings[i]; f.Result == finding.Inconclusive && preflight.HasPDLeader(snap) {
			f.Result = finding.Warning
		}
	}

	return p.Plan
}

// checkCancellable checks that a store can be set Up again. read reports whether early is valid.
func (p *planner) checkCancellable(s *cluster.Store, early cluster.EarlyTombstone, read bool) finding.Finding {
	f := finding.Finding{Name: "store-state", Result: finding.Problem, Stores: []cluster.StoreID{s.ID}}
	switch {
	case s.State == cluster.Tombstone && early.Regions > 0:
		f.Summary = early.Sentence(s) + "; a Tombstone store cannot be set Up again"
		f.Remediation = advice.Text(early.Advice())
	case s.State == cluster.Tombstone:
		f.Summary = s.String() + " is Tombstone and cannot be set Up again"
		f.Remediation = p.Request.AdviseOnTombstone(s.ID, adviseReuse(p.Request.ClusterArgs))
		if !read {
			f.Remediation = advice.New("keep its data; %v shows whether Regions still have a peer on it",
				advice.Diagnose.On(p.Request.ClusterArgs))
		}
	case s.PhysicallyDestroyed:
		f.Summary = s.String() + " was removed by force, which cannot be cancelled"
		f.Remediation = advice.Text("let it become Tombstone, then start the host as a new store with an empty data directory")
	case s.State == cluster.Up:
		f.Result, f.Summary = finding.OK, s.String()+" is already "+s.StateName
	default:
		f.Result, f.Summary = finding.OK, fmt.Sprintf("%s is Offline with %s left", s,
			humanize.Plural(s.RegionCount, "Region"))
	}

	return f
}

// addRestoreLimit adds a step that restores the store limits. PD keeps the old limits only in the memory
// of the leader that deleted the store, and before 6.1 not at all, so the undo record takes precedence.
// Without a record, the limits of the other stores are used, but only if PD leaves the store unlimited.
func (p *planner) addRestoreLimit(s *change.PlannedStore, before state.UndoRecord, recorded bool) {
	step := change.Step{Kind: change.StepRestoreLimit, StoreID: s.ID}
	switch {
	case recorded && before.HasOriginalLimit():
		step.Limit = before.Limit
		step.Done = s.State == cluster.Up && s.Limit != nil && *s.Limit == *before.Limit
		step.Text = fmt.Sprintf("restore the limits of store %d to add-peer %g, remove-peer %g", s.ID,
			before.Limit.AddPeer, before.Limit.RemovePeer)
	case p.Snap.Unread[cluster.FieldLimits] != nil:
		p.Plan.Findings = append(p.Plan.Findings, p.Unreadable("store-limit", cluster.FieldLimits, "the store limits"))
		return
	case s.State == cluster.Up && (s.Limit == nil || s.Limit.RemovePeer < cluster.LimitUnlimited):
		return
	default:
		guess := p.mostCommonLimit(s)
		step.Limit, step.Guessed = &guess, true

		step.Text = fmt.Sprintf(
			"if PD leaves store %d unlimited: set add-peer %g, remove-peer %g, like the other stores",
			s.ID, guess.AddPeer, guess.RemovePeer)

		p.Plan.Findings = append(p.Plan.Findings, finding.Finding{
			Name:    "store-limit",
			Result:  finding.Warning,
			Stores:  []cluster.StoreID{s.ID},
			Summary: fmt.Sprintf("the original limits of store %d were not recorded", s.ID),
		})
	}

	step.Do = func(ctx context.Context) (string, error) { return "", restoreLimit(ctx, p.Request.PD, &step, s.Limit) }
	p.Plan.Add(step)
}

// restoreLimit sets only the limits that differ. PD restores the old limit itself unless its leader has
// changed since the store was deleted. If another tool deleted the store while it had a temporary limit, PD restores
// that one. offline are the limits from before the store was set Up, or nil; its add-peer limit is the configured one.
func restoreLimit(ctx context.Context, pd change.PDClient, step *change.Step, offline *cluster.StoreLimit) error {
	current, err := pd.StoreLimits(ctx)
	if err != nil {
		return fmt.Errorf("read the limits of store %d: %w", step.StoreID, err)
	}

	actual, listed := current[step.StoreID]
	for _, t := range []cluster.LimitType{cluster.AddPeer, cluster.RemovePeer} {
		have, want := actual.Rate(t), step.Limit.Rate(t)
		if step.Guessed && listed {
			want = refineGuess(t, want, have, offline)
		}

		if listed && have == want {
			continue
		}

		if err := pd.SetStoreLimit(ctx, step.StoreID, t, want); err != nil {
			return err
		}
	}

	return nil
}

// refineGuess returns the rate for a store without an undo record. It prefers a rate of the store itself to the
// guess from the other stores. have is the current rate; see restoreLimit for offline.
func refineGuess(t cluster.LimitType, guess, have float64, offline *cluster.StoreLimit) float64 {
	hasConfiguredRate := t == cluster.AddPeer && offline != nil && offline.AddPeer > 0
	isCordonRate := t == cluster.RemovePeer && limits.IsCordonRate(have)

	switch {
	case hasConfiguredRate && offline.AddPeer != have:
		return offline.AddPeer
	case have < cluster.LimitUnlimited && !isCordonRate:
		return have
	}

	return guess
}

// mostCommonLimit returns the most common limit among the other Up stores of the same engine, or PD's
// default if there is none.
func (p *planner) mostCommonLimit(s *change.PlannedStore) cluster.StoreLimit {
	votes := make(map[cluster.StoreLimit]int)
	best := p.Snap.DefaultLimit(s.Engine)
	for i := range p.Snap.Stores {
		other := &p.Snap.Stores[i]
		limit, ok := p.Snap.Limits[other.ID]
		isComparable := other.State == cluster.Up && !p.IsTarget[other.ID] && other.Engine() == s.Engine
		if !ok || !isComparable || limit.RemovePeer >= cluster.LimitUnlimited {
			continue
		}

		votes[limit]++
		if votes[limit] > votes[best] {
			best = limit
		}
	}

	return best
}
