package pdclient

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"ebb/internal/cluster"
)

// membersAt asks one server for the members.
func (c *Client) membersAt(ctx context.Context, base string, wait time.Duration) (*cluster.Members, error) {
	a, err := c.readAt(ctx, base, get("/members", nil), wait)
	if err != nil {
		return nil, err
	}

	var wire struct {
		Header struct {
			ClusterID uint64 `json:"cluster_id"`
		} `json:"header"`
		cluster.Members
	}

	if err := a.decode(&wire); err != nil {
		return nil, err
	}

	out := &wire.Members
	out.ClusterID = wire.Header.ClusterID
	for _, m := range out.Members {
		if m.ID == out.Leader.ID { // only the list has versions
			out.Leader.Version = m.Version
		}
	}

	if out.Leader.ID == 0 {
		return nil, fmt.Errorf("read members from %s: %w", a.url, ErrNoLeader)
	}

	return out, nil
}

// Clock is the time by the clock of PD, to the second. A PD without a cluster has it, too.
func (c *Client) Clock(ctx context.Context) (time.Time, error) {
	a, err := c.read(ctx, get("/members", nil))
	if err == nil && a.date.IsZero() {
		err = fmt.Errorf("GET %s: the answer has no date", a.url)
	}

	if err != nil {
		return time.Time{}, err
	}

	return a.date, nil
}

// Members returns the members and the leader of PD, and remembers their URLs.
func (c *Client) Members(ctx context.Context) (*cluster.Members, error) {
	var m *cluster.Members
	err := c.failover(ctx, get("/members", nil), func(ctx context.Context, base string, wait time.Duration) (err error) {
		if m, err = c.membersAt(ctx, base, wait); err == nil {
			_, err = c.adopt(ctx, base, m, wait)
		}

		return err
	})
	if err != nil {
		return nil, err
	}

	return m, nil
}

// Health returns which members are healthy according to PD, which only checks that their
// HTTP ports answer.
func (c *Client) Health(ctx context.Context) ([]cluster.MemberHealth, error) {
	var out []cluster.MemberHealth
	err := c.readJSON(ctx, get("/health", nil), &out)
	if err == nil && len(out) == 0 {
		err = errEmpty("/health")
	}

	return out, err
}

// PDVersion returns the version of the PD leader, such as "v8.5.0", or "None" for a build
// without release information.
func (c *Client) PDVersion(ctx context.Context) (string, error) {
	var out struct {
		Version string `json:"version"`
	}

	err := c.readJSON(ctx, get("/version", nil), &out, "version")

	return out.Version, err
}

// Status returns the version and the start time of the leader. From 8.5.5 on, a follower
// returns its own.
func (c *Client) Status(ctx context.Context) (cluster.PDStatus, error) {
	var wire struct {
		Version string `json:"version"`
		GitHash string `json:"git_hash"`
		Start   int64  `json:"start_timestamp"`
	}

	if err := c.readJSON(ctx, get("/status", nil), &wire, "start_timestamp"); err != nil {
		return cluster.PDStatus{}, err
	}

	out := cluster.PDStatus{Version: wire.Version, GitHash: wire.GitHash}
	if wire.Start > 0 {
		out.StartTime = time.Unix(wire.Start, 0)
	}

	return out, nil
}

// Microservices reports whether PD leaves its clock to TSO servers (8.0 and later).
func (c *Client) Microservices(ctx context.Context) (bool, error) {
	_, err := c.read(ctx, request{method: http.MethodGet, api: apiV2Prefix, path: "/ms/members/tso"})
	if hasStatus(err, http.StatusNotFound) {
		return false, nil
	}

	return err == nil, err
}

// DashboardURL returns the client URL of the PD member that serves TiDB Dashboard, or ""
// if none does.
func (c *Client) DashboardURL(ctx context.Context) (string, error) {
	var wire struct {
		PDServer struct {
			DashboardAddress string `json:"dashboard-address"`
		} `json:"pd-server"`
	}

	if err := c.readJSON(ctx, get("/config", nil), &wire); err != nil {
		return "", err
	}

	if address := wire.PDServer.DashboardAddress; strings.Contains(address, "://") {
		return address, nil
	}

	return "", nil
}

const (
	// badFor is how long a server that did not answer is tried last.
	badFor = 30 * time.Second
	// writeFreshness is the longest time since the leader was looked up for a write.
	writeFreshness = 5 * time.Second
)

// locate returns the base URL for the next request: the leader if it can be reached
// directly, otherwise a server that passes requests on. It looks the leader up again if it
// was found more than maxAge ago; with maxAge 0 any known leader is used.
func (c *Client) locate(ctx context.Context, wait, maxAge time.Duration) (string, error) {
	select {
	case c.finding <- struct{}{}:
		defer func() { <-c.finding }()
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}

	c.mu.Lock()
	target, age := c.target, time.Since(c.foundAt)
	c.mu.Unlock()

	if target != "" && (maxAge == 0 || age < maxAge) {
		return target, nil
	}

	return c.discover(ctx, wait)
}

