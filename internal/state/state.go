// Package state stores ebb's own state for a cluster: locks, the audit log, and records of unfinished
// work. Any operator on any machine can therefore inspect, resume or revert an operation.
//
// The state consists of a few small keys below /ebb/ in PD's etcd, which TiCDC and BR also use. If PD's
// JSON gateway is disabled, a local file is used instead; see [FileKeys].
//
// An undo record is written before each change and deleted after the rollback, so a process can be killed
// at any time without leaving an unrecorded change.
package state

import (
	"cmp"
	"context"
	"fmt"
	"strings"
)

// Prefix is the common prefix of all keys.
const Prefix = "/ebb/"

// Key prefixes. A store ID or an operation ID follows.
const (
	hostPrefix      = Prefix + "host/"
	operationPrefix = Prefix + "operation/"
	runningPrefix   = Prefix + "running/" // exists while the operation's process is alive
)

// Keys is the key-value storage for the state: PD's etcd, or a file.
type Keys interface {
	// List calls each for every key with the prefix, in key order.
	List(ctx context.Context, prefix string, each func(key string, value []byte)) error
	// Write sets a key. A nil value deletes it.
	Write(ctx context.Context, key string, value []byte) error
	// Swap sets key to value if it has the value old, and reports whether it did. A nil old requires
	// that the key is absent, and a nil value deletes the key. False means that another writer has
	// changed the key: a lost response is resolved by reading. After an error, the key may have
	// either value. Values must be JSON.
	Swap(ctx context.Context, key string, old, value []byte) (ok bool, err error)
	// Hold sets a key for the lifetime of this process: the key expires soon after the process dies. The
	// key must have the value was, or be absent if was is nil. Otherwise nothing changes and ok is false.
	// held ends when release is called or the key is lost.
	Hold(
		ctx context.Context, key string, value, was []byte,
	) (held context.Context, release func(), ok bool, err error)
}

// Read calls each for every valid value below a prefix. id is the part of the key after the prefix.
//
// A value that cannot be decoded or is not valid is skipped. If keys is an [InvalidKeyReporter], the key
// is reported to it. Otherwise Read returns an [*InvalidKeyError] after it has read all other values.
func Read[T any, P Value[T]](ctx context.Context, keys Keys, prefix string, each func(id string, value T)) error {
	var unreported error

	err := keys.List(ctx, prefix, func(key string, text []byte) {
		id := strings.TrimPrefix(key, prefix)

		value, err := Decode[T, P](text, id)
		if err == nil {
			each(id, *value)
			return
		}

		if reporter, ok := keys.(InvalidKeyReporter); ok {
			reporter.ReportInvalidKey(&InvalidKeyError{key, err})
		} else {
			unreported = &InvalidKeyError{key, err}
		}
	})
	if err := cmp.Or(err, unreported); err != nil {
		return fmt.Errorf("read ebb's state: %w", err)
	}

	return nil
}

// Decode returns the value that text encodes, or nil and the reason why it is not valid. id is passed to Validate.
func Decode[T any, P Value[T]](text []byte, id string) (*T, error) {
	value := new(T)
	if err := Unmarshal(text, value); err != nil {
		return nil, err
	}

	if err := P(value).Validate(id); err != nil {
		return nil, err
	}

	return value, nil
}

// Write stores value as JSON. A nil value deletes the key.
func Write(ctx context.Context, keys Keys, key string, value any) (err error) {
	var text []byte
	if value != nil {
		text, err = Marshal(value)
	}

	if err == nil {
		err = keys.Write(ctx, key, text)
	}

	if err != nil {
		return fmt.Errorf("write ebb's state: %w", err)
	}

	return nil
}

// Delete deletes a key. A missing key is not an error.
func Delete(ctx context.Context, keys Keys, key string) error { return Write(ctx, keys, key, nil) }

// Get returns the value of a key without validating it, or nil if the key does not exist. The result
// can be passed to [Keys.Swap] as the old value.
func Get(ctx context.Context, keys Keys, key string) (value []byte, err error) {
	err = keys.List(ctx, key, func(found string, text []byte) {
		if found == key {
			value = append([]byte{}, text...) // not nil, even if it is empty
		}
	})

	return value, err
}

// maxConflicts is how often Update retries while other processes change a value.
const maxConflicts = 10

// Update replaces the value of a key with compare-and-swap. edit receives the stored value, or nil if it is
// missing or invalid, and returns the new one, or nil to delete the key. It can be called several times, and
// its error ends the update. A value that [Read] would skip is an error, and is not written.
func Update[T any, P Value[T]](ctx context.Context, keys Keys, key string, edit func(*T) (*T, error)) error {
	return UpdateText[T, P](ctx, keys, key, func(text []byte) (*T, error) {
		stored, _ := Decode[T, P](text, "")
		return edit(stored)
	})
}

// UpdateText is like [Update], for records whose invalid values have a meaning. edit receives the stored text, which is
// nil only if the key is missing.
func UpdateText[T any, P Value[T]](ctx context.Context, keys Keys, key string, edit func(text []byte) (*T, error)) error {
	for range maxConflicts {
		old, err := Get(ctx, keys, key)
		if err != nil {
			return err
		}

		next, err := edit(old)
		if err != nil {
			return err
		}

		var value []byte
		if next != nil {
			if value, err = Marshal(next); err == nil {
				_, err = Decode[T, P](value, "")
			}

			if err != nil {
				return fmt.Errorf("update %s: %w", key, err)
			}
		}

		if old == nil && value == nil {
			return nil
		}

		if swapped, err := keys.Swap(ctx, key, old, value); swapped || err != nil {
			return err
		}
	}

	return fmt.Errorf("update %s: other processes changed it %d times in a row", key, maxConflicts)
}
