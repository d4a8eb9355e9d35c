package pdclient

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// Nothing listens on this port.
const closed = "http://127.0.0.1:1"

// newPD starts a PD with four stores and 40 Regions, and returns a client of all its members.
func newPD(t *testing.T, p pdtest.Profile, members int) (*pdtest.PD, *Client) {
	pd := pdtest.New(t, p, pdtest.Members(members))
	pd.AddStores(1, 2, 3, 4)
	pd.AddRegions(40, 1, 2, 3, 4)

	return pd, newClient(t, pd.URLs()...)
}

// newClient returns a client that does not pause.
func newClient(t *testing.T, endpoints ...string) *Client {
	c, err := New(Config{Endpoints: endpoints, Sleep: noSleep})
	must(t, err)

	return c
}

func noSleep(ctx context.Context, _ time.Duration) error { return ctx.Err() }

func must(t *testing.T, err error) {
	t.Helper()

	if err != nil {
		t.Fatal(err)
	}
}

// wantError fails unless the error, followed by its hint, has a text.
func wantError(t *testing.T, err error, text string) {
	t.Helper()

	message := fmt.Sprint(err)
	if hinted, ok := errors.AsType[interface {
		error
		Hint() string
	}](err); ok {
		message += "; " + hinted.Hint()
	}

	if err == nil || !strings.Contains(message, text) {
		t.Errorf("got %s, want %q", message, text)
	}
}

func readStores(t *testing.T, c *Client) error {
	_, _, err := c.Stores(t.Context())
	return err
}

// stubResponse makes PD return a fixed response to all requests that match on.
func stubResponse(pd *pdtest.PD, on string, status int, body string) {
	pd.Inject(pdtest.Fault{On: on, Times: -1, Status: status, Body: body})
}

func TestEndpoints(t *testing.T) {
	for given, want := range map[string]string{
		"PD":                   "http://pd:2379",
		" https://pd:12379/":   "https://pd:12379",
		"[2001:db8::1]:2379":   "http://[2001:db8::1]:2379",
		"":                     "",
		"ftp://pd:2379":        "",
		"http://pd:23:79":      "",
		"http://pd/pd/api":     "",
		"http://pd$(reboot)":   "",
		"root:secret@pd":       "",
		"root:secret,@pd:2379": "", // -u is split at commas
	} {
		c, err := New(Config{Endpoints: strings.Split(given, ",")})
		if err == nil && c.endpoints[0] != want || err != nil && (want != "" || strings.Contains(err.Error(), "secret")) {
			t.Errorf("%q: %v, want %q", given, err, want)
		}
	}
}

func TestTLS(t *testing.T) {
	ca := pdtest.NewAuthority(t)
	cert, key := ca.Issue("client", time.Hour)
	good := TLSConfig{ca.File, cert, key}
	pd := pdtest.New(t, pdtest.V8_5, pdtest.TLS(ca.Server(time.Hour)))
	secure := strings.TrimPrefix(pd.URLs()[0], "https://")
	plain := strings.TrimPrefix(pdtest.New(t, pdtest.V8_5).URLs()[0], "http://")

	for _, tt := range []struct {
		tls            TLSConfig
		endpoint, want string
	}{
		{good, secure, "store 1 not found"},
		{TLSConfig{pdtest.NewAuthority(t).File, cert, key}, secure, "unknown authority"},
		{TLSConfig{pdtest.NewAuthority(t).File, cert, key}, secure, "with --cacert FILE"},
		{TLSConfig{CACert: ca.File}, secure, "reach PD"},
		{TLSConfig{}, secure, "enable_tls: true in the topology, or use -u https://" + secure},
		{good, plain, "enable_tls: false in the topology, or use -u http://" + plain},
		{good, "http://" + plain, "TLS files require https"},
		{TLSConfig{CACert: "missing.pem"}, secure, `load TLS file "missing.pem"`},
		{TLSConfig{CACert: key}, secure, "the file contains no certificate"},
		{TLSConfig{Cert: cert}, secure, "load TLS file"},
	} {
		c, err := New(Config{Endpoints: []string{tt.endpoint}, TLS: tt.tls, Sleep: noSleep})
		if err == nil {
			err = c.DeleteStore(t.Context(), 1)
		}

		wantError(t, err, tt.want)
	}
}

func TestUnreachableErrorReportsCause(t *testing.T) {
	err := readStores(t, newClient(t, closed, "127.0.0.1:2"))
	if wantError(t, err, "connection refused; http://127.0.0.1:2: "); !errors.Is(err, ErrUnreachable) {
		t.Errorf("%v is not ErrUnreachable", err)
	}

	wantError(t, &UnreachableError{[]ServerError{{"http://pd:2380", err}}}, "2380 is usually PD's peer port")

	for status, want := range map[int]string{404: "is not PD", 302: "use the URL that it redirects to"} {
		pd, c := newPD(t, pdtest.V8_5, 1)
		stubResponse(pd, "*", status, "a page")
		wantError(t, readStores(t, c), want)

		if err := c.CheckMaintenance(t.Context(), ""); err == nil || errors.Is(err, ErrNotSupported) {
			t.Errorf("a server that is not PD says that PD has no lock: %v", err)
		}
	}
}

