package cmd

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"sync"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/ui"
	"ebb/pdclient"
)

// regionsPatience is how long ebb waits for PD to know all Regions. Their leaders report them
// once a minute.
const regionsPatience = 90 * time.Second

// readKnown calls read again and again until PD knows all Regions, which it does not for a
// minute after an unsafe recovery or a restore.
func (e *Env) readKnown(ctx context.Context, t *target, read func() error) error {
	for start, told := e.Now(), false; ; told = true {
		var gap error
		var wg sync.WaitGroup
		wg.Go(func() { gap = t.pd.RegionGap(ctx) })
		err := read()
		wg.Wait()

		err = cmp.Or(gap, err)
		if !is[*pdclient.RegionGapError](err) || e.Now().Sub(start) >= regionsPatience {
			return err
		}

		if !told {
			e.say(kindNote,
				"PD does not know all Regions yet, as after an unsafe recovery or a restore: waiting up to %s",
				regionsPatience)
		}

		if err := e.Sleep(ctx, 5*time.Second); err != nil {
			return err
		}
	}
}

// allRegions reads all Regions once PD knows them, and shows how many there were.
func (e *Env) allRegions(ctx context.Context, t *target) iter.Seq2[cluster.Region, error] {
	return func(yield func(cluster.Region, error) bool) {
		if err := e.readKnown(ctx, t, func() error { return nil }); err != nil {
			yield(cluster.Region{}, err)
			return
		}

		frame := e.Streams.NewFrame()
		defer frame.Close()
		defer frame.Update()

		n := 0

		shown := e.Now()
		// The largest pages take the least time.
		for r, err := range t.pd.Regions(ctx, pdclient.RegionScan{PageSize: 10240}) {
			if n++; n%1024 == 0 && e.Now().Sub(shown) >= time.Second {
				shown = e.Now()
				frame.Update(fmt.Sprintf("read %s Regions", ui.Count(int64(n))))
			}

			if !yield(r, err) {
				return
			}
		}
	}
}
