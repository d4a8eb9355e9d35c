package statusapi

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestLargeMetricsAreStreamed(t *testing.T) {
	const line = `tikv_grpc_msg_duration_seconds_bucket{type="kv_get",le="0.5"} 12345` + "\n"

	var compressed bytes.Buffer

	w, _ := gzip.NewWriterLevel(&compressed, gzip.BestSpeed)
	fmt.Fprint(w, strings.Repeat(line, 50<<20/len(line)))
	fmt.Fprintln(w, strings.Repeat("x", maxMetricLine)+RaftLogWrites, 1)
	fmt.Fprintln(w, RaftLogWrites, 7)
	_ = w.Close()

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Encoding", r.Header.Get("Accept-Encoding"))
		_, _ = w.Write(compressed.Bytes())
	}))
	defer server.Close()

	var before, after runtime.MemStats

	runtime.ReadMemStats(&before)
	n, err := Client{}.Counter(t.Context(), server.Listener.Addr().String(), RaftLogWrites)
	runtime.ReadMemStats(&after)

	if allocated := after.TotalAlloc - before.TotalAlloc; n != 7 || err != nil || allocated > 4<<20 {
		t.Errorf("got %v and %v, with %d bytes allocated", n, err, allocated)
	}
}

func TestRequestLimits(t *testing.T) {
	const header, sample = "HTTP/1.0 200 OK\r\n\r\n", RaftLogWrites + " 70\n"

	for name, tt := range map[string]struct {
		parts []string      // nil if the host is powered off
		pause time.Duration // before each part
		want  error
	}{
		"slow":        {[]string{header, "\n", "\n", sample}, 10 * time.Second, nil},
		"frozen":      {[]string{header + sample}, time.Minute, ErrSlow},
		"endless":     {append([]string{header}, slices.Repeat([]string{"\n"}, 1000)...), time.Second, ErrSlow},
		"truncated":   {[]string{"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n" + RaftLogWrites + " 7"}, 0, io.ErrUnexpectedEOF},
		"powered off": {want: context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var wg sync.WaitGroup
				defer wg.Wait()

				c := Client{Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
					if tt.parts == nil {
						<-ctx.Done()
						return nil, ctx.Err()
					}

					client, server := net.Pipe()

					wg.Go(func() {
						defer server.Close()

						_, _ = http.ReadRequest(bufio.NewReader(server))

						for _, part := range tt.parts {
							time.Sleep(tt.pause)
							fmt.Fprint(server, part)
						}
					})

					return client, nil
				}}

				if n, err := c.Counter(t.Context(), "store:20180", RaftLogWrites); !errors.Is(err, tt.want) || err == nil && n != 70 {
					t.Errorf("got %v and %v, want the error %v", n, err, tt.want)
				}
			})
		})
	}
}
