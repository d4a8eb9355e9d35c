package pdclient

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// Sentinels for errors.Is.
var (
	// ErrOutcomeUnknown: a write was sent and no answer came back. PD may or may not have
	// done it, or may still do it.
	ErrOutcomeUnknown = errors.New("outcome unknown")
	// ErrNoLeader: a PD server answered, but it knows no leader.
	ErrNoLeader = errors.New("pd has no leader")
	// ErrNoAnswer: a PD server was silent for as long as the client waits.
	ErrNoAnswer = errors.New("no answer in time")
	// ErrNotFound: PD does not have the object.
	ErrNotFound = errors.New("not found")
	// ErrNotSupported: this version of PD does not have the call.
	ErrNotSupported = errors.New("not supported by this pd")
	// ErrTooOld: this version of PD is not supported at all.
	ErrTooOld = errors.New("pd is too old")
	// ErrPlacementRulesDisabled: placement rules are off (status 412).
	ErrPlacementRulesDisabled = errors.New("placement rules are disabled")
	// ErrPanicked: the handler in PD panicked.
	ErrPanicked = errors.New("pd panicked")
	// ErrNoSpace: etcd accepts no writes, because its file has reached the quota.
	ErrNoSpace = errors.New("etcd's space quota is used up")
	// ErrTLSFile: a TLS file cannot be used.
	ErrTLSFile = errors.New("load tls file")
	// ErrOtherCluster: a PD server belongs to another cluster than the first one that
	// answered.
	ErrOtherCluster = errors.New("another cluster")
)

// OutcomeUnknownError is a write whose answer was lost. It matches
// ErrOutcomeUnknown.
type OutcomeUnknownError struct {
	Method string
	URL    string
	Err    error // what broke
	// Reread is what reading the state afterwards has shown; "" if that was not possible.
	Reread string
}

func (e *OutcomeUnknownError) Error() string {
	s := fmt.Sprintf("%s %s: outcome unknown: %v", e.Method, e.URL, e.Err)
	if e.Reread != "" {
		s += "; read again: " + e.Reread
	}

	return s
}

// Is matches ErrOutcomeUnknown.
func (e *OutcomeUnknownError) Is(target error) bool { return target == ErrOutcomeUnknown }

// OutcomeUnknown is true, for callers that do not know this type.
func (e *OutcomeUnknownError) OutcomeUnknown() bool { return true }

// Unwrap returns what broke.
func (e *OutcomeUnknownError) Unwrap() error { return e.Err }

// Hint says what to do next.
func (e *OutcomeUnknownError) Hint() string {
	return "the request can still take effect; check the state before you repeat it"
}

// DecodeError is an answer of PD that does not match its API.
type DecodeError struct {
	Method string
	URL    string
	Err    error
}

func (e *DecodeError) Error() string {
	cause := e.Err.Error()
	if errors.Is(e.Err, io.ErrUnexpectedEOF) || cause == "unexpected end of JSON input" {
		cause = "truncated JSON"
	}

	return fmt.Sprintf("decode answer of %s %s: %s", e.Method, e.URL, cause)
}

// Unwrap returns the cause.
func (e *DecodeError) Unwrap() error { return e.Err }

// Try is the result of asking one server.
type Try struct {
	Endpoint string
	Err      error
}

// UnreachableError means that no PD server gave a usable answer before the timeout.
type UnreachableError struct {
	Tries []Try // the last answer of each server, in the order they were asked
}

// ErrUnreachable matches every *UnreachableError.
var ErrUnreachable = errors.New("pd unreachable")

func (e *UnreachableError) Error() string {
	var b strings.Builder
	b.WriteString("reach pd: ")

	for i, t := range e.Tries {
		if i > 0 {
			b.WriteString("; ")
		}

		fmt.Fprintf(&b, "%s: %v", t.Endpoint, t.Err)
	}

	return b.String()
}

// Is matches ErrUnreachable.
func (e *UnreachableError) Is(target error) bool { return target == ErrUnreachable }

// Unwrap returns what each server said.
func (e *UnreachableError) Unwrap() []error {
	out := make([]error, len(e.Tries))
	for i, t := range e.Tries {
		out[i] = t.Err
	}

	return out
}

