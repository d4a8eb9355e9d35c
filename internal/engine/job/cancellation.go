package job

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

// cancelledPrefix is followed by the [StoreSpec.Key] of a store.
const cancelledPrefix = state.Prefix + "cancelled/"

// CancelledStore is the only record of a cancellation. It withdraws the store from every job, except from those
// that were approved in view of this very record: see [StoreSpec.Lifts]. No approval changes the record, so a
// cancellation holds in whichever order it and a job are stored. It stays until the store is removed.
type CancelledStore struct {
	// Store identifies the store. Only its ID, node and address are set.
	Store StoreSpec `json:"store"`
	// ID differs for each cancellation of the store. It is "" if only the deletion is withdrawn.
	ID string `json:"id"`
	// StopID is the ID of the last cancellation after the store had started to leave, or "". Such a cancellation
	// also stops the queues of the store's jobs.
	StopID string `json:"stop_id,omitempty"`
	// Actor is user@host, or "" if another tool has set the store Up.
	Actor string    `json:"actor,omitempty"`
	Time  time.Time `json:"time"`
	// Hold is the last withdrawal of only the deletion. The store can still leave.
	Hold Hold `json:"hold,omitzero"`
	// InvalidKey is set if the record cannot be decoded. It then counts as a cancellation that stops the queue,
	// but not a repair. It is stored, so that adding a hold does not change that. [CancelledStore.Next] clears it.
	InvalidKey string `json:"invalid_key,omitempty"`
}

// Hold makes the deletion of a store's data wait for a new decision. The zero value holds nothing.
type Hold struct {
	// ID differs for each hold of the store; see [StoreSpec.LiftsHold].
	ID string `json:"id"`
	// Reason is only displayed.
	Reason string `json:"reason"`
}

// Validate implements [state.Value].
func (c *CancelledStore) Validate(id string) error {
	store := c.Store

	switch {
	case store.Key() == "" || id != "" && id != store.Key():
		return state.ErrKeyMismatch
	case c.ID == "" && c.Hold.ID == "":
		return errors.New("the cancellation has no ID")
	}

	store.Target = Offline // it has none

	return store.validate()
}

// Next returns the record that replaces c, which can be the zero value. The result depends only on the
// arguments, so two processes that observe the same conflict compute the same record.
func (c CancelledStore) Next(store StoreSpec, by Cancellation) CancelledStore {
	next := CancelledStore{
		Store:  StoreSpec{ID: store.ID, Node: cmp.Or(store.Node, c.Store.Node), Address: store.Address},
		ID:     shortHash(fmt.Appendf(nil, "%s %s %d", c.ID, by.Actor, by.Time.UnixNano())),
		StopID: c.StopID,
		Hold:   c.Hold,
		Actor:  by.Actor,
		Time:   by.Time,
	}

	if by.StopsQueue {
		next.StopID = next.ID
	}

	return next
}

func shortHash(data []byte) string { return fmt.Sprintf("%.8x", sha256.Sum256(data)) }

// CancelledStores are the records of a cluster, by [StoreSpec.Key].
type CancelledStores map[string]CancelledStore

// Of returns the record of a store, or the zero value. For a node that PD has no record of, it returns the newest
// record of any store at that node.
func (l CancelledStores) Of(s StoreSpec) CancelledStore {
	found := l[s.Key()]
	if s.ID != 0 {
		return found
	}

	for _, c := range l {
		isThere := c.Store.Node == s.Node || s.Address != "" && c.Store.Address == s.Address
		if isThere && cmp.Or(c.Time.Compare(found.Time), cmp.Compare(c.ID, found.ID)) > 0 {
			found = c
		}
	}

	return found
}

// Apply sets Cancelled and DeletionHeld for the stores of a spec whose approval is withdrawn. It clears neither.
func (l CancelledStores) Apply(spec *Spec) {
	for i, s := range spec.Stores {
		c := l.Of(s)
		spec.Stores[i].DeletionHeld = s.DeletionHeld || c.Hold.ID != "" && c.Hold.ID != s.LiftsHold

		if c.ID == "" || c.ID == s.Lifts || s.Cancelled != nil && s.Cancelled.StopsQueue {
			continue
		}

		spec.Stores[i].Cancelled = &Cancellation{Actor: c.Actor, Time: c.Time, StopsQueue: c.StopID != s.LiftsStop}
	}
}

