package simulation

import (
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"ebb/internal/testing/advicetest"
	"ebb/pdclient/cluster"
)

const (
	// A command that ebb recommends without a condition passes its dry run in the state in which it was printed.
	invariantAdvice = "advice"
	// What display, diagnose and watch say about leaving stores, and what the last lines of a command say about files and
	// Regions, is true.
	invariantStatements = "statements"
)

// variablePattern matches the words in which similar advice differs.
var variablePattern = regexp.MustCompile(`\S*[\d%@]\S*`)

// checkAdvice is called with the outcome of each recommendation. The simulation has all hosts, so a command can have an
// unknown outcome only while PD is lost.
func (o *oracle) checkAdvice(p *process, result advicetest.Result) {
	if result.Outcome == advicetest.Wrong || result.Outcome == advicetest.Unknown && !o.world.isPDLost() {
		line := variablePattern.ReplaceAllString(result.Line, "N")
		o.report(p, invariantAdvice, "its advice fails: "+line[max(0, len(line)-70):]+"\n\t\t%s",
			strings.ReplaceAll(result.Detail, `\n`, "\n\t\t"))
	}
}

// A document has the statements in the JSON of display and diagnose, in an event, or in a summary.
type document struct {
	Type  string
	Nodes []struct{ Store *shownStore }
	// Stores is the list of a diagnosis, or of a summary. Store is the subject of an event.
	Stores   []shownStore
	Store    *shownStore
	Replicas *shownReplicas
	Rebuilds []shownRebuild
	Jobs     []struct {
		Stores []struct {
			ID    storeID `json:"store_id"`
			Phase string
		}
	}

	Summary  *document
	Changed  bool
	Outcomes []struct {
		ID      storeID `json:"store_id"`
		Result  string
		Rebuild *struct {
			NewStore storeID  `json:"new_store_id"`
			OldCopy  []string `json:"old_copy"`
		}
	}
	Conclusion struct{ Renamed []struct{ Paths []string } }
}

type shownStore struct {
	ID      storeID `json:"store_id"`
	State   string
	Regions int
}

type shownReplicas struct {
	Regions, Lacking int
	NoMajority       *int `json:"no_majority"`
	Estimated        bool
}

type shownRebuild struct {
	ID       storeID `json:"store_id"`
	NewStore storeID `json:"new_store_id"`
	RunBy    string  `json:"run_by"`
}

// parseDocuments returns the JSON documents in the output of a command; none for text.
func parseDocuments(stdout string) (documents []document) {
	for decoder := json.NewDecoder(strings.NewReader(stdout)); ; {
		var d document
		if decoder.Decode(&d) != nil {
			return documents
		}

		documents = append(documents, d)
	}
}

// isExempt returns applies, and counts the exemption if it is true.
func (w *world) isExempt(applies bool, reason string) bool {
	if applies {
		addCount(&w.tally.claims, "are exempt: "+reason, 1)
	}

	return applies
}

// reportUntruth reports a false statement. rule completes "ebb COMMAND ...".
func (o *oracle) reportUntruth(p *process, rule string, args ...any) {
	o.report(p, invariantStatements, "ebb "+p.line.command()+" "+rule, args...)
}

// checkStatus compares the JSON of display, diagnose or watch with the world.
func (o *oracle) checkStatus(p *process, stdout string) {
	if o.world.isPDLost() {
		return
	}

	isWaiting := p.line.command() == "watch" && p.exitCode != 0 && o.world.isAwaitingPDResume()
	if o.world.isExempt(isWaiting, advicetest.AwaitsPDResume) {
		return
	}

	var all document // the statements of all documents

	for _, d := range parseDocuments(stdout) {
		if d.Summary != nil {
			d = *d.Summary
		}

		all.Stores = append(all.Stores, d.Stores...)
		all.Jobs = append(all.Jobs, d.Jobs...)
		all.Rebuilds = append(all.Rebuilds, d.Rebuilds...)

		for _, node := range d.Nodes {
			if node.Store != nil {
				all.Stores = append(all.Stores, *node.Store)
			}
		}

		if d.Store != nil {
			all.Stores = append(all.Stores, *d.Store)
		}

		if d.Replicas != nil {
			all.Replicas = d.Replicas
		}
	}

	if _, noMajority := o.world.snapshot().countLacking(); noMajority > 0 && p.line.command() == "watch" && p.exitCode == 0 {
		o.reportUntruth(p, "exits with 0 while a Region has no majority")
	}

	o.compareStores(p, all.Stores)
	o.compareReplicas(p, all.Replicas)
	o.compareRebuilds(p, all.Rebuilds)
	o.compareJobs(p, all)
}

