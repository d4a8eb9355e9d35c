// Package pdclient calls the HTTP API of PD (6.1 and later) and returns the types of
// package cluster.
//
//   - A read tries the PD servers in turn until one answers or the timeout ends. Its
//     error has the answer of each server.
//   - A write is sent to the leader once. If the connection breaks after that, the error
//     matches ErrOutcomeUnknown: PD may or may not have done it. Methods that can find out
//     by reading do so. None sends a write again.
//
// Only the status code decides whether a call has succeeded, because the body of a
// successful write differs between versions. Where versions differ, the client goes by the
// answers of the server and not by its version string, which can be "None".
package pdclient

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"ebb/internal/cluster"
)

// Config says how to reach PD.
type Config struct {
	// Endpoints are client URLs of PD, or host:port; at least one. Without a scheme it is
	// https if TLS is configured, else http; without a port it is 2379. They are tried
	// before the URLs that PD advertises.
	Endpoints []string
	// TLS can be empty: then https uses the CAs of the system.
	TLS TLSConfig
	// Timeout is the longest time for one call, including all attempts; 30 s by default.
	// Calls that make PD walk over its regions have four times as long. For streams of
	// regions it is the longest wait for the next byte.
	Timeout time.Duration
	// EndpointTimeout is the longest wait for one server in the first round; it doubles
	// with every round, and is longer while PD answers slowly. 2 s by default.
	EndpointTimeout time.Duration
	// Slow, if set, is called from any goroutine: when a server has been silent for 5 s,
	// and when an answer took 2 s or longer, or 5 s for regions.
	Slow func(path string, took time.Duration, answered bool)
	// UseProxy uses HTTP_PROXY and HTTPS_PROXY. They are ignored by default, because PD is
	// an internal service.
	UseProxy bool
	// Accept checks the id of the cluster that answers, before any other request. If it
	// returns an error, the client sends nothing to that cluster. It must not use the
	// client. nil accepts any cluster.
	Accept func(clusterID uint64) error
	// Sleep replaces the pause between attempts. It returns the error of the context if
	// that ends first.
	Sleep func(context.Context, time.Duration) error
}

// New checks the configuration and loads the TLS files. It sends no request.
func New(cfg Config) (*Client, error) {
	tlsConfig, err := cfg.TLS.Load()
	if err != nil {
		return nil, err
	}

	endpoints, err := parseEndpoints(cfg.Endpoints, tlsConfig != nil)
	if err != nil {
		return nil, err
	}

	c := &Client{
		given:   endpoints,
		timeout: cmp.Or(max(cfg.Timeout, 0), 30*time.Second),
		attempt: cmp.Or(cfg.EndpointTimeout, 2*time.Second),
		accept:  cfg.Accept,
		sleep:   cfg.Sleep,
		slow:    cfg.Slow,
		finding: make(chan struct{}, 1),
		bad:     make(map[string]time.Time),
	}
	if c.sleep == nil {
		c.sleep = Sleep
	}

	if c.slow == nil {
		c.slow = func(string, time.Duration, bool) {}
	}

	transport := &http.Transport{
		DialContext:         (&net.Dialer{Timeout: c.timeout, KeepAlive: 30 * time.Second}).DialContext,
		TLSClientConfig:     tlsConfig,
		TLSHandshakeTimeout: c.timeout,
		MaxIdleConnsPerHost: 32,
		IdleConnTimeout:     60 * time.Second,
	}

	if cfg.UseProxy {
		transport.Proxy = http.ProxyFromEnvironment
	}

	// PD never redirects, and following a redirect would send a write twice. So a redirect
	// is returned as an error.
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	c.reads = &http.Client{Transport: transport, CheckRedirect: stay}
	// Every write gets a new connection. PD may be closing an idle one, and the outcome of
	// the write would then be unknown.
	fresh := transport.Clone()
	fresh.DisableKeepAlives = true
	c.writes = &http.Client{Transport: fresh, CheckRedirect: stay}

	return c, nil
}

