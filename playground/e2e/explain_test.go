package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/playground/store"
)

// isolate makes PD keep the peers of a region in different zones.
func (b *bench) isolate() {
	b.Helper()
	b.tell(http.MethodPost, "/config/rule", map[string]any{
		"group_id": "pd", "id": "default", "role": "voter", "count": 3,
		"location_labels": []string{"zone", "host"}, "isolation_level": "zone",
	})
}

// leave takes stores offline. PD can set a store that has just joined Up again at the same
// moment (tikv/pd#8997).
func (b *bench) leave(stores ...store.StoreState) {
	b.Helper()
	b.await("PD takes the stores offline", func() bool {
		for i := range stores {
			b.tell(http.MethodDelete, fmt.Sprintf("/store/%d", stores[i].ID), nil)
		}

		time.Sleep(200 * time.Millisecond) // for what PD has begun

		return !slices.ContainsFunc(stores, func(st store.StoreState) bool {
			return !slices.Contains([]string{"Offline", "Tombstone"}, b.pdState(st.ID))
		})
	})
}

// peersOf are the stores of each region's peers.
func (b *bench) peersOf() map[uint64][]uint64 {
	b.Helper()
	var list struct {
		Regions []struct {
			ID    uint64 `json:"id"`
			Peers []struct {
				Store uint64 `json:"store_id"`
			} `json:"peers"`
		} `json:"regions"`
	}

	b.read("/regions", &list)

	peers := make(map[uint64][]uint64)
	for _, r := range list.Regions {
		for _, p := range r.Peers {
			peers[r.ID] = append(peers[r.ID], p.Store)
		}
	}

	return peers
}

// One region, as a person asks for it: PD moves it to a store that explain calls eligible.
func TestExplainOneRegion(t *testing.T) {
	b := newBench(t, setup{tikv: 6, zones: 3})
	b.isolate()
	b.config(map[string]any{"schedule.halt-scheduling": "true"})
	leaver := b.tikv()[0]
	b.leave(leaver)

	b.await("the operators from before are done", func() bool {
		var running []string
		b.read("/operators", &running)
		return len(running) == 0
	})

	region := uint64(0)
	for id, peers := range b.peersOf() {
		if slices.Contains(peers, leaver.ID) {
			region = id
		}
	}

	r := b.runRaw("explain", "-u", b.endpoints, fmt.Sprint(region), "--jq", ".")
	b.wantCode(r, 3)

	var doc struct {
		Headline string `json:"headline"`
		Stores   []struct {
			Reason     string `json:"reason"`
			Candidates []struct {
				Store    uint64 `json:"store_id"`
				Eligible string `json:"eligible"`
			} `json:"candidates"`
		} `json:"stores"`
	}

	b.must(json.Unmarshal([]byte(r.out), &doc))

	if len(doc.Stores) != 1 || doc.Stores[0].Reason != "waiting" || !strings.Contains(doc.Headline, "halted") {
		t.Fatalf("Region %d: %+v", region, doc)
	}

	var eligible []uint64
	for _, c := range doc.Stores[0].Candidates {
		if c.Eligible == "yes" {
			eligible = append(eligible, c.Store)
		}
	}

	before := b.peersOf()[region]
	b.config(map[string]any{"schedule.halt-scheduling": "false"})
	b.await("the Region to move", func() bool { return !slices.Contains(b.peersOf()[region], leaver.ID) })

	for _, now := range b.peersOf()[region] {
		if !slices.Contains(before, now) && !slices.Contains(eligible, now) {
			t.Errorf("Region %d moved to store %d; explain named %v", region, now, eligible)
		}
	}
}
