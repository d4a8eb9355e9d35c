package reconcile

import (
	"errors"
	"log/slog"
	"reflect"
	"testing"

	"ebb/internal/change"
	"ebb/internal/finding"
	"ebb/internal/job"
	"ebb/internal/session"
)

func TestEntryCoversStep(t *testing.T) {
	const host, dir = "10.0.1.4:22", "/data/tikv"

	deleting := &job.StoreSpec{ID: 4, Target: job.Removed, Host: host, Deletions: []string{dir}}
	keeping := &job.StoreSpec{ID: 4, Target: job.Removed, Host: host, Deletions: []string{dir}, KeepData: true}
	draining := &job.StoreSpec{ID: 4, Target: job.Tombstone}

	for _, test := range []struct {
		name  string
		entry *job.StoreSpec
		kind  change.Kind
		path  string
		want  bool
	}{
		{"no entry", nil, change.StepDeleteStore, "", false},
		{"listed directory", deleting, change.StepDelete, dir, true},
		{"other directory", deleting, change.StepDelete, "/data/pd", false},
		{"data is kept", keeping, change.StepDelete, dir, false},
		{"data is kept on a mount point", keeping, change.StepEmpty, dir, false},
		{"rename of a listed directory", keeping, change.StepRename, dir, true},
		{"rename of another directory", keeping, change.StepRename, "/data/pd", false},
		{"approved edit of Prometheus", &job.StoreSpec{ID: 4, RemoveTargets: true}, change.StepRemoveTargets, "", true},
		{"unapproved edit of Prometheus", deleting, change.StepRemoveTargets, "", false},
		{"stop with teardown", deleting, change.StepStopUnit, "", true},
		{"stop without teardown", draining, change.StepStopUnit, "", false},
		{"forced removal without teardown", draining, change.StepForceDelete, "", false},
	} {
		if got := covers(test.entry, &change.Step{Kind: test.kind, Host: host, Path: test.path}); got != test.want {
			t.Errorf("%s: covers = %v, want %v", test.name, got, test.want)
		}
	}
}

func TestStoredJobDoesNotWidenApproval(t *testing.T) {
	r := &Reconciler{approval: approval{spec: job.Spec{Stores: []job.StoreSpec{{ID: 4, Target: job.Tombstone}}}}}
	approved := r.approval.spec.Clone()

	r.narrow(&job.Job{Spec: job.Spec{Stores: []job.StoreSpec{{ID: 4, Target: job.Removed}}, Speed: job.MaxSpeed}})

	if !reflect.DeepEqual(r.approval.spec, approved) {
		t.Errorf("the approval is %+v, want %+v", r.approval.spec, approved)
	}
}

func TestRejectNewWarnings(t *testing.T) {
	listed := finding.Finding{Name: "capacity", Result: finding.Warning}
	p := &Pass{r: &Reconciler{approval: approval{spec: job.Spec{AcceptedWarnings: []finding.Key{listed.Key()}}}}}

	for name, test := range map[string]struct {
		finding finding.Finding
		blocks  bool
	}{
		"listed warning":      {listed, false},
		"new warning":         {finding.Finding{Name: "isolation", Result: finding.Warning}, true},
		"new speed warning":   {finding.Finding{Name: "store-limit", Result: finding.Warning, SpeedOnly: true}, false},
		"new use of the risk": {finding.Finding{Name: "fencing", Result: finding.Problem, Accepted: true}, true},
	} {
		if got := p.RejectNewWarnings([]finding.Finding{test.finding})[0]; got.Blocks() != test.blocks {
			t.Errorf("%s: Blocks = %v, want %v", name, got.Blocks(), test.blocks)
		}
	}
}

func TestUnconfirmedChangeIsRefusedByItsPlan(t *testing.T) {
	p := &Pass{r: &Reconciler{log: slog.New(slog.DiscardHandler)}}
	plan := &change.Plan{Findings: []finding.Finding{{Name: "majority", Result: finding.Problem}}}

	if _, ok := errors.AsType[*change.RefusedError](p.Apply(t.Context(), &Change{Plan: plan})); !ok {
		t.Error("Apply has not refused the change")
	}
}

func TestPreflightRefusesCancelledStore(t *testing.T) {
	p := &Pass{r: &Reconciler{stores: Stores{{ID: 4, cancelled: true}}}, Session: new(session.Session), Stores: Stores{{ID: 4}}}

	if err := p.preflight(t.Context(), &Change{Plan: new(change.Plan)}); !errors.Is(err, errStoreCancelled) {
		t.Errorf("preflight = %v, want %v", err, errStoreCancelled)
	}
}
