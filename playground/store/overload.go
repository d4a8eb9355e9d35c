package store

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	// overloadLatency is the lowest write latency of an overloaded store.
	overloadLatency = 400 * time.Millisecond
	// overloadStatusDelay is the response time of an overloaded store's status port, independent of Timing.Speed.
	overloadStatusDelay = 5 * time.Second
	// fullMetricsBytes is the uncompressed size of /metrics (measured on TiKV 8.5.7).
	fullMetricsBytes = 2_500_000
)

// SetOverloaded sets whether a store is overloaded. An overloaded store reports a slow score of 100, as a store
// with a hanging disk does, but its writes complete. Its status port responds after five seconds, and its
// metrics have the size of a real TiKV's. After the overload, the slow score falls gradually.
func (f *Fleet) SetOverloaded(id uint64, isOverloaded bool) error {
	return f.withStore(id, func(s *simStore) { s.isOverloaded = isOverloaded })
}

// fillerMetrics returns fullMetricsBytes of histogram buckets.
var fillerMetrics = sync.OnceValue(func() []byte {
	const line = "tikv_grpc_msg_duration_seconds_bucket{priority=\"medium\",type=\"request_%d\",le=\"%d\"} %d\n"
	const buckets = 20

	var text bytes.Buffer
	for i := 0; text.Len() < fullMetricsBytes; i++ {
		fmt.Fprintf(&text, line, i/buckets, 1<<(i%buckets), i)
	}

	return text.Bytes()
})

// writeFullMetrics sends metrics after fillerMetrics, so that a client has to read the whole response. Like TiKV, it
// compresses the response on request. It ignores errors, which mean that the client has disconnected.
func writeFullMetrics(w http.ResponseWriter, r *http.Request, metrics string) {
	var body io.Writer = w

	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")

		compressor, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
		defer func() { _ = compressor.Close() }()

		body = compressor
	}

	_, _ = body.Write(fillerMetrics())
	_, _ = io.WriteString(body, metrics)
}
