package probe

import (
	"context"
	"slices"
	"time"

	"ebb/internal/host/statusapi"
	"ebb/internal/session"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
)

// raftMessageTimeout bounds the wait for a store to receive a Raft message. Leaders send one every two
// seconds, unless all of their Regions hibernate.
const raftMessageTimeout, raftMessageInterval = 10 * time.Second, 500 * time.Millisecond

// LiveAddresses returns the store and SSH addresses of a few live stores other than those in but.
// Callers probe them to check that this machine reaches the cluster at all.
func LiveAddresses(sess *session.Session, but ...cluster.StoreID) []string {
	const enough = 3
	var list []string

	for _, n := range sess.Match(sess.Snap).All() {
		if s := n.Store; !s.Live(sess.Snap.ReadAt) ||
			slices.Contains(but, s.ID) ||
			len(list) >= 2*enough {
			continue
		}

		list = append(list, n.Store.Address)
		if n.Instance != nil { // a firewall can admit SSH only
			list = append(list, session.SSHAddress(n.Instance))
		}
	}

	return list
}

// PartitionedStores returns those of the given stores that may be cut off from the other stores. PD
// considers a store healthy as long as it sends heartbeats. Since 8.5.5, stores report whether they
// reach each other, unless server.inspect-network-interval disables that. Otherwise a store counts as
// reachable once it receives a Raft message.
func PartitionedStores(
	ctx context.Context, sess *session.Session, snap *cluster.Snapshot, ids []cluster.StoreID,
) []cluster.StoreID {
	told := cluster.ParseRelease(snap.PDVersion).ReportsNetwork()

	var unseen []*cluster.Store

	for _, s := range cluster.IndexStores(snap.Stores) {
		if s.Engine() == cluster.TiKV && s.Live(snap.ReadAt) {
			told = told && cluster.ParseRelease(s.Version).ReportsNetwork()

			if slices.Contains(ids, s.ID) {
				unseen = append(unseen, s)
			}
		}
	}

	if told {
		off := parallel.Map(unseen, func(s *cluster.Store) bool {
			config, _ := sess.Status.Config(ctx, s.StatusAddress) // it is on by default
			every, err := time.ParseDuration(config.Server.NetworkInterval)

			return err == nil && every == 0
		})

		if !slices.Contains(off, true) {
			return nil
		}
	}

	// It does not wait for a store whose status port does not respond.
	awaited := sess.Status.Counters(ctx, unseen, statusapi.RaftMessagesReceived)

	for end := sess.Env.Now().Add(raftMessageTimeout); len(awaited) > 0 && sess.Env.Now().Before(end) &&
		sess.Env.Sleep(ctx, raftMessageInterval) == nil; {
		now := sess.Status.Counters(ctx, unseen, statusapi.RaftMessagesReceived)

		unseen = slices.DeleteFunc(unseen, func(s *cluster.Store) bool {
			first, ok := awaited[s.ID]

			receives := ok && now[s.ID] > first
			if receives {
				delete(awaited, s.ID)
			}

			return receives
		})
	}

	return slices.Sorted(slices.Values(cluster.StoreIDs(unseen)))
}
