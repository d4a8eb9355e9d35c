package pdtest

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// CompactHistory drops etcd's history before the current revision, as PD does after an hour.
func (pd *PD) CompactHistory() {
	defer pd.lock()()

	pd.Etcd.Database.compacted = pd.Etcd.revision
}

// watch returns the response to a watch of all keys. Unlike that of etcd, it ends at the current revision.
func (e *FakeEtcd) watch(start int64) reply {
	result := object{"canceled": true, "compact_revision": fmt.Sprint(e.Database.compacted)}
	if start >= e.Database.compacted {
		result = object{"events": e.eventsFrom(start)}
	}

	text, _ := json.Marshal(object{"result": result}) // has only strings, bytes and switches

	return reply{200, plain(`{"result":{"created_at":true}}` + "\n" + string(text))}
}

func (e *FakeEtcd) eventsFrom(start int64) (events []object) {
	byRevision := make(map[int64][]object)

	for _, key := range slices.Sorted(maps.Keys(e.versions)) {
		for _, kv := range e.versions[key] {
			event := object{"kv": kv}
			if kv.Key == nil {
				event = object{"type": "DELETE", "kv": etcdKV{Key: []byte(key), Mod: kv.Mod}}
			}

			byRevision[kv.Mod] = append(byRevision[kv.Mod], event)
		}
	}

	for revision := start; revision <= e.revision; revision++ {
		events = append(events, byRevision[revision]...)
	}

	return events
}
