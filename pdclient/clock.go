package pdclient

import (
	"time"
)

// clockTolerance is how far a Date header may contradict a clockOffset without changing it. The header
// has a resolution of one second, so following every response would make the time jitter.
const clockTolerance = 1500 * time.Millisecond

// A clockOffset is how far PD's clock is ahead of the local one. The zero value means that no response has been seen.
type clockOffset struct {
	value      time.Duration
	isObserved bool
}

// observe updates the offset from the Date header of a response. sent and received are the local times
// of the request and of the response. A follower only provides the first value, because the clocks of the
// members can differ.
func (o *clockOffset) observe(date, sent, received time.Time, isLeader bool) {
	if date.IsZero() || o.isObserved && !isLeader {
		return
	}

	o.isObserved = true

	// PD wrote the header between sent and received, and truncated it to a second.
	least, most := date.Sub(received), date.Add(time.Second).Sub(sent)
	isPlausible := func(d time.Duration) bool { return least-clockTolerance <= d && d <= most+clockTolerance }

	switch {
	case isPlausible(o.value):
	case isPlausible(0):
		o.value = 0
	default:
		o.value = least + time.Second/2
	}
}

// Now returns the time on PD's clock, in the local time zone, without sending a request. It is the local
// time, corrected by the offset that the Date headers of the responses have shown. An offset of up to
// about 2 s counts as 0, and so does the offset before the first response. The result has no monotonic
// clock reading and can jump, so it is not suitable for timeouts.
func (c *Client) Now() time.Time { return c.config.Now().Round(0).Add(c.ClockLead()) }

// ClockLead returns how far [Client.Now] is ahead of the local time. It is negative if PD's clock is behind.
func (c *Client) ClockLead() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()

	return c.clock.value
}

// observeClock records the Date header of a response that has just arrived from base.
func (c *Client) observeClock(base string, date, sent time.Time) {
	received := c.config.Now()

	c.mu.Lock()
	defer c.mu.Unlock()

	c.clock.observe(date, sent, received, base == c.target)
}
