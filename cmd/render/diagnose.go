package render

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/cli/ui"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// headlineStyles and causeStyles are the colors of the headline and of the name of a finding.
var (
	headlineStyles = map[finding.Result]ui.Style{
		finding.OK:           ui.Green,
		finding.Warning:      ui.Yellow,
		finding.Problem:      ui.Red,
		finding.Inconclusive: ui.Yellow,
	}

	causeStyles = map[finding.Result]ui.Style{
		finding.Problem: ui.Red,
		finding.Warning: ui.Yellow,
	}
)

// maxListed limits the lines of evidence per cause, and the stores that are listed individually.
const maxListed = 4

// Diagnose prints the headline, then the causes with their advice. If all is set, it also prints the notes
// and the result of every check.
func Diagnose(o *ui.Output, r *diagnose.Report, all bool) {
	Replicas(o, r.Replicas)
	printRebuilds(o, r.Rebuilds)
	o.Line(headlineStyles[r.Result], capitalize(r.Headline))

	notes := 0
	printed := make(map[string]bool)

	for i, c := range r.Causes {
		if c.Result == finding.Note {
			notes++
		}

		if c.Result != finding.Note || all || i == 0 && r.Result != finding.Problem {
			dropRepeats(&c, printed)
			printCause(o, &c, i == 0 && r.TopInHeadline)
		}
	}

	if len(r.Stores) > 0 {
		printRemaining(o, r)
	}

	if r.Operators != nil {
		if len(r.Stores) == 0 {
			o.Blank()
		}

		o.Hang("Operators ", describeOperators(r.Operators))
	}

	printChecks(o, r.Checks, all)

	footer := fmt.Sprintf("PD %s, %s. %s, %s",
		cmp.Or(r.PDVersion, "-"),
		r.ReadAt.UTC().Format("15:04:05 UTC"),
		humanize.Plural(len(r.Causes)-notes, "cause"),
		humanize.Plural(notes, "note"))

	if !all {
		footer += " (use --rules to show all)"
	}

	o.Blank()
	o.Line(ui.Faint, footer)
}

// dropRepeats removes evidence and advice that are already in printed from c, and adds the rest to
// printed.
func dropRepeats(c *finding.Finding, printed map[string]bool) {
	c.Evidence = lists.Without(c.Evidence, func(fact string) bool { return printed[fact] })

	if printed[c.Remediation.String()] {
		c.Remediation = advice.Advice{}
	}

	for _, fact := range c.Evidence {
		printed[fact] = true
	}

	printed[c.Remediation.String()] = true
	for _, alternative := range c.Remediation.Alternatives() {
		printed[alternative.String()] = true
	}
}

// printRemaining prints the data left on each store, or a total if there are many stores.
func printRemaining(o *ui.Output, r *diagnose.Report) {
	o.Blank()

	var replicas int
	var mib int64

	for _, s := range r.Stores {
		replicas += s.Regions
		mib += s.RegionSizeMiB

		if s.HeartbeatAge > 0 {
			s.State += fmt.Sprintf(" (no heartbeat for %s)", s.HeartbeatAge.Round(time.Second))
		}

		if len(r.Stores) <= maxListed {
			text := fmt.Sprintf("%s, %s: %s, %s, %s remaining",
				s.Address,
				s.State,
				humanize.Plural(s.Regions, "Region"),
				humanize.Plural(s.Leaders, "leader"),
				humanize.FormatMiB(s.RegionSizeMiB))

			o.Hang(fmt.Sprintf("Store %d   ", s.ID), text)
		}
	}

	if len(r.Stores) > maxListed {
		o.Hang("Remaining ", fmt.Sprintf("%d replicas, %s on %d stores",
			replicas, humanize.FormatMiB(mib), len(r.Stores)))
	}
}

