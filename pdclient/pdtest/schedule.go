package pdtest

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"ebb/pdclient/cluster"
)

// Reason is why PD moves a peer.
type Reason int

// The reasons, in the order in which [PD.Schedule] serves Regions.
const (
	MissingPeer Reason = iota // a placement rule has too few peers
	DownPeer                  // the store has been silent for max-store-down-time; it may also be Offline
	OfflinePeer               // the store is Offline
	LowSpace                  // the store is low on space
)

// String returns text such as "down peer".
func (r Reason) String() string {
	return [...]string{"missing peer", "down peer", "offline peer", "low space"}[r]
}

// Move is a change of a Region's peers that [PD.Schedule] has made, or that only token buckets have prevented.
type Move struct {
	Region cluster.RegionID
	Reason Reason
	// From is 0 for a missing peer. To is 0 if Limited is not empty.
	From, To cluster.StoreID
	// Limited has the empty buckets that prevented the move, and is empty if the move was made. A bucket with an
	// ordinary rate is also empty after it has paid for another move of the same round; see [PD.BucketRate].
	Limited []Bucket
}

// Schedule runs one round of PD's scheduling, in which at most one peer leaves each store. Moves take tokens and
// complete immediately. Nothing moves without a PD leader or while halt-scheduling is set, and a Region needs a
// live majority and no running operator.
//
// For each placement rule of a Region, PD considers only one repair (fixRulePeer in checker/rule_checker.go, 6.1 to
// 26.3): a missing peer, or else the first peer that is down or Offline. Healthy peers come first (newFitWorker in
// placement/fit.go). Thus an Offline peer that cannot move blocks the repair of a down peer in the same Region.
//
// Unlike PD, Schedule assigns peers to rules greedily, moves surplus peers instead of removing them, does not
// improve the isolation of healthy Regions, and balances only off stores that are low on space.
func (pd *PD) Schedule() (moves []Move) {
	defer pd.lock()()

	if pd.leader < 0 || pd.config["schedule.halt-scheduling"] == "true" {
		return nil
	}

	s := newScheduler(pd)
	served := map[cluster.RegionID]bool{}
	sources := map[cluster.StoreID]bool{}

	for _, c := range s.listCandidates() {
		if served[c.region.ID] || sources[c.from] {
			continue
		}

		move, reachedCheck := s.tryMove(c)
		if move.To != 0 || len(move.Limited) > 0 {
			moves = append(moves, move)
		}

		// The rule checker stops at the first rule for which it can build an operator.
		served[c.region.ID] = move.To != 0 || reachedCheck && c.reason != LowSpace
		sources[c.from] = move.To != 0 && c.from != 0
	}

	return moves
}

// scheduler has the state of one round.
type scheduler struct {
	pd           *PD
	storeIDs     []cluster.StoreID
	regionCounts map[cluster.StoreID]int
}

func newScheduler(pd *PD) *scheduler {
	s := &scheduler{pd: pd, storeIDs: pd.storeIDs(), regionCounts: map[cluster.StoreID]int{}}

	for id, store := range pd.stores {
		s.regionCounts[id] = store.RegionCount
	}

	for _, r := range pd.regions {
		for _, p := range r.Peers {
			s.regionCounts[p.StoreID]++
		}
	}

	return s
}

// ruleFit is a placement rule with the stores of the peers that count for it.
type ruleFit struct {
	rule   *cluster.Rule // nil for a surplus peer
	stores []cluster.StoreID
}

// candidate is a move for which no target has been selected yet.
type candidate struct {
	region *cluster.Region
	fit    ruleFit
	reason Reason
	from   cluster.StoreID
}

// listCandidates returns the moves that PD wants to make, ordered by reason.
func (s *scheduler) listCandidates() (candidates []candidate) {
	pd := s.pd
	rules := cluster.NewRuleIndex(pd.effectiveRules(), pd.RuleGroups)
	canRepair := pd.config["schedule.replica-schedule-limit"] != 0.0 && !slices.Contains(pd.Paused, "rule")
	canBalance := pd.config["schedule.region-schedule-limit"] != 0.0

	for _, r := range pd.regions {
		if op := pd.operators[r.ID]; op != nil && op.Status == "RUNNING" || !pd.canChangePeers(r) {
			continue
		}

		fits := pd.fitPeers(r, rules.At(r))

		switch repairs := pd.listRepairs(r, fits); {
		case len(repairs) > 0 && canRepair:
			candidates = append(candidates, repairs...)
		case len(repairs) == 0 && canBalance:
			candidates = append(candidates, s.listLowSpacePeers(r, fits)...)
		}
	}

	slices.SortStableFunc(candidates, func(a, b candidate) int { return cmp.Compare(a.reason, b.reason) })

	return candidates
}