// Sleep waits for d. It returns the error of the context if that ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()

	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TLSConfig has the paths of PEM files. PD asks for a client certificate if it has a
// cacert-path, so Cert and Key usually come with CACert.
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

	out := &tls.Config{MinVersion: tls.VersionTLS12}

	if t.CACert != "" {
		pem, err := os.ReadFile(t.CACert)
		if err != nil {
			return nil, fmt.Errorf("%w %q: %w", ErrTLSFile, t.CACert, err)
		}

		out.RootCAs = x509.NewCertPool()
		if !out.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%w %q: no certificate in it", ErrTLSFile, t.CACert)
		}
	}

	if t.Cert+t.Key == "" {
		return out, nil
	}

	if t.Cert == "" || t.Key == "" {
		return nil, fmt.Errorf("%w %q: a certificate and its key need each other", ErrTLSFile, t.Cert+t.Key)
	}

	pair, err := tls.LoadX509KeyPair(t.Cert, t.Key)

	if missing, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, fmt.Errorf("%w %q: %w", ErrTLSFile, missing.Path, missing.Err)
	} else if err != nil {
		return nil, fmt.Errorf("%w %q: with key %q: %w", ErrTLSFile, t.Cert, t.Key, err)
	}

	out.Certificates = []tls.Certificate{pair}

	return out, nil
}

// clientPort is the default client port of PD.
const clientPort = "2379"

// otherPorts are the default ports of other servers in tiup.
var otherPorts = map[string]string{
	"2380":  "PD's peer port",
	"3000":  "Grafana's port",
	"4000":  "TiDB's port for SQL",
	"9090":  "Prometheus's port",
	"10080": "TiDB's status port",
	"20160": "TiKV's port",
	"20180": "TiKV's status port",
}

func parseEndpoints(list []string, secure bool) ([]string, error) {
	if len(list) == 0 {
		return nil, errors.New("connect to pd: no endpoint given")
	}

	// Check the joined list: a password with a comma was split in two. The error repeats
	// none of it.
	if strings.Contains(strings.Join(list, ","), "@") {
		return nil, errors.New("connect to pd: an endpoint has no user name and no password; write http://HOST:" + clientPort)
	}

	var out []string
	for _, s := range list {
		base, err := parseEndpoint(s, secure)
		if err != nil {
			return nil, err
		}

		out = append(out, base)
	}

	return out, nil
}

// hostName matches hosts without characters that are special in a shell or a URL.
var hostName = regexp.MustCompile(`^[\w.:-]+$`)

// parseEndpoint returns scheme://host:port.
func parseEndpoint(s string, secure bool) (string, error) {
	s = strings.TrimSpace(s)
	if !strings.Contains(s, "://") {
		if secure {
			s = "https://" + s
		} else {
			s = "http://" + s
		}
	}

	u, err := url.Parse(s)
	if err != nil {
		return "", fmt.Errorf("parse pd endpoint %q: %w", s, trimURLError(err))
	}

	base := strings.ToLower(u.Scheme + "://" + net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), clientPort)))
	switch {
	case u.Scheme != "http" && u.Scheme != "https":
		return "", fmt.Errorf("parse pd endpoint %q: scheme must be http or https", s)
	case !hostName.MatchString(u.Hostname()):
		return "", fmt.Errorf("parse pd endpoint %q: %q is not a host", s, u.Hostname())
	case strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" || u.User != nil:
		return "", fmt.Errorf("parse pd endpoint: want only scheme, host and port: %s", base)
	case secure && u.Scheme == "http":
		return "", fmt.Errorf("parse pd endpoint %q: http cannot use the tls files given", s)
	}

	return base, nil
}

