package pdclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"ebb/internal/x/lists"
)

// Sentinels for errors.Is.
var (
	// ErrOutcomeUnknown means that a write was sent but no response arrived. PD may have applied it, or
	// may still do so.
	ErrOutcomeUnknown error = outcomeUnknownError{}
	// ErrUnreachable matches every *UnreachableError.
	ErrUnreachable = errors.New("PD unreachable")
	// ErrNoLeader means that a PD server responded but has no leader.
	ErrNoLeader = errors.New("PD has no leader")
	// ErrNoResponse means that a PD server accepted the connection but did not respond in time.
	ErrNoResponse = errors.New("no response in time")
	// ErrNotFound means that the object does not exist in PD.
	ErrNotFound = errors.New("not found")
	// ErrNotSupported means that this version of PD lacks the API.
	ErrNotSupported = errors.New("not supported by this PD")
	// ErrPanicked means that PD's handler panicked.
	ErrPanicked = errors.New("PD panicked")
	// ErrNoSpace means that etcd rejects writes because its database has reached the quota.
	ErrNoSpace = errors.New("etcd's space quota is exceeded")
	// ErrTLSFile means that a TLS file cannot be loaded.
	ErrTLSFile = errors.New("load TLS file")
	// ErrOtherCluster means that a PD server does not belong to the cluster to which the client is pinned.
	ErrOtherCluster = errors.New("another cluster")

	errTooOld = errors.New("PD is too old")
)

type outcomeUnknownError struct{}

func (outcomeUnknownError) Error() string { return "outcome unknown" }

// OutcomeUnknown lets callers detect the error without importing this package.
func (outcomeUnknownError) OutcomeUnknown() bool { return true }

func (outcomeUnknownError) Hint() string {
	return "the request may still take effect; check the state before you retry"
}

// UnreachableError means that no PD server returned a usable response before the retries ended.
type UnreachableError struct {
	Tries []ServerError // the last failure of each server, in order of first contact
}

// ServerError is a failed request to one server.
type ServerError struct {
	Endpoint string
	Err      error
}

// add records the failures of one attempt. It keeps the latest failure of each server.
func (e *UnreachableError) add(tries []ServerError) {
	for _, t := range tries {
		i := slices.IndexFunc(e.Tries, func(before ServerError) bool { return before.Endpoint == t.Endpoint })
		if i < 0 {
			e.Tries = append(e.Tries, t)
		} else if !errors.Is(t.Err, context.DeadlineExceeded) { // the earlier error is more informative
			e.Tries[i] = t
		}
	}
}

// lacksMajority reports whether at least two servers, and a majority, accepted no connection, in which
// case no election can succeed. Only configured endpoints count as down, because an advertised address may
// just be unreachable from here.
func (e *UnreachableError) lacksMajority(endpoints []string) bool {
	down := lists.Where(e.Tries, func(t ServerError) bool {
		_, responded := errors.AsType[*StatusError](t.Err)
		runs := responded || errors.Is(t.Err, ErrNoResponse) || errors.Is(t.Err, ErrNoLeader)

		return !runs && slices.Contains(endpoints, t.Endpoint)
	})

	return len(down) > 1 && 2*len(down) > len(e.Tries)
}

func (e *UnreachableError) Error() string {
	failures := lists.Map(e.Tries, func(t ServerError) string { return t.Endpoint + ": " + t.Err.Error() })

	return "reach PD: " + strings.Join(failures, "; ")
}

// Unwrap returns ErrUnreachable and the error of each server. It omits a 404, which comes from a server
// that is not PD: callers must not mistake it for a missing lock or scheduler.
func (e *UnreachableError) Unwrap() []error {
	all := []error{ErrUnreachable}
	for _, t := range e.Tries {
		if !hasStatus(t.Err, http.StatusNotFound) {
			all = append(all, t.Err)
		}
	}

	return all
}

