package decommission

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/placement"
)

// Choice says which stores are best to scale in.
type Choice struct {
	CheckHead
	// Best are the best store, the best two, and so on. The list ends where no more can leave.
	Best []Pick `json:"best"`
	// Stores are judged each alone, the best first.
	Stores []Candidate `json:"stores"`
	// Zones are as they are now.
	Zones []placement.Zone `json:"zones"`
	// Common was found for most stores: it is about the cluster, whichever store leaves.
	Common []finding.Finding `json:"-"`

	snap *cluster.Snapshot
}

// Option is what follows if some stores leave. Checks that passed are left out of its findings.
type Option struct {
	LeaveReport
	// Objection is the worst finding that is not Common; nil if there is none.
	Objection *finding.Finding `json:"-"`

	stores []change.Store
}

// Candidate is one store as an option.
type Candidate struct {
	change.Store
	Option
}

// Pick is the best option among those with as many stores.
type Pick struct {
	Stores []change.Store `json:"stores"`
	// Reason is the first thing in which it beats the next best option.
	Reason string `json:"reason"`
	Option
}

// NewChoice judges the stores of the request, each by its own report.
func NewChoice(snap *cluster.Snapshot, reports map[cluster.StoreID]*diagnose.Report, req Request) *Choice {
	p := newPlanner(VerbCheck, snap, &req)
	c := &Choice{CheckHead: p.head("check-stores"), Best: []Pick{}, Zones: placement.Zones(snap), snap: snap}

	var options []Option
	for i, s := range p.Stores {
		options = append(options, c.option(p.Stores[i:i+1], reports[s.ID]))
	}

	c.Common = commonFindings(options)
	c.pick(options)

	for _, o := range options {
		c.Stores = append(c.Stores, Candidate{o.stores[0], o})
	}

	return c
}

// setsTried is how many sets of each size are checked: that reads their Regions.
const setsTried = 3

// Extend adds one store after the other to the best set, until it has size stores or no more
// can leave. judge returns the report on stores that leave together.
func (c *Choice) Extend(size int, judge func([]cluster.StoreID) (*diagnose.Report, error)) error {
	for n := 1; n < size && len(c.Best) == n; n++ {
		best := c.Best[n-1].Stores

		var options []Option
		for _, partner := range c.partners(best) {
			stores := append(slices.Clone(best), partner)
			slices.SortFunc(stores, func(a, b change.Store) int { return cmp.Compare(a.ID, b.ID) })

			report, err := judge(change.IDsOf(stores))
			if err != nil {
				return err
			}

			options = append(options, c.option(stores, report))
		}

		c.pick(options)
	}

	return nil
}

// partners returns the stores that are worth trying beside a set: the best other store of each
// zone, and then the next best ones.
func (c *Choice) partners(set []change.Store) []change.Store {
	var first, next []change.Store
	zones := make(map[string]bool)
	for i := range c.Stores {
		s := &c.Stores[i]
		zone, _, _ := strings.Cut(s.Zone, "/")
		switch {
		case s.Answer != cluster.Yes || s.Engine != set[0].Engine || slices.Contains(change.IDsOf(set), s.ID):
		case zones[zone]:
			next = append(next, s.Store)
		default:
			first, zones[zone] = append(first, s.Store), true
		}
	}

	all := append(first, next...)

	return all[:min(len(all), setsTried)]
}

func (c *Choice) option(stores []change.Store, report *diagnose.Report) Option {
	var targets []Target
	for i := range stores {
		targets = append(targets, Target{StoreID: stores[i].ID})
	}

	countRegions(stores, report)

	checks := newChecker(c.snap, targets)
	o := Option{LeaveReport: checks.leaveReport(report), stores: stores}
	o.Findings = slices.DeleteFunc(o.Findings, func(f finding.Finding) bool { return f.Result == finding.OK })
	slices.SortStableFunc(o.Findings, worstFirst)

	return o
}

func worstFirst(a, b finding.Finding) int {
	order := []finding.Result{finding.Problem, finding.Unknown, finding.Warning}
	return cmp.Compare(slices.Index(order, a.Result), slices.Index(order, b.Result))
}

// commonFindings returns what was found for more than half of several options.
func commonFindings(options []Option) (common []finding.Finding) {
	counts := make(map[[2]string]int)
	for _, o := range options {
		for _, f := range o.Findings {
			said := [2]string{f.ID, f.Summary}
			if counts[said]++; f.ID != "" && len(options) > 1 && counts[said] == len(options)/2+1 {
				common = append(common, f)
			}
		}
	}

	slices.SortStableFunc(common, worstFirst)

	return common
}

