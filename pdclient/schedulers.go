package pdclient

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"ebb/internal/cluster"
)

const evictLeader = "evict-leader-scheduler"

// EvictLeaderStores returns the stores in the evict-leader scheduler, by id.
func (c *Client) EvictLeaderStores(ctx context.Context) ([]cluster.StoreID, error) {
	var wire struct {
		Ranges map[cluster.StoreID]any `json:"store-id-ranges"`
	}

	err := c.patiently(ctx, func() error {
		return c.readJSON(ctx, get("/scheduler-config/"+evictLeader+"/list", nil), &wire, "store-id-ranges")
	})
	if hasStatus(err, http.StatusNotFound) {
		return nil, nil
	}

	if err != nil {
		return nil, err
	}

	return slices.Sorted(maps.Keys(wire.Ranges)), nil
}

// AddEvictLeader makes PD move all leaders off a store. It is no error if the store is in
// the scheduler already.
func (c *Client) AddEvictLeader(ctx context.Context, id cluster.StoreID) error {
	err := c.write(ctx, post("/schedulers", nil, map[string]any{"name": evictLeader, "store_id": id}))
	return c.settleEvict(ctx, id, true, err)
}

// RemoveEvictLeader removes a store from the evict-leader scheduler. It is no error if the
// store is not in it (404).
func (c *Client) RemoveEvictLeader(ctx context.Context, id cluster.StoreID) error {
	err := c.patiently(ctx, func() error {
		return c.write(ctx, request{
			method: http.MethodDelete,
			path:   "/schedulers/" + evictLeader + "-" + id.String(),
		})
	})
	if hasStatus(err, http.StatusNotFound) {
		return nil
	}

	return c.settleEvict(ctx, id, false, err)
}

func (c *Client) settleEvict(ctx context.Context, id cluster.StoreID, want bool, err error) error {
	return c.settle(ctx, err, func(ctx context.Context) (bool, string, error) {
		stores, err := c.EvictLeaderStores(ctx)
		return slices.Contains(stores, id) == want, fmt.Sprintf("evict-leader is on stores %v", stores), err
	})
}

// patiently repeats a call while PD refuses it with 406, which it does for a few seconds
// after an election. PD has done nothing then, so writes can be repeated too.
func (c *Client) patiently(ctx context.Context, call func() error) error {
	const attempts = 5
	for n := 0; ; n++ {
		err := call()
		if !hasStatus(err, http.StatusNotAcceptable) || n+1 == attempts {
			return err
		}

		if c.sleep(ctx, 500*time.Millisecond<<n) != nil {
			return err
		}
	}
}

// checkers are the checkers that can be paused. joint-state finishes configuration
// changes.
var checkers = []string{"joint-state", "learner", "merge", "replica", "rule", "split"}

// PausedCheckers returns the checkers that are paused, sorted.
func (c *Client) PausedCheckers(ctx context.Context) ([]string, error) {
	states := make([]struct {
		Paused bool `json:"paused"`
	}, len(checkers))

	errs := make([]error, len(checkers))

	var wg sync.WaitGroup
	for i, name := range checkers {
		wg.Go(func() { errs[i] = c.readJSON(ctx, get("/checker/"+name, nil), &states[i], "paused") })
	}

	wg.Wait()

	var paused []string
	for i, name := range checkers {
		if errs[i] != nil {
			return nil, fmt.Errorf("read checker %q: %w", name, errs[i])
		}

		if states[i].Paused {
			paused = append(paused, name)
		}
	}

	return paused, nil
}

// failedStores are in the first message of an unsafe recovery.
var failedStores = regexp.MustCompile(`(?i)failed stores ([0-9, ]+)`)

// UnsafeRecovery returns the last message of a running online unsafe recovery, or "". PD
// schedules nothing else while it runs. removed are the stores that this one or the last one
// has removed, as long as PD's leader knows it; nil if it has failed, for Regions may still need
// them.
func (c *Client) UnsafeRecovery(ctx context.Context) (running string, removed []cluster.StoreID, err error) {
	var stages []struct {
		Info    string   `json:"info"`
		Details []string `json:"details"`
	}

	const path = "/admin/unsafe/remove-failed-stores/show"
	if err := c.readJSON(ctx, get(path, nil), &stages); err != nil {
		return "", nil, err
	}

	if len(stages) == 0 { // without a recovery, there is a stage that says so
		return "", nil, errEmpty(path)
	}

	if ids := failedStores.FindStringSubmatch(stages[0].Info + " " + strings.Join(stages[0].Details, " ")); ids != nil {
		for text := range strings.SplitSeq(ids[1], ",") {
			if id, err := strconv.ParseUint(strings.TrimSpace(text), 10, 64); err == nil {
				removed = append(removed, cluster.StoreID(id))
			}
		}
	}

	last := stages[len(stages)-1].Info
	if recoveryOver(last) {
		if strings.HasPrefix(strings.ToLower(last), recoveryFailed) {
			removed = nil
		}

		return "", removed, nil
	}

	return last, removed, nil
}

const recoveryFailed = "unsafe recovery failed"

// recoveryOver reports whether a message means that no recovery is running: "No on-going
// recovery.", "Unsafe recovery Finished" or "Unsafe recovery Failed: ..."
// (pkg/unsaferecovery). Any other message counts as a running recovery.
func recoveryOver(info string) bool {
	info = strings.ToLower(info)
	for _, end := range []string{"no on-going", "unsafe recovery finished", recoveryFailed} {
		if strings.HasPrefix(info, end) {
			return true
		}
	}

	return false
}
