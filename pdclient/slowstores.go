package pdclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ebb/pdclient/cluster"
)

// slowSchedulerPrefix begins the names of evict-slow-store-scheduler and evict-slow-trend-scheduler.
const slowSchedulerPrefix = "evict-slow-"

// SlowEviction returns the state of the schedulers that evict the leaders of slow stores. It reads their lists
// from etcd, because PD's API omits them (except for evict-slow-store-scheduler in 8.5.7). If the gateway is
// disabled, it reports whether such a scheduler exists and can run.
func (c *Client) SlowEviction(ctx context.Context) (eviction cluster.SlowEviction, _ error) {
	if c.ClusterID() == 0 { // the first response pins the ID, which is part of the keys
		if _, _, err := c.Stores(ctx); err != nil {
			return eviction, err
		}
	}

	var invalid error

	prefix := fmt.Sprintf("/pd/%d/scheduler_config/%s", c.ClusterID(), slowSchedulerPrefix)

	err := c.Keys().List(ctx, prefix, func(key string, value []byte) {
		var config struct {
			ByScore []cluster.StoreID `json:"evict-stores"`
			ByTrend []cluster.StoreID `json:"evict-by-trend-stores"`
		}

		if err := json.Unmarshal(value, &config); err != nil {
			invalid = fmt.Errorf("decode key %q: %w", key, err)
		}

		eviction.Stores = slices.Concat(eviction.Stores, config.ByScore, config.ByTrend)
	})
	if IsGatewayOff(err) {
		return c.readSlowSchedulerStatus(ctx)
	}

	return eviction, errors.Join(err, invalid)
}

// readSlowSchedulerStatus follows AllowSchedule in pkg/schedule/schedulers/scheduler_controller.go (8.5.7).
func (c *Client) readSlowSchedulerStatus(ctx context.Context) (none cluster.SlowEviction, _ error) {
	isSlow := func(name string) bool { return strings.HasPrefix(name, slowSchedulerPrefix) }

	all, err := get[[]string](ctx, c, "/schedulers")
	if err != nil || !slices.ContainsFunc(all, isSlow) {
		return none, err
	}

	paused, err := get[[]string](ctx, c, "/schedulers?status=paused")
	if err != nil {
		return none, err
	}

	config, err := get[map[string]any](ctx, c, "/config/schedule")
	isHalted := config["halt-scheduling"] == "true" || config["leader-schedule-limit"] == 0.0

	return cluster.SlowEviction{Unknown: true, Stopped: isHalted || slices.ContainsFunc(paused, isSlow)}, err
}
