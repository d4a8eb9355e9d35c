package pdclient_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// newPD starts a PD with four stores and some regions.
func newPD(t *testing.T, p pdtest.Profile, opts ...pdtest.Option) *pdtest.PD {
	t.Helper()
	pd := pdtest.New(t, p, opts...)
	pd.AddStores(1, 2, 3, 4)
	pd.AddRegions(40, 1, 2, 3, 4)

	return pd
}

// quickly is a sleep that returns at once, unless its context has ended.
func quickly(ctx context.Context, _ time.Duration) error {
	time.Sleep(time.Millisecond)
	return ctx.Err()
}

func newClient(t *testing.T, endpoints ...string) *pdclient.Client {
	t.Helper()

	c, err := pdclient.New(pdclient.Config{
		Endpoints: endpoints, Timeout: 20 * time.Second, EndpointTimeout: 500 * time.Millisecond, Sleep: quickly,
	})
	if err != nil {
		t.Fatal(err)
	}

	return c
}

// Nothing listens on these ports.
const closedEndpoint, closedEndpoint2 = "http://127.0.0.1:1", "http://127.0.0.1:2"

// A server that says nothing is asked once, not for every read.
func TestSilentEndpointIsAskedLast(t *testing.T) {
	t.Parallel()
	pd, silent := newPD(t, pdtest.V8_5), newPD(t, pdtest.V8_5)
	silent.Inject(pdtest.Fault{On: "GET *", Hang: true, Times: -1})

	c := newClient(t, silent.URLs()[0], pd.URLs()[0])
	for range 3 {
		if _, err := c.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	if n := silent.Made("GET /members"); n > 2 {
		t.Errorf("it was asked %d times", n)
	}
}

func TestUnreachableNamesEveryEndpoint(t *testing.T) {
	a, b := closedEndpoint, closedEndpoint2
	_, _, err := newClient(t, a, b).Stores(t.Context())

	var unreachable *pdclient.UnreachableError
	if !errors.As(err, &unreachable) || !errors.Is(err, pdclient.ErrUnreachable) {
		t.Fatalf("got %v, want an *UnreachableError", err)
	}

	if len(unreachable.Tries) != 2 || !strings.Contains(err.Error(), a) || !strings.Contains(err.Error(), b) {
		t.Errorf("error %q does not name %s and %s", err, a, b)
	}

	if errors.Is(err, pdclient.ErrNoLeader) {
		t.Error("refused connections are no missing leader")
	}
}

func TestNoLeader(t *testing.T) {
	for _, p := range []pdtest.Profile{pdtest.V6_1, pdtest.V26_3} {
		pd := newPD(t, p, pdtest.Members(3))
		pd.Elect(-1)

		c, err := pdclient.New(pdclient.Config{
			Endpoints: pd.URLs(),
			Sleep:     func(context.Context, time.Duration) error { return context.DeadlineExceeded },
		})
		if err != nil {
			t.Fatal(err)
		}

		_, _, err = c.Stores(t.Context())
		if !errors.Is(err, pdclient.ErrNoLeader) {
			t.Errorf("%v: got %v, want ErrNoLeader", p, err)
		}
	}
}

func TestOldPDIsRefused(t *testing.T) {
	pd := newPD(t, pdtest.V6_1)
	pd.Inject(pdtest.Fault{
		On:     "GET /members",
		Times:  -1,
		Status: 200,
		Body:   `{"leader":{"member_id":1},"members":[{"member_id":1,"binary_version":"v5.4.3"}]}`,
	})

	c := newClient(t, pd.URLs()...)
	if _, _, err := c.Stores(t.Context()); !errors.Is(err, pdclient.ErrTooOld) ||
		!strings.Contains(err.Error(), "v5.4.3; ebb needs 6.1") {
		t.Errorf("read: %v, want ErrTooOld", err)
	}

	if err := c.ForceDeleteStore(t.Context(), 4); !errors.Is(err, pdclient.ErrTooOld) {
		t.Errorf("write: %v, want ErrTooOld", err)
	}

	pd.ExpectWrites(t)
}

func TestReadsSurviveLeaderChange(t *testing.T) {
	pd := newPD(t, pdtest.V8_5, pdtest.Members(3))
	c := newClient(t, pd.URLs()[0]) // the others are learned
	if _, _, err := c.Stores(t.Context()); err != nil {
		t.Fatal(err)
	}

	pd.Stop(0)
	polls := 0

	slow, err := pdclient.New(pdclient.Config{Endpoints: pd.URLs(), Sleep: func(ctx context.Context, d time.Duration) error {
		if polls++; polls == 3 {
			pd.Elect(1)
		}

		return quickly(ctx, d)
	}})
	if err != nil {
		t.Fatal(err)
	}

	if _, _, err := slow.Stores(t.Context()); err != nil {
		t.Errorf("read over an election: %v", err)
	}

	if _, _, err := c.Stores(t.Context()); err != nil {
		t.Errorf("read through learned members: %v", err)
	}
}

func TestWritesFollowTheLeader(t *testing.T) {
	pd := newPD(t, pdtest.V8_5, pdtest.Members(3))
	c := newClient(t, pd.URLs()...)
	if err := c.AddEvictLeader(t.Context(), 4); err != nil {
		t.Fatal(err)
	}

	pd.Stop(0)
	pd.Elect(2)

	if err := c.RemoveEvictLeader(t.Context(), 4); err != nil {
		t.Fatal(err)
	}

	pd.ExpectWrites(t, "POST /schedulers", "DELETE /schedulers/evict-leader-scheduler-4")
}

func TestAdvertisedAddressOutOfReach(t *testing.T) {
	pd := newPD(t, pdtest.V8_5, pdtest.Members(2))
	pd.Elect(1)
	pd.Advertise(0, "http://127.0.0.1:1")
	pd.Advertise(1, closedEndpoint)

	c := newClient(t, pd.URLs()[0])
	if err := c.DeleteStore(t.Context(), 4); err != nil {
		t.Errorf("write through a follower: %v", err)
	}

	pd.ExpectWrites(t, "DELETE /store/4")
}

// PD ends the joining of a store while it is told to set it Offline.
func TestDeletedStoreThatIsUpAgain(t *testing.T) {
	for _, test := range []struct {
		times int // that PD sets the store Up again
		ok    bool
	}{{0, true}, {1, true}, {9, false}} {
		pd, back := newPD(t, pdtest.V8_5), 0
		c, err := pdclient.New(pdclient.Config{Endpoints: pd.URLs(), Sleep: func(context.Context, time.Duration) error {
			if back++; back <= test.times {
				pd.EditStore(4, func(s *cluster.Store) { s.State, s.StateName = cluster.Up, cluster.StateUp })
			}

			return nil
		}})
		if err != nil {
			t.Fatal(err)
		}

		if err := c.DeleteStore(t.Context(), 4); (err == nil) != test.ok {
			t.Errorf("%d times: %v", test.times, err)
		}

		if s, _ := pd.Store(4); (s.State == cluster.Offline) != test.ok {
			t.Errorf("%d times: the store is %s", test.times, s.StateName)
		}
	}
}

func TestAdvertisedAddressOfAnotherCluster(t *testing.T) {
	other := newPD(t, pdtest.V8_5)
	other.Edit(func(s *pdtest.State) { s.ClusterID = 42 })
	pd := newPD(t, pdtest.V8_5, pdtest.Members(2))
	pd.Elect(1)
	pd.Advertise(1, other.URLs()[0])

	if err := newClient(t, pd.URLs()[0]).DeleteStore(t.Context(), 4); err != nil {
		t.Error(err)
	}

	pd.ExpectWrites(t, "DELETE /store/4")
	other.ExpectWrites(t)
}

func TestEndpointsOfTwoClustersAreRefused(t *testing.T) {
	first, second := newPD(t, pdtest.V8_5), newPD(t, pdtest.V8_5)
	second.Edit(func(s *pdtest.State) { s.ClusterID = 42 })

	c := newClient(t, first.URLs()[0], second.URLs()[0])
	if _, _, err := c.Stores(t.Context()); err != nil {
		t.Fatal(err)
	}

	first.Close()

	if err := c.DeleteStore(t.Context(), 4); !errors.Is(err, pdclient.ErrOtherCluster) {
		t.Errorf("got %v, want ErrOtherCluster", err)
	}

	second.ExpectWrites(t)
}

// A restored copy of a cluster has the same cluster id. If the address of PD changes to
// it, no write follows.
func TestWritesGoWhereTheStoresWereRead(t *testing.T) {
	for _, copied := range []bool{false, true} {
		pd, other := newPD(t, pdtest.V8_5), newPD(t, pdtest.V8_5)
		if copied {
			other.EditStore(3, func(s *cluster.Store) { s.Address = "10.9.9.9:20160" })
		}

		c := newClient(t, pd.URLs()...)
		if _, _, err := c.Stores(t.Context()); err != nil {
			t.Fatal(err)
		}

		pd.Advertise(0, other.URLs()[0])
		pd.Inject(pdtest.Fault{On: "DELETE /store/4", Status: 503, Body: "no leader"}) // it is looked for again

		if err := c.DeleteStore(t.Context(), 4); !errors.Is(err, pdclient.ErrNoLeader) {
			t.Fatal(err)
		}

		err := c.DeleteStore(t.Context(), 4)
		pd.ExpectWrites(t)

		if !copied {
			if err != nil {
				t.Errorf("another address of the same PD: %v", err)
			}

			other.ExpectWrites(t, "DELETE /store/4")
			continue
		}

		if !errors.Is(err, pdclient.ErrOtherCluster) || !strings.Contains(err.Error(), "store 3") {
			t.Errorf("got %v, want ErrOtherCluster that names store 3", err)
		}

		other.ExpectWrites(t)
	}
}

func TestRedirectsAreNotFollowed(t *testing.T) {
	elsewhere := newPD(t, pdtest.V8_5)
	pd := newPD(t, pdtest.V8_5)

	pd.Inject(pdtest.Fault{
		On:     "GET *",
		Status: 302,
		Header: http.Header{"Location": {elsewhere.URLs()[0] + "/pd/api/v1/members"}},
		Times:  -1,
	})

	_, _, err := newClient(t, pd.URLs()...).Stores(t.Context())

	var unreachable *pdclient.UnreachableError
	if !errors.As(err, &unreachable) || !strings.Contains(err.Error(), "redirects to "+elsewhere.URLs()[0]) {
		t.Errorf("got %v, want an *UnreachableError that says where it redirects to", err)
	} else if !strings.Contains(unreachable.Hint(), "redirects to") {
		t.Errorf("hint %q", unreachable.Hint())
	}

	if calls := elsewhere.Calls(); len(calls) != 0 {
		t.Errorf("followed: %v", calls)
	}
}

func TestRateLimit(t *testing.T) {
	pd := newPD(t, pdtest.V8_5)
	pd.Inject(pdtest.Fault{
		On:     "GET /stores",
		Status: 429,
		Body:   `"too many requests"`,
		Header: http.Header{"Retry-After": {"3"}},
	})

	var pauses []time.Duration

	c, err := pdclient.New(pdclient.Config{Endpoints: pd.URLs(), Sleep: func(_ context.Context, d time.Duration) error {
		pauses = append(pauses, d)
		return nil
	}})
	if err != nil {
		t.Fatal(err)
	}

	if _, _, err := c.Stores(t.Context()); err != nil {
		t.Fatal(err)
	}

	if len(pauses) != 1 || pauses[0] < 3*time.Second {
		t.Errorf("paused %v, want the 3s that PD asked for", pauses)
	}

	pd.Inject(pdtest.Fault{On: "DELETE /store/4", Status: 429, Body: `"too many requests"`, Times: -1})

	var status *pdclient.StatusError
	if err := c.DeleteStore(t.Context(), 4); !errors.As(err, &status) || status.Status != 429 || status.Hint() == "" {
		t.Errorf("got %v, want a *StatusError 429 with a hint", err)
	}
}

// A slow PD gets all the time of the caller.
func TestSlowPD(t *testing.T) {
	t.Parallel()
	pd := newPD(t, pdtest.V8_5)
	pd.Inject(pdtest.Fault{On: "GET /stores", Hang: true, Times: 4})

	c, err := pdclient.New(pdclient.Config{
		Endpoints: pd.URLs(), Timeout: time.Minute, EndpointTimeout: 10 * time.Millisecond, Sleep: quickly,
	})
	if err != nil {
		t.Fatal(err)
	}

	if _, _, err := c.Stores(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestDeadlineEndsARead(t *testing.T) {
	t.Parallel()
	pd := newPD(t, pdtest.V8_5)
	pd.Inject(pdtest.Fault{On: "GET /stores", Hang: true, Times: -1})

	c, err := pdclient.New(pdclient.Config{
		Endpoints: pd.URLs(), Timeout: 700 * time.Millisecond, EndpointTimeout: 200 * time.Millisecond,
	})
	if err != nil {
		t.Fatal(err)
	}

	if _, _, err = c.Stores(t.Context()); err == nil { // PD never answers
		t.Error("a read ended well without an answer")
	}

	ctx, cancel := context.WithTimeout(t.Context(), 400*time.Millisecond)
	defer cancel()

	if _, _, err := c.Stores(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want the caller's deadline", err)
	} else if !errors.Is(err, pdclient.ErrUnreachable) {
		t.Errorf("got %v, want what the endpoint did as well", err)
	}
}

func TestEndpoints(t *testing.T) {
	for _, bad := range []string{
		"", "ftp://pd:2379", "http://", "http://pd:23:79", "http://pd:2379/pd/api", "http://pd:2379/#/statement",
		"http://pd$(reboot):2379", "http://pd'x:2379",
	} {
		if _, err := pdclient.New(pdclient.Config{Endpoints: []string{bad}}); err == nil {
			t.Errorf("endpoint %q was accepted", bad)
		}
	}

	if _, err := pdclient.New(pdclient.Config{}); err == nil {
		t.Error("no endpoint was accepted")
	}

	pd := newPD(t, pdtest.V8_5)
	c := newClient(t, strings.TrimPrefix(pd.URLs()[0], "http://"))
	if _, err := c.Store(t.Context(), cluster.StoreID(1)); err != nil {
		t.Errorf("host:port: %v", err)
	}

	_, err := newClient(t, "127.9.9.9").Store(t.Context(), 1)
	if err == nil || !strings.Contains(err.Error(), "http://127.9.9.9:2379") {
		t.Errorf("without a port: %v, want PD's usual one", err)
	}
}

// -u is split at commas, even at one in a password.
func TestPasswordsAreNotRepeated(t *testing.T) {
	for _, given := range []string{
		"http://root:secret@pd:2379", "root:secret@pd:2379", "http://root:sec/secret@pd:2379",
		"http://root:sec#secret@pd:2379",
		"http://root:sec%secret@pd:2379", "http://root:secret,@pd:2379", "http://root:,secret@pd:2379",
		"ftp://root:secret@pd",
	} {
		_, err := pdclient.New(pdclient.Config{Endpoints: strings.Split(given, ",")})
		if err == nil || strings.Contains(err.Error(), "sec") {
			t.Errorf("%s: got %v, want an error without the password", given, err)
		}
	}
}

// If the address belongs to another server, the error says so.
func TestHintsOfWrongEndpoints(t *testing.T) {
	var (
		refused  = errors.New("connection refused")
		notFound = &pdclient.StatusError{Status: 404, Message: "404 page not found"}
		wantsTLS = &pdclient.StatusError{Status: 400, Message: "Client sent an HTTP request to an HTTPS server."}
	)

	for _, tt := range []struct {
		endpoint string
		err      error
		want     string
	}{
		{"http://pd:2380", notFound, "2380 is usually PD's peer port; try PD's client port, 2379"},
		{"https://pd:2380", refused, "2380 is usually PD's peer port"},
		{"http://db:10080", notFound, "TiDB's status port"},
		{"http://kv:20180", notFound, "TiKV's status port"},
		{"http://kv:20160", refused, "TiKV's port"},
		{"http://mon:9090", notFound, "Prometheus's port"},
		{"http://web:80", notFound, "web:80 is not PD; PD's client port is usually 2379"},
		{"https://pd:2379", http.ErrSchemeMismatch, "-u http://pd:2379"},
		{"https://pd:2379", io.EOF, "-u http://pd:2379"},
		{"http://pd:2379", io.EOF, "-u https://pd:2379"},
		{"http://pd:2379", wantsTLS, "-u https://pd:2379"},
		{"http://pd:2379", refused, "check the pd address"},
	} {
		err := &pdclient.UnreachableError{Tries: []pdclient.Try{{Endpoint: tt.endpoint, Err: tt.err}}}
		if !strings.Contains(err.Hint(), tt.want) {
			t.Errorf("%s: %v: hint %q, want %q", tt.endpoint, tt.err, err.Hint(), tt.want)
		}
	}
}
