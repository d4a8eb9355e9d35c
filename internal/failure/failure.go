// Package failure classifies errors and attaches hints to them. It is independent of exit codes, so that
// packages below the command line can report why an operation ended.
package failure

import (
	"context"
	"errors"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/pdclient"
	"ebb/topology"
	"ebb/topology/file"
)

// Kind is the class of an error.
type Kind int

// The kinds of errors.
const (
	None         Kind = iota // no error
	Failed                   // an error of no other kind
	Refused                  // the operation is unsafe, or a check found a problem
	InvalidInput             // a flag, an argument or a file is invalid
	Inconclusive             // a check could not run
	Declined                 // the user did not confirm
	InProgress               // the wait ended, but the operation continues
	Partial                  // some steps completed, or their outcome is unknown
	Unreachable              // PD did not respond in time
	Locked                   // another operation holds the lock
	Cancelled                // another operator cancelled the scale-in
	Interrupted              // the user interrupted the command
)

// ErrDeclined is returned when the user does not confirm a plan.
var ErrDeclined = errors.New("declined; nothing was changed")

// kindError is an error with an explicit kind.
type kindError struct {
	hintedError
	kind Kind
}

// Wrap returns an error of kind k that wraps err, which must not be nil. The hint suggests the user's next
// step, and is formatted with args as by [advice.New]. If it is empty, the hints of err apply.
func (k Kind) Wrap(err error, hint string, args ...any) error {
	return &kindError{hintedError{err, advice.New(hint, args...).Inline()}, k}
}

// New is like Wrap for an error without a cause. args belong to hint.
func (k Kind) New(text, hint string, args ...any) error {
	return k.Wrap(errors.New(text), hint, args...)
}

// HasKind reports whether err contains an error made by [Kind.Wrap] or [Kind.New].
func HasKind(err error) bool { return is[*kindError](err) }

// KindOf classifies err. It returns None for nil, and Failed for an error that it does not recognize.
// The outermost explicit kind wins, unless it belongs to one step of a partly applied plan.
func KindOf(err error) Kind {
	classified, isClassified := errors.AsType[*kindError](err)
	refused, isRefused := errors.AsType[*change.RefusedError](err)
	partial, isPartial := errors.AsType[*change.PartialError](err)

	switch {
	case err == nil:
		return None
	case isPartial && HasKind(partial.Err): // earlier steps have completed, so this kind does not apply
		return Partial
	case isClassified:
		return classified.kind
	case isPartial:
		return Partial
	case IsAny(err, topology.ErrNode, pdclient.ErrTLSFile):
		return InvalidInput
	case isRefused && !refused.IsInconclusive(), is[*change.ClusterChangedError](err), errors.Is(err, file.ErrChanged):
		return Refused
	case isRefused, is[*pdclient.RegionGapError](err):
		return Inconclusive
	case errors.Is(err, ErrDeclined):
		return Declined
	case errors.Is(err, context.Canceled):
		return Interrupted
	case errors.Is(err, pdclient.ErrOutcomeUnknown):
		return Partial
	case IsAny(err, file.ErrLocked, file.ErrScaleOut),
		is[*state.LockedError](err), is[*pdclient.MaintenanceBusyError](err):
		return Locked
	case IsAny(err, pdclient.ErrUnreachable, pdclient.ErrNoLeader, pdclient.ErrNoSpace, context.DeadlineExceeded),
		pdclient.IsGatewayOff(err):
		return Unreachable
	}

	return Failed
}

// IsAny reports whether err matches one of the targets.
func IsAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// is reports whether err contains an error of type E.
func is[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}
