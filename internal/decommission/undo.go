package decommission

import (
	"context"
	"fmt"

	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

// UndoPrefix is the prefix of the keys of undo records. The store ID follows.
const UndoPrefix = state.Prefix + "store/"

// Write stores the undo record. A scale-in that was cancelled without ebb has left its settings in place,
// so the original values are taken from the store's earlier record. If that record cannot be read,
// Write changes nothing: it may have the only copy of those values.
func (u *UndoRecord) Write(ctx context.Context, keys state.Keys) error {
	err := state.Read(ctx, keys, UndoPrefix, func(_ string, earlier UndoRecord) {
		if earlier.StoreID != u.StoreID {
			return
		}

		u.EvictLeader = u.EvictLeader && earlier.EvictLeader
		if !u.hasOriginalLimit() {
			u.Limit = earlier.Limit
		}
	})
	if err != nil {
		return fmt.Errorf("save the settings of store %d: %w", u.StoreID, err)
	}

	return state.Write(ctx, keys, UndoPrefix+u.StoreID.String(), u)
}

// hasOriginalLimit reports whether the record has limits that can be restored. PD makes remove-peer
// unlimited when a store goes Offline, so that value is not taken for an original one. PD
// refuses a rate of 0.
func (u *UndoRecord) hasOriginalLimit() bool {
	return u.Limit != nil && u.Limit.AddPeer > 0 && u.Limit.RemovePeer > 0 && u.Limit.RemovePeer < cluster.LimitUnlimited
}
