package pdtest

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"reflect"
	"strconv"
	"strings"

	"ebb/internal/cluster"
)

const (
	apiPrefix   = "/pd/api/v1"
	apiV2Prefix = "/pd/api/v2"
)

// request is what a handler gets; the state is locked meanwhile.
type request struct {
	*http.Request
	text string
	body map[string]any // of text, if that is an object
}

// id is the one in the path.
func (r *request) id() uint64 {
	n, _ := strconv.ParseUint(r.PathValue("id"), 10, 64) // answer has checked it
	return n
}

func (r *request) storeID() cluster.StoreID { return cluster.StoreID(r.id()) }

// reply is what a handler answers: JSON, or plain text.
type reply struct {
	status int
	body   any
}

// plain is a body that is not JSON, as PD's router and proxy answer.
type plain string

func ok(body any) reply { return reply{http.StatusOK, body} }

// failed is an error as most handlers answer it: a JSON string.
func failed(status int, format string, args ...any) reply {
	return reply{status, fmt.Sprintf(format, args...)}
}

var notFound = reply{http.StatusNotFound, plain("404 page not found")}

// since is a handler that older versions do not have.
func (pd *PD) since(first Profile, handle func(*request) reply) func(*request) reply {
	if pd.profile < first {
		return func(*request) reply { return notFound }
	}

	return handle
}

// newRoutes has all calls of the API.
func (pd *PD) newRoutes() *http.ServeMux {
	mux := http.NewServeMux()
	for on, handle := range map[string]func(*request) reply{
		"GET /members": pd.getMembers,
		"GET /health":  pd.getHealth,
		"GET /version": pd.getStatus,
		"GET /status":  pd.getStatus,

		"GET /stores":                     pd.getStores,
		"GET /store/{id}":                 pd.getStore,
		"DELETE /store/{id}":              pd.deleteStore,
		"POST /store/{id}/state":          pd.setStoreState,
		"POST /store/{id}/limit":          pd.setLimit,
		"GET /stores/limit":               pd.getLimits,
		"DELETE /stores/remove-tombstone": pd.removeTombstones,

		"GET /regions/key":                pd.scanRegions,
		"GET /regions/store/{id}":         pd.storeRegions,
		"GET /regions/check/empty-region": pd.emptyRegions,
		"GET /regions/check/miss-peer":    pd.lackingPeers,
		"GET /regions/count":              pd.countRegions,
		"GET /regions/range-holes":        pd.getHoles,
		"GET /region/id/{id}":             pd.getRegion,
		"GET /stats/region":               pd.getStats,

		"GET /operators":         pd.getOperators,
		"POST /operators":        pd.addOperator,
		"GET /operators/records": pd.getRecords,
		"GET /operators/{id}":    pd.getOperator,

		"GET /config":                                 pd.getConfig,
		"POST /config":                                pd.setConfig,
		"GET /config/schedule":                        func(*request) reply { return ok(pd.section("schedule.")) },
		"GET /config/replicate":                       func(*request) reply { return ok(pd.section("replication.")) },
		"GET /config/rules":                           pd.getRules,
		"GET /config/rule_groups":                     pd.getRuleGroups,
		"GET /config/region-label/rules":              pd.getLabelRules,
		"POST /schedulers":                            pd.addScheduler,
		"DELETE /schedulers/{name}":                   pd.removeScheduler,
		"GET /scheduler-config/{name}/list":           pd.getEvicting,
		"GET /checker/{name}":                         pd.getChecker,
		"GET /admin/unsafe/remove-failed-stores/show": pd.getRecovery,

		"GET " + apiV2Prefix + "/ms/members/tso": func(*request) reply {
			return failed(http.StatusNotFound, "not support micro service")
		},
		"GET " + apiV2Prefix + "/maintenance":                  pd.since(V26_3, pd.getMaintenance),
		"PUT " + apiV2Prefix + "/maintenance/{kind}/{task}":    pd.since(V26_3, pd.startMaintenance),
		"DELETE " + apiV2Prefix + "/maintenance/{kind}/{task}": pd.since(V26_3, pd.endMaintenance),
	} {
		if !strings.Contains(on, apiV2Prefix) {
			on = strings.Replace(on, " ", " "+apiPrefix, 1)
		}

		mux.HandleFunc(on, pd.handler(handle))
	}

	mux.HandleFunc("/", pd.handler(func(r *request) reply {
		pd.violate("%s %s: pd has no such call", r.Method, r.URL.Path)
		return notFound
	}))

	return mux
}

// handler logs a request and answers it.
func (pd *PD) handler(handle func(*request) reply) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		text, err := io.ReadAll(r.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}

		req := &request{Request: r, text: string(text)}
		_ = json.Unmarshal(text, &req.body) // handlers refuse what is missing

		pd.answer(w, func() reply {
			pd.calls = append(pd.calls, Call{Method: r.Method, Path: pathOf(r), Query: r.URL.Query(), Body: req.text})

			if name := r.PathValue("id"); name != "" && req.id() == 0 { // as PD's checks of parameters answer
				return reply{
					http.StatusBadRequest,
					map[string]string{"code": "input.invalid", "msg": "parse " + name + ": invalid syntax"},
				}
			}

			return handle(req)
		})
	}
}

// pathOf is the path below the API's prefix.
func pathOf(r *http.Request) string { return strings.TrimPrefix(r.URL.Path, apiPrefix) }

// answer locks the state for a handler, and sends what it returns.
func (pd *PD) answer(w http.ResponseWriter, handle func() reply) {
	pd.mu.Lock()
	a := handle()
	data, err := json.Marshal(a.body)
	pd.mu.Unlock()

	if text, is := a.body.(plain); is {
		http.Error(w, string(text), a.status)
	} else if err != nil { // so PD answers for a number that JSON does not have
		http.Error(w, err.Error(), http.StatusInternalServerError)
	} else {
		w.Header().Set("Content-Type", "application/json; charset=UTF-8")
		w.WriteHeader(a.status)
		_, _ = w.Write(data)
	}
}

// withoutZeros leaves out what PD leaves out of its records.
func withoutZeros(record map[string]any) map[string]any {
	maps.DeleteFunc(record, func(_ string, v any) bool { return reflect.ValueOf(v).IsZero() })
	return record
}

func hexKey(key []byte) string { return strings.ToUpper(hex.EncodeToString(key)) }
