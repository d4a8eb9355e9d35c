package cmd

import (
	"cmp"
	"context"
	"encoding/base64"
	"maps"
	"slices"
	"sync"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/lists"
	"ebb/internal/record"
	"ebb/internal/shellword"
	"ebb/pdclient"
	"ebb/topology"
)

// removedHosts is what the record has of removed stores and their hosts. It is read once.
func (t *target) removedHosts(ctx context.Context) (record.RemovedHosts, error) {
	if t.hosts != nil {
		return t.hosts, nil
	}

	hosts, err := record.ReadHosts(ctx, t.record)
	if err == nil {
		t.hosts = hosts
	}

	return hosts, err
}

// returned finds stores that were removed from the cluster and run again with their old
// data: those whose hosts were never cleaned, and those that lead Regions of which PD knows
// other leaders. The value is the number of these Regions. What cannot be read is left out.
// It looks once.
func (t *target) returned(ctx context.Context) map[cluster.StoreID]int {
	if t.back != nil || t.snap.Members == nil {
		return t.back
	}

	hosts, _ := t.removedHosts(ctx)
	t.back = make(map[cluster.StoreID]int)
	stats := sync.OnceValues(func() (*cluster.RegionStats, error) { return t.pd.RegionStats(ctx) })

	suspects := cluster.StoresThat(t.snap.Stores, func(s *cluster.Store) bool {
		return mayBeBack(t.snap, hosts, s) && topology.Successor(t.snap.Stores, s) == nil // which would answer for it
	})
	for i, claim := range t.claims(ctx, suspects) {
		s := suspects[i]
		recorded := hosts.Of(s.ID).ID != 0 || slices.Contains(t.snap.Recovered, s.ID)
		switch {
		case seenAfterRemoval(t.snap, hosts, s) && !s.Gone(), claim.leaders > 0 && recorded:
			t.back[s.ID] = claim.leaders
		case claim.leaders > 0:
			if counts, err := stats(); err == nil && claim.contradicts(counts, s.ID) {
				t.back[s.ID] = claim.leaders
			}
		}
	}

	return t.back
}

// seenAfterRemoval reports whether a store has sent a heartbeat since ebb removed it, or is still
// listed after an unsafe recovery has removed it.
func seenAfterRemoval(snap *cluster.Snapshot, hosts record.RemovedHosts, s *cluster.Store) bool {
	h := hosts.Of(s.ID)
	return h.ID != 0 && s.LastHeartbeat.After(h.Since) || slices.Contains(snap.Recovered, s.ID)
}

// mayBeBack reports whether it is worth asking a store which Regions it leads.
func mayBeBack(snap *cluster.Snapshot, hosts record.RemovedHosts, s *cluster.Store) bool {
	switch {
	case s.Gone(): // PD ignores its heartbeats
		return seenAfterRemoval(snap, hosts, s)
	case !s.Live(snap.ReadAt):
		return false
	case seenAfterRemoval(snap, hosts, s):
		return true
	}

	// A store that loses its leaders can still lead some by its own word.
	drains := s.RegionCount > 0 && (s.State != cluster.Up || slices.Contains(snap.EvictLeader, s.ID))

	return s.Engine() == cluster.TiKV && s.LeaderCount == 0 && !drains
}

// regionClaim is how many Regions a store has, and leads, by its own word.
type regionClaim struct{ replicas, leaders int }

// claims asks the status ports of some stores. One that does not answer claims nothing.
func (t *target) claims(ctx context.Context, stores []*cluster.Store) []regionClaim {
	return lists.MapAtOnce(stores, func(s *cluster.Store) regionClaim {
		status := cmp.Or(t.status.store(ctx, s.StatusAddress), new(decommission.StoreStatus))

		return regionClaim{replicas: status.Regions, leaders: status.Leaders}
	})
}

