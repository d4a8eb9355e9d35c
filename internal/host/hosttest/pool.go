package hosttest

import (
	"context"
	"fmt"
	"sync/atomic"

	"ebb/internal/host"
	"ebb/sshexec"
)

var errClosed = fmt.Errorf("%w: the pool is closed", sshexec.ErrUnreachable)

// A Pool gives simulated hosts the lifetime of an [sshexec.Pool]: after Close, every login fails.
type Pool struct {
	// LogIn connects to a simulated host.
	LogIn func(ctx context.Context, address string, sudo bool) (host.Runner, error)

	isClosed atomic.Bool
}

// Host logs in to a host.
func (p *Pool) Host(ctx context.Context, address string, sudo bool) (host.Runner, error) {
	if p.isClosed.Load() {
		return nil, errClosed
	}

	return p.LogIn(ctx, address, sudo)
}

// Close makes later logins fail.
func (p *Pool) Close() { p.isClosed.Store(true) }
