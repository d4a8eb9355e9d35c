package state

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"
)

// Keys for [Lock]. No lock is held while files are deleted or while a command waits.
const (
	// ClusterLock serializes changes to PD and to the topology.
	ClusterLock = lockPrefix + "cluster"
	// OrphansLock serializes the removal of orphan peers, each of which is checked again under the lock.
	OrphansLock = lockPrefix + "orphans"

	lockPrefix = Prefix + "lock/"
)

// Holder identifies the process that holds a key.
type Holder struct {
	Command string    `json:"command"`
	Actor   string    `json:"actor"`
	PID     int       `json:"pid"`
	Since   time.Time `json:"since"`
	// Machine identifies the PID namespace in which PID is valid.
	Machine string `json:"machine"`
}

// NewHolder returns a Holder for a process on this machine.
func NewHolder(command, actor string, pid int, since time.Time) Holder {
	return Holder{Command: command, Actor: actor, PID: pid, Since: since.UTC(), Machine: machineID()}
}

// Describe returns "prune of alice@ops". The zero Holder stands for a value that cannot be read.
func (h *Holder) Describe() string {
	if h.PID == 0 {
		return "a lock that is damaged, or from a newer ebb"
	}

	return h.Command + " of " + h.Actor
}

func (h Holder) encode() []byte {
	text, _ := Marshal(h) // strings, a number and a time always encode
	return text
}

// isDead reports whether the holder was a process on this machine that has exited.
func (h *Holder) isDead() bool {
	return h.Machine == machineID() && h.PID > 0 && errors.Is(syscall.Kill(h.PID, 0), syscall.ESRCH)
}

// machineID identifies the current boot and PID namespace, since containers have their own PIDs. Without
// /proc, it returns the host name.
func machineID() string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	space, failed := os.Readlink("/proc/self/ns/pid")
	if err = errors.Join(err, failed); err != nil {
		host, _ := os.Hostname()
		return host
	}

	return strings.TrimSpace(string(boot)) + " " + space
}

// LockedError reports that another operation holds a lock.
type LockedError struct {
	Key    string
	Holder Holder // the zero Holder if the value of the key is invalid
}

func (e *LockedError) Error() string {
	if e.Holder.PID == 0 {
		return fmt.Sprintf("wait for the lock: key %s does not identify an ebb process", e.Key)
	}

	return fmt.Sprintf("wait for the lock: %s of %s (pid %d) has been running since %s",
		e.Holder.Command, e.Holder.Actor, e.Holder.PID, e.Holder.Since.Local().Format(time.DateTime))
}

// Hint returns how to get the lock released.
func (e *LockedError) Hint() string {
	return "wait for it to finish; the lock of a killed process expires within a minute. " +
		"If no ebb process is running, delete the key " + e.Key + " from PD's etcd"
}

// LockWait is how long Lock waits. It exceeds the minute for which a killed process keeps a lock.
const LockWait = 65 * time.Second

// Lock acquires a lock, retrying every second. It returns a [*LockedError] after the first attempt that
// ends LockWait or more after the start, as measured by now. waiting is called once, before the first
// sleep.
//
// held ends when the lock is released or lost. No step may start after that.
func Lock(
	ctx context.Context,
	keys Keys,
	key string,
	h Holder,
	now func() time.Time,
	sleep func(context.Context, time.Duration) error,
	waiting func(*Holder),
) (held context.Context, release func(), err error) {
	deadline := now().Add(LockWait)

	for first := true; ; first = false {
		held, release, other, err := tryLock(ctx, keys, key, h)

		switch {
		case err != nil:
			return nil, nil, fmt.Errorf("acquire ebb's cluster lock: %w", err)
		case held != nil:
			return held, release, nil
		case !now().Before(deadline):
			return nil, nil, &LockedError{key, other}
		case first:
			waiting(&other)
		}

		if err := sleep(ctx, time.Second); err != nil {
			return nil, nil, err
		}
	}
}

// tryLock acquires a lock that is free or whose holder has exited. Otherwise held is nil, and other is the
// last holder that was seen.
func tryLock(
	ctx context.Context, keys Keys, key string, h Holder,
) (held context.Context, release func(), other Holder, err error) {
	var value []byte // the value to replace

	// The holder can end between the write and the read. The attempts are limited, because another
	// writer can make that happen every time.
	for range 3 {
		held, release, ok, err := keys.Hold(ctx, key, h.encode(), value)
		if ok || err != nil {
			return held, release, Holder{}, err
		}

		if value, err = Get(ctx, keys, key); err != nil {
			return nil, nil, Holder{}, err
		}

		if value != nil {
			if other = parseHolder(value); !other.isDead() {
				break
			}
		}
	}

	return nil, nil, other, nil
}

// parseHolder returns the zero Holder for an invalid value. Such a lock is not taken over, because
// a later version of ebb can hold it.
func parseHolder(text []byte) Holder {
	h, err := Decode[Holder](text, "")
	if err != nil {
		return Holder{}
	}

	return *h
}

// Validate implements [Value].
func (h *Holder) Validate(string) error {
	if h.PID <= 0 {
		return fmt.Errorf("invalid pid %d", h.PID)
	}

	return nil
}
