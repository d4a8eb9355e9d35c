package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

const (
	// lowRate is a limit, per minute, at which no bucket refills during a test. A new bucket is full, so it
	// still pays for one Region.
	lowRate = 0.001
	// highRate is unthrottledLimit as a number.
	highRate = 100000

	// longTTL does not expire during a test.
	longTTL = time.Hour
	// expiryTime is enough for a TTL of one second to expire. PD rounds such a TTL up.
	expiryTime = 6 * time.Second
	// quietTime is how long a test checks that no peer moves. PD checks each Region many times per second. On a
	// busy machine the check can miss a move, but cannot fail wrongly.
	quietTime = 3 * time.Second

	contractPoll = 200 * time.Millisecond
)

// TestSchedulingContract runs each scenario against the in-memory PD and against a real PD, with the same
// expectations. The simulation in cmd relies on the in-memory PD for these rules.
func TestSchedulingContract(t *testing.T) {
	t.Parallel()

	// At this speed, a leader reports a silent peer as down after 20 s.
	const fast = "--speed 30"

	for _, scenario := range []struct {
		name  string
		run   func(*contract)
		flags string // of the playground
	}{
		{"add-peer lift", (*contract).testAddPeerLift, ""},
		{"add-peer expiry", (*contract).testAddPeerExpiry, ""},
		{"remove-peer repair", (*contract).testRemovePeerInRepair, ""},
		{"remove-peer balance", (*contract).testRemovePeerInBalance, ""},
		{"cancel", (*contract).testCancelKeepsLimits, ""},
		{"force-delete Tombstone", (*contract).testForceDeleteTombstone, ""},
		{"offline before down", (*contract).testOfflineBeforeDown, fast},
		{"down store", (*contract).testDownStoreCost, fast},
	} {
		t.Run(scenario.name, func(t *testing.T) {
			flags := fmt.Sprintf("--stores 3 --zones 3 --regions %d %s", contractRegions, scenario.flags)

			runOnPlayground(t, flags, func(h *harness) {
				playgroundPD, profile := startRealPD(h)
				if profile >= pdtest.V26_3 {
					t.Skip("this PD has no limits with a TTL")
				}

				if err := runContract(t.Context(), newFakePD(pdtest.New(t, profile)), profile, scenario.run); err != nil {
					t.Errorf("in-memory PD %s: %v", profile, err)
				}

				if err := runContract(t.Context(), playgroundPD, profile, scenario.run); err != nil {
					t.Errorf("real PD %s: %v", h.PDVersion, err)
				}
			})
		})
	}
}

// testAddPeerLift shows that an empty add-peer bucket outlasts its limit.
func (c *contract) testAddPeerLift() {
	target, worse := c.pd.addStore("z1"), c.pd.addStore("z2")
	region := c.exhaustTarget(target)

	c.expectPeers("PD waits for the best-isolated store", worse, 0)
	want(c.readLimit(target).AddPeer == highRate, "GET shows a limit with a TTL")

	c.setLimit(target, cluster.AddPeer, highRate, longTTL)
	c.expectPeers("a lift with a TTL does not refresh the bucket", target, 1)

	must(c.client.AddEvictLeader(c.ctx, target))
	c.expectRejectedTransfer(region, target, "target leader is not allowed")
	c.expectPeers("a rejected transfer does not refresh the bucket", target, 1)

	must(c.client.SetStoreLimit(c.ctx, target, cluster.AddPeer, highRate))

	if c.profile >= pdtest.V8_5 {
		c.expectPeers("a permanent limit refreshes the bucket", target, contractRegions)
		return
	}

	c.expectPeers("a permanent limit does not refresh the bucket", target, 1)

	must(c.client.RemoveEvictLeader(c.ctx, target))
	c.transferLeader(region, target)
	c.expectPeers("a leader transfer refreshes the bucket", target, contractRegions)
}

// testAddPeerExpiry shows the same for a limit that expires.
func (c *contract) testAddPeerExpiry() {
	target := c.pd.addStore("z1")
	region := c.exhaustTarget(target)

	c.setLimit(target, cluster.AddPeer, lowRate, time.Second)
	c.pd.run(expiryTime)
	c.expectPeers("the expiry does not refresh the bucket", target, 1)

	c.transferLeader(region, 3)
	c.transferLeader(region, 2)
	c.expectPeers("a transfer between other stores does not refresh the bucket", target, 1)

	// The transfer is repeated, because a busy PD can let the limit expire late.
	c.await("a leader transfer refreshes the bucket", func() bool {
		c.transferLeader(region, target)
		c.transferLeader(region, 2)

		return len(c.listRegions(target)) == contractRegions
	})
}