// effectiveRules returns the placement rules, or their equivalent if they are switched off.
func (pd *PD) effectiveRules() []cluster.Rule {
	if pd.config["replication.enable-placement-rules"] == "true" {
		return pd.rules
	}

	count, _ := pd.config["replication.max-replicas"].(float64)
	labels, _ := pd.config["replication.location-labels"].(string)
	level, _ := pd.config["replication.isolation-level"].(string)

	return []cluster.Rule{{
		Role: cluster.RoleVoter, Count: int(count), LocationLabels: strings.Split(labels, ","), IsolationLevel: level,
	}}
}

// canChangePeers reports whether a Region can commit a configuration change.
func (pd *PD) canChangePeers(r *cluster.Region) bool {
	voters, live := 0, 0

	for _, p := range r.Peers {
		if p.Role != cluster.Learner {
			voters++

			if pd.isConnected(p.StoreID) {
				live++
			}
		}
	}

	return r.HasLeader() && !r.InJointState() && 2*live > voters
}

// fitPeers assigns the peers of a Region to its rules, in the order in which PD checks them.
func (pd *PD) fitPeers(r *cluster.Region, rules []cluster.Rule) (fits []ruleFit) {
	rank := func(p cluster.Peer) int {
		switch {
		case pd.isReportedDown(r, p):
			return 2
		case r.IsPending(p.ID):
			return 1
		}

		return 0
	}

	peers := slices.DeleteFunc(slices.Clone(r.Peers), func(p cluster.Peer) bool { return pd.stores[p.StoreID] == nil })
	slices.SortFunc(peers, func(a, b cluster.Peer) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a.ID, b.ID)) })

	for i := range rules {
		fit := ruleFit{rule: &rules[i]}

		peers = slices.DeleteFunc(peers, func(p cluster.Peer) bool {
			matches := len(fit.stores) < fit.rule.Count && fit.rule.Accepts(pd.stores[p.StoreID]) &&
				(p.Role == cluster.Learner) == (fit.rule.Role == cluster.RoleLearner)
			if matches {
				fit.stores = append(fit.stores, p.StoreID)
			}

			return matches
		})
		fits = append(fits, fit)
	}

	for _, p := range peers {
		fits = append(fits, ruleFit{stores: []cluster.StoreID{p.StoreID}})
	}

	return fits
}

// listRepairs returns the first repair that each rule of a Region needs.
func (pd *PD) listRepairs(r *cluster.Region, fits []ruleFit) (repairs []candidate) {
	for _, fit := range fits {
		i := slices.IndexFunc(fit.stores, func(id cluster.StoreID) bool {
			return pd.isDown(id) || pd.stores[id].State != cluster.Up
		})

		switch {
		case fit.rule != nil && len(fit.stores) < fit.rule.Count:
			repairs = append(repairs, candidate{r, fit, MissingPeer, 0})
		case i >= 0 && pd.isDown(fit.stores[i]):
			repairs = append(repairs, candidate{r, fit, DownPeer, fit.stores[i]})
		case i >= 0:
			repairs = append(repairs, candidate{r, fit, OfflinePeer, fit.stores[i]})
		}
	}

	return repairs
}

// listLowSpacePeers returns the peers of a Region that balance-region would move off a full store.
func (s *scheduler) listLowSpacePeers(r *cluster.Region, fits []ruleFit) (candidates []candidate) {
	if slices.ContainsFunc(r.Peers, func(p cluster.Peer) bool { return s.pd.isReportedDown(r, p) }) {
		return nil
	}

	for _, fit := range fits {
		for _, id := range fit.stores {
			if s.isLowOnSpace(id) {
				candidates = append(candidates, candidate{r, fit, LowSpace, id})
			}
		}
	}

	return candidates
}

