package pdtest

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strconv"
	"syscall"
)

// InMemory starts one member for each URL, without sockets, so that the PD can run inside a
// testing/synctest bubble. Clients reach it through [PD.RoundTrip]. [PD.Stop] and [TLS] are not supported.
func InMemory(urls ...string) Option {
	return func(pd *PD) { pd.servers, pd.urls = nil, urls }
}

// RoundTrip implements [http.RoundTripper]. The member with the URL of the request serves it in the
// calling goroutine. Other URLs and stopped members refuse the connection.
func (pd *PD) RoundTrip(r *http.Request) (response *http.Response, err error) {
	member := slices.Index(pd.urls, r.URL.Scheme+"://"+r.URL.Host)
	if member < 0 || pd.isKilled(member) {
		return nil, syscall.ECONNREFUSED
	}

	if trace := httptrace.ContextClientTrace(r.Context()); trace != nil && trace.GotConn != nil {
		trace.GotConn(httptrace.GotConnInfo{})
	}

	defer func() {
		switch cause := recover(); cause {
		case nil:
		case http.ErrAbortHandler: // a fault breaks the connection
			response, err = nil, io.ErrUnexpectedEOF
		default:
			panic(cause)
		}
	}()

	w := &memoryWriter{header: http.Header{}}
	pd.serve(w, r, member)

	return &http.Response{
		Status: strconv.Itoa(w.status) + " " + http.StatusText(w.status), StatusCode: w.status,
		Header: w.header, Body: io.NopCloser(&w.Buffer), ContentLength: int64(w.Len()),
	}, nil
}

// memoryWriter is an [http.ResponseWriter] that costs less than an httptest.ResponseRecorder. Simulations
// send millions of requests.
type memoryWriter struct {
	bytes.Buffer
	header http.Header
	status int
}

func (w *memoryWriter) Header() http.Header    { return w.header }
func (w *memoryWriter) WriteHeader(status int) { w.status = status }

func (pd *PD) isKilled(member int) bool {
	defer pd.readLock()()
	return slices.Contains(pd.killed, member)
}
