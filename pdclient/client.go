// Package pdclient is a client for the HTTP API of PD 6.1 and later. It returns the types of package
// [cluster]. A [Config] needs only its Endpoints.
//
//   - A read is retried on each PD server until one responds or the timeout expires. Its
//     error lists the last failure of each server.
//   - A write is sent to the leader once. If the connection breaks after that, the error
//     matches [ErrOutcomeUnknown]: PD may or may not have applied it. Where possible, the
//     method then reads the state to determine the outcome. It never resends the write.
//   - A client is pinned to one cluster. It verifies the cluster ID of a server immediately
//     before each write, and after each read of stores, of a store's Regions or of a key
//     prefix. An etcd transaction also compares the ID atomically; PD's own API has no
//     such condition. The error for any other cluster matches [ErrOtherCluster].
//
// Only the status code decides whether a write succeeded, because the response body differs between
// versions. The client detects such differences from the responses, not from the version string, which can
// be "None".
package pdclient

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ebb/internal/lists"
	"ebb/pdclient/cluster"
)

// Config configures a [Client]. Only Endpoints is required.
type Config struct {
	// Endpoints are client URLs of PD, or host:port; at least one. Without a scheme it is
	// https if TLS is configured, else http; without a port it is 2379. They are tried
	// before the URLs that PD advertises.
	Endpoints []string
	// TLS can be empty: then https uses the CAs of the system.
	TLS TLSConfig
	// Timeout limits the time until a response starts, including all retries, and then each wait for more
	// data. The default is 30 s. Calls that make PD scan its Regions get four times as long to start.
	Timeout time.Duration
	// Slow, if set, reports slow requests, from any goroutine. It is called with answered false when a
	// call has been pending for 2 s or a single request for 5 s, and with answered true when a response
	// took at least 2 s (5 s for Regions).
	Slow func(path string, took time.Duration, answered bool)
	// UseProxy uses HTTP_PROXY and HTTPS_PROXY. They are ignored by default, because PD is
	// an internal service.
	UseProxy bool
	// ClusterID is the only cluster that the client uses. With 0, it is the first one that responds.
	ClusterID uint64
	// Accept validates the cluster ID before any other request is sent. If it returns an error, the client
	// does not use that cluster. It must not use the client. If Accept is nil, any cluster is
	// accepted.
	Accept func(clusterID uint64) error
	// Sleep waits between retries. The default is [Sleep].
	Sleep func(context.Context, time.Duration) error
	// Logger receives a record for each request; nil discards them. A request that changes the cluster
	// has level Info and the attribute change=true, and any other has level Debug. No record contains
	// a response, an etcd value or a Region key.
	Logger *slog.Logger
	// Transport, if set, sends all requests instead of the client's own connections; TLS and UseProxy
	// do not apply to it. It must call the GotConn hook of [httptrace.ClientTrace] before it sends a
	// request, because a write that failed before that call is sent again.
	Transport http.RoundTripper
}

// Client talks to one PD cluster. It is safe for concurrent use.
type Client struct {
	config        Config
	endpoints     []string // from Config.Endpoints, as base URLs
	secure        bool     // no request is sent unencrypted
	reads, writes *http.Transport
	// initialTimeout is the per-server timeout of the first attempt. It doubles with each retry.
	initialTimeout time.Duration
	// minTimeout is the minimum per-server timeout in nanoseconds: a multiple of the latest response time.
	minTimeout atomic.Int64
	// discoveryLock serializes leader discovery. It is a channel so that waiting for it can be canceled.
	discoveryLock chan struct{}

	mu        sync.Mutex
	servers   []string             // base URLs: those given, then those that PD advertises
	failedAt  map[string]time.Time // when each server last failed to respond
	target    string               // the server for the next request, "" when it must be found
	foundAt   time.Time
	clusterID uint64          // 0 until it is pinned
	accepted  bool            // whether Config.Accept has accepted clusterID
	stores    []cluster.Store // the last list that was read
	storesAt  string          // the server that it came from
}

