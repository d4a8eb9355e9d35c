package operators

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/pdclient/cluster"
)

// Remover is the access to PD that the removal of an orphan needs.
type Remover interface {
	// Latest returns an [Evaluator] whose snapshot is at most a few seconds old.
	Latest(ctx context.Context) (Evaluator, error)
	// Operators returns the running operators.
	Operators(ctx context.Context) ([]cluster.Operator, error)
	// Region returns a Region. ok is false if PD has no record of it.
	Region(ctx context.Context, id cluster.RegionID) (r cluster.Region, ok bool, err error)
	// AddRemovePeer creates a remove-peer operator. It does not wait for the operator to finish.
	AddRemovePeer(ctx context.Context, id cluster.RegionID, store cluster.StoreID) error
	// Sleep waits for d. It returns an error if ctx ends first.
	Sleep(ctx context.Context, d time.Duration) error
}

// KeptError reports that the current state of a Region does not allow the removal of its orphan.
type KeptError struct {
	// Text is a sentence that names the Region and the reason.
	Text string
}

func (e *KeptError) Error() string { return e.Text }

// ClusterReadError reports that the state of the cluster could not be read. The removal of any other
// orphan would fail in the same way.
type ClusterReadError struct {
	Err error
}

func (e *ClusterReadError) Error() string { return e.Err.Error() }
func (e *ClusterReadError) Unwrap() error { return e.Err }

// Removal is the removal of an orphan that has just passed its check.
type Removal struct {
	orphan Orphan
	pd     Remover
	done   bool
}

// PrepareRemoval reads the Region and evaluates the orphan again. It changes nothing. The removal is
// allowed if the verdict is now [Safe], or if it was [Wait] and still is. Otherwise the error is a
// [*KeptError]. Run the result immediately, and remove only one peer of a Region at a time.
func (o Orphan) PrepareRemoval(ctx context.Context, pd Remover) (*Removal, error) {
	j, err := pd.Latest(ctx)
	if err != nil {
		return nil, &ClusterReadError{err}
	}

	j.Operators, err = pd.Operators(ctx)
	if err != nil {
		return nil, &ClusterReadError{err}
	}

	// Read the Region last: PD creates the operator for its current epoch.
	region, found, err := pd.Region(ctx, o.RegionID)

	switch {
	case err != nil:
		return nil, err

	case !found:
		return nil, &KeptError{fmt.Sprintf("Region %d no longer exists in PD", o.RegionID)}

	case region.PeerOn(o.StoreID) == nil:
		return &Removal{done: true}, nil
	}

	at := slices.IndexFunc(j.Gone, func(g RemovedStore) bool { return g.ID == o.StoreID })
	if at < 0 {
		return nil, o.keptError("the store is not among the removed stores")
	}

	now := j.evaluate(&region, &j.Gone[at])

	isAllowed := now.Verdict == Safe || now.Verdict == Wait && o.Verdict == Wait
	if !isAllowed {
		return nil, o.keptError(now.Text)
	}

	return &Removal{orphan: o, pd: pd}, nil
}

func (o Orphan) keptError(reason string) error {
	return &KeptError{fmt.Sprintf("Region %d keeps its peer on store %d: %s", o.RegionID, o.StoreID, reason)}
}

// Run removes the peer, and waits up to 90 seconds until it is gone. removed is false if the peer
// was gone before, or after an error. If the error has a method OutcomeUnknown that returns true,
// the peer may still be removed.
func (r *Removal) Run(ctx context.Context) (removed bool, err error) {
	if r.done {
		return false, nil
	}

	if err := r.orphan.remove(ctx, r.pd); err != nil {
		return false, err
	}

	r.done = true

	return true, nil
}

// remove creates the operator and polls the Region until the peer is gone. The status of the operator is
// not reliable, because PD loses its operators when its leader changes.
//
// An operator usually takes a fraction of a second. It times out after one minute in PD 6.1.4, 6.4 and
// later, and after ten minutes in earlier versions.
func (o Orphan) remove(ctx context.Context, pd Remover) error {
	requestErr := pd.AddRemovePeer(context.WithoutCancel(ctx), o.RegionID, o.StoreID)
	if requestErr != nil && !cluster.IsOutcomeUnknown(requestErr) {
		return requestErr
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
			return newUnconfirmedError(requestErr, "the operator has ended, but the peer still exists")
		}
	}

	return newUnconfirmedError(requestErr, "the operator is still running in PD")
}

// unconfirmedError reports a removal whose completion was not observed.
type unconfirmedError struct{ error }

// newUnconfirmedError returns the error of the request if there is one, and otherwise reason.
func newUnconfirmedError(requestErr error, reason string) error {
	if requestErr != nil {
		return unconfirmedError{requestErr}
	}

	return unconfirmedError{errors.New(reason)}
}

// OutcomeUnknown reports that the peer may still be removed.
func (unconfirmedError) OutcomeUnknown() bool { return true }