// WrongScheme reports whether all servers behave as if only one side used TLS.
func (e *UnreachableError) WrongScheme() bool {
	for _, t := range e.Tries {
		if !t.wrongScheme() {
			return false
		}
	}

	return len(e.Tries) > 0
}

// Hint says what to check.
func (e *UnreachableError) Hint() string {
	if errors.Is(e, ErrNoLeader) {
		return "pd answers but has no leader: ebb pd health says why"
	}

	for _, t := range e.Tries {
		if hint := t.hint(); hint != "" {
			return hint
		}
	}

	return "check the pd address, the network, and the tls files if pd uses tls; ebb pd health tests each member"
}

// StatusError is an answer of PD with a status other than 2xx.
type StatusError struct {
	Method string
	URL    string
	Status int
	// Code is the error code of PD, such as "PD:core:ErrStoreNotFound" or "input.invalid",
	// if there is one.
	Code string
	// Message is the text of PD without the code.
	Message string

	shape      bodyShape
	retryAfter time.Duration // of a 429 or 503, 0 when PD gave none
}

// hasStatus reports whether PD has answered with a status.
func hasStatus(err error, status int) bool {
	e, answered := errors.AsType[*StatusError](err)
	return answered && e.Status == status
}

// bodyShape is the form of an error in the body of an answer (server/api and
// pkg/utils/apiutil).
type bodyShape int

const (
	// plainText comes from the proxy, the middleware or the router of PD, or from any
	// server in between.
	plainText bodyShape = iota
	// jsonString is the text of an error as a JSON string, from a handler.
	jsonString
	// jsonObject is {code, msg, data}.
	jsonObject
	// gatewayObject is from etcd's JSON gateway: {code, message}, with a gRPC code.
	gatewayObject
)

func (e *StatusError) Error() string {
	s := fmt.Sprintf("%s %s: pd returned %d", e.Method, e.URL, e.Status)
	switch {
	case e.Code != "" && e.Message != "":
		return s + ": [" + e.Code + "] " + e.Message
	case e.Code+e.Message != "":
		return s + ": " + e.Code + e.Message
	}

	return s + " " + strings.ToLower(http.StatusText(e.Status))
}

// Is matches ErrNotFound, ErrNoLeader, ErrNoSpace, ErrPanicked and
// ErrPlacementRulesDisabled.
func (e *StatusError) Is(target error) bool {
	switch target {
	case ErrNotFound:
		return e.Status == http.StatusNotFound && !e.noRoute() || notFoundCodes[e.Code] ||
			e.shape == jsonString && e.Message == "operator not found" // where it has no code
	case ErrNoLeader:
		return e.noLeader()
	case ErrPanicked:
		return e.Status == http.StatusInternalServerError && e.shape == plainText &&
			strings.HasPrefix(e.Message, "PANIC:")
	case ErrNoSpace:
		return e.shape == gatewayObject && strings.Contains(e.Message, "database space exceeded")
	case ErrPlacementRulesDisabled:
		return e.Status == http.StatusPreconditionFailed
	}

	return false
}

// notFoundCodes are the codes that some calls return with status 500 (pkg/errs/errno.go).
var notFoundCodes = map[string]bool{
	"PD:core:ErrStoreNotFound":          true,
	"PD:region:ErrRegionNotFound":       true,
	"PD:operator:ErrOperatorNotFound":   true,
	"PD:scheduler:ErrSchedulerNotFound": true,
	"PD:progress:ErrProgressNotFound":   true,
}

// noRoute reports whether this version does not have the path. The router of PD answers in
// plain text, handlers answer in JSON.
func (e *StatusError) noRoute() bool {
	return e.shape == plainText &&
		(e.Status == http.StatusNotFound || e.Status == http.StatusMethodNotAllowed)
}

// noLeader reports whether the server could not pass the request on to a leader. PD says
// 503 "no leader" (8.x and before), 503 "redirect finds no leader" (later), or 500
// "redirect to not leader" if a follower was taken for the leader.
func (e *StatusError) noLeader() bool {
	if e.shape == gatewayObject {
		return e.Message == "etcdserver: no leader"
	}

	if e.shape != plainText {
		return false
	}

	switch e.Status {
	case http.StatusServiceUnavailable:
		return strings.Contains(e.Message, "no leader")
	case http.StatusInternalServerError:
		return e.Code == "PD:apiutil:ErrRedirectToNotLeader" || e.Message == "redirect to not leader"
	}

	return false
}

