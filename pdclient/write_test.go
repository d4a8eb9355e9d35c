package pdclient_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// writes are all calls that change something, with their requests to a PD of newPD.
var writes = []struct {
	name    string
	request string
	call    func(context.Context, *pdclient.Client) error
	// given prepares the state that the call changes.
	given func(*pdtest.PD)
	// rereads is set if the call finds the outcome by itself after a lost answer.
	rereads bool
	// master is set if older PDs do not have the call.
	master bool
}{
	{
		name: "delete store", request: "DELETE /store/4", rereads: true,
		call: func(ctx context.Context, c *pdclient.Client) error { return c.DeleteStore(ctx, 4) },
	},
	{
		name: "delete store by force", request: "DELETE /store/4?force=true", rereads: true,
		call: func(ctx context.Context, c *pdclient.Client) error { return c.ForceDeleteStore(ctx, 4) },
	},
	{
		name: "set store up", request: "POST /store/4/state?state=Up", rereads: true,
		given: func(pd *pdtest.PD) { pd.EditStore(4, func(s *cluster.Store) { s.State = cluster.Offline }) },
		call:  func(ctx context.Context, c *pdclient.Client) error { return c.SetStoreUp(ctx, 4) },
	},
	{
		name: "remove tombstones", request: "DELETE /stores/remove-tombstone", rereads: true,
		given: func(pd *pdtest.PD) {
			pd.AddStores(5)
			pd.EditStore(5, func(s *cluster.Store) { s.State = cluster.Tombstone })
		},
		call: func(ctx context.Context, c *pdclient.Client) error { return c.RemoveTombstones(ctx) },
	},
	{
		name: "limit", request: "POST /store/4/limit", rereads: true,
		call: func(ctx context.Context, c *pdclient.Client) error {
			return c.SetStoreLimit(ctx, 4, cluster.AddPeer, 200)
		},
	},
	{
		name: "temporary limit", request: "POST /store/4/limit?ttlSecond=60",
		call: func(ctx context.Context, c *pdclient.Client) error {
			return c.SetStoreLimitTTL(ctx, 4, cluster.AddPeer, 200, time.Minute)
		},
	},
	{
		name: "add evict-leader", request: "POST /schedulers", rereads: true,
		call: func(ctx context.Context, c *pdclient.Client) error { return c.AddEvictLeader(ctx, 4) },
	},
	{
		name: "remove evict-leader", request: "DELETE /schedulers/evict-leader-scheduler-4", rereads: true,
		given: func(pd *pdtest.PD) { pd.Edit(func(s *pdtest.State) { s.Evicting = []cluster.StoreID{4} }) },
		call:  func(ctx context.Context, c *pdclient.Client) error { return c.RemoveEvictLeader(ctx, 4) },
	},
	{
		name: "config", request: "POST /config",
		call: func(ctx context.Context, c *pdclient.Client) error {
			return c.SetConfig(ctx, map[string]any{"schedule.replica-schedule-limit": 128})
		},
	},
	{
		name: "remove peer", request: "POST /operators",
		call: func(ctx context.Context, c *pdclient.Client) error { return c.AddRemovePeer(ctx, 1000, 2) },
	},
	{
		name: "start of maintenance", request: "PUT /pd/api/v2/maintenance/ebb/run-1", rereads: true, master: true,
		call: func(ctx context.Context, c *pdclient.Client) error {
			return c.StartMaintenance(ctx, cluster.MaintenanceTask{Type: "ebb", ID: "run-1", Description: "prune"})
		},
	},
	{
		name: "end of maintenance", request: "DELETE /pd/api/v2/maintenance/ebb/run-1", rereads: true, master: true,
		given: func(pd *pdtest.PD) {
			pd.Edit(func(s *pdtest.State) { s.Maintenance = &cluster.MaintenanceTask{Type: "ebb", ID: "run-1"} })
		},
		call: func(ctx context.Context, c *pdclient.Client) error { return c.EndMaintenance(ctx, "ebb", "run-1") },
	},
}

