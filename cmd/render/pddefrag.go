package render

import (
	"ebb/internal/cli/ui"
	"ebb/internal/pd/defrag"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
)

// DefragPlan prints the result of the preflight checks. If they allow the plan, it also prints the sizes of
// the databases, and all steps in their order.
func DefragPlan(o *ui.Output, plan defrag.Plan) {
	if !printVerdict(o, capitalize(plan.View.Title), plan.View.Title, nil, plan.Findings, plan.View) {
		o.Printf("\nNothing was changed.\n")
		return
	}

	o.Table(lists.Map(plan.Members, func(m defrag.Member) []ui.Cell {
		role := "follower"
		if m.Error != "" {
			role = "unhealthy"
		} else if m.Leader {
			role = "leader"
		}

		return []ui.Cell{
			ui.Text("Member", 0, m.Name),
			ui.Text("Role", 2, role),
			ui.Number("Database", 0, formatKnownBytes(m.Size)),
			ui.Number("In use", 0, formatKnownBytes(m.InUse)),
			ui.Number("Quota", 1, formatKnownBytes(m.Quota)),
		}
	}))
	o.Blank()

	listSteps(o, plan.Steps, len(plan.Steps))
}

// DefragResult prints the size of each database before and after a defragmentation.
func DefragResult(o *ui.Output, result defrag.Result) {
	o.Blank()
	o.Table(lists.Map(result.Members, func(m defrag.SizeChange) []ui.Cell {
		return []ui.Cell{
			ui.Text("Member", 0, m.Name),
			ui.Number("Before", 0, formatKnownBytes(m.Before)),
			ui.Number("After", 0, formatKnownBytes(m.After)),
			ui.Number("Quota", 1, formatKnownBytes(m.Quota)),
		}
	}))
}

// formatKnownBytes returns "" for 0, which stands for a size that could not be read.
func formatKnownBytes(n int64) string {
	if n <= 0 {
		return ""
	}

	return humanize.FormatBytes(uint64(n))
}
