package cmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/lists"
	"ebb/internal/metadata"
	"ebb/internal/record"
	"ebb/topology"
)

// This file collects the evidence from which stores are judged. What PD shows of a store's health can
// be true or not, so the stores and their hosts are asked as well; in a cluster that is well, none is.

const (
	healthPause = time.Second
	// healthReadings bounds the wait for a heartbeat of a store that can hang: PD misses it after 20 s.
	healthReadings = 20

	// A new PD leader knows the heartbeats of the stores as they were last saved, or as a backup has
	// them, until each store has sent the next one. One that stays the leader has them long before
	// heartbeatsLimit.
	heartbeatEvery, heartbeatsLimit = 10 * time.Second, time.Minute

	// hostWait is how long a verb that only reads waits for the hosts of silent stores, and
	// askAgain how long their answers serve a command that looks again and again.
	hostWait, askAgain = 3 * time.Second, 30 * time.Second
	// stopTakes is the longest time from the start of a command that stops a unit to its end.
	stopTakes = 5 * time.Minute
)

// snapshot reads PD, once its leader has had the time to receive a heartbeat of each store. Every
// verb that judges stores reads it here, so that all of them say the same of a store.
func (t *target) snapshot(ctx context.Context) (*cluster.Snapshot, error) {
	var doubted *cluster.Snapshot // the first reading after a store gave rise to doubts

	began, readings := t.Now(), 0

	for first := true; ; first = false {
		snap, err := t.pd.Snapshot(ctx)

		switch {
		case err != nil:
			return nil, err

		case !t.awaitsHeartbeats(ctx, snap):
			t.matchAddresses(ctx, snap)
			t.nameHosts(snap)

			readings++
			if readings <= 2 {
				doubted = snap
			}

			if t.askDoubtful(ctx, snap, doubted) || readings == healthReadings {
				return snap, ctx.Err()
			}

		case t.Now().Sub(began) >= heartbeatsLimit:
			err := fmt.Errorf(
				"PD's leader has changed again and again for %s, and lacks heartbeats of stores",
				heartbeatsLimit)

			return nil, ExitUnreachable.wrap(err, "find out why with: ebb pd health "+t.flags)

		case first:
			t.say(kindNote,
				"PD's leader is new: waiting for the heartbeats of the stores, %s at most",
				heartbeatsLimit)
		}

		if err := t.Sleep(ctx, healthPause); err != nil {
			return nil, err
		}
	}
}

// awaitsHeartbeats reports whether stores can seem silent only because PD's leader is new.
func (t *target) awaitsHeartbeats(ctx context.Context, snap *cluster.Snapshot) bool {
	if snap.With(cluster.Silent) == nil && snap.With(cluster.Unheard) == nil {
		return false
	}

	etcd, id := t.pd.Keys(), snap.ClusterID()

	leader, _, _ := etcd.Range(ctx, fmt.Sprintf("/pd/%d/leader", id), "", 0)
	if len(leader) == 0 {
		return false
	}

	// PD saves its time every few seconds, so that of the leader's election is in etcd.
	clock, _, _ := etcd.Range(ctx, metadata.TimestampKey(id), "", leader[0].ModRevision)
	if len(clock) > 0 && snap.ReadAt.Sub(metadata.Timestamp(clock[0].Value)).Abs() < heartbeatEvery+2*time.Second {
		return true
	}

	// After all members were down, that time is an old one, and the stores have to connect first.
	status, _ := t.pd.Status(ctx)

	return snap.ReadAt.Sub(status.StartTime).Abs() < cluster.DisconnectedAfter
}

// askDoubtful asks the status ports of stores that can hang whether they write, and of those that
// the others do not reach whether they run. It reports whether all is settled. A store that does
// not tell can have ended just now, while PD still shows what it said last: it is taken at PD's
// word once it has sent another heartbeat than in the doubted reading.
func (t *target) askDoubtful(ctx context.Context, snap, doubted *cluster.Snapshot) bool {
	suspects := cluster.StoresThat(snap.Stores, func(s *cluster.Store) bool {
		return s.CanHang(snap.ReadAt) || snap.Has(s, cluster.CutOff)
	})

	var after map[cluster.StoreID]float64

	before := t.status.counters(ctx, suspects, raftLogWrites)
	if len(before) > 0 && t.Sleep(ctx, healthPause) == nil {
		after = t.status.counters(ctx, suspects, raftLogWrites)
	}

	settled := true

	for _, s := range suspects {
		was, answered := before[s.ID]
		is, answers := after[s.ID]
		s.Hangs = s.CanHang(snap.ReadAt) && is <= was

		untold := !answered || !answers || is < was // another process counts anew
		if old := doubted.Store(s.ID); untold && old != nil &&
			old.LastHeartbeat.Equal(s.LastHeartbeat) {
			s.Hangs, settled = false, false
		}
	}

	return settled
}

