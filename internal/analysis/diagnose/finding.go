package diagnose

import (
	"cmp"
	"fmt"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/text/humanize"
	"ebb/internal/text/shellword"
	"ebb/pdclient/cluster"
)

// findingBuilder builds a finding through chained calls.
type findingBuilder struct {
	finding.Finding
	cause *CauseResult

	// alternatives are the remediations, of which the user must apply as many as needed specifies.
	alternatives []advice.Advice
	needed       int

	// awaited are the stores without which the Regions cannot move, if the wait can end without intervention.
	awaited storeList
}

// report adds a finding for the current cause.
func (a *analyzer) report(result finding.Result, format string, args ...any) *findingBuilder {
	f := &findingBuilder{cause: a.current}
	f.Name = a.current.Name
	f.Help = a.current.Help()
	f.Result = result
	f.Summary = fmt.Sprintf(format, args...)

	a.found = append(a.found, f)

	return f
}

// reportStores adds a finding about stores. The format is inflected for their number and receives the
// stores as its first argument. fact supplies a line of evidence per store. If stores is empty, nothing is
// added and the returned builder is a throwaway.
func (a *analyzer) reportStores(
	result finding.Result, stores storeList, fact func(*cluster.Store) string, format string, args ...any,
) *findingBuilder {
	if len(stores) == 0 {
		return new(findingBuilder)
	}

	f := a.report(result, humanize.Inflect(len(stores), format), append([]any{stores}, args...)...)

	return f.withStores(stores, fact)
}

// reportRegions is like reportStores, for Regions that the cause blocks.
func (a *analyzer) reportRegions(
	result finding.Result, some cluster.RegionCount, format string, args ...any,
) *findingBuilder {
	if some.Count == 0 {
		return new(findingBuilder)
	}

	f := a.report(result, humanize.Inflect(some.Count, format), append([]any{regions(some.Count)}, args...)...)
	f.Blocked, f.Regions = some.Count, some.Examples

	return f.withEvidence("Region %s", some)
}

// withStores sets the affected stores and adds a line of evidence for the first maxListed.
func (f *findingBuilder) withStores(stores storeList, fact func(*cluster.Store) string) *findingBuilder {
	f.Stores = stores.ids()

	for i, s := range stores {
		if i == maxListed {
			return f.withEvidence("%d more stores are affected", len(stores)-maxListed)
		}

		f.withEvidence("%s %s", s, fact(s))
	}

	return f
}

// maxListed is the number of stores or remediations that are listed individually.
const maxListed = 3

// withBlocked sets the number of Regions that the finding keeps on the stores.
func (f *findingBuilder) withBlocked(regions int) *findingBuilder {
	f.Blocked = regions
	return f
}

// withEvidence adds a line of evidence. Unless it describes a store or Region, it starts with its source.
func (f *findingBuilder) withEvidence(format string, args ...any) *findingBuilder {
	f.Evidence = append(f.Evidence, fmt.Sprintf(format, args...))
	return f
}

// withAdvice adds alternative remediations, fastest first. It skips zero values.
func (f *findingBuilder) withAdvice(ways ...advice.Advice) *findingBuilder {
	f.alternatives = append(f.alternatives, ways...)
	f.Remediation = advice.Choose(f.needed, f.alternatives...)

	return f
}

// withSufficientAdvice adds a remediation that is enough alone, even if several of the earlier ones are needed.
func (f *findingBuilder) withSufficientAdvice(way advice.Advice) *findingBuilder {
	if f.needed > 1 {
		f.alternatives, f.needed = []advice.Advice{f.Remediation.Inline()}, 1
	}

	return f.withAdvice(way)
}

// withAdvicef is withAdvice for one remediation, which is formatted as by [advice.New].
func (f *findingBuilder) withAdvicef(format string, args ...any) *findingBuilder {
	return f.withAdvice(advice.New(format, args...))
}

// withVariant identifies the danger, for a cause that can report several.
func (f *findingBuilder) withVariant(name string) *findingBuilder {
	f.Variant = name
	return f
}

// speedOnly marks a finding that affects only speed, not safety.
func (f *findingBuilder) speedOnly() *findingBuilder {
	f.SpeedOnly = true
	return f
}

// withDanger describes the side effects of the remediations.
func (f *findingBuilder) withDanger(danger string) *findingBuilder {
	f.Danger = advice.Text(danger)
	return f
}

