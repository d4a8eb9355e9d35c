package acceptance

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

const (
	// storeLimit is the limit of every store. PD counts a Region of up to 20 MiB as one fifth, so all Regions can
	// migrate in about ten seconds. With slowLimit, they need about ten minutes.
	storeLimit = 60
	slowLimit  = 1

	tikvUnit = "tikv-20160"
	// tikvData exists while a store has its data, and tikvAutostart while its unit is enabled.
	tikvData      = "/data/tikv-20160/db/CURRENT"
	tikvAutostart = "/etc/systemd/system/multi-user.target.wants/tikv-20160.service"
)

// A store is PD's record of a store at one time.
type store struct {
	c       *cluster
	host    host
	id      uint64
	address string
	zone    string

	state       string
	isDestroyed bool
	slowScore   int
}

// stores returns all stores, including Tombstone stores.
func (c *cluster) stores() []store {
	var response struct {
		Stores []struct {
			Store struct {
				ID          uint64
				Address     string
				Labels      []struct{ Key, Value string }
				State       string `json:"state_name"`
				IsDestroyed bool   `json:"physically_destroyed"`
			}
			Status struct {
				SlowScore int `json:"slow_score"`
			}
		}
	}
	c.pd("GET", "/stores?state=0&state=1&state=2", nil, &response)

	var stores []store

	for _, r := range response.Stores {
		s := store{
			c: c, host: c.hostAt(r.Store.Address), id: r.Store.ID, address: r.Store.Address,
			state: r.Store.State, isDestroyed: r.Store.IsDestroyed, slowScore: r.Status.SlowScore,
		}

		for _, label := range r.Store.Labels {
			if label.Key == "zone" {
				s.zone = label.Value
			}
		}

		stores = append(stores, s)
	}

	return stores
}

// findStore waits until exactly one store is Up and matches.
func (c *cluster) findStore(where string, matches func(store) bool) store {
	c.t.Helper()

	var found []store

	c.waitUntil("one store is Up "+where, func() bool {
		found = slices.DeleteFunc(c.stores(), func(s store) bool { return s.state != "Up" || !matches(s) })
		return len(found) == 1
	})

	return found[0]
}

// storeIn returns the only store of a zone.
func (c *cluster) storeIn(zone string) store {
	c.t.Helper()
	return c.findStore("in "+zone, func(s store) bool { return s.zone == zone })
}

// addStore adds an empty TiKV store on a new host.
func (c *cluster) addStore(zone string) store {
	c.t.Helper()
	return c.newHost().addStore(zone)
}

// addStore adds an empty TiKV store. Each setting has the form "key: value".
func (h host) addStore(zone string, settings ...string) store {
	h.c.t.Helper()
	h.c.run("%s --yes", h.c.scaleOutCommand(h.tikvTopology(zone, settings...)))

	return h.adoptStore()
}

func (h host) tikvTopology(zone string, settings ...string) string {
	return fmt.Sprintf("tikv_servers: [{host: %s, config: {server.labels: {zone: %s, host: %s}, %s}}]",
		h.ip(), zone, h.name(), strings.Join(settings, ", "))
}

// scaleOutCommand writes a topology file, and returns the command that adds its nodes.
func (c *cluster) scaleOutCommand(topology string) string {
	c.must(os.WriteFile(homeDir+"/scale-out.yaml", []byte(topology), 0o644))
	return fmt.Sprintf("tiup cluster scale-out lab scale-out.yaml -u root -i %s %s", sshKey, tiupTimeouts)
}

// adoptStore waits for the new store of the host, and gives it the limit of the other stores.
func (h host) adoptStore() store {
	h.c.t.Helper()

	s := h.c.findStore("on "+h.ip(), func(s store) bool { return s.host == h })
	h.c.pd("POST", fmt.Sprintf("/store/%d/limit", s.id), object{"rate": storeLimit}, nil)

	return s
}

// refresh returns the current record of the store. Its state is "absent" if PD has none.
func (s store) refresh() store {
	for _, current := range s.c.stores() {
		if current.id == s.id {
			return current
		}
	}

	s.state = "absent"

	return s
}

// regions returns the Regions that have a peer on the store.
func (s store) regions() []region {
	return slices.DeleteFunc(s.c.regions(), func(r region) bool {
		return !slices.ContainsFunc(r.Peers, func(p peer) bool { return p.StoreID == s.id })
	})
}

// countLimitedRegions counts the Regions to which store limits apply, which are those of more than 1 MiB.
func (s store) countLimitedRegions() int {
	return len(slices.DeleteFunc(s.regions(), func(r region) bool { return r.SizeMiB <= 1 }))
}

func (s store) hasData() bool { return s.countLimitedRegions() > 0 }

// setAddPeerLimit limits how fast the store receives Regions.
func (s store) setAddPeerLimit(rate float64) {
	s.c.logf("set the add-peer limit of store %d to %v", s.id, rate)
	s.c.pd("POST", fmt.Sprintf("/store/%d/limit", s.id), object{"type": "add-peer", "rate": rate}, nil)
}

// setRemovePeerLimit limits how fast Regions leave the store.
func (s store) setRemovePeerLimit(rate float64) {
	s.c.logf("set the remove-peer limit of store %d to %v", s.id, rate)
	s.c.pd("POST", fmt.Sprintf("/store/%d/limit", s.id), object{"type": "remove-peer", "rate": rate}, nil)
}

// waitForState waits until the store has one of the states.
func (s store) waitForState(states ...string) {
	s.c.t.Helper()
	s.c.waitUntil(fmt.Sprintf("store %d is %s", s.id, strings.Join(states, " or ")), func() bool {
		return slices.Contains(states, s.refresh().state)
	})
}

func (s store) waitUntilSilent() {
	s.c.t.Helper()
	s.waitForState("Disconnected", "Down")
}

// waitForElections waits until other stores lead the Regions of a dead store. Until then, ebb cannot verify
// their majorities, and refuses a removal.
func (s store) waitForElections() {
	s.c.t.Helper()
	s.c.waitUntil(fmt.Sprintf("store %d leads no Region", s.id), func() bool {
		return !slices.ContainsFunc(s.regions(), func(r region) bool { return r.Leader.StoreID == s.id })
	})
}

// expectState requires one of the states.
func (s store) expectState(states ...string) {
	s.c.t.Helper()

	if got := s.refresh().state; !slices.Contains(states, got) {
		s.c.t.Fatalf("store %d is %s, want %v", s.id, got, states)
	}
}

// prune removes the store with one command, and verifies the result.
func (s store) prune() {
	s.c.t.Helper()
	s.c.run("ebb scale-in lab -N %d --prune --yes", s.id)
	s.expectPruned()
}

// expectPruned requires that nothing of the store is left in PD, on its host, or in Prometheus.
func (s store) expectPruned() {
	s.c.t.Helper()
	s.expectState("absent")
	s.host.expectNoFiles("/data/*", "/deploy/*", "/etc/systemd/system/*-[0-9]*.service*", "/etc/systemd/system/*/*-[0-9]*.service")
	s.host.run(`ps -eo comm | grep -iE "tikv|tiflash|_export"; [ $? = 1 ]`)

	if s.host.isMonitored() {
		s.c.t.Errorf("Prometheus still has targets on %s", s.host.ip())
	}

	for _, other := range s.c.stores() {
		if other.state == "Up" && !other.host.isMonitored() {
			s.c.t.Errorf("Prometheus has no targets on %s", other.host.ip())
		}
	}
}
