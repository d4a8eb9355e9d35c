package pdclient

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// conformance checks the PD behavior that ebb relies on. The cluster needs four Up stores, a Tombstone
// store and one placement rule.
type conformance struct {
	*Client
	profile pdtest.Profile
	// victim is set Offline and Up again.
	victim, other, tombstone cluster.StoreID
}

// An id that PD has never used.
const unused = 999999001

// TestPDConforms tests the real PD at PD_URL, which is of the version PD_PROFILE, or else the
// PD in memory in all of its versions.
func TestPDConforms(t *testing.T) {
	if url := os.Getenv("PD_URL"); url != "" {
		profile, err := pdtest.ParseProfile(os.Getenv("PD_PROFILE"))
		must(t, err)

		c, err := New(Config{Endpoints: []string{url}})
		must(t, err)
		checkConformance(t, c, profile)

		return
	}

	for _, p := range pdtest.Profiles() {
		pd, c := newPD(t, p, 1)
		pd.AddStores(5)
		pd.EditStore(5, func(s *cluster.Store) { s.State = cluster.Tombstone })
		t.Run(p.String(), func(t *testing.T) { checkConformance(t, c, p) })
	}
}

func checkConformance(t *testing.T, client *Client, profile pdtest.Profile) {
	c := conformance{Client: client, profile: profile}

	// PD checks every 10 seconds whether a new store is serving.
	prepares := func(s cluster.Store) bool { return s.NodeState == cluster.Preparing }
	for n := 0; n < 60 && slices.ContainsFunc(snapshot(t, client).Stores, prepares); n++ {
		time.Sleep(time.Second)
	}

	for _, s := range snapshot(t, client).Stores {
		if s.Gone() {
			c.tombstone = s.ID
		} else {
			c.victim, c.other = s.ID, c.victim
		}
	}

	t.Run("snapshot", c.readAll)
	t.Run("store life", c.storeLife)
	t.Run("refusals", c.refusals)
	t.Run("limits", c.limits)
	t.Run("evict-leader", c.evictLeader)
	t.Run("Regions", c.regions)
	t.Run("rules off", c.rulesOff)
	t.Run("maintenance lock", c.maintenance)
	t.Run("etcd", c.etcd)
}

func (c conformance) readAll(t *testing.T) {
	s := snapshot(t, c.Client)
	if len(s.Unread) > 0 {
		t.Fatal(s.Unread)
	}

	status, statusErr := c.Status(t.Context())
	_, labelsErr := c.RegionLabelRules(t.Context())
	_, runningErr := c.Operators(t.Context())
	_, recordsErr := c.OperatorRecords(t.Context(), time.Now())
	must(t, errors.Join(statusErr, labelsErr, runningErr, recordsErr))

	store := s.Store(c.victim)
	for what, holds := range map[string]bool{
		"members":     s.Members.ClusterID != 0 && len(s.Members.Leader.ClientURLs) > 0,
		"health":      len(s.Health) == len(s.Members.Members) && s.Health[0].Healthy,
		"status":      status.Version == s.PDVersion && !status.StartTime.IsZero(),
		"clock":       time.Since(s.ReadAt).Abs() < time.Minute,
		"store":       store.Address != "" && store.NodeState == cluster.Serving && store.Capacity.Bytes > 0,
		"schedule":    s.Schedule.PatrolRegionInterval > 0 && s.Schedule.LowSpaceRatio > 0 && s.Schedule.MakeUpReplica,
		"replication": s.Replication.MaxReplicas > 0 && s.Replication.EnablePlacementRules && s.Rules[0].GroupID != "",
		"recovery":    s.UnsafeRecovery == "",
		"tombstone":   s.Limits[c.tombstone] == cluster.StoreLimit{},
	} {
		if !holds {
			t.Errorf("%s: %+v", what, s)
		}
	}
}

