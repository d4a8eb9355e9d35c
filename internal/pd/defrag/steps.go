package defrag

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/plan/change"
	"ebb/internal/x/lists"
	"ebb/pdclient"
)

const (
	// keptRevisions is the history that a compaction keeps if it can, so that a watcher such as TiCDC can
	// resume after a reconnection. An idle PD writes as many revisions in 50 minutes.
	keptRevisions = 1000
	// freePagesDelay bounds the wait until etcd counts compacted pages as free, which needs further commits.
	freePagesDelay = 5 * time.Second
	// slowRewriteRate, in bytes per second, is a tenth of the rate at which PD 8.1 was seen to defragment.
	slowRewriteRate = 5 << 20
)

// rewriteTime returns how long a slow member needs to compact or defragment its database.
func rewriteTime(m Member) time.Duration {
	return time.Duration(m.InUse/slowRewriteRate+1) * time.Second
}

var errSpaceNeeded = errors.New("half of the quota is in use")

// compactAll discards all history.
func (d *defragmenter) compactAll(ctx context.Context) (string, error) { return "", d.compact(ctx, 0) }

// compactOldest keeps the recent history, unless that frees too little.
func (d *defragmenter) compactOldest(ctx context.Context) (string, error) {
	if err := d.compact(ctx, keptRevisions); err != nil {
		return "", err
	}

	err := d.await(ctx, min(freePagesDelay, d.sess.Options.PDTimeout), func(state members) error {
		if state.needsSpace() {
			return errSpaceNeeded
		}

		return nil
	})

	note := fmt.Sprint("kept ", keptRevisions)
	if errors.Is(err, errSpaceNeeded) {
		note, err = "kept none", d.compact(ctx, 0)
	}

	if err != nil {
		return "", &change.PartialStepError{Err: err}
	}

	return note, nil
}

// compact discards the history except for the last keep revisions. It sends the request to each member,
// because a member that is defragmented before it has freed the pages would keep them. A request that fails
// is repeated with the same revision, which has no further effect.
func (d *defragmenter) compact(ctx context.Context, keep int64) error {
	var revision int64

	err := d.await(ctx, d.settleTimeout(), func(state members) error {
		if err := d.checkPlannedMembers(state); err != nil {
			return err
		}

		if revision == 0 {
			revision = state.largest().revision - keep
		}

		if revision <= 0 {
			return nil
		}

		for _, m := range state.healthy() {
			if err := m.client.Compact(ctx, revision, rewriteTime(m)); err != nil {
				return fmt.Errorf("compact %s: %w", m.Name, err)
			}
		}

		return nil
	})
	if err != nil && revision > 0 {
		return &change.PartialStepError{Err: err}
	}

	return err
}

// checkPausable returns an error if the member is not healthy, or if PD needs it for the quorum.
func (d *defragmenter) checkPausable(state members, id uint64) error {
	quorum := d.checkQuorum(state, d.mayLoseQuorum)
	if err := change.CheckFindings(command, []finding.Finding{quorum}); err != nil {
		return fmt.Errorf("%w: %s", err, quorum.Summary)
	}

	return checkHealthy(state.find(id))
}

// prepareToPause returns when the member can be paused: PD keeps its quorum, and the member leads neither
// etcd nor PD. It transfers the leadership if that is needed, and then names the new leader in the note.
func (d *defragmenter) prepareToPause(ctx context.Context, id uint64) (note string, err error) {
	err = d.await(ctx, d.probeTimeout(), func(state members) error { return d.checkPausable(state, id) })
	if err != nil {
		return "", err
	}

	m := d.latest.find(id)
	others := lists.Without(d.latest.healthy(), func(other Member) bool { return other.ID == id })

	if d.latest.isFull() || len(others) == 0 {
		return "", nil
	}

	var transferErr error

	if m.Leader {
		// A member that is finished saves a second transfer.
		target := others[max(0, slices.IndexFunc(others, func(o Member) bool { return !slices.Contains(d.pending, o.ID) }))]
		note = "leadership transferred to " + target.Name

		// The wait below verifies the outcome, also after an error.
		transferErr = m.client.TransferLeadership(ctx, target.ID)
	}

	err = d.await(ctx, d.settleTimeout(), func(state members) error {
		if state.isFull() { // PD will elect no leader
			return d.checkPausable(state, id)
		}

		if state.find(id).Leader {
			return errors.Join(fmt.Errorf("%s is still the etcd leader", m.Name), transferErr)
		}

		leader, err := d.findPDLeader(ctx)
		if err != nil {
			return err
		}

		if leader == m.Name {
			return fmt.Errorf("%s is still the PD leader", m.Name)
		}

		return d.checkPausable(state, id)
	})
	if err != nil && m.Leader {
		return "", &change.PartialStepError{Err: err}
	}

	return note, err
}

