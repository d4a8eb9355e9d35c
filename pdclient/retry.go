package pdclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strings"
	"time"
)

// attemptTimeout returns the per-server timeout for a round, counted from 0.
func (c *Client) attemptTimeout(round int) time.Duration {
	return min(max(c.initialTimeout<<min(round, 10), time.Duration(c.minTimeout.Load())), c.config.Timeout)
}

// do sends a request to the leader and retries it, with exponential backoff, until the result is final or
// the timeout expires. A request without a path only discovers the leader.
func (c *Client) do(ctx context.Context, r apiRequest) (a *response, err error) {
	longest := c.config.Timeout
	if regionScanPaths.MatchString(r.path) {
		longest *= 4
	}

	bounded, cancel := context.WithTimeout(ctx, longest)
	defer cancel()

	path, _, _ := strings.Cut(cmp.Or(r.path, "/members"), "?")

	// Report the call as slow even if each attempt fails quickly.
	silent := time.AfterFunc(slowResponse, func() { c.config.Slow(path, slowResponse, false) })
	defer silent.Stop()

	start, failed := time.Now(), new(UnreachableError)
	budget := make(retryBudget)

	for round, repeated := 0, false; ; round++ {
		if a, err = c.attempt(ctx, bounded, r, round); a != nil {
			a.repeated = repeated
		}

		repeated = repeated || errors.Is(err, ErrOutcomeUnknown)

		failure, retryable := errors.AsType[*UnreachableError](err)
		if !retryable || r.atMostOnce && errors.Is(err, ErrOutcomeUnknown) {
			break
		}

		if c.lacksSchedulingServer(bounded, r, failure) {
			return nil, fmt.Errorf("GET %s: %w", path, errNoSchedulingServer)
		}

		failed.add(failure.Tries)

		backoff := min(100*time.Millisecond<<min(round, 10), 2*time.Second)
		exhausted := budget.spend(failure)
		quorumLost := failure.lacksMajority(c.endpoints) && time.Since(start) >= electionTime

		if quorumLost || exhausted || c.config.Sleep(bounded, backoff) != nil {
			err = cmp.Or(context.Cause(ctx), error(failed))
			break
		}
	}

	name := cmp.Or(r.method, "GET") + " " + path

	switch {
	case errors.Is(err, ErrUnreachable):
		return nil, fmt.Errorf("%s: %w", name, err)
	case errors.Is(err, context.DeadlineExceeded) && failed.Tries != nil: // the servers' errors explain the timeout
		return nil, fmt.Errorf("%s: %w: %w", name, failed, err)
	}

	return a, err
}

// attempt is one round of do. It returns an *UnreachableError if the request may be retried. bounded
// limits the time until the response starts; ctx also limits reading the body.
func (c *Client) attempt(ctx, bounded context.Context, r apiRequest, round int) (*response, error) {
	base, err := c.selectServer(bounded, round, r.atMostOnce)
	if err != nil || r.path == "" {
		return nil, err
	}

	deadline, _ := bounded.Deadline()

	wait := max(time.Until(deadline).Round(time.Second), time.Second)
	if !r.isWrite && !regionScanPaths.MatchString(r.path) {
		wait = min(wait, c.attemptTimeout(round))
	}

	a, err := c.sendVerified(ctx, base, r, wait)

	switch {
	case err == nil, errors.Is(err, ErrUnreachable) && !errors.Is(err, ErrOutcomeUnknown): // from verifyServer
	case errors.Is(err, ErrOtherCluster):
		c.markFailed(base, err)
	case c.canRetry(base, r, err):
		err = &UnreachableError{[]ServerError{{base, err}}}
	}

	return a, err
}

// canRetry reports whether a failed request may be retried. If the server is at fault, the next request
// discovers the leader again.
func (c *Client) canRetry(base string, r apiRequest, err error) bool {
	status, responded := errors.AsType[*StatusError](err)
	if responded && status.maxAttempts() == 0 {
		return false
	}

	c.markFailed(base, err)

	if responded {
		return !r.atMostOnce || status.Status == http.StatusNotAcceptable // PD has done nothing
	}

	return !r.atMostOnce || !errors.Is(err, ErrOutcomeUnknown)
}

// markFailed stops using a server as the target. A server that did not respond is tried last from now on.
func (c *Client) markFailed(base string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if _, responded := errors.AsType[*StatusError](err); !responded {
		c.failedAt[base] = time.Now()
	}

	if c.target == base {
		c.target = ""
	}
}

// write sends a change to the leader once. If the response is lost, it calls done, which may be nil, to
// read whether the change was applied. Only true is conclusive, because a request in flight can still take
// effect later.
func (c *Client) write(ctx context.Context, method, path, body string, done func() (bool, error)) error {
	a, err := c.do(ctx, apiRequest{
		method: method, path: path, body: body, isWrite: true, atMostOnce: true, stream: true, verifyBefore: c.verifyServer,
	})
	if err == nil {
		a.stream.Close()
	}

	if !errors.Is(err, ErrOutcomeUnknown) || done == nil || c.config.Sleep(ctx, 200*time.Millisecond) != nil {
		return err
	}

	switch made, unread := done(); {
	case unread != nil:
		return fmt.Errorf("%w; verify the change: %s", err, unread.Error())
	case !made:
		return fmt.Errorf("%w; the change has not taken effect yet", err)
	}

	return nil
}

// untilTimeout is an attempt limit that is never reached, so that only the timeout ends the retries.
const untilTimeout = math.MaxInt

// minAttempts is the lowest attempt limit of a retryable failure, such as a refused connection.
const minAttempts = 3

// maxAttempts returns how many attempts that fail like e are made: the highest limit of any server.
// Refused connections get few attempts. An election or a slow server is awaited until the timeout.
func (e *UnreachableError) maxAttempts() int {
	limit := minAttempts

	for _, t := range e.Tries {
		if errors.Is(t.Err, ErrNoLeader) || errors.Is(t.Err, ErrNoResponse) {
			return untilTimeout
		}

		if status, ok := errors.AsType[*StatusError](t.Err); ok {
			limit = max(limit, status.maxAttempts())
		}
	}

	return limit
}

// retryBudget counts the failed attempts of one call, keyed by their attempt limit. Each class of
// failure has its own count, so that a long election does not use up the attempts for the errors that
// follow it, such as schedulers that are still starting.
type retryBudget map[int]int

// spend counts a failed attempt, and reports whether its class of failure has reached its limit.
func (b retryBudget) spend(failure *UnreachableError) (exhausted bool) {
	limit := failure.maxAttempts()
	b[limit]++

	return b[limit] >= limit
}

// maxAttempts returns the number of attempts for a read that fails with e, or 0 if it must not be retried.
func (e *StatusError) maxAttempts() int {
	switch {
	case errors.Is(e, ErrNoSpace): // it has status 429, but lasts until the alarm is cleared
		return 0
	case e.Code == "PD:cluster:ErrNotBootstrapped", e.Code == "PD:server:ErrServerNotStarted":
		return 5 // ends within a second after an election, but never without a cluster
	case e.Status == http.StatusNotAcceptable:
		return 8 // the schedulers start some seconds after an election
	case e.Status == http.StatusTooManyRequests,
		e.Status >= http.StatusBadGateway && e.Status <= http.StatusGatewayTimeout,
		errors.Is(e, ErrNoLeader),
		e.isRedirectFailure(): // a follower lost the leader
		return untilTimeout
	}

	return 0
}

func (e *StatusError) isRedirectFailure() bool {
	return e.Code == "PD:apiutil:ErrRedirect" || e.Message == "redirect failed"
}