// tryMove makes a move if there is a target and the buckets can pay. reachedCheck reports whether PD has built an
// operator and checked it against the buckets.
func (s *scheduler) tryMove(c candidate) (move Move, reachedCheck bool) {
	pd := s.pd
	move = Move{Region: c.region.ID, Reason: c.reason, From: c.from}

	targets := s.listTargets(c)
	if len(targets) == 0 {
		return move, false
	}

	source := Bucket{c.from, removePeer}
	isSourceFiltered := c.reason == LowSpace && pd.isEmpty(source)

	i := slices.IndexFunc(targets, func(id cluster.StoreID) bool { return !pd.isEmpty(Bucket{id, addPeer}) })
	if i < 0 {
		for _, id := range targets {
			move.Limited = append(move.Limited, Bucket{id, addPeer})
		}
	}

	if i < 0 || isSourceFiltered {
		removal := pd.chargesOf(c.region, c.from, 0)
		if isSourceFiltered || len(removal) > 0 && !pd.refreshedBucket(source).has(removal[0].cost, pd.now()) {
			move.Limited = append(move.Limited, source)
		}

		return move, false
	}

	charges := pd.chargesOf(c.region, c.from, targets[i])
	if move.Limited = pd.checkCharges(charges); len(move.Limited) == 0 {
		move.To = targets[i]

		pd.payCharges(charges)
		s.applyMove(c, move.To)
	}

	return move, true
}

// listTargets returns the stores that PD would select if their buckets were full, the best one first.
//
// A repair keeps only the best-isolated stores, and then drops those in a temporary state. So it waits for a
// disconnected or limited store instead of worsening the isolation (SelectStoreToAdd in checker/replica_strategy.go).
// Balancing accepts any store that is isolated as well as the source.
func (s *scheduler) listTargets(c candidate) []cluster.StoreID {
	pd := s.pd
	rule := cmp.Or(c.fit.rule, new(cluster.Rule))
	others := slices.DeleteFunc(slices.Clone(c.fit.stores), func(id cluster.StoreID) bool { return id == c.from })

	targets := slices.DeleteFunc(slices.Clone(s.storeIDs), func(id cluster.StoreID) bool {
		store := pd.stores[id]

		return store.State != cluster.Up || pd.isDown(id) || s.isLowOnSpace(id) || store.SpecialUse() ||
			c.region.PeerOn(id) != nil || c.from != 0 && store.Engine() != pd.stores[c.from].Engine() ||
			c.fit.rule != nil && !rule.Accepts(store) || pd.violatesIsolationLevel(rule, id, others)
	})

	required := 0
	if c.reason == LowSpace {
		required = pd.scoreIsolation(rule.LocationLabels, c.from, others)
	} else {
		for _, id := range targets {
			required = max(required, pd.scoreIsolation(rule.LocationLabels, id, others))
		}
	}

	targets = slices.DeleteFunc(targets, func(id cluster.StoreID) bool {
		return pd.scoreIsolation(rule.LocationLabels, id, others) < required || !pd.isConnected(id) || pd.stores[id].IsBusy
	})
	slices.SortStableFunc(targets, func(a, b cluster.StoreID) int { return s.regionCounts[a] - s.regionCounts[b] })

	return targets
}

// scoreIsolation is DistinctScore in pkg/core/store.go: a difference counts 100 times as much as one in the next label.
func (pd *PD) scoreIsolation(labels []string, id cluster.StoreID, others []cluster.StoreID) (score int) {
	for _, other := range others {
		weight := 0

		for _, key := range labels {
			a, b := pd.stores[id].Label(key), pd.stores[other].Label(key)
			if weight *= 100; weight == 0 && a != "" && b != "" && !strings.EqualFold(a, b) {
				weight = 1
			}
		}

		score += weight
	}

	return score
}

func (pd *PD) violatesIsolationLevel(rule *cluster.Rule, id cluster.StoreID, others []cluster.StoreID) bool {
	labels := rule.LocationLabels[:slices.Index(rule.LocationLabels, rule.IsolationLevel)+1]

	return rule.IsolationLevel != "" && len(labels) > 0 && slices.ContainsFunc(others, func(other cluster.StoreID) bool {
		return pd.scoreIsolation(labels, id, []cluster.StoreID{other}) == 0
	})
}

