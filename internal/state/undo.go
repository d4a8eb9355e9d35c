package state

import (
	"context"
	"fmt"
	"time"

	"ebb/internal/text/validate"
	"ebb/pdclient/cluster"
)

// An UndoRecord holds the settings of a store from before its scale-in, so that they can be restored.
type UndoRecord struct {
	StoreID cluster.StoreID     `json:"store_id"`
	Address string              `json:"address"`
	State   string              `json:"state"`
	Limit   *cluster.StoreLimit `json:"limit,omitempty"`
	// EvictLeader is set if the store was already in the evict-leader scheduler. Cancelling the scale-in
	// then leaves it there.
	EvictLeader bool `json:"evict_leader"`
	// Regions is the initial Region count, and MiB their size. Progress is computed from them.
	Regions int   `json:"regions,omitempty"`
	MiB     int64 `json:"region_size_mib,omitempty"`
	// Since is the start time of the scale-in. Actor is the user@host that started it.
	Since time.Time `json:"since"`
	Actor string    `json:"actor"`
	// Reason is the value of --reason.
	Reason string `json:"reason,omitempty"`
}

// UndoRecords indexes undo records by store ID.
type UndoRecords map[cluster.StoreID]UndoRecord

// Validate implements [Value].
func (u *UndoRecord) Validate(id string) error {
	if id != u.StoreID.String() {
		return ErrKeyMismatch
	}

	if u.Limit != nil && (u.Limit.AddPeer < 0 || u.Limit.RemovePeer < 0) {
		return fmt.Errorf("invalid store limits %v", *u.Limit)
	}

	if u.Address == "" { // the address in PD was invalid
		return nil
	}

	return validate.Address(u.Address)
}

// UndoPrefix is the prefix of the keys of undo records. The store ID follows.
const UndoPrefix = Prefix + "store/"

// Write stores the undo record. A scale-in that was cancelled without ebb has left its settings in place,
// so the original values are taken from the store's earlier record. If that record cannot be read,
// Write changes nothing: it may have the only copy of those values.
func (u *UndoRecord) Write(ctx context.Context, keys Keys) error {
	err := Read(ctx, keys, UndoPrefix, func(_ string, earlier UndoRecord) {
		if earlier.StoreID != u.StoreID {
			return
		}

		u.EvictLeader = u.EvictLeader && earlier.EvictLeader
		if !u.HasOriginalLimit() {
			u.Limit = earlier.Limit
		}
	})
	if err != nil {
		return fmt.Errorf("save the settings of store %d: %w", u.StoreID, err)
	}

	return Write(ctx, keys, UndoPrefix+u.StoreID.String(), u)
}

// HasOriginalLimit reports whether the record has limits that can be restored. PD makes remove-peer
// unlimited when a store goes Offline, so that value is not taken for an original one. PD
// refuses a rate of 0.
func (u *UndoRecord) HasOriginalLimit() bool {
	return u.Limit != nil && u.Limit.AddPeer > 0 && u.Limit.RemovePeer > 0 && u.Limit.RemovePeer < cluster.LimitUnlimited
}
