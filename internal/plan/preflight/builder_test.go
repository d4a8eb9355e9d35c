package preflight

import (
	"strings"
	"testing"
	"time"

	"ebb/internal/plan/change"
	"ebb/pdclient/cluster"
)

func TestOnlyLessSafeChangeMakesPlanStale(t *testing.T) {
	var (
		later     = time.Unix(1, 0)
		up        = &cluster.Store{State: cluster.Up}
		offline   = &cluster.Store{State: cluster.Offline}
		tombstone = &cluster.Store{State: cluster.Tombstone}
		crashing  = &cluster.Store{State: cluster.Up, StartTime: later}
		restarted = &cluster.Store{State: cluster.Up, StartTime: later, LastHeartbeat: later}
	)

	for i, test := range []struct {
		operation   string
		before, now *cluster.Store
		want        string
	}{
		{change.OpScaleIn, up, nil, "no longer in PD"},
		{change.OpScaleIn, up, &cluster.Store{Address: "10.0.1.9:20160"}, "has address"},
		{change.OpScaleIn, offline, up, "is Up, was Offline"},
		{change.OpScaleIn, offline, tombstone, ""},
		{change.OpScaleIn, up, offline, ""},
		{change.OpScaleIn, up, restarted, ""},
		{change.OpCancelOffline, offline, tombstone, "is Tombstone, was Offline"},
		{change.OpPrune, tombstone, offline, "is Offline, was Tombstone"},
		{change.OpForceRemove, offline, tombstone, ""},
		{change.OpForceRemove, up, crashing, ""},
		{change.OpForceRemove, up, restarted, "was restarted"},
	} {
		if got := describeChange(change.TraitsOf(test.operation), test.before, test.now); !strings.Contains(got, test.want) || test.want == "" && got != "" {
			t.Errorf("case %d: describeChange(%s) = %q, want %q", i, test.operation, got, test.want)
		}
	}
}
