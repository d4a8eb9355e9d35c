package reconcile

import (
	"errors"
	"log/slog"
	"reflect"
	"testing"
	"time"

	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/plan/change"
	"ebb/internal/session"
)

func TestStoredJobDoesNotWidenApproval(t *testing.T) {
	l := &ledger{approval: approval{spec: job.Spec{Stores: []job.StoreSpec{{ID: 4, Target: job.Tombstone}}}}}
	approved := l.approval.spec.Clone()

	l.narrow(&job.Job{Spec: job.Spec{Stores: []job.StoreSpec{{ID: 4, Target: job.Removed}}, Speed: job.MaxSpeed}}, nil)

	if !reflect.DeepEqual(l.approval.spec, approved) {
		t.Errorf("the approval is %+v, want %+v", l.approval.spec, approved)
	}
}

func TestRejectNewWarnings(t *testing.T) {
	listed := finding.Finding{Name: "capacity", Result: finding.Warning}
	p := &Pass{ledger: &ledger{approval: approval{warnings: []finding.Key{listed.Key()}}}}

	for name, test := range map[string]struct {
		finding finding.Finding
		blocks  bool
	}{
		"listed warning":      {finding: listed, blocks: false},
		"new warning":         {finding: finding.Finding{Name: "isolation", Result: finding.Warning}, blocks: true},
		"new speed warning":   {finding: finding.Finding{Name: "store-limit", Result: finding.Warning, SpeedOnly: true}, blocks: false},
		"new use of the risk": {finding: finding.Finding{Name: "fencing", Result: finding.Problem, Accepted: true}, blocks: true},
	} {
		if got := p.RejectNewWarnings([]finding.Finding{test.finding})[0]; got.Blocks() != test.blocks {
			t.Errorf("%s: Blocks = %v, want %v", name, got.Blocks(), test.blocks)
		}
	}
}

func TestUnconfirmedChangeIsRefusedByItsPlan(t *testing.T) {
	p := &Pass{shared: &shared{env: &session.Env{Log: slog.New(slog.DiscardHandler)}}, ledger: &ledger{approvedAt: time.Now()}}
	plan := &change.Plan{Findings: []finding.Finding{{Name: "majority", Result: finding.Problem}}}

	if _, ok := errors.AsType[*change.RefusedError](p.Apply(t.Context(), &Change{Plan: plan})); !ok {
		t.Error("Apply has not refused the change")
	}
}

func TestPreflightRefusesCancelledStore(t *testing.T) {
	p := &Pass{ledger: &ledger{stores: Stores{{ID: 4, isCancelled: true}}}, Session: new(session.Session), Stores: Stores{{ID: 4}}}

	plan := &change.Plan{Steps: []change.Step{{Kind: change.StepSetOffline, StoreID: 4}}}

	if _, err := p.recheck(t.Context(), plan); !errors.Is(err, errStoreCancelled) {
		t.Errorf("recheck = %v, want %v", err, errStoreCancelled)
	}
}
