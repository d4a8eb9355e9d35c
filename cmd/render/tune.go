package render

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/cli/ui"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/tune"
	"ebb/internal/plan/change"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// StoreLimits prints the limits that are in force, and the wishes that can change them. speed may be nil.
func StoreLimits(o *ui.Output, stores []limits.StoreLimits, speed *limits.Speed, now time.Time) {
	idsOf := func(stores []limits.StoreLimits) []cluster.StoreID {
		return slices.Sorted(slices.Values(lists.Map(stores, func(s limits.StoreLimits) cluster.StoreID { return s.ID })))
	}

	switch changed := lists.Where(stores, func(s limits.StoreLimits) bool { return describeOrigin(s) != "" }); {
	case len(stores) == 0:
		o.Line(ui.Bold, "No store limit applies: PD has none for Tombstone stores, or with store-limit-version v2.")
		return
	case len(changed) == 0:
		o.Line(ui.Bold, "The configured store limits are in force.")
	default:
		o.Line(ui.Bold, "The limits of "+cluster.StoresText(idsOf(changed))+" differ from the configured ones.")
	}

	if speed != nil {
		printFact(o, "Speed", fmt.Sprintf("%s, controlled by %s since %s", tune.DescribeSpeed(speed.Speed), speed.Actor, limits.FormatTime(speed.Since, now)))
	}

	paused := lists.Where(stores, func(s limits.StoreLimits) bool { return s.Pause != nil })
	for _, group := range lists.Groups(paused, func(s limits.StoreLimits) string { return s.Pause.Describe(now) }) {
		printFact(o, "Pause", cluster.StoresText(idsOf(group))+": "+group[0].Pause.Describe(now))
	}

	groups := lists.Groups(stores, func(s limits.StoreLimits) string { return fmt.Sprint(s.AddPeer, s.RemovePeer) })

	o.Blank()
	o.Table(lists.Map(groups, func(group []limits.StoreLimits) []ui.Cell {
		return []ui.Cell{
			ui.Text("Stores", 0, cluster.IDList(idsOf(group))).WithMinWidth(18),
			ui.Text("Add peer/min", 0, formatLimit(group[0].AddPeer)),
			ui.Text("Remove peer/min", 0, formatLimit(group[0].RemovePeer)),
			ui.Text("Changed by", 0, describeOrigin(group[0])).Optional().WithMinWidth(18),
		}
	}))
}

// describeOrigin returns who has changed the limits of a store and why, or "" if it has the configured ones.
func describeOrigin(s limits.StoreLimits) string {
	var origins []string

	for _, l := range []limits.EffectiveLimit{s.AddPeer, s.RemovePeer} {
		if l.Cause != "" {
			origins = lists.AppendNew(origins, fmt.Sprintf("%s (%s)", cmp.Or(l.Actor, "ebb"), l.Cause))
		} else if l.Rate != l.Configured {
			origins = lists.AppendNew(origins, "another tool")
		}
	}

	return strings.Join(origins, ", ")
}

// formatLimit returns "15" for a configured limit, and "15 -> 60" for a changed one.
func formatLimit(l limits.EffectiveLimit) string {
	format := func(rate float64) string {
		if rate >= cluster.LimitUnlimited {
			return "unlimited"
		}

		return strconv.FormatFloat(math.Round(rate*1000)/1000, 'f', -1, 64)
	}

	if l.Rate == l.Configured {
		return format(l.Rate)
	}

	return format(l.Configured) + " -> " + format(l.Rate)
}

// printSpeedUp prints the plan for the speed of a scale-in that is already running.
func printSpeedUp(o *ui.Output, plan *change.Plan) {
	printFact(o, "Speed", plan.View.Speed)

	if plan.Forecast != nil {
		printFact(o, "Duration", describeDuration(plan.Forecast, &plan.View)...)
	}

	printFact(o, "Undo", "press Ctrl-C to stop raising the speed; the scale-in continues")
	o.Blank()
	o.Hang("", plan.View.FollowUp)
}
