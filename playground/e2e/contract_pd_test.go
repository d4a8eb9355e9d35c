package e2e

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// contractRegions is the number of Regions in a contract test. PD would split the Regions of a smaller playground.
const contractRegions = 16

// contractPD has what a contract test cannot do through PD's API. The cluster starts with the stores 1, 2 and 3
// in the zones z1, z2 and z3. Each of them has a peer of every Region, and limits that do not throttle.
type contractPD interface {
	urls() []string
	// addStore starts an empty store in a zone.
	addStore(zone string) cluster.StoreID
	// killStore returns when the store has been silent for more than 20 s, and its peers count as down.
	killStore(id cluster.StoreID)
	// fillStore leaves a store 2 GiB of space.
	fillStore(id cluster.StoreID)
	// run lets PD schedule for a time.
	run(d time.Duration)
}

// realPD is the contractPD of a playground.
type realPD struct{ harness *harness }

func (p realPD) urls() []string      { return p.harness.PD.Endpoints() }
func (p realPD) run(d time.Duration) { time.Sleep(d) }

func (p realPD) addStore(zone string) cluster.StoreID {
	p.harness.addStore("zone=" + zone)
	return cluster.StoreID(sure(strconv.ParseUint(p.harness.last.String(), 10, 64)))
}

func (p realPD) killStore(id cluster.StoreID) {
	must(p.harness.Fleet.StopStore(uint64(id)))

	await("the leaders report the peers as down", func() bool {
		return p.harness.read("/regions/store/"+id.String(), "all(.regions[]; .down_peers != null)") == "true"
	})
	p.harness.waitDisconnected(id.String())
}

func (p realPD) fillStore(id cluster.StoreID) { must(p.harness.Fleet.FillStore(uint64(id), 0.999)) }

// startRealPD returns the PD of a playground, and the profile of the in-memory PD that imitates it.
func startRealPD(h *harness) (realPD, pdtest.Profile) {
	must(h.PD.AwaitSchedulers(context.Background()))

	// The profile V8_5 is 8.5.6. Earlier patch releases refresh their buckets as 8.1 does.
	if !cluster.ParseRelease(h.PDVersion).Since("8.5.6") {
		return realPD{h}, pdtest.V8_1
	}

	return realPD{h}, h.profile()
}

// fakePD is the contractPD of an in-memory PD. Its clock advances only in run.
type fakePD struct {
	pd        *pdtest.PD
	lastStore cluster.StoreID
}

func newFakePD(pd *pdtest.PD) *fakePD {
	pd.StopClock()
	pd.Edit(func(s *pdtest.State) { s.Obey = true })
	pd.SetRules(cluster.Rule{
		GroupID: "pd", ID: "default", Role: cluster.RoleVoter, Count: 3, LocationLabels: []string{"zone", "host"},
	})

	p := &fakePD{pd: pd}
	pd.AddRegions(contractRegions, p.addStore("z1"), p.addStore("z2"), p.addStore("z3"))

	return p
}

func (p *fakePD) urls() []string { return p.pd.URLs() }

func (p *fakePD) run(d time.Duration) {
	for ; d > 0; d -= contractPoll {
		p.pd.Advance(contractPoll)
		p.pd.Schedule()
	}
}

func (p *fakePD) addStore(zone string) cluster.StoreID {
	p.lastStore++
	id := p.lastStore

	p.pd.AddStores(id)
	p.pd.Edit(func(s *pdtest.State) { s.Limits[id] = cluster.StoreLimit{AddPeer: highRate, RemovePeer: highRate} })
	p.pd.EditStore(id, func(s *cluster.Store) {
		s.Labels = []cluster.Label{{Key: "zone", Value: zone}, {Key: "host", Value: fmt.Sprint("h", id)}}
	})

	return id
}

func (p *fakePD) killStore(id cluster.StoreID) { p.pd.Silence(id, silence) }

func (p *fakePD) fillStore(id cluster.StoreID) {
	p.pd.EditStore(id, func(s *cluster.Store) { s.Available.Bytes = 2 << 30 })
}