// New checks the configuration and loads the TLS files. It sends no request.
func New(config Config) (*Client, error) {
	tlsConfig, err := config.TLS.Load()
	switch {
	case err != nil:
		return nil, err
	case len(config.Endpoints) == 0:
		return nil, errors.New("connect to pd: no endpoint given")
	case strings.Contains(strings.Join(config.Endpoints, ","), "@"):
		// A password with a comma was split in two. The error repeats no part of it.
		return nil, errors.New("connect to pd: an endpoint has no user name and no password; " +
			"write http://HOST:2379")
	}

	config.Timeout = cmp.Or(max(config.Timeout, 0), 30*time.Second)
	if config.Sleep == nil {
		config.Sleep = Sleep
	}

	if config.Slow == nil {
		config.Slow = func(string, time.Duration, bool) {}
	}

	if config.Logger == nil {
		config.Logger = slog.New(slog.DiscardHandler)
	}

	c := &Client{
		config:         config,
		clusterID:      config.ClusterID,
		initialTimeout: 2 * time.Second,
		discoveryLock:  make(chan struct{}, 1),
		failedAt:       make(map[string]time.Time),
		reads: &http.Transport{
			DialContext:         (&net.Dialer{Timeout: config.Timeout}).DialContext,
			TLSClientConfig:     tlsConfig,
			TLSHandshakeTimeout: config.Timeout,
			MaxIdleConnsPerHost: 32,
			IdleConnTimeout:     time.Minute,
		},
	}

	for _, endpoint := range config.Endpoints {
		base, err := parseEndpoint(endpoint, tlsConfig != nil)
		if err != nil {
			return nil, err
		}

		c.addServers(base)
	}

	c.endpoints = slices.Clone(c.servers)
	c.secure = strings.HasPrefix(c.servers[0], "https:")

	if config.UseProxy {
		c.reads.Proxy = http.ProxyFromEnvironment
	}

	// Every write gets a new connection. PD may be closing an idle one, and the outcome of
	// the write would then be unknown.
	c.writes = c.reads.Clone()
	c.writes.DisableKeepAlives = true

	return c, nil
}

// Close closes idle connections. The client can still be used.
func (c *Client) Close() { c.reads.CloseIdleConnections() }

// Sleep waits for d. It returns ctx.Err() if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TLSConfig holds the paths of PEM files. PD requires a client certificate if its cacert-path is set, so
// CACert usually needs Cert and Key as well.
type TLSConfig struct {
	CACert string // trusted CA; the system's when empty
	Cert   string // client certificate
	Key    string // its key
}

// Load reads the files. It returns nil when none is named. Errors match ErrTLSFile.
func (t TLSConfig) Load() (*tls.Config, error) {
	if t == (TLSConfig{}) {
		return nil, nil
	}

	out := new(tls.Config)

	if t.CACert != "" {
		out.RootCAs = x509.NewCertPool()

		pem, err := os.ReadFile(t.CACert)
		if err != nil {
			return nil, fmt.Errorf("%w %q: %w", ErrTLSFile, t.CACert, err)
		}

		if !out.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%w %q: no certificate in it", ErrTLSFile, t.CACert)
		}
	}

	if t.Cert != "" || t.Key != "" {
		pair, err := tls.LoadX509KeyPair(t.Cert, t.Key)
		if err != nil {
			return nil, fmt.Errorf("%w %q with key %q: %w", ErrTLSFile, t.Cert, t.Key, err)
		}

		out.Certificates = []tls.Certificate{pair}
	}

	return out, nil
}

// endpointShape matches scheme, host and port. None of its characters is special in a shell,
// but for the brackets of an IPv6 address.
var endpointShape = regexp.MustCompile(`^(?:(https?)://)?([\w.-]+|\[[0-9a-f:.]+\])(?::(\d+))?/*$`)

// parseEndpoint returns scheme://host:port.
func parseEndpoint(text string, secure bool) (string, error) {
	scheme := "http"
	if secure {
		scheme = "https"
	}

	m := endpointShape.FindStringSubmatch(strings.ToLower(strings.TrimSpace(text)))
	switch {
	case m == nil:
		return "", fmt.Errorf("parse pd endpoint %q: want only scheme, host and port: %s://HOST:2379",
			text, scheme)
	case secure && m[1] == "http":
		return "", fmt.Errorf("parse pd endpoint %q: http cannot use the tls files given", text)
	}

	return cmp.Or(m[1], scheme) + "://" + m[2] + ":" + cmp.Or(m[3], "2379"), nil
}

// usableURLs returns the advertised URLs that the client can use, as base URLs.
func (c *Client) usableURLs(urls []string) (bases []string) {
	for _, u := range urls {
		if base, err := parseEndpoint(u, c.secure); err == nil {
			bases = append(bases, base)
		}
	}

	return bases
}

