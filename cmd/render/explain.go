package render

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/placement"
	"ebb/internal/ui"
)

// Explain is the JSON document of ebb explain REGION.
type Explain struct {
	SchemaVersion int           `json:"schema_version"`
	Type          string        `json:"type"` // "explain"
	ClusterID     uint64        `json:"cluster_id"`
	PDVersion     string        `json:"pd_version"`
	ReadAt        time.Time     `json:"read_at"`
	Region        ExplainRegion `json:"region"`
	// Result is that of ebb diagnose for this region alone, and Headline the answer.
	Result   finding.Result    `json:"result"`
	Headline string            `json:"headline"`
	Causes   []finding.Finding `json:"causes"`
	// Stores are those that the region is to leave.
	Stores []ExplainStore `json:"stores"`
	// Operator runs on the region now, nil for none. LastOperator is what PD did last to
	// it, in the last ten minutes.
	Operator     *cluster.Operator `json:"operator,omitempty"`
	LastOperator *cluster.Operator `json:"last_operator,omitempty"`
}

// ExplainStore says where the region's peer on one store can go.
type ExplainStore struct {
	Store  cluster.StoreID  `json:"store_id"`
	Reason placement.Reason `json:"reason"`
	// Rule is the placement rule that asks for the peer, "" for none.
	Rule string `json:"rule,omitempty"`
	// Candidates are all stores but Tombstones, empty where PD looks for none.
	Candidates []placement.Candidate `json:"candidates"`
}

// NewExplain explains a region by the findings about it and by the model.
func NewExplain(
	report *diagnose.Report,
	snap *cluster.Snapshot,
	r *cluster.Region,
	m *placement.Model,
	stores []cluster.StoreID,
) *Explain {
	e := &Explain{
		SchemaVersion: cluster.SchemaVersion,
		Type:          "explain",
		ClusterID:     report.ClusterID,
		PDVersion:     report.PDVersion,
		ReadAt:        report.ReadAt,
		Region:        newExplainRegion(r, snap),
		Result:        finding.OK,
		Causes:        []finding.Finding{},
		Stores:        []ExplainStore{},
	}

	for _, id := range stores {
		f := m.Judge(r, id)
		s := ExplainStore{Store: id, Reason: f.Reason, Candidates: []placement.Candidate{}}
		if f.Rule != nil {
			s.Rule = f.Rule.Name()
		}

		if f.Place != nil {
			s.Candidates = f.Place.Candidates()
		}

		if f.Reason.Lasts() == cluster.CannotTell {
			e.Result = finding.Unknown
		}

		e.Stores = append(e.Stores, s)
	}

	for _, c := range report.Causes {
		if concerns(&c, r) {
			e.Causes = append(e.Causes, c)
		}
	}

	if len(stores)+len(e.Causes) == 0 {
		e.Causes = broken(snap, r)
	}

	if len(e.Causes) > 0 &&
		(e.Causes[0].Result == finding.Problem || len(stores) == 0 && e.Causes[0].Result == finding.Unknown) {
		e.Result = e.Causes[0].Result
	}

	e.Headline = e.headline()

	return e
}

// concerns reports whether a cause holds this Region or names it, or is that a store of it is
// Tombstone.
func concerns(c *finding.Finding, r *cluster.Region) bool {
	onTombstone := c.Name == "early-tombstone" && r.PeerOn(c.Stores[0]) != nil
	return c.Blocked > 0 || slices.Contains(c.Regions, r.ID) || onTombstone
}

// broken is what is wrong with a region that is to leave no store.
func broken(snap *cluster.Snapshot, r *cluster.Region) []finding.Finding {
	f := finding.Finding{Certainty: finding.Certain, Regions: []cluster.RegionID{r.ID}, Danger: "none"}
	i := slices.IndexFunc(r.Peers, func(p cluster.Peer) bool { return snap.Store(p.StoreID).Gone() })
	switch {
	case i >= 0:
		f.Name, f.Result, f.Next = "orphan-peer", finding.Problem, "ebb orphans says whether that peer can be removed"
		f.Summary = fmt.Sprintf("it has a peer on store %d, which was removed", r.Peers[i].StoreID)
	case !r.HasLeader(): // which a new leader of PD may not have heard yet
		f.Name, f.Result, f.Summary = "no-leader", finding.Unknown, "PD knows no leader of it"
		f.Next = "look again in a minute; if that lasts, start those of its stores that are down"
	default:
		return []finding.Finding{}
	}

	return []finding.Finding{f}
}

// byCause reports whether the headline is that of the first cause.
func (e *Explain) byCause() bool {
	return e.Result == finding.Problem || len(e.Stores) == 0 && e.Result == finding.Unknown
}

