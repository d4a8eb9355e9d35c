package decommission

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/placement"
	"ebb/pdclient/cluster"
)

// CheckHead says which cluster was asked, and when.
type CheckHead struct {
	SchemaVersion int       `json:"schema_version"`
	Type          string    `json:"type"` // "check" or "check-stores"
	ClusterID     uint64    `json:"cluster_id"`
	PDVersion     string    `json:"pd_version"`
	PDLeader      string    `json:"pd_leader"`
	ReadAt        time.Time `json:"read_at"`
}

// CheckReport answers two questions about a set of stores: can it leave, and what if it
// was lost now.
type CheckReport struct {
	CheckHead
	// Stores are those that are asked about.
	Stores []change.PlannedStore `json:"stores"`
	Leave  LeaveReport           `json:"leave"`
	Loss   LossReport            `json:"loss"`
}

// LeaveReport says whether the stores can leave in order. Its findings are those of a
// scale-in.
type LeaveReport struct {
	Answer   cluster.Answer      `json:"answer"`
	Findings []finding.Finding   `json:"findings"`
	Outlook  *placement.Outlook  `json:"outlook,omitempty"` // nil when the regions were not read
	Estimate *placement.Estimate `json:"estimate,omitempty"`
}

// LossReport says what would be if the stores were lost together at this moment,
// whatever else is dead already.
type LossReport struct {
	Answer   cluster.Answer    `json:"answer"`
	Findings []finding.Finding `json:"findings"`
	Losses   *Losses           `json:"losses"`
}

// NewCheckReport answers both questions. It is pure. tables are the names of the tables
// of losses.Tables, as far as they are known.
func NewCheckReport(
	snap *cluster.Snapshot,
	report *diagnose.Report,
	losses *Losses,
	tables map[int64]diagnose.TableInfo,
	req Request,
) *CheckReport {
	p := newPlanBuilder(VerbCheck, snap, &req)

	loss := losses.sudden(req.Cluster, tables, cluster.StoresThat(snap.Stores, func(s *cluster.Store) bool {
		return s.Engine() == cluster.TiKV && !s.PhysicallyDestroyed && s.Silent(snap.ReadAt)
	}))

	return &CheckReport{p.head("check"), p.Stores, p.leave(report), LossReport{answerOf(loss), loss, losses}}
}

func (p *planBuilder) head(kind string) CheckHead {
	return CheckHead{cluster.SchemaVersion, kind, p.ClusterID, p.PDVersion, p.PDLeader, p.ReadAt}
}

func answerOf(findings []finding.Finding) cluster.Answer {
	switch finding.Verdict(findings) {
	case finding.OK:
		return cluster.Yes
	case finding.Problem:
		return cluster.No
	}

	return cluster.CannotTell
}

// leave is all that is checked before stores leave. The stores get the numbers that were counted,
// in place of those of PD's list.
func (p *planBuilder) leave(report *diagnose.Report) LeaveReport {
	r := LeaveReport{Findings: []finding.Finding{p.pd()}, Outlook: report.Outlook}

	for i, s := range p.targets {
		r.Findings = append(r.Findings, p.stateOf(s))

		for _, counted := range report.Stores {
			if counted.ID == s.ID {
				p.Stores[i].Regions, p.Stores[i].Leaders = counted.Regions, counted.Leaders
			}
		}
	}

	r.Findings = append(r.Findings, report.Before()...)

	if o := report.Outlook; o != nil {
		r.Findings = append(r.Findings, p.tolerance(report)...)
		r.Estimate = placement.EstimateOf(o.AtLeast, o.Slowest)
	}

	r.Answer = answerOf(r.Findings)

	return r
}

// unread makes a finding of what could not be read.
func (c *checker) unread(check string, field cluster.Field, what string) finding.Finding {
	return finding.Finding{
		Name:     check,
		Variant:  finding.Inconclusive,
		Result:   finding.Unknown,
		Summary:  "could not read " + what,
		Evidence: []string{fmt.Sprint(c.snap.Unread[field])},
		Next:     advice.Text("run the command again when PD answers"),
	}
}

