package pd

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"

	"github.com/tikv/pd/pkg/utils/apiutil"
	"github.com/tikv/pd/server"
	"github.com/tikv/pd/server/api"

	"ebb/playground/store"
)

// newAPI is a server.HandlerBuilder. It wraps PD's HTTP API to add network_slow_score to stores. PD 8.5.5
// and later report that field, but the embedded PD is older.
func newAPI(ctx context.Context, srv *server.Server) (http.Handler, apiutil.APIServiceGroup, error) {
	own, group, err := api.NewHandler(ctx, srv)

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rc := srv.GetRaftCluster() // nil on a follower, which proxies the leader's response
		if rc == nil || r.Method != http.MethodGet || !storesPath.MatchString(r.URL.Path) {
			own.ServeHTTP(w, r)
			return
		}

		resp := httptest.NewRecorder()
		own.ServeHTTP(resp, r)

		body := storeStatus.ReplaceAllStringFunc(resp.Body.String(), func(head string) string {
			id, _ := strconv.ParseUint(storeStatus.FindStringSubmatch(head)[1], 10, 64)

			s := rc.GetStore(id)
			if s == nil {
				return head
			}

			scores := store.NetworkSlowScores(s.GetStoreStats())
			if len(scores) == 0 {
				return head
			}

			text, _ := json.Marshal(scores) // numbers can always be encoded
			return fmt.Sprintf(`%s"network_slow_score": %s,`, head, text)
		})

		maps.Copy(w.Header(), resp.Header())
		w.WriteHeader(resp.Code)
		fmt.Fprint(w, body)
	}), group, err
}

var (
	storesPath = regexp.MustCompile(`^/pd/api/v1/store(s|/\d+)$`)

	// storeStatus matches a store in PD's response, from its ID to the start of its status.
	storeStatus = regexp.MustCompile(`(?s)"id": (\d+),.*?"status": \{`)
)

// Server returns an embedded member, so that tests can inject state that stores would take too long to
// report. It returns nil if the member is stopped or is a pd-server process.
func (c *Cluster) Server(name string) *server.Server {
	if m, ok := c.member(name).(*embedded); ok {
		return m.server
	}

	return nil
}
