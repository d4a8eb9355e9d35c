package prune

import (
	"testing"

	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/host/ownership"
	"ebb/sshexec"
)

func TestDecide(t *testing.T) {
	const reason = "the obstacle"

	obstacle := func(name string, result finding.Result) []finding.Finding {
		return []finding.Finding{{Name: name, Result: result, Summary: reason}}
	}

	var (
		uninspected = obstacle("host", finding.Inconclusive)
		readOnly    = obstacle("paths", finding.Problem)
		unproven    = obstacle(CheckOwnership, finding.Inconclusive)
		conflict    = obstacle(CheckOwnership, finding.Problem)
		otherUnit   = obstacle(identityCheck, finding.Problem)
		absent      = []finding.Finding{{Name: "host", Variant: absentVariant, Summary: reason}}
		slowPort    = []finding.Finding{{Name: statusCheck, Variant: slowVariant, Summary: reason}}
	)

	for _, tt := range []struct {
		name    string
		in      inspection
		cleanup job.Cleanup
		isSweep bool
		want    hostPlan
	}{
		{
			name: "a healthy host is cleaned",
			in:   inspection{IsInTopology: true, IsStoreFound: true},
			want: hostPlan{Disposition: hostCleaned, Unit: removeUnit, EndsClean: true},
		},
		{
			name:    "later cleans a host that it can clean",
			in:      inspection{IsInTopology: true, IsStoreFound: true},
			cleanup: job.CleanupLater,
			want:    hostPlan{Disposition: hostCleaned, Unit: removeUnit, EndsClean: true},
		},
		{
			name:    "never only disables the unit",
			in:      inspection{IsInTopology: true, IsStoreFound: true},
			cleanup: job.CleanupNever,
			want:    hostPlan{Disposition: hostAbandoned, Unit: disableUnit, DeletesNothing: true},
		},
		{
			name: "an unapproved directory is left for later",
			in:   inspection{IsInTopology: true, IsStoreFound: true, HasUnapproved: true},
			want: hostPlan{Disposition: hostDeferred, Unit: removeUnit},
		},
		{
			name: "nothing runs if only an unapproved directory is left",
			in:   inspection{IsStoreFound: true, HasUnapproved: true},
			want: hostPlan{Disposition: hostDeferred},
		},
		{
			name: "an unreachable host is retried",
			in:   inspection{IsInTopology: true, Err: sshexec.ErrUnreachable, Obstacles: uninspected},
			want: hostPlan{Disposition: hostRetried},
		},
		{
			name: "a slow status port is retried",
			in:   inspection{IsInTopology: true, IsStoreFound: true, Obstacles: slowPort},
			want: hostPlan{Disposition: hostRetried, Unit: removeUnit, EndsClean: true},
		},
		{
			name: "a hung disk needs a person",
			in:   inspection{IsInTopology: true, Err: ownership.ErrDiskTimeout, Obstacles: uninspected},
			want: hostPlan{Disposition: hostRefused},
		},
		{
			name:    "a prune of all stores refuses a node with a read-only disk",
			in:      inspection{IsInTopology: true, IsStoreFound: true, Obstacles: readOnly},
			isSweep: true,
			want:    hostPlan{Disposition: hostRefused, Unit: removeUnit, EndsClean: true},
		},
		{
			name:    "later disables the unit although a proof is missing",
			in:      inspection{IsInTopology: true, IsStoreFound: true, Obstacles: unproven},
			cleanup: job.CleanupLater,
			want:    hostPlan{Disposition: hostDeferred, Unit: disableUnit, DeletesNothing: true, Reason: reason, Detail: reason},
		},
		{
			name:    "a unit on the data of another store is not stopped",
			in:      inspection{IsInTopology: true, IsStoreFound: true, Obstacles: conflict},
			cleanup: job.CleanupNever,
			want:    hostPlan{Disposition: hostAbandoned, DeletesNothing: true},
		},
		{
			name:    "a unit that runs another program is not stopped",
			in:      inspection{IsInTopology: true, IsStoreFound: true, Obstacles: otherUnit},
			cleanup: job.CleanupNever,
			want:    hostPlan{Disposition: hostAbandoned, DeletesNothing: true},
		},
		{
			name:    "a process that may hold Regions is not stopped",
			in:      inspection{IsInTopology: true, IsStoreFound: true, Obstacles: slowPort},
			cleanup: job.CleanupNever,
			want:    hostPlan{Disposition: hostAbandoned, DeletesNothing: true},
		},
		{
			name:    "a prune of all stores skips a deferred host that is still down",
			in:      inspection{Err: sshexec.ErrUnreachable, Obstacles: uninspected},
			isSweep: true,
			want:    hostPlan{Disposition: hostDeferred, DeletesNothing: true, Reason: reason, Detail: reason},
		},
		{
			name: "a named host with another store is not given up",
			in:   inspection{Obstacles: conflict},
			want: hostPlan{Disposition: hostRefused},
		},
		{
			name: "a named host without the store is not given up",
			in:   inspection{IsInTopology: true, Obstacles: absent},
			want: hostPlan{Disposition: hostRefused},
		},
		{
			name:    "a prune of all stores leaves such a host for later",
			in:      inspection{IsInTopology: true, Obstacles: absent},
			isSweep: true,
			want:    hostPlan{Disposition: hostDeferred, DeletesNothing: true, Reason: reason, Detail: reason},
		},
		{
			name:    "a prune of all stores disables the unit of a deferred host that it cannot clean",
			in:      inspection{IsStoreFound: true, Obstacles: readOnly},
			isSweep: true,
			want:    hostPlan{Disposition: hostDeferred, Unit: disableUnit, DeletesNothing: true, Reason: reason, Detail: reason},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got := decide(tt.in, tt.cleanup, tt.isSweep); got != tt.want {
				t.Errorf("decide = %+v, want %+v", got, tt.want)
			}
		})
	}
}