// pd checks that a majority of the PD members answers, and that one of them leads. Without that a
// change may be lost, and nothing is scheduled.
func (c *checker) pd() finding.Finding {
	f := finding.Finding{Name: "pd", Result: finding.Problem}

	switch {
	case c.snap.Members == nil:
		return c.unread(f.Name, cluster.FieldMembers, "the PD members")
	case !hasLeader(c.snap):
		f.Summary, f.Next = "PD has no leader", advice.Text("wait for an election; look at the PD members that are down")
		return f
	case c.snap.Unread[cluster.FieldHealth] != nil:
		return c.unread(f.Name, cluster.FieldHealth, "the health of the PD members")
	}

	var unhealthy []string

	for _, m := range c.snap.Health {
		if !m.Healthy {
			f.Evidence = append(f.Evidence, "not healthy: "+m.Name)
			unhealthy = append(unhealthy, m.Name)
		}
	}

	total := len(c.snap.Health)
	healthy := total - len(f.Evidence)
	f.Summary = fmt.Sprintf("%d of %d PD members answer, leader %s",
		healthy, total, c.snap.Members.Leader.Name)

	switch {
	case healthy < cluster.Majority(total):
		f.Next = advice.Text("start the PD members first")
	case healthy < total:
		slices.Sort(unhealthy)
		f.Result, f.Variant = finding.Warning, "unhealthy:"+strings.Join(unhealthy, ",")
	default:
		f.Result = finding.OK
	}

	return f
}

func hasLeader(snap *cluster.Snapshot) bool {
	return snap.Members != nil && (snap.Members.Leader.Name != "" || snap.Members.Leader.ID != 0)
}

// stateOf checks that a store is in a state from which it can leave.
func (c *checker) stateOf(s *cluster.Store) finding.Finding {
	const copies = "; PD copies the Regions that keep a majority from their other replicas"

	f := finding.Finding{Name: "store-state", Result: finding.Warning, Stores: []cluster.StoreID{s.ID}}
	age, heard := s.HeartbeatAge(c.now)
	age = age.Round(time.Second)

	switch {
	case s.Gone():
		f.Result, f.Summary = finding.Problem, "is Tombstone already"
		f.Variant = "tombstone"
		f.Next = advice.New("if its host is not clean yet: %v", advice.Prune.On(c.cluster, s.ID))
	case s.Leaving() && s.PhysicallyDestroyed:
		f.Variant = "destroyed"
		f.Summary = "is being scaled in and was removed by force, which cannot be cancelled"
	case s.Leaving():
		f.Result, f.Summary = finding.OK, "is being scaled in already"
	case !heard:
		f.Variant = "no-heartbeat-yet"
		f.Summary = "has sent no heartbeat to this PD leader" + copies
	case !s.Live(c.now):
		f.Variant = "silent"
		f.Summary = fmt.Sprintf("is %s, silent for %s"+copies, s.StateName, age)
		f.Next = advice.Text("if it can be started again, start it first")
	default:
		f.Result, f.Summary = finding.OK, fmt.Sprintf("is %s, heartbeat %s ago", s.StateName, age)
	}

	f.Summary = s.String() + " " + f.Summary

	return f
}

// tolerance warns where one more failure will do more harm than it would today.
func (c *checker) tolerance(report *diagnose.Report) []finding.Finding {
	o := report.Outlook
	if o.Misplaced > 0 { // which low-space warns of
		return nil
	}

	f := finding.Finding{
		Name:    LostSafety,
		Result:  finding.OK,
		Summary: "no Region will depend on fewer hosts or zones than today",
	}

	mislabelled := slices.IndexFunc(report.Causes, func(c finding.Finding) bool {
		return c.Name == "one-machine"
	})

	for _, e := range o.Exposed {
		// Regions that stay where they are can depend on one place too, so this is no total.
		more := e.After.Count - e.Today.Count
		if more <= 0 {
			continue
		}

		f.Result, f.Regions = finding.Warning, e.After.Examples
		f.Variant, f.Concerns = e.Of, cluster.StoreIDs(c.targets)
		f.Summary = fmt.Sprintf("afterwards, if one %s fails, up to %d more %s than today", e.Of, more,
			humanize.Word(more, "Region stops", "Regions stop"))

		switch {
		case e.Of != "host":
			c.adviseOnZones(&f, e.Of)
		case mislabelled < 0:
			f.Next = advice.Text("add a store on another host")
		default:
			f.ID, f.Doc = report.Causes[mislabelled].ID, report.Causes[mislabelled].Doc
			f.Next = advice.Text("correct the labels first: PD then keeps the replicas apart")
		}
	}

	if !slices.ContainsFunc(c.targets, func(s *cluster.Store) bool { return s.Engine() == cluster.TiFlash }) {
		return []finding.Finding{f}
	}

	return append([]finding.Finding{f}, c.toleranceOfTiFlash(o)...)
}

