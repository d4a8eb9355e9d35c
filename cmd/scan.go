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
func (t *target) readKnown(ctx context.Context, read func() error) error {
	for start, told := t.Now(), false; ; told = true {
		var gap error
		var wg sync.WaitGroup
		wg.Go(func() { gap = t.pd.RegionGap(ctx) })
		err := read()
		wg.Wait()

		err = cmp.Or(gap, err)
		if !is[*pdclient.RegionGapError](err) || t.Now().Sub(start) >= regionsPatience {
			return err
		}

		if !told {
			t.say(kindNote,
				"PD does not know all Regions yet, as after an unsafe recovery or a restore: waiting up to %s",
				regionsPatience)
		}

		if err := t.Sleep(ctx, 5*time.Second); err != nil {
			return err
		}
	}
}

// allRegions reads all Regions once PD knows them, and shows how many there were.
func (t *target) allRegions(ctx context.Context) iter.Seq2[cluster.Region, error] {
	return func(yield func(cluster.Region, error) bool) {
		if err := t.readKnown(ctx, func() error { return nil }); err != nil {
			yield(cluster.Region{}, err)
			return
		}

		frame := t.Streams.NewFrame()
		defer frame.Close()
		defer frame.Update()

		n := 0

		shown := t.Now()
		// The largest pages take the least time.
		for r, err := range t.pd.Regions(ctx, pdclient.RegionScan{PageSize: 10240}) {
			n++
			if n%1024 == 0 && t.Now().Sub(shown) >= time.Second {
				shown = t.Now()
				frame.Update(fmt.Sprintf("read %s Regions", ui.Count(int64(n))))
			}

			if !yield(r, err) {
				return
			}
		}
	}
}