// compareStores verifies that each leaving store is shown, and that each store is shown as it is.
func (o *oracle) compareStores(p *process, shown []shownStore) {
	now := o.world.snapshot()

	for _, id := range o.world.storeIDs {
		switch {
		case !now.isOffline(id):
		case !slices.ContainsFunc(shown, func(s shownStore) bool { return s.ID == id }):
			o.reportUntruth(p, "does not show store %d, which is Offline", id)
		case p.line.command() == "watch" && p.exitCode == 0:
			o.reportUntruth(p, "exits with 0 while store %d is Offline", id)
		}
	}

	for _, s := range shown {
		store, known := now.stores[s.ID]
		isShownUp := !slices.Contains([]string{"Offline", "Tombstone"}, s.State) // it can also be Disconnected or Down

		switch {
		case !known:
			o.reportUntruth(p, "shows store %d, which PD does not know", s.ID)
		case isShownUp != (store.state == cluster.Up) || !isShownUp && s.State != store.state.String():
			o.reportUntruth(p, "shows store %d as %s, but it is %s", s.ID, s.State, store.state)
		case s.Regions != store.peers:
			o.reportUntruth(p, "shows store %d with %d Regions, but it has %d", s.ID, s.Regions, store.peers)
		}
	}
}

// hasForgottenStore reports whether a restored PD lacks the record of a store with peers. That store can still vote.
func (s snapshot) hasForgottenStore() bool {
	return slices.ContainsFunc(slices.Concat(s.voters...), s.isRemoved)
}

// countLacking returns the number of Regions that have a voter without heartbeats, and of those without a majority.
func (s snapshot) countLacking() (lacking, noMajority int) {
	for _, voters := range s.voters {
		if slices.ContainsFunc(voters, func(id storeID) bool { return !s.isLive(id) }) {
			lacking++
		}

		if !s.hasMajority(voters, 0) {
			noMajority++
		}
	}

	return lacking, noMajority
}

// compareReplicas verifies the count of the missing replicas, which is nil if the command shows none.
func (o *oracle) compareReplicas(p *process, shown *shownReplicas) {
	now := o.world.snapshot()
	lacking, noMajority := now.countLacking()

	switch {
	case o.world.isExempt(now.hasForgottenStore(), advicetest.ForgottenStore):
	case shown == nil && lacking > 0:
		o.reportUntruth(p, "does not say that %d Regions lack a replica", lacking)
	case shown == nil, shown.Estimated:
	case shown.Lacking != lacking || shown.Regions != 0 && shown.Regions != len(now.voters):
		o.reportUntruth(p, "says that %d of %d Regions lack a replica, but %d do", shown.Lacking, shown.Regions, lacking)
	case shown.NoMajority != nil && *shown.NoMajority != noMajority:
		o.reportUntruth(p, "says that %d Regions have no majority, but %d have none", *shown.NoMajority, noMajority)
	}
}

// compareRebuilds verifies that each unfinished rebuild is shown, with its new store and its process.
func (o *oracle) compareRebuilds(p *process, shown []shownRebuild) {
	w, now := o.world, o.world.snapshot()

	for _, id := range w.storeIDs {
		isRebuilding := now.isOffline(id) && now.stores[id].forced && o.isOnlyRebuilt(id)
		isShown := slices.ContainsFunc(shown, func(r shownRebuild) bool { return r.ID == id })

		if isRebuilding && !isShown && !o.mayHaveLeftJob(id) {
			o.reportUntruth(p, "does not say that store %d is being rebuilt", id)
		}
	}

	for _, r := range shown {
		_, isSuccessorKnown := now.stores[r.ID+successorOffset]
		runsRebuild := func(other *process) bool {
			return other.isRunning() && other.audit.runningKey != "" && o.mayRebuild(other, r.ID) && other.line.has("--rebuild")
		}
		appearsToRun := func(other *process) bool {
			return w.pd.Value(other.audit.runningKey) != nil && o.mayRebuild(other, r.ID)
		}

		switch {
		case !slices.ContainsFunc(o.approvalsOf(r.ID), (*approval).rebuilds):
			o.reportUntruth(p, "says that store %d is being rebuilt, which nobody has approved", r.ID)
		case isSuccessorKnown != (r.NewStore != 0), r.NewStore != 0 && (r.NewStore-r.ID)%successorOffset != 0:
			o.reportUntruth(p, "says that the new store of store %d is %d", r.ID, r.NewStore)
		case r.RunBy != "" && !slices.ContainsFunc(w.processes, appearsToRun):
			o.reportUntruth(p, "says that %s runs the rebuild of store %d, but no process does", r.RunBy, r.ID)
		case r.RunBy == "" && !w.hasRun("pd restore") && slices.ContainsFunc(w.processes, runsRebuild):
			o.reportUntruth(p, "says that no process runs the rebuild of store %d", r.ID)
		}
	}
}

