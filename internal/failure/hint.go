package failure

import (
	"ebb/internal/x/lists"
)

// hintedError is an error with advice for the user.
type hintedError struct {
	error
	hint string
}

func (e *hintedError) Hint() string  { return e.hint }
func (e *hintedError) Unwrap() error { return e.error }

// WithHint adds advice to err, which must not be nil. The kind of err is preserved.
func WithHint(err error, hint string) error { return &hintedError{err, hint} }

// Hints returns the outermost hint of each error that is joined in err, without duplicates. A hint is
// the result of a method Hint() string. An empty hint does not hide the hint of the cause. An error with a
// method Hints() []string has several.
func Hints(err error) []string {
	// Unwrap by hand: errors.As would stop at the first of the joined errors that has a hint.
	if hinted, ok := err.(interface{ Hints() []string }); ok {
		return hinted.Hints()
	}

	if hinted, ok := err.(interface{ Hint() string }); ok && hinted.Hint() != "" {
		return []string{hinted.Hint()}
	}

	switch wrapper := err.(type) { //nolint:errorlint // see above
	case interface{ Unwrap() error }:
		return Hints(wrapper.Unwrap())
	case interface{ Unwrap() []error }:
		var hints []string
		for _, e := range wrapper.Unwrap() {
			hints = lists.AppendNew(hints, Hints(e)...)
		}

		return hints
	}

	return nil
}

// AddHint is like WithHint, but keeps the hints of err before the new one.
func AddHint(err error, hint string) error { return &addedHintError{err, hint} }

type addedHintError hintedError

func (e *addedHintError) Unwrap() []error { return []error{e.error, WithHint(e.error, e.hint)} }