// describeOperators returns a phrase such as "15 running, the oldest for 2m10s (Region 7); target: store 4".
func describeOperators(s *diagnose.OperatorSummary) string {
	text := fmt.Sprintf("%d running, the oldest for %s (Region %d)", s.Count, humanize.FormatDuration(s.OldestAge), s.OldestRegion)
	if len(s.TargetStores) == 0 {
		return text
	}

	return text + humanize.Inflect(len(s.TargetStores), "; {target|targets}: ") + cluster.StoresText(s.TargetStores)
}

// printChecks prints each distinct reason why checks could not run. If all is set, it also lists every
// check with its result.
func printChecks(o *ui.Output, rules []diagnose.CauseResult, all bool) {
	seen := map[string]bool{"": true} // a check without a reason is already reported as a cause

	for _, j := range rules {
		if j.Result != finding.Inconclusive || seen[j.Reason] {
			continue
		}

		if len(seen) == 1 {
			o.Title("Checks that could not run")
		}

		seen[j.Reason] = true

		o.Hang("  "+o.Paint(ui.Yellow, j.Name)+"  ", j.Reason)
	}

	if all {
		o.Title("Checks")

		for _, j := range rules {
			text := j.Title
			if j.Reason != "" {
				text += ": " + j.Reason
			}

			o.Hang(fmt.Sprintf("  %-12s %-22s  ", j.Result, j.Name), text)
		}
	}
}

// Catalog prints a table of all known causes.
func Catalog(o *ui.Output, causes []diagnose.Cause) {
	o.Table(lists.Map(causes, func(c diagnose.Cause) []ui.Cell {
		return []ui.Cell{
			ui.Text("Name", 0, c.Name),
			ui.Text("Title", 0, c.Title).WithMinWidth(30),
		}
	}))
}

// Causes is a short form of a diagnosis, with only the most likely causes.
type Causes struct {
	Result   finding.Result    `json:"result"`
	Headline string            `json:"headline"`
	Causes   []finding.Finding `json:"causes"`
}

// NewCauses returns the causes to show when a store stalls.
func NewCauses(r *diagnose.Report) *Causes {
	return &Causes{r.Result, r.Headline, diagnose.TopBlockingCauses(r)}
}

// Write prints the causes, each with the next command.
func (c *Causes) Write(o *ui.Output) {
	if len(c.Causes) == 0 {
		o.Hang("  ", "no cause found: "+c.Headline)
	}

	for i, cause := range c.Causes {
		o.Hang(fmt.Sprintf("  %d. ", i+1), cause.Name+": "+cause.Summary)

		if !cause.Remediation.IsZero() {
			o.HangList("     "+o.Paint(ui.Cyan, "do")+"  ", cause.Hint())
		}
	}
}

// printCause prints a finding. If headline is set, it omits the summary, which the caller has already
// printed.
func printCause(o *ui.Output, c *finding.Finding, headline bool) {
	name := "  " + o.Paint(causeStyles[c.Result], c.Name)

	o.Blank()

	if !headline {
		o.Hang(name+"  ", c.Summary)
	} else if c.Help != "" { // a name without a help topic would be mistaken for a statement
		o.Printf("%s\n", name)
	}

	if c.Result != finding.Note {
		printEvidence(o, "    why   ", c.Evidence)
	}

	o.HangList("    "+o.Paint(ui.Cyan, "do")+"    ", c.Remediation)

	if !c.Danger.IsZero() && !c.Remediation.IsZero() {
		o.Hangf("    "+o.Paint(ui.Cyan, "risk")+"  ", "%v", c.Danger)
	}

	if c.Help != "" && c.Result != finding.Note {
		o.Hangf("    see   ", "%v", advice.Run(c.Help))
	}
}

// printEvidence prints the first maxListed lines without their Region keys. The JSON output has the full
// evidence.
func printEvidence(o *ui.Output, head string, lines []string) {
	for _, line := range lines[:min(len(lines), maxListed)] {
		line, _, _ = strings.Cut(line, ", keys ")
		o.Hang(head, line)
	}
}
