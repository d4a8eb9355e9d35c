package render

import (
	"fmt"

	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/ui"
)

// Causes are the likeliest of a report, for a place that has no room for all.
type Causes struct {
	Result   finding.Result    `json:"result"`
	Headline string            `json:"headline"`
	Causes   []finding.Finding `json:"causes"`
}

// Likeliest takes the first n causes that hold Regions.
func Likeliest(r *diagnose.Report, n int) *Causes {
	causes := &Causes{r.Result, r.Headline, []finding.Finding{}}
	for i := range r.Causes {
		if len(causes.Causes) < n && diagnose.Holds(&r.Causes[i]) {
			causes.Causes = append(causes.Causes, r.Causes[i])
		}
	}

	return causes
}

// Lines are the causes for a person, each with the next command.
func (c *Causes) Lines() []string {
	if len(c.Causes) == 0 {
		return []string{"  no cause found: " + ui.Clean(c.Headline)}
	}

	var lines []string
	for i := range c.Causes {
		cause := &c.Causes[i]
		lines = append(lines, fmt.Sprintf("  %d. %s %s: %s", i+1, cause.ID, cause.Name, ui.Clean(cause.Summary)))
		if cause.Next != "" {
			lines = append(lines, "     next: "+ui.Clean(cause.Hint()))
		}
	}

	return lines
}
