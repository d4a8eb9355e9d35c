package store

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"ebb/playground/wait"
)

// rpcTimeout limits one call to a PD member, which can take seconds on a busy machine.
const rpcTimeout = 15 * time.Second

// retryTimeout limits all attempts of one call. It allows for several elections.
const retryTimeout = 2 * time.Minute

// retryDelay is the wait between attempts to find PD's leader.
const retryDelay = 100 * time.Millisecond

// refusalError is an error returned by PD, as opposed to a transport error.
type refusalError struct{ cause *pdpb.Error }

func (e *refusalError) Error() string { return e.cause.GetMessage() }

// headerError returns the error in a response header, or nil.
func headerError(h *pdpb.ResponseHeader) error {
	if h.GetError().GetType() == pdpb.ErrorType_OK {
		return nil
	}

	return &refusalError{h.GetError()}
}

// isRetryable reports whether a call should be retried: after a transport error, when a new PD leader has not
// loaded the cluster yet, or when the member lost its leadership during the call. The last case has no
// error type and is recognized by its message.
func isRetryable(err error) bool {
	refused, ok := errors.AsType[*refusalError](err)
	if !ok {
		return err != nil
	}

	return refused.cause.GetType() == pdpb.ErrorType_NOT_BOOTSTRAPPED || strings.Contains(err.Error(), "ErrEtcdTxnConflict")
}

// pdClient sends requests to the current PD leader. All stores share it.
type pdClient struct {
	conns map[string]*grpc.ClientConn // by client URL

	mu     sync.Mutex
	leader leaderConn
}

// leaderConn is a connection to the PD leader.
type leaderConn struct {
	pdpb.PDClient // nil until a leader is found
	url           string
	header        *pdpb.RequestHeader
	leaderChanged chan struct{} // closed when the leader changes
	foundAt       time.Time     // when it replaced another leader; zero for the first one
}

// newPDClient returns a client for the members at urls. gRPC connects lazily and reconnects automatically.
func newPDClient(urls []string, tlsConfig *tls.Config) (*pdClient, error) {
	security := insecure.NewCredentials()
	if tlsConfig != nil {
		security = credentials.NewTLS(tlsConfig)
	}

	c := &pdClient{conns: map[string]*grpc.ClientConn{}, leader: leaderConn{leaderChanged: make(chan struct{})}}

	for _, url := range urls {
		_, address, _ := strings.Cut(url, "://")

		conn, err := grpc.Dial(address, grpc.WithTransportCredentials(security))
		if err != nil {
			return nil, fmt.Errorf("dial PD %s: %w", url, err)
		}

		c.conns[url] = conn
	}

	return c, nil
}

func (c *pdClient) close() {
	for _, conn := range c.conns {
		_ = conn.Close() // no calls are in flight
	}
}

// refreshLeader queries the members until one reports a leader.
func (c *pdClient) refreshLeader(ctx context.Context) {
	for _, conn := range c.conns {
		ask, cancel := context.WithTimeout(ctx, rpcTimeout/3)
		members, err := pdpb.NewPDClient(conn).GetMembers(ask, &pdpb.GetMembersRequest{})
		cancel()

		if err == nil && c.updateLeader(members) {
			return
		}
	}
}

// updateLeader switches to the leader in members and reports whether it is usable. The first response fixes the
// cluster ID, and a PD with another ID is ignored; a real TiKV would exit and restart.
func (c *pdClient) updateLeader(members *pdpb.GetMembersResponse) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	id := members.GetHeader().GetClusterId()
	url := strings.Join(members.GetLeader().GetClientUrls(), "")

	if c.conns[url] == nil || cmp.Or(c.leader.header.GetClusterId(), id) != id {
		return false
	}

	if url != c.leader.url {
		var foundAt time.Time
		if c.leader.url != "" {
			foundAt = time.Now()
		}

		close(c.leader.leaderChanged)
		c.leader = leaderConn{
			PDClient:      pdpb.NewPDClient(c.conns[url]),
			url:           url,
			header:        &pdpb.RequestHeader{ClusterId: id},
			leaderChanged: make(chan struct{}),
			foundAt:       foundAt,
		}
	}

	return true
}

func (c *pdClient) currentLeader() (leaderConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.leader.PDClient == nil {
		return leaderConn{}, errors.New("find PD leader: no member reports a leader")
	}

	return c.leader, nil
}

// clusterID returns the ID of the cluster, or 0 before the first response from PD.
func (c *pdClient) clusterID() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()

	return c.leader.header.GetClusterId()
}

// pdResponse is implemented by all PD responses.
type pdResponse interface{ GetHeader() *pdpb.ResponseHeader }

// callOnce makes one call to the leader. After a retryable error it refreshes the leader for the next call.
func callOnce[A pdResponse](ctx context.Context, c *pdClient, call func(context.Context, leaderConn) (A, error)) (a A, err error) {
	limited, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()

	t, err := c.currentLeader()
	if err == nil {
		a, err = call(limited, t)
	}

	if err == nil {
		err = headerError(a.GetHeader())
	}
	if isRetryable(err) {
		c.refreshLeader(ctx)
	}

	return a, err
}

// callWithRetry is like callUntilCanceled, but fails after retryTimeout.
func callWithRetry[A pdResponse](ctx context.Context, c *pdClient, call func(context.Context, leaderConn) (A, error)) (A, error) {
	ctx, cancel := wait.WithTimeout(ctx, retryTimeout)
	defer cancel()

	a, err := callUntilCanceled(ctx, c, call)
	if isRetryable(err) {
		return a, fmt.Errorf("wait for a response from PD: %w: %w", context.Cause(ctx), err)
	}

	return a, err
}

// callUntilCanceled repeats a call until it succeeds, fails permanently or ctx is canceled. PD may receive it twice:
// that can waste IDs, and all other calls are idempotent.
func callUntilCanceled[A pdResponse](ctx context.Context, c *pdClient, call func(context.Context, leaderConn) (A, error)) (A, error) {
	for {
		a, err := callOnce(ctx, c, call)
		if !isRetryable(err) || sleep(ctx, retryDelay) != nil {
			return a, err
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
