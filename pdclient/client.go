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
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Config configures a [Client]. Only Endpoints is required.
type Config struct {
	// Endpoints are client URLs of PD, or host:port; at least one. Without a scheme it is
	// https if TLS is configured, else http; without a port it is 2379. They are tried
	// before the URLs that PD advertises.
	Endpoints []string
	// RefreshEndpoints, if set, returns the current endpoints, in the form of Endpoints. It is called from
	// any goroutine when no known server reports a leader. An endpoint is used only if it responds with
	// the ID of the pinned cluster.
	RefreshEndpoints func() []string
	// TLS can be empty: then https uses the CAs of the system.
	TLS TLSConfig
	// Timeout limits the time until a response starts, including all retries, and then each wait for more
	// data. The default is 30 s. Calls that make PD scan its Regions get four times as long to start.
	Timeout time.Duration
	// FirstAttemptTimeout is how long the first attempt of a read waits for a server before the next one
	// is tried. It doubles with each retry. The default is 2 s.
	FirstAttemptTimeout time.Duration
	// Slow, if set, reports slow requests, from any goroutine. It is called with answered false when a
	// call has been pending for 2 s or a single request for 5 s, and with answered true when a response
	// took at least 2 s (5 s for Regions).
	Slow func(path string, took time.Duration, answered bool)
	// UseProxy uses HTTP_PROXY and HTTPS_PROXY. They are ignored by default, because PD is
	// an internal service.
	UseProxy bool
	// Dial opens the connections. The default is [net.Dialer.DialContext]. The certificate of a server is
	// verified against the host of its URL, wherever Dial connects to.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// ClusterID is the only cluster that the client uses. With 0, it is the first one that responds.
	ClusterID uint64
	// Accept validates the cluster ID before any other request is sent. If it returns an error, the client
	// does not use that cluster. It must not use the client. If Accept is nil, any cluster is
	// accepted.
	Accept func(clusterID uint64) error
	// Now returns the local time, which [Client.Now] corrects. It is called from any goroutine. The default is
	// [time.Now].
	Now func() time.Time
	// Sleep waits between retries. The default is [Sleep].
	Sleep func(context.Context, time.Duration) error
	// Logger receives a record for each request; nil discards them. A request that changes the cluster
	// has level Info and the attribute change=true, and any other has level Debug. No record contains
	// a response, an etcd value or a Region key.
	Logger *slog.Logger
	// Transport, if set, sends all requests instead of the client's own connections; TLS, Dial and UseProxy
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
	// discoveryLock serializes leader discovery. The wait for it can be canceled.
	discoveryLock *semaphore.Weighted

	// mu guards the fields below.
	mu sync.Mutex
	// members are the URLs that PD has advertised. None is ever removed: the member list of a PD that has lost its quorum
	// can be outdated.
	members   []string
	clock     clockOffset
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
		return nil, errors.New("connect to PD: no endpoint given")
	case strings.Contains(strings.Join(config.Endpoints, ","), "@"):
		// A password with a comma was split in two. The error repeats no part of it.
		return nil, errors.New("connect to PD: an endpoint must not contain a user name or password; " +
			"write http://HOST:2379")
	}

	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	config.Timeout = cmp.Or(max(config.Timeout, 0), 30*time.Second)

	if config.Dial == nil {
		config.Dial = new(net.Dialer).DialContext
	}

	if config.Sleep == nil {
		config.Sleep = Sleep
	}

	if config.Now == nil {
		config.Now = time.Now
	}

	if config.Slow == nil {
		config.Slow = func(string, time.Duration, bool) {}
	}

	c := &Client{
		config:         config,
		clusterID:      config.ClusterID,
		initialTimeout: cmp.Or(max(config.FirstAttemptTimeout, 0), 2*time.Second),
		discoveryLock:  semaphore.NewWeighted(1),
		failedAt:       make(map[string]time.Time),
		reads: &http.Transport{
			DialContext:         config.dialWithTimeout,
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

		c.endpoints = lists.AppendNew(c.endpoints, base)
	}

	c.secure = strings.HasPrefix(c.endpoints[0], "https:")

	if config.UseProxy {
		c.reads.Proxy = http.ProxyFromEnvironment
	}

	// Every write gets a new connection. PD may be closing an idle one, and the outcome of
	// the write would then be unknown.
	c.writes = c.reads.Clone()
	c.writes.DisableKeepAlives = true

	return c, nil
}

// dialWithTimeout bounds Dial, because net/http continues a dial after its request has ended.
func (c *Config) dialWithTimeout(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()

	return c.Dial(ctx, network, address)
}

// Close closes idle connections. The client can still be used.
func (c *Client) Close() { c.reads.CloseIdleConnections() }

// Sleep waits for d. It returns ctx.Err() if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) error {
	// In a synctest bubble, a timer that has already expired can crash the race detector (go.dev/issue/78156).
	if d <= 0 {
		return ctx.Err()
	}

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
			return nil, fmt.Errorf("%w %q: the file contains no certificate", ErrTLSFile, t.CACert)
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
		return "", fmt.Errorf("parse PD endpoint %q: want only scheme, host and port: %s://HOST:2379",
			text, scheme)
	case secure && m[1] == "http":
		return "", fmt.Errorf("parse PD endpoint %q: TLS files require https", text)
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
