package pdtest

import (
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

// observerHeader marks the requests of an Observer. Its value is the lead of the observer's clock.
const observerHeader = "Pdtest-Observer"

// Observer is an [http.RoundTripper] that reads the state of a PD without disturbing a test, also from
// another process. Its requests are not recorded as calls and do not use up faults. The only faults that
// it sees are permanent responses with status 200, because those stand for state. A write is a violation.
type Observer struct {
	// Transport sends the requests.
	Transport http.RoundTripper

	lead atomic.Int64
}

// Advance moves the clock of PD's API forward for this observer only. Leases in etcd are not affected.
func (o *Observer) Advance(d time.Duration) { o.lead.Add(int64(d)) }

// Lead returns the sum of the durations that were passed to Advance.
func (o *Observer) Lead() time.Duration { return time.Duration(o.lead.Load()) }

// RoundTrip implements [http.RoundTripper].
func (o *Observer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set(observerHeader, o.Lead().String())

	return o.Transport.RoundTrip(r)
}

// respondToObserver returns the response to a call of an Observer whose clock is ahead by lead.
func (pd *PD) respondToObserver(call Call, member int, lead time.Duration) (status int, body []byte) {
	defer pd.lock()()

	if call.IsWrite() {
		pd.violations = append(pd.violations, "an observer sent "+call.String())
		return http.StatusForbidden, nil
	}

	for _, f := range pd.faults {
		if f.Times < 0 && f.hits >= f.Skip && f.Status == http.StatusOK && call.matches(f.On) {
			return f.Status, []byte(f.Body)
		}
	}

	// A call that only a fault of the test answers is no violation.
	calls, offset, violations := pd.calls, pd.offset, pd.violations
	defer func() { pd.calls, pd.offset, pd.violations = calls, offset, violations }()

	if !strings.HasPrefix(call.Path, "/v3/") {
		pd.offset += lead
	}

	return pd.respondLocked(call, member)
}
