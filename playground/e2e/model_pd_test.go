package e2e

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/tikv/pd/pkg/core"
	"github.com/tikv/pd/pkg/core/storelimit"
	"github.com/tikv/pd/pkg/mock/mockcluster"
	"github.com/tikv/pd/pkg/mock/mockconfig"
	"github.com/tikv/pd/pkg/schedule/checker"
	sc "github.com/tikv/pd/pkg/schedule/config"
	"github.com/tikv/pd/pkg/schedule/operator"
	"github.com/tikv/pd/pkg/schedule/placement"

	"ebb/pdclient/cluster"
)

type (
	scheduleConfig    = sc.ScheduleConfig
	replicationConfig = sc.ReplicationConfig
)

// setOptions changes one section of PD's settings, as PD does: on a copy.
func setOptions[T any, P interface {
	*T
	Clone() P
}](get func() P, set func(P), change func(P)) {
	next := get().Clone()
	change(next)
	set(next)
}

// realChecker is PD's own checker over a generated cluster.
type realChecker struct {
	pd      *mockcluster.Cluster
	checker *checker.Controller
}

// newRealChecker returns an error for rules that PD refuses.
func newRealChecker(ctx context.Context, g *generated) (*realChecker, error) {
	options := mockconfig.NewTestOptions()
	setOptions(options.GetScheduleConfig, options.SetScheduleConfig, func(c *scheduleConfig) {
		from := g.snap.Schedule
		c.MaxSnapshotCount, c.MaxPendingPeerCount = uint64(from.MaxSnapshotCount), uint64(from.MaxPendingPeerCount)
		c.LowSpaceRatio, c.EnableJointConsensus = from.LowSpaceRatio, *from.EnableJointConsensus
		c.EnableReplaceOfflineReplica, c.EnableMakeUpReplica = from.ReplaceOfflineReplica, from.MakeUpReplica
		c.EnableRemoveExtraReplica, c.EnableRemoveDownReplica = from.RemoveExtraReplica, from.RemoveDownReplica
		c.EnableLocationReplacement = from.LocationReplacement
	})

	setOptions(options.GetReplicationConfig, options.SetReplicationConfig, func(c *replicationConfig) {
		from := g.snap.Replication
		c.MaxReplicas, c.LocationLabels, c.IsolationLevel = uint64(from.MaxReplicas), from.LocationLabels, from.IsolationLevel
		c.EnablePlacementRules = from.EnablePlacementRules
		// The cache skips a well-placed Region until its stores change, and would miss the changes below.
		c.EnablePlacementRulesCache = false
	})

	pd := mockcluster.NewCluster(ctx, options)
	for i := range g.snap.Stores {
		pd.PutStore(g.pdStore(&g.snap.Stores[i]))
	}

	if g.snap.Replication.EnablePlacementRules {
		if err := setPDRules(pd.RuleManager, g.snap); err != nil {
			return nil, err
		}
	}

	control := operator.NewController(ctx, pd.GetBasicCluster(), pd.GetSharedConfig(), nil)

	return &realChecker{
		pd:      pd,
		checker: checker.NewController(ctx, pd, pd.GetCheckerConfig(), pd.RuleManager, pd.GetRegionLabeler(), control),
	}, nil
}

func setPDRules(m *placement.RuleManager, snap *cluster.Snapshot) error {
	// The default rule that PD makes by itself has the same name as none of ours.
	var todo []placement.RuleOp
	for i := range snap.Rules {
		r := &snap.Rules[i]
		rule := &placement.Rule{
			GroupID: r.GroupID, ID: r.ID, Index: r.Index, Override: r.Override, Role: placement.PeerRoleType(r.Role),
			Count:       r.Count,
			StartKeyHex: hex.EncodeToString(r.StartKey), EndKeyHex: hex.EncodeToString(r.EndKey),
			LocationLabels: r.LocationLabels, IsolationLevel: r.IsolationLevel,
		}

		for _, c := range r.LabelConstraints {
			rule.LabelConstraints = append(rule.LabelConstraints,
				placement.LabelConstraint{Key: c.Key, Op: placement.LabelConstraintOp(c.Op), Values: c.Values})
		}

		todo = append(todo, placement.RuleOp{Rule: rule, Action: placement.RuleOpAdd})
	}

	todo = append(todo,
		placement.RuleOp{
			Rule:   &placement.Rule{GroupID: placement.DefaultGroupID, ID: placement.DefaultRuleID},
			Action: placement.RuleOpDel,
		})

	if err := m.Batch(todo); err != nil {
		return err
	}

	for _, g := range snap.RuleGroups {
		if err := m.SetRuleGroup(&placement.RuleGroup{ID: g.ID, Index: g.Index, Override: g.Override}); err != nil {
			return err
		}
	}

	return nil
}

