package prune

import (
	"path"
	"slices"

	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// A hostCommand is a step on a host, with its result in this run.
type hostCommand struct {
	step         change.Step
	hasSucceeded bool
}

// listItems returns what this run and earlier runs have deleted or left on the host, for ebb audit. The list is also
// stored before the first deletion, because a run that resumes the teardown cannot measure what is already gone.
func (td *teardown) listItems() []state.HostItem {
	items := slices.Clone(td.Cluster.Removed.Of(td.StoreID).Items)

	for _, c := range td.run.commands {
		item, ok := td.itemOf(&c.step)
		if !ok {
			continue
		}

		isPlanned := func(old state.HostItem) bool { return old.Name == item.Name && old.Action == item.Action }

		switch i := slices.IndexFunc(items, isPlanned); {
		case i >= 0 && c.step.Done: // only the earlier run has recorded where the files went
			item = items[i]
		case i >= 0:
			item.Bytes = max(item.Bytes, items[i].Bytes)
		case c.step.Done && item.Action != state.ItemDisabled: // it was gone before ebb started
			continue
		}

		item.Unconfirmed = !c.hasSucceeded && !c.step.Done
		items = append(lists.Without(items, func(old state.HostItem) bool { return isReplacedBy(old, item) }), item)
	}

	left := slices.Clone(td.Retained)
	for _, refusal := range td.deletionPlan.Refused {
		left = append(left, refusal.Directory.Path)
	}

	for _, name := range left {
		if !slices.ContainsFunc(items, func(item state.HostItem) bool { return item.Name == name }) {
			items = append(items, state.HostItem{Name: name, Action: state.ItemLeft})
		}
	}

	return items
}

// isReplacedBy reports whether next makes an earlier item obsolete. A deletion or a move stays listed after another
// action, because it can have affected some of the files.
func isReplacedBy(old, next state.HostItem) bool {
	return old.Name == next.Name && slices.Contains([]string{next.Action, state.ItemLeft, state.ItemDisabled}, old.Action)
}

// itemOf returns the item that a step changes, if any.
func (td *teardown) itemOf(s *change.Step) (item state.HostItem, ok bool) {
	item = state.HostItem{Name: s.Path, Bytes: s.Bytes, MovedTo: s.NewPath, Kept: humanize.AbbreviateList(s.Kept)}

	switch s.Kind {
	case change.StepDeleteDir:
		item.Action = state.ItemDeleted
	case change.StepRename:
		item.Action = state.ItemMoved
	case change.StepRemoveUnitFile:
		item.Name, item.Action = s.Unit, state.ItemDeleted
	case change.StepDisableUnit:
		item.Name, item.Action = td.Instance.Unit, state.ItemDisabled
	}

	return item, item.Action != ""
}

// listEarlierItems returns the directories that an earlier run has started to delete or to move, as action selects.
func (td *teardown) listEarlierItems(action string) []state.HostItem {
	return lists.Where(td.Cluster.Removed.Of(td.StoreID).Items, func(item state.HostItem) bool {
		return item.Action == action && path.IsAbs(item.Name)
	})
}

// hasHappened reports whether an earlier run has deleted or moved a directory as an item says. An interrupted run
// confirms nothing, so then the directory must be gone, and no later run may have planned something else for it.
func (td *teardown) hasHappened(item state.HostItem) bool {
	items := td.Cluster.Removed.Of(td.StoreID).Items
	later := items[slices.Index(items, item)+1:]

	isReplanned := slices.ContainsFunc(later, func(other state.HostItem) bool { return other.Name == item.Name })
	isGone := td.isResuming() && !td.facts.Dirs[item.Name].Exists

	return !item.Unconfirmed || isGone && !isReplanned
}

// listEarlierMoves returns the directories to which earlier runs have moved files of the store.
func (td *teardown) listEarlierMoves() []string {
	return lists.Map(lists.Where(td.listEarlierItems(state.ItemMoved), td.hasHappened), func(item state.HostItem) string { return item.MovedTo })
}

// describeEarlierDeletion returns what an earlier run has done to the files that this run leaves or moves, or "".
func (td *teardown) describeEarlierDeletion() string {
	exporterDirs := topology.PathsOf(lists.Where(td.deletionPlan.Deletions, topology.Directory.IsExporter))

	started := lists.Without(td.listEarlierItems(state.ItemDeleted), func(item state.HostItem) bool { return slices.Contains(exporterDirs, item.Name) })
	if len(started) == 0 || !td.KeepsData() && !td.isAbandoned() {
		return ""
	}

	deleted := lists.Map(lists.Where(started, td.hasHappened), func(item state.HostItem) string { return topology.DisplayPath(item.Name) })
	if len(deleted) == 0 {
		return "an earlier run had already started to delete the files of " + td.String() + ", so they may be incomplete"
	}

	return "the files of " + td.String() + " are incomplete: an earlier run has already deleted " + humanize.JoinAnd(deleted)
}
