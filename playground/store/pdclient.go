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
)

// rpcTimeout bounds one call to one PD member. On a busy machine it can need seconds.
const rpcTimeout = 15 * time.Second

// retryPause is the wait between attempts to find PD's leader.
const retryPause = 100 * time.Millisecond

// refusalError is an error returned by PD, as opposed to a transport error.
type refusalError struct{ why *pdpb.Error }

func (e *refusalError) Error() string { return e.why.GetMessage() }

// refusal returns the error in a response header, or nil.
func refusal(h *pdpb.ResponseHeader) error {
	if h.GetError().GetType() == pdpb.ErrorType_OK {
		return nil
	}

	return &refusalError{h.GetError()}
}

// passes reports whether a call should be retried: after a transport error, when a new PD leader has not
// loaded the cluster yet, or when the member lost its leadership during the call. The last case has no
// error type and is recognized by its message.
func passes(err error) bool {
	refused, ok := errors.AsType[*refusalError](err)
	if !ok {
		return err != nil
	}

	return refused.why.GetType() == pdpb.ErrorType_NOT_BOOTSTRAPPED || strings.Contains(err.Error(), "ErrEtcdTxnConflict")
}

// pdClient sends requests to the current PD leader. All stores share it.
type pdClient struct {
	conns map[string]*grpc.ClientConn // by client URL

	mu     sync.Mutex
	leader target
}

// target is a connection to the PD leader.
type target struct {
	pdpb.PDClient // nil until a leader is found
	url           string
	header        *pdpb.RequestHeader
	moved         chan struct{} // closed when the leader changes
}

// newPDClient returns a client for the members at urls. gRPC connects lazily and reconnects automatically.
func newPDClient(urls []string, tlsConfig *tls.Config) (*pdClient, error) {
	security := insecure.NewCredentials()
	if tlsConfig != nil {
		security = credentials.NewTLS(tlsConfig)
	}

	c := &pdClient{conns: map[string]*grpc.ClientConn{}, leader: target{moved: make(chan struct{})}}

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

// refresh queries the members until one reports a leader.
func (c *pdClient) refresh(ctx context.Context) {
	for _, conn := range c.conns {
		ask, cancel := context.WithTimeout(ctx, rpcTimeout/3)
		members, err := pdpb.NewPDClient(conn).GetMembers(ask, &pdpb.GetMembersRequest{})
		cancel()

		if err == nil && c.follow(members) {
			return
		}
	}
}

// follow switches to the leader in members and reports whether it is usable. The first response fixes the
// cluster ID, and a PD with another ID is ignored; a real TiKV would exit and restart.
func (c *pdClient) follow(members *pdpb.GetMembersResponse) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	id := members.GetHeader().GetClusterId()
	url := strings.Join(members.GetLeader().GetClientUrls(), "")

	if c.conns[url] == nil || cmp.Or(c.leader.header.GetClusterId(), id) != id {
		return false
	}

	if url != c.leader.url {
		close(c.leader.moved)
		c.leader = target{pdpb.NewPDClient(c.conns[url]), url, &pdpb.RequestHeader{ClusterId: id}, make(chan struct{})}
	}

	return true
}

func (c *pdClient) target() (target, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.leader.PDClient == nil {
		return target{}, errors.New("find PD leader: no member names one")
	}

	return c.leader, nil
}

// clusterID returns the ID of the cluster, or 0 before the first response from PD.
func (c *pdClient) clusterID() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()

	return c.leader.header.GetClusterId()
}

// answer is implemented by all PD responses.
type answer interface{ GetHeader() *pdpb.ResponseHeader }

// once makes one call to the leader. After a retryable error it refreshes the leader for the next call.
func once[A answer](ctx context.Context, c *pdClient, call func(context.Context, target) (A, error)) (a A, err error) {
	limited, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()

	t, err := c.target()
	if err == nil {
		a, err = call(limited, t)
	}

	if err = cmp.Or(err, refusal(a.GetHeader())); passes(err) {
		c.refresh(ctx)
	}

	return a, err
}

// retry repeats a call until it succeeds, fails permanently or ctx is canceled. PD may receive it twice:
// that can waste IDs, and all other calls are idempotent.
func retry[A answer](ctx context.Context, c *pdClient, call func(context.Context, target) (A, error)) (A, error) {
	for {
		a, err := once(ctx, c, call)
		if !passes(err) || sleep(ctx, retryPause) != nil {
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
