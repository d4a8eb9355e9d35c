package cmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/record"
	"ebb/topology"
)

// hostWait is how long a verb that only reads waits for the hosts of silent stores.
const hostWait = 3 * time.Second

// askAgain is how long their answers serve a command that looks again and again.
const askAgain = 30 * time.Second

// askHosts asks the hosts of stores that PD receives no heartbeats from for the reason. A
// host that cannot be asked has an error in its answer.
func (e *Env) askHosts(ctx context.Context, t *target, snap *cluster.Snapshot) map[cluster.StoreID]diagnose.Host {
	silent := func(n topology.Node) bool {
		s := n.Store
		return s != nil && !s.PhysicallyDestroyed &&
			(s.Silent(snap.ReadAt) || s.Unheard() && snap.ReadAt.Sub(s.StartTime) > cluster.DisconnectedAfter)
	}

	match := topology.MatchStores(t.topology, snap.Stores)
	nodes := slices.DeleteFunc(match.All(), func(n topology.Node) bool { return !silent(n) })
	t.asked.Lock() // two questions at once would log in twice
	defer t.asked.Unlock()

	if ids := storeIDs(nodes); !slices.Equal(ids, t.asked.of) || e.Now().Sub(t.asked.at) > askAgain {
		t.asked.of, t.asked.at, t.asked.hosts = ids, e.Now(), e.askNodes(ctx, t, nodes, snap.ReadAt)
		e.addStoppers(ctx, t, snap, t.asked.hosts)
	}

	return t.asked.hosts
}

// stopTakes is the longest time between the start of a command that stops a unit and the end of
// that unit.
const stopTakes = 5 * time.Minute

// addStoppers says who has stopped units with ebb, as far as its record tells.
func (e *Env) addStoppers(
	ctx context.Context, t *target, snap *cluster.Snapshot, hosts map[cluster.StoreID]diagnose.Host,
) {
	down := maps.Clone(hosts)
	maps.DeleteFunc(down, func(_ cluster.StoreID, h diagnose.Host) bool { return !h.Down() })

	if len(down) == 0 {
		return
	}

	list, _ := record.Operations(ctx, e.record(t, clusterIDOf(snap))) // without it the name is missing
	for _, o := range list {
		if o.Verb != decommission.VerbFence && o.Verb != decommission.VerbForceRemove {
			continue
		}

		for _, s := range o.Stores {
			if h, ok := down[s.ID]; ok && h.Since.After(o.Began.Add(-time.Second)) &&
				h.Since.Sub(o.Began) < stopTakes {
				h.StoppedBy = fmt.Sprintf("%s (ebb %s)", o.Actor, o.Verb)
				hosts[s.ID] = h
			}
		}
	}
}

func (e *Env) askNodes(
	ctx context.Context, t *target, nodes []topology.Node, now time.Time,
) map[cluster.StoreID]diagnose.Host {
	hosts := make(map[cluster.StoreID]diagnose.Host)
	if len(nodes) == 0 {
		return hosts
	}

	opts := t.ssh
	opts.timeout, opts.silent = min(cmp.Or(opts.timeout, hostWait), hostWait), true

	var dialer hostDialer
	if t.topology != nil {
		dialer = e.Hosts(t, &opts)
		defer dialer.Close()
	}

	var mu sync.Mutex

	var wg sync.WaitGroup
	for _, n := range nodes {
		wg.Go(func() {
			h := askHost(ctx, dialer, t, n.Instance, now)
			mu.Lock()
			defer mu.Unlock()

			hosts[n.Store.ID] = h
		})
	}

	wg.Wait()

	return hosts
}

func askHost(ctx context.Context, dialer hostDialer, t *target, in *topology.Instance, now time.Time) diagnose.Host {
	switch {
	case t.topology == nil:
		return diagnose.Host{Err: "its host was not asked: only a topology says how to log in (-t)"}
	case in == nil:
		return diagnose.Host{Err: "its host was not asked: the topology does not have it"}
	}

	host, err := dialer.Host(ctx, hostAddress(in), false)
	if err != nil {
		return diagnose.Host{Name: in.ManageHost, Unit: in.Unit, Err: err.Error()}
	}

	process, err := decommission.AskProcess(ctx, host, t.topology, in, now)
	if err != nil {
		return diagnose.Host{Name: in.ManageHost, Unit: in.Unit, Err: err.Error()}
	}

	return process
}
