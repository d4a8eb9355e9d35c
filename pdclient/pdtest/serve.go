package pdtest

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"ebb/pdclient/cluster"
)

// Fault is an error to inject into requests. Several effects can be combined.
type Fault struct {
	// On is a pattern as in Made; "" for every request.
	On string
	// Skip is the number of matching requests before the fault.
	Skip int
	// Times is the number of requests with the fault: 1 by default, all if negative.
	Times int
	// Member is the member, counted from 1, at which the fault occurs, before a follower forwards the
	// request. 0 means the leader.
	Member int

	Delay time.Duration
	// Status and Body replace the response. The request has no effect.
	Status int
	Body   string
	// Cut closes the connection without a response, and Hang never responds. The request has no effect.
	Cut, Hang bool
	// LoseReply carries the request out and then breaks the connection.
	LoseReply bool
	// Truncate shortens the body to this many bytes but keeps the HTTP response valid. CutBody breaks the
	// connection at the end of the body instead.
	Truncate int
	CutBody  bool
	// Append puts garbage behind the body.
	Append string
	// Then is called after the request is applied and before the response is sent.
	Then func(*PD)

	hits int // requests so far, without and with the fault
}

// ClearFaults removes all faults.
func (pd *PD) ClearFaults() {
	defer pd.lock()()

	pd.faults = nil
}

// Inject adds a fault. Of those that match a request, the first is used.
func (pd *PD) Inject(f Fault) {
	defer pd.lock()()

	f.On, f.Times = cmp.Or(f.On, "*"), cmp.Or(f.Times, 1)
	pd.faults = append(pd.faults, &f)
}

// UnusedFaults lists the faults that never hit a request.
func (pd *PD) UnusedFaults() (unused []string) {
	defer pd.lock()()

	for _, f := range pd.faults {
		if f.hits <= f.Skip {
			unused = append(unused, "fault on "+f.On)
		}
	}

	return unused
}

// findFault finds the fault for a request at a member, or at the leader behind it. Without one it
// returns a fault that does nothing.
func (pd *PD) findFault(c Call, member int) Fault {
	defer pd.readLock()()

	passesOn := !strings.HasPrefix(c.Path, "/v3/") && c.Path != "/metrics" // each member has an etcd of its own

	for _, f := range pd.faults {
		at := cmp.Or(f.Member, pd.leader+1) - 1
		here := at == member || passesOn && at == pd.leader && at >= 0

		if here && c.matches(f.On) && (f.Times < 0 || f.hits < f.Skip+f.Times) {
			f.hits++
			if f.hits > f.Skip {
				return *f
			}
		}
	}

	return Fault{}
}

// serve handles a request at a member. It panics with http.ErrAbortHandler to break the connection.
func (pd *PD) serve(w http.ResponseWriter, r *http.Request, member int) {
	text, err := io.ReadAll(r.Body)
	call := Call{
		Method: r.Method,
		Path:   strings.TrimPrefix(r.URL.Path, "/pd/api/v1"),
		Query:  r.URL.Query(),
		Body:   string(text),
	}

	if header := r.Header.Get(observerHeader); header != "" {
		lead, _ := time.ParseDuration(header) // Observer has formatted it
		status, body := pd.respondToObserver(call, member, lead)
		w.Header().Set("Date", pd.Now().Add(lead).UTC().Format(http.TimeFormat))
		w.WriteHeader(status)
		_, _ = w.Write(body)

		return
	}

	f := pd.findFault(call, member)
	if f.Hang {
		f.Delay = time.Hour
	}

	if f.Delay > 0 { // an expired timer in a synctest bubble can crash the race detector (go.dev/issue/78156)
		select {
		case <-time.After(f.Delay):
		case <-r.Context().Done():
		}
	}

	if err != nil || f.Cut || r.Context().Err() != nil {
		panic(http.ErrAbortHandler)
	}

	w.Header().Set("Date", pd.Now().UTC().Format(http.TimeFormat))

	status, body := f.Status, []byte(f.Body)
	if status == 0 {
		status, body = pd.respond(call, member)
	}

	if f.Then != nil {
		f.Then(pd)
	}

	if f.LoseReply {
		panic(http.ErrAbortHandler)
	}

	if f.Truncate > 0 {
		body = body[:min(f.Truncate, len(body))]
	}

	w.WriteHeader(status)
	_, _ = w.Write(append(body, f.Append...))

	if f.CutBody {
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
}

// respond applies a call and returns the response.
func (pd *PD) respond(call Call, member int) (status int, body []byte) {
	if call.Method == http.MethodGet || strings.HasPrefix(call.Path, "/v3/kv/") || strings.HasPrefix(call.Path, "/v3/lease/") {
		defer pd.readLock()()
	} else {
		defer pd.lock()()
	}

	return pd.respondLocked(call, member)
}

func (pd *PD) respondLocked(call Call, member int) (status int, body []byte) {
	var value any

	switch {
	case strings.HasPrefix(call.Path, "/v3/"):
		pd.calls = append(pd.calls, call)
		value = pd.respondEtcd(call, member)
	case call.Path == "/metrics":
		value = plain(fmt.Sprintf("etcd_server_quota_backend_bytes %g", float64(pd.Etcd.Database.quota())))
	case pd.leader < 0 && pd.profile >= V26_3:
		value = reply{503, plain("[PD:apiutil:ErrRedirectNoLeader]redirect finds no leader")}
	case pd.leader < 0, pd.Etcd.Full && pd.Etcd.Database.StopsPD:
		value = reply{503, plain("no leader")}
	default:
		pd.calls = append(pd.calls, call)
		value = pd.route(call)
	}

	r, isReply := value.(reply)
	if !isReply {
		r = reply{200, value}
	}

	if text, isPlain := r.body.(plain); isPlain {
		return r.status, []byte(text + "\n")
	}

	body, err := json.Marshal(r.body, asPD)
	if err != nil {
		panic(err)
	}

	return r.status, body
}

type (
	object = map[string]any
	// reply is a response with a status other than 200.
	reply struct {
		status int
		body   any
	}
	// plain is a body that is not JSON, as PD's router and proxy return it.
	plain string
)

var noRoute = reply{404, plain("404 page not found")}

// refuse returns an error in the format of most handlers: a JSON string.
func refuse(status int, format string, args ...any) reply {
	return reply{status, fmt.Sprintf(format, args...)}
}

// asPD prints keys and peers as PD does.
var asPD = json.JoinOptions(json.Deterministic(true), jsontext.AllowInvalidUTF8(true), json.WithMarshalers(
	json.JoinMarshalers(
		json.MarshalFunc(func(key []byte) ([]byte, error) { return fmt.Appendf(nil, `"%X"`, key), nil }),
		json.MarshalFunc(func(p cluster.Peer) ([]byte, error) {
			return json.Marshal(wirePeer{
				ID: p.ID, StoreID: p.StoreID, Role: p.Role, RoleName: p.Role.String(), IsWitness: p.IsWitness,
			}, json.OmitZeroStructFields(true))
		}),
	)))

type wirePeer struct {
	ID        uint64           `json:"id"`
	StoreID   cluster.StoreID  `json:"store_id"`
	Role      cluster.PeerRole `json:"role"`
	RoleName  string           `json:"role_name"`
	IsWitness bool             `json:"is_witness"`
}