func TestOldPDIsRefused(t *testing.T) {
	pd, c := newPD(t, pdtest.V6_1, 1)
	stubResponse(pd, "GET /members", 200,
		`{"leader":{"member_id":1},"members":[{"member_id":1,"binary_version":"v5.4.3"}]}`)

	wantError(t, c.ForceDeleteStore(t.Context(), 4), "v5.4.3; ebb needs 6.1")
	pd.ExpectWrites(t)
}

func TestStatusErrors(t *testing.T) {
	for _, tt := range []struct {
		status              int
		body                string
		kind                error
		repeated, ambiguous bool
	}{
		{500, `"[PD:core:ErrStoreNotFound]store 5 not found"`, ErrNotFound, false, false},
		{500, `"operator not found"`, ErrNotFound, false, false},
		{404, "null", ErrNotFound, false, false},
		{404, "404 page not found\n", ErrNotSupported, false, false},
		{400, `{"code":"input.invalid","msg":"parsing"}`, nil, false, false},
		{503, "no leader\n", ErrNoLeader, true, false},
		{503, "[PD:apiutil:ErrRedirectNoLeader]redirect finds no leader\n", ErrNoLeader, true, false},
		{500, "[PD:apiutil:ErrRedirectToNotLeader]redirect to not leader\n", ErrNoLeader, true, false},
		{500, "[PD:apiutil:ErrRedirect]redirect failed\n", nil, true, true},
		{500, `"[PD:cluster:ErrNotBootstrapped]TiKV cluster not bootstrapped"`, nil, true, false},
		{500, "[PD:operator:ErrAddOperator]refused by the scheduling service", nil, false, false},
		{500, "PANIC: runtime error\ngoroutine 1", ErrPanicked, false, true},
		{500, "", nil, false, true},
		{502, "<html>bad gateway</html>", nil, true, true},
		{429, `{"code":8,"message":"etcdserver: mvcc: database space exceeded"}`, ErrNoSpace, false, false},
		{503, `{"code":14,"message":"etcdserver: request timed out"}`, nil, true, true},
	} {
		e := newStatusError(&response{body: []byte(tt.body)}, &http.Response{StatusCode: tt.status})
		if !errors.Is(e.kind, tt.kind) || e.maxAttempts() > 0 != tt.repeated || e.isAmbiguous() != tt.ambiguous ||
			strings.Contains(e.Error(), "\n") {
			t.Errorf("%v: is %v, %d rounds, ambiguous: %v", e, e.kind, e.maxAttempts(), e.isAmbiguous())
		}
	}
}

// The client was given one member, and has learned of the others.
func TestReadsAndWritesSurviveAnElection(t *testing.T) {
	pd, _ := newPD(t, pdtest.V8_5, 3)
	c := newClient(t, pd.URLs()[0])
	must(t, readStores(t, c))

	pd.Stop(0)
	pauses := 0
	c.config.Sleep = func(context.Context, time.Duration) error {
		if pauses++; pauses == 20 {
			pd.Elect(2)
		}

		return nil
	}

	must(t, c.AddEvictLeader(t.Context(), 4))
	must(t, readStores(t, c))
	pd.ExpectWrites(t, "POST /schedulers")
}

// A member without a leader rejects each attempt immediately. The client must report the delay, and must
// not wait for an election if a majority is down.
func TestWaitForLeaderIsReportedAndBounded(t *testing.T) {
	for down, want := range map[int]time.Duration{1: 30 * time.Second, 2: 5100 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			var reportedAfter atomic.Int64

			start := time.Now()
			c, err := New(Config{
				Endpoints: []string{"pd:1", "pd:2", "pd:3"},
				Slow:      func(string, time.Duration, bool) { reportedAfter.CompareAndSwap(0, int64(time.Since(start))) },
			})
			must(t, err)

			c.reads.DialContext = func(_ context.Context, _, address string) (net.Conn, error) {
				if address <= fmt.Sprint("pd:", down) {
					return nil, syscall.ECONNREFUSED
				}

				near, far := net.Pipe()

				go func() {
					defer far.Close()

					_, _ = http.ReadRequest(bufio.NewReader(far))
					fmt.Fprint(far, "HTTP/1.0 500 Internal Server Error\r\n\r\n[PD:apiutil:ErrRedirect]redirect failed")
				}()

				return near, nil
			}

			wantError(t, readStores(t, c), "redirect failed")

			if took := time.Since(start); took != want || time.Duration(reportedAfter.Load()) != slowResponse {
				t.Errorf("%d down: a word after %s, the end after %s", down, time.Duration(reportedAfter.Load()), took)
			}
		})
	}
}