// objection returns the worst finding about the option itself. A warning is about the cluster
// also where it only has the cause in common with those of the others.
func (c *Choice) objection(o *Option) *finding.Finding {
	for i, f := range o.Findings {
		same := func(common finding.Finding) bool {
			return common.ID == f.ID && (f.Result == finding.Warning || common.Summary == f.Summary)
		}
		if !slices.ContainsFunc(c.Common, same) {
			return &o.Findings[i]
		}
	}

	return nil
}

// pick sorts the options, and adds the first to Best if its stores can leave.
func (c *Choice) pick(options []Option) {
	for i := range options {
		options[i].Objection = c.objection(&options[i])
	}

	slices.SortStableFunc(options, func(a, b Option) int {
		order, _ := compareOptions(&a, &b)
		return order
	})

	if len(options) > 0 && options[0].Answer == cluster.Yes {
		c.Best = append(c.Best, Pick{options[0].stores, reasonFor(options), options[0]})
	}
}

// reasonFor says why the first of the sorted options is the best.
func reasonFor(options []Option) string {
	reason := "there is no other choice"
	for i := 1; i < len(options) && options[i].stores[0].Engine == options[0].stores[0].Engine; i++ {
		reason = "as good as any other"

		if order, by := compareOptions(&options[0], &options[i]); order != 0 {
			return by.says(&options[0], &options[i], cluster.StoresInWords(change.IDsOf(options[i].stores)))
		}
	}

	return reason
}

// criterion is one thing that options are compared by. The lower cost wins.
type criterion struct {
	cost func(*Option) float64
	// says words why best beats other, whose stores have this name.
	says func(best, other *Option, name string) string
}

// criteria are in the order of their weight. Small differences are rounded away, so that the
// next criterion decides.
var criteria = []criterion{{
	cost: func(o *Option) float64 {
		return float64(slices.Index([]cluster.Answer{cluster.Yes, cluster.CannotTell, cluster.No}, o.Answer))
	},
	says: func(_, _ *Option, name string) string { return "possible, unlike " + name },
}, {
	cost: func(o *Option) float64 { return oneIf(o.stores[0].Engine != cluster.TiKV) },
	says: func(_, _ *Option, _ string) string { return "is TiKV" },
}, {
	cost: func(o *Option) float64 { return oneIf(o.Objection != nil) },
	says: func(_, _ *Option, name string) string { return "no warning, unlike " + name },
}, {
	cost: func(o *Option) float64 { return oneIf(o.Receivers().Stores > 0) },
	says: func(_, _ *Option, _ string) string { return "no Region has to move" },
}, {
	cost: func(o *Option) float64 { return math.Round(o.Receivers().Disk * 20) },
	says: func(best, other *Option, name string) string {
		return fmt.Sprintf("disks fill to %s, not %s as with %s", cluster.Percent(best.Receivers().Disk),
			cluster.Percent(other.Receivers().Disk), name)
	},
}, {
	cost: func(o *Option) float64 { return coarse(float64(o.Receivers().Regions)) },
	says: func(best, other *Option, name string) string {
		return fmt.Sprintf("%d Regions per store, not %d as with %s", best.Receivers().Regions,
			other.Receivers().Regions, name)
	},
}, {
	cost: func(o *Option) float64 { return coarse(o.minutes()) },
	says: func(_, _ *Option, name string) string { return "faster than " + name },
}, {
	cost: func(o *Option) float64 { return coarse(o.mib()) },
	says: func(_, _ *Option, name string) string { return "less data than " + name },
}}

// compareOptions returns the order of two options, and the criterion that decides.
func compareOptions(a, b *Option) (int, criterion) {
	for _, c := range criteria {
		if order := cmp.Compare(c.cost(a), c.cost(b)); order != 0 {
			return order, c
		}
	}

	return 0, criterion{}
}

// coarse rounds an amount to steps of a tenth, on a logarithmic scale.
func coarse(amount float64) float64 { return math.Round(10 * math.Log1p(amount)) }

func oneIf(yes bool) float64 {
	if yes {
		return 1
	}

	return 0
}

// Receivers returns the highest load afterwards among the zones that receive Regions.
func (o *Option) Receivers() (worst placement.Load) {
	if o.Outlook == nil {
		return worst
	}

	for _, z := range o.Outlook.Zones {
		if z.Receives {
			worst.Stores += z.After.Stores
			worst.Disk = max(worst.Disk, z.After.Disk)
			worst.Regions = max(worst.Regions, z.After.Regions)
		}
	}

	return worst
}

func (o *Option) minutes() float64 {
	switch {
	case o.Estimate != nil:
		return o.Estimate.Left.Round(time.Minute).Minutes()
	case o.Outlook != nil && o.Outlook.Untimed != "":
		return math.Inf(1)
	}

	return 0
}

func (o *Option) mib() (sum float64) {
	for i := range o.stores {
		sum += float64(o.stores[i].RegionSizeMiB)
	}

	return sum
}
