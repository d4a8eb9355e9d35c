package pdclient_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

func TestConfig(t *testing.T) {
	for _, p := range pdtest.Profiles() {
		pd := newPD(t, p)
		pd.SetConfig("replication.location-labels", "zone,host")
		pd.SetConfig("schedule.max-store-down-time", "1h0m0s")
		c := newClient(t, pd.URLs()...)
		s, err := c.ScheduleConfig(t.Context())
		if err != nil {
			t.Fatalf("%v: %v", p, err)
		}

		if s.ReplicaScheduleLimit != 64 || s.MaxStoreDownTime != time.Hour || !s.MakeUpReplica || s.HaltScheduling ||
			(s.PatrolRegionWorkerCount == nil) != (p < pdtest.V8_5) {
			t.Errorf("%v: %+v", p, s)
		}

		r, err := c.ReplicationConfig(t.Context())
		if err != nil || r.MaxReplicas != 3 || !slices.Equal(r.LocationLabels, []string{"zone", "host"}) ||
			!r.EnablePlacementRules {
			t.Errorf("%v: %+v, %v", p, r, err)
		}
	}
}

func TestSetConfig(t *testing.T) {
	pd := newPD(t, pdtest.V8_5)
	c := newClient(t, pd.URLs()...)
	ctx := t.Context()

	const key = "schedule.replica-schedule-limit"
	if err := c.SetConfig(ctx, map[string]any{key: 128}); err != nil || pd.Config(key) != 128.0 {
		t.Errorf("set: %v, %v", pd.Config(key), err)
	}

	// Another tool has set it for a time.
	pd.Inject(pdtest.Fault{
		On:     "POST /config",
		Status: 400,
		Body:   `"need to clean up TTL first for schedule.replica-schedule-limit"`,
	})

	err := c.SetConfig(ctx, map[string]any{key: 64})
	if refused, ok := errors.AsType[*pdclient.StatusError](err); !ok ||
		!strings.Contains(refused.Hint(), "for a time") {
		t.Errorf("got %v, want a hint", err)
	}

	var status *pdclient.StatusError
	if err := c.SetConfig(ctx, map[string]any{"schedule.nonsense": 1}); !errors.As(err, &status) ||
		status.Status != 400 {
		t.Errorf("unknown item: %v", err)
	}
}

func TestStoreLimits(t *testing.T) {
	pd := newPD(t, pdtest.V8_5)
	c := newClient(t, pd.URLs()...)

	ctx := t.Context()
	if err := c.SetStoreLimit(ctx, 4, cluster.AddPeer, 200); err != nil {
		t.Error(err)
	}

	if limits, err := c.StoreLimits(ctx); err != nil ||
		limits[4] != (cluster.StoreLimit{AddPeer: 200, RemovePeer: 15}) {
		t.Errorf("got %v, %v", limits, err)
	}

	if err := c.SetStoreLimitTTL(ctx, 4, cluster.AddPeer, 500, time.Minute); err != nil {
		t.Error(err)
	}

	if pd.Limit(4).AddPeer != 200 || pd.EffectiveLimit(4).AddPeer != 500 {
		t.Errorf("permanent %v, effective %v", pd.Limit(4), pd.EffectiveLimit(4))
	}

	if err := c.SetStoreLimit(ctx, 4, cluster.AddPeer, 0); err == nil {
		t.Error("a rate of 0 was accepted")
	}
}
