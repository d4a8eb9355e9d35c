package job

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// cancelledPrefix is followed by the [StoreSpec.Key] of a store.
const cancelledPrefix = state.Prefix + "cancelled/"

// Command identifies the runs of one command line.
type Command struct {
	Operation string `json:"operation"`
	// Selector is as in [Job].
	Selector string `json:"selector,omitempty"`
}

// Command returns the command that created the job.
func (j *Job) Command() Command { return Command{j.Operation, j.Selector} }

// CancelledStore records that a store was cancelled. Unlike the entry in a job, it outlives the job.
type CancelledStore struct {
	// Store identifies the store. Only its ID, node and address are set.
	Store StoreSpec `json:"store"`
	Cancellation
	// Commands had been approved for the store. Repeating one of them does not approve the store again.
	Commands []Command `json:"commands,omitempty"`
	// IsSuperseded is set once another approval includes the store. It does not revive Commands.
	IsSuperseded bool `json:"superseded,omitempty"`
	// InvalidKey is set in place of all other fields but Store if the record cannot be decoded. It then holds against
	// every command.
	InvalidKey string `json:"-"`
}

// Validate implements [state.Value].
func (c *CancelledStore) Validate(id string) error {
	store := c.Store
	if store.Key() == "" || id != "" && id != store.Key() {
		return state.ErrKeyMismatch
	}

	store.Target = Offline // it has none

	return store.validate()
}

// Merge returns the record of a store after the cancellation next. c can be nil. The first cancellation since the
// last approval determines who has cancelled the store.
func (c *CancelledStore) Merge(next CancelledStore) *CancelledStore {
	next.Store = StoreSpec{ID: next.Store.ID, Node: next.Store.Node, Address: next.Store.Address}

	if c == nil {
		return &next
	}

	if !c.IsSuperseded && next.Actor == "" {
		next.Cancellation = c.Cancellation
	}

	next.Store.Node = cmp.Or(next.Store.Node, c.Store.Node)
	next.Commands = lists.AppendNew(slices.Clone(c.Commands), next.Commands...)

	return &next
}

// CancelledStores are the records of a cluster.
type CancelledStores []*CancelledStore

// Of returns the record of a store, or nil. It identifies the store as [Spec.Store] does.
func (l CancelledStores) Of(s StoreSpec) *CancelledStore {
	for _, c := range l {
		if (&Spec{Stores: []StoreSpec{c.Store}}).Store(s.ID, s.Node) != nil {
			return c
		}
	}

	return nil
}

// Cancellations returns the records of cancelled stores. See [CancelledStore.InvalidKey] for a damaged one.
func (s Storage) Cancellations(ctx context.Context) (all CancelledStores, err error) {
	err = s.Keys.List(ctx, cancelledPrefix, func(key string, value []byte) {
		c, name := new(CancelledStore), strings.TrimPrefix(key, cancelledPrefix)

		if err := cmp.Or(json.Unmarshal(value, c), c.Validate(name)); err != nil {
			c = &CancelledStore{Store: StoreSpec{Node: name}, InvalidKey: s.reportInvalid(key, err)}
			if id, err := strconv.ParseUint(name, 10, 64); err == nil {
				c.Store = StoreSpec{ID: cluster.StoreID(id)}
			}
		}

		all = append(all, c)
	})
	if err != nil {
		return nil, fmt.Errorf("list the cancellations: %w", err)
	}

	return all, nil
}

// RecordCancellation merges a cancellation into the record of its store.
func (s Storage) RecordCancellation(ctx context.Context, next CancelledStore) error {
	err := state.Update(ctx, s.Keys, cancelledPrefix+next.Store.Key(), func(c *CancelledStore) (*CancelledStore, error) {
		return c.Merge(next), nil
	})
	if err != nil {
		return fmt.Errorf("store the cancellation of %s: %w", &next.Store, err)
	}

	return nil
}

// Supersede records that a command was approved for a cancelled store. seen is the record as it was when the plan
// was made; a later cancellation stays in force.
func (s Storage) Supersede(ctx context.Context, seen *CancelledStore, approved Command) error {
	return state.Update(ctx, s.Keys, cancelledPrefix+seen.Store.Key(), func(c *CancelledStore) (*CancelledStore, error) {
		if c != nil && c.Time.Equal(seen.Time) {
			c.IsSuperseded = true
			c.Commands = lists.Without(c.Commands, func(other Command) bool { return other == approved })
		}

		return c, nil
	})
}

// DeleteCancellation deletes the record of a store.
func (s Storage) DeleteCancellation(ctx context.Context, c *CancelledStore) error {
	return state.Delete(ctx, s.Keys, cancelledPrefix+c.Store.Key())
}