// findPDLeader returns the name of PD's leader, or an error if there is none.
func (d *defragmenter) findPDLeader(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, d.probeTimeout())
	defer cancel()

	list, err := d.sess.PD.Members(ctx)
	if err != nil {
		return "", fmt.Errorf("find the PD leader: %w", err)
	}

	if list.Leader.Name == "" {
		return "", pdclient.ErrNoLeader
	}

	return list.Leader.Name, nil
}

// defragment defragments one member, and waits until it has caught up. The request is never repeated: after
// a lost response, only a smaller file proves that the member has finished.
func (d *defragmenter) defragment(ctx context.Context, id uint64) (string, error) {
	// The leadership can have moved to this member since the plan was made.
	transfer, err := d.prepareToPause(ctx, id)
	if err != nil {
		return "", err
	}

	before := d.latest.find(id)
	timeout := d.settleTimeout()

	if err := ctx.Err(); err != nil {
		return "", err
	}

	ctx, end := change.WithGracePeriod(ctx)
	defer end()

	requestErr := before.client.Defragment(ctx, rewriteTime(before))
	if errors.Is(requestErr, pdclient.ErrOutcomeUnknown) {
		timeout += rewriteTime(before)
	} else if requestErr != nil {
		return "", fmt.Errorf("defragment %s: %w", before.Name, requestErr)
	}

	err = d.await(ctx, timeout, func(state members) error { return checkHealthy(state.find(id)) })
	after := d.latest.find(id)

	switch {
	case requestErr != nil && (err != nil || after.Size >= before.Size):
		return "", &change.PersistentError{
			Err: fmt.Errorf("defragment %s: %w", before.Name, requestErr),
			Remediation: advice.New("%s may still be defragmenting; run the same command again when it is Up in: %v",
				before.Name, advice.PDHealth.On(d.sess.ClusterArgs)),
		}
	case err != nil:
		return "", &change.PartialStepError{Err: fmt.Errorf("wait for %s to catch up: %w", before.Name, err)}
	}

	d.pending = slices.DeleteFunc(d.pending, func(other uint64) bool { return other == id })

	note := formatBytes(before.Size) + " -> " + formatBytes(after.Size)
	if transfer != "" {
		note += "; " + transfer
	}

	return note, nil
}

// clearAlarm clears the NOSPACE alarm, unless a database has still reached its quota.
func (d *defragmenter) clearAlarm(ctx context.Context) (string, error) {
	if err := d.await(ctx, d.settleTimeout(), d.checkPlannedMembers); err != nil {
		return "", err
	}

	if !d.latest.isFull() {
		return "", &change.SkipError{Reason: advice.Text("there is no alarm to clear")}
	}

	for _, m := range d.latest.healthy() {
		if m.Quota > 0 && m.Size >= m.Quota {
			return "", d.stillFullError(ctx, m, "the alarm was not cleared")
		}
	}

	// Each attempt reads the remaining alarms first, which verifies the previous one.
	return "", d.await(ctx, d.settleTimeout(), func(state members) error {
		if err := d.checkPlannedMembers(state); err != nil {
			return err
		}

		return state.largest().client.ClearNoSpaceAlarms(ctx)
	})
}

// verify waits until PD has a leader, and each member of the plan completes a write.
func (d *defragmenter) verify(ctx context.Context) (string, error) {
	var leader string

	err := d.await(ctx, d.settleTimeout(), func(state members) (err error) {
		if err := d.checkPlannedMembers(state); err != nil || state.isFull() {
			return err // the alarm does not end by waiting
		}

		leader, err = d.findPDLeader(ctx)

		return err
	})
	if err != nil {
		return "", err
	}

	if !d.latest.isFull() {
		return "the leader is " + leader, nil
	}

	if m := d.latest.largest(); m.Quota == 0 || m.IsNearQuota() {
		return "", d.stillFullError(ctx, m, "etcd has raised the NOSPACE alarm")
	}

	return "", &change.PersistentError{
		Err: errors.New("etcd has raised the NOSPACE alarm, although the healthy members are below the quota"),
		Remediation: advice.New("run the same command again, on a host that can reach all members; for details: %v",
			advice.PDHealth.On(d.sess.ClusterArgs)),
	}
}

// stillFullError explains what fills the database of a member, and how to continue.
func (d *defragmenter) stillFullError(ctx context.Context, m Member, outcome string) error {
	size := formatBytes(m.Size)
	if m.Quota > 0 {
		size = m.DescribeQuota()
	}

	return &change.PersistentError{
		Err: fmt.Errorf("%s: the database of %s is still at %s; %s",
			outcome, m.Name, size, d.describeContents(ctx, m)),
		Remediation: advice.Text(d.raiseQuotaAdvice() + "; then run the same command again"),
	}
}

func (d *defragmenter) raiseQuotaAdvice() string {
	text := "raise quota-backend-bytes in the configuration of each PD member, and restart the members"
	if t := d.sess.Topology; t != nil && t.ClusterName != "" {
		text += " (tiup cluster edit-config, under server_configs.pd, and tiup cluster reload -R pd)"
	}

	return text
}
