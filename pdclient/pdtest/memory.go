package pdtest

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"slices"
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

	recorder := httptest.NewRecorder()
	pd.serve(recorder, r, member)

	return recorder.Result(), nil
}

func (pd *PD) isKilled(member int) bool {
	defer pd.lock()()
	return slices.Contains(pd.killed, member)
}
