package pdclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Leader returns the URL at which the leader can be reached from here, as
// scheme://host:port. It is never the address that PD only claims to have.
func (c *Client) Leader(ctx context.Context) (string, error) { return c.selectServer(ctx, 0, false) }

// selectServer returns the server for the next request: the leader if it is directly reachable, otherwise a
// server that forwards requests. For a write, it ensures that the leader was discovered at most 5 s ago
// and has the stores that the client last read.
func (c *Client) selectServer(ctx context.Context, round int, write bool) (base string, err error) {
	if c.discoveryLock.Acquire(ctx, 1) != nil {
		return "", fmt.Errorf("find the PD leader: %w", context.Cause(ctx))
	}
	defer c.discoveryLock.Release(1)

	c.mu.Lock()
	base, age := c.target, time.Since(c.foundAt)
	c.mu.Unlock()

	if base == "" || write && age > 5*time.Second {
		base, err = c.discoverLeader(ctx, c.attemptTimeout(round))
		if err != nil {
			return "", err
		}
	}

	if write {
		err = c.checkStores(ctx, base)
	}

	return base, err
}

// discoverLeader queries the known servers in turn for the leader.
func (c *Client) discoverLeader(ctx context.Context, wait time.Duration) (string, error) {
	failed := new(UnreachableError)

	for _, base := range c.candidates() {
		a, err := c.send(ctx, base, apiRequest{path: "/members"}, wait)
		if err == nil {
			_, err = c.updateMembers(ctx, a)
		}

		if err == nil {
			return a.base, nil
		}

		if errors.Is(err, ErrOtherCluster) || errors.Is(err, errTooOld) {
			c.markFailed(base, err) // or it would stay in front of a server that has failed once
			return "", err
		}

		failed.Tries = append(failed.Tries, ServerError{base, err})
		if ctx.Err() != nil {
			break
		}

		c.markFailed(base, err)
	}

	if c.refreshEndpoints(ctx) {
		return c.discoverLeader(ctx, wait)
	}

	return "", failed
}

// refreshEndpoints adds a new server of the pinned cluster from Config.RefreshEndpoints, and reports
// whether it has found one.
func (c *Client) refreshEndpoints(ctx context.Context) bool {
	id := c.ClusterID()
	if c.config.RefreshEndpoints == nil || id == 0 || ctx.Err() != nil {
		return false
	}

	for _, base := range c.usableURLs(c.config.RefreshEndpoints()) {
		if !slices.Contains(c.candidates(), base) && c.isInCluster(ctx, base, id) {
			c.addMemberURLs(base)
			return true
		}
	}

	return false
}

// candidates returns the endpoints and then the advertised URLs, with those that failed to respond last.
func (c *Client) candidates() []string {
	c.mu.Lock()
	defer c.mu.Unlock()

	servers := lists.AppendNew(slices.Clone(c.endpoints), c.members...)

	return slices.SortedStableFunc(slices.Values(servers), func(a, b string) int {
		return c.failedAt[a].Compare(c.failedAt[b])
	})
}

// addMembers adds the URLs that the members of the pinned cluster advertise.
func (c *Client) addMembers(m *cluster.Members) {
	for _, member := range m.Members {
		c.addMemberURLs(c.usableURLs(member.ClientURLs)...)
	}
}

func (c *Client) addMemberURLs(urls ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.members = lists.AppendNew(c.members, urls...)
}

// Members returns the members and the leader of PD.
func (c *Client) Members(ctx context.Context) (*cluster.Members, error) {
	a, err := c.do(ctx, apiRequest{path: "/members"})
	if err != nil {
		return nil, err
	}

	m, err := c.updateMembers(ctx, a)
	if errors.Is(err, ErrNoLeader) { // the search for the leader waits for the election
		c.markFailed(a.base, err)
		return c.Members(ctx)
	}

	return m, err
}

type wireMembers struct {
	Header struct{ ClusterID uint64 }
	cluster.Members
}

// updateMembers decodes a member list and verifies its cluster ID. If the leader is reachable, it becomes a.base.
// Further requests go to a.base.
func (c *Client) updateMembers(ctx context.Context, a *response) (*cluster.Members, error) {
	wire, err := decode[wireMembers](a)
	if err != nil {
		return nil, err
	}

	m := &wire.Members
	m.ClusterID = wire.Header.ClusterID
	sanitizeMembers(m)

	for _, member := range m.Members {
		if member.ID == m.Leader.ID { // only the list has versions
			m.Leader.Version = member.Version
		}
	}

	if m.Leader.ID == 0 {
		return nil, fmt.Errorf("%s: %w", a.name, ErrNoLeader)
	}

	if r := cluster.ParseRelease(m.Leader.Version); r.Known() && !r.AtLeast(6, 1) {
		return nil, fmt.Errorf("use PD %s: %w: %s; ebb needs 6.1 or later", a.base, errTooOld, m.Leader.Version)
	}

	if err := c.checkCluster(a.base, m.ClusterID); err != nil {
		return nil, err
	}

	c.addMembers(m)

	if urls := c.usableURLs(m.Leader.ClientURLs); !slices.Contains(urls, a.base) {
		if i := slices.IndexFunc(urls, func(u string) bool { return c.isInCluster(ctx, u, m.ClusterID) }); i >= 0 {
			a.base = urls[i]
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.target, c.foundAt = a.base, time.Now()

	return m, nil
}

// isInCluster reports whether an advertised address responds with the given cluster ID. The address may be
// unreachable from here, or lead to another PD behind a NAT. An address that failed in the last 30 s is
// skipped.
func (c *Client) isInCluster(ctx context.Context, base string, clusterID uint64) bool {
	c.mu.Lock()
	failedAt := c.failedAt[base]
	c.mu.Unlock()

	if time.Since(failedAt) < 30*time.Second {
		return false
	}

	a, err := c.send(ctx, base, apiRequest{path: "/members"}, c.attemptTimeout(0))
	if err != nil {
		c.markFailed(base, err)
		return false
	}

	wire, err := decode[wireMembers](a)
	if err != nil {
		return false
	}

	return wire.Header.ClusterID == clusterID
}