// toleranceOfTiFlash warns where one store, or one machine, will have all that TiFlash holds.
func (c *checker) toleranceOfTiFlash(o *placement.Outlook) []finding.Finding {
	all := cluster.StoresThat(c.snap.Stores, func(s *cluster.Store) bool {
		return s.Engine() == cluster.TiFlash && !s.Gone() && !c.snap.Has(s, cluster.Silent)
	})

	staying := lists.Where(all, func(s *cluster.Store) bool { return s.State == cluster.Up && !c.leaving[s.ID] })
	machine := cluster.MachineOfAll(staying)

	f := finding.Finding{Name: LostSafety, Result: finding.Warning, Next: advice.Text("add a TiFlash store")}

	f.Concerns = cluster.StoreIDs(lists.Where(all, func(s *cluster.Store) bool { return s.State == cluster.Up }))

	switch now, after := o.TiFlash(); {
	case now > 1 && after == 1:
		f.Variant = "one-tiflash-store"
		f.Summary = "afterwards, one TiFlash store remains: if it fails, queries on TiFlash stop"
	case after > 1 && machine != "" && cluster.MachineOfAll(all) == "":
		f.Variant = "one-tiflash-machine"
		f.Summary = "afterwards, all TiFlash stores are on " + machine + ": if it fails, queries on TiFlash stop"
	default:
		return nil
	}

	return []finding.Finding{f}
}

// adviseOnZones names why the Regions cannot stay in the zone of their store: the stores that
// remain there are full or dead, or there is none. label is the zone's location label.
func (c *checker) adviseOnZones(f *finding.Finding, label string) {
	f.Next = advice.Text("add a store in another " + label)

	// The leaving stores whose zones cannot take their Regions, and the stores that remain there.
	var stranded []cluster.StoreID

	for _, leaving := range c.targets {
		zone := leaving.Label(label)
		rest := cluster.StoresThat(c.snap.Stores, func(s *cluster.Store) bool {
			return s.State == cluster.Up && !c.leaving[s.ID] && s.Engine() == leaving.Engine() &&
				s.Label(label) == zone
		})

		takes := func(s *cluster.Store) bool {
			return !c.snap.Has(s, cluster.Silent) && !c.snap.Has(s, cluster.Full)
		}
		if zone == "" || slices.ContainsFunc(rest, takes) {
			continue
		}

		isFirst := stranded == nil
		stranded = append(append(stranded, leaving.ID), cluster.StoreIDs(rest)...)
		f.Variant, f.Concerns = label+"-without-target", stranded

		add := advice.New("add a %s store with %s=%s", leaving.Engine().Name(), label, zone)
		switch {
		case !isFirst: // the summary names one zone
		case len(rest) == 0:
			f.Next = add
		case c.snap.Has(rest[0], cluster.Full):
			f.Summary += fmt.Sprintf(": the disk of store %d in %s %s is %s full", rest[0].ID, label, zone,
				humanize.Percent(rest[0].DiskUsed(0)))
			f.Next = advice.OneOf(advice.Text("free space on "+rest[0].String()), add)
		default:
			f.Summary += fmt.Sprintf(": store %d in %s %s is dead", rest[0].ID, label, zone)
			f.Next = advice.OneOf(advice.Text("start "+rest[0].String()), add)
		}
	}
}

// Choice says which stores are best to scale in.
type Choice struct {
	CheckHead
	// Best are the best store, the best two, and so on. The list ends where no more can leave.
	Best []Scenario `json:"best"`
	// Stores are judged each alone, the best first.
	Stores []RatedStore `json:"stores"`
	// Zones are as they are now.
	Zones []placement.Zone `json:"zones"`
	// Up is the number of all stores that could be meant, also of those that were not judged.
	Up int `json:"-"`
	// Common was found for most stores: it is about the cluster, whichever store leaves. Each
	// finding has one of these stores as its Stores.
	Common []finding.Finding `json:"-"`
}