// WrongScheme reports whether all servers behave as if only one side used TLS.
func (e *UnreachableError) WrongScheme() bool {
	return len(e.Tries) > 0 && !slices.ContainsFunc(e.Tries, func(t ServerError) bool { return !isWrongScheme(t.Err) })
}

// isWrongScheme reports whether err suggests that only one side uses TLS. PD closes or resets the connection
// in that case; other servers return an error response.
func isWrongScheme(err error) bool {
	return errors.Is(err, io.EOF) ||
		errors.Is(err, syscall.ECONNRESET) ||
		errors.As(err, new(tls.RecordHeaderError)) ||
		strings.Contains(err.Error(), "HTTP request to an HTTPS server")
}

// otherPorts are the default ports of other servers in tiup.
var otherPorts = map[string]string{
	"2380":  "PD's peer port",
	"3000":  "Grafana's port",
	"4000":  "TiDB's SQL port",
	"9090":  "Prometheus's port",
	"10080": "TiDB's status port",
	"20160": "TiKV's port",
	"20180": "TiKV's status port",
}

// Hint names the mistake in an endpoint if the error or the port shows it.
func (e *UnreachableError) Hint() string {
	if errors.Is(e, ErrNoLeader) {
		return "PD responds but has no leader; check that a majority of its members are running"
	}

	for _, t := range e.Tries {
		scheme, host, _ := strings.Cut(t.Endpoint, "://")
		port := host[strings.LastIndex(host, ":")+1:]
		off, isOff := errors.AsType[*GatewayOffError](t.Err)
		status, responded := errors.AsType[*StatusError](t.Err)

		switch {
		case isOff:
			return off.Hint()
		case otherPorts[port] != "":
			return fmt.Sprintf("%s is usually %s; try PD's client port, 2379", port, otherPorts[port])
		case isWrongScheme(t.Err) && scheme == "https":
			return "if PD does not use TLS, set enable_tls: false in the topology, or use -u http://" + host +
				" without TLS files"
		case isWrongScheme(t.Err):
			return "if PD uses TLS, set enable_tls: true in the topology, or use -u https://" + host +
				" with the TLS files"
		case errors.As(t.Err, new(x509.UnknownAuthorityError)):
			return "specify the cluster's CA with --cacert FILE, such as tls/ca.crt in the directory of the cluster"
		case strings.Contains(t.Err.Error(), "remote error: tls:"):
			return "PD requires a client certificate of the cluster: specify --cert FILE and --key FILE"
		case errors.Is(t.Err, ErrNotSupported):
			return host + " is not PD; PD's client port is usually 2379"
		case responded && status.Hint() != "":
			return status.Hint()
		}
	}

	return "check the PD address, the network, and the TLS files if PD uses TLS"
}

// StatusError is a response from PD with a status other than 2xx.
type StatusError struct {
	Status int
	// Code is the error code of PD, such as "PD:core:ErrStoreNotFound", if there is one.
	Code string
	// Message is the text of PD without the code.
	Message string

	base, name string // as in response
	kind       error  // the sentinel that it matches, if any
	// handled is set if the response came from a PD handler, rather than from PD's proxy or router, etcd,
	// or an intermediate server.
	handled bool
}

var (
	codedMessage = regexp.MustCompile(`^\[(PD:[^\]]*)\] ?(.*)`)
	// notFoundCode matches the codes that some calls return with status 500 (pkg/errs/errno.go).
	notFoundCode = regexp.MustCompile(`:Err(Store|Region|Operator|Scheduler)NotFound$`)
)

