package state

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Operation is an entry of the audit log: one run of a command that changed the cluster, or tried to.
type Operation struct {
	ID      string     `json:"id"` // starts with the time, so IDs sort chronologically
	Command string     `json:"command"`
	Actor   string     `json:"actor"` // user@host
	Stores  []StoreRef `json:"stores,omitempty"`
	// Job is the ID of the job that the command ran. Reason is the value of --reason.
	Job    string `json:"job,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Retry counts the earlier runs of the same command: for the same job, or since its last success. A pause
	// counts its successes too, because a timer repeats it.
	Retry int `json:"retry,omitempty"`
	// EndedAt is zero if the operation is running or its process died.
	StartedAt time.Time `json:"started_at"`
	EndedAt   time.Time `json:"ended_at,omitzero"`
	// Result is the name of the exit code, or Running or Aborted.
	Result string `json:"result,omitempty"`
	Error  string `json:"error,omitempty"`
	// TargetPhase is the target phase of a scale-in: Offline, Tombstone or Removed.
	TargetPhase string `json:"target_phase,omitempty"`
	// Note records a decision of the user that no check could verify, or the speed that was restored.
	Note string `json:"note,omitempty"`
}

// Results of an operation.
const (
	Done    = "done"    // the name of exit code 0
	Running = "running" // it has not ended
	Aborted = "aborted" // its process has died
)

// StoreRef identifies a store even after PD has deleted its record.
type StoreRef struct {
	ID      cluster.StoreID `json:"store_id"`
	Address string          `json:"address,omitempty"`
}

const idTimeLayout = "20060102T150405.000"

// NewOperation returns an operation of the process h that starts at h.Since.
func NewOperation(h Holder, stores []StoreRef) *Operation {
	return &Operation{
		ID:        fmt.Sprintf("%s-%d", h.Since.Format(idTimeLayout), h.PID),
		Command:   h.Command,
		Actor:     h.Actor,
		Stores:    stores,
		StartedAt: h.Since.Truncate(time.Second),
	}
}

// isSameCommand reports whether the same user has requested the same change in both operations. A later run of a job
// omits the stores that have finished.
func (o *Operation) isSameCommand(other Operation) bool {
	hasSameStores := o.Job != "" || slices.Equal(o.Stores, other.Stores)

	return hasSameStores && o.Job == other.Job && o.Command == other.Command && o.TargetPhase == other.TargetPhase &&
		o.Actor == other.Actor && o.Reason == other.Reason
}

// countRetry returns the value of Retry for the operation. log is the audit log, oldest first.
func (o *Operation) countRetry(log []Operation) int {
	for _, earlier := range slices.Backward(log) {
		if earlier.ID >= o.ID || !o.isSameCommand(earlier) {
			continue
		}

		if earlier.Result == Done && o.Job == "" && o.Command != "pause" {
			return 0
		}

		return earlier.Retry + 1
	}

	return 0
}

// IsSuperseded reports whether the operation is a retry that one of the later operations has repeated. The first and the
// last run of a command are never superseded, and neither is the last one with a note.
func (o *Operation) IsSuperseded(later []Operation) bool {
	if o.Retry == 0 || o.Result == Running {
		return false
	}

	next := slices.IndexFunc(later, o.isSameCommand)

	return next >= 0 && later[next].Retry > 0 && later[next].Note == o.Note
}

// Begin adds the operation to the audit log, and marks it as running until end is called or held ends. To keep the log
// small, it first deletes old entries.
func (o *Operation) Begin(ctx context.Context, keys Keys, h Holder) (held context.Context, end func(), err error) {
	log, err := listAuditLog(ctx, keys)
	if err != nil {
		return nil, nil, err
	}

	log = lists.Without(log, func(entry Operation) bool { return entry.ID == o.ID }) // Begin is repeated after an outage
	o.Retry = o.countRetry(log)

	if err := trimAuditLog(ctx, keys, append(log, *o), h.Since); err != nil {
		return nil, nil, err
	}

	if err := o.Write(ctx, keys); err != nil {
		return nil, nil, err
	}

	held, end, ok, err := keys.Hold(ctx, runningPrefix+o.ID, h.encode(), nil)
	if err == nil && !ok { // the key is only shown in the audit log, so it does not stop the operation
		held, end = context.WithCancel(ctx)
		end()
	}

	return held, end, err
}

// Limits of the audit log.
const (
	maxOperations = 100
	maxAgeDays    = 90
)

// listAuditLog returns all stored entries, oldest first. An unreadable entry has only its ID.
func listAuditLog(ctx context.Context, keys Keys) (log []Operation, err error) {
	err = keys.List(ctx, operationPrefix, func(key string, text []byte) {
		id := strings.TrimPrefix(key, operationPrefix)

		entry, err := Decode[Operation](text, id)
		if err != nil {
			entry = &Operation{ID: id}
		}

		log = append(log, *entry)
	})

	return log, err
}

// trimAuditLog deletes the entries of log that exceed the limits. Superseded retries are counted separately, so that a
// timer that repeats a pause or a failing command does not displace the other commands.
func trimAuditLog(ctx context.Context, keys Keys, log []Operation, now time.Time) error {
	oldest := now.AddDate(0, 0, -maxAgeDays).Format(idTimeLayout)
	counts := make(map[bool]int)

	for i, entry := range slices.Backward(log) {
		isSuperseded := entry.IsSuperseded(log[i+1:])
		counts[isSuperseded]++

		if counts[isSuperseded] <= maxOperations && entry.ID >= oldest {
			continue
		}

		if err := Delete(ctx, keys, operationPrefix+entry.ID); err != nil {
			return err
		}
	}

	return nil
}

// End records the result of the operation, and at most 160 characters of the first line of cause, which
// may be nil.
func (o *Operation) End(ctx context.Context, keys Keys, at time.Time, result string, cause error) error {
	o.EndedAt, o.Result = at.UTC().Truncate(time.Second), result
	if cause != nil {
		o.Error, _, _ = strings.Cut(fmt.Sprintf("%.160s", cause), "\n")
	}

	return o.Write(ctx, keys)
}

// Write stores the operation in its current state.
func (o *Operation) Write(ctx context.Context, keys Keys) error {
	return Write(ctx, keys, operationPrefix+o.ID, o)
}

// Operations returns the audit log, oldest first. After an error, it also returns the entries that it
// could read.
func Operations(ctx context.Context, keys Keys) ([]Operation, error) {
	live, unread := RunningOperations(ctx, keys)

	var list []Operation

	err := Read(ctx, keys, operationPrefix, func(id string, o Operation) {
		switch {
		case !o.EndedAt.IsZero():
		case live[id]:
			o.Result = Running
		default:
			o.Result = Aborted
		}

		list = append(list, o)
	})

	return list, errors.Join(err, unread)
}

// IsRunningHere reports whether another live process on this machine runs the operation. It returns false after an error.
func (o *Operation) IsRunningHere(ctx context.Context, keys Keys) (isRunning bool) {
	_ = Read(ctx, keys, runningPrefix, func(id string, h Holder) {
		isRunning = isRunning || id == o.ID && h.Machine == machineID() && h.PID != os.Getpid() && !h.isDead()
	})

	return isRunning
}

// HasOperation reports whether the audit log has an entry with an ID, even one that cannot be read.
func HasOperation(ctx context.Context, keys Keys, id string) (bool, error) {
	value, err := Get(ctx, keys, operationPrefix+id)
	return value != nil, err
}

// FindRun returns the entry of the process that is running a job, or nil if no process is.
func FindRun(operations []Operation, jobID string) *Operation {
	for i, o := range operations {
		if o.Job == jobID && o.Result == Running {
			return &operations[i]
		}
	}

	return nil
}

// RunningOperations returns the IDs of the operations whose process is alive.
func RunningOperations(ctx context.Context, keys Keys) (map[string]bool, error) {
	live := make(map[string]bool)
	err := Read(ctx, keys, runningPrefix, func(id string, h Holder) { live[id] = !h.isDead() })

	return live, err
}

// Validate implements [Value].
func (o *Operation) Validate(id string) error {
	if id != o.ID {
		return ErrKeyMismatch
	}

	for _, store := range o.Stores {
		if err := ValidateAddresses(store.Address); err != nil {
			return err
		}
	}

	return nil
}
