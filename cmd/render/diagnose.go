package render

import (
	"cmp"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/lists"
	"ebb/internal/ui"
)

// headlineStyles colour the answer, and causeStyles the name of a finding.
var (
	headlineStyles = map[finding.Result]ui.Style{
		finding.OK:      ui.Green,
		finding.Problem: ui.Red,
		finding.Unknown: ui.Yellow,
	}

	causeStyles = map[finding.Result]ui.Style{finding.Problem: ui.Red, finding.Warning: ui.Yellow}
)

// mostListed is how many facts of a cause, or stores, a screen has room for.
const mostListed = 4

// Diagnose prints the answer first, then what to do, for one screen. With all it also lists the
// notes, and what every check said.
func Diagnose(o *ui.Output, r *diagnose.Report, all bool) error {
	p := &printer{o: o}
	p.hang("", o.Paint(headlineStyles[r.Result], ui.Clean(capital(r.Headline))))

	notes := 0

	for i, c := range r.Causes {
		if c.Result == finding.Note {
			notes++
		}

		if c.Result != finding.Note || all || i == 0 && r.Result != finding.Problem {
			p.cause(&c, i == 0 && strings.Contains(r.Headline, c.Summary))
		}
	}

	if len(r.Stores) > 0 {
		p.remaining(r)
	}

	p.checks(r.Rules, all)

	footer := fmt.Sprintf("PD %s, %s. %s, %s", cmp.Or(r.PDVersion, "-"),
		r.ReadAt.UTC().Format("15:04:05 UTC"),
		cluster.Plural(len(r.Causes)-notes, "cause"), cluster.Plural(notes, "note"))
	if !all {
		footer += " (all: --rules)"
	}

	p.printf("\n")
	p.hang("", o.Paint(ui.Faint, ui.Clean(footer)))

	return p.err
}

// remaining says what is still on the stores: one line, or one for each of a few stores.
func (p *printer) remaining(r *diagnose.Report) {
	p.printf("\n")

	regions, mib := 0, int64(0)

	for _, s := range r.Stores {
		regions, mib = regions+s.Regions, mib+s.SizeMiB

		if s.Silent > 0 {
			s.State += fmt.Sprintf(" (no heartbeat for %s)", s.Silent.Round(time.Second))
		}

		if len(r.Stores) <= mostListed {
			text := fmt.Sprintf("%s, %s: %s, %s, %s left",
				s.Address,
				s.State,
				cluster.Plural(s.Regions, "Region"),
				cluster.Plural(s.Leaders, "leader"),
				cluster.FormatMiB(s.SizeMiB))

			p.hang(fmt.Sprintf("Store %d   ", s.ID), ui.Clean(text))
		}
	}

	if len(r.Stores) > mostListed {
		p.hang("Left      ", fmt.Sprintf("%d Regions, %s on %d stores",
			regions, cluster.FormatMiB(mib), len(r.Stores)))
	}
}

// checks says each reason once for which checks could not run. With all it lists what each one said.
func (p *printer) checks(rules []diagnose.Judged, all bool) {
	said := map[string]bool{"": true} // without a reason, a cause says what is undecided

	for _, j := range rules {
		if j.Result != finding.Unknown || said[j.Reason] {
			continue
		}

		if said[j.Reason] = true; len(said) == 2 {
			p.title("Checks that could not run")
		}

		p.hang("  "+p.o.Paint(ui.Yellow, j.ID+" "+j.Name)+"  ", ui.Clean(j.Reason))
	}

	if all {
		p.title("Checks")

		for _, j := range rules {
			p.hang(fmt.Sprintf("  %-9s %s  ", j.Result, j.ID),
				ui.Clean(strings.TrimSuffix(j.Title+": "+j.Reason, ": ")))
		}
	}
}

// Catalog lists the causes that are known.
func Catalog(o *ui.Output, causes []diagnose.Cause) error {
	t := ui.NewTable(
		ui.Column{Name: "ID"},
		ui.Column{Name: "Name"},
		ui.Column{Name: "Title", Min: 30, Wrap: true},
	)

	for _, c := range causes {
		t.Row(ui.Text(c.ID), ui.Text(c.Name), ui.Text(c.Title))
	}

	return t.Write(o)
}

// Causes are the likeliest of a report, for a place that has no room for all.
type Causes struct {
	Result   finding.Result    `json:"result"`
	Headline string            `json:"headline"`
	Causes   []finding.Finding `json:"causes"`
}

// Likeliest takes the first n causes that hold Regions.
func Likeliest(r *diagnose.Report, n int) *Causes {
	holding := lists.Without(r.Causes, func(c finding.Finding) bool {
		return !diagnose.Holds(&c)
	})

	return &Causes{r.Result, r.Headline, holding[:min(len(holding), n)]}
}

// Lines are the causes for a person, each with the next command.
func (c *Causes) Lines() (lines []string) {
	if len(c.Causes) == 0 {
		return []string{"  no cause found: " + ui.Clean(c.Headline)}
	}

	for i, cause := range c.Causes {
		lines = append(lines, fmt.Sprintf("  %d. %s %s: %s",
			i+1, cause.ID, cause.Name, ui.Clean(cause.Summary)))

		if cause.Next != "" {
			lines = append(lines, "     next: "+ui.Clean(cause.Hint()))
		}
	}

	return lines
}

// capital begins a sentence.
func capital(text string) string {
	first, size := utf8.DecodeRuneInString(text)
	return string(unicode.ToUpper(first)) + text[size:]
}

// printer keeps the first error of writing until the end.
type printer struct {
	o   *ui.Output
	err error
}

func (p *printer) printf(format string, args ...any) {
	fmt.Fprintf(p.o, format, args...)
}

func (p *printer) hang(head, text string) {
	p.keep(p.o.Hang(head, text))
}

// paragraph prints lines below an empty one.
func (p *printer) paragraph(lines []string) {
	if len(lines) > 0 {
		p.printf("\n%s\n", strings.Join(lines, "\n"))
	}
}

func (p *printer) keep(err error) {
	p.err = cmp.Or(p.err, err)
}

func (p *printer) title(text string) {
	p.printf("\n%s\n", p.o.Paint(ui.Bold, text))
}

func (p *printer) table(t *ui.Table) {
	p.keep(t.Write(p.o))
}

// cause prints a finding. The summary of the one in the headline is not repeated.
func (p *printer) cause(c *finding.Finding, headline bool) {
	name := "  " + p.o.Paint(causeStyles[c.Result], strings.TrimSpace(c.ID+" "+c.Name))

	if p.printf("\n"); headline {
		p.printf("%s\n", name)
	} else {
		p.hang(name+"  ", ui.Clean(c.Summary))
	}

	if c.Result != finding.Note {
		p.evidence("    why   ", c.Evidence)
	}

	head := "    " + p.o.Paint(ui.Cyan, "do") + "    "

	for line := range strings.Lines(c.Next) {
		p.hang(head, ui.Clean(strings.TrimSuffix(line, "\n")))
		head = "          "
	}

	if c.Danger != "" && !strings.HasPrefix(c.Danger, "none") && c.Next != "" {
		p.hang("    "+p.o.Paint(ui.Cyan, "risk")+"  ", ui.Clean(c.Danger))
	}
}

// evidence prints its first lines; -o json has all, and the keys of Regions.
func (p *printer) evidence(head string, lines []string) {
	for _, line := range lines[:min(len(lines), mostListed)] {
		line, _, _ = strings.Cut(line, ", keys ")
		p.hang(head, ui.Clean(line))
	}
}