// addDanger is like withDanger, but keeps an earlier description.
func (f *findingBuilder) addDanger(format string, args ...any) {
	f.Danger = advice.Join(advice.AppendNew(nil, f.Danger, advice.New(format, args...)), "; ")
}

// regions returns "1 Region" or "2 Regions".
func regions(n int) string {
	return humanize.Plural(n, "Region")
}

// recommend returns the advice to run a command on stores. All advice that stops or removes a store goes
// through recommend or, if ebb has no command for it, through recommendRestart.
//
// A diagnosis inspects too little to predict the preflight checks of such a command, so the advice begins
// with the read-only command that runs them. The exception is a scale-in of subject stores that are Offline,
// which ebb does not refuse, or dead, for which this diagnosis has the checks that can refuse.
func (a *analyzer) recommend(action advice.Action, stores storeList, options ...advice.Option) advice.Advice {
	return a.Works.Recommend(a.command(action, stores...).With(options...), func(c advice.Command) advice.Advice {
		return a.addPrerequisites(c, a.stores(c.Stores...))
	})
}

// addPrerequisites returns the advice to run a command on stores, after what has to precede it.
func (a *analyzer) addPrerequisites(command advice.Command, stores storeList) advice.Advice {
	isPredictable := stores.filter(isUp) == nil || a.AreDead(stores.ids())
	missing := a.replication.MaxReplicas - len(a.staying.withEngine(cluster.TiKV).without(stores))

	// PD refuses a scale-in that leaves fewer Up stores, dead ones included, than replicas
	// (ErrStoresNotEnough, 4.0 to master).
	needsStores := stores.withEngine(cluster.TiKV) != nil && missing > 0
	isRefused := needsStores && stores.filter(isUp) != nil

	switch {
	case command.Action != advice.ScaleIn:
	case stores.without(a.subjects) == nil && isPredictable && !isRefused && !command.Has(advice.ThenPrune):
		return command.Advice()
	case needsStores:
		return advice.New("%s, then: %v", addStoresAdvice(missing, cluster.TiKV), advice.CheckFirst(command))
	}

	return advice.CheckFirst(command)
}

// recommendRemoval returns the advice to scale in stores whose files ebb may be unable to delete. If the topology has
// their nodes, the same command removes them.
func (a *analyzer) recommendRemoval(stores storeList) advice.Advice {
	if a.Restored { // a scale-in waits for ebb pd resume, which waits for these stores
		return a.recommend(advice.ForceRemove, stores)
	}

	if stores.filter(func(s *cluster.Store) bool { return a.topologyNode(s) == nil }) != nil {
		return a.recommend(advice.ScaleIn, stores)
	}

	return a.recommend(advice.ScaleIn, stores, advice.ThenPrune, advice.CleanupNever)
}

// recommendRestart returns advice for a manual restart, preceded by the check that every Region keeps its
// majority meanwhile. store is nil if several stores are restarted in turn.
func (a *analyzer) recommendRestart(restart string, store storeList) advice.Advice {
	check := a.command(advice.Check, store...).With(advice.Lost)
	if store == nil {
		return advice.New("%s; restart a store only if this passes: %v", restart, check.WithNodes("STORE"))
	}

	return advice.New("if %v passes: %s", check, restart)
}

// command returns an ebb command for this cluster and the given stores. For a command that stops or
// removes them, use recommend.
func (a *analyzer) command(action advice.Action, stores ...*cluster.Store) advice.Command {
	return action.On(a.clusterArgs(), cluster.StoreIDs(stores)...)
}

// clusterArgs returns the arguments that select the cluster, or a placeholder.
func (a *analyzer) clusterArgs() advice.ClusterArgs { return cmp.Or(a.ClusterArgs, advice.AnyCluster) }

// pdctl returns a pd-ctl command line.
func (a *analyzer) pdctl(format string, args ...any) advice.Advice {
	return advice.Run(shellword.Join("pd-ctl", "-u", cmp.Or(a.LeaderURL(), "PD")) + a.Certificates + " " + fmt.Sprintf(format, args...))
}

// curl returns a curl command line for a PD API that pd-ctl does not cover.
func (a *analyzer) curl(method, path string) advice.Advice {
	return advice.Run("curl" + a.Certificates + " -X " + method + " " + shellword.Quote(cmp.Or(a.LeaderURL(), "PD")+"/pd/api/v1/"+path))
}
