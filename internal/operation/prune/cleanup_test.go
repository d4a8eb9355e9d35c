package prune

import (
	"context"
	"errors"
	"testing"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/host"
	"ebb/internal/host/hosttest"
	"ebb/internal/host/statusapi"
)

// An obstacle on the host does not hide that the process of the store still holds Regions.
func TestServingStoreKeepsItsNode(t *testing.T) {
	serving := &statusapi.StoreStatus{Regions: 70, DataDir: hosttest.TiKVData}

	runCases(t, newFixture, (*fixture).prune, []testCase{
		{
			name: "PD's record makes the data look foreign",
			setup: func(p *fixture) {
				p.status = serving
				p.Intent.Cleanup = job.CleanupLater
				p.Store.LastHeartbeat = p.Clock.Add(-48 * time.Hour)
			},
			outcome: refused,
			output:  "70 Regions",
		},
		{
			name: "the login fails",
			setup: func(p *fixture) {
				p.status = serving
				p.Intent.Cleanup = job.CleanupLater
				p.LoginErr = errors.New("no key")
			},
			outcome: refused,
			output:  "70 Regions",
		},
	})
}

func TestServingStoreKeepsItsNodeWithoutCleanup(t *testing.T) {
	p := newFixture(hosttest.NewBench(t))
	p.status = &statusapi.StoreStatus{Regions: 70, DataDir: hosttest.TiKVData}
	p.LoginErr = errors.New("no key")
	p.Intent.Cleanup = job.CleanupNever

	p.Expect(p.prune, refused, "", "holds 70 Regions")
}

// A job waits for what is only slow, and asks for help with what has failed.
func TestSlowHostNeedsNoPerson(t *testing.T) {
	for name, tt := range map[string]struct {
		prepare                  func(*fixture)
		isPostponed, needsPerson bool
	}{
		"slow disk": {prepare: func(p *fixture) {
			p.DiskHangs = true
			p.Events[diskRetryDelay] = func() { p.DiskHangs = false }
		}},
		"hung disk": {prepare: func(p *fixture) { p.DiskHangs = true }, isPostponed: true, needsPerson: true},
		"slow status port": {prepare: func(p *fixture) {
			p.Listens = true
			p.statusErr = statusapi.ErrSlow
		}, isPostponed: true},
		"closed status port": {prepare: func(p *fixture) { p.Listens = true }, isPostponed: true, needsPerson: true},
	} {
		t.Run(name, func(t *testing.T) {
			p := newFixture(hosttest.NewBench(t))
			p.Approved = true
			p.PostponeAll = true
			tt.prepare(p)
			p.prune()

			if td := p.Teardowns[0]; (td.Postponed != nil) != tt.isPostponed || (td.plan.Disposition == hostRefused) != tt.needsPerson {
				t.Errorf("postponed by %v; needs a person: %t", td.Postponed, (td.plan.Disposition == hostRefused))
			}
		})
	}
}

// The metrics of a drained store lag, so one timeout must not make its first response final.
func TestLaggingMetricsAreReadAgainAfterTimeout(t *testing.T) {
	p := newFixture(hosttest.NewBench(t))
	p.Approved = true
	p.PostponeAll = true

	requests := 0
	p.Status = func(context.Context, host.Runner, string) (*statusapi.StoreStatus, error) {
		switch requests++; requests {
		case 1:
			return &statusapi.StoreStatus{Regions: 1, DataDir: hosttest.TiKVData}, nil
		case 2:
			return nil, statusapi.ErrSlow
		}

		return &statusapi.StoreStatus{DataDir: hosttest.TiKVData}, nil
	}
	p.prune()

	if err := p.Teardowns[0].Postponed; err != nil || requests < 3 {
		t.Errorf("postponed by %v after %d requests", err, requests)
	}
}