// headline goes on after "region 7: ".
func (e *Explain) headline() string {
	switch {
	case e.byCause():
		text := strings.TrimSuffix(e.Causes[0].Summary, fmt.Sprintf(": Region %d", e.Region.ID))
		for _, subject := range []string{"1 Region ", "the only Region "} {
			if rest, one := strings.CutPrefix(text, subject); one {
				return "it " + rest
			}
		}

		return text
	case len(e.Stores) == 0:
		return "it can stay: none of its stores is being scaled in"
	}

	i := slices.IndexFunc(e.Stores, func(s ExplainStore) bool { return s.Reason != placement.NotHere })
	if i < 0 {
		return fmt.Sprintf("it has no peer on store %d", e.Stores[0].Store)
	}

	s := &e.Stores[i]

	return fmt.Sprintf("on store %d: %s", s.Store, reasonWords[s.Reason])
}

// sentence is the headline with its subject.
func (e *Explain) sentence() string {
	if rest, ok := strings.CutPrefix(e.Headline, "it "); ok {
		return fmt.Sprintf("Region %d %s", e.Region.ID, rest)
	}

	if strings.HasPrefix(e.Headline, "on store ") {
		return fmt.Sprintf("Region %d %s", e.Region.ID, e.Headline)
	}

	return fmt.Sprintf("Region %d: %s", e.Region.ID, e.Headline)
}

// reasonWords say why a region is still there, where no finding does.
var reasonWords = map[placement.Reason]string{
	placement.NoMajority:      "the Region has lost the majority of its replicas",
	placement.NoLeader:        "the Region has no leader",
	placement.Moving:          "PD is moving the Region",
	placement.Staying:         "the store is not leaving",
	placement.JointState:      "a change of replicas is half done; PD finishes it first",
	placement.Split:           "PD first splits the Region, which crosses a rule boundary",
	placement.Unknown:         "PD does not show enough to tell",
	placement.MajorityUnknown: "this PD leader has not received heartbeats from the stores of the Region yet",
	placement.UnknownStore:    "a peer of the Region is on a store that PD has no record of",
	placement.NoTarget:        "no other store can take the Region",
	placement.TargetBusy:      "the stores that could take the Region are busy",
	placement.NoNewLeader:     "no other store can lead the Region",
	placement.OtherPeer:       "PD first waits for another peer of the Region",
	placement.Waiting:         "nothing is in the way; PD has not scheduled the Region yet",
}

// ExplainRegion is the region as PD knows it.
type ExplainRegion struct {
	ID       cluster.RegionID    `json:"id"`
	StartKey string              `json:"start_key"` // hex
	EndKey   string              `json:"end_key"`   // hex, "" is the end of the key space
	TableID  int64               `json:"table_id,omitempty"`
	Epoch    cluster.RegionEpoch `json:"epoch"`
	SizeMiB  int64               `json:"approximate_size_mib"`
	Keys     int64               `json:"approximate_keys"`
	Leader   cluster.StoreID     `json:"leader_store_id"` // 0 for none
	Peers    []ExplainPeer       `json:"peers"`
}

// ExplainPeer is one peer and the store that it is on.
type ExplainPeer struct {
	PeerID  uint64          `json:"peer_id"`
	StoreID cluster.StoreID `json:"store_id"`
	Role    string          `json:"role"`
	Witness bool            `json:"is_witness,omitempty"`
	Leader  bool            `json:"leader,omitempty"`
	Down    bool            `json:"down,omitempty"`
	Pending bool            `json:"pending,omitempty"`
	// Health is "ok", "pending", "down", also where its store hangs or is cut off, "dead" when its
	// store is, or "unknown" while PD's leader has received no heartbeat from its store.
	Health  string `json:"health"`
	Address string `json:"address,omitempty"`
	State   string `json:"state"` // "unknown" for a store that PD has no record of
}

func newExplainRegion(r *cluster.Region, snap *cluster.Snapshot) ExplainRegion {
	e := ExplainRegion{
		ID:       r.ID,
		StartKey: hexKey(r.StartKey),
		EndKey:   hexKey(r.EndKey),
		Epoch:    r.Epoch,
		SizeMiB:  r.ApproximateSizeMiB,
		Keys:     r.ApproximateKeys,
		Leader:   r.Leader.StoreID,
		Peers:    []ExplainPeer{},
	}

	e.TableID, _ = cluster.TableID(r.StartKey)
	for i := range r.Peers {
		p := &r.Peers[i]
		peer := ExplainPeer{
			PeerID:  p.ID,
			StoreID: p.StoreID,
			Role:    p.Role.String(),
			Witness: p.IsWitness,
			Leader:  r.HasLeader() && p.ID == r.Leader.ID,
			Down:    r.IsDown(p.ID),
			Pending: r.IsPending(p.ID),
			State:   "unknown",
		}

		if s := snap.Store(p.StoreID); s != nil {
			peer.Address, peer.State = s.Address, s.StateName
		}

		peer.Health = health(&peer, snap)
		e.Peers = append(e.Peers, peer)
	}

	return e
}

func health(p *ExplainPeer, snap *cluster.Snapshot) string {
	switch s := snap.Store(p.StoreID); {
	case snap.Has(s, cluster.Unheard) && !s.PhysicallyDestroyed:
		return "unknown"
	case !s.Live(snap.ReadAt):
		return "dead"
	case p.Down || !snap.Can(s, cluster.Vote):
		return "down"
	case p.Pending:
		return "pending"
	}

	return "ok"
}

