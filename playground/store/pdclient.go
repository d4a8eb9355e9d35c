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

// refusalError is a refusal by PD, as opposed to a call that did not get through.
type refusalError struct{ why *pdpb.Error }

func (e *refusalError) Error() string { return e.why.GetMessage() }

// refusal returns the refusal in the header of an answer, or nil.
func refusal(h *pdpb.ResponseHeader) error {
	if h.GetError().GetType() == pdpb.ErrorType_OK {
		return nil
	}

	return &refusalError{h.GetError()}
}

// passes reports whether another try can help: the call did not get through, a new leader of PD
// has not loaded the cluster yet, or the member found out in the middle of the call that it
// leads no more. PD has no type for the latter, only its error code.
func passes(err error) bool {
	refused, ok := errors.AsType[*refusalError](err)
	if !ok {
		return err != nil
	}

	return refused.why.GetType() == pdpb.ErrorType_NOT_BOOTSTRAPPED || strings.Contains(err.Error(), "ErrEtcdTxnConflict")
}

// pdClient speaks to whichever PD member leads. It is shared by all stores.
type pdClient struct {
	conns map[string]*grpc.ClientConn // by client URL

	mu     sync.Mutex
	leader target
}

// target is the leader to speak to.
type target struct {
	pdpb.PDClient // nil until one was found
	url           string
	header        *pdpb.RequestHeader
	moved         chan struct{} // closed when another one leads
}

// newPDClient returns a client of the members at urls. gRPC connects later, and again by itself.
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
		_ = conn.Close() // nothing is under way any more
	}
}

// refresh asks the members who leads, until one knows.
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

// follow takes the leader that a member names, and reports whether there is one. The first PD
// gives the cluster id: at a PD with another one a TiKV would end, and be started again.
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

// answer is what all of PD's answers have.
type answer interface{ GetHeader() *pdpb.ResponseHeader }

// once makes one call to the leader. After a failure that passes it looks for a new
// leader, so that the next call goes there.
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

// retry repeats a call until PD has answered it or ctx ends. Everything sent
// this way may be sent twice: ids may be wasted, the rest is idempotent.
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
