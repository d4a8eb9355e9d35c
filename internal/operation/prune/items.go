package prune

import (
	"slices"

	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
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
		if i := slices.IndexFunc(items, isPlanned); i >= 0 {
			item.Bytes = max(item.Bytes, items[i].Bytes)
		} else if c.step.Done && item.Action != state.ItemDisabled { // it was gone before ebb started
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
