package pdclient

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"time"
)

// post returns a write with a JSON body.
func post(path string, query url.Values, in any) request {
	return request{method: http.MethodPost, path: path, query: query, in: in}
}

// write sends a request to the leader, once. It looks for the leader as a read does, until the request
// has left this machine. Any status but 2xx is a *StatusError, a lost answer is an *OutcomeUnknownError.
func (c *Client) write(ctx context.Context, r request) error {
	r.leaderAge = writeFreshness
	var answer error

	unsent := c.failover(ctx, r, func(ctx context.Context, base string, _ time.Duration) error {
		if err := c.checkStores(ctx, base); err != nil {
			return err
		}

		resp, sent, err := c.send(ctx, base, r)
		if !sent {
			return err
		}

		if answer = err; err == nil {
			resp.Body.Close()
		}

		return nil
	})

	return cmp.Or(unsent, answer)
}

// send sends a write to one server. sent is false if it certainly did not leave this machine. The
// caller closes the body.
func (c *Client) send(ctx context.Context, base string, r request) (resp *http.Response, sent bool, err error) {
	var connected atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		// GotConn is called when the connection is ready for the request, including TLS.
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	})

	resp, err = c.exchange(traced, c.writes, base, r, c.timeout)
	if err == nil {
		return resp, true, nil
	}

	if !connected.Load() {
		return nil, false, err
	}

	status, answered := errors.AsType[*StatusError](err)
	if !answered || status.transient() {
		c.forget(base)
	}

	if !answered || status.ambiguous() {
		err = &OutcomeUnknownError{Method: r.method, URL: r.url(base), Err: err}
	}

	return nil, true, err
}

// settle tries to find the outcome of a write whose answer was lost. done reads the state
// and reports whether the write took effect, with a description of what it read. With an
// error, neither counts. Only true is final: a request that is still on its way can take
// effect later.
func (c *Client) settle(ctx context.Context, err error, done func(context.Context) (bool, string, error)) error {
	unknown, ok := errors.AsType[*OutcomeUnknownError](err)
	if !ok || ctx.Err() != nil {
		return err
	}

	if c.sleep(ctx, 200*time.Millisecond) != nil {
		return err
	}

	yes, state, readErr := done(ctx)
	switch {
	case readErr != nil:
		unknown.Reread = readErr.Error()
	case yes:
		return nil
	default:
		unknown.Reread = state
	}

	return err
}