// testRemovePeerInRepair shows that a repair refreshes the remove-peer bucket itself.
func (c *contract) testRemovePeerInRepair() {
	c.pd.addStore("z1")
	c.setLimit(1, cluster.RemovePeer, lowRate, longTTL)
	c.deleteStore(1)
	c.expectPeers("a low limit stops the migration", 1, contractRegions-1)

	region := c.listRegions(1)[0].ID
	c.transferLeader(region, 3)
	c.expectRejectedTransfer(region, 1, "target leader is not allowed")

	before := c.readRegion(region)
	must(c.client.AddRemovePeer(c.ctx, region, 2))
	c.await("PD adds a missing peer before it moves an Offline one", func() bool {
		r := c.readRegion(region)
		return r.Epoch.ConfVer > before.Epoch.ConfVer && r.PeerOn(2) != nil && r.PeerOn(2).ID != before.PeerOn(2).ID
	})
	c.expectPeers("the limit still applies", 1, contractRegions-1)

	c.setLimit(1, cluster.RemovePeer, 2*lowRate, longTTL)
	c.expectPeers("another rate with a TTL fills the bucket", 1, contractRegions-2)

	c.setLimit(1, cluster.RemovePeer, 2*lowRate, time.Second)
	c.expectPeers("the expiry resumes the migration", 1, 0)
}

// testRemovePeerInBalance shows that balancing, unlike a repair, skips a store whose remove-peer bucket is empty.
func (c *contract) testRemovePeerInBalance() {
	c.pd.addStore("z1")
	c.setLimit(1, cluster.RemovePeer, lowRate, longTTL)
	c.pd.fillStore(1)
	c.setConfig("region-schedule-limit", 1)
	c.expectPeers("a low limit stops the balancing", 1, contractRegions-1)

	region := c.listRegions(1)[0].ID
	c.transferLeader(region, 2)

	c.setLimit(1, cluster.RemovePeer, highRate, longTTL)
	c.pd.run(2 * quietTime) // an idle scheduler runs less and less often
	c.expectPeers("a lift with a TTL does not refresh the bucket", 1, contractRegions-1)

	must(c.client.TransferLeader(c.ctx, region, 1))
	c.await("a leader transfer refreshes the bucket", func() bool { return len(c.listRegions(1)) < contractRegions-1 })
}

// testCancelKeepsLimits shows how limits with a TTL become permanent.
func (c *contract) testCancelKeepsLimits() {
	c.pd.addStore("z1")
	c.setLimit(1, cluster.AddPeer, 2*lowRate, longTTL)
	c.setLimit(1, cluster.RemovePeer, lowRate, longTTL)

	limit := c.readLimit(1)
	want(limit == cluster.StoreLimit{AddPeer: highRate, RemovePeer: highRate}, "GET shows %+v before the scale-in", limit)

	c.deleteStore(1)
	limit = c.readLimit(1)
	want(limit.RemovePeer == cluster.LimitUnlimited, "GET shows %+v during the scale-in", limit)

	must(c.client.SetStoreUp(c.ctx, 1))
	limit = c.readLimit(1)
	want(limit == cluster.StoreLimit{AddPeer: 2 * lowRate, RemovePeer: lowRate}, "GET shows %+v after the cancel", limit)
}

// testForceDeleteTombstone shows that PD rejects the deletion of a Tombstone store, which is a success for force-remove.
func (c *contract) testForceDeleteTombstone() {
	id := c.pd.addStore("z1")
	c.deleteStore(id)

	if fake, ok := c.pd.(*fakePD); ok {
		fake.pd.EndScaleIns()
	}

	c.await("the store is Tombstone", func() bool { return sure(c.client.Snapshot(c.ctx)).Store(id).Gone() })

	err := c.client.DeleteStore(c.ctx, id)
	status, ok := errors.AsType[*pdclient.StatusError](err)
	want(ok && status.Status == http.StatusGone, "DeleteStore = %v, want status 410", err)
	must(c.client.ForceDeleteStore(c.ctx, id))
}

// testOfflineBeforeDown shows that a paused scale-in blocks the repair of other peers in its Regions.
func (c *contract) testOfflineBeforeDown() {
	c.pd.addStore("z1")
	c.pd.addStore("z2")
	c.setLimit(1, cluster.RemovePeer, lowRate, longTTL)

	// A new leader would need another 20 s to report the down peer.
	for _, r := range c.listRegions(3) {
		c.transferLeader(r.ID, 3)
	}

	c.setConfig("replica-schedule-limit", 0)
	c.pd.killStore(2)
	c.deleteStore(1)
	c.setConfig("replica-schedule-limit", 64)

	c.expectPeers("a low limit stops the migration", 1, contractRegions-1)
	c.expectPeers("PD repairs only the Region without an Offline peer", 2, contractRegions-1)

	c.setLimit(1, cluster.RemovePeer, highRate, longTTL)
	c.expectPeers("the lift resumes the repair", 2, 0)
}

// testDownStoreCost shows that the remove-peer limit also applies to a Down store, at a fifth of the cost.
func (c *contract) testDownStoreCost() {
	c.pd.addStore("z2")
	c.setLimit(2, cluster.RemovePeer, lowRate, longTTL)
	c.pd.killStore(2)
	c.expectPeers("one bucket pays for five down peers", 2, contractRegions-5)

	c.expectRejectedTransfer(c.listRegions(2)[0].ID, 2, "")
}

