package cluster

import "errors"

// IsOutcomeUnknown reports whether err means that a response was lost, so that the change may have been applied.
// Such an error has a method OutcomeUnknown that returns true, as those of pdclient and sshexec do.
func IsOutcomeUnknown(err error) bool {
	lost, ok := errors.AsType[interface {
		error
		OutcomeUnknown() bool
	}](err)

	return ok && lost.OutcomeUnknown()
}