// compareJobs verifies the phases of the stores in jobs.
func (o *oracle) compareJobs(p *process, shown document) {
	now := o.world.snapshot()

	for _, j := range shown.Jobs {
		for _, s := range j.Stores {
			isTrue := map[string]bool{
				"Up": now.isUp(s.ID), "Offline": now.isOffline(s.ID), "Tombstone": now.isRemoved(s.ID), "Removed": now.isRemoved(s.ID),
				"Removed (not cleaned)": now.isRemoved(s.ID), "Removed (files left)": now.isRemoved(s.ID), "not in PD": now.isRemoved(s.ID),
			}

			if is, isChecked := isTrue[s.Phase]; isChecked && !is {
				o.reportUntruth(p, "shows store %d in the phase %s, which it is not in", s.ID, s.Phase)
			}
		}
	}
}

// checkSummary compares the summary of a process that has printed JSON with the world.
func (o *oracle) checkSummary(p *process) {
	w, documents := o.world, parseDocuments(p.streams.OutBuf.String())

	i := slices.IndexFunc(documents, func(d document) bool { return d.Summary != nil })
	if i < 0 || w.isPDLost() {
		return
	}

	summary := documents[i].Summary
	addCount(&w.tally.claims, "a JSON summary makes", 1)

	if !summary.Changed && p.audit.hasChanged {
		o.reportUntruth(p, "says that it has changed nothing")
	}

	if summary.Replicas != nil {
		o.compareReplicas(p, summary.Replicas)
	}

	for _, files := range summary.Conclusion.Renamed {
		for _, dir := range files.Paths {
			if !w.hasFiles(dir) {
				o.reportUntruth(p, "says that it has kept the files in %s, which does not exist", dir)
			}
		}
	}

	for _, outcome := range summary.Outcomes {
		id := outcome.ID

		if outcome.Result == "done" && slices.Contains(p.audit.targets, id) && !p.audit.reached[id] && p.line.command() != "resume" {
			o.reportUntruth(p, "says that store %d has reached its target", id)
		}

		if r := outcome.Rebuild; r != nil && (r.NewStore != 0 && !w.hasSuccessor(id) || strings.Join(r.OldCopy, ",") != w.findOldCopy(id)) {
			o.reportUntruth(p, "says that store %d has become store %d, with an old copy in %v", id, r.NewStore, r.OldCopy)
		}
	}
}

// hasFiles reports whether a directory has files on some host.
func (w *world) hasFiles(dir string) bool {
	for _, files := range w.disks {
		if files.Has(dir) {
			return true
		}
	}

	return false
}

// A claim is a kind of sentence in the last lines of a command. JSON has them as sentences, too.
type claim struct {
	// name completes "it says that ...".
	name string
	// pattern has a group for the stores, the directory or the numbers that the sentence names.
	pattern *regexp.Regexp
	holds   func(c claimContext, subject string) bool
}

// claimContext is the process that makes a claim, and the state in which it does.
type claimContext struct {
	*world
	process *process
	now     snapshot
}

// storesPattern matches one or several stores, each with an optional address.
const storesPattern = `[Ss]tores? ((?:\d+(?: \([\d.:]+\))?(?:, | and )?)+)`