func (c conformance) storeLife(t *testing.T) {
	old := snapshot(t, c.Client).Limits[c.victim]
	state := func() []any {
		s := snapshot(t, c.Client)
		store := s.Store(c.victim)

		return []any{store.State, store.NodeState, store.PhysicallyDestroyed, s.Limits[c.victim]}
	}

	for range 2 {
		must(t, c.DeleteStore(t.Context(), c.victim))
		checkEqual(t, state(), []any{
			cluster.Offline, cluster.Removing, false,
			cluster.StoreLimit{AddPeer: old.AddPeer, RemovePeer: cluster.LimitUnlimited},
		})
	}

	for range 2 {
		must(t, c.SetStoreUp(t.Context(), c.victim))
		checkEqual(t, state(), []any{cluster.Up, cluster.Serving, false, old})
	}
}

func (c conformance) refusals(t *testing.T) {
	ctx := t.Context()
	_, unknownStore := c.RawStore(ctx, unused)

	for want, errs := range map[string][]error{
		"404: [PD:core:ErrStoreNotFound]": {unknownStore, c.SetStoreUp(ctx, unused), c.DeleteStore(ctx, unused)},
		"500: [PD:core:ErrStoreNotFound]": {c.SetStoreLimit(ctx, unused, cluster.AddPeer, 33)},

		"410": {c.DeleteStore(ctx, c.tombstone), c.SetStoreUp(ctx, c.tombstone)},
		"500": {c.AddRemovePeer(ctx, unused, c.other), c.AddRemovePeer(ctx, scanAll(t, c.Client, 0)[0].ID, unused)},
		"400": {
			c.SetStoreLimit(ctx, c.other, cluster.AddPeer, 0),
			c.SetStoreLimit(ctx, c.other, "nonsense", 15),
			c.SetConfig(ctx, map[string]any{"schedule.nonsense": 1}),
		},
	} {
		for _, err := range errs {
			wantError(t, err, "PD returned "+want)
		}
	}

	_, hasRegion, regionErr := c.Region(ctx, unused)
	_, hasOperator, operatorErr := c.Operator(ctx, unused)
	checkEqual(t, []any{hasRegion, regionErr, hasOperator, operatorErr}, "[false <nil> false <nil>]")
}

// PD accepts temporary limits until 8.5, later refuses them, and never returns them.
func (c conformance) limits(t *testing.T) {
	want := snapshot(t, c.Client).Limits
	want[c.other] = cluster.StoreLimit{AddPeer: 33.5, RemovePeer: cluster.LimitUnlimited}

	must(t, c.SetStoreLimit(t.Context(), c.other, cluster.AddPeer, 33.5))
	must(t, c.SetStoreLimit(t.Context(), c.other, cluster.RemovePeer, cluster.LimitUnlimited))

	err := c.SetStoreLimitTTL(t.Context(), c.other, cluster.AddPeer, 50, 5*time.Second)
	if c.profile >= pdtest.V26_3 {
		wantError(t, err, "PD returned 400")
	} else {
		must(t, err)
	}

	checkEqual(t, snapshot(t, c.Client).Limits, want)
}

func (c conformance) evictLeader(t *testing.T) {
	twice := []cluster.StoreID{c.victim, c.victim, c.other}
	for _, id := range twice {
		must(t, c.AddEvictLeader(t.Context(), id))
	}

	checkEqual(t, snapshot(t, c.Client).EvictLeader, slices.Sorted(slices.Values(twice[1:])))

	for _, id := range twice {
		must(t, c.RemoveEvictLeader(t.Context(), id))
	}

	s := snapshot(t, c.Client)
	checkEqual(t, []any{s.EvictLeader, s.Unread}, "[[] map[]]")
}

// Regions compares the counts of PD with the Regions. These can move meanwhile, so it can need
// several attempts.
func (c conformance) regions(t *testing.T) {
	must(t, c.CheckRegionGaps(t.Context()))

	for attempt := 1; ; attempt++ {
		all := scanAll(t, c.Client, 3)
		store := all[0].Leader.StoreID

		var peers, leaders, mib int64

		for _, r := range all {
			if r.PeerOn(store) != nil {
				peers, mib = peers+1, mib+r.ApproximateSizeMiB
			}

			if r.Leader.StoreID == store {
				leaders++
			}
		}

		stats, statsErr := c.RegionStats(t.Context())
		count, countErr := c.regionCount(t.Context())
		list, listErr := collect(c.RegionsOfStore(t.Context(), store))
		none, noneErr := collect(c.RegionsOfStore(t.Context(), unused))
		one, _, oneErr := c.Region(t.Context(), all[0].ID)
		must(t, errors.Join(statsErr, countErr, listErr, noneErr, oneErr))

		got := fmt.Sprint(stats.Regions, count, stats.PeerCount[store], len(list), len(none),
			stats.LeaderCount[store], stats.PeerMiB[store], one)
		want := fmt.Sprint(len(all), len(all), peers, peers, 0, leaders, mib, all[0])

		if got == want || attempt == 20 {
			checkEqual(t, got, want)
			return
		}

		time.Sleep(time.Second)
	}
}

