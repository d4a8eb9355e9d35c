package record

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/cluster"
)

const (
	operations = Prefix + "operation/" // the ID follows
	// running has the operations whose processes live.
	running = Prefix + "running/"
)

// Operation is one run of a command that changed something, or tried to.
type Operation struct {
	ID     string  `json:"id"` // begins with the time
	Verb   string  `json:"verb"`
	Actor  string  `json:"actor"` // user@host
	Stores []Store `json:"stores,omitempty"`
	// Ended is zero for an operation that runs, or was cut off.
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended,omitzero"`
	// Result is the name of the exit code, or Running or CutOff.
	Result string `json:"result,omitempty"`
	Error  string `json:"error,omitempty"`
	// Goal is what a scale-in has reached when it is done: begun, Tombstone or removed.
	Goal string `json:"goal,omitempty"`
	// Note is what a person has decided that no check could settle, or the speed that was restored.
	Note string `json:"note,omitempty"`
}

// Results of an operation that has not ended.
const (
	Running = "running"
	CutOff  = "cut off"
)

// Store names a store, also when PD has forgotten it.
type Store struct {
	ID      cluster.StoreID `json:"id"`
	Address string          `json:"address,omitempty"`
}

// Older operations are dropped when a new one begins, so that the record stays small.
const (
	keepOperations = 100
	keepFor        = 90 * 24 * time.Hour
)

const idTime = "20060102T150405.000"

// NewOperation is an operation that begins now.
func NewOperation(h Holder, stores []Store) *Operation {
	return &Operation{
		ID:     fmt.Sprintf("%s-%d", h.Since.Format(idTime), h.PID),
		Verb:   h.Verb,
		Actor:  h.Actor,
		Stores: stores,
		Began:  h.Since.Truncate(time.Second),
	}
}

// AddStores adds the stores that the operation does not have yet.
func (o *Operation) AddStores(stores []Store) {
	for _, s := range stores {
		if !slices.Contains(o.Stores, s) {
			o.Stores = append(o.Stores, s)
		}
	}
}

// Begin records that an operation begins, and that its process lives until end is called.
func (o *Operation) Begin(ctx context.Context, keys Keys, h Holder) (end func(), err error) {
	var before []string
	if err := keys.List(ctx, operations, func(key string, _ []byte) { before = append(before, key) }); err != nil {
		return nil, fmt.Errorf("read the record of ebb: %w", err)
	}

	for i, key := range before {
		if i <= len(before)-keepOperations || key < operations+h.Since.Add(-keepFor).Format(idTime) {
			if err := Delete(ctx, keys, key); err != nil {
				return nil, err
			}
		}
	}

	if err := o.Write(ctx, keys); err != nil {
		return nil, err
	}

	value, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}

	_, end, _, err = keys.Hold(ctx, running+o.ID, value, nil)
	if err != nil {
		return nil, fmt.Errorf("write the record of ebb: %w", err)
	}

	return end, nil
}

// End records how an operation has ended.
func (o *Operation) End(ctx context.Context, keys Keys, at time.Time, result string, cause error) error {
	o.Ended, o.Result = at.UTC().Truncate(time.Second), result
	if cause != nil {
		o.Error = short(cause.Error())
	}

	return o.Write(ctx, keys)
}

// Write records an operation as it is.
func (o *Operation) Write(ctx context.Context, keys Keys) error {
	return Write(ctx, keys, operations+o.ID, o)
}

// short is the first line of a text, and not more than fits on two.
func short(text string) string {
	const most = 160
	text, _, _ = strings.Cut(text, "\n")
	if runes := []rune(text); len(runes) > most {
		return string(runes[:most-1]) + "…"
	}

	return text
}

// Operations returns the latest operations, in the order in which they began. Beside an error
// it returns those that can be read.
func Operations(ctx context.Context, keys Keys) ([]Operation, error) {
	live := make(map[string]bool)
	unread := Read(ctx, keys, running, func(id string, h Holder) { live[id] = !h.dead() })
	var list []Operation

	err := Read(ctx, keys, operations, func(id string, o Operation) {
		switch {
		case !o.Ended.IsZero():
		case live[id]:
			o.Result = Running
		default:
			o.Result = CutOff
		}

		list = append(list, o)
	})

	return list, errors.Join(err, unread)
}