// newStatusError reads an error in any of its forms (server/api and pkg/utils/apiutil): a JSON
// string, null or {code, msg} from a handler, {code, message} from etcd's gateway, or plain text.
func newStatusError(a *response, resp *http.Response) *StatusError {
	e := &StatusError{Status: resp.StatusCode, base: a.base, name: a.name}

	var object struct{ Msg, Message string }

	_ = json.Unmarshal(a.body, &object)
	e.handled = object.Msg != "" || json.Unmarshal(a.body, &object.Msg) == nil
	plain := !e.handled && object.Message == ""

	text := cmp.Or(object.Msg, object.Message)
	if e.Status/100 == 3 {
		text = "it redirects to " + resp.Header.Get("Location")
	} else if plain {
		text = string(a.body)
	}

	// Keep one line, so that text of another server cannot look like output of ebb.
	e.Message = strings.Join(strings.Fields(fmt.Sprintf("%.2000s", text)), " ")
	if m := codedMessage.FindStringSubmatch(e.Message); m != nil {
		e.Code, e.Message = m[1], m[2]
	}

	switch {
	case plain && (e.Status == http.StatusNotFound || e.Status == http.StatusMethodNotAllowed):
		e.kind = ErrNotSupported
	case e.Status == http.StatusNotFound, notFoundCode.MatchString(e.Code), text == "operator not found":
		e.kind = ErrNotFound
	case plain && strings.HasPrefix(text, "PANIC:"):
		e.kind = ErrPanicked
	case !e.handled && strings.Contains(text, "database space exceeded"):
		e.kind = ErrNoSpace

	// The message is "no leader" (8.x and earlier), "redirect finds no leader" (later), or "redirect to
	// not leader" if a follower was mistaken for the leader.
	case !e.handled && e.Status == http.StatusServiceUnavailable && strings.Contains(text, "no leader"),
		plain && e.Message == "redirect to not leader":
		e.kind = ErrNoLeader
	}

	return e
}

func (e *StatusError) Error() string {
	text := cmp.Or(e.Message, strings.ToLower(http.StatusText(e.Status)))
	if e.Code != "" {
		text = "[" + e.Code + "] " + text
	}

	return fmt.Sprintf("%s: PD returned %d: %s", e.name, e.Status, text)
}

// Unwrap returns the matching sentinel error, or nil.
func (e *StatusError) Unwrap() error { return e.kind }

// hasStatus reports whether err is a *StatusError with the given HTTP status.
func hasStatus(err error, status int) bool {
	e, responded := errors.AsType[*StatusError](err)
	return responded && e.Status == status
}

// isAmbiguous reports whether a write may have been applied despite this error, because the error comes from
// a forwarding server or an etcd timeout.
func (e *StatusError) isAmbiguous() bool {
	// The scheduling service refuses in plain text.
	refused := strings.HasPrefix(e.Code, "PD:operator:") || strings.HasPrefix(e.Code, "PD:schedule:")

	return e.Status >= 500 && !e.handled && !errors.Is(e, ErrNoLeader) && !refused
}

var hintsByCode = map[string]string{
	"PD:core:ErrStoresNotEnough":        "add a store before you take this store offline",
	"PD:core:ErrNoStoreForRegionLeader": "remove evict-leader or grant-leader from the remaining stores",
	"PD:core:ErrStoreDestroyed":         "the store was removed by force, which cannot be cancelled",
	"PD:cluster:ErrNotBootstrapped":     "PD has no bootstrapped cluster; check the PD address",
}

// Hint returns the next step if it is obvious.
func (e *StatusError) Hint() string {
	switch {
	case strings.HasPrefix(e.Message, "need to clean up TTL first"): // no code: see server/api/config.go
		return "another tool (a backup or an import) set this temporarily; wait until the setting expires"
	case errors.Is(e, ErrNoLeader):
		return "PD has no leader; check that a majority of its members are running"
	case errors.Is(e, ErrNoSpace):
		return "PD's database is full; compact and defragment it, then clear the alarm"
	case e.Status == http.StatusTooManyRequests:
		return "PD is rate limiting this request; wait and retry"
	case e.Status/100 == 3:
		return "use the URL that it redirects to as the PD address"
	}

	return hintsByCode[e.Code]
}
