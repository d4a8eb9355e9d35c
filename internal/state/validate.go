package state

import (
	"errors"
	"fmt"

	"ebb/internal/text/validate"
)

// Value is a pointer to a type that is stored as JSON. Without TLS, anyone who can reach PD can
// write any key, so [Read] validates each value.
type Value[T any] interface {
	*T
	// Validate checks a value that was read. id is the part of its key after the prefix.
	// Text that is only displayed, such as an actor, is not checked: package ui escapes it.
	Validate(id string) error
}

// InvalidKeyError reports a key whose value cannot be decoded or is not valid.
type InvalidKeyError struct {
	Key string
	Err error
}

func (e *InvalidKeyError) Error() string { return fmt.Sprintf("key %.200q: %v", e.Key, e.Err) }
func (e *InvalidKeyError) Unwrap() error { return e.Err }

// InvalidKeyReporter is implemented by Keys that report invalid keys to the user. [Read] then
// skips such keys without an error, so that one of them cannot block the work on all stores.
type InvalidKeyReporter interface {
	ReportInvalidKey(err *InvalidKeyError)
}

// ErrKeyMismatch is the error of a value that is stored under the key of another one. ebb could
// neither replace nor delete such a value.
var ErrKeyMismatch = errors.New("the value belongs to another key")

// ValidateAddresses checks the addresses that are not empty. A store has no address if the one
// in PD is invalid.
func ValidateAddresses(addresses ...string) error {
	for _, address := range addresses {
		if address == "" {
			continue
		}

		if err := validate.Address(address); err != nil {
			return err
		}
	}

	return nil
}
