package cmd

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ebb/internal/cluster"
)

// PD takes a store for well as long as it sends heartbeats, also if no other store reaches
// it. From 8.5.5 on, the stores tell; see cluster.Store.NetworkSlowScore. For older ones,
// ebb watches whether the replicas follow: a store that receives Raft messages is reached.
const (
	// messageWait is how long ebb waits for such a message. Leaders send one every two
	// seconds, unless all of their Regions sleep.
	messageWait  = 10 * time.Second
	messagePause = 500 * time.Millisecond
)

// unreached returns those of the stores that may be cut off from the others.
func (e *Env) unreached(
	ctx context.Context, t *target, snap *cluster.Snapshot, ids []cluster.StoreID,
) []cluster.StoreID {
	told := cluster.ParseRelease(snap.PDVersion).ReportsNetwork()
	addresses := make(map[cluster.StoreID]string)
	for i := range snap.Stores {
		s := &snap.Stores[i]
		if s.Engine() != cluster.TiKV || !s.Live(snap.ReadAt) {
			continue
		}

		told = told && cluster.ParseRelease(s.Version).ReportsNetwork()

		if slices.Contains(ids, s.ID) {
			addresses[s.ID] = s.StatusAddress
		}
	}

	if told && !t.status.networkUnchecked(ctx, addresses) || len(addresses) == 0 {
		return nil
	}

	return e.withoutMessages(ctx, t, addresses)
}

// withoutMessages returns the stores that were not seen to receive a Raft message. It does not wait
// for those whose status port does not answer.
func (e *Env) withoutMessages(ctx context.Context, t *target, addresses map[cluster.StoreID]string) []cluster.StoreID {
	first := t.counters(ctx, addresses, messagesReceived)
	awaited := make(map[cluster.StoreID]string)
	for id := range first {
		awaited[id] = addresses[id]
	}

	unseen := maps.Clone(addresses)

	start := e.Now()
	for len(awaited) > 0 && e.Now().Sub(start) < messageWait && e.Sleep(ctx, messagePause) == nil {
		for id, n := range t.counters(ctx, awaited, messagesReceived) {
			if n > first[id] {
				delete(awaited, id)
				delete(unseen, id)
			}
		}
	}

	return slices.Sorted(maps.Keys(unseen))
}

// networkUnchecked reports whether one of these stores has its check of the network switched off
// (server.inspect-network-interval). It then reports no slow scores, as one that reaches all others.
func (p statusPorts) networkUnchecked(ctx context.Context, addresses map[cluster.StoreID]string) bool {
	var off atomic.Bool
	var wg sync.WaitGroup
	for _, address := range addresses {
		wg.Go(func() {
			config, _ := p.config(ctx, address) // it is on by default
			if every, err := time.ParseDuration(config.Server.NetworkInterval); err == nil && every == 0 {
				off.Store(true)
			}
		})
	}

	wg.Wait()

	return off.Load()
}

// counters asks TiKV's status ports for a number that grows. A store that does not answer is
// missing.
func (t *target) counters(
	ctx context.Context, addresses map[cluster.StoreID]string, metric string,
) map[cluster.StoreID]float64 {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()

	counted := make(map[cluster.StoreID]float64)
	var mu sync.Mutex

	var wg sync.WaitGroup
	for id, address := range addresses {
		wg.Go(func() {
			metrics, _ := t.status.metrics(ctx, address, metric) // it is missing then

			if n, answers := metrics[metric]; answers {
				mu.Lock()
				defer mu.Unlock()
				counted[id] = n
			}
		})
	}

	wg.Wait()

	return counted
}
