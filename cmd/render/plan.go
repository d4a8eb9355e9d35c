package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/finding"
	"ebb/internal/ui"
)

// planWords say what a verb does to its stores.
var planWords = map[string]string{
	decommission.VerbScaleIn:       "scale in %s",
	decommission.VerbCancelOffline: "cancel the scale-in of %s",
	decommission.VerbPrune:         "prune %s",
	decommission.VerbFence:         "fence %s",
	decommission.VerbForceRemove:   "remove %s by force",
}

// Plan prints the answer first, then what a person decides by: what is changed, how long
// it takes and how it is undone.
func Plan(o *ui.Output, p *change.Plan) error {
	q := &printer{o: o, late: p.View.Late}
	what := fmt.Sprintf(planWords[p.Verb], planned(p.Stores))
	if len(p.Stores) == 0 {
		what = cmp.Or(p.View.Title, "clean up after stores that were removed")
	}

	switch finding.Verdict(p.Findings) {
	case finding.OK:
		switch {
		case p.Verb == decommission.VerbForceRemove: // --cluster-id asks for it
			what += fmt.Sprintf(" from cluster %d", p.ClusterID)
		case p.Topology != "":
			what += " of " + ui.Clean(cmp.Or(change.ClusterOf(p.Topology), p.Topology))
		}

		q.hang("", o.Paint(ui.Bold, capital(what)))
		q.verdict(p.Findings, p.View.Verbose)

		switch p.Verb {
		case decommission.VerbScaleIn:
			q.facts(p.Stores, p.Outlook, p.Estimate, p.View)
			q.undo(p.Stores, p.View.Cluster)
			q.zones(p.Stores, p.Outlook)
			q.printf("\n")
			q.hang("", whatChanges(p))
		case decommission.VerbPrune:
			q.deletions(p)
		default:
			q.steps(p)
		}
	case finding.Problem:
		q.refused("Cannot "+what, p.Stores, finding.Problem, p.Findings, p.View.Verbose)
	default:
		q.refused("Cannot tell whether to "+what, p.Stores, finding.Unknown, p.Findings, p.View.Verbose)
	}

	return q.err
}

// steps lists what will be done: the first steps of each kind, and the number of others.
func (p *printer) steps(plan *change.Plan) {
	const most = 2
	steps, undo := plan.Steps, ""
	for kind, n := change.Kind(""), 0; len(steps) > 0; steps = steps[1:] {
		s := &steps[0]
		if s.Kind != kind {
			kind, n = s.Kind, 0
		}

		if s.Done {
			continue
		}

		if n++; n <= most {
			p.hang("  - ", ui.Clean(s.Text))
		}

		if last := len(steps) == 1 || steps[1].Kind != kind; last && n > most {
			p.printf("    and %d more like it\n", n-most)
		}

		if s.Undo != "" && undo == "" || s.Undo == change.NoUndo {
			undo = s.Undo // a plan with a final step is final
		}
	}

	switch {
	case undo == "":
	case undo == change.NoUndo:
		p.hang("", "This cannot be undone.")
	case plan.Verb == decommission.VerbCancelOffline:
		p.hang("Undo: ", ui.Clean(fmt.Sprintf("%s %s -N %s", undo, plan.View.Cluster, idsOf(plan.Stores))))
	default:
		p.hang("Undo: ", ui.Clean(undo))
	}
}

// dir is a directory to delete, with the hosts that have it.
type dir struct {
	path  string
	bytes uint64
	hosts []string
}

// where names the only one of several hosts, or counts them.
func (d *dir) where(all int) string {
	switch {
	case all == 1:
		return ""
	case len(d.hosts) == 1:
		return "on " + d.hosts[0]
	}

	return "on " + ui.Counted(len(d.hosts), "host")
}

// deletions says what a prune removes.
func (p *printer) deletions(plan *change.Plan) {
	var dirs []*change.Step
	var units, records []string
	for i := range plan.Steps {
		switch s := &plan.Steps[i]; {
		case s.Done:
		case s.Kind == decommission.StepDelete, s.Kind == decommission.StepEmpty, s.Kind == decommission.StepRename:
			dirs = append(dirs, s)
		case s.Unit != "" && !slices.Contains(units, s.Unit):
			units = append(units, s.Unit)
		case s.Kind == decommission.StepRemoveFromTopology:
			records = append(records,
				fmt.Sprintf("%s from %s (a backup is kept)", ui.Counted(len(s.Nodes), "node"),
					change.TopologyName(plan.Topology)))
		case s.Kind == decommission.StepRemoveTombstone, s.Kind == decommission.StepStopEviction:
			records = append(records, strings.TrimPrefix(s.Text, "remove "))
		}
	}

	label := "Will be removed: "
	if len(dirs) > 0 {
		p.directories(dirs)
		label = "Will also be removed: "
	}

	if len(units) > 0 {
		p.hang("Will be stopped and removed: ", ui.Clean(SomeOf(units)))
		label = "Will also be removed: "
	}

	if len(records) > 0 {
		p.hang(label, ui.Clean(strings.Join(records, ", ")))
	}

	if plan.View.Then != "" {
		p.hang("", ui.Clean(plan.View.Then))
	}
}

