package pd

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"ebb/playground/wait"
)

// requestTimeout limits one HTTP request. It allows for a busy machine.
const requestTimeout = 30 * time.Second

// Leader returns the name of the PD leader.
func (c *Cluster) Leader(ctx context.Context) (string, error) {
	return c.leaderAt(ctx, c.Endpoints())
}

func (c *Cluster) leaderAt(ctx context.Context, urls []string) (string, error) {
	var leader struct{ Name string }
	err := c.call(ctx, urls, "/leader", nil, &leader)

	return leader.Name, err
}

// Version returns the version that PD reports, such as "v8.1.0".
func (c *Cluster) Version(ctx context.Context) (string, error) {
	var resp struct{ Version string }
	err := c.call(ctx, c.Endpoints(), "/version", nil, &resp)

	return resp.Version, err
}

// Post sends change as JSON to a path below /pd/api/v1. PD may receive the request more than once.
func (c *Cluster) Post(ctx context.Context, path string, change any) error {
	body, err := json.Marshal(change)
	if err != nil {
		return err
	}

	return c.call(ctx, c.Endpoints(), path, body, new(any))
}

// TransferLeader moves the leadership to the named member, or, with an empty
// name, to any other, and returns when the new leader serves.
func (c *Cluster) TransferLeader(ctx context.Context, to string) error {
	ctx, cancel := wait.WithTimeout(ctx, startTimeout)
	defer cancel()

	before, err := c.Leader(ctx)
	if err != nil || before == to {
		return err
	}

	path := "/leader/resign"
	if to != "" {
		path = "/leader/transfer/" + url.PathEscape(to)
	}

	if err := c.Post(ctx, path, nil); err != nil {
		return err
	}

	return c.awaitLeader(ctx, c.Endpoints(), func(name string) bool { return name == to || to == "" && name != before })
}

// awaitLeader waits until the members at urls report a leader that satisfies wanted and serves requests.
func (c *Cluster) awaitLeader(ctx context.Context, urls []string, wanted func(name string) bool) error {
	return wait.Poll(ctx, "PD leader", 50*time.Millisecond, startTimeout, func(ctx context.Context) error {
		name, err := c.leaderAt(ctx, urls)
		if err != nil {
			return err
		}

		if !wanted(name) {
			return fmt.Errorf("the leader is %q", name)
		}

		// Members can report the leader's name before it has loaded its configuration from etcd and
		// serves requests.
		return c.call(ctx, urls, "/config/replicate", nil, new(any))
	})
}

// call tries each member in turn until a request succeeds. It sends a GET if body is nil, and a POST
// otherwise.
func (c *Cluster) call(ctx context.Context, urls []string, path string, body []byte, out any) (err error) {
	for _, base := range urls {
		if err = c.callOne(ctx, base+"/pd/api/v1"+path, body, out); err == nil {
			return nil
		}
	}

	return fmt.Errorf("query PD: %w", err)
}

func (c *Cluster) callOne(ctx context.Context, address string, body []byte, out any) error {
	method := http.MethodPost
	if body == nil {
		method = http.MethodGet
	}

	request, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return err
	}

	response, err := c.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", address, response.Status, bytes.TrimSpace(text))
	}

	return json.Unmarshal(text, out)
}

// schedulersTimeout exceeds the five minutes after which PD starts its schedulers even if Regions are missing
// (collectTimeout in PD 7.5, pkg/schedule/coordinator.go).
const schedulersTimeout = 6 * time.Minute

// AwaitSchedulers waits until PD runs the schedulers that its configuration enables; the defaults depend on
// the version. PD starts them after it has received most Regions. It then writes back all its settings without
// a lock, which reverts any concurrent change.
func (c *Cluster) AwaitSchedulers(ctx context.Context) error {
	return wait.Poll(ctx, "PD's schedulers", 100*time.Millisecond, schedulersTimeout, c.checkSchedulers)
}

// checkSchedulers returns an error unless all enabled schedulers are running. It compares their numbers, because
// the configuration uses other names, such as hot-region for balance-hot-region-scheduler.
func (c *Cluster) checkSchedulers(ctx context.Context) error {
	var config struct {
		Schedulers []struct{ Disable bool } `json:"schedulers-v2"`
	}
	if err := c.call(ctx, c.Endpoints(), "/config/schedule", nil, &config); err != nil {
		return err
	}

	enabled := 0

	for _, scheduler := range config.Schedulers {
		if !scheduler.Disable {
			enabled++
		}
	}

	var running []string
	if err := c.call(ctx, c.Endpoints(), "/schedulers", nil, &running); err != nil {
		return err
	}

	if len(running) < enabled {
		return fmt.Errorf("%d of %d are running: %v", len(running), enabled, running)
	}

	return nil
}
