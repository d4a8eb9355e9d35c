package pdtest

import (
	"slices"

	"ebb/pdclient/cluster"
)

const (
	slowStoreScheduler = "evict-slow-store-scheduler"
	slowStoreKey       = "scheduler_config/" + slowStoreScheduler
)

// slowStoreConfig is the value of slowStoreKey, in PD's format.
type slowStoreConfig struct {
	Stores []cluster.StoreID `json:"evict-stores"`
}

// EvictSlowStores adds evict-slow-store-scheduler, and sets the stores whose leaders it has evicted. Removing the
// record of such a store is a violation, because PD panics. [PD.EndScaleIns] drops Tombstone stores from the list.
func (pd *PD) EvictSlowStores(ids ...cluster.StoreID) {
	defer pd.lock()()
	pd.setSlowEvicted(ids)
}

func (pd *PD) setSlowEvicted(ids []cluster.StoreID) {
	key := []byte(pd.root() + slowStoreKey)

	pd.slowEvicted = ids
	pd.Etcd.revision++
	pd.Etcd.set(key, etcdKV{Key: key, Value: mustMarshal(slowStoreConfig{ids})})
}

// runSlowStoreScheduler drops Tombstone stores from the scheduler's list, unless the scheduler cannot run.
func (pd *PD) runSlowStoreScheduler() {
	if slices.Contains(pd.Paused, slowStoreScheduler) || pd.config["schedule.halt-scheduling"] == "true" {
		return
	}

	isGone := func(id cluster.StoreID) bool { return pd.stores[id] == nil || pd.stores[id].Gone() }
	if slices.ContainsFunc(pd.slowEvicted, isGone) {
		pd.setSlowEvicted(slices.DeleteFunc(slices.Clone(pd.slowEvicted), isGone))
	}
}

// getSchedulers lists only evict-slow-store-scheduler.
func (pd *PD) getSchedulers(r *parsedCall) any {
	exists := pd.Etcd.value(pd.root()+slowStoreKey) != nil
	if !exists || r.Query.Get("status") == "paused" && !slices.Contains(pd.Paused, slowStoreScheduler) {
		return []string{}
	}

	return []string{slowStoreScheduler}
}
