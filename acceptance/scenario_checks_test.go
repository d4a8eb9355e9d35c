package acceptance

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// Each final check fails while the cluster has the damage that the check is for.
func TestChecksDetectDamage(t *testing.T) {
	c := startScenario(t)
	s := c.storeIn("z3")

	expectFailure := func(err error, want string) {
		t.Helper()

		if err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("the check returned %v, want an error with %q", err, want)
		}

		summary, _, _ := strings.Cut(err.Error(), "\n")
		c.logf("detected: %s", summary)
	}

	// An acknowledged row is lost, and a loaded row changes.
	c.waitForInserts(10)
	key := c.writer.acknowledgedKeys()[0]
	c.execSQL("delete from data where id = %d", key)
	c.execSQL("update data set value = 'damaged' where id = 1")
	expectFailure(c.checkRows(), "2 rows")
	c.execSQL("replace into data (id, value) values (%d, %s), (1, %s)", key, writtenValue, loadedValue)

	// A setting changes, and a Region loses a peer.
	enableRepairs := c.configurePD("replica-schedule-limit", 0)
	expectFailure(c.checkSettings(), "replica-schedule-limit")
	regions := s.regions()
	c.pd("POST", "/operators", object{"name": "remove-peer", "region_id": regions[1].ID, "store_id": s.id}, nil)
	c.waitUntil("the peer is gone", func() bool { return len(s.regions()) < len(regions) })
	expectFailure(c.checkReplicas(), "of Region")
	enableRepairs()

	// A store limit stays behind, permanently or with a TTL.
	s.setAddPeerLimit(7)
	expectFailure(c.checkSettings(), "the add-peer limit")
	s.setAddPeerLimit(storeLimit)
	c.pd("POST", fmt.Sprintf("/store/%d/limit?ttlSecond=600", s.id), object{"type": "add-peer", "rate": 7}, nil)
	expectFailure(c.checkSettings(), "the temporary add-peer limit")
	c.pd("POST", fmt.Sprintf("/store/%d/limit?ttlSecond=1", s.id), object{"type": "add-peer", "rate": storeLimit}, nil)

	// A leader eviction stays behind.
	c.pd("POST", "/schedulers", object{"name": "evict-leader-scheduler", "store_id": s.id}, nil)
	expectFailure(c.checkSettings(), "evict-leader")
	c.pd("DELETE", "/schedulers/evict-leader-scheduler", nil, nil)

	// An unrelated file is deleted.
	c.must(os.Remove(s.host.path(neighborFiles[0])))
	expectFailure(c.checkUnrelatedFiles(), neighborFiles[0])
	s.host.addUnrelatedFiles(neighborFiles[0])

	// The topology has other stores than PD.
	c.run("sed -i 's/port: 20160/port: 20161/' %s/meta.yaml", clusterDir)
	expectFailure(c.checkTopology(), ":20161")
	c.run("sed -i 's/port: 20161/port: 20160/' %s/meta.yaml", clusterDir)

	// The files of a node are gone, but the topology still has it.
	s.host.run("mv /deploy/tikv-20160 /deploy/moved")
	expectFailure(c.checkReload(), s.host.ip())
	s.host.run("mv -T /deploy/moved /deploy/tikv-20160")
}
