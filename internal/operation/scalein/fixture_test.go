package scalein

import (
	"fmt"
	"slices"

	"ebb/internal/plan/change"
)

// fakeRecord records the steps that were started.
type fakeRecord struct {
	steps []string
	fail  error
}

func (r *fakeRecord) Begin(step *change.Step) error {
	if r.fail != nil {
		return r.fail
	}

	r.steps = slices.Compact(append(r.steps, nameOf(step))) // a step with a Recheck is admitted twice

	return nil
}

func nameOf(s *change.Step) string {
	if s.StoreID == 0 {
		return string(s.Kind)
	}

	return fmt.Sprintf("%s/%d", s.Kind, s.StoreID)
}

// fakeTopology records which nodes were marked and removed.
type fakeTopology struct {
	marked, removed []string
	fail            error
}

func (f *fakeTopology) MarkOffline(nodes []string, offline bool) (string, error) {
	f.marked = append(f.marked, fmt.Sprint(nodes, offline))
	return "", f.fail
}

func (f *fakeTopology) RemoveNodes(nodes []string) (string, error) {
	f.removed = append(f.removed, nodes...)
	return "", f.fail
}