func (s Storage) readCancellations(ctx context.Context) (CancelledStores, error) {
	all := make(CancelledStores)

	err := s.Keys.List(ctx, cancelledPrefix, func(key string, value []byte) {
		name := strings.TrimPrefix(key, cancelledPrefix)
		all[name] = *s.decodeCancellation(name, value)
	})
	if err != nil {
		return nil, fmt.Errorf("list the cancellations: %w", err)
	}

	return all, nil
}

// decodeCancellation returns the record of the store whose [StoreSpec.Key] is name. An unreadable value is a
// cancellation that stops the queue.
func (s Storage) decodeCancellation(name string, value []byte) *CancelledStore {
	c, err := state.Decode[CancelledStore](value, name)
	if err == nil {
		return c
	}

	c = &CancelledStore{ID: shortHash(value), StopID: shortHash(value), InvalidKey: s.reportInvalid(cancelledPrefix+name, err)}

	if id, err := strconv.ParseUint(name, 10, 64); err == nil {
		c.Store.ID = cluster.StoreID(id)
	} else {
		c.Store.Node = name
	}

	return c
}

// Cancel withdraws all approvals of a store.
func (s Storage) Cancel(ctx context.Context, store StoreSpec, by Cancellation) error {
	return s.updateCancellation(ctx, store, func(stored *CancelledStore) *CancelledStore {
		return new(cmp.Or(stored, new(CancelledStore)).Next(store, by))
	})
}

// HoldDeletion withdraws all approvals to delete the data of a store. seen is its last record that was read, which
// stands in for a missing one.
func (s Storage) HoldDeletion(ctx context.Context, store StoreSpec, seen CancelledStore, reason string, now time.Time) error {
	return s.updateCancellation(ctx, store, func(stored *CancelledStore) *CancelledStore {
		next := *cmp.Or(stored, &seen)
		next.Store = StoreSpec{ID: store.ID, Node: cmp.Or(store.Node, next.Store.Node), Address: store.Address}
		next.Time = cmp.Or(next.Time, now)
		next.Hold = Hold{ID: shortHash(fmt.Appendf(nil, "%s %d", next.Hold.ID, now.UnixNano())), Reason: reason}

		return &next
	})
}

// Conflict returns the cancellation of an entry whose store another tool has set Up at some time after since.
func Conflict(entry StoreSpec, since time.Time) CancelledStore {
	return CancelledStore{ID: entry.Lifts}.Next(entry, Cancellation{Time: since, StopsQueue: true})
}

// SaveConflict stores the result of [Conflict], unless the entry has been cancelled meanwhile.
func (s Storage) SaveConflict(ctx context.Context, entry StoreSpec, since time.Time) error {
	return s.updateCancellation(ctx, entry, func(stored *CancelledStore) *CancelledStore {
		if stored != nil && stored.ID != entry.Lifts {
			return stored
		}

		next := Conflict(entry, since)
		next.Hold = cmp.Or(stored, &next).Hold

		return &next
	})
}

func (s Storage) updateCancellation(ctx context.Context, store StoreSpec, edit func(*CancelledStore) *CancelledStore) error {
	err := state.UpdateText(ctx, s.Keys, cancelledPrefix+store.Key(), func(value []byte) (*CancelledStore, error) {
		if value == nil {
			return edit(nil), nil
		}

		return edit(s.decodeCancellation(store.Key(), value)), nil
	})
	if err != nil {
		return fmt.Errorf("store the cancellation of %s: %w", &store, err)
	}

	return nil
}

// DeleteCancellation deletes the record of a store. No job may list the store, or its approval would return.
func (s Storage) DeleteCancellation(ctx context.Context, store StoreSpec) error {
	return state.Delete(ctx, s.Keys, cancelledPrefix+store.Key())
}
