package diagnose

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"

	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/placement"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Explanation is the diagnosis of one Region.
type Explanation struct {
	// Result is the result of the diagnosis for this Region alone. Headline summarizes it.
	Result   finding.Result    `json:"result"`
	Headline string            `json:"headline"`
	Causes   []finding.Finding `json:"causes"`

	Region cluster.RegionID `json:"region_id"`
	Peers  []ExplainedPeer  `json:"peers"`

	// Stores are the subject stores, which the Region should leave.
	Stores []ExplainedStore `json:"stores"`

	// Operator is the Region's running operator, or else its last one within ten minutes.
	Operator *cluster.Operator `json:"operator,omitempty"`

	// TopInHeadline is set if Headline includes the summary of the first cause.
	TopInHeadline bool `json:"-"`
}

// ExplainedPeer is one peer and the store that it is on.
type ExplainedPeer struct {
	Store   cluster.StoreID `json:"store_id"`
	Address string          `json:"address,omitempty"`
	State   string          `json:"state"` // "unknown" for a store that PD has no record of
	Role    string          `json:"role"`

	// Health is "ok", "pending", "down" (also if the store is hung or partitioned), "dead" if the store
	// is dead, or "unknown" until the PD leader has received a heartbeat from the store.
	Health string `json:"health"`
}

// ExplainedStore describes where the peer on one store can move.
type ExplainedStore struct {
	Store  cluster.StoreID  `json:"store_id"`
	Reason placement.Reason `json:"reason"`

	// Candidates evaluates every store that is not Tombstone. It is empty if PD needs no target store.
	Candidates []placement.Candidate `json:"candidates"`
}

// reasonTexts explain why a Region is still on a store when no cause applies.
var reasonTexts = map[placement.Reason]string{
	placement.NoPeer:          "the Region has no peer on this store",
	placement.Moving:          "PD is moving the Region",
	placement.JointState:      "PD must first complete a membership change",
	placement.Split:           "PD must first split the Region, which crosses a rule boundary",
	placement.Unknown:         "PD does not report enough to determine the cause",
	placement.MajorityUnknown: "this PD leader has not received heartbeats from the stores of the Region yet",
	placement.TargetBusy:      "the possible target stores are busy",
	placement.OtherPeer:       "PD is waiting for another peer of the Region",
	placement.Waiting:         "nothing blocks the move; PD has not scheduled the Region yet",
}

// singleRegionPrefix matches a headline whose cause repeats that it concerns one Region.
var singleRegionPrefix = regexp.MustCompile(`^(Region \d+): (1|the only) Region `)

// Explain diagnoses one Region. ev must have been collected with CollectOptions.Region set to r.
func Explain(ev *Evidence, r *cluster.Region) *Explanation {
	e := &Explanation{Region: r.ID, Result: finding.OK}
	suffix := " can stay: none of its stores is being scaled in"

	if !r.HasLeader() { // a new PD leader may not have the Region's heartbeat yet
		e.Result = finding.Inconclusive
		suffix = " has no leader known to PD"
	}

	model := placement.New(ev.Snapshot, ev.Asked, ev.Running)

	found := false // suffix describes a store that has a peer of the Region

	for _, id := range ev.Asked {
		decision := model.Decide(r, id)

		s := ExplainedStore{Store: id, Reason: decision.Reason}
		if decision.Place != nil {
			s.Candidates = decision.Place.Candidates()
		}

		if !found {
			found = s.Reason != placement.NoPeer
			suffix = fmt.Sprintf(" on store %d: %s", id, describeDecision(ev, s))
		}

		if s.Reason.IsPermanent() == cluster.Inconclusive {
			e.Result = finding.Inconclusive
		}

		e.Stores = append(e.Stores, s)
	}

	var removed []cluster.StoreID

	for _, p := range r.Peers {
		e.Peers = append(e.Peers, explainPeer(ev.Snapshot, r, p))

		if ev.Store(p.StoreID).Gone() {
			removed = append(removed, p.StoreID)
		}
	}

	e.Causes = regionCauses(ev, r, removed)

	if removed != nil {
		e.Result = finding.Problem
		suffix = " has a peer on " + cluster.StoresText(removed) + ", which was removed"
	} else if len(e.Causes) > 0 && e.Causes[0].Result == finding.Problem {
		e.Result = finding.Problem
		suffix = ": " + e.Causes[0].Summary
		e.TopInHeadline = true
	}

	e.Headline = singleRegionPrefix.ReplaceAllString("Region "+r.ID.String()+suffix, "$1 ")

	e.Operator = latestOperator(ev, r.ID)

	return e
}

// describeDecision returns why the Region is still on a store. The placement model has no limits of ebb.
func describeDecision(ev *Evidence, s ExplainedStore) string {
	for _, l := range ev.OwnLimits {
		if s.Reason == placement.Waiting && l.Stops(s.Store) {
			return l.String() + " blocks the move"
		}
	}

	return cmp.Or(reasonTexts[s.Reason], string(s.Reason))
}

// latestOperator returns the latest operator of a Region, nil if there is none.
func latestOperator(ev *Evidence, id cluster.RegionID) (latest *cluster.Operator) {
	for _, op := range slices.Concat(ev.Records, ev.Running) {
		if op.RegionID == id {
			latest = &op
		}
	}

	return latest
}

// regionCauses returns the findings that block or name the Region, or name one of the removed stores.
func regionCauses(ev *Evidence, r *cluster.Region, removed []cluster.StoreID) []finding.Finding {
	return lists.Where(Run(ev).Causes, func(c finding.Finding) bool {
		named := func(id cluster.StoreID) bool {
			return slices.Contains(c.Stores, id)
		}

		return c.Blocked > 0 || slices.Contains(c.Regions, r.ID) || slices.ContainsFunc(removed, named)
	})
}

// explainPeer describes the role and health of a peer.
func explainPeer(snap *cluster.Snapshot, r *cluster.Region, p cluster.Peer) ExplainedPeer {
	e := ExplainedPeer{
		Store:  p.StoreID,
		State:  "unknown",
		Role:   p.Role.String(),
		Health: "ok",
	}

	s := snap.Store(p.StoreID)
	if s != nil {
		e.Address = s.Address
		e.State = s.StateName
	}

	if p.IsWitness {
		e.Role += ", witness"
	} else if p.StoreID == r.Leader.StoreID {
		e.Role += ", leader"
	}

	switch {
	case isHealthUnknown(snap, s):
		e.Health = "unknown"

	case !s.Live(snap.ReadAt):
		e.Health = "dead"

	case r.IsDown(p.ID) || !snap.Can(s, cluster.Vote):
		e.Health = "down"

	case r.IsPending(p.ID):
		e.Health = "pending"
	}

	return e
}
