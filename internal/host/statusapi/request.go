package statusapi

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"
)

// The limits of a request.
const (
	// connectTimeout is short, because the kernel accepts a connection however busy the process is.
	connectTimeout = 2 * time.Second
	// idleTimeout bounds the wait for a response, and for each further part of it.
	idleTimeout = 15 * time.Second
	// requestTimeout ends a response that never does.
	requestTimeout = 2 * time.Minute

	// maxMetricLine is the length in bytes above which a line of the metrics is skipped.
	maxMetricLine = 64 << 10
)

// ErrSlow means that a port accepted the connection, but did not complete its response in time. The process
// can be overloaded or frozen.
var ErrSlow = errors.New("the status port did not respond in time")

// request sends a GET request, and passes the response to read. The transport asks for gzip, and decompresses
// the body as it is read.
func (c Client) request(ctx context.Context, address, path string, read func(status int, body io.Reader) error) error {
	ctx, stop := context.WithTimeoutCause(ctx, requestTimeout, ErrSlow)
	defer stop()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	idle := time.AfterFunc(idleTimeout, func() { cancel(ErrSlow) })
	defer idle.Stop()

	scheme := "http://"
	if c.TLS != nil {
		scheme = "https://"
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+address+path, nil)
	if err != nil {
		return err
	}

	client := http.Client{Transport: &http.Transport{TLSClientConfig: c.TLS, DisableKeepAlives: true, DialContext: c.connect}}
	defer client.CloseIdleConnections() // also ends a pending TLS handshake

	resp, err := client.Do(req)
	if err == nil {
		defer resp.Body.Close()

		err = read(resp.StatusCode, progressReader{resp.Body, idle})
	}

	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}

	return err
}

func (c Client) connect(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	if c.Dial == nil {
		return new(net.Dialer).DialContext(ctx, network, address)
	}

	return c.Dial(ctx, network, address)
}

// progressReader restarts the idle timer before each read.
type progressReader struct {
	body io.Reader
	idle *time.Timer
}

func (r progressReader) Read(p []byte) (int, error) {
	r.idle.Reset(idleTimeout)
	return r.body.Read(p)
}

// get is like request, but any status other than 200 is an error.
func (c Client) get(ctx context.Context, address, path string, read func(body io.Reader) error) error {
	return c.request(ctx, address, path, func(status int, body io.Reader) error {
		if status != http.StatusOK {
			return fmt.Errorf("GET %s: status %d", path, status)
		}

		return read(body)
	})
}

// readMetrics returns the values of the required metric, and of those optional ones that the store reports.
func (c Client) readMetrics(ctx context.Context, address, required string, optional ...string) (values map[string]float64, err error) {
	err = c.get(ctx, address, "/metrics", func(body io.Reader) (err error) {
		values, err = scanMetrics(body, append([]string{required}, optional...))
		return err
	})

	if _, ok := values[required]; err == nil && !ok {
		return nil, fmt.Errorf("the store does not report %s", required)
	}

	return values, err
}

// scanMetrics reads the Prometheus text format in constant memory, until it has a value for each name. A name also
// matches with a prefix. An unterminated line is ignored, because its number can lack digits.
func scanMetrics(body io.Reader, names []string) (map[string]float64, error) {
	values := map[string]float64{}
	lines := bufio.NewReaderSize(body, maxMetricLine)

	for isContinuation := false; len(values) < len(names); {
		line, err := lines.ReadSlice('\n')

		switch {
		case errors.Is(err, io.EOF):
			return values, nil
		case errors.Is(err, bufio.ErrBufferFull):
			isContinuation = true
		case err != nil:
			return nil, err
		case isContinuation:
			isContinuation = false
		default:
			parseSample(line, names, values)
		}
	}

	return values, nil
}

// parseSample adds the value in a line to values, if it is the first one of a metric in names.
func parseSample(line []byte, names []string, values map[string]float64) {
	series, rest, _ := bytes.Cut(bytes.TrimSpace(line), []byte(" "))
	number, _, _ := bytes.Cut(rest, []byte(" ")) // a timestamp can follow

	for _, name := range names {
		if _, isKnown := values[name]; isKnown || string(series[max(len(series)-len(name), 0):]) != name {
			continue
		}

		if n, err := strconv.ParseFloat(string(number), 64); err == nil {
			values[name] = n
		}
	}
}
