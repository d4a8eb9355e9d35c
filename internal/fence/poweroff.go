package fence

import (
	"context"
	"fmt"
	"slices"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/finding"
	"ebb/internal/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// previewHook says what is left to try for a store that cannot be stopped on its machine.
func (f *storeFence) previewHook(ctx context.Context, identity finding.Finding) {
	obstacle, next := f.hookObstacle(ctx)
	evidence := slices.Concat([]string{identity.Summary}, identity.Evidence, f.probeEvidence, f.occupants.Obstacles)
	replace := advice.New("PD can replace it: %v", f.Command(advice.ScaleIn))

	switch {
	case f.openPorts != nil: // no risk covers that
		f.AddFinding(finding.Problem, "fencing", f.String()+" may be running: something answers on its ports",
			advice.OneOf(
				advice.Text("if it is the store, repair its connection to PD"), advice.New("if it is something else, %v", replace)),
			evidence...)

		return

	case obstacle == "":
		for _, in := range f.occupants.Services {
			evidence = append(evidence, fmt.Sprintf("%s %s will be switched off, too", in.Role, in.ID))
		}

		f.needsHook = true
		f.AddWarning("fencing", "switch-off",
			f.Instance.ManageHost+" does not answer; "+f.fencer.Hook+" will switch it off", advice.Advice{}, evidence...)

		if !slices.Contains(f.Site.Request.Risks, RiskUnfenced) { // else it is taken, in case the hook fails
			return
		}

	case f.responds == cluster.Yes:
		f.AddFinding(finding.Problem, "fencing", obstacle,
			advice.OneOf(identity.Next, advice.New("if the store is gone from this machine, %v", replace)),
			evidence...)

	default:
		f.AddFinding(finding.Problem, "fencing",
			obstacle,
			advice.Text(next).Or(identity.Next),
			evidence...)
	}

	f.Findings[0].Risk = RiskUnfenced
	if obstacle != "" {
		f.Findings[0].Variant = "host-answers:" + f.responds.String()
	}
}

// hookObstacle says why no hook may switch the machine off, "" if it may. A machine that answers
// is not known to be the store's, or it can be asked to stop the store.
func (f *storeFence) hookObstacle(ctx context.Context) (obstacle, next string) {
	f.probeMachine(ctx)

	switch {
	case f.responds == cluster.Yes:
		obstacle = "%s answers, but ebb cannot stop %s there; it can still be running"

	case f.responds == cluster.CannotTell:
		obstacle = "cannot tell whether %s answers, so %s can still be running"
		next = "run the command on a machine that reaches the cluster without a jump host"

	case f.fencer.Hook == "":
		obstacle = "cannot reach %s to stop %s; it can still be running"
		next = "name a program that switches the host off (IPMI, cloud) with --fence-hook"

	case f.occupants.Obstacles != nil:
		obstacle = "cannot reach %s to stop %s, and the fence hook would switch off others there"

	case f.addressRival() != nil:
		obstacle = "cannot reach %s to stop %s, and PD has another store at its address"

	case !f.inTopology && f.stopsAlive:
		obstacle = "cannot reach %s to stop %s, and the topology does not confirm that this is its host"
		next = "switch the host of the store off by hand"

	case !f.inTopology && !f.isHostNamed():
		obstacle = "cannot reach %s to stop %s, and only PD says that this is its host"
		next = "if the fence hook may switch off " + f.Instance.ManageHost + ", name the store by its address: -N " + f.Instance.ID

	default:
		return "", ""
	}

	return fmt.Sprintf(obstacle, f.Instance.ManageHost, f), next
}

// isHostNamed reports whether the operator has named the store by its host or address, and not
// only by its ID.
func (f *storeFence) isHostNamed() bool {
	return slices.ContainsFunc(f.fencer.Named, func(name string) bool {
		return topology.SameAddress(name, f.Instance.ID) || topology.SameAddress(name, f.Instance.Host) ||
			topology.SameAddress(name, f.Instance.ManageHost)
	})
}

// switchOffHosts calls the hook for those of the stores that could not be stopped on their hosts. The
// plan need not have expected that, so all checks run again.
func (f *Fencer) switchOffHosts(ctx context.Context, fences []*storeFence) {
	for _, one := range fences {
		one.needsHook = f.Hook != "" && finding.Verdict(one.Findings) != finding.OK
	}

	hooked := lists.Where(fences, func(one *storeFence) bool { return one.needsHook })
	if len(hooked) == 0 {
		return
	}

	refusals := f.recheckMajority(ctx, fences, hooked)

	for _, one := range hooked {
		for _, found := range refusals { // inconclusive: it is still unknown whether the store runs
			one.AddFinding(finding.Unknown, found.Name, f.Hook+" was not called: "+found.Summary,
				found.Next, found.Evidence...)
		}

		if refusals == nil && ctx.Err() == nil && one.checkSilent(f.Site.ReadStores(ctx)) {
			one.switchOff(ctx)
		}
	}
}

// switchOff calls the hook for a store that could not be stopped on its machine.
func (f *storeFence) switchOff(ctx context.Context) {
	next := advice.New("switch the machine off by hand, then: %v",
		f.Command(advice.ForceRemove).With(advice.AcceptRisk(RiskUnfenced)))

	hook := f.fencer.Hook

	if obstacle, _ := f.hookObstacle(ctx); obstacle != "" {
		f.AddFinding(finding.Unknown, "hook",
			hook+" was not called: "+obstacle,
			next,
			append(f.probeEvidence, f.occupants.Obstacles...)...)

		return
	}

	ctx, end := change.SeeThrough(ctx)
	defer end()

	f.progress = "the fence hook was called: the machine can be off"

	if err := f.fencer.SwitchOff(ctx, f.Instance.ManageHost, f.store); err != nil {
		f.AddFinding(finding.Unknown, "hook",
			hook+" did not switch "+f.Instance.ManageHost+" off",
			next,
			err.Error())

		return
	}

	// What could not be asked on the machine does not matter any more.
	f.poweredOff, f.runner, f.Findings = true, nil, nil
	f.AddFinding(finding.OK, "hook", hook+" says that "+f.Instance.ManageHost+" is off", advice.Advice{})
}