// claims has the sentences about stores, files and Regions. TestSequences fails if ebb no longer prints one of them.
var claims = []claim{
	{"PD migrates the Regions of a store", regexp.MustCompile(storesPattern + ` (?:is|are) Offline, and PD is migrating`),
		forEachStore(func(c claimContext, id storeID) bool {
			return c.now.isOffline(id) && !c.isStopped(id) && c.pd.Config("schedule.halt-scheduling") != "true"
		})},
	{"a store is Tombstone", regexp.MustCompile(storesPattern + ` (?:is|are) Tombstone[."]`),
		forEachStore(func(c claimContext, id storeID) bool { return c.now.isRemoved(id) })},
	{"a store is Up again", regexp.MustCompile(storesPattern + ` (?:is|are) Up again`),
		forEachStore(func(c claimContext, id storeID) bool { return c.now.isUp(id) })},
	{"a store was removed", regexp.MustCompile(`[Rr]emoved ` + storesPattern + ` from the cluster`),
		forEachStore(func(c claimContext, id storeID) bool {
			return c.now.isRemoved(id) && (!c.isInTopology(id%successorOffset) || c.hasSuccessor(id))
		})},
	{"a store was rebuilt", regexp.MustCompile(`[Rr]ebuilt ` + storesPattern + ` as store`),
		forEachStore(func(c claimContext, id storeID) bool { return c.now.isRemoved(id) && c.hasSuccessor(id) })},
	{"the files of a store stay", regexp.MustCompile(`[Tt]he files of ` + storesPattern + ` stay`),
		forEachStore(func(c claimContext, id storeID) bool {
			deletesLater := func(a *approval) bool { return a.deletes() && a.by.audit.startedAt.After(c.process.audit.startedAt) }

			return c.disks[id].Has(dirOf(id%successorOffset, "deploy")) ||
				c.isExempt(slices.ContainsFunc(c.oracle.approvalsOf(id), deletesLater), advicetest.FilesDeleted)
		})},
	{"a directory has the old data", regexp.MustCompile(`(?:was moved to|rm -rf[^/\n]*|Kept on \S+\n +) ?(/srv/[\w/.-]*\d)`),
		func(c claimContext, dir string) bool {
			admitsLoss := strings.Contains(c.process.output(), "they may be incomplete")
			return c.hasFiles(dir) || c.isExempt(admitsLoss, advicetest.FilesIncomplete)
		}},
	{"no scale-in is running", regexp.MustCompile(`[Nn]o scale-in is running()[."]`),
		func(c claimContext, _ string) bool { return !slices.ContainsFunc(c.storeIDs, c.now.isOffline) }},
	{"nothing was changed", regexp.MustCompile(`[Nn]othing was changed()`),
		func(c claimContext, _ string) bool { return !c.process.audit.hasChanged }},
	{"no Region lacks a replica", regexp.MustCompile(`[Nn]o Region lacks a replica()`),
		func(c claimContext, _ string) bool { lacking, _ := c.now.countLacking(); return lacking == 0 }},
	{"Regions lack a replica", regexp.MustCompile(`(?m)(?:^|")(\d+) of \d+ Regions (?:ha(?:s|ve) \d of 3|lacks?) live replicas`),
		func(c claimContext, count string) bool {
			now, _ := c.now.countLacking()
			first, _ := c.process.audit.firstSnapshot.countLacking()
			isRefused := c.process.exitCode == 3 || c.process.exitCode == 5

			shown, _ := strconv.Atoi(count)

			return shown == now || c.isExempt(isRefused && now < shown && shown <= first, advicetest.CountOfPlan) ||
				c.isExempt(c.now.hasForgottenStore(), advicetest.ForgottenStore)
		}},
}

var addressPattern = regexp.MustCompile(`\(.*?\)`)

// forEachStore returns a test of a claim that must hold for each store that it names.
func forEachStore(holds func(claimContext, storeID) bool) func(claimContext, string) bool {
	return func(c claimContext, stores string) bool {
		return !slices.ContainsFunc(numberPattern.FindAllString(addressPattern.ReplaceAllString(stores, ""), -1), func(number string) bool {
			id, _ := strconv.Atoi(number)
			return !holds(c, storeID(id))
		})
	}
}

// checkClaims verifies the sentences in the last lines of a process.
func (o *oracle) checkClaims(p *process) {
	if o.world.isPDLost() {
		return
	}

	for _, c := range claims {
		for _, match := range c.pattern.FindAllStringSubmatch(p.lastLines, -1) {
			addCount(&o.world.tally.claims, c.name, 1)

			if !c.holds(claimContext{o.world, p, o.world.snapshot()}, match[1]) {
				o.reportUntruth(p, "says that "+c.name+", which is false: %q", match[0])
			}
		}
	}
}