func TestMembersWaitForAnElection(t *testing.T) {
	pd, c := newPD(t, pdtest.V8_5, 1)
	must(t, readStores(t, c))
	pd.Inject(pdtest.Fault{On: "GET /members", Times: 2, Status: 200, Body: `{"members":[]}`})

	_, err := c.Members(t.Context())
	must(t, err)
}

// An advertised address can lead to another PD. One broken connection must not leave the client with that.
func TestServerOfAnotherClusterIsTriedLast(t *testing.T) {
	other, _ := newPD(t, pdtest.V8_5, 1)
	other.Edit(func(s *pdtest.State) { s.ClusterID = 42 })

	pd, c := newPD(t, pdtest.V8_5, 1)
	pd.Advertise(0, other.URLs()[0])
	pd.Inject(pdtest.Fault{On: "GET /stores", Cut: true, Times: 2})

	wantError(t, readStores(t, c), "another cluster")
	_ = readStores(t, c)
	must(t, readStores(t, c))
}

func TestUnresponsiveServerIsTriedLast(t *testing.T) {
	t.Parallel()

	pd, _ := newPD(t, pdtest.V8_5, 1)
	silent := pdtest.New(t, pdtest.V8_5)
	silent.Inject(pdtest.Fault{Hang: true, Times: -1})

	c := newClient(t, silent.URLs()[0], pd.URLs()[0])
	c.initialTimeout = 100 * time.Millisecond
	must(t, readStores(t, c))

	if order := c.candidates(); c.failedAt[order[0]].IsZero() && order[0] != pd.URLs()[0] {
		t.Errorf("the order is %v", order)
	}
}

func TestSlowPDIsRetriedUntilTimeout(t *testing.T) {
	t.Parallel()

	pd, c := newPD(t, pdtest.V8_5, 1)
	c.initialTimeout = time.Millisecond
	pd.Inject(pdtest.Fault{On: "GET /stores", Hang: true, Times: 4})
	pd.Inject(pdtest.Fault{On: "POST /v3/kv/range", Hang: true})
	must(t, readStores(t, c))

	_, err := c.Keys().Value(t.Context(), "k")
	must(t, err)

	// But not more.
	c.config.Timeout = 500 * time.Millisecond
	pd.Inject(pdtest.Fault{Hang: true, Times: -1})
	wantError(t, readStores(t, c), "reach PD")
}

// slowBody is a body that has a byte each second.
type slowBody struct {
	io.Closer
	ctx context.Context
}

func (b slowBody) Read([]byte) (int, error) { return 1, Sleep(b.ctx, time.Second) }

func TestTrickleDoesNotExtendTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancelCause(t.Context())
		n, _ := io.Copy(io.Discard, &minRateBody{slowBody{ctx: ctx}, cancel, time.Minute, time.Minute})

		if wantError(t, context.Cause(ctx), "the response stalled"); n > 62 {
			t.Errorf("it went on for %d seconds", n)
		}
	})
}

// An advertised address can be out of reach, or lead to another PD. The follower then serves.
func TestAdvertisedAddressIsTestedFirst(t *testing.T) {
	other, _ := newPD(t, pdtest.V8_5, 1)
	other.Edit(func(s *pdtest.State) { s.ClusterID = 42 })

	for _, advertised := range []string{closed, other.URLs()[0]} {
		pd, _ := newPD(t, pdtest.V8_5, 2)
		pd.Advertise(0, advertised)

		must(t, newClient(t, pd.URLs()[1]).DeleteStore(t.Context(), 4))
		pd.ExpectWrites(t, "DELETE /store/4")
	}
}

func TestWritesGoWhereTheStoresWereRead(t *testing.T) {
	for want, change := range map[string]func(*pdtest.PD){
		"another cluster: cluster ID 42": func(pd *pdtest.PD) {
			pd.Edit(func(s *pdtest.State) { s.ClusterID = 42 })
		},
		// A restored copy of a cluster has the same id.
		"another cluster: store 3 is not at": func(pd *pdtest.PD) {
			pd.EditStore(3, func(s *cluster.Store) { s.Address = "10.9.9.9:20160" })
		},
	} {
		first, _ := newPD(t, pdtest.V8_5, 1)
		second, _ := newPD(t, pdtest.V8_5, 1)
		change(second)

		c := newClient(t, first.URLs()[0], second.URLs()[0])
		must(t, readStores(t, c))
		first.Stop(0)

		wantError(t, c.DeleteStore(t.Context(), 4), want)
		second.ExpectWrites(t)
	}
}

