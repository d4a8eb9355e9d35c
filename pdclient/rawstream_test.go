package pdclient_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// A byte now and then does not extend the deadline.
func TestTrickle(t *testing.T) {
	t.Parallel()
	pd := newPD(t, pdtest.V8_5)
	behind, err := url.Parse(pd.URLs()[0])
	if err != nil {
		t.Fatal(err)
	}

	proxy := httputil.NewSingleHostReverseProxy(behind)

	trickle := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.URL.Path, "/regions/store/") {
			proxy.ServeHTTP(w, r)
			return
		}

		for r.Context().Err() == nil {
			_, _ = w.Write([]byte(" "))
			_ = http.NewResponseController(w).Flush()
			time.Sleep(20 * time.Millisecond)
		}
	}))
	defer trickle.Close()

	pd.Advertise(0, trickle.URL)

	c, err := pdclient.New(pdclient.Config{Endpoints: []string{trickle.URL}, Timeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	_, err = spans(rawSpans(c.RawRegionsOfStore(ctx, 4)))
	if err == nil || ctx.Err() != nil || !strings.Contains(err.Error(), "too little arrived") {
		t.Errorf("got %v, want an end before the caller's", err)
	}
}

func TestRawStores(t *testing.T) {
	pd := newPD(t, pdtest.V8_5)
	pd.EditStore(2, func(s *cluster.Store) { s.State = cluster.Tombstone })
	c := newClient(t, pd.URLs()...)

	var ids []cluster.StoreID
	for batch, err := range c.RawStores(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}

		for _, text := range batch {
			var s struct {
				Store struct {
					ID cluster.StoreID `json:"id"`
				} `json:"store"`
			}

			if err := json.Unmarshal(text, &s); err != nil {
				t.Fatal(err)
			}

			ids = append(ids, s.Store.ID)
		}
	}

	slices.Sort(ids)

	if !slices.Equal(ids, []cluster.StoreID{1, 2, 3, 4}) {
		t.Errorf("stores %v; a Tombstone is one too", ids)
	}

	if text, err := c.RawStore(t.Context(), 2); err != nil || !json.Valid(text) ||
		!strings.Contains(string(text), "Tombstone") {
		t.Errorf("store 2: %s, %v", text, err)
	}

	if _, err := c.RawStore(t.Context(), 77); !errors.Is(err, pdclient.ErrNotFound) {
		t.Errorf("store 77: %v, want ErrNotFound", err)
	}

	for _, body := range []string{`{"count":2,"stores":[{"store":{"id":1},"status":{}}]}`, `{"count":0}`} {
		pd.Inject(pdtest.Fault{On: "GET /stores", Status: 200, Body: body})

		var last error
		for _, err := range c.RawStores(t.Context()) {
			last = err
		}

		if last == nil {
			t.Errorf("took %s", body)
		}
	}
}

func TestRawRegion(t *testing.T) {
	for _, p := range pdtest.Profiles() {
		pd := newPD(t, p)
		c := newClient(t, pd.URLs()...)
		text, ok, err := c.RawRegion(t.Context(), 1003)
		if err != nil || !ok || !json.Valid(text) || text[0] != '{' || text[len(text)-1] != '}' {
			t.Errorf("%v: %s, %v, %v", p, text, ok, err)
		}

		if text, ok, err := c.RawRegion(t.Context(), 5); ok || err != nil || text != nil {
			t.Errorf("%v: unknown Region: %s, %v, %v", p, text, ok, err)
		}

		pd.Inject(pdtest.Fault{On: "GET /region/id/*", Append: "x"})

		if _, _, err := c.RawRegion(t.Context(), 1003); err == nil {
			t.Errorf("%v: took what had garbage behind it", p)
		}
	}
}
