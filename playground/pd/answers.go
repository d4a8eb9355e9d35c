package pd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tikv/pd/pkg/utils/apiutil"
	"github.com/tikv/pd/server"
	"github.com/tikv/pd/server/api"

	"ebb/playground/store"
)

// answers is the HTTP API of an embedded member, with two changes to what it says of
// stores. It shows network_slow_score, as PD 8.5.5 and later do; this one is too old for
// it. And its lists of the Regions of some stores can be incomplete, as PD's are at
// times after an unsafe recovery, until its leader changes.
type answers struct {
	http.Handler // PD's own
	server       *server.Server

	mu      sync.Mutex
	missing map[uint64]int // Regions that the list of a store lacks
	led     time.Time      // since when this member led as that was set
}

// build is a server.HandlerBuilder.
func (a *answers) build(ctx context.Context, srv *server.Server) (handler http.Handler, group apiutil.APIServiceGroup, err error) {
	a.server = srv
	a.Handler, group, err = api.NewHandler(ctx, srv)
	return a, group, err
}

func (a *answers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	change := a.changeOf(r)
	if change == nil {
		a.Handler.ServeHTTP(w, r)
		return
	}

	own := httptest.NewRecorder()
	a.Handler.ServeHTTP(own, r)
	body := own.Body.Bytes()

	if own.Code == http.StatusOK {
		var err error
		if body, err = change(body); err != nil {
			http.Error(w, fmt.Sprintf("change answer of PD: %v", err), http.StatusInternalServerError)
			return
		}
	}

	maps.Copy(w.Header(), own.Header())
	w.WriteHeader(own.Code)
	_, _ = w.Write(body) // a client that went away cannot be told
}

// changeOf returns what is to be done to the answer to a request, which is nothing (nil)
// for all but three. A follower passes on what the leader answers.
func (a *answers) changeOf(r *http.Request) func(body []byte) ([]byte, error) {
	path, ours := strings.CutPrefix(r.URL.Path, "/pd/api/v1/")
	if !ours || r.Method != http.MethodGet || !a.server.GetMember().IsLeader() {
		return nil
	}
	kind, text, _ := strings.Cut(path, "store/")
	id, err := strconv.ParseUint(text, 10, 64)
	switch {
	case path == "stores":
		return a.changeStores
	case err != nil:
		return nil
	case kind == "":
		return a.changeStore
	case kind == "regions/" && a.lacks(id) > 0:
		return func(body []byte) ([]byte, error) { return shorten(body, a.lacks(id)) }
	}
	return nil
}

// changeStores changes the answer about all stores.
func (a *answers) changeStores(body []byte) ([]byte, error) {
	var all struct {
		Count  int               `json:"count"`
		Stores []json.RawMessage `json:"stores"`
	}
	err := json.Unmarshal(body, &all)
	for i := 0; i < len(all.Stores) && err == nil; i++ {
		all.Stores[i], err = a.changeStore(all.Stores[i])
	}
	if err != nil {
		return nil, err
	}
	return json.MarshalIndent(all, "", "  ")
}

// changeStore changes what is said of one store, if something is to be changed there.
func (a *answers) changeStore(body []byte) ([]byte, error) {
	var info struct {
		Store  json.RawMessage            `json:"store"`
		Status map[string]json.RawMessage `json:"status"`
	}
	var meta struct {
		ID uint64 `json:"id"`
	}
	if err := errors.Join(json.Unmarshal(body, &info), json.Unmarshal(info.Store, &meta)); err != nil {
		return nil, err
	}
	fields := a.fieldsOf(meta.ID)
	if len(fields) == 0 {
		return body, nil
	}
	for name, value := range fields {
		var err error
		if info.Status[name], err = json.Marshal(value); err != nil {
			return nil, err
		}
	}
	return json.MarshalIndent(info, "", "  ")
}

// fieldsOf are the fields of a store's status that PD gives otherwise.
func (a *answers) fieldsOf(id uint64) map[string]any {
	rc := a.server.GetRaftCluster()
	if rc == nil {
		return nil
	}
	known := rc.GetStore(id)
	if known == nil {
		return nil
	}
	fields := map[string]any{}
	if scores := store.NetworkSlowScores(known.GetStoreStats()); len(scores) > 0 {
		fields["network_slow_score"] = scores
	}
	if lacks := a.lacks(id); lacks > 0 {
		fields["region_count"] = max(0, known.GetRegionCount()-lacks)
	}
	return fields
}

// lacks returns how many Regions the list of a store lacks.
func (a *answers) lacks(id uint64) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.led.Equal(a.server.GetMember().GetLastLeaderUpdatedTime()) {
		return 0
	}
	return a.missing[id]
}

// LoseRegions makes PD's list of the Regions of a store lack some of them, and its count
// as well, until another member leads. Everything else that PD says stays right.
func (c *Cluster) LoseRegions(ctx context.Context, id uint64, regions int) error {
	name, err := c.Leader(ctx)

	leader, ok := c.member(name).(*embedded)
	if !ok {
		return cmp.Or(err, errors.New("change what PD answers: that needs a playground without --pd-server"))
	}

	a := leader.answers
	a.mu.Lock()
	defer a.mu.Unlock()

	if led := a.server.GetMember().GetLastLeaderUpdatedTime(); !a.led.Equal(led) {
		a.led, a.missing = led, map[uint64]int{}
	}

	a.missing[id] = max(regions, 0)

	return nil
}

// Server returns the leader itself, to give it what would take stores too long to report.
func (c *Cluster) Server(ctx context.Context) (*server.Server, error) {
	name, err := c.Leader(ctx)

	leader, ok := c.member(name).(*embedded)
	if !ok {
		return nil, cmp.Or(err, errors.New("reach into PD: it runs as a pd-server of its own"))
	}

	return leader.server, nil
}

// shorten takes Regions away from the end of a list.
func shorten(body []byte, lacks int) ([]byte, error) {
	var list struct {
		Count   int               `json:"count"`
		Regions []json.RawMessage `json:"regions"`
	}
	if err := json.Unmarshal(body, &list); err != nil {
		return nil, err
	}
	list.Count = max(0, list.Count-lacks)
	list.Regions = list.Regions[:list.Count]
	return json.Marshal(list)
}