// contract is one run of a scenario. Its methods fail by panicking; see want.
type contract struct {
	ctx     context.Context //nolint:containedctx // of the test
	pd      contractPD
	profile pdtest.Profile
	client  *pdclient.Client
}

func runContract(ctx context.Context, pd contractPD, profile pdtest.Profile, scenario func(*contract)) error {
	return try(func() {
		c := &contract{ctx, pd, profile, sure(pdclient.New(pdclient.Config{Endpoints: pd.urls(), Timeout: eventually}))}
		defer c.client.Close()

		// Any operator can refresh a bucket, so only repairs stay enabled.
		for _, kind := range []string{"leader", "region", "hot-region", "merge"} {
			c.setConfig(kind+"-schedule-limit", 0)
		}

		c.setConfig("max-store-down-time", "20s")
		c.awaitIdle()

		count := len(c.listRegions(1))
		want(count == contractRegions, "store 1 starts with %d Regions, want %d", count, contractRegions)

		scenario(c)
	})
}

// exhaustTarget empties the add-peer bucket of the only other store in the zone of store 1, by scaling store 1 in.
// It returns the Region that has moved, with its leader on store 2.
func (c *contract) exhaustTarget(target cluster.StoreID) cluster.RegionID {
	c.setLimit(target, cluster.AddPeer, lowRate, longTTL)
	c.deleteStore(1)
	c.expectPeers("a low limit stops the migration", target, 1)

	region := c.listRegions(target)[0].ID
	c.transferLeader(region, 2)

	return region
}

func (c *contract) setConfig(name string, value any) {
	must(c.client.SetConfig(c.ctx, map[string]any{"schedule." + name: value}))
}

func (c *contract) setLimit(id cluster.StoreID, kind cluster.LimitType, perMinute float64, ttl time.Duration) {
	must(c.client.SetStoreLimitTTL(c.ctx, id, kind, perMinute, ttl))
}

func (c *contract) readLimit(id cluster.StoreID) cluster.StoreLimit {
	return sure(c.client.StoreLimits(c.ctx))[id]
}

// deleteStore sets a store Offline. It retries, because PD can concurrently set a new store Up (tikv/pd#8997).
func (c *contract) deleteStore(id cluster.StoreID) {
	c.await("the store is Offline", func() bool {
		must(c.client.DeleteStore(c.ctx, id))
		c.pd.run(contractPoll)

		stores, _, err := c.client.Stores(c.ctx)
		must(err)

		return cluster.IndexStores(stores)[id].State != cluster.Up
	})
}

func (c *contract) readRegion(id cluster.RegionID) cluster.Region {
	r, ok, err := c.client.Region(c.ctx, id)
	want(ok && err == nil, "read Region %d: found %t, error %v", id, ok, err)

	return r
}

// listRegions returns the Regions that have a peer on a store.
func (c *contract) listRegions(id cluster.StoreID) (regions []cluster.Region) {
	for r, err := range c.client.Regions(c.ctx, pdclient.RegionScan{}) {
		regions = append(regions, sure(r, err))
	}

	return slices.DeleteFunc(regions, func(r cluster.Region) bool { return r.PeerOn(id) == nil })
}

// transferLeader moves the leader of a Region to a store, unless it is there, and waits for the operator to end.
func (c *contract) transferLeader(id cluster.RegionID, to cluster.StoreID) {
	if c.readRegion(id).Leader.StoreID != to {
		must(c.client.TransferLeader(c.ctx, id, to))
		c.await("the leader moves", func() bool { return c.readRegion(id).Leader.StoreID == to })
		c.awaitIdle()
	}
}

func (c *contract) expectRejectedTransfer(id cluster.RegionID, to cluster.StoreID, message string) {
	err := c.client.TransferLeader(c.ctx, id, to)
	want(err != nil && strings.Contains(err.Error(), message), "transfer to store %d: got %v, want an error %q", to, err, message)
}

// expectPeers waits until a store has count peers and no operator runs, and checks that the count then stays.
func (c *contract) expectPeers(rule string, id cluster.StoreID, count int) {
	got := 0
	hasCount := func() bool {
		got = len(c.listRegions(id))
		return got == count
	}

	err := try(func() {
		c.await(rule, hasCount)
		c.awaitIdle()
	})
	if err == nil {
		c.pd.run(quietTime)
	}

	isCorrect := hasCount()
	want(isCorrect, "%s: store %d has %d peers, want %d", rule, id, got, count)
	must(err)
}

func (c *contract) awaitIdle() {
	c.await("all operators end", func() bool { return len(sure(c.client.Operators(c.ctx))) == 0 })
}

// await lets PD schedule until a condition holds.
func (c *contract) await(what string, holds func() bool) {
	for waited := time.Duration(0); !holds(); waited += contractPoll {
		want(waited < eventually, "did not happen: %s", what)
		c.pd.run(contractPoll)
	}
}