func (c conformance) rulesOff(t *testing.T) {
	for _, on := range []bool{false, true} {
		must(t, c.SetConfig(t.Context(), map[string]any{"replication.enable-placement-rules": fmt.Sprint(on)}))

		s := snapshot(t, c.Client)
		checkEqual(t, []any{s.Replication.EnablePlacementRules, s.Rules != nil, len(s.Unread)}, []any{on, on, 0})
	}
}

// Only one task at a time holds the lock, and only its own id releases it. Releases of 8.5 have it
// from 8.5.7 on.
func (c conformance) maintenance(t *testing.T) {
	ctx := t.Context()

	err := c.StartMaintenance(ctx, cluster.MaintenanceTask{Type: "br", ID: "1", Description: `a "restore"`})
	if errors.Is(err, ErrNotSupported) && c.profile < pdtest.V26_3 {
		return
	}

	must(t, err)

	for _, other := range []cluster.MaintenanceTask{{Type: "ebb", ID: "2"}, {Type: "br", ID: "2"}} {
		must(t, c.EndMaintenance(ctx, other.Type, other.ID))

		err := c.StartMaintenance(ctx, other)
		wantError(t, err, `("a \"restore\"") holds it`)
		wantError(t, err, "/pd/api/v2/maintenance/br/1")
	}

	must(t, c.EndMaintenance(ctx, "br", "1"))
	must(t, c.CheckMaintenance(ctx, ""))
}

func (c conformance) etcd(t *testing.T) {
	const a, b, end = "conformance/a", "conformance/b", "conformance0"

	ctx, e := t.Context(), c.Keys()
	value := []byte{0, 255, '"', '<'}
	txn := func(want bool, condition Compare, puts []KV, deletes ...[2]string) {
		t.Helper()

		did, err := e.Txn(ctx, []Compare{condition}, puts, deletes)
		checkEqual(t, []any{did, err}, []any{want, nil})
	}

	txn(true, Compare{Key: a, Absent: true}, []KV{{Key: []byte(a), Value: value}, {Key: []byte(b)}})
	txn(false, Compare{Key: a, Absent: true}, []KV{{Key: []byte(a)}})
	txn(false, Compare{Key: a, Value: []byte("x")}, nil, [2]string{a, end})
	txn(true, Compare{Key: a, Value: value}, nil, [2]string{b, end})

	keys, _, err := e.Range(ctx, a, end, 0)
	must(t, err)
	checkEqual(t, keys[0].Value, value)

	for revision, want := range map[int64]int{0: 1, keys[0].ModRevision: 2, keys[0].ModRevision - 1: 0} {
		keys, _, err := e.Range(ctx, a, end, revision)
		checkEqual(t, []any{len(keys), err}, []any{want, nil})
	}

	_, err = e.Txn(ctx, nil, slices.Repeat([]KV{{Key: []byte(b)}}, 129), nil)
	wantError(t, err, "too many operations")

	_, release, first, firstErr := e.Hold(ctx, b, []byte("x"), nil)
	_, _, second, secondErr := e.Hold(ctx, b, []byte("x"), nil)
	must(t, errors.Join(firstErr, secondErr))
	release()

	released, err := e.Value(ctx, b)
	checkEqual(t, []any{first, second, released, err}, "[true false [] <nil>]")

	members, err := c.EtcdMembers(ctx)
	must(t, err)

	leader := snapshot(t, c.Client).Members.Leader
	leader.Version = ""
	checkEqual(t, members, []cluster.Member{leader})

	status, err := c.Etcd(leader.ClientURLs[0]).Status(ctx)
	checkEqual(t, []any{status.Leads, status.Size > 0, err}, "[true true <nil>]")
}
