package pdclient

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptrace"
	"regexp"
	"strings"
	"sync/atomic"
	"time"
)

// apiRequest is an HTTP request that can be sent to any server.
type apiRequest struct {
	method string // GET if empty
	path   string // with the query; below /pd/api/v1 unless it begins with /pd/ or /v3/, or is metricsPath
	body   string
	// isWrite marks a write: its outcome is unknown if the response is lost.
	isWrite bool
	// atMostOnce is set if the request must not be sent again after it has left this machine.
	atMostOnce bool
	// extraWait is added to the timeout of a request to one etcd member. Such a request is expected to take
	// long, so it is not reported as slow.
	extraWait time.Duration
	// isLocal forbids PD to consult a microservice.
	isLocal bool
	// stream leaves the response body unread. The caller must close it.
	stream bool
	// size is the initial capacity of the response buffer, in bytes.
	size int
	// verifyBefore and verifyAfter, if set, check the cluster ID of the server around each attempt.
	verifyBefore, verifyAfter func(ctx context.Context, base string, wait time.Duration) error
	// logKey is the etcd key that the log shows for the request, or "".
	logKey string
}

// regionScanPaths matches the paths that make PD scan all its Regions. With a million Regions the first byte takes
// up to 14 s, and a retry would only repeat the work.
var regionScanPaths = regexp.MustCompile(`^/(stats/|regions/(store|check|range-holes))`)

// response is a 2xx response from one server.
type response struct {
	base   string
	name   string // method and URL, for errors
	body   []byte
	stream io.ReadCloser // in place of body
	date   time.Time     // by PD's clock; zero if the header is absent
	took   time.Duration
	// repeated is set if an earlier attempt of the request may have taken effect.
	repeated bool
}

const (
	// electionTime is how long a request is retried while a majority of the servers is unreachable.
	electionTime = 5 * time.Second

	silentAfter  = 5 * time.Second
	slowResponse = 2 * time.Second
	// bodyLimit is the size in bytes of the largest response that is buffered. The list of placement rules
	// is the longest, at about 300 bytes per TiFlash table.
	bodyLimit = 64 << 20
	// maxPreallocation limits the bytes that are allocated because of a Content-Length header.
	maxPreallocation = 1 << 20
)

// send makes a request to one server, without retries. wait limits the time until the response starts. Any
// status other than 2xx is a *StatusError. Redirects are not followed, because that would send a write
// twice.
func (c *Client) send(ctx context.Context, base string, r apiRequest, wait time.Duration) (*response, error) {
	address := base + "/pd/api/v1" + r.path
	if strings.HasPrefix(r.path, "/pd/") || strings.HasPrefix(r.path, "/v3/") || r.path == metricsPath {
		address = base + r.path
	}

	a := &response{base: base}
	a.name, _, _ = strings.Cut(cmp.Or(r.method, "GET")+" "+address, "?")
	start, sentAt := time.Now(), c.config.Now()

	resp, sent, err := c.exchange(ctx, address, r, wait)
	defer func() { c.logRequest(ctx, base, r, resp, time.Since(start), err) }()

	if err == nil {
		a.date, _ = http.ParseTime(resp.Header.Get("Date"))
		c.observeClock(base, a.date, sentAt)

		ok := resp.StatusCode/100 == 2
		if ok && r.stream {
			a.stream = resp.Body
			return a, nil
		}

		// ReadFrom wants room for bytes.MinRead more before it sees the end of the body.
		size := max(r.size, int(min(resp.ContentLength, maxPreallocation))+bytes.MinRead)
		body := bytes.NewBuffer(make([]byte, 0, size))
		_, err = body.ReadFrom(http.MaxBytesReader(nil, resp.Body, bodyLimit))
		a.body, a.took = body.Bytes(), time.Since(start)
		resp.Body.Close()

		if !ok {
			err = newStatusError(a, resp)
		}
	}

	status, responded := errors.AsType[*StatusError](err)
	switch {
	case err == nil:
		return a, nil
	case r.isWrite && sent && (!responded || status.isAmbiguous()):
		return nil, fmt.Errorf("%s: %w: %w", a.name, ErrOutcomeUnknown, err)
	}

	return nil, err
}

// sendVerified is send with the request's checks of the cluster ID.
func (c *Client) sendVerified(ctx context.Context, base string, r apiRequest, wait time.Duration) (*response, error) {
	if r.verifyBefore != nil {
		if err := r.verifyBefore(ctx, base, wait); err != nil {
			return nil, err
		}
	}

	a, err := c.send(ctx, base, r, wait)
	if r.verifyAfter == nil || err != nil && !errors.Is(err, ErrNotFound) { // "not found" is a result too
		return a, err
	}

	if err := r.verifyAfter(ctx, base, wait); err != nil {
		if a != nil && a.stream != nil {
			a.stream.Close()
		}

		return nil, err
	}

	return a, err
}

