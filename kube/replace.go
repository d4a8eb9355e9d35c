package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/liveness"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
)

// This file has ebb kube run -- scale-in. It follows PingCAP's procedure "Recreate a TiKV Pod", with ebb's checks in place
// of pd-ctl store delete.

// unsupportedFlags are the flags of scale-in that need the hosts, or a process that ebb resume can replace. The forwarded
// port is not reopened after a failure.
var unsupportedFlags = []string{"--prune", "--to", "--one-by-one"}

// replace runs a scale-in that replaces the stores of pods. runEbb runs a command line of ebb.
func (k *kube) replace(v *view, words []string, runEbb func(...string) error) error {
	for _, flag := range unsupportedFlags {
		if hasFlag(words, flag) {
			return usage(advice.Text("remove "+flag+"; to wait until the store is Tombstone, use --wait"), "%s is not supported on Kubernetes", flag)
		}
	}

	selected, err := k.selectSlots(v, words)
	if err != nil {
		return err
	}

	for _, s := range lists.Where(selected, (*slot).hasStore) {
		if err := k.checkReplaceable(s, selected); err != nil {
			return err
		}
	}

	if instances := lists.Where(selected, func(s *slot) bool { return s.instance != nil && s.hasStore() }); len(instances) > 0 {
		return k.refuseForOperator2(instances, runEbb)
	}

	kept := lists.Where(selected, func(s *slot) bool { return s.intent == intentKeep && s.hasStore() })
	if len(kept) > 0 && !printsJSON(words) {
		k.Err.Hang("note: ", fmt.Sprintf("the spec keeps %s, so this replaces the store; to remove a store for good, reduce the replicas instead",
			humanize.JoinAnd(lists.Map(kept, (*slot).String))))
	}

	for _, s := range lists.Where(kept, func(s *slot) bool { return s.crash != nil && !printsJSON(words) }) {
		note := fmt.Sprintf("%s is in %s", s, s.crash)
		if s.crash.cause().Data == liveness.DataNotInvolved {
			note += "; its data is not the cause, so a new store can fail in the same way"
		}

		k.Err.Hang("note: ", note)
	}

	if err := runEbb(words...); err != nil || hasFlag(words, "--dry-run") {
		return err
	}

	k.hintAtStuck(words)

	return nil
}

func hasFlag(words []string, flag string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return word == flag || strings.HasPrefix(word, flag+"=") })
}

func printsJSON(words []string) bool {
	return hasFlag(words, "--jq") || slices.ContainsFunc(words, func(word string) bool {
		return word == "json" || word == "-ojson" || strings.HasSuffix(word, "=json")
	})
}

// checkReplaceable returns an error unless ebb may take the store of s offline, together with those of selected.
func (k *kube) checkReplaceable(s *slot, selected []*slot) error {
	seeStuck := advice.New("for the next step: %v", advice.Run(k.selfCommand("stuck")))
	_, status := s.view.cluster.component(s.component)

	switch {
	case s.intent == intentRemove && s.isManaged():
		return fail(exitRefused, seeStuck, "replace store %d: the spec removes %s, so TiDB Operator scales it in", s.pd.ID, s)

	case s.intent == intentReplace, s.isRecoveredByOperator(): // it would delete the claims without looking for peers
		return fail(exitRefused, seeStuck, "replace store %d: TiDB Operator is to replace the volumes of %s itself", s.pd.ID, s)

	case s.isLeaving(): // the command only continues

	case s.intent != intentKeep && s.alive:
		return fail(exitRefused, advice.Text("find its process, and stop it first"), "replace store %d: it is alive, but has no pod here", s.pd.ID)

	case status.Phase == upgradePhase && s.alive && len(s.heldClaims()) == 0:
		return fail(exitRefused, advice.Text("wait until the upgrade has finished"), "replace store %d: the upgrade of %s would stop at it", s.pd.ID, s.component)

	case s.countMissingTargets(selected...) > 0 && s.view.mayLackMajority():
		return fail(exitRefused, seeStuck, "replace store %d: %s", s.pd.ID, strings.Join(s.view.replicas.Describe(), "; "))

	case s.countMissingTargets(selected...) > 0:
		e := k.newExplainer(s)
		e.adviseTargets(selected...)

		return fail(exitRefused, advice.Text(strings.TrimSuffix("first "+e.Remediations[0].Text+": "+e.Remediations[0].Command, ": ")),
			"replace store %d: too few other stores are Up to take its Regions", s.pd.ID)
	}

	return nil
}

// refuseForOperator2 runs the checks of a scale-in. Only if they pass does it print how TiDB Operator 2 replaces the stores.
func (k *kube) refuseForOperator2(selected []*slot, runEbb func(...string) error) error {
	const refusal = "TiDB Operator 2 would set the store Up again, so ebb does not scale it in"

	ids := lists.Map(selected, func(s *slot) string { return s.pd.ID.String() })
	if err := runEbb(string(advice.Check), "-N", strings.Join(ids, ",")); err != nil {
		return fail(exitRefused, advice.Text("fix what the checks have reported, and run the command again"), "%s; the checks have not passed", refusal)
	}

	f := newFinding(selected[0]).conclude(no, "%s. The checks have passed.", refusal)
	for _, s := range selected {
		e := k.newExplainer(s)
		e.finding = f
		e.adviseDeletingInstance()
	}

	fmt.Fprintln(k.Out)

	return cmp.Or(f.show(k.Out), error(silentExit(exitRefused)))
}

// hintAtStuck ends a command that has waited for stores. That command prints no deletion, because its output can be read
// hours later, when a new store may use the same claim.
func (k *kube) hintAtStuck(words []string) {
	if !printsJSON(words) {
		k.Hint("once a store is Tombstone, for what its pod needs: %v", advice.Run(k.selfCommand("stuck")))
	}
}
