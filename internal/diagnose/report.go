package diagnose

import (
	"cmp"
	"slices"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/finding"
	"ebb/internal/placement"
)

// Report is what follows from the evidence.
type Report struct {
	ReadAt    time.Time `json:"read_at"`
	ClusterID uint64    `json:"cluster_id,omitempty"`
	PDVersion string    `json:"pd_version,omitempty"`
	// Result is Problem, CouldNotLook or OK.
	Result finding.Result `json:"result"`
	// Headline is the answer in one sentence.
	Headline string         `json:"headline"`
	Stores   []StoreSummary `json:"stores"`
	// Causes are those that hold now: problems first, and of these the ones that
	// block the most regions.
	Causes []finding.Finding `json:"causes"`
	// Outlook says what the regions wait for, whether there is room, and the least time.
	Outlook *placement.Outlook `json:"outlook,omitempty"`
	// Movement is nil when no store is being scaled in.
	Movement *Movement `json:"movement,omitempty"`
	// Futile are operators that wait for a store which cannot do its part.
	Futile []Futile `json:"futile_operators,omitempty"`
	// Stuck are moves that make PD go on where it has stopped for no reason.
	Stuck []Move `json:"stuck_moves,omitempty"`
	// Rules say of every cause whether it was found, in the order of their ids.
	Rules []Judged `json:"rules"`
	// Tracks say how the Regions left each store so far.
	Tracks map[cluster.StoreID]Track `json:"-"`
}

// StoreSummary is one store that was asked about.
type StoreSummary struct {
	ID      cluster.StoreID `json:"id"`
	Address string          `json:"address"`
	Engine  cluster.Engine  `json:"engine"`
	State   string          `json:"state"`
	Regions int             `json:"regions"`
	Leaders int             `json:"leaders"`
	SizeMiB int64           `json:"size_mib"`
	// Silent is the time since the last heartbeat; 0 while the store sends them.
	Silent time.Duration `json:"silent_ns,omitempty"`
}

// Run judges the evidence. It is pure: the same evidence gives the same report.
func Run(ev *Evidence) *Report {
	d := newInquiry(ev)
	r := &Report{ReadAt: d.now, PDVersion: d.snap.PDVersion, Outlook: ev.Outlook, Tracks: d.tracks, Futile: d.futile()}
	if d.snap.Members != nil {
		r.ClusterID = d.snap.Members.ClusterID
	}

	if d.begun() {
		r.Movement = &d.movement
	}

	for _, s := range d.subjects {
		r.Stores = append(r.Stores, d.summary(s))
	}

	for i := range inOrder {
		r.Rules = append(r.Rules, d.judge(&inOrder[i]))
	}

	slices.SortFunc(r.Rules, func(a, b Judged) int { return cmp.Compare(a.ID, b.ID) })

	r.Causes = d.ranked()
	if len(r.Causes) > 0 && r.Causes[0].ID == standstillID {
		r.Stuck = d.stuck()
	}

	r.Result, r.Headline = d.answer(r)

	return r
}

func (d *inquiry) summary(s *cluster.Store) StoreSummary {
	t := d.tallyOf(s)
	out := StoreSummary{
		ID:      s.ID,
		Address: s.Address,
		Engine:  s.Engine(),
		State:   s.StateName,
		Regions: t.Regions,
		Leaders: t.Leaders,
		SizeMiB: t.SizeMiB,
	}

	if d.snap.Has(s, cluster.Silent) {
		out.Silent, _ = s.HeartbeatAge(d.now)
	}

	return out
}

// results are in the order in which findings are shown.
var results = []finding.Result{finding.Problem, finding.Unknown, finding.Warning, finding.Note}

// ranked returns the findings, first what does most harm, then what holds most Regions, then by
// the order of the gates. What was seen beats what was computed: where the stores stand still,
// whatever holds most Regions is a problem. Behind it, the speed does not matter.
func (d *inquiry) ranked() []finding.Finding {
	closed := false
	for _, f := range d.found {
		if d.stands() && f.Result == finding.Warning && d.most(f.Blocked) {
			f.Result = finding.Problem
		}

		if closed && f.ID == standstillID {
			f.Result = finding.Note
		}

		closed = closed || f.Result == finding.Problem && d.most(f.Blocked)
	}

	list := []finding.Finding{}
	for _, f := range d.found {
		unfelt := closed || !d.begun() && !d.most(f.Blocked)
		if f.Result == finding.Warning && causeOf(f.ID).gate.slows && unfelt {
			f.Result = finding.Note
		}

		list = append(list, f.done())
	}

	slices.SortStableFunc(list, func(a, b finding.Finding) int {
		return cmp.Or(
			slices.Index(results, a.Result)-slices.Index(results, b.Result),
			int(causeOf(b.ID).harm-causeOf(a.ID).harm),
			b.Blocked-a.Blocked,
		)
	})

	return list
}

// Holds reports whether a cause keeps Regions on the stores that are being scaled in. Whatever
// else was found is worth knowing, but no reason for a standstill.
func Holds(c *finding.Finding) bool {
	return c.Result >= finding.Warning && (c.Blocked > 0 || c.ID == standstillID)
}

// answer returns the result and the headline: what moves, and if nothing does, why not?
func (d *inquiry) answer(r *Report) (finding.Result, string) {
	top := finding.Finding{Result: finding.OK}
	if len(r.Causes) > 0 {
		top = r.Causes[0]
	}

	blind := filter(r.Rules, func(j Judged) bool { return j.Result == finding.Unknown })
	couldNot := cluster.Plural(len(blind), "check") + " could not run"

	switch {
	case d.stands(), d.begun() && top.Result == finding.Problem:
		return finding.Problem, Headline(d.movement, r.Causes)
	case top.Result == finding.Problem:
		return finding.Problem, top.Summary
	case top.Result == finding.Unknown:
		return finding.Unknown, "cannot tell: " + top.Summary
	case len(blind) > 0 && d.begun():
		return finding.Unknown, d.movement.String() + "; " + couldNot
	case len(blind) > 0:
		return finding.Unknown, "cannot tell: " + couldNot
	case d.begun():
		return finding.OK, Headline(d.movement, r.Causes)
	case top.Result == finding.Warning:
		return finding.OK, d.atRest() + ", but " + top.Summary
	case len(d.subjects)+len(r.Causes) == 0:
		return finding.OK, "no problem found"
	}

	return finding.OK, d.atRest()
}

// atRest is the answer where no scale-in runs, and nothing is in the way of one.
func (d *inquiry) atRest() string {
	switch {
	case len(d.subjects) == 0:
		return "no scale-in is running"
	case len(d.planned()) == 0:
		return cluster.StoresText(d.Stores) + d.subjects.verb(" is", " are") + " Tombstone, and no Region has a peer on " + them(len(d.subjects))
	}

	return cluster.StoresText(d.planned().ids()) + " can be scaled in"
}

// Headline is the first line on a scale-in: what moves, and what is in the way.
func Headline(m Movement, causes []finding.Finding) string {
	switch {
	case len(causes) == 0 || causes[0].Result != finding.Problem:
		if m.State == Unmoved {
			return m.String() + "; look again in a minute"
		}

		return m.String()
	case (m.State == Standing || m.State == Unmoved) && Holds(&causes[0]):
		return m.String() + ": " + causes[0].Summary
	case m.State == Standing || m.State == Unmoved: // something else is more urgent
		return m.String() + ", and " + causes[0].Summary
	}

	m.Left = 0 // some will stay

	return m.String() + ", but " + causes[0].Summary
}