// hint explains the mistake in the endpoint if the error or the port shows it.
func (t Try) hint() string {
	if off, ok := errors.AsType[*GatewayOffError](t.Err); ok {
		return off.Hint()
	}

	u, err := url.Parse(t.Endpoint)
	if err != nil {
		return ""
	}

	if what := otherPorts[u.Port()]; what != "" {
		return fmt.Sprintf("%s is usually %s; try PD's client port, %s", u.Port(), what, clientPort)
	}

	status, answered := errors.AsType[*StatusError](t.Err)
	switch {
	case t.wrongScheme() && u.Scheme == "https":
		return fmt.Sprintf("if PD does not use TLS, write enable_tls: false in the topology, or -u http://%s without TLS files",
			u.Host)
	case t.wrongScheme():
		return fmt.Sprintf("if PD uses TLS, write enable_tls: true in the topology, or -u https://%s with the TLS files",
			u.Host)
	case !answered:
		return ""
	case status.noRoute():
		return fmt.Sprintf("%s is not PD; PD's client port is usually %s", u.Host, clientPort)
	}

	return status.Hint()
}

// wrongScheme reports whether the server behaves as if only one side used TLS. PD then closes or
// resets the connection; other servers answer with an error.
func (t Try) wrongScheme() bool {
	if status, answered := errors.AsType[*StatusError](t.Err); answered {
		return strings.Contains(status.Message, "HTTP request to an HTTPS server")
	}

	return errors.Is(t.Err, io.EOF) || errors.Is(t.Err, syscall.ECONNRESET) ||
		errors.Is(t.Err, http.ErrSchemeMismatch)
}

const (
	apiPrefix   = "/pd/api/v1"
	apiV2Prefix = "/pd/api/v2"
	callerID    = "ebb"
	// bodyLimit is the largest answer that is held in memory. Placement rules are the
	// longest: about 300 bytes for each TiFlash table.
	bodyLimit = 64 << 20
)

// Client talks to one PD cluster. It is safe for concurrent use.
type Client struct {
	given   []string // base URLs as configured
	reads   *http.Client
	writes  *http.Client
	timeout time.Duration
	attempt time.Duration
	accept  func(clusterID uint64) error // nil accepts any
	sleep   func(context.Context, time.Duration) error
	slow    func(path string, took time.Duration, answered bool)
	// pace is the least wait for one server: a few times as long as its last answer took.
	pace atomic.Int64

	// finding is a lock for looking for the leader.
	finding chan struct{}

	mu        sync.Mutex
	target    string // base URL for the next request, "" when it must be found
	foundAt   time.Time
	stores    map[cluster.StoreID]string // addresses, as of the last list that was read
	storesAt  string                     // base URL that it came from
	learned   []string                   // client URLs that PD advertises
	bad       map[string]time.Time       // base URL -> last network failure
	clusterID uint64
}

// Close closes idle connections. The client can still be used.
func (c *Client) Close() { c.reads.CloseIdleConnections() }

// request is an HTTP request without the server.
type request struct {
	method string
	path   string // below api
	api    string // apiPrefix when empty
	query  url.Values
	in     any // the body: a text as it is, or what is sent as JSON
	// slow gives one server the whole time, and more of it. It is for calls that make PD walk
	// over its regions, which a second attempt would only repeat.
	slow bool
	// leaderAge is the longest time since the leader was looked up; 0 for any.
	leaderAge time.Duration
	// room is memory to use for the answer. It can be nil.
	room []byte
	// count gets the length of a list before its elements are read. An error ends the
	// reading. It can be nil.
	count func(n int) error
}

// url returns the URL at a server, without the query.
func (r request) url(base string) string {
	return base + cmp.Or(r.api, apiPrefix) + r.path
}

func get(path string, query url.Values) request {
	return request{method: http.MethodGet, path: path, query: query}
}