func TestWritesAreSentOnce(t *testing.T) {
	for _, w := range writes {
		method, path, _ := strings.Cut(w.request, " ")
		path, _, _ = strings.Cut(path, "?")
		for _, tt := range []struct {
			name    string
			fault   pdtest.Fault
			reached bool // PD's handler
			unknown bool
		}{
			{"answered", pdtest.Fault{}, true, false},
			{"answer lost", pdtest.Fault{LoseReply: true}, true, !w.rereads},
			// The client cannot tell these cases apart. That nothing has changed proves
			// nothing, because the change can still come.
			{"request lost", pdtest.Fault{Cut: true}, false, true},
		} {
			t.Run(w.name+"/"+tt.name, func(t *testing.T) {
				profile := pdtest.V8_5
				if w.master {
					profile = pdtest.V26_3
				}

				pd := newPD(t, profile)
				if w.given != nil {
					w.given(pd)
				}

				tt.fault.On = method + " " + path
				pd.Inject(tt.fault)

				err := w.call(t.Context(), newClient(t, pd.URLs()...))
				if errors.Is(err, pdclient.ErrOutcomeUnknown) != tt.unknown || !tt.unknown && err != nil {
					t.Errorf("got %v, want an unknown outcome: %v", err, tt.unknown)
				}

				var unknown *pdclient.OutcomeUnknownError
				if errors.As(err, &unknown) && (unknown.Reread != "") != w.rereads {
					t.Errorf("error %v says what was read again: %v", err, !w.rereads)
				}

				if tt.reached {
					pd.ExpectWrites(t, w.request)
				} else {
					pd.ExpectWrites(t)
				}

				if unused := pd.Unused(); len(unused) > 0 {
					t.Error(unused)
				}
			})
		}
	}
}

func TestLeaderChangesInTheMiddleOfAWrite(t *testing.T) {
	pd := newPD(t, pdtest.V8_5, pdtest.Members(3))
	pd.Inject(pdtest.Fault{On: "DELETE /store/4", LoseReply: true, Then: func(pd *pdtest.PD) { pd.Elect(1) }})

	if err := newClient(t, pd.URLs()...).DeleteStore(t.Context(), 4); err != nil {
		t.Errorf("got %v, want nil after reading from the new leader", err)
	}

	pd.ExpectWrites(t, "DELETE /store/4")
}

// A write that has not left this machine waits for an election, as a read does.
func TestWriteWaitsForALeader(t *testing.T) {
	pd := newPD(t, pdtest.V8_5)
	pd.Inject(pdtest.Fault{On: "GET /members", Status: 503, Body: "no leader", Times: 5})

	if err := newClient(t, pd.URLs()...).DeleteStore(t.Context(), 4); err != nil {
		t.Error(err)
	}

	pd.ExpectWrites(t, "DELETE /store/4")
}

func TestWriteTimesOut(t *testing.T) {
	t.Parallel()
	pd := newPD(t, pdtest.V8_5)
	pd.Inject(pdtest.Fault{On: "POST /config", Hang: true})

	c, err := pdclient.New(pdclient.Config{Endpoints: pd.URLs(), Timeout: 2 * time.Second})
	if err != nil {
		t.Fatal(err)
	}

	err = c.SetConfig(t.Context(), map[string]any{"schedule.replica-schedule-limit": 128})
	if !errors.Is(err, pdclient.ErrOutcomeUnknown) {
		t.Errorf("got %v, want ErrOutcomeUnknown", err)
	}
}

// An error of a proxy says nothing about the write; an error of PD does.
func TestWriteAnswers(t *testing.T) {
	tests := []struct {
		name    string
		status  int
		body    string
		unknown bool
	}{
		{"redirect failed", 500, "[PD:apiutil:ErrRedirect]redirect failed\n", true},
		{"bad gateway", 502, "<html>", true},
		{"gateway timeout", 504, "", true},
		{"no leader", 503, "no leader\n", false},
		{"not the leader", 500, "[PD:apiutil:ErrRedirectToNotLeader]redirect to not leader\n", false},
		{"refused", 400, `"[PD:core:ErrStoresNotEnough]can not remove store 4"`, false},
		{"failed", 500, `"[PD:x:ErrY]no"`, false},
		{"moved", 307, "", false},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			pd := newPD(t, pdtest.V8_5)
			header := http.Header{"Location": {"/pd/api/v1/store/4"}} // for the one that is moved
			pd.Inject(pdtest.Fault{On: "DELETE /store/4", Status: tt.status, Body: tt.body, Header: header})
			err := newClient(t, pd.URLs()...).DeleteStore(t.Context(), 4)

			var status *pdclient.StatusError
			if !errors.As(err, &status) || status.Status != tt.status {
				t.Fatalf("got %v, want a *StatusError with status %d", err, tt.status)
			}

			if errors.Is(err, pdclient.ErrOutcomeUnknown) != tt.unknown {
				t.Errorf("got %v, want an unknown outcome: %v", err, tt.unknown)
			}

			pd.ExpectWrites(t)
		})
	}
}

func TestDeleteStoreNeverForces(t *testing.T) {
	for _, p := range pdtest.Profiles() {
		pd := newPD(t, p)
		if err := newClient(t, pd.URLs()...).DeleteStore(t.Context(), 4); err != nil {
			t.Errorf("%v: %v", p, err)
		}

		s, _ := pd.Store(4)
		if s.State != cluster.Offline || s.PhysicallyDestroyed {
			t.Errorf("%v: store is %v", p, s.State)
		}
	}
}
