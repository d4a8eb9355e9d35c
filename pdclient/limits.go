package pdclient

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
	"time"

	"ebb/internal/cluster"
)

// StoreLimits returns the limits of all stores that are not Tombstone, without temporary
// ones (SetStoreLimitTTL). With store-limit-version v2 (7.1 and later), PD returns status
// 400.
func (c *Client) StoreLimits(ctx context.Context) (limits cluster.StoreLimits, err error) {
	err = c.readJSON(ctx, get("/stores/limit", nil), &limits)
	return limits, err
}

// SetStoreLimit sets a limit of a store, in peers a minute. cluster.LimitUnlimited removes
// it. Errors: ErrNotFound for an unknown store.
func (c *Client) SetStoreLimit(ctx context.Context, id cluster.StoreID, t cluster.LimitType, rate float64) error {
	err := c.writeLimit(ctx, id, t, rate, nil)
	return c.settle(ctx, err, func(ctx context.Context) (bool, string, error) {
		limits, err := c.StoreLimits(ctx)
		now := limits[id].Rate(t)
		return now == rate, fmt.Sprintf("%s of store %d is %v", t, id, now), err
	})
}

// SetStoreLimitTTL sets a limit that PD drops after ttl (at least a second). It overrides
// the permanent limit, is not in StoreLimits, and survives a change of the leader. Versions
// after 8.5 and the betas of 9.0 return status 400.
func (c *Client) SetStoreLimitTTL(
	ctx context.Context, id cluster.StoreID, t cluster.LimitType, rate float64, ttl time.Duration,
) error {
	return c.writeLimit(ctx, id, t, rate, url.Values{"ttlSecond": {strconv.Itoa(int(max(ttl, time.Second).Seconds()))}})
}

func (c *Client) writeLimit(
	ctx context.Context, id cluster.StoreID, t cluster.LimitType, rate float64, query url.Values,
) error {
	return c.write(ctx, post("/store/"+id.String()+"/limit", query, map[string]any{"type": t, "rate": rate}))
}
