package failure

import "ebb/internal/analysis/advice"

// hintedError is an error with advice for the user.
type hintedError struct {
	error
	hint advice.Advice
}

func (e *hintedError) Hint() advice.Advice { return e.hint }
func (e *hintedError) Unwrap() error       { return e.error }

// WithHint adds advice to err, which must not be nil. The kind of err is preserved. hint and args are as for [advice.New].
func WithHint(err error, hint string, args ...any) error {
	return &hintedError{err, advice.New(hint, args...).Inline()}
}

// Hints returns the outermost hint of each error that is joined in err, without duplicates; see [advice.HintOf]. An
// empty hint does not hide the hint of the cause. An error with a method Hints has several.
func Hints(err error) []advice.Advice {
	// Unwrap by hand: errors.As would stop at the first of the joined errors that has a hint.
	if hinted, ok := err.(interface{ Hints() []advice.Advice }); ok {
		return hinted.Hints()
	}

	if hint := advice.HintOf(err); !hint.IsZero() {
		return []advice.Advice{hint}
	}

	switch wrapper := err.(type) { //nolint:errorlint // see above
	case interface{ Unwrap() error }:
		return Hints(wrapper.Unwrap())
	case interface{ Unwrap() []error }:
		var hints []advice.Advice
		for _, e := range wrapper.Unwrap() {
			hints = advice.AppendNew(hints, Hints(e)...)
		}

		return hints
	}

	return nil
}

// AddHint is like WithHint, but keeps the hints of err before the new one.
func AddHint(err error, hint string, args ...any) error {
	return &addedHintError{err, WithHint(err, hint, args...)}
}

type addedHintError struct {
	error
	hinted error
}

func (e *addedHintError) Unwrap() []error { return []error{e.error, e.hinted} }
