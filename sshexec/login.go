package sshexec

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/crypto/ssh"
)

// errHungUp means that the connection was closed before the login had a result.
var errHungUp = errors.New("the host closed the connection")

// logIn connects to the host with the transport of the pool, and authenticates.
func (m *pooledHost) logIn(ctx context.Context) (*ssh.Client, error) {
	r, err := m.resolveRoute(ctx)
	if err != nil {
		return nil, fmt.Errorf("read ssh_config for %s: %w; %w", m.host, err, ErrIndirect)
	}

	client, err := r.dialWithRetries(ctx)
	if isUnknownKey(err) && !r.hasAcceptNew() {
		if err = r.saveUnknownKeys(ctx); err == nil {
			client, err = r.dialWithRetries(ctx)
		}
	}

	if err != nil && r.proxy != "" {
		err = fmt.Errorf("%w; %w", err, ErrIndirect)
	}

	return client, err
}

// dialWithRetries retries if the host hangs up, which sshd does at random when many clients log in
// concurrently (MaxStartups).
//
// It also connects again after a passphrase prompt. No connection is open during the prompt, so
// neither ConnectTimeout nor sshd's LoginGraceTime limits the time to type.
func (r *route) dialWithRetries(ctx context.Context) (*ssh.Client, error) {
	const maxRetries = 2

	dial := r.dialBuiltin
	if r.Transport == System {
		dial = r.dialSystem
	}

	for retries := 0; ; {
		client, err := dial(ctx)
		locked, needsPassphrase := errors.AsType[*passphraseError](err)

		switch {
		case needsPassphrase:
			if err := r.unlock(ctx, locked.key); err != nil {
				return nil, err
			}

		case errors.Is(err, errHungUp) && retries < maxRetries:
			retries++
			time.Sleep(time.Duration(retries) * 200 * time.Millisecond)

		default:
			return client, err
		}
	}
}

// withConnectTimeout returns the context for one attempt to log in.
func (p *Pool) withConnectTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, p.ConnectTimeout, fmt.Errorf("no response within %s", p.ConnectTimeout))
}