// contradicts reports whether a store leads Regions beside the leaders that PD knows. PD's counts
// of a store can be wrong for minutes. Those over all Regions are right, but for Regions whose
// leader a new PD leader does not know yet.
func (c regionClaim) contradicts(stats *cluster.RegionStats, id cluster.StoreID) bool {
	if stats.LeaderCount[id] > 0 || stats.Regions-stats.Leaders() >= c.leaders {
		return false
	}

	// A store that was removed has replicas that PD does not list there. Without any, these are
	// leaders that have not noticed that others were elected: for 40 s, if the network is broken.
	return c.replicas-stats.PeerCount[id] >= c.leaders
}

// warnReturned names stores that were removed and are back, before anything else is said.
func (t *target) warnReturned(ctx context.Context) {
	back := t.returned(ctx)
	for _, id := range slices.Sorted(maps.Keys(back)) {
		t.say(kindWarning, "%s", diagnose.Returned(t.snap.Store(id), back[id]))
		t.say(kindHint, "take it out again: %s", diagnose.TakeOut(t.snap.Store(id), back[id], t.flags))
	}
}

// recordKeys keeps the record in PD's etcd, or in a file where PD does not serve its keys.
type recordKeys struct {
	pd   *pdclient.Etcd
	file record.FileKeys
	say  func(kind messageKind, format string, args ...any)
	// off says why the file serves, and told is set when that was said.
	off  error
	told bool

	// tls is for the commands in hints.
	tls pdclient.TLSConfig
	// reported has the invalid keys that the user was warned of.
	reported sync.Map
}

// ReportInvalidKey implements record.InvalidKeyReporter. It warns once for each key.
func (k *recordKeys) ReportInvalidKey(err *record.InvalidKeyError) {
	if _, again := k.reported.LoadOrStore(err.Key, true); again {
		return
	}

	k.say(kindWarning, "ebb ignores an invalid value in its state storage: %v", err)

	if k.off != nil {
		k.say(kindHint, "unless a newer ebb wrote the key, delete it from %s", k.file.Path)
		return
	}

	request := `{"key":"` + base64.StdEncoding.EncodeToString([]byte(err.Key)) + `"}`
	k.say(kindHint, "unless a newer ebb wrote the key, delete it: curl%s %s",
		certificateFlags(k.tls), shellword.Join(k.pd.URL()+"/v3/kv/deleterange", "-d", request))
}

// here reports whether the file serves.
func (k *recordKeys) here(err error) bool {
	if is[*pdclient.GatewayOffError](err) {
		k.off = err
	}

	return k.off != nil
}

// tell says where the record is. Whoever only looks at a cluster need not know.
func (k *recordKeys) tell() {
	if k.off != nil && !k.told {
		k.told = true
		k.say(kindWarning, "%v: ebb keeps its record on this machine, and other machines do not see it", k.off)
	}
}

// List is part of record.Keys, as the next three.
func (k *recordKeys) List(ctx context.Context, prefix string, each func(key string, value []byte)) error {
	if k.off == nil {
		if err := k.pd.List(ctx, prefix, each); !k.here(err) {
			return err
		}
	}

	return k.file.List(ctx, prefix, each)
}

func (k *recordKeys) Write(ctx context.Context, key string, value []byte) error {
	if k.off == nil {
		if err := k.pd.Write(ctx, key, value); !k.here(err) {
			return err
		}
	}

	k.tell()

	return k.file.Write(ctx, key, value)
}

func (k *recordKeys) Swap(ctx context.Context, key string, old, value []byte) (ok bool, err error) {
	if k.off == nil {
		if ok, err = k.pd.Swap(ctx, key, old, value); !k.here(err) {
			return ok, err
		}
	}

	k.tell()

	return k.file.Swap(ctx, key, old, value)
}

func (k *recordKeys) Hold(
	ctx context.Context, key string, value, was []byte,
) (held context.Context, release func(), ok bool, err error) {
	if k.off == nil {
		if held, release, ok, err = k.pd.Hold(ctx, key, value, was); !k.here(err) {
			return held, release, ok, err
		}
	}

	return k.file.Hold(ctx, key, value, was)
}
