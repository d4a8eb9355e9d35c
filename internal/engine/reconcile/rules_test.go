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
		"a store of a scale-in starts": {approval: draining, step: step(change.StepSetOffline), want: true},
		"another store does not start": {
			approval: draining, step: change.Step{Kind: change.StepSetOffline, StoreID: 5}, want: false,
		},
		"a cancelled store does not start": {approval: cancelled, step: step(change.StepSetOffline), want: false},
		"a prune starts no store":          {approval: pruning, step: step(change.StepSetOffline), want: false},
		"a listed directory is deleted":    {approval: deleting, step: step(change.StepDeleteDir), want: true},
		"another directory is not deleted": {
			approval: deleting, step: change.Step{Kind: change.StepDeleteDir, StoreID: 4, Host: host4, Path: "/data/pd"}, want: false,
		},
		"nothing is deleted on another host": {
			approval: deleting, step: change.Step{Kind: change.StepDeleteDir, StoreID: 4, Host: "10.0.1.5:22", Path: dir4}, want: false,
		},
		"kept data is not deleted": {approval: keeping, step: step(change.StepDeleteDir), want: false},
		"kept data is renamed":     {approval: keeping, step: step(change.StepRename), want: true},
		"another directory is not renamed": {
			approval: keeping, step: change.Step{Kind: change.StepRename, StoreID: 4, Host: host4, Path: "/data/pd"}, want: false,
		},
		"a step without a store covers nothing": {
			approval: deleting, step: change.Step{Kind: change.StepDeleteDir, Host: host4, Path: dir4}, want: false,
		},
		"a dropped store is found by its node":  {approval: deleting, step: dropped, want: true},
		"a dropped store keeps its data":        {approval: keeping, step: dropped, want: false},
		"a dropped store stays cancelled":       {approval: cancelled, step: dropped, want: false},
		"a unit is stopped with a teardown":     {approval: deleting, step: step(change.StepStopUnit), want: true},
		"no unit is stopped without a teardown": {approval: draining, step: step(change.StepStopUnit), want: false},
		"Prometheus needs its own approval":     {approval: deleting, step: step(change.StepRemoveTargets), want: false},
		"Prometheus is edited if approved": {
			approval: approve(change.OpPrune, job.StoreSpec{Target: job.Removed, RemoveTargets: true}), step: step(change.StepRemoveTargets), want: true,
		},
		"an approved node leaves the topology": {
			approval: deleting, step: change.Step{Kind: change.StepRemoveFromTopology, Nodes: []string{node4}}, want: true,
		},
		"no other node leaves with it": {
			approval: deleting, step: change.Step{Kind: change.StepRemoveFromTopology, Nodes: []string{node4, "10.0.1.5:20160"}}, want: false,
		},
		"a rebuild starts the unit":             {approval: rebuilding, step: step(change.StepStartUnit), want: true},
		"a rebuild moves no unlisted path":      {approval: rebuilding, step: step(change.StepMoveData), want: false},
		"a rebuild keeps the node":              {approval: rebuilding, step: step(change.StepRemoveFromTopology), want: false},
		"a removal starts no unit":              {approval: forcing, step: step(change.StepStartUnit), want: false},
		"force-remove destroys its store":       {approval: forcing, step: step(change.StepForceDelete), want: true},
		"force-remove deletes no data":          {approval: forcing, step: step(change.StepStopUnit), want: false},
		"a scale-in destroys no store":          {approval: deleting, step: step(change.StepForceDelete), want: false},
		"a cancellation sets its store Up":      {approval: undoing, step: step(change.StepSetUp), want: true},
		"a cancellation sets no other store Up": {approval: undoing, step: change.Step{Kind: change.StepSetUp, StoreID: 5}, want: false},
	} {
		if got := test.approval.covers(&test.step, Stores{{ID: 4, nodeID: node4}}); got != test.want {
			t.Errorf("%s: covers = %v, want %v", name, got, test.want)
		}
	}
}
