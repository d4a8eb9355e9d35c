package pdtest

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"ebb/pdclient/cluster"
)

func TestGenerationGrowsOnlyWithChanges(t *testing.T) {
	t.Parallel()

	pd := New(t, V8_5, InMemory("http://pd:2379"))
	pd.AddStores(1, 2, 3, 4)
	pd.AddRegions(1, 1, 2, 3)

	send := func(method, path string) {
		response, err := pd.RoundTrip(httptest.NewRequestWithContext(t.Context(), method, "http://pd:2379/pd/api/v1"+path, nil))
		if err != nil {
			t.Fatal(err)
		}

		response.Body.Close()
	}

	for _, c := range []struct {
		name    string
		do      func()
		changes bool
	}{
		{"Store", func() { pd.Store(1) }, false},
		{"Region", func() { pd.Region(1000) }, false},
		{"GET", func() { send(http.MethodGet, "/stores") }, false},
		{"DELETE", func() { send(http.MethodDelete, "/store/4") }, true},
		{"EndScaleIns", pd.EndScaleIns, true},
		{"EditRegion", func() { pd.EditRegion(1000, func(r *cluster.Region) { r.Leader = r.Peers[1] }) }, true},
	} {
		before := pd.Generation()
		c.do()

		if got := pd.Generation() > before; got != c.changes {
			t.Errorf("%s: the generation grew: %v, want %v", c.name, got, c.changes)
		}
	}
}
