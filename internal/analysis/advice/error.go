package advice

import (
	"errors"
)

type hinted interface {
	error
	Hint() string
}

// FromError returns the hint of the first error in err's chain that has a Hint method. It returns
// otherwise if there is no such error, or if the hint is empty.
func FromError(err error, otherwise Advice) Advice {
	if h, ok := errors.AsType[hinted](err); ok {
		return Text(h.Hint()).Or(otherwise)
	}

	return otherwise
}
