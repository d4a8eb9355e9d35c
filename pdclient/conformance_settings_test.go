package pdclient_test

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// pdContext is for requests after the context of the test has ended.
func pdContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), 30*time.Second)
}

// contains compares without white space, because PD indents some answers.
func contains(body []byte, text string) bool {
	compact := strings.NewReplacer(" ", "", "\n", "").Replace(string(body))
	return bytes.Contains([]byte(compact), []byte(text))
}

func (s *conformance) limits(t *testing.T) {
	ctx := t.Context()
	before, err := s.client.StoreLimits(ctx)
	must(t, err)

	old, listed := before[s.Other]
	if !listed {
		t.Fatalf("store %d has no limits", s.Other)
	}

	t.Cleanup(func() { s.restore(t, s.Other, old) })
	must(t, s.client.SetStoreLimit(ctx, s.Other, cluster.AddPeer, 33.5))
	after, err := s.client.StoreLimits(ctx)
	must(t, err)

	if got := after[s.Other]; got != (cluster.StoreLimit{AddPeer: 33.5, RemovePeer: old.RemovePeer}) {
		t.Errorf("got %+v", got)
	}

	if after[s.Victim] != before[s.Victim] {
		t.Errorf("the limits of store %d changed as well", s.Victim)
	}

	if err := s.client.SetStoreLimit(ctx, unusedStore, cluster.AddPeer, 33); statusOf(err) != 500 ||
		!errors.Is(err, pdclient.ErrNotFound) {
		t.Errorf("unknown store: %v, want 500 and ErrNotFound", err)
	}

	path := "/store/" + s.Other.String() + "/limit"
	s.raw(t, http.MethodPost, path, nil, `{"rate":0,"type":"add-peer"}`).want(t, 400)
	s.raw(t, http.MethodPost, path, nil, `{"rate":-1,"type":"add-peer"}`).want(t, 400)
	s.raw(t, http.MethodPost, path, nil, `{"rate":15,"type":"nonsense"}`).want(t, 400)
	s.raw(t, http.MethodPost, path, nil, `{"type":"add-peer"}`).want(t, 400)
}

// temporaryLimits: PD accepts them until 8.5, later refuses them, and never returns them.
func (s *conformance) temporaryLimits(t *testing.T) {
	ctx := t.Context()
	before, err := s.client.StoreLimits(ctx)
	must(t, err)
	err = s.client.SetStoreLimitTTL(ctx, s.Other, cluster.AddPeer, before[s.Other].AddPeer+5, 5*time.Second)

	if s.atLeast(pdtest.V26_3) {
		if statusOf(err) != 400 {
			t.Errorf("got %v, want 400", err)
		}

		return
	}

	must(t, err)
	after, err := s.client.StoreLimits(ctx)
	must(t, err)

	if after[s.Other] != before[s.Other] {
		t.Errorf("a temporary limit is shown: %+v, before %+v", after[s.Other], before[s.Other])
	}

	s.Sleep(6 * time.Second)
}

func (s *conformance) evictLeader(t *testing.T) {
	ctx := t.Context()
	before, err := s.client.EvictLeaderStores(ctx)
	must(t, err)

	if slices.Contains(before, s.Victim) || slices.Contains(before, s.Other) {
		t.Fatalf("evict-leader is on %v already", before)
	}

	t.Cleanup(func() {
		ctx, cancel := pdContext()
		defer cancel()

		for _, id := range []cluster.StoreID{s.Victim, s.Other} {
			if err := s.client.RemoveEvictLeader(ctx, id); err != nil {
				t.Error(err)
			}
		}
	})

	const list = "/scheduler-config/evict-leader-scheduler/list"
	if len(before) == 0 {
		s.raw(t, http.MethodGet, list, nil, "").want(t, 404)
	}

	for _, id := range []cluster.StoreID{s.Victim, s.Other, s.Victim} {
		if err := s.client.AddEvictLeader(ctx, id); err != nil {
			t.Errorf("add store %d: %v", id, err)
		}
	}

	got, err := s.client.EvictLeaderStores(ctx)
	must(t, err)

	if len(got) != len(before)+2 || !slices.Contains(got, s.Victim) || !slices.Contains(got, s.Other) {
		t.Errorf("got %v", got)
	}

	must(t, s.client.RemoveEvictLeader(ctx, s.Victim))
	s.raw(t, http.MethodDelete, "/schedulers/evict-leader-scheduler-"+s.Victim.String(), nil, "").want(t, 404)
	must(t, s.client.RemoveEvictLeader(ctx, s.Victim))
	must(t, s.client.RemoveEvictLeader(ctx, s.Other))
	after, err := s.client.EvictLeaderStores(ctx)
	must(t, err)

	if !slices.Equal(after, before) {
		t.Errorf("left %v, want %v", after, before)
	}
}

func (s *conformance) schedulers(t *testing.T) {
	ctx := t.Context()
	if checkers, err := s.client.PausedCheckers(ctx); err != nil {
		t.Errorf("paused checkers %v, %v", checkers, err)
	}

	if recovery, _, err := s.client.UnsafeRecovery(ctx); err != nil || recovery != "" {
		t.Errorf("unsafe recovery %q, %v", recovery, err)
	}
}

const mergeLimit = "schedule.merge-schedule-limit"

func (s *conformance) config(t *testing.T) {
	ctx := t.Context()
	before, err := s.client.ScheduleConfig(ctx)
	must(t, err)

	if before.MaxStoreDownTime <= 0 || before.PatrolRegionInterval <= 0 || before.LowSpaceRatio <= 0 ||
		before.ReplicaScheduleLimit <= 0 {
		t.Errorf("schedule %+v", before)
	}

	t.Cleanup(func() {
		ctx, cancel := pdContext()
		defer cancel()

		if err := s.client.SetConfig(ctx, map[string]any{mergeLimit: before.MergeScheduleLimit}); err != nil {
			t.Error(err)
		}
	})

	must(t, s.client.SetConfig(ctx, map[string]any{mergeLimit: before.MergeScheduleLimit + 1}))
	after, err := s.client.ScheduleConfig(ctx)
	must(t, err)

	if after.MergeScheduleLimit != before.MergeScheduleLimit+1 {
		t.Errorf("merge-schedule-limit %d, want %d", after.MergeScheduleLimit, before.MergeScheduleLimit+1)
	}

	if got := statusOf(s.client.SetConfig(ctx, map[string]any{"schedule.nonsense": 1})); got != 400 {
		t.Errorf("unknown item: %d, want 400", got)
	}

	replication, err := s.client.ReplicationConfig(ctx)
	must(t, err)

	if replication.MaxReplicas <= 0 {
		t.Errorf("replication %+v", replication)
	}
}
