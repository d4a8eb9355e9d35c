package pdclient

import (
	"testing"
	"time"

	"ebb/pdclient/pdtest"
)

func TestNowFollowsPD(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1)
	pd.StopClock()

	local := pd.Now().Truncate(time.Second)
	config := Config{Endpoints: pd.URLs(), Now: func() time.Time { return local }}

	c, err := New(config)
	must(t, err)
	checkEqual(t, c.Now().Sub(local), time.Duration(0))

	for _, step := range []struct{ advance, want time.Duration }{
		{time.Second, 0},
		{time.Hour, time.Hour + 1500*time.Millisecond},
		{time.Second, time.Hour + 1500*time.Millisecond}, // no jitter
		{-time.Hour - time.Second, 0},
		{-time.Hour - time.Second, -time.Hour + 500*time.Millisecond},
	} {
		pd.Advance(step.advance)
		must(t, readStores(t, c))
		checkEqual(t, c.Now().Sub(local), step.want)
	}
}