// directories lists every directory once, however many hosts have it, the largest first.
func (p *printer) directories(steps []*change.Step) {
	var dirs []*dir
	var hosts []string

	renames := false
	for _, s := range steps {
		path := s.Path
		if s.Kind == decommission.StepRename {
			path, renames = s.Path+" to "+s.To, true
		}

		at := slices.IndexFunc(dirs, func(d *dir) bool { return d.path == path })
		if at < 0 {
			at, dirs = len(dirs), append(dirs, &dir{path: path})
		}

		host, _ := splitAddress(s.Host)
		dirs[at].bytes += s.Bytes
		dirs[at].hosts = append(dirs[at].hosts, host)
		if !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}

	slices.SortStableFunc(dirs, func(a, b *dir) int { return cmp.Compare(b.bytes, a.bytes) })

	t := ui.NewTable(ui.Column{Name: "path"}, ui.Column{Name: "size", Align: ui.Right},
		ui.Column{Name: "hosts", Optional: true})

	t.NoHeader = true
	for _, d := range dirs {
		t.Row(ui.Text("  "+d.path), ui.Text(cluster.FormatBytes(d.bytes)), ui.Text(d.where(len(hosts))))
	}

	if renames {
		p.hang("", ui.Clean("Will be renamed on "+SomeOf(hosts)+":"))
		p.table(t)
		return
	}

	p.hang("", ui.Clean("Will be deleted for good on "+SomeOf(hosts)+":"))
	p.table(t)
	p.hang("  ", "--keep-data renames the directories instead.")
}

func orDash(s string) string {
	if s == "" {
		return "-"
	}

	return ui.Clean(s)
}

// Cleaned prints in one line what came of the steps on the host of a store.
func Cleaned(o *ui.Output, outcomes []change.Outcome) error {
	var units []string
	deleted, renamed, left, bytes := 0, 0, 0, uint64(0)
	for i := range outcomes {
		s := &outcomes[i].Step
		switch {
		case outcomes[i].Result == change.Already:
		case outcomes[i].Result != change.Done:
			left++
		case s.Kind == decommission.StepRename:
			renamed++
		case s.Kind == decommission.StepDelete, s.Kind == decommission.StepEmpty:
			deleted, bytes = deleted+1, bytes+s.Bytes
		case s.Kind != decommission.StepVerifyStopped && !slices.Contains(units, s.Unit):
			units = append(units, s.Unit)
		}
	}

	var parts []string
	if len(units) > 0 {
		parts = append(parts, ui.Counted(len(units), "service")+" removed")
	}

	if deleted > 0 {
		parts = append(parts,
			fmt.Sprintf("%s deleted (%s)", cluster.Plural(deleted, "directory"), cluster.FormatBytes(bytes)))
	}

	if renamed > 0 {
		parts = append(parts, cluster.Plural(renamed, "directory")+" renamed")
	}

	result := change.Done
	if left > 0 {
		result, parts = change.Left, append(parts,
			fmt.Sprintf("%d of %s left", left, ui.Counted(len(outcomes), "step")))
	}

	if len(parts) == 0 {
		parts = []string{"nothing was left to clean"}
	}

	host, _ := splitAddress(outcomes[0].Step.Host)

	return o.Hang(fmt.Sprintf("%-8s ", result),
		ui.Clean(fmt.Sprintf("store %d on %s: %s", outcomes[0].Step.StoreID, host, strings.Join(parts, ", "))))
}

// Outcome prints what came of one step.
func Outcome(o *ui.Output, outcome change.Outcome) error {
	text := ui.Clean(outcome.Step.Text)

	if outcome.Result == change.Skipped {
		text = ui.Clean(outcome.Note) // the text would say what did not happen
	} else if outcome.Note != "" {
		text += " (" + ui.Clean(outcome.Note) + ")"
	}

	return o.Hang(fmt.Sprintf("%-8s ", outcome.Result), text)
}