// Scenario is what follows if some stores leave together. Its findings are without the checks that
// passed, the worst first.
type Scenario struct {
	Stores []change.PlannedStore `json:"stores,omitempty"`
	LeaveReport
	// Receivers is the highest load afterwards among the zones that receive Regions.
	Receivers placement.Load `json:"receivers"`
	// Objection is the worst finding that is not Common; "" if there is none.
	Objection string `json:"objection,omitempty"`

	// live is how many of the stores are live, and lacking how many dead ones remain in their zones.
	live, lacking int
}

// RatedStore is one store as an option.
type RatedStore struct {
	change.PlannedStore
	Scenario
}

// WhatIf returns a report for each set of stores: what if these left together?
type WhatIf func(sets [][]cluster.StoreID) ([]*diagnose.Report, error)

// FewStores is the number of stores that a person takes in at a glance.
const FewStores = 12

// Choose judges the stores of the request alone. It then adds one store after the other to the best
// set, until that has size stores or no more can leave.
//
// To judge a store means to read all its Regions. So of many stores, only one of each kind is judged,
// unless each is set or one of these cannot leave.
func Choose(snap *cluster.Snapshot, req Request, size int, each bool, judge WhatIf) (*Choice, error) {
	p := newPlanBuilder(VerbCheck, snap, &req)
	c := &Choice{CheckHead: p.head("check-stores"), Best: []Scenario{}, Zones: placement.Zones(snap)}
	c.Up = len(p.targets)

	kinds := p.kinds(each || c.Up <= FewStores)
	sets := lists.Map(kinds, func(kind []cluster.StoreID) []cluster.StoreID { return kind[:1] })

	for len(c.Best) < size && sets != nil {
		reports, err := judge(sets)
		if err != nil {
			return nil, err
		}

		options := lists.Map(reports, p.scenario)
		refused := slices.ContainsFunc(options, func(o *Scenario) bool { return o.Answer != cluster.Yes })

		if refused && len(c.Best) == 0 && len(kinds) < c.Up { // the others of its kind can differ after all
			return Choose(snap, req, size, true, judge)
		}

		c.rank(options)

		if options[0].Answer != cluster.Yes {
			break
		}

		c.Best = append(c.Best, *options[0])
		sets = c.larger(options[0].Stores, kinds)
	}

	return c, nil
}

// kinds groups the stores that are alike in zone, engine, disk and health, each group with its
// smallest store first. With each, no two are alike.
func (p *planBuilder) kinds(each bool) [][]cluster.StoreID {
	groups := lists.Groups(p.targets, func(s *cluster.Store) string {
		if each {
			return s.String()
		}

		well := p.snap.Can(s, cluster.Vote|cluster.Receive|cluster.Lead)
		dead := p.snap.Has(s, cluster.Silent)

		return fmt.Sprintln(widest(p.snap.Zone(s)), s.Engine(), s.Capacity, int(s.DiskUsed(0)*10), well, dead)
	})

	for _, group := range groups {
		slices.SortStableFunc(group, func(a, b *cluster.Store) int {
			return cmp.Compare(a.RegionSizeMiB, b.RegionSizeMiB)
		})
	}

	return lists.Map(groups, cluster.StoreIDs)
}

// widest returns a zone without its racks.
func widest(zone string) string { return strings.Split(zone, "/")[0] }

// scenario says what follows from the report on some stores of the request.
func (p *planBuilder) scenario(report *diagnose.Report) *Scenario {
	targets := lists.Where(p.req.Targets, func(t NamedStore) bool {
		return slices.ContainsFunc(report.Stores, func(s diagnose.StoreSummary) bool {
			return s.ID == t.StoreID
		})
	})

	p = newPlanBuilder(VerbCheck, p.snap, &Request{Targets: targets})
	o := &Scenario{Stores: p.Stores, LeaveReport: p.leave(report), live: len(targets)}

	o.Findings = slices.DeleteFunc(o.Findings, func(f finding.Finding) bool {
		return f.Result == finding.OK
	})
	slices.SortStableFunc(o.Findings, WorstFirst)

	for _, z := range cmp.Or(o.Outlook, new(placement.Outlook)).Zones {
		if z.Receives {
			o.Receivers.Stores += z.After.Stores
			o.Receivers.Disk = max(o.Receivers.Disk, z.After.Disk)
			o.Receivers.Regions = max(o.Receivers.Regions, z.After.Regions)
		}
	}

	for _, dead := range p.snap.With(cluster.Silent) {
		beside := func(s change.PlannedStore) bool {
			return s.Engine == dead.Engine() && widest(s.Zone) == widest(p.snap.Zone(dead))
		}

		if p.leaving[dead.ID] {
			o.live--
		} else if slices.ContainsFunc(o.Stores, beside) {
			o.lacking++
		}
	}

	return o
}

