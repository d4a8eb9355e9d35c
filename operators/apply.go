package operators

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/change"
	"ebb/pdclient/cluster"
)

// VerbApply is the name of the verb in plans, errors and the record.
const VerbApply = "orphans apply"

// Remover is the access to PD that the removal of an orphan needs.
type Remover interface {
	// Latest returns a [Judge] whose snapshot is at most a few seconds old.
	Latest(ctx context.Context) (Judge, error)
	Operators(ctx context.Context) ([]cluster.Operator, error)
	Region(ctx context.Context, id cluster.RegionID) (r cluster.Region, ok bool, err error)
	// AddRemovePeer creates a remove-peer operator. It does not wait for the operator to finish.
	AddRemovePeer(ctx context.Context, id cluster.RegionID, store cluster.StoreID) error
	Sleep(ctx context.Context, d time.Duration) error
}

// Step returns the removal of an orphan. The orphan is read and judged again before its turn, and stays
// if it is not safe to remove any more. The removals in one Region are made one after the other.
func (o Orphan) Step(pd Remover) change.Step {
	gone := false

	return change.Step{
		Kind:    "remove-peer",
		Regions: []cluster.RegionID{o.RegionID},
		StoreID: o.StoreID,
		Text:    fmt.Sprintf("remove the peer of Region %d on store %d", o.RegionID, o.StoreID),
		Undo:    change.NoUndo,
		Group:   o.RegionID.String(),
		Waits:   true,

		Guard: func(ctx context.Context) (err error) {
			gone, err = o.judgeAgain(ctx, pd)

			return err
		},

		Do: func(ctx context.Context) (string, error) {
			if gone {
				return "it was gone already", nil
			}

			return "", o.remove(ctx, pd)
		},
	}
}

// judgeAgain returns why the peer has to stay, or else whether it is gone already.
func (o Orphan) judgeAgain(ctx context.Context, pd Remover) (gone bool, err error) {
	j, err := pd.Latest(ctx)
	if err == nil {
		j.Operators, err = pd.Operators(ctx)
	}

	if err != nil {
		return false, &change.StopError{Err: err} // The check of every other Region would fail too.
	}

	// Read the Region last: PD creates the operator for its current epoch.
	region, found, err := pd.Region(ctx, o.RegionID)

	switch {
	case err != nil:
		return false, err

	case !found:
		why := fmt.Sprintf("PD does not know Region %d any more", o.RegionID)

		return false, &change.SkipError{Why: why}

	case region.PeerOn(o.StoreID) == nil:
		return true, nil
	}

	at := slices.IndexFunc(j.Gone, func(g GoneStore) bool { return g.ID == o.StoreID })

	if now := j.judge(&region, &j.Gone[at]); now.Verdict != Safe && now.Verdict != o.Verdict {
		why := fmt.Sprintf("Region %d keeps its peer on store %d: %s", o.RegionID, o.StoreID, now.Text)

		return false, &change.SkipError{Why: why}
	}

	return false, nil
}

// remove creates the operator and polls the Region until the peer is gone. The status of the operator is
// not reliable, because PD loses its operators when its leader changes.
//
// An operator usually takes a fraction of a second. It times out after one minute in PD 6.1.4, 6.4 and
// later, and after ten minutes in earlier versions.
func (o Orphan) remove(ctx context.Context, pd Remover) error {
	answer := pd.AddRemovePeer(context.WithoutCancel(ctx), o.RegionID, o.StoreID)
	if answer != nil && !change.OutcomeUnknown(answer) {
		return answer
	}

	pause := 50 * time.Millisecond

	for waited := pause; waited < 90*time.Second && pd.Sleep(ctx, pause) == nil; waited += pause {
		running, runningErr := pd.Operators(ctx)
		region, found, err := pd.Region(ctx, o.RegionID)
		pause = min(2*pause, time.Second)

		switch {
		case runningErr != nil, err != nil, !found:
		case region.PeerOn(o.StoreID) == nil && region.HasLeader():
			return nil

		case !hasOperator(running, o.RegionID):
			return unseenError{cmp.Or(
				answer,
				errors.New("PD has ended the operator, and the peer is still there"),
			)}
		}
	}

	return unseenError{cmp.Or(answer, errors.New("PD still has the operator"))}
}

// unseenError reports a removal whose completion was not observed.
type unseenError struct{ error }

// OutcomeUnknown reports that the peer may still be removed.
func (unseenError) OutcomeUnknown() bool { return true }
