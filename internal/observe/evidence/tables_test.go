package evidence

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/placement"
	"ebb/internal/host/statusapi"
	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
	"ebb/topology"
)

// sessionWithTiDBServers makes a topology with a TiDB server behind each handler.
func sessionWithTiDBServers(t *testing.T, handlers ...http.HandlerFunc) *session.Session {
	t.Helper()
	var text strings.Builder
	text.WriteString("pd_servers:\n  - host: 127.0.0.1\ntidb_servers:\n")

	for i, h := range handlers {
		s := httptest.NewServer(h)
		t.Cleanup(s.Close)

		u, err := url.Parse(s.URL)
		if err != nil {
			t.Fatal(err)
		}

		fmt.Fprintf(&text, "  - {host: 127.0.0.1, port: %d, status_port: %s, deploy_dir: /d%d}\n", 4000+i, u.Port(), i)
	}

	topo, err := topology.Parse("t.yaml", []byte(text.String()))
	if err != nil {
		t.Fatal(err)
	}

	return &session.Session{Conn: new(session.Conn), View: session.View{Topology: topo}}
}

func TestTableNames(t *testing.T) {
	broken := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) }
	notTiDB := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") }
	asked := 0

	works := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/settings" {
			fmt.Fprint(w, `{"port":4000}`)
			return
		}

		asked++

		switch r.URL.Path {
		case "/db-table/45":
			fmt.Fprint(w,
				`{"db_info":{"id":1,"db_name":{"O":"Shop","L":"shop"}},"table_info":{"id":45,"name":{"O":"Orders","L":"orders"},"cols":[{}]},"schema_version":7}`)
		case "/db-table/46":
			http.Error(w, "[schema:1146]Table which ID = 46 does not exist.", http.StatusBadRequest)
		case "/db-table/47":
			http.Error(w, "[schema:1146]Table which ID = 47 does not exist.", http.StatusNotFound)
		default:
			http.Error(w, "[tikv:9001]PD server timeout", http.StatusBadRequest)
		}
	}

	ev := &diagnose.Evidence{Snapshot: new(cluster.Snapshot)}
	ev.Forecast = &placement.Forecast{Blocked: []placement.BlockedRegions{
		{Rule: "tiflash/table-45-r"},
		{Rule: "TiDB_DDL_46/table_rule_46_0"},
		{Rule: "TiDB_DDL_46/partition_rule_47_0"},
	}}

	Describe(t.Context(), sessionWithTiDBServers(t, broken, notTiDB, works), ev)

	want := map[cluster.Table]cluster.TableInfo{
		{ID: 45}: {Name: "Shop.Orders"}, {ID: 46}: {Gone: true}, {ID: 47}: {Gone: true},
	}
	if !maps.Equal(ev.Tables, want) {
		t.Errorf("names %+v, want %+v", ev.Tables, want)
	}

	// The owner is unknown: no names, and no error either.
	if got := TableNames(t.Context(), sessionWithTiDBServers(t, broken), []cluster.Table{{ID: 45}}); len(got) != 0 {
		t.Errorf("names %+v", got)
	}

	// Neither another error of TiDB nor the 404 of another server shows that a table was dropped.
	if got := TableNames(t.Context(), sessionWithTiDBServers(t, works, http.NotFound), []cluster.Table{{ID: 48}}); len(got) != 0 {
		t.Errorf("names %+v", got)
	}

	if got := TableNames(t.Context(), new(session.Session), []cluster.Table{{ID: 45}}); len(got) != 0 {
		t.Errorf("names %+v without a topology", got)
	}

	many := slices.Repeat([]cluster.Table{{ID: 45}}, 1000)
	asked = 0
	TableNames(t.Context(), sessionWithTiDBServers(t, works), many)

	if asked != statusapi.MaxTableNames {
		t.Errorf("asked %d times, want %d", asked, statusapi.MaxTableNames)
	}
}

// A TiDB of another keyspace reports a table as missing, which must not count as dropped.
func TestTableNamesInKeyspaces(t *testing.T) {
	serving := func(keyspace string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/settings":
				fmt.Fprintf(w, `{"keyspace-name":%q}`, keyspace)
			case r.URL.Path == "/db-table/45" && keyspace == "shop":
				fmt.Fprint(w, `{"db_info":{"db_name":{"O":"Shop"}},"table_info":{"name":{"O":"Orders"}}}`)
			default:
				http.Error(w, "[schema:1146]Table which ID = 45 does not exist.", http.StatusNotFound)
			}
		}
	}

	pd := pdtest.New(t, pdtest.V26_3)
	pd.Inject(pdtest.Fault{On: "GET /pd/api/v2/keyspaces/shop", Status: 200, Body: `{"id":7}`})
	pd.Inject(pdtest.Fault{On: "GET /pd/api/v2/keyspaces/blog", Status: 200, Body: `{"id":8}`})
	pd.Inject(pdtest.Fault{On: "GET /pd/api/v2/keyspaces/lost", Status: 500, Body: `"keyspace does not exist"`})

	client, err := pdclient.New(pdclient.Config{Endpoints: pd.URLs()})
	if err != nil {
		t.Fatal(err)
	}

	sess := sessionWithTiDBServers(t, http.NotFound, serving(""), serving("lost"), serving("blog"), serving("shop"))
	sess.PD = client

	ev := &diagnose.Evidence{Snapshot: new(cluster.Snapshot)}
	ev.Forecast = &placement.Forecast{Blocked: []placement.BlockedRegions{
		{Rule: "tiflash/keyspace-7-table-45-r"},
		{Rule: "tiflash/keyspace-8-table-45-r"},
		{Rule: "tiflash/keyspace-0-table-45-r"}, // no TiDB serves it
	}}
	Describe(t.Context(), sess, ev)

	want := map[cluster.Table]cluster.TableInfo{
		{Keyspace: cluster.Keyspace{ID: 7, Valid: true}, ID: 45}: {Name: "Shop.Orders"},
		{Keyspace: cluster.Keyspace{ID: 8, Valid: true}, ID: 45}: {Gone: true},
	}
	if !maps.Equal(ev.Tables, want) {
		t.Errorf("names %+v, want %+v", ev.Tables, want)
	}
}
