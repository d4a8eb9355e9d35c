package reconcile

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strconv"
	"testing"

	"ebb/internal/engine/job"
	"ebb/internal/plan/change"
)

// declaredKinds returns the constants of the type change.Kind.
func declaredKinds(t *testing.T) (kinds []change.Kind) {
	file, err := parser.ParseFile(token.NewFileSet(), "../../plan/change/kinds.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}

	for node := range ast.Preorder(file) {
		if spec, ok := node.(*ast.ValueSpec); ok && spec.Type != nil {
			name, _ := strconv.Unquote(spec.Values[0].(*ast.BasicLit).Value)
			kinds = append(kinds, change.Kind(name))
		}
	}

	return kinds
}

func TestEveryKindHasARule(t *testing.T) {
	kinds := declaredKinds(t)
	if len(kinds) != len(rules) {
		t.Errorf("package change declares %d kinds, and there are %d rules", len(kinds), len(rules))
	}

	for _, kind := range kinds {
		if _, ok := rules[kind]; !ok {
			t.Errorf("there is no rule for steps of the kind %q", kind)
		}
	}
}

func TestWithoutApprovalOnlyCleanupRuns(t *testing.T) {
	free := map[change.Kind]bool{change.StepStopEviction: true}

	for _, kind := range append(declaredKinds(t), "", "unknown") {
		for _, step := range []change.Step{{Kind: kind}, {Kind: kind, StoreID: 4}, {Kind: kind, Nodes: []string{node4}}} {
			if got := new(approval).covers(&step, Stores{{ID: 4, nodeID: node4}}); got != free[kind] {
				t.Errorf("an empty approval covers %+v: %v, want %v", step, got, free[kind])
			}
		}
	}
}

const node4, host4, dir4 = "10.0.1.4:20160", "10.0.1.4:22", "/data/tikv"

func TestApprovalCoversStep(t *testing.T) {
	// approve returns the approval of an operation for store 4, whose plan has shown the steps.
	approve := func(operation string, entry job.StoreSpec, shown ...change.Step) *approval {
		entry.ID, entry.Node = 4, node4
		a := &approval{spec: job.Spec{Stores: []job.StoreSpec{entry}}}
		a.addShown(&change.Plan{Command: operation, Steps: shown})

		return a
	}
	step := func(kind change.Kind) change.Step {
		return change.Step{Kind: kind, StoreID: 4, Host: host4, Path: dir4}
	}

	var (
		removal   = job.StoreSpec{Target: job.Removed, Host: host4, Deletions: []string{dir4}}
		deleting  = approve(change.OpScaleIn, removal)
		pruning   = approve(change.OpPrune, removal)
		draining  = approve(change.OpScaleIn, job.StoreSpec{Target: job.Tombstone})
		keeping   = approve(change.OpPrune, job.StoreSpec{Target: job.Removed, Host: host4, Deletions: []string{dir4}, KeepData: true})
		cancelled = approve(change.OpScaleIn, job.StoreSpec{
			Target: job.Removed, Host: host4, Deletions: []string{dir4}, Protections: job.Protections{{Kind: job.KindDequeued}},
		})
		rebuilding = approve(change.OpForceRemove, job.StoreSpec{Target: job.Removed, Rebuild: true}, step(change.StepMoveData))
		forcing    = approve(change.OpForceRemove, job.StoreSpec{Target: job.Removed}, step(change.StepForceDelete))
		undoing    = approve(change.OpCancelOffline, job.StoreSpec{})
		dropped    = change.Step{Kind: change.StepDeleteDir, Node: node4, Host: host4, Path: dir4}
	)

	for name, test := range map[string]struct {
		approval *approval
		step     change.Step
		want     bool
	}{
		"a store of a scale-in starts":          {draining, step(change.StepSetOffline), true},
		"another store does not start":          {draining, change.Step{Kind: change.StepSetOffline, StoreID: 5}, false},
		"a cancelled store does not start":      {cancelled, step(change.StepSetOffline), false},
		"a prune starts no store":               {pruning, step(change.StepSetOffline), false},
		"a listed directory is deleted":         {deleting, step(change.StepDeleteDir), true},
		"another directory is not deleted":      {deleting, change.Step{Kind: change.StepDeleteDir, StoreID: 4, Host: host4, Path: "/data/pd"}, false},
		"nothing is deleted on another host":    {deleting, change.Step{Kind: change.StepDeleteDir, StoreID: 4, Host: "10.0.1.5:22", Path: dir4}, false},
		"kept data is not deleted":              {keeping, step(change.StepDeleteDir), false},
		"kept data is renamed":                  {keeping, step(change.StepRename), true},
		"another directory is not renamed":      {keeping, change.Step{Kind: change.StepRename, StoreID: 4, Host: host4, Path: "/data/pd"}, false},
		"a step without a store covers nothing": {deleting, change.Step{Kind: change.StepDeleteDir, Host: host4, Path: dir4}, false},
		"a dropped store is found by its node":  {deleting, dropped, true},
		"a dropped store keeps its data":        {keeping, dropped, false},
		"a dropped store stays cancelled":       {cancelled, dropped, false},
		"a unit is stopped with a teardown":     {deleting, step(change.StepStopUnit), true},
		"no unit is stopped without a teardown": {draining, step(change.StepStopUnit), false},
		"Prometheus needs its own approval":     {deleting, step(change.StepRemoveTargets), false},
		"Prometheus is edited if approved":      {approve(change.OpPrune, job.StoreSpec{Target: job.Removed, RemoveTargets: true}), step(change.StepRemoveTargets), true},
		"an approved node leaves the topology":  {deleting, change.Step{Kind: change.StepRemoveFromTopology, Nodes: []string{node4}}, true},
		"no other node leaves with it":          {deleting, change.Step{Kind: change.StepRemoveFromTopology, Nodes: []string{node4, "10.0.1.5:20160"}}, false},
		"a rebuild starts the unit":             {rebuilding, step(change.StepStartUnit), true},
		"a rebuild moves no unlisted path":      {rebuilding, step(change.StepMoveData), false},
		"a rebuild keeps the node":              {rebuilding, step(change.StepRemoveFromTopology), false},
		"a removal starts no unit":              {forcing, step(change.StepStartUnit), false},
		"force-remove destroys its store":       {forcing, step(change.StepForceDelete), true},
		"force-remove deletes no data":          {forcing, step(change.StepStopUnit), false},
		"a scale-in destroys no store":          {deleting, step(change.StepForceDelete), false},
		"a cancellation sets its store Up":      {undoing, step(change.StepSetUp), true},
		"a cancellation sets no other store Up": {undoing, change.Step{Kind: change.StepSetUp, StoreID: 5}, false},
	} {
		if got := test.approval.covers(&test.step, Stores{{ID: 4, nodeID: node4}}); got != test.want {
			t.Errorf("%s: covers = %v, want %v", name, got, test.want)
		}
	}
}
