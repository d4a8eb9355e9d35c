package pdclient_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

func (s *conformance) rules(t *testing.T) {
	ctx := t.Context()
	replication, err := s.client.ReplicationConfig(ctx)
	must(t, err)
	list, err := s.client.Rules(ctx)

	if !replication.EnablePlacementRules {
		if !errors.Is(err, pdclient.ErrPlacementRulesDisabled) {
			t.Errorf("rules are off, got %v", err)
		}

		return
	}

	must(t, err)

	if len(list) == 0 || list[0].Count == 0 || list[0].Role == "" || list[0].GroupID == "" {
		t.Errorf("rules %+v", list)
	}

	if _, err := s.client.RegionLabelRules(ctx); err != nil {
		t.Errorf("Region labels: %v", err)
	}
}

// rulesOff switches placement rules off and on again.
func (s *conformance) rulesOff(t *testing.T) {
	ctx := t.Context()
	const item = "replication.enable-placement-rules"
	replication, err := s.client.ReplicationConfig(ctx)
	must(t, err)

	if replication.EnablePlacementRules {
		t.Cleanup(func() {
			ctx, cancel := pdContext()
			defer cancel()

			if err := s.client.SetConfig(ctx, map[string]any{item: "true"}); err != nil {
				t.Error(err)
			}
		})

		must(t, s.client.SetConfig(ctx, map[string]any{item: "false"}))
	}

	if _, err := s.client.Rules(ctx); statusOf(err) != 412 || !errors.Is(err, pdclient.ErrPlacementRulesDisabled) {
		t.Errorf("got %v, want 412", err)
	}
}

func (s *conformance) regions(t *testing.T) {
	ctx := t.Context()
	must(t, s.client.RegionGap(ctx))
	var end []byte

	n := 0
	for r, err := range s.client.Regions(ctx, pdclient.RegionScan{PageSize: 3}) {
		must(t, err)

		if !bytes.Equal(r.StartKey, end) {
			t.Errorf("Region %d starts at %x, the one before ends at %x", r.ID, r.StartKey, end)
		}

		end = r.EndKey
		n++
	}

	count, err := s.client.RegionCount(ctx)
	must(t, err)

	if n != count || len(end) != 0 {
		t.Errorf("scanned %d Regions up to %x, pd counts %d", n, end, count)
	}

	r, ok, err := s.client.Region(ctx, s.Region)
	must(t, err)

	if !ok || !r.HasLeader() || len(r.Peers) == 0 || r.PeerOn(r.Leader.StoreID) == nil || r.Epoch.ConfVer == 0 {
		t.Errorf("Region %d: %+v, %v", s.Region, r, ok)
	}

	found := false
	for of, err := range s.client.RegionsOfStore(ctx, r.Leader.StoreID) {
		must(t, err)

		if of.PeerOn(r.Leader.StoreID) == nil {
			t.Errorf("Region %d has no peer on store %d", of.ID, r.Leader.StoreID)
		}

		found = found || of.ID == r.ID
	}

	if !found {
		t.Errorf("Region %d is not among those of its leader's store %d", r.ID, r.Leader.StoreID)
	}

	for of, err := range s.client.RegionsOfStore(ctx, unusedStore) {
		t.Errorf("unknown store has Region %d, %v", of.ID, err)
	}
}

// unusedRegion: versions of PD answer in three ways.
func (s *conformance) unknownRegion(t *testing.T) {
	if _, ok, err := s.client.Region(t.Context(), unusedRegion); ok || err != nil {
		t.Errorf("got %v, %v", ok, err)
	}

	got := s.raw(t, http.MethodGet, "/region/id/"+unusedRegion.String(), nil, "")
	if s.atLeast(pdtest.V26_3) {
		got.want(t, 404)
		return
	}

	got.want(t, 200)

	var region *struct{ ID uint64 }
	if err := json.Unmarshal(got.body, &region); err != nil || region != nil && region.ID != 0 {
		t.Errorf("body %s, want null or an object with id 0", got.body)
	}
}

// regionStats compares the counts of PD with those of the regions. Regions can move
// meanwhile, so it can need several attempts.
func (s *conformance) regionStats(t *testing.T) {
	var difference string
	for range 5 {
		stats, err := s.client.RegionStats(t.Context())
		must(t, err)

		counted := cluster.RegionStats{
			PeerCount:   map[cluster.StoreID]int{},
			LeaderCount: map[cluster.StoreID]int{},
			PeerMiB:     map[cluster.StoreID]int64{},
		}

		for r, err := range s.client.Regions(t.Context(), pdclient.RegionScan{}) {
			must(t, err)
			counted.Regions++

			for i := range r.Peers {
				counted.PeerCount[r.Peers[i].StoreID]++
				counted.PeerMiB[r.Peers[i].StoreID] += r.ApproximateSizeMiB
			}

			if r.HasLeader() {
				counted.LeaderCount[r.Leader.StoreID]++
			}
		}

		if difference = compareStats(stats, &counted); difference == "" {
			return
		}

		s.Sleep(500 * time.Millisecond)
	}

	t.Error(difference)
}

func compareStats(a, b *cluster.RegionStats) string {
	if got, want := fmt.Sprint(*a), fmt.Sprint(*b); got != want { // maps print in order
		return "pd counts " + got + ", by hand " + want
	}

	return ""
}

func (s *conformance) operators(t *testing.T) {
	ctx := t.Context()
	if _, err := s.client.Operators(ctx, ""); err != nil {
		t.Error(err)
	}

	if _, err := s.client.Operators(ctx, "admin"); err != nil {
		t.Error(err)
	}

	if _, ok, err := s.client.Operator(ctx, unusedRegion); ok || err != nil {
		t.Errorf("operator of an unknown Region: %v, %v", ok, err)
	}

	if err := s.client.AddRemovePeer(ctx, unusedRegion, s.Other); statusOf(err) != 500 {
		t.Errorf("remove-peer of an unknown Region: %v, want 500", err)
	}

	if err := s.client.AddRemovePeer(ctx, s.Region, unusedStore); statusOf(err) != 500 {
		t.Errorf("remove-peer of a peer that is not there: %v, want 500", err)
	}

	s.raw(t, http.MethodPost, "/operators", nil, `{"name":"remove-peer","store_id":1}`).want(t, 400)
	s.raw(t, http.MethodPost, "/operators", nil, `{"name":"remove-peer","region_id":"1","store_id":1}`).want(t, 400)

	if _, err := s.client.OperatorRecords(ctx, time.Now().Add(-time.Minute)); err != nil {
		t.Errorf("records: %v", err)
	}
}

func (s *conformance) errorBodies(t *testing.T) {
	unknown := "/store/" + unusedStore.String()
	const code = "PD:core:ErrStoreNotFound"
	s.raw(t, http.MethodGet, unknown, nil, "").want(t, 404)
	s.raw(t, http.MethodGet, unknown, nil, "").wantString(t, code)
	s.raw(t, http.MethodDelete, unknown, nil, "").wantString(t, code)
	bad := s.raw(t, http.MethodDelete, "/store/abc", nil, "")
	bad.want(t, 400)

	var object struct{ Code, Msg string }
	if err := json.Unmarshal(bad.body, &object); err != nil || object.Code == "" || object.Msg == "" {
		t.Errorf("bad id: body %s, want an object with code and msg", bad.body)
	}

	if bad.header.Get("Date") == "" {
		t.Error("no Date header")
	}
}
