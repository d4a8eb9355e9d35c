package fence

import (
	"context"
	"fmt"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/plan/change"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// previewHook reports the remaining options for a store that cannot be stopped over SSH. identity is the
// failed result of identify.
func (f *Store) previewHook(ctx context.Context, identity finding.Finding) {
	obstacle, next := f.hookObstacle(ctx)
	evidence := slices.Concat([]string{identity.Summary}, identity.Evidence, f.probeEvidence, f.occupants.Obstacles)
	replace := advice.New("let PD replace its peers: %v", f.CheckScaleIn())

	switch {
	case f.openPorts != nil: // --accept-risk cannot override this
		f.AddFinding(finding.Problem, "fencing", f.String()+" may be running: its ports accept connections",
			advice.OneOf(
				advice.Text("if the store is listening, repair its connection to PD"), advice.New("if another process is listening, %v", replace)),
			evidence...)

		return

	case obstacle == "":
		for _, in := range f.occupants.Services {
			evidence = append(evidence, fmt.Sprintf("%s %s will also be powered off", in.Role, in.ID))
		}

		f.needsHook = true
		f.AddWarning("fencing", "switch-off",
			f.Instance.ManageHost+" does not respond; "+f.fencer.Hook+" will power it off", advice.Advice{}, evidence...)

		if !slices.Contains(f.Cluster.Request.Risks, RiskUnfenced) { // an accepted risk applies if the hook fails
			return
		}

	case f.responds == cluster.Yes:
		f.AddFinding(finding.Problem, "fencing", obstacle,
			advice.OneOf(identity.Remediation, advice.New("if the store is no longer on that machine, %v", replace)),
			evidence...)

	default:
		f.AddFinding(finding.Problem, "fencing",
			obstacle,
			advice.Text(next).Or(identity.Remediation),
			evidence...)
	}

	f.Findings[0].Risk = RiskUnfenced
	if obstacle != "" {
		f.Findings[0].Variant = "host-answers:" + f.responds.String()
	}
}

// hookObstacle returns the reason why the hook must not power off the machine, or "" if it may. A machine
// that responds is never powered off: either it is not known to be the store's, or the store can be
// stopped over SSH.
func (f *Store) hookObstacle(ctx context.Context) (obstacle, next string) {
	f.probeMachine(ctx)

	switch {
	case f.responds == cluster.Yes:
		obstacle = "%s responds, but ebb cannot stop %s there; the store may still be running"

	case f.responds == cluster.Inconclusive:
		obstacle = "cannot determine whether %s responds, so %s may still be running"
		next = "run the command on a machine that reaches the cluster without a jump host"

	case f.fencer.Hook == "":
		obstacle = "cannot reach %s to stop %s; the store may still be running"
		next = "use --fence-hook to specify a program that powers off the host (IPMI, cloud)"

	case f.occupants.Obstacles != nil:
		obstacle = "cannot reach %s to stop %s, and the fence hook would also power off other instances there"

	case f.addressRival() != nil:
		obstacle = "cannot reach %s to stop %s, and PD has another store at its address"

	case !f.inTopology && f.stopsAlive:
		obstacle = "cannot reach %s to stop %s, and the topology does not confirm that this is its host"
		next = "power off the store's host manually"

	case !f.inTopology && !f.isHostNamed():
		obstacle = "cannot reach %s to stop %s, and only PD reports that this is its host"
		next = "to allow the fence hook to power off " + f.Instance.ManageHost + ", specify the store by its address: -N " + f.Instance.ID

	default:
		return "", ""
	}

	return fmt.Sprintf(obstacle, f.Instance.ManageHost, f), next
}

// isHostNamed reports whether the operator has named the store by its host or address, and not
// only by its ID.
func (f *Store) isHostNamed() bool {
	return slices.ContainsFunc(f.fencer.Named, func(name string) bool {
		return topology.SameAddress(name, f.Instance.ID) || topology.SameAddress(name, f.Instance.Host) ||
			topology.SameAddress(name, f.Instance.ManageHost)
	})
}

// switchOffHosts runs the hook for the stores that could not be stopped over SSH. The plan may not have
// foreseen that, so the checks are repeated.
func (f *Fencer) switchOffHosts(ctx context.Context, fences []*Store) {
	for _, one := range fences {
		one.needsHook = f.Hook != "" && finding.Verdict(one.Findings) != finding.OK
	}

	hooked := lists.Where(fences, func(one *Store) bool { return one.needsHook })
	if len(hooked) == 0 {
		return
	}

	refusals := f.recheckMajority(ctx, fences, hooked)

	for _, one := range hooked {
		for _, found := range refusals { // inconclusive: it is still unknown whether the store runs
			one.AddFinding(finding.Inconclusive, found.Name, f.Hook+" was not called: "+found.Summary,
				found.Remediation, found.Evidence...)
		}

		if refusals == nil && ctx.Err() == nil && one.checkSilent(f.Cluster.ReadStores(ctx)) {
			one.switchOff(ctx)
		}
	}
}

// switchOff runs the hook unless there is an obstacle.
func (f *Store) switchOff(ctx context.Context) {
	next := advice.New("power off the machine manually, then run: %v",
		f.Command(advice.ForceRemove).With(advice.AcceptRisk(RiskUnfenced)))

	hook := f.fencer.Hook

	if obstacle, _ := f.hookObstacle(ctx); obstacle != "" {
		f.AddFinding(finding.Inconclusive, "hook",
			hook+" was not called: "+obstacle,
			next,
			append(f.probeEvidence, f.occupants.Obstacles...)...)

		return
	}

	ctx, end := change.WithGracePeriod(ctx)
	defer end()

	f.progress = "the fence hook was called: the machine may be powered off"

	if err := f.fencer.SwitchOff(ctx, f.Instance.ManageHost, f.Record); err != nil {
		f.AddFinding(finding.Inconclusive, "hook",
			hook+" did not power off "+f.Instance.ManageHost,
			next,
			err.Error())

		return
	}

	// The earlier failures to inspect the machine no longer matter.
	f.poweredOff, f.runner, f.Findings = true, nil, nil
	f.AddFinding(finding.OK, "hook", hook+" reported that "+f.Instance.ManageHost+" is powered off", advice.Advice{})
}