func hexKey(key []byte) string { return strings.ToUpper(hex.EncodeToString(key)) }

// Write prints the answer first, then the facts.
func (e *Explain) Write(o *ui.Output) error {
	p := &printer{o: o}
	r := &e.Region
	p.hang("", o.Paint(headlineStyles[e.Result], ui.Clean(e.sentence())))

	for i := range e.Causes {
		p.cause(&e.Causes[i], i == 0 && e.byCause())
	}

	p.printf("\n")
	p.table(peerTable(r.Peers))

	for i := range e.Stores {
		if len(e.Stores[i].Candidates) > 0 {
			p.candidates(&e.Stores[i])
		}
	}

	p.printf("\n")

	switch {
	case e.Operator != nil:
		p.hang("PD now   ", ui.Clean(operatorText(e.Operator)))
	case e.LastOperator != nil:
		p.hang("PD last  ", ui.Clean(operatorText(e.LastOperator)))
	}

	table := "no table"
	if r.TableID != 0 {
		table = fmt.Sprintf("table %d", r.TableID)
	}

	p.hang("Region   ", fmt.Sprintf("%s, %d MiB, epoch %d/%d, keys %s to %s", table, r.SizeMiB, r.Epoch.ConfVer,
		r.Epoch.Version,
		shortKey(r.StartKey, "start"), shortKey(r.EndKey, "end")))

	return p.err
}

// filterWords say why a store cannot take a peer.
var filterWords = map[placement.Filter]string{
	placement.HasPeer:         "has a replica",
	placement.LowSpace:        "low on space",
	placement.SpecialUse:      "reserved (specialUse)",
	placement.Removed:         "removed",
	placement.Removing:        "leaving",
	placement.Down:            "down",
	placement.Isolation:       "isolation-level",
	placement.LabelConstraint: "other labels",
	placement.BestLocation:    "others are at a better location",
	placement.Disconnected:    "disconnected",
	placement.Busy:            "busy",
	placement.Snapshots:       "too many snapshots",
	placement.PendingPeers:    "too many pending peers",
}

// candidates has a line for each answer, however many stores there are.
func (p *printer) candidates(s *ExplainStore) {
	p.title(fmt.Sprintf("Where the replica on store %d can go", s.Store))
	type line struct{ answer, because string }

	lines, order := make(map[line][]cluster.StoreID), []line{}
	for _, c := range s.Candidates {
		l := line{answer: "yes"}
		switch {
		case len(c.Fails) > 0:
			l = line{"no", ": " + filterWords[c.Fails[0]]}
		case len(c.Unknown) > 0:
			l = line{"maybe", ": PD does not show enough"}
		}

		if lines[l] == nil {
			order = append(order, l)
		}

		lines[l] = append(lines[l], c.Store)
	}

	slices.SortStableFunc(order, func(a, b line) int { return cmp.Compare(b.answer, a.answer) }) // yes, no, maybe

	for _, l := range order {
		p.hang(fmt.Sprintf("  %-7s", l.answer), "store "+cluster.IDList(lines[l])+l.because)
	}
}

func operatorText(op *cluster.Operator) string {
	text := strings.TrimSpace(op.Status + " " + op.Desc + " " + op.Brief)
	if len(op.Steps) > 0 && op.CurrentStep < len(op.Steps) {
		text += fmt.Sprintf(", step %d of %d: %s", op.CurrentStep+1, len(op.Steps), op.Steps[op.CurrentStep])
	}

	if !op.CreatedAt.IsZero() {
		text += ", created at " + op.CreatedAt.Format("15:04:05")
	}

	return text
}

// shortKey keeps the front of a key, which names the table.
func shortKey(key, end string) string {
	const most = 40
	switch {
	case key == "":
		return "the " + end
	case len(key) > most:
		return key[:most] + "..."
	}

	return key
}

func (p *printer) table(t *ui.Table) { p.keep(t.Write(p.o)) }

var healthStyles = map[string]ui.Style{"dead": ui.Red, "down": ui.Red, "pending": ui.Yellow, "unknown": ui.Yellow}

func peerTable(peers []ExplainPeer) *ui.Table {
	t := ui.NewTable(
		ui.Column{Name: "Store", Align: ui.Right}, ui.Column{Name: "Address", Min: 12, Drop: 1}, ui.Column{Name: "State"}, ui.Column{
			Name: "Role", Drop: 2,
		},
		ui.Column{Name: "Peer", Align: ui.Right, Drop: 3}, ui.Column{Name: "Health"})

	for i := range peers {
		peer := &peers[i]
		role := peer.Role
		if peer.Witness {
			role += ", witness"
		}

		if peer.Leader {
			role += ", leads"
		}

		t.Row(ui.Text(peer.StoreID.String()), ui.Text(orDash(peer.Address)), ui.Text(peer.State), ui.Text(role),
			ui.Text(fmt.Sprint(peer.PeerID)), ui.Styled(peer.Health, healthStyles[peer.Health]))
	}

	return t
}