// pdStore is the store as PD has it, with the exact sizes.
func (g *generated) pdStore(s *cluster.Store) *core.StoreInfo {
	heartbeat := s.LastHeartbeat
	if g.snap.ReadAt.Sub(heartbeat) < cluster.DisconnectedAfter {
		heartbeat = heartbeat.Add(time.Hour) // the store stays alive, however slow the test is
	}

	meta := &metapb.Store{
		Id: uint64(s.ID), Address: s.Address, State: metapb.StoreState(s.State),
		NodeState:           metapb.NodeState(s.NodeState),
		PhysicallyDestroyed: s.PhysicallyDestroyed, LastHeartbeat: heartbeat.UnixNano(),
	}

	for _, l := range s.Labels {
		meta.Labels = append(meta.Labels, &metapb.StoreLabel{Key: l.Key, Value: l.Value})
	}

	capacity, available := g.space[s.ID][0], g.space[s.ID][1]

	limit := storelimit.NewStoreRateLimit(g.snap.Limits[s.ID].AddPeer / 60)
	if g.snap.Limits[s.ID].AddPeer >= cluster.LimitUnlimited {
		limit = storelimit.NewStoreRateLimit(storelimit.Unlimited)
	}

	return core.NewStoreInfo(meta,
		core.SetStoreStats(&pdpb.StoreStats{
			StoreId: uint64(s.ID), Capacity: capacity, Available: available, UsedSize: capacity - available,
			IsBusy:           s.IsBusy,
			SendingSnapCount: uint32(s.SendingSnapCount), ReceivingSnapCount: uint32(s.ReceivingSnapCount),
		}),
		core.SetRegionCount(s.RegionCount), core.SetRegionSize(s.RegionSizeMiB), core.SetPendingPeerCount(s.PendingPeerCount),
		core.SetStoreLimit(limit),
	)
}

func pdRegion(r *cluster.Region) *core.RegionInfo {
	peer := func(p *cluster.Peer) *metapb.Peer {
		return &metapb.Peer{Id: p.ID, StoreId: uint64(p.StoreID), Role: metapb.PeerRole(p.Role), IsWitness: p.IsWitness}
	}

	meta := &metapb.Region{
		Id:          uint64(r.ID),
		StartKey:    r.StartKey,
		EndKey:      r.EndKey,
		RegionEpoch: &metapb.RegionEpoch{ConfVer: r.Epoch.ConfVer, Version: r.Epoch.Version},
	}

	for i := range r.Peers {
		meta.Peers = append(meta.Peers, peer(&r.Peers[i]))
	}

	var leader *metapb.Peer
	if r.HasLeader() {
		leader = peer(&r.Leader)
	}

	var down []*pdpb.PeerStats
	for i := range r.Down {
		down = append(down, &pdpb.PeerStats{Peer: peer(&r.Down[i].Peer), DownSeconds: r.Down[i].DownSeconds})
	}

	var pending []*metapb.Peer
	for i := range r.Pending {
		pending = append(pending, peer(&r.Pending[i]))
	}

	return core.NewRegionInfo(meta, leader, core.WithDownPeers(down), core.WithPendingPeers(pending),
		core.SetApproximateSize(r.ApproximateSizeMiB), core.SetApproximateKeys(r.ApproximateKeys))
}

// move is the effect of a PD operator on the stores of a Region.
type move struct {
	desc          string
	adds, removes cluster.StoreID
	transfers     bool // the leader changes
}

// opSplit: the region spans several rules. PD has it split first.
const opSplit = "rule-split-region"

// maxOperators is the maximum number of operators for one Region.
const maxOperators = 20

// settle runs PD's checker on a Region until it creates no more operators, and reports each operator with
// the Region's previous state. PD prefers the favourite store, if set, among the stores that pass its
// filters.
func (c *realChecker) settle(
	r cluster.Region, favourite cluster.StoreID, show func(before *cluster.Region, did move),
) cluster.Region {
	if favourite != 0 {
		store := c.pd.GetStore(uint64(favourite))
		// PD takes the store with the lowest region score, which is divided by this.
		c.pd.PutStore(store.Clone(core.SetRegionWeight(1e15)))
		defer c.pd.PutStore(store)
	}

	for range maxOperators {
		ops := c.checker.CheckRegion(pdRegion(&r))
		if len(ops) == 0 {
			break
		}

		did := move{desc: ops[0].Desc()}
		before := r

		r.Peers, r.Down, r.Pending = slices.Clone(r.Peers), slices.Clone(r.Down), slices.Clone(r.Pending)
		for i := range ops[0].Len() {
			applyStep(&r, ops[0].Step(i), &did)
		}

		show(&before, did)

		if did.desc == opSplit {
			break
		}
	}

	return r
}

// applyStep applies one operator step as TiKV would.
func applyStep(r *cluster.Region, step operator.OpStep, did *move) {
	change := func(promote []operator.PromoteLearner, demote []operator.DemoteVoter) {
		for _, p := range promote {
			r.PeerOn(cluster.StoreID(p.ToStore)).Role = cluster.Voter
		}

		for _, p := range demote {
			r.PeerOn(cluster.StoreID(p.ToStore)).Role = cluster.Learner
		}
	}

	switch step := step.(type) {
	case operator.AddLearner:
		did.adds = cluster.StoreID(step.ToStore)
		r.Peers = append(r.Peers, cluster.Peer{ID: step.PeerID + 1e6, StoreID: did.adds, Role: cluster.Learner})
	case operator.PromoteLearner:
		change([]operator.PromoteLearner{step}, nil)
	case operator.ChangePeerV2Enter:
		change(step.PromoteLearners, step.DemoteVoters)
	case operator.ChangePeerV2Leave:
		change(step.PromoteLearners, step.DemoteVoters)
	case operator.TransferLeader:
		did.transfers, r.Leader = true, *r.PeerOn(cluster.StoreID(step.ToStore))
	case operator.RemovePeer:
		did.removes = cluster.StoreID(step.FromStore)
		r.Peers = slices.DeleteFunc(r.Peers, func(p cluster.Peer) bool { return p.StoreID == did.removes })
		r.Down = slices.DeleteFunc(r.Down, func(p cluster.DownPeer) bool { return p.Peer.StoreID == did.removes })
		r.Pending = slices.DeleteFunc(r.Pending, func(p cluster.Peer) bool { return p.StoreID == did.removes })
	case operator.SplitRegion:
	default:
		panic(fmt.Sprintf("PD takes a step that this test does not know: %T", step))
	}
}