// applyMove changes the peers of a Region. The operator also involves the leader, which sends the snapshot.
func (s *scheduler) applyMove(c candidate, to cluster.StoreID) {
	pd, r := s.pd, c.region
	sender := r.Leader.StoreID

	pd.addedPeers++
	peer := cluster.Peer{ID: firstAddedPeerID + pd.addedPeers, StoreID: to}

	if old := r.PeerOn(c.from); old != nil {
		peer.Role = old.Role
		*old = peer
		r.Epoch.ConfVer += 2
	} else {
		if c.fit.rule.Role == cluster.RoleLearner {
			peer.Role = cluster.Learner
		}

		r.Peers = append(r.Peers, peer)
		r.Epoch.ConfVer++
	}

	r.Down = slices.DeleteFunc(slices.Clone(r.Down), func(d cluster.DownPeer) bool { return d.Peer.StoreID == c.from })
	r.Pending = slices.DeleteFunc(slices.Clone(r.Pending), func(p cluster.Peer) bool { return p.StoreID == c.from })

	if sender == c.from {
		r.Leader = peer

		if i := slices.IndexFunc(r.Peers, func(p cluster.Peer) bool {
			return p.Role == cluster.Voter && pd.canTakeLeaders(p.StoreID)
		}); i >= 0 {
			r.Leader = r.Peers[i]
		}
	}

	s.regionCounts[c.from]--
	s.regionCounts[to]++
	pd.refreshAfterOperator(c.from, to, sender, r.Leader.StoreID)
}

// firstAddedPeerID is above the IDs of [PD.AddRegions], because PD allocates increasing IDs.
const firstAddedPeerID = 1 << 32

// isLowOnSpace is StoreInfo.IsLowSpace in pkg/core/store.go. It exempts a store with few Regions and 8 GiB left.
func (s *scheduler) isLowOnSpace(id cluster.StoreID) bool {
	store := s.pd.stores[id]
	ratio, _ := s.pd.config["schedule.low-space-ratio"].(float64)

	if s.regionCounts[id] < cluster.FewRegions && store.Available.Bytes > cluster.FewRegionsSpace {
		return false
	}

	return float64(store.Available.Bytes) < (1-ratio)*float64(store.Capacity.Bytes)
}

// heartbeatAge returns 0 for a store that sends heartbeats, and for an unknown one.
func (pd *PD) heartbeatAge(id cluster.StoreID) time.Duration {
	if s := pd.stores[id]; s != nil && !s.LastHeartbeat.IsZero() {
		return pd.now().Sub(s.LastHeartbeat)
	}

	return 0
}

func (pd *PD) isConnected(id cluster.StoreID) bool {
	return !pd.stores[id].Gone() && pd.heartbeatAge(id) <= cluster.DisconnectedAfter
}

// isDown reports whether a store has been silent for max-store-down-time.
func (pd *PD) isDown(id cluster.StoreID) bool {
	age := pd.heartbeatAge(id)
	if age == 0 {
		return false
	}

	text, _ := pd.config["schedule.max-store-down-time"].(string)
	limit, err := time.ParseDuration(text)

	return err == nil && age >= limit
}

// isReportedDown reports whether the leader of a Region lists a peer as down, which TiKV does after
// max-peer-down-duration. The fake assumes that this is no longer than max-store-down-time.
func (pd *PD) isReportedDown(r *cluster.Region, p cluster.Peer) bool {
	const maxPeerDownDuration = 10 * time.Minute

	return r.IsDown(p.ID) || pd.heartbeatAge(p.StoreID) >= maxPeerDownDuration || pd.isDown(p.StoreID)
}

// canTakeLeaders is the filter for the target of a leader transfer (leaderTarget in filter/filters.go).
func (pd *PD) canTakeLeaders(id cluster.StoreID) bool {
	return pd.isConnected(id) && !pd.isDown(id) && pd.stores[id].State == cluster.Up && !pd.stores[id].IsBusy &&
		!slices.Contains(pd.Evicting, id) && !slices.Contains(pd.slowEvicted, id)
}