// build makes the request for one server.
func (r request) build(ctx context.Context, base string) (*http.Request, error) {
	target := r.url(base)
	if len(r.query) > 0 {
		target += "?" + r.query.Encode()
	}

	text, isText := r.in.(string)
	if r.in != nil && !isText {
		data, err := json.Marshal(r.in)
		if err != nil {
			return nil, fmt.Errorf("build request %s %s: %w", r.method, r.path, err)
		}

		text = string(data)
	}

	req, err := http.NewRequestWithContext(ctx, r.method, target, strings.NewReader(text))
	if err != nil {
		return nil, fmt.Errorf("build request %s %s: %w", r.method, r.path, err)
	}

	req.Header.Set("X-Caller-ID", callerID) // PD 7.6 and later
	req.Header.Set("component", callerID)   // PD before 7.6

	if r.in != nil {
		req.Header.Set("Content-Type", "application/json")
	}

	return req, nil
}

// patience returns how long to wait for one server that has wait in a healthy cluster.
func (c *Client) patience(wait time.Duration) time.Duration {
	return min(max(wait, time.Duration(c.pace.Load())), c.timeout)
}

// longest returns how long all attempts at a request can take. With a million regions, PD
// needs up to 14 s before it sends the first byte of the list of a store.
func (c *Client) longest(r request) time.Duration {
	if r.slow {
		return 4 * c.timeout
	}

	return c.timeout
}

const (
	silentAfter = 5 * time.Second
	slowAnswer  = 2 * time.Second
)

// exchange sends a request to one server. wait is the longest time until the header of the
// answer; patientBody limits the rest. Any status but 2xx is a *StatusError. The caller
// closes the body.
func (c *Client) exchange(
	ctx context.Context, hc *http.Client, base string, r request, wait time.Duration,
) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var connected atomic.Bool

	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	})

	req, err := r.build(ctx, base)
	if err != nil {
		cancel(nil)
		return nil, err
	}

	began := time.Now()

	silent := time.AfterFunc(silentAfter, func() {
		c.slow(r.path, silentAfter, false)
	})
	defer silent.Stop()

	timer := time.AfterFunc(wait, func() { cancel(ErrNoAnswer) })
	resp, err := hc.Do(req)
	took := time.Since(began)

	if !timer.Stop() && err == nil {
		resp.Body.Close()
		err = ErrNoAnswer
	}

	if err != nil {
		switch {
		case !errors.Is(context.Cause(ctx), ErrNoAnswer):
		case connected.Load():
			c.pace.Store(int64(4 * wait)) // a server that is slow needs more, not another attempt
			err = fmt.Errorf("%w (%v)", ErrNoAnswer, wait)
		default:
			err = fmt.Errorf("no connection in time (%v)", wait)
		}

		cancel(nil)

		return nil, trimURLError(err)
	}

	if !r.slow {
		c.pace.Store(int64(3 * took))
	}

	slow := slowAnswer
	if strings.HasPrefix(r.path, "/regions") { // many of them take long in any case
		slow = silentAfter
	}

	if took >= slow {
		c.slow(r.path, took, true)
	}

	body := &patientBody{ReadCloser: resp.Body, cancel: cancel, patience: c.timeout, left: c.timeout}
	resp.Body = body
	if err := checkStatus(r.method, r.url(base), resp); err != nil {
		resp.Body.Close()
		return nil, err
	}

	return resp, nil
}

// trimURLError removes the method and the URL from an error of net/http, because the
// errors of this package have them already.
func trimURLError(err error) error {
	if ue, ok := errors.AsType[*url.Error](err); ok {
		return ue.Err
	}

	return err
}

// readSmall reads an answer into memory: into room if it is large enough.
func readSmall(body io.Reader, room []byte) ([]byte, error) {
	b := bytes.NewBuffer(room[:0])
	if _, err := b.ReadFrom(io.LimitReader(body, bodyLimit+1)); err != nil {
		return nil, fmt.Errorf("read answer: %w", err)
	}

	if b.Len() > bodyLimit {
		return nil, fmt.Errorf("read answer: larger than %d MiB", bodyLimit>>20)
	}

	return b.Bytes(), nil
}
