package advice

import (
	"errors"
	"strings"
)

// A hinted error has advice.
type hinted interface {
	error
	Hint() Advice
}

// A libraryError has a hint, and is from a package that cannot use this one. If the hint ends with a command, the error
// also has a method HintCommand that returns that end. HintCommand can return "".
type libraryError interface {
	error
	Hint() string
}

// HintOf returns the result of the Hint method of err itself, or the zero value if it has none.
func HintOf(err error) Advice {
	switch err := err.(type) { //nolint:errorlint // the caller unwraps
	case hinted:
		return err.Hint()

	case libraryError:
		if end, ok := err.(interface{ HintCommand() string }); ok && end.HintCommand() != "" {
			return New("%s%v", strings.TrimSuffix(err.Hint(), end.HintCommand()), Run(end.HintCommand()))
		}

		return Text(err.Hint())
	}

	return Advice{}
}

// FromError returns the hint of an error in err's chain that has a Hint method. It returns
// otherwise if there is no such error, or if the hint is empty.
func FromError(err error, otherwise Advice) Advice {
	if h, ok := errors.AsType[hinted](err); ok {
		return HintOf(h).Or(otherwise)
	}

	h, _ := errors.AsType[libraryError](err)

	return HintOf(h).Or(otherwise)
}