// askHosts asks the hosts of stores that PD receives no heartbeats from for the reason. A
// host that cannot be asked has an error in its answer.
func (t *target) askHosts(
	ctx context.Context, snap *cluster.Snapshot,
) map[cluster.StoreID]diagnose.Process {
	nodes := slices.DeleteFunc(t.match(snap).All(), func(n topology.Node) bool {
		s := n.Store

		overdue := snap.Has(s, cluster.Unheard) && snap.ReadAt.Sub(s.StartTime) > cluster.DisconnectedAfter

		return !snap.Has(s, cluster.Silent) && !overdue || s.PhysicallyDestroyed
	})
	if len(nodes) == 0 {
		return nil
	}

	t.inspected.Lock() // two questions at once would log in twice
	defer t.inspected.Unlock()

	ids := storeIDs(nodes)
	if slices.Equal(ids, t.inspected.of) && t.Now().Sub(t.inspected.at) <= askAgain {
		return t.inspected.hosts
	}

	opts := t.ssh
	opts.timeout = min(cmp.Or(opts.timeout, hostWait), hostWait)
	opts.silent = true

	var dialer hostDialer
	if t.topology != nil {
		dialer = t.Hosts(t, &opts)
		defer dialer.Close()
	}

	answers := lists.MapAtOnce(nodes, func(n topology.Node) diagnose.Process {
		return askHost(ctx, dialer, t, n.Instance, snap.ReadAt)
	})

	t.inspected.of = ids
	t.inspected.at = t.Now()
	t.inspected.hosts = map[cluster.StoreID]diagnose.Process{}

	history := sync.OnceValues(func() ([]record.Operation, error) {
		return record.Operations(ctx, t.record)
	})

	for i, h := range answers {
		if h.Down() {
			operations, _ := history() // without it the name is missing
			h.StoppedBy = stopperOf(ids[i], h.Since, operations)
		}

		t.inspected.hosts[ids[i]] = h
	}

	return t.inspected.hosts
}

func askHost(
	ctx context.Context, dialer hostDialer, t *target, in *topology.Instance, now time.Time,
) diagnose.Process {
	if in == nil {
		return diagnose.Process{
			Err: "its host was not asked: only a topology that has it says how to log in (-t)",
		}
	}

	var answer diagnose.Process

	host, err := dialer.Host(ctx, hostAddress(in), false)
	if err == nil {
		answer, err = decommission.AskProcess(ctx, host, t.topology, in, now)
	}

	if err != nil {
		return diagnose.Process{Name: in.ManageHost, Unit: in.Unit, Err: err.Error()}
	}

	return answer
}

// stopperOf returns who has stopped the unit of a store with ebb at some time, as far as the record
// tells.
func stopperOf(id cluster.StoreID, at time.Time, history []record.Operation) (who string) {
	for _, o := range history {
		stops := o.Verb == decommission.VerbFence ||
			o.Verb == decommission.VerbForceRemove

		after := at.Sub(o.Began)

		for _, s := range o.Stores {
			if stops && s.ID == id && after > -time.Second && after < stopTakes {
				who = fmt.Sprintf("%s (ebb %s)", o.Actor, o.Verb)
			}
		}
	}

	return who
}

// evidenceOf returns what PD, the hosts, TiDB and the topology say about some stores.
func (t *target) evidenceOf(
	ctx context.Context, snap *cluster.Snapshot, opts diagnose.CollectOptions,
) (*diagnose.Evidence, error) {
	worked := *snap
	raised := t.raised(ctx, snap)
	worked.Limits = raised.In(snap.Limits)
	opts.Sleep = t.Sleep

	if begun := diagnose.Leaving(snap); len(begun) > 0 {
		opts.Past = t.past(ctx, snap, begun)
	}

	hosts := make(chan map[cluster.StoreID]diagnose.Process, 1)
	go func() { hosts <- t.askHosts(ctx, snap) }()

	ev, err := diagnose.Collect(ctx, t.pd, &worked, opts)
	if err != nil {
		return nil, err
	}

	ev.Hosts = <-hosts
	ev.Tuned = raised.Faster()
	ev.Restored = t.awaitsResume(ctx, snap)
	t.describe(ctx, ev)

	return ev, nil
}

// describe adds to the evidence what the cluster, its stores and its tables are called.
func (t *target) describe(ctx context.Context, ev *diagnose.Evidence) {
	ev.Tool = "ebb " + Version
	ev.Cluster = t.flags
	ev.Certificates = certificateFlags(t.tls)

	if t.topology == nil {
		return
	}

	ev.Tables = t.tables(ctx, diagnose.NamedTables(ev))
	ev.Nodes = []diagnose.Listed{}

	for _, n := range topology.MatchStores(t.topology, ev.Stores).Nodes {
		listed := diagnose.Listed{Address: n.Instance.ID,
			Offline: n.Instance.Offline, Restart: t.restartOf(&n)}
		if n.Store != nil {
			listed.StoreID = n.Store.ID
		}

		if n.Instance.Role.IsStore() {
			ev.Nodes = append(ev.Nodes, listed)
		}

		for _, s := range n.Candidates {
			listed.StoreID = s.ID
			ev.Nodes = append(ev.Nodes, listed)
		}
	}
}

// awaitsResume reports whether PD schedules nothing because it was restored.
func (t *target) awaitsResume(ctx context.Context, snap *cluster.Snapshot) bool {
	if conf := snap.Schedule; conf == nil || !conf.HaltScheduling && conf.ReplicaScheduleLimit > 0 {
		return false
	}

	// Without an answer the advice is the usual one.
	held, _ := t.pd.Keys().Value(ctx, metadata.SchedulingKey)

	return held != nil
}
