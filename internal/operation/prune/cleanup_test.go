package prune

import (
	"errors"
	"testing"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/host/hosttest"
	"ebb/internal/host/statusapi"
)

// An obstacle on the host does not hide that the process of the store still holds Regions.
func TestServingStoreKeepsItsNode(t *testing.T) {
	serving := &statusapi.StoreStatus{Regions: 70, DataDir: hosttest.TiKVData}

	runCases(t, newFixture, (*fixture).prune, []testCase{
		{"PD's record makes the data look foreign", func(p *fixture) {
			p.status = serving
			p.Cleanup = job.CleanupLater
			p.Store.LastHeartbeat = p.Clock.Add(-48 * time.Hour)
		}, refused, "", "70 Regions"},
		{"the login fails", func(p *fixture) {
			p.status = serving
			p.Cleanup = job.CleanupLater
			p.LoginErr = errors.New("no key")
		}, refused, "", "70 Regions"},
	})
}

func TestServingStoreKeepsItsNodeWithoutCleanup(t *testing.T) {
	p := newFixture(hosttest.NewBench(t))
	p.status = &statusapi.StoreStatus{Regions: 70, DataDir: hosttest.TiKVData}
	p.LoginErr = errors.New("no key")
	p.Cleanup = job.CleanupNever

	p.Expect(p.prune, refused, "", "holds 70 Regions")
}