func TestWritesAreSentOnce(t *testing.T) {
	ctx := t.Context()
	task := cluster.MaintenanceTask{Type: "ebb", ID: "1"}

	// In this order each of them changes something.
	writes := []struct {
		request string
		rereads bool // it finds out the outcome by itself
		call    func(*Client) error
	}{
		{"DELETE /store/4", true, func(c *Client) error { return c.DeleteStore(ctx, 4) }},
		{"POST /store/4/state?state=Up", true, func(c *Client) error { return c.SetStoreUp(ctx, 4) }},
		{"POST /schedulers", true, func(c *Client) error { return c.AddEvictLeader(ctx, 4) }},
		{"DELETE /schedulers/evict-leader-scheduler-4", true, func(c *Client) error {
			return c.RemoveEvictLeader(ctx, 4)
		}},
		{"POST /store/4/limit", true, func(c *Client) error { return c.SetStoreLimit(ctx, 4, cluster.AddPeer, 9) }},
		{"POST /operators", true, func(c *Client) error { return c.MoveRegion(ctx, 1000, 1, 4) }},
		{"POST /operators", false, func(c *Client) error { return c.AddRemovePeer(ctx, 1001, 2) }},
		{"DELETE /store/4?force=true", true, func(c *Client) error { return c.ForceDeleteStore(ctx, 4) }},
		{"DELETE /stores/remove-tombstone", true, func(c *Client) error { return c.RemoveTombstones(ctx) }},
		{"PUT /pd/api/v2/maintenance/ebb/1", true, func(c *Client) error { return c.StartMaintenance(ctx, task) }},
		{"DELETE /pd/api/v2/maintenance/ebb/1", true, func(c *Client) error {
			return c.EndMaintenance(ctx, "ebb", "1")
		}},
		{"POST /v3/kv/txn", false, func(c *Client) error { return c.Etcd(c.endpoints[0]).Write(ctx, "k", nil) }},
	}

	pd, c := newPD(t, pdtest.V26_3, 1)
	pd.AddStores(5)
	pd.EditStore(5, func(s *cluster.Store) { s.State = cluster.Tombstone })

	var made []string

	for _, w := range writes {
		on, _, _ := strings.Cut(w.request, "?")

		// An unchanged state is inconclusive, because the write may still be applied.
		for _, lost := range []pdtest.Fault{{On: on, Cut: true}, {On: on, Status: 504}} {
			pd.Inject(lost)
			wantError(t, w.call(c), "the request may still take effect")
		}

		pd.Inject(pdtest.Fault{On: on, LoseReply: true})

		if err := w.call(c); err != nil && w.rereads || errors.Is(err, ErrOutcomeUnknown) == w.rereads {
			t.Errorf("%s, whose answer was lost: %v", w.request, err)
		}

		made = append(made, w.request)
		pd.ExpectWrites(t, made...)
	}
}

// A concurrent step fails to reach PD and cancels the write with its own error.
func TestCanceledWriteHasUnknownOutcome(t *testing.T) {
	pd, c := newPD(t, pdtest.V8_5, 1)
	ctx, stop := context.WithCancelCause(t.Context())

	pd.Inject(pdtest.Fault{On: "DELETE /store/4", LoseReply: true, Then: func(*pdtest.PD) {
		stop(new(UnreachableError))
	}})

	wantError(t, c.ForceDeleteStore(ctx, 4), "outcome unknown")
}

// Only 406 is retried: PD has applied nothing, and is ready a few seconds later.
func TestRejectedWriteIsNotRetried(t *testing.T) {
	for _, status := range []int{307, 400, 406, 429, 500, 503} {
		pd, c := newPD(t, pdtest.V8_5, 1)
		pd.Inject(pdtest.Fault{On: "POST /schedulers", Status: status, Body: `"no"`})

		err := c.AddEvictLeader(t.Context(), 4)
		if hasStatus(err, status) == (status == 406) || errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("status %d: %v", status, err)
		}
	}
}

// PD finishes a store's registration concurrently with the request to set it Offline.
func TestDeleteStoreRetriesIfStoreIsSetUpAgain(t *testing.T) {
	pd, c := newPD(t, pdtest.V8_5, 1)
	pd.Inject(pdtest.Fault{On: "DELETE /store/4", Times: 4, Then: func(pd *pdtest.PD) {
		pd.EditStore(4, func(s *cluster.Store) { s.State = cluster.Up })
	}})

	wantError(t, c.DeleteStore(t.Context(), 4), "sets the store Up again each time")
	must(t, c.DeleteStore(t.Context(), 4))

	if s, _ := pd.Store(4); s.State != cluster.Offline || s.PhysicallyDestroyed {
		t.Errorf("the store is %+v", s)
	}
}
