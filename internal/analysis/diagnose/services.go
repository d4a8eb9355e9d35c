package diagnose

import (
	"slices"

	"ebb/internal/analysis/machine"
)

// checkServices reports the services without which queries fail. Without TiFlash compute nodes, TiKV still
// serves all data, so that is a warning.
func checkServices(a *analyzer) {
	for _, o := range a.findOutages(machine.TSO, machine.TiDB, machine.TiFlashCompute) {
		result := problem
		if o.Role == machine.TiFlashCompute {
			result = warning
		}

		a.report(result, "%s", o.Summary).withOutage(o)
	}
}

// checkSchedulingServers reports that neither a scheduling server nor PD schedules.
func checkSchedulingServers(a *analyzer) {
	for _, o := range a.findOutages(machine.Scheduling) {
		a.reportStopped(o.Summary, "").withOutage(o).
			withAdvicef("let PD schedule: %v", a.pdctl("config set enable-scheduling-fallback true"))
	}
}

// findOutages returns the outages of the roles. It skips the cause if there are none, and no role was seen to work.
func (a *analyzer) findOutages(roles ...machine.Role) (found []machine.Outage) {
	if a.Components != nil {
		found = slices.DeleteFunc(a.Components.Outages(), func(o machine.Outage) bool { return !slices.Contains(roles, o.Role) })
	}

	if len(found) == 0 && (a.Components == nil || !slices.ContainsFunc(roles, a.Components.IsProvided)) {
		a.skip("the cluster needs no such server, or its state is unknown")
	}

	return found
}

func (f *findingBuilder) withOutage(o machine.Outage) *findingBuilder {
	f.Evidence = append(f.Evidence, o.Evidence...)
	return f.withVariant(string(o.Role)).withAdvice(o.Next)
}