// apiRequest is an HTTP request that can be sent to any server.
type apiRequest struct {
	method string // GET if empty
	path   string // with the query; below /pd/api/v1 unless it begins with /pd/ or /v3/
	body   string
	// isWrite marks a write: its outcome is unknown if the response is lost.
	isWrite bool
	// atMostOnce is set if the request must not be sent again after it has left this machine.
	atMostOnce bool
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
)

// send makes a request to one server, without retries. wait limits the time until the response starts. Any
// status other than 2xx is a *StatusError. Redirects are not followed, because that would send a write
// twice.
func (c *Client) send(ctx context.Context, base string, r apiRequest, wait time.Duration) (*response, error) {
	address := base + "/pd/api/v1" + r.path
	if strings.HasPrefix(r.path, "/pd/") || strings.HasPrefix(r.path, "/v3/") {
		address = base + r.path
	}

	a := &response{base: base}
	a.name, _, _ = strings.Cut(cmp.Or(r.method, "GET")+" "+address, "?")
	start := time.Now()

	resp, sent, err := c.exchange(ctx, address, r, wait)
	defer func() { c.logRequest(ctx, base, r, resp, time.Since(start), err) }()

	if err == nil {
		a.date, _ = http.ParseTime(resp.Header.Get("Date"))

		ok := resp.StatusCode/100 == 2
		if ok && r.stream {
			a.stream = resp.Body
			return a, nil
		}

		body := bytes.NewBuffer(make([]byte, 0, r.size))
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

	path, _, _ := strings.Cut(r.path, "?")
	silent := time.AfterFunc(silentAfter, func() { c.config.Slow(path, silentAfter, false) })
	late := time.AfterFunc(wait, func() {
		if !connected.Load() {
			cancel(fmt.Errorf("no connection in time (%v)", wait))
			return
		}

		c.minTimeout.Store(int64(4 * wait)) // a server that is slow needs more time, not another attempt
		cancel(fmt.Errorf("%w (%v)", ErrNoAnswer, wait))
	})

	start := time.Now()
	resp, err = c.transportFor(r).RoundTrip(req)
	took := time.Since(start)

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
		b.cancel(fmt.Errorf("too little arrived for %v", b.timeout))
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
		err = &UnreachableError{[]Try{{base, err}}}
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
		return fmt.Errorf("%w; read again: %s", err, unread.Error())
	case !made:
		return fmt.Errorf("%w; read again: not done so far", err)
	}

	return nil
}

// Leader returns the URL at which the leader can be reached from here, as
// scheme://host:port. It is never the address that PD only claims to have.
func (c *Client) Leader(ctx context.Context) (string, error) { return c.selectServer(ctx, 0, false) }

// selectServer returns the server for the next request: the leader if it is directly reachable, otherwise a
// server that forwards requests. For a write, it ensures that the leader was discovered at most 5 s ago
// and has the stores that the client last read.
func (c *Client) selectServer(ctx context.Context, round int, write bool) (base string, err error) {
	select {
	case c.discoveryLock <- struct{}{}:
		defer func() { <-c.discoveryLock }()
	case <-ctx.Done():
		return "", fmt.Errorf("find the leader of pd: %w", context.Cause(ctx))
	}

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

		failed.Tries = append(failed.Tries, Try{base, err})
		if ctx.Err() != nil {
			break
		}

		c.markFailed(base, err)
	}

	return "", failed
}

// candidates returns all known servers, with those that failed to respond last.
func (c *Client) candidates() []string {
	c.mu.Lock()
	defer c.mu.Unlock()

	return slices.SortedStableFunc(slices.Values(c.servers), func(a, b string) int {
		return c.failedAt[a].Compare(c.failedAt[b])
	})
}

// addServers adds servers that are not known yet.
func (c *Client) addServers(bases ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.servers = lists.AppendNew(c.servers, bases...)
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

	var advertised []string
	for _, member := range m.Members {
		advertised = append(advertised, member.ClientURLs...)
		if member.ID == m.Leader.ID { // only the list has versions
			m.Leader.Version = member.Version
		}
	}

	if m.Leader.ID == 0 {
		return nil, fmt.Errorf("%s: %w", a.name, ErrNoLeader)
	}

	if r := cluster.ParseRelease(m.Leader.Version); r.Known() && !r.AtLeast(6, 1) {
		return nil, fmt.Errorf("use pd %s: %w: %s; ebb needs 6.1 or later", a.base, errTooOld, m.Leader.Version)
	}

	if err := c.checkCluster(a.base, m.ClusterID); err != nil {
		return nil, err
	}

	c.addServers(c.usableURLs(advertised)...)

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