// transient reports whether the same read can succeed soon, at this server or another.
func (e *StatusError) transient() bool {
	switch e.Status {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable,
		http.StatusGatewayTimeout:
		return true
	case http.StatusInternalServerError:
		return e.noLeader() || e.starting() || e.redirectFailed()
	}

	return false
}

// redirectFailed reports whether a follower lost the leader while it passed the request
// on.
func (e *StatusError) redirectFailed() bool {
	return e.Code == "PD:apiutil:ErrRedirect" || e.shape == plainText && e.Message == "redirect failed"
}

// starting reports whether the leader does not run the cluster yet. This ends within a
// second after an election, but never in a cluster that was not bootstrapped.
func (e *StatusError) starting() bool {
	return e.Code == "PD:cluster:ErrNotBootstrapped" || e.Code == "PD:server:ErrServerNotStarted"
}

// ambiguous reports whether PD may have done a write in spite of this answer: it comes
// from a server that has passed the request on, or from a timeout of etcd.
func (e *StatusError) ambiguous() bool {
	refused := strings.HasPrefix(e.Code, "PD:operator:") || strings.HasPrefix(e.Code, "PD:schedule:") // by the scheduling service
	return e.Status >= 500 && (e.shape == plainText || e.shape == gatewayObject) && !e.noLeader() && !refused
}

// Hint returns the next step if it is obvious.
func (e *StatusError) Hint() string {
	switch {
	case strings.HasPrefix(e.Message, "need to clean up TTL first"): // it has no code: see server/api/config.go
		return "another tool (a backup or an import) set this for a time: wait until that has expired"
	case e.noLeader():
		return "pd has no leader: ebb pd health says why"
	case e.Status == http.StatusTooManyRequests:
		return "pd limits the rate of this call: wait and try again"
	case e.Code == "PD:core:ErrStoresNotEnough":
		return "add a store or lower max-replicas before taking this one out"
	case e.Code == "PD:core:ErrNoStoreForRegionLeader":
		return "remove evict-leader or grant-leader schedulers from the remaining stores"
	case e.Code == "PD:core:ErrStoreDestroyed":
		return "the store was removed by force, which cannot be cancelled"
	case e.Status >= 300 && e.Status < 400:
		return "give the url that it redirects to as the pd address"
	case e.starting():
		return "pd has no bootstrapped cluster: is this the right pd?"
	}

	return ""
}

// parseStatusError reads an error in any of the forms of bodyShape.
func parseStatusError(method, url string, status int, body []byte) *StatusError {
	e := &StatusError{Method: method, URL: url, Status: status}
	var text *string // null is from a handler, too

	var object struct {
		Code    any    `json:"code"`
		Msg     string `json:"msg"`
		Message string `json:"message"`
	}

	switch {
	case json.Unmarshal(body, &text) == nil:
		e.shape = jsonString
		if text != nil {
			e.Message = *text
		}
	case json.Unmarshal(body, &object) == nil && object.Message != "":
		e.shape, e.Message = gatewayObject, object.Message
	case object.Msg != "":
		e.shape, e.Message = jsonObject, object.Msg
		e.Code, _ = object.Code.(string)
	default:
		e.Message = string(body)
	}

	// Keep one line, so that text of another server cannot look like output of ebb.
	e.Message = clip(strings.Join(strings.Fields(e.Message), " "))
	if rest, ok := strings.CutPrefix(e.Message, "["); ok && e.Code == "" {
		if code, message, ok := strings.Cut(rest, "]"); ok && strings.HasPrefix(code, "PD:") {
			e.Code, e.Message = code, strings.TrimSpace(message)
		}
	}

	return e
}

// clip shortens a stack trace or an HTML page.
func clip(s string) string {
	const most = 2000
	if len(s) <= most {
		return s
	}

	return strings.ToValidUTF8(s[:most], "") + " …"
}
