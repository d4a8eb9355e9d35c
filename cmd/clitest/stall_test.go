package clitest

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/state/pdkeys"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// If the PD leader changes every few seconds, no leader receives all store heartbeats. Commands must not
// wait for them silently and forever.
func TestFlappingPDLeader(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3)

	for id := range cluster.StoreID(3) {
		pd.Silence(id+1, time.Minute)
	}

	pd.Inject(pdtest.Fault{On: "GET /stores", Times: -1, Then: func(pd *pdtest.PD) {
		pd.Put(pdkeys.TimestampKey(pd.ClusterID), binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixNano())))
		pd.Put(fmt.Sprintf("/pd/%d/leader", pd.ClusterID), []byte("a new one"))
	}})

	streams := ui.NewTestStreams("")
	env := cmd.NewEnv(streams.Streams)

	var slept atomic.Int64

	env.Now = func() time.Time { return time.Unix(1_700_000_000, slept.Load()) }

	env.Sleep = func(ctx context.Context, d time.Duration) error {
		slept.Add(int64(d))
		return ctx.Err()
	}

	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	code := cmd.Run(ctx, env, []string{"watch", "-u", pd.URLs()[0]})

	text := streams.ErrBuf.String()
	if code != cmd.ExitUnreachable || !strings.Contains(text, "for store heartbeats") ||
		!strings.Contains(text, "the PD leader has kept changing") {
		t.Errorf("exit %d: %s", code, text)
	}
}
