package orphans

import (
	"context"
	"errors"
	"fmt"

	"ebb/internal/analysis/advice"
	"ebb/internal/plan/change"
	"ebb/operators"
	"ebb/pdclient/cluster"
)

// OpApply is the name of the operation in plans, errors and the audit log.
const OpApply = "orphans apply"

// newRemovalStep returns the step that removes an orphan. The step is skipped if the removal is no
// longer safe when its turn comes. The steps of one Region run sequentially.
func newRemovalStep(o operators.Orphan, pd operators.Remover) change.Step {
	var removal *operators.Removal

	return change.Step{
		Kind:    change.StepRemovePeer,
		Regions: []cluster.RegionID{o.RegionID},
		StoreID: o.StoreID,
		Text:    fmt.Sprintf("remove the peer of Region %d on store %d", o.RegionID, o.StoreID),
		Undo:    change.NoUndo,
		Group:   o.RegionID.String(),
		Waits:   true,

		Recheck: func(ctx context.Context) (err error) {
			removal, err = o.PrepareRemoval(ctx, pd)

			if kept, ok := errors.AsType[*operators.KeptError](err); ok {
				return &change.SkipError{Reason: advice.Text(kept.Text)}
			}

			if unread, ok := errors.AsType[*operators.ClusterReadError](err); ok {
				return &change.StopError{Err: unread.Err}
			}

			return err
		},

		Do: func(ctx context.Context) (string, error) {
			removed, err := removal.Run(ctx)
			if err != nil || removed {
				return "", err
			}

			return "already removed", nil
		},
	}
}
