package prune

import (
	"testing"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
)

func TestStoreOutsideJobHasEmptyScope(t *testing.T) {
	spec := &job.Spec{Stores: []job.StoreSpec{{ID: 4, Host: "10.0.1.4:22", Deletions: []string{"/data/tikv"}}}}

	if scope := approvedScope(spec, reconcile.Store{ID: 5}); scope.IsUnlimited || scope.Deletions != nil {
		t.Errorf("approvedScope = %+v, want a limited scope without deletions", scope)
	}
}
