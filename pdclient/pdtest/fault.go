package pdtest

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"time"
)

// Fault is an error to inject into requests. Several effects can be combined.
type Fault struct {
	// On is a pattern as in Made, "*" or "" for every request.
	On string
	// Skip is the number of matching requests before the fault.
	Skip int
	// Times is the number of requests with the fault: 1 by default, all if negative.
	Times int
	// Member is the number of a member, from 1, at whose door the fault happens,
	// before it passes the request on if it does not lead. 0 is at the leader.
	Member int

	Delay time.Duration
	// Status and Body replace the answer. The request has no effect.
	Status int
	Body   string
	Header http.Header
	// Cut breaks the connection instead of answering; the request has no effect.
	Cut bool
	// LoseReply carries the request out and then breaks the connection.
	LoseReply bool
	// Hang never answers. The request has no effect.
	Hang bool
	// Truncate ends the body after so many bytes, properly, so that only its content
	// tells; CutBody breaks the connection there instead.
	Truncate int
	CutBody  bool
	// Append puts garbage behind the body.
	Append string
	// Then is called after the request, before the answer: to change the leader or
	// the state in between.
	Then func(*PD)

	hits int // requests so far, without and with the fault
}

// onlyLate reports whether the fault changes nothing but the time of the answer.
func (f *Fault) onlyLate() bool {
	return f.Status == 0 && !f.LoseReply && f.Truncate == 0 && !f.CutBody && f.Append == "" && f.Then == nil
}

// Inject adds a fault. Faults are looked at in the order of their injection; the
// first that matches is used.
func (pd *PD) Inject(f Fault) {
	if f.Times == 0 {
		f.Times = 1
	}

	pd.mu.Lock()
	defer pd.mu.Unlock()

	pd.faults = append(pd.faults, &f)
}

// Unused lists the faults that never hit a request.
func (pd *PD) Unused() []string {
	pd.mu.Lock()
	defer pd.mu.Unlock()

	var out []string
	for _, f := range pd.faults {
		if f.hits <= f.Skip {
			out = append(out, fmt.Sprintf("fault on %q", f.On))
		}
	}

	return out
}

// takeFault finds the fault for a request at a member's door.
func (pd *PD) takeFault(r *http.Request, member int) *Fault {
	pd.mu.Lock()
	defer pd.mu.Unlock()

	for _, f := range pd.faults {
		here := f.Member == member+1 || f.Member == 0 && member == pd.leader
		if !here || f.On != "" && !matches(f.On, r.Method+" "+pathOf(r)) || f.Times > 0 && f.hits >= f.Skip+f.Times {
			continue
		}

		if f.hits++; f.hits > f.Skip {
			return f
		}
	}

	return nil
}

func (m *member) serveFault(w http.ResponseWriter, r *http.Request, f *Fault) {
	wait := time.After(f.Delay)
	if f.Hang {
		_, _ = io.Copy(io.Discard, r.Body) // or the server does not see that the caller has gone
		wait = nil
	}

	select {
	case <-wait:
	case <-r.Context().Done():
		panic(http.ErrAbortHandler)
	case <-m.pd.closing:
		panic(http.ErrAbortHandler)
	}

	if f.Cut {
		panic(http.ErrAbortHandler)
	}

	w.Header().Set("Date", m.pd.Now().UTC().Format(http.TimeFormat)) // of the answer, as in PD

	if f.onlyLate() {
		m.pass(w, r) // also an answer that never ends
		return
	}

	answer := httptest.NewRecorder()

	if f.Status != 0 {
		maps.Copy(answer.Header(), f.Header)
		answer.WriteHeader(f.Status)
		_, _ = answer.WriteString(f.Body)
	} else {
		m.pass(answer, r)
	}

	if f.Then != nil {
		f.Then(m.pd)
	}

	if f.LoseReply {
		panic(http.ErrAbortHandler)
	}

	body := answer.Body.Bytes()
	if f.Truncate > 0 && f.Truncate < len(body) {
		body = body[:f.Truncate]
	}

	maps.Copy(w.Header(), answer.Header())
	w.WriteHeader(answer.Code)

	_, _ = w.Write(append(body, f.Append...))
	if f.CutBody {
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
}
