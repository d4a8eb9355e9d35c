package record

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"
)

// Locks, as Lock takes them. None is held while files are deleted, or while a command waits.
const (
	// ClusterLock is for changes of PD and of the topology.
	ClusterLock = locks + "cluster"
	// OrphansLock is for the removal of orphan peers, each of which is judged again.
	OrphansLock = locks + "orphans"
	// RestoreLock is for writing a backup into new PDs.
	RestoreLock = locks + "restore"

	locks = Prefix + "lock/"
)

// Holder is a process that holds a key.
type Holder struct {
	Verb  string    `json:"verb"`
	Actor string    `json:"actor"`
	PID   int       `json:"pid"`
	Since time.Time `json:"since"`
	// Machine says where the PID counts.
	Machine string `json:"machine"`
}

// NewHolder describes this process.
func NewHolder(verb, actor string, pid int, since time.Time) Holder {
	return Holder{verb, actor, pid, since.UTC(), machine()}
}

// LockedError says that another operation holds a lock.
type LockedError struct {
	Holder Holder
}

func (e *LockedError) Error() string {
	return fmt.Sprintf("wait for the lock: %s of %s (pid %d) has been running since %s",
		e.Holder.Verb, e.Holder.Actor, e.Holder.PID, e.Holder.Since.Local().Format(time.DateTime))
}

// Hint says what to do.
func (e *LockedError) Hint() string {
	return "wait for it to end; the lock of a process that was killed ends by itself within a minute"
}

// patience is how many seconds Lock waits: longer than the lock of a killed process lasts.
const patience = 65

// Lock takes a lock, and waits for it for some seconds. waiting is called once when it has
// to. The context that is returned ends when the lock is released or lost: no step may begin
// after that.
//
// Errors: *LockedError.
func Lock(
	ctx context.Context,
	keys Keys,
	key string,
	h Holder,
	sleep func(context.Context, time.Duration) error,
	waiting func(*Holder),
) (held context.Context, release func(), err error) {
	value, err := json.Marshal(h)
	if err != nil {
		return nil, nil, err
	}

	var was []byte // what is taken over
	for waited := 0; ; {
		held, release, ok, err := keys.Hold(ctx, key, value, was)
		if err != nil {
			return nil, nil, fmt.Errorf("take the lock of ebb: %w", err)
		}

		if ok {
			return held, release, nil
		}

		now, other, err := holderOf(ctx, keys, key)
		switch {
		case err != nil:
			return nil, nil, err
		case now == nil: // it has just ended
			was = nil
			continue
		case other.dead() && !bytes.Equal(now, was):
			was = now
			continue
		case waited == patience:
			return nil, nil, &LockedError{other}
		case waited == 0:
			waiting(&other)
		}

		was = nil

		if err := sleep(ctx, time.Second); err != nil {
			return nil, nil, err
		}

		waited++
	}
}

// holderOf returns who holds a key, as it is written, and nil when it is free.
func holderOf(ctx context.Context, keys Keys, key string) (value []byte, h Holder, err error) {
	err = keys.List(ctx, key, func(found string, v []byte) {
		if found == key {
			value = v
		}
	})
	if err != nil {
		return nil, h, fmt.Errorf("read the lock of ebb: %w", err)
	}

	_ = json.Unmarshal(value, &h) // of a later version: then it has no names

	return value, h, nil
}

// dead reports whether a holder was a process of this machine that has ended.
func (h *Holder) dead() bool {
	return h.Machine == machine() && h.PID > 0 && errors.Is(syscall.Kill(h.PID, 0), syscall.ESRCH)
}

// machine names this boot of the system and the space of process numbers in it, as
// containers have their own.
func machine() string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	space, failed := os.Readlink("/proc/self/ns/pid")
	if err = errors.Join(err, failed); err != nil {
		host, _ := os.Hostname()
		return host
	}

	return strings.TrimSpace(string(boot)) + " " + space
}