// WorstFirst orders findings: problems, what could not be checked, warnings, and all others.
func WorstFirst(a, b finding.Finding) int {
	order := []finding.Result{finding.Warning, finding.Unknown, finding.Problem}
	return slices.Index(order, b.Result) - slices.Index(order, a.Result)
}

// larger returns the few sets with one more store that are worth reading: with the best other store
// of each zone, and then with the next best ones.
func (c *Choice) larger(set []change.PlannedStore, kinds [][]cluster.StoreID) [][]cluster.StoreID {
	var first, next [][]cluster.StoreID

	tried := make(map[string]bool)

	for _, s := range c.Stores {
		at := slices.IndexFunc(kinds, func(kind []cluster.StoreID) bool { return kind[0] == s.ID })

		for _, id := range kinds[at] {
			switch ids := change.IDsOf(set); {
			case s.Answer != cluster.Yes || s.Engine != set[0].Engine || slices.Contains(ids, id):
			case tried[widest(s.Zone)]:
				next = append(next, append(ids, id))
			default:
				first = append(first, append(ids, id))
				tried[widest(s.Zone)] = true
			}
		}
	}

	first = append(first, next...)

	return first[:min(len(first), 3)]
}

// rank sorts the options, the best first. The first ones are the single stores, which also show
// what is Common.
func (c *Choice) rank(options []*Scenario) {
	single := c.Stores == nil
	if single && len(options) > 1 {
		c.findCommon(options)
	}

	for _, o := range options {
		for _, f := range o.Findings {
			// A warning is about the cluster also where only its cause is common.
			if !slices.ContainsFunc(c.Common, func(common finding.Finding) bool {
				return common.ID == f.ID && (f.Result == finding.Warning || common.Summary == f.Summary)
			}) {
				o.Objection = cmp.Or(o.Objection, f.Summary)
			}
		}
	}

	slices.SortStableFunc(options, func(a, b *Scenario) int {
		return slices.Compare(a.costs(), b.costs())
	})

	if single {
		c.Stores = lists.Map(options, func(o *Scenario) RatedStore {
			alone := RatedStore{o.Stores[0], *o}
			alone.Stores = nil

			return alone
		})
	}
}

func (c *Choice) findCommon(options []*Scenario) {
	found := make(map[string]int)

	for _, o := range options {
		for _, f := range o.Findings {
			found[f.Summary]++
			if f.ID != "" && found[f.Summary] == len(options)/2+1 {
				f.Stores = change.IDsOf(o.Stores)
				c.Common = append(c.Common, f)
			}
		}
	}

	slices.SortStableFunc(c.Common, WorstFirst)
}

// costs are what options are compared by, the weightiest first. Small differences are rounded
// away, so that the next one decides. A dead store goes before a live one, and a zone that has
// lost a store keeps its others.
func (o *Scenario) costs() []int {
	coarse := func(amount float64) int { return int(math.Round(10 * math.Log1p(amount))) }

	outlook := cmp.Or(o.Outlook, &placement.Outlook{Untimed: "not read"})
	engines := []cluster.Engine{cluster.TiKV, cluster.TiFlash, cluster.TiFlashCompute}

	return []int{
		slices.Index([]cluster.Answer{cluster.Yes, cluster.CannotTell, cluster.No}, o.Answer),
		slices.Index(engines, o.Stores[0].Engine),
		o.live,
		o.lacking,
		min(len(o.Objection), 1),
		min(o.Receivers.Stores, 1),
		int(math.Round(o.Receivers.Disk * 20)),
		coarse(float64(o.Receivers.Regions)),
		min(len(outlook.Untimed), 1),
		coarse(outlook.AtLeast.Round(time.Minute).Minutes()),
		coarse(float64(outlook.MiB)),
		o.Receivers.Regions,
	}
}
