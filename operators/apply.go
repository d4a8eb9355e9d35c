package operators

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
)

// VerbApply is the name of the verb in plans, errors and the record.
const VerbApply = "orphans apply"

// PD has the calls that removals need.
type PD interface {
	// Judge returns a judge who has read the stores within the last seconds.
	Judge(ctx context.Context) (*Judge, error)
	Operators(ctx context.Context, kind string) ([]cluster.Operator, error)
	Region(ctx context.Context, id cluster.RegionID) (r cluster.Region, ok bool, err error)
	// AddRemovePeer creates an operator. nil means that it was created, not that it has ended.
	AddRemovePeer(ctx context.Context, id cluster.RegionID, store cluster.StoreID) error
	Sleep(ctx context.Context, d time.Duration) error
}

// atOnce is the number of removals under way at once. None of them moves data.
const atOnce = 8

// NewPlan plans the removal of orphans. Each of them is read and judged again before its turn,
// and stays if it is not safe to remove any more. The removals in one Region are made one after
// the other.
func NewPlan(j *Judge, orphans []Orphan, pd PD) *change.Plan {
	snap := j.Snapshot
	p := &change.Plan{
		SchemaVersion: cluster.SchemaVersion,
		Verb:          VerbApply,
		ClusterID:     snap.Members.ClusterID,
		PDVersion:     snap.PDVersion,
		ReadAt:        snap.ReadAt,
		SideBySide:    atOnce,
	}

	p.Unmoved = func(ctx context.Context) error {
		now, err := pd.Judge(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", VerbApply, err)
		}

		if id := now.Snapshot.Members.ClusterID; id != p.ClusterID {
			return &change.MovedError{
				Verb: VerbApply, Changes: []string{fmt.Sprintf("cluster id is %d, was %d", id, p.ClusterID)},
			}
		}

		return nil
	}

	for _, o := range orphans {
		r := &removal{pd: pd, orphan: o}
		p.Add(change.Step{
			Kind:    "remove-peer",
			Regions: []cluster.RegionID{o.RegionID},
			StoreID: o.StoreID,
			Text:    fmt.Sprintf("remove the peer of Region %d on store %d", o.RegionID, o.StoreID),
			Undo:    change.NoUndo,
			Group:   o.RegionID.String(),
			Waits:   true,
			Look:    r.judge,
			Do:      r.remove,
		})
	}

	return p
}

// removal is that of one orphan.
type removal struct {
	pd     PD
	orphan Orphan
	// gone is set if the peer was gone before its turn.
	gone bool
}

// judge reads the Region again, and returns why its peer has to stay.
func (r *removal) judge(ctx context.Context) error {
	latest, err := r.pd.Judge(ctx)
	if err != nil {
		return &change.StopError{Err: err} // the next Regions would fail in the same way
	}

	now := *latest
	if now.Operators, err = r.pd.Operators(ctx, ""); err != nil {
		return &change.StopError{Err: err}
	}

	// Read the Region last: PD creates the operator for its current epoch.
	region, found, err := r.pd.Region(ctx, r.orphan.RegionID)
	if err != nil {
		return fmt.Errorf("read Region %d: %w", r.orphan.RegionID, err)
	}

	if !found {
		return &change.SkipError{Why: fmt.Sprintf("PD does not know Region %d any more", r.orphan.RegionID)}
	}

	if r.gone = region.PeerOn(r.orphan.StoreID) == nil; r.gone {
		return nil
	}

	o := now.Judge(&region, r.orphan.StoreID)
	if o.Verdict == Safe || o.Verdict == r.orphan.Verdict {
		return nil
	}

	return &change.SkipError{Why: fmt.Sprintf("Region %d keeps its peer on store %d: %s", o.RegionID, o.StoreID,
		o.Reason.Text())}
}

const (
	// An operator usually takes a fraction of a second. PD gives up after a minute (6.1.4,
	// 6.4 and later; before that, after 10).
	firstPause   = 50 * time.Millisecond
	longestPause = time.Second
	longestWait  = 90 * time.Second
)

// remove creates the operator, and waits until the peer is gone. What PD says of the operator
// is no proof: it forgets operators when its leader changes.
func (r *removal) remove(ctx context.Context) (note string, err error) {
	if r.gone {
		return "it was gone already", nil
	}

	answer := r.pd.AddRemovePeer(context.WithoutCancel(ctx), r.orphan.RegionID, r.orphan.StoreID)
	if answer != nil && !change.OutcomeUnknown(answer) {
		return "", answer
	}

	pause := firstPause
	for waited := time.Duration(0); waited < longestWait && r.pd.Sleep(ctx, pause) == nil; waited += pause {
		running, readErr := r.runs(ctx)
		region, found, err := r.pd.Region(ctx, r.orphan.RegionID)
		read := readErr == nil && err == nil && found
		switch {
		case read && region.PeerOn(r.orphan.StoreID) == nil && region.HasLeader():
			return "", nil
		case read && !running:
			return "", &unfinishedError{cmp.Or(answer,
				errors.New("PD has ended the operator, and the peer is still there"))}
		}

		pause = min(2*pause, longestPause)
	}

	return "", &unfinishedError{cmp.Or(answer, errors.New("PD still has the operator"))}
}

// runs reports whether PD has an operator for the Region.
func (r *removal) runs(ctx context.Context) (bool, error) {
	running, err := r.pd.Operators(ctx, "")
	for i := range running {
		if running[i].RegionID == r.orphan.RegionID {
			return true, nil
		}
	}

	return false, err
}

// unfinishedError is a removal whose end ebb has not seen.
type unfinishedError struct{ error }

func (e *unfinishedError) Unwrap() error { return e.error }

// OutcomeUnknown tells the runner that the peer can still go.
func (e *unfinishedError) OutcomeUnknown() bool { return true }
