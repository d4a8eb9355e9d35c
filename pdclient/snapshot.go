package pdclient

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ebb/internal/cluster"
)

// Snapshot reads the state of the cluster in parallel requests. It fails only if the stores
// cannot be read. Other parts that could not be read are in Unread.
func (c *Client) Snapshot(ctx context.Context) (*cluster.Snapshot, error) {
	// Look up the leader once, not in each request below.
	if err := c.failover(ctx, get("/members", nil), func(context.Context, string, time.Duration) error {
		return nil
	}); err != nil {
		return nil, fmt.Errorf("read stores: %w", err)
	}

	s := &cluster.Snapshot{Unread: make(cluster.Unread)}
	var storesErr error
	var mu sync.Mutex
	var wg sync.WaitGroup
	wg.Go(func() { s.Stores, s.ReadAt, storesErr = c.Stores(ctx) })

	for name, read := range c.snapshotParts(ctx, s) {
		wg.Go(func() {
			if err := read(); err != nil {
				mu.Lock()
				defer mu.Unlock()
				s.Unread[name] = err
			}
		})
	}

	wg.Wait()

	if storesErr != nil {
		return nil, fmt.Errorf("read stores: %w", storesErr)
	}

	return s, nil
}

// snapshotParts returns a function for each field, which fills only that field.
func (c *Client) snapshotParts(ctx context.Context, s *cluster.Snapshot) map[cluster.Field]func() error {
	return map[cluster.Field]func() error{
		cluster.FieldMembers:        func() (err error) { s.Members, err = c.Members(ctx); return err },
		cluster.FieldHealth:         func() (err error) { s.Health, err = c.Health(ctx); return err },
		cluster.FieldPDVersion:      func() (err error) { s.PDVersion, err = c.PDVersion(ctx); return err },
		cluster.FieldDashboardURL:   func() (err error) { s.DashboardURL, err = c.DashboardURL(ctx); return err },
		cluster.FieldLimits:         func() (err error) { s.Limits, err = c.StoreLimits(ctx); return err },
		cluster.FieldSchedule:       func() (err error) { s.Schedule, err = c.ScheduleConfig(ctx); return err },
		cluster.FieldReplication:    func() (err error) { s.Replication, err = c.ReplicationConfig(ctx); return err },
		cluster.FieldEvictLeader:    func() (err error) { s.EvictLeader, err = c.EvictLeaderStores(ctx); return err },
		cluster.FieldPausedCheckers: func() (err error) { s.PausedCheckers, err = c.PausedCheckers(ctx); return err },
		cluster.FieldUnsafeRecovery: func() (err error) {
			s.UnsafeRecovery, s.Recovered, err = c.UnsafeRecovery(ctx)
			return err
		},
		cluster.FieldRules: func() (err error) { s.Rules, err = c.Rules(ctx); return ifEnabled(err) },
		cluster.FieldRuleGroups: func() (err error) {
			s.RuleGroups, err = c.RuleGroups(ctx)
			return ifEnabled(err)
		},
	}
}

// ifEnabled drops the error for placement rules that are off.
func ifEnabled(err error) error {
	if errors.Is(err, ErrPlacementRulesDisabled) {
		return nil
	}

	return err
}
