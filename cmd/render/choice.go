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

// Choice prints which stores are best to scale in, and a row for each store, the best first.
// size is the largest set that was asked for. Unless view is verbose, a terminal shows as many
// rows as it has room for, and sums up all stores by zone.
func Choice(o *ui.Output, c *decommission.Choice, size int, view change.View) error {
	p := &printer{o: o}
	also := p.choiceHeadline(c)
	p.picks(c.Best, size)

	shown := c.Stores
	fits := func(n int) bool { return p.lines+n+2*objections(shown[:n])+3*len(also)+choiceFrame <= o.Height() }
	if o.IsTerminal() && !view.Verbose && !fits(len(shown)) {
		p.paragraph(ZoneLines(c.Zones, false, o.Width()))

		for len(shown) > leastRows && !fits(len(shown)) {
			shown = shown[:len(shown)-1]
		}
	}

	p.printf("\n")
	p.table(tableOf(candidateColumns, shown))

	if rest := len(c.Stores) - len(shown); rest > 0 {
		p.printf("and %s (-v)\n", ui.Counted(rest, "more store"))
	}

	p.objections(shown)
	p.also(c, also, view.Cluster)

	if len(c.Best) > 0 {
		p.printf("\n")
		p.hang("", fmt.Sprintf("Next (asks first): ebb scale-in %s -N %s", view.Cluster, idsOf(c.Best[0].Stores)))
	}

	return p.err
}

const (
	// choiceFrame are the lines around the rows of stores: header, blank lines, the next command,
	// and the prompts of the shell.
	choiceFrame = 8
	leastRows   = 3
)

// choiceHeadline says how many stores can leave, or why none can. It returns the common findings
// that are still to be said.
func (p *printer) choiceHeadline(c *decommission.Choice) []finding.Finding {
	all := ui.Counted(len(c.Stores), "store")

	if len(c.Best) > 0 {
		can := slices.DeleteFunc(slices.Clone(c.Stores), func(s decommission.Candidate) bool {
			return s.Answer != cluster.Yes
		})

		p.hang("", p.o.Paint(ui.Bold, fmt.Sprintf("%d of %s can be scaled in, if only one leaves.", len(can), all)))

		return c.Common
	}

	head := fmt.Sprintf("None of the %s can be scaled in now", all)
	if c.Stores[0].Answer == cluster.CannotTell {
		head = "Cannot tell which store can be scaled in"
	}

	if len(c.Common) == 0 || c.Common[0].Result == finding.Warning {
		p.hang("", p.o.Paint(ui.Red, head+"."))
		return c.Common
	}

	p.hang("", p.o.Paint(ui.Red, ui.Clean(head+": "+c.Common[0].Summary)))
	p.cause(&c.Common[0], true)

	return c.Common[1:]
}

var numberWords = map[int]string{1: "one", 2: "two", 3: "three"}

// picks prints the best store, the best two, and so on.
func (p *printer) picks(best []decommission.Pick, size int) {
	label := func(n int) string { return "Best " + cmp.Or(numberWords[n], count(n)) }
	for i := range best {
		name := cluster.StoresInWords(change.IDsOf(best[i].Stores))
		if zones := zonesOf(best[i].Stores); zones != "" {
			name += " (" + zones + ")"
		}

		p.fact(label(i+1), name+": "+best[i].Reason)

		if f := best[i].Objection; f != nil && i > 0 {
			p.fact("", "but "+f.Summary)
		}
	}

	if n := len(best); n > 0 && n < size {
		p.fact(label(n+1), "none found that can leave together")
	}
}

// zonesOf lists the zones of stores of one engine, behind the engine unless it is TiKV.
func zonesOf(stores []change.Store) string {
	var zones []string
	if engine := stores[0].Engine; engine != cluster.TiKV {
		zones = append(zones, engine.Name())
	}

	for i := range stores {
		if zone := stores[i].Zone; zone != "" && !slices.Contains(zones, zone) {
			zones = append(zones, zone)
		}
	}

	return strings.Join(zones, ", ")
}

