package diagnose

import (
	"slices"
	"strings"

	"ebb/internal/cluster"
	"ebb/internal/finding"
)

// Cause is a condition of a store, or a reason why a gate is closed.
type Cause struct {
	ID    string `json:"id"`
	Name  string `json:"name"`
	Title string `json:"title"`
	// Needs are the readings without which it cannot be ruled out.
	Needs []cluster.Field `json:"needs,omitempty"`

	harm      harm
	certainty finding.Certainty
	find      func(*inquiry)
	gate      *gate // the zero gate for a condition
}

// Doc returns the path of its page.
func (c *Cause) Doc() string { return "docs/causes/" + c.ID + "-" + c.Name + ".md" }

// harm ranks the causes that matter more than any Region that waits.
type harm int

const (
	dataUnavailable harm = iota + 1
	storeNeeded          // clients or Regions depend on a store that fails them
	copyAtRisk
	recovering
	writesLost
)

// gate is something that must hold for PD to move a Region.
type gate struct {
	// open says what must hold.
	open string
	// Before a scale-in, a closed gate refuses it, or only slows it down. If neither is set, the
	// scale-in opens the gate itself.
	refuses, slows bool
	// needs are those of all its causes.
	needs  []cluster.Field
	causes []Cause
}

// gates are in the order in which a Region passes them.
var gates = []*gate{&schedulingGate, &regionGate, &targetGate, &speedGate, &operatorGate}

// inOrder are all causes in the order in which they are looked for.
var inOrder = func() (all []Cause) {
	for _, g := range append([]*gate{{causes: conditions}}, gates...) {
		for _, c := range g.causes {
			c.gate, c.Needs = g, slices.Concat(c.Needs, g.needs)
			all = append(all, c)
		}
	}

	return all
}()

// Catalog returns all causes in the order of their ids.
func Catalog() []Cause {
	return slices.SortedFunc(slices.Values(inOrder), func(a, b Cause) int { return strings.Compare(a.ID, b.ID) })
}

// causeOf returns the cause with an id.
func causeOf(id string) *Cause {
	return &inOrder[slices.IndexFunc(inOrder, func(c Cause) bool { return c.ID == id })]
}

// Judged says whether one cause was found.
type Judged struct {
	ID     string         `json:"id"`
	Name   string         `json:"name"`
	Title  string         `json:"title"`
	Result finding.Result `json:"result"`
	// Reason says why it could not look or does not apply.
	Reason string `json:"reason,omitempty"`
	// unseen says why it could not look everywhere, whatever it has found.
	unseen string
}

// judge looks for one cause. What it finds stands. That it finds no problem counts only if all
// that it needs was read.
func (d *inquiry) judge(c *Cause) Judged {
	d.cause = c
	d.judged = Judged{ID: c.ID, Name: c.Name, Title: c.Title, Result: finding.OK}
	d.need(c.Needs...)

	first := len(d.found)

	if c.gate.open != "" && !c.gate.refuses && len(d.subjects) == 0 {
		d.skip("no store is leaving")
	} else {
		c.find(d)
	}

	j := d.judged
	if j.Result == finding.Unknown {
		j.unseen = j.Reason
	}

	for _, f := range d.found[first:] {
		graver := j.Result != finding.Unknown && f.Result > j.Result
		if graver || f.Result == finding.Problem || f.Result == finding.Unknown && j.Result != finding.Problem {
			j.Result, j.Reason = f.Result, ""
		}
	}

	return j
}

// need notes what it means for the cause if readings are missing, and reports whether all are
// there.
func (d *inquiry) need(fields ...cluster.Field) bool {
	for _, f := range fields {
		if text := d.unread(f); text != "" {
			d.doubt(string(f) + ": " + text)
			return false
		}

		if text := d.Absent[f]; text != "" {
			d.skip(text)
			return false
		}
	}

	return true
}

// doubt notes why the cause cannot be ruled out.
func (d *inquiry) doubt(reason string) {
	d.judged.Result, d.judged.Reason = finding.Unknown, reason
}

// skip notes why the cause cannot exist here.
func (d *inquiry) skip(reason string) {
	d.judged.Result, d.judged.Reason = finding.NotApplicable, reason
}