// Leader returns the URL at which the leader can be reached from here, as
// scheme://host:port. It is never the address that PD only claims to have.
func (c *Client) Leader(ctx context.Context) (string, error) {
	return c.locate(ctx, c.patience(c.attempt), 0)
}

// discover asks one server after the other for the leader: first the configured ones, last
// those that have failed recently.
func (c *Client) discover(ctx context.Context, wait time.Duration) (string, error) {
	var tries []Try
	for _, base := range c.candidates() {
		m, err := c.membersAt(ctx, base, wait)
		if err == nil {
			return c.adopt(ctx, base, m, wait)
		}

		tries = append(tries, Try{base, err})

		if answered(err) {
			continue
		}

		if ctx.Err() != nil {
			break
		}

		c.markBad(base)
	}

	return "", &UnreachableError{tries}
}

// answered reports whether the error is an answer of a server.
func answered(err error) bool {
	var status *StatusError
	var decode *DecodeError
	return errors.As(err, &status) || errors.As(err, &decode) || errors.Is(err, ErrNoLeader)
}

// candidates returns all known servers in the order in which to try them.
func (c *Client) candidates() []string {
	c.mu.Lock()
	defer c.mu.Unlock()

	var good, bad []string
	for _, base := range slices.Concat(c.given, c.learned) {
		switch {
		case slices.Contains(good, base) || slices.Contains(bad, base):
		case time.Since(c.bad[base]) < badFor:
			bad = append(bad, base)
		default:
			good = append(good, base)
		}
	}

	return append(good, bad...)
}

// adopt chooses where to send requests, after a server has returned the members.
func (c *Client) adopt(ctx context.Context, base string, m *cluster.Members, wait time.Duration) (string, error) {
	if r := cluster.ParseRelease(m.Leader.Version); r.Known() && !r.AtLeast(6, 1) {
		return "", fmt.Errorf("use pd %s: %w: %s; ebb needs 6.1 or later", base, ErrTooOld, m.Leader.Version)
	}

	if err := c.checkCluster(base, m.ClusterID); err != nil {
		return "", err
	}

	c.learn(m)
	target := c.wayToLeader(ctx, base, m, wait)

	c.mu.Lock()
	defer c.mu.Unlock()

	c.target, c.foundAt = target, time.Now()

	return target, nil
}

// wayToLeader returns a URL of the leader that works from here, or else base, which passes requests on.
func (c *Client) wayToLeader(ctx context.Context, base string, m *cluster.Members, wait time.Duration) string {
	urls := c.usable(m.Leader.ClientURLs)
	for _, given := range c.given {
		if slices.Contains(urls, given) && !c.isBad(given) {
			return given
		}
	}

	if slices.Contains(urls, base) {
		return base
	}

	// The advertised address can be unreachable from here, or belong to another PD
	// behind a NAT. So ask it first.
	for _, u := range slices.DeleteFunc(urls, c.isBad) {
		other, err := c.membersAt(ctx, u, c.patience(wait))
		if err == nil && other.ClusterID == m.ClusterID {
			return u
		}

		if err != nil && ctx.Err() == nil {
			c.markBad(u)
		}
	}

	return base
}

func (c *Client) checkCluster(base string, id uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.clusterID == 0 {
		if c.accept != nil {
			if err := c.accept(id); err != nil {
				return fmt.Errorf("use pd %s: %w: %w", base, ErrOtherCluster, err)
			}
		}

		c.clusterID = id
	}

	if id != c.clusterID {
		return fmt.Errorf("use pd %s: %w: cluster id %d, expected %d", base, ErrOtherCluster, id, c.clusterID)
	}

	return nil
}

// learn remembers the URLs that the members advertise.
func (c *Client) learn(m *cluster.Members) {
	var urls []string
	for _, member := range m.Members {
		urls = append(urls, c.usable(member.ClientURLs)...)
	}

	c.mu.Lock()
	c.learned = urls
	c.mu.Unlock()
}

// usable normalises advertised URLs. If the configured URLs are https, it drops http ones,
// so that no request is sent unencrypted.
func (c *Client) usable(urls []string) []string {
	secure := strings.HasPrefix(c.given[0], "https://")
	var out []string
	for _, u := range urls {
		if base, err := parseEndpoint(u, secure); err == nil {
			out = append(out, base)
		}
	}

	return out
}

func (c *Client) isBad(base string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.bad[base]) < badFor
}

// markBad moves a server to the end of the order, and stops sending requests to it.
func (c *Client) markBad(base string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.bad[base] = time.Now()
	if c.target == base {
		c.target = ""
	}
}

// forget makes the next request look up the leader again.
func (c *Client) forget(base string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.target == base {
		c.target = ""
	}
}
