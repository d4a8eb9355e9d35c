package render

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/lists"
	"ebb/internal/placement"
	"ebb/internal/ui"
	"ebb/pdclient/cluster"
)

// Explanation is the diagnosis of one Region.
type Explanation struct {
	// Result is that of ebb diagnose for this Region alone, and Headline the answer.
	Result   finding.Result    `json:"result"`
	Headline string            `json:"headline"`
	Causes   []finding.Finding `json:"causes"`

	Region cluster.RegionID `json:"region_id"`
	Peers  []ExplainedPeer  `json:"peers"`

	// Stores are those that the Region is to leave.
	Stores []ExplainedStore `json:"stores"`

	// Operator is what PD does with the Region now, or did last within ten minutes.
	Operator *cluster.Operator `json:"operator,omitempty"`

	// byCause is set if the headline says the first cause.
	byCause bool
}

// ExplainedPeer is one peer and the store that it is on.
type ExplainedPeer struct {
	Store   cluster.StoreID `json:"store_id"`
	Address string          `json:"address,omitempty"`
	State   string          `json:"state"` // "unknown" for a store that PD has no record of
	Role    string          `json:"role"`

	// Health is "ok", "pending", "down", also where its store hangs or is cut off, "dead" when its
	// store is, or "unknown" while PD's leader has received no heartbeat from its store.
	Health string `json:"health"`
}

// ExplainedStore says where the peer on one store can go.
type ExplainedStore struct {
	Store  cluster.StoreID  `json:"store_id"`
	Reason placement.Reason `json:"reason"`

	// Candidates are all stores but Tombstones, empty where PD looks for none.
	Candidates []placement.Candidate `json:"candidates"`
}

// reasonWords say why a Region is still there, where no cause does.
var reasonWords = map[placement.Reason]string{
	placement.NotHere:         "it has no peer there",
	placement.Moving:          "PD is moving the Region",
	placement.JointState:      "a change of replicas is half done; PD finishes it first",
	placement.Split:           "PD first splits the Region, which crosses a rule boundary",
	placement.Unknown:         "PD does not show enough to tell",
	placement.MajorityUnknown: "this PD leader has not received heartbeats from the stores of the Region yet",
	placement.TargetBusy:      "the stores that could take the Region are busy",
	placement.OtherPeer:       "PD first waits for another peer of the Region",
	placement.Waiting:         "nothing is in the way; PD has not scheduled the Region yet",
}

// oneRegion is how a cause begins that speaks of a single Region.
var oneRegion = regexp.MustCompile(`^(Region \d+): (1|the only) Region `)

// Explain judges the evidence on one Region. Its causes are those that hold the Region or name it, or
// name a removed store of it.
func Explain(ev *diagnose.Evidence, r *cluster.Region) *Explanation {
	e := &Explanation{Region: r.ID, Result: finding.OK}
	answer := " can stay: none of its stores is being scaled in"

	if !r.HasLeader() { // which a new leader of PD may not have heard yet
		e.Result = finding.Unknown
		answer = " has no leader that PD knows of"
	}

	model := placement.New(ev.Snapshot, ev.Asked, ev.Running)

	told := false // the answer is about a store that has the Region

	for _, id := range ev.Asked {
		fate := model.Judge(r, id)

		s := ExplainedStore{Store: id, Reason: fate.Reason}
		if fate.Place != nil {
			s.Candidates = fate.Place.Candidates()
		}

		if !told {
			told = s.Reason != placement.NotHere
			answer = fmt.Sprintf(" on store %d: %s", id, cmp.Or(reasonWords[s.Reason], string(s.Reason)))
		}

		if s.Reason.Lasts() == cluster.CannotTell {
			e.Result = finding.Unknown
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

	e.Causes = causesOf(ev, r, removed)

	if removed != nil {
		e.Result = finding.Problem
		answer = " has a peer on " + cluster.StoresText(removed) + ", which was removed"
	} else if len(e.Causes) > 0 && e.Causes[0].Result == finding.Problem {
		e.Result = finding.Problem
		answer = ": " + e.Causes[0].Summary
		e.byCause = true
	}

	e.Headline = oneRegion.ReplaceAllString("Region "+r.ID.String()+answer, "$1 ")

	e.Operator = operatorOf(ev, r.ID)

	return e
}

// operatorOf returns the latest operator of a Region, nil if there is none.
func operatorOf(ev *diagnose.Evidence, id cluster.RegionID) (latest *cluster.Operator) {
	for _, op := range slices.Concat(ev.Records, ev.Running) {
		if op.RegionID == id {
			latest = &op
		}
	}

	return latest
}

// causesOf returns the causes that hold up a Region, or are about the removed stores that it has peers on.
func causesOf(ev *diagnose.Evidence, r *cluster.Region, removed []cluster.StoreID) []finding.Finding {
	return lists.Where(diagnose.Run(ev).Causes, func(c finding.Finding) bool {
		named := func(id cluster.StoreID) bool {
			return slices.Contains(c.Stores, id)
		}

		return c.Blocked > 0 || slices.Contains(c.Regions, r.ID) || slices.ContainsFunc(removed, named)
	})
}

// explainPeer says what a peer does for its Region, and how healthy it is.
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
		e.Role += ", leads"
	}

	switch {
	case snap.Has(s, cluster.Unheard) && !s.PhysicallyDestroyed:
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

// Write prints the answer first, then the facts.
func (e *Explanation) Write(o *ui.Output) {
	o.Line(headlineStyles[e.Result], e.Headline)

	for i, c := range e.Causes {
		printCause(o, &c, i == 0 && e.byCause)
	}

	o.Blank()
	o.Table(lists.Map(e.Peers, func(peer ExplainedPeer) []ui.Cell {
		return []ui.Cell{
			ui.Figure("Store", 0, peer.Store.String()),
			ui.Text("Address", 1, peer.Address),
			ui.Text("State", 0, peer.State),
			ui.Text("Role", 2, peer.Role),
			ui.Text("Health", 0, peer.Health),
		}
	}))

	for _, s := range e.Stores {
		if len(s.Candidates) > 0 {
			o.Title(fmt.Sprintf("Where the replica on store %d can go", s.Store))
			printCandidates(o, s.Candidates)
		}
	}

	if op := e.Operator; op != nil {
		o.Title("PD's operator")
		o.Hang("  ", cmp.Or(op.Status, "RUNNING")+" "+op.Desc+" "+op.Brief)

		for _, step := range op.StepsAhead() {
			o.Hang("  to do: ", step)
		}
	}
}

// printCandidates has a line for each answer, however many stores there are. It names the first filter
// of PD that rejects them.
func printCandidates(o *ui.Output, list []placement.Candidate) {
	stores := map[string][]cluster.StoreID{}

	for _, c := range list {
		answer := c.Eligible.String()
		if len(c.Fails) > 0 {
			answer += " (" + c.Fails[0].String() + ")"
		}

		stores[answer] = append(stores[answer], c.Store)
	}

	for _, answer := range slices.Backward(slices.Sorted(maps.Keys(stores))) { // yes, no, cannot tell
		o.Hang(fmt.Sprintf("  %-22s", answer), "store "+cluster.IDList(stores[answer]))
	}
}
