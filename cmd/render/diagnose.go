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
	"ebb/internal/ui"
)

// headlineStyles colour the answer.
var headlineStyles = map[finding.Result]ui.Style{
	finding.OK:      ui.Green,
	finding.Problem: ui.Red,
	finding.Unknown: ui.Yellow,
}

// Diagnose prints the answer first, then what to do, for one screen. With all it also
// lists what every rule said.
func Diagnose(o *ui.Output, r *diagnose.Report, all bool) error {
	p := &printer{o: o}
	p.hang("", o.Paint(headlineStyles[r.Result], ui.Clean(capital(r.Headline))))

	shown := 0
	for i := range r.Causes {
		c := &r.Causes[i]
		if c.Result == finding.Note && !all && (shown > 0 || r.Result == finding.Problem) {
			continue
		}

		p.cause(c, i == 0 && strings.Contains(r.Headline, c.Summary))
		shown++
	}

	p.left(r)
	p.blind(r)

	if all {
		p.rules(r)
	}

	p.footer(r, all)

	return p.err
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
	// late: something was changed before.
	late bool
	// lines counts what was printed.
	lines int
}

func (p *printer) printf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	p.lines += strings.Count(text, "\n")
	fmt.Fprint(p.o, text)
}

func (p *printer) hang(head, text string) {
	p.lines += len(ui.HangLines(head, text, p.o.Width()))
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

func (p *printer) title(text string) { p.printf("\n%s\n", p.o.Paint(ui.Bold, text)) }

// causeStyles colour the name of a finding.
var causeStyles = map[finding.Result]ui.Style{finding.Problem: ui.Red, finding.Warning: ui.Yellow}

// cause prints a finding. The summary of the one in the headline is not repeated.
func (p *printer) cause(c *finding.Finding, headline bool) {
	p.printf("\n")
	name := p.o.Paint(causeStyles[c.Result], strings.TrimSpace(c.ID+" "+c.Name))

	if headline {
		p.printf("  %s\n", name)
	} else {
		p.hang("  "+name+"  ", ui.Clean(c.Summary))
	}

	if c.Result != finding.Note {
		p.evidence("    why   ", c.Evidence)
	}

	for i, line := range strings.Split(c.Next, "\n") {
		head := "          "
		if i == 0 {
			head = "    " + p.o.Paint(ui.Cyan, "do") + "    "
		}

		if line != "" {
			p.hang(head, ui.Clean(line))
		}
	}

	if c.Danger != "" && !strings.HasPrefix(c.Danger, "none") && c.Next != "" {
		p.hang("    "+p.o.Paint(ui.Cyan, "risk")+"  ", ui.Clean(c.Danger))
	}
}

// evidence prints its first lines; -o json has all, and the keys of regions.
func (p *printer) evidence(head string, lines []string) {
	const most = 4
	for _, line := range lines[:min(len(lines), most)] {
		line, _, _ = strings.Cut(line, ", keys ")
		p.hang(head, ui.Clean(line))
	}
}

// left says what is still on the stores: one line, or one for each of a few stores.
func (p *printer) left(r *diagnose.Report) {
	const few = 4

	if len(r.Stores) == 0 {
		return
	}

	p.printf("\n")

	regions, mib := 0, int64(0)
	for i := range r.Stores {
		s := &r.Stores[i]
		regions, mib = regions+s.Regions, mib+s.SizeMiB

		state := s.State
		if s.Silent > 0 {
			state += fmt.Sprintf(" (no heartbeat for %s)", s.Silent.Round(time.Second))
		}

		if len(r.Stores) <= few {
			p.hang(fmt.Sprintf("Store %d   ", s.ID), ui.Clean(fmt.Sprintf("%s, %s: %s, %s, %s left", s.Address, state,
				ui.Counted(s.Regions, "Region"), ui.Counted(s.Leaders, "leader"), cluster.FormatMiB(s.SizeMiB))))
		}
	}

	if len(r.Stores) > few {
		p.hang("Left      ",
			fmt.Sprintf("%s, %s on %d stores", ui.Counted(regions, "Region"), cluster.FormatMiB(mib), len(r.Stores)))
	}

	if o := r.Outlook; o != nil && r.Movement != nil && r.Movement.State == diagnose.Standing &&
		o.AtLeast >= time.Second {
		p.hang("Then      ", cluster.FormatEstimate(o.AtLeast)+" at the current store limits")
	}
}

// blind names checks that could not run.
func (p *printer) blind(r *diagnose.Report) {
	const most = 4
	n := 0
	for i := range r.Rules {
		j := &r.Rules[i]
		if j.Result != finding.Unknown || j.Reason == "" { // a cause says what is undecided
			continue
		}

		if n++; n == 1 {
			p.title("Checks that could not run")
		}

		if n <= most {
			p.hang("  "+p.o.Paint(ui.Yellow, j.ID+" "+j.Name)+"  ", ui.Clean(j.Reason))
		}
	}

	if n > most {
		p.printf("  and %d more\n", n-most)
	}
}

func (p *printer) rules(r *diagnose.Report) {
	p.title("Checks")

	for i := range r.Rules {
		j := &r.Rules[i]
		text := j.Title
		if j.Reason != "" {
			text += ": " + j.Reason
		}

		p.hang(fmt.Sprintf("  %-9s %s  ", j.Result, j.ID), ui.Clean(text))
	}
}

// footer says how much was found, and when.
func (p *printer) footer(r *diagnose.Report, all bool) {
	notes := 0
	for i := range r.Causes {
		if r.Causes[i].Result == finding.Note {
			notes++
		}
	}

	text := fmt.Sprintf("PD %s, %s. %s, %s", orDash(r.PDVersion), r.ReadAt.UTC().Format("15:04:05 UTC"),
		ui.Counted(len(r.Causes)-notes, "cause"), ui.Counted(notes, "note"))

	if !all {
		text += " (all: --rules)"
	}

	p.printf("\n")
	p.hang("", p.o.Paint(ui.Faint, ui.Clean(text)))
}