// logRequest logs one attempt. resp is nil if there was no response. For a stream, took ends when the
// response begins.
func (c *Client) logRequest(
	ctx context.Context, base string, r apiRequest, resp *http.Response, took time.Duration, err error,
) {
	path, level, status := r.path, slog.LevelDebug, 0
	if r.isWrite {
		level = slog.LevelInfo
	} else {
		path, _, _ = strings.Cut(path, "?") // Region keys contain user data
	}

	if !c.config.Logger.Enabled(ctx, level) {
		return
	}

	if resp != nil {
		status = resp.StatusCode
	}

	attrs := []any{"method", cmp.Or(r.method, "GET"), "path", path, "status", status, "duration", took, "server", base}

	switch {
	case r.logKey != "":
		attrs = append(attrs, "key", r.logKey)
	case r.body != "" && !strings.HasPrefix(path, "/v3/"):
		attrs = append(attrs, "body", r.body)
	}

	if r.isWrite {
		attrs = append(attrs, "change", true)
	}

	if err != nil {
		attrs = append(attrs, "error", err)
	}

	c.config.Logger.Log(ctx, level, "pd request", attrs...)
}

// exchange performs the HTTP round trip and adapts the per-server timeout to its latency. sent is false
// only if the request certainly did not leave this machine.
func (c *Client) exchange(
	ctx context.Context, address string, r apiRequest, wait time.Duration,
) (resp *http.Response, sent bool, err error) {
	var connected atomic.Bool

	ctx, cancel := context.WithCancelCause(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		// GotConn is called when the connection is ready for the request, including TLS.
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	}))

	req, err := http.NewRequestWithContext(ctx, r.method, address, strings.NewReader(r.body))
	if err != nil {
		cancel(nil)
		return nil, false, err
	}

	req.Header = http.Header{
		"X-Caller-Id":  {"ebb"}, // PD 7.6 and later
		"Component":    {"ebb"}, // PD before 7.6
		"Content-Type": {"application/json"},
	}

	if r.isLocal {
		req.Header.Set("X-Forbidden-Forward-To-MicroService", "true") // pkg/utils/apiutil/apiutil.go, 8.5.7
	}

	path, _, _ := strings.Cut(r.path, "?")
	silent := time.AfterFunc(silentAfter+r.extraWait, func() { c.config.Slow(path, silentAfter+r.extraWait, false) })
	late := time.AfterFunc(wait, func() {
		if !connected.Load() {
			cancel(fmt.Errorf("no connection in time (%v)", wait))
			return
		}

		c.minTimeout.Store(int64(4 * wait)) // a server that is slow needs more time, not another attempt
		cancel(fmt.Errorf("%w (%v)", ErrNoResponse, wait))
	})

	start := time.Now()
	resp, err = c.transportFor(r).RoundTrip(req)
	took := max(time.Since(start)-r.extraWait, 0)

	silent.Stop()
	late.Stop()

	if err != nil {
		defer cancel(nil)
		return nil, connected.Load(), cmp.Or(context.Cause(ctx), err)
	}

	if !regionScanPaths.MatchString(path) {
		c.minTimeout.Store(int64(3 * took))
	}

	// Large Region lists are always slow, so their threshold is higher.
	if took >= silentAfter || took >= slowResponse && !strings.HasPrefix(path, "/regions") {
		c.config.Slow(path, took, true)
	}

	resp.Body = &minRateBody{
		ReadCloser: resp.Body, cancel: cancel, timeout: c.config.Timeout, remaining: c.config.Timeout,
	}

	return resp, true, nil
}

// transportFor returns the transport that sends r.
func (c *Client) transportFor(r apiRequest) http.RoundTripper {
	switch {
	case c.config.Transport != nil:
		return c.config.Transport
	case r.isWrite:
		return c.writes
	}

	return c.reads
}

// minRateBody is a response body of any size that fails if data arrives too slowly. Every 4 KiB extend the
// deadline by one second, up to timeout.
type minRateBody struct {
	io.ReadCloser
	cancel             context.CancelCauseFunc
	timeout, remaining time.Duration
}

func (b *minRateBody) Read(p []byte) (int, error) {
	start := time.Now()
	late := time.AfterFunc(b.remaining, func() {
		b.cancel(fmt.Errorf("the response stalled for %v", b.timeout))
	})
	defer late.Stop()

	n, err := b.ReadCloser.Read(p)
	b.remaining = min(b.remaining-time.Since(start)+time.Duration(n)*time.Second/4096, b.timeout)

	return n, err
}

func (b *minRateBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}