type candidate = decommission.Candidate

var candidateColumns = []column[candidate]{
	{ui.Column{Name: "ID", Drop: 1}, func(c *candidate) ui.Cell { return ui.Text(cmp.Or(c.Node, c.Address)) }},
	{ui.Column{Name: "Store", Align: ui.Right}, func(c *candidate) ui.Cell { return ui.Text(c.ID.String()) }},
	{ui.Column{Name: "Role", Detail: true}, func(c *candidate) ui.Cell { return ui.Text(string(c.Engine)) }},
	{ui.Column{Name: "Zone", Optional: true}, func(c *candidate) ui.Cell { return ui.Text(orDash(c.Zone)) }},
	{ui.Column{Name: "Regions", Align: ui.Right, Detail: true}, func(c *candidate) ui.Cell {
		return ui.Text(count(c.Regions))
	}},
	{ui.Column{Name: "Disk", Align: ui.Right}, func(c *candidate) ui.Cell { return ui.Text(percent(c.DiskUsed)) }},
	{ui.Column{Name: "Possible"}, possibleCell},
	{ui.Column{Name: "Time"}, timeCell},
	{ui.Column{Name: "Receivers afterwards", Optional: true}, receiversCell},
}

func possibleCell(c *candidate) ui.Cell {
	switch {
	case c.Answer == cluster.No:
		return ui.Styled("no", ui.Red)
	case c.Answer == cluster.CannotTell:
		return ui.Styled("cannot tell", ui.Yellow)
	case c.Objection != nil:
		return ui.Styled("yes, but", ui.Yellow)
	}

	return ui.Styled("yes", ui.Green)
}

func timeCell(c *candidate) ui.Cell {
	switch {
	case c.Answer == cluster.Yes && c.Regions == 0:
		return ui.Text("at once")
	case c.Answer == cluster.Yes && c.Estimate != nil:
		return ui.Text(estimate(c.Estimate.Left))
	}

	return ui.Text("-")
}

func receiversCell(c *candidate) ui.Cell {
	load := c.Receivers()
	if c.Answer != cluster.Yes || load.Stores == 0 {
		return ui.Text("-")
	}

	return ui.Text(percent(load.Disk) + ", " + ui.Counted(load.Regions, "Region"))
}

// objectors returns what speaks against the stores, each sentence once and with its stores.
func objectors(stores []candidate) (sentences []string, ids map[string][]cluster.StoreID) {
	ids = make(map[string][]cluster.StoreID)
	for i := range stores {
		c := &stores[i]
		if c.Objection == nil {
			continue
		}

		text := strings.Replace(c.Objection.Summary, c.Name()+" ", "the store ", 1)
		text = strings.TrimPrefix(text, c.Name()+": ")
		if ids[text] == nil {
			sentences = append(sentences, text)
		}

		ids[text] = append(ids[text], c.ID)
	}

	return sentences, ids
}

func objections(stores []candidate) int {
	sentences, _ := objectors(stores)
	return len(sentences)
}

func (p *printer) objections(stores []candidate) {
	sentences, ids := objectors(stores)
	if len(sentences) > 0 {
		p.printf("\n")
	}

	for _, text := range sentences {
		p.hang(capital(cluster.StoresInWords(ids[text]))+": ", ui.Clean(text))
	}
}

// also prints what was found about the cluster, with a store for which check shows more.
func (p *printer) also(c *decommission.Choice, findings []finding.Finding, flags string) {
	if len(findings) == 0 {
		return
	}

	p.printf("\n")

	for i := range findings {
		p.hang("Also  ", ui.Clean(findings[i].Summary))
	}

	example := slices.IndexFunc(c.Stores, func(s candidate) bool {
		return slices.ContainsFunc(s.Findings, func(f finding.Finding) bool { return f.Summary == findings[0].Summary })
	})

	p.hang("      ", fmt.Sprintf("Details: ebb check %s -N %d", flags, c.Stores[example].ID))
}
