package advice

import (
	"errors"
)

type hinted interface {
	error
	Hint() string
}

// FromError is what an error advises, or else another advice.
func FromError(err error, otherwise Advice) Advice {
	if h, ok := errors.AsType[hinted](err); ok {
		return Text(h.Hint()).Or(otherwise)
	}

	return otherwise
}
