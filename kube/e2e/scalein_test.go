package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// finding is an element of the JSON output of ebb kube stuck.
type finding struct {
	Object, Result, State string
	Remediations          []struct{ Text, Command string }
}

func readFindings(t *testing.T) []finding {
	t.Helper()
	r := e2e.bash(t.Context(), "ebb kube stuck -n managed -o json")
	var document struct{ Findings []finding }
	if err := json.Unmarshal([]byte(r.out), &document); err != nil {
		t.Fatalf("ebb kube stuck: %v: %s", err, r.errs)
	}
	return document.Findings
}

// waitForFinding waits until stuck reports a state with a result.
func waitForFinding(t *testing.T, state, result string) {
	t.Helper()
	wait(t, fmt.Sprintf(`(ebb kube stuck -n managed -o json || true) | jq -e 'any(.findings[]; .state == %q and .result == %q)'`, state, result))
}

// followAdvice runs only the commands that stuck prints, until it is silent and the pods match the spec. The states must
// be among those that it reports meanwhile. It returns the commands.
func (c *managedCluster) followAdvice(t *testing.T, states ...string) (commands []string) {
	t.Helper()
	settled := c.settledScript("$(kubectl get -n managed tidbcluster " + c.name + " -o jsonpath='{.spec.tikv.replicas}')")

	var seen []string

	for deadline := time.Now().Add(8 * time.Minute); ; time.Sleep(time.Second) {
		found := readFindings(t)
		if len(found) == 0 && e2e.must(t.Context(), settled) == nil {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the advice leads nowhere: %+v", found)
		}

		isNew := false
		for _, f := range found {
			if !slices.Contains(seen, f.State) {
				seen, isNew = append(seen, f.State), true
			}
		}
		if isNew {
			t.Logf("$ ebb kube stuck -n managed\n%s", e2e.bash(t.Context(), "ebb kube stuck -n managed").out)
		}

		if len(found) > 0 && found[0].Result == "stuck" {
			commands = append(commands, followSteps(t, found[0])...)
		}
	}

	t.Logf("states: %s", strings.Join(seen, ", "))
	for _, state := range states {
		if !slices.Contains(seen, state) {
			t.Errorf("stuck has never reported the state %s", state)
		}
	}
	return commands
}

// followSteps runs the commands of a finding, except for its alternatives, and returns them.
func followSteps(t *testing.T, f finding) (commands []string) {
	t.Helper()
	for _, step := range f.Remediations {
		if step.Command == "" || strings.HasPrefix(step.Text, "or") || strings.HasPrefix(step.Command, "ebb kube stuck") {
			continue
		}
		if strings.Contains(step.Command, " -- scale-in ") {
			step.Command += " --yes"
		}

		r := e2e.bash(t.Context(), step.Command+" 2>&1")
		t.Logf("$ %s\n%s", step.Command, r.out)

		// TiDB Operator replaces an unscheduled pod as soon as its claim is gone.
		isPodGone := strings.Contains(step.Command, "/pods/") && (strings.Contains(r.out, "(NotFound)") || strings.Contains(r.out, "(Conflict)"))
		if r.code != 0 && !isPodGone {
			t.Fatalf("exit code %d", r.code)
		}
		commands = append(commands, step.Command)
	}
	return commands
}

// checkRepetition verifies that the deletions among commands, and a scale-in of the pod, spare the new store of a pod.
func (c *managedCluster) checkRepetition(t *testing.T, ordinal int, commands []string) {
	t.Helper()
	describe := fmt.Sprintf("kubectl get -n managed pod/%s pvc/tikv-%[1]s -o jsonpath='{..metadata.uid} {..metadata.deletionTimestamp}'", c.pod(ordinal))
	before := e2e.bash(t.Context(), describe).out

	deletions := slices.DeleteFunc(slices.Clone(commands), func(command string) bool { return !strings.Contains(command, " delete ") })
	if len(deletions) < 2 {
		t.Errorf("the deletions are %q, want those of a claim and a pod", deletions)
	}
	for _, command := range deletions {
		if r := e2e.bash(t.Context(), command); !strings.Contains(r.errs, "(Conflict)") {
			t.Errorf("%s: no conflict: %s", command, r.errs)
		}
	}

	ebb(t, 3, fmt.Sprintf("run %s -n managed -- scale-in -N %s --yes", c.name, c.pod(ordinal)))
	must(t, fmt.Sprintf(`curl -sf %s/pd/api/v1/store/%s | jq -e '.store.state_name == "Up"'`, c.pd, c.store(ordinal)))

	if after := e2e.bash(t.Context(), describe).out; after != before {
		t.Errorf("the pod and its claim were %q, and are %q", before, after)
	}
}

// The pod stays on its silent node. No failover adds a store, so the Regions have no target at first.
func TestLostNodeWithThreeStores(t *testing.T) {
	c := startManagedCluster(t, "three", 3, "")
	old := c.store(1)

	c.loseNode(t, 1)
	waitForFinding(t, "volume-stranded", "stuck")
	ebb(t, 3, "run three -n managed -- scale-in --yes -N "+c.pod(1))

	commands := c.followAdvice(t, "volume-stranded", "tombstone-claims")
	if c.store(1) == old {
		t.Error("the pod still has its old store")
	}
	c.checkRepetition(t, 1, commands)

	t.Run("the replicas are lowered again", func(t *testing.T) {
		c.patch(t, `{"tikv": {"replicas": 3}}`)
		c.followAdvice(t, "migrating")
		must(t, `ebb kube display -n managed -o json | jq -e '.stores[-1].slot_state == "leftover-claim"'`)
	})

	t.Run("two replicas are too few", func(t *testing.T) {
		c.patch(t, `{"tikv": {"replicas": 2}}`)
		c.waitForStatus(t, `.phase == "Scale"`)

		if commands := c.followAdvice(t); len(commands) != 1 || !strings.Contains(commands[0], `"replicas":3`) {
			t.Errorf("the commands are %q, want one that restores the replicas", commands)
		}
	})
}

// The node is deleted, so the new pod is Pending. A failover adds the target store, and is undone at the end.
func TestLostNodeWithFiveStores(t *testing.T) {
	c := startManagedCluster(t, "five", 5, "")
	must(t, "curl -sf "+c.pd+`/pd/api/v1/config -d '{"max-store-down-time": "30s"}'`)

	// The harness has no pod garbage collection.
	node := c.loseNode(t, 2)
	must(t, fmt.Sprintf("kubectl delete node %s; kubectl delete -n managed pod %s --force", node, c.pod(2)))
	c.waitForStatus(t, `(.failureStores | length) == 1 and ([.stores[] | select(.state == "Up")] | length) == 5`)

	commands := c.followAdvice(t, "volume-stranded", "tombstone-claims", "failover-ended")
	if slices.ContainsFunc(commands, func(command string) bool { return strings.Contains(command, `"replicas"`) }) {
		t.Error("ebb has advised more replicas")
	}
	c.waitUntilSettled(t, 5)
	c.checkRepetition(t, 2, commands)
}

func TestLiveStores(t *testing.T) {
	c := startManagedCluster(t, "shop", 5, "")
	ebb(t, 0, "stuck -n managed")

	for _, test := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"a scale-in by TiDB Operator is reverted", c.testRevertedScaleIn},
		{"a replacement is cancelled", c.testCancelledReplacement},
		{"a store is replaced", c.testReplacement},
		{"a pod is restarted", c.testRestart},
		{"the cluster is paused", c.testPause},
		{"TiDB Operator replaces a volume", c.testReplaceVolume},
		{"TiKV is suspended", c.testSuspension},
	} {
		if !t.Run(test.name, test.run) {
			return
		}
	}
}

func (c *managedCluster) testRevertedScaleIn(t *testing.T) {
	c.setRate(t, 1)
	c.patch(t, `{"tikv": {"replicas": 4}}`)
	c.waitForState(t, 4, "Offline")
	ebb(t, 3, "run shop -n managed -- scale-in --yes -N "+c.pod(4))

	// ebb cancels only after the replicas are restored.
	refused := ebb(t, 3, "run shop -n managed -- cancel-offline --yes -N "+c.pod(4))
	_, hint, _ := strings.Cut(refused.errs, "first raise the replicas:")
	must(t, command(t, hint, "kubectl", "patch"))

	// TiDB Operator has finished scaling, and has left the store Offline.
	c.waitForStatus(t, `.phase == "Normal"`)
	must(t, command(t, e2e.bash(t.Context(), "ebb kube stuck -n managed").out, "ebb kube", "cancel-offline")+" --yes")

	c.waitForState(t, 4, "Up")
	must(t, "curl -sf "+c.pd+`/pd/api/v1/schedulers | jq -e 'all(. != "evict-leader-scheduler")'`)
	c.followAdvice(t)
}

func (c *managedCluster) testCancelledReplacement(t *testing.T) {
	c.setRate(t, 1)
	ebb(t, 0, "run shop -n managed -- check -N "+c.pod(1))
	ebb(t, 0, "run shop -n managed -- scale-in --yes -N "+c.pod(1))
	c.waitForState(t, 1, "Offline")

	ebb(t, 0, "run shop -n managed -- cancel-offline --yes -N "+c.pod(1))
	c.followAdvice(t)
}

func (c *managedCluster) testReplacement(t *testing.T) {
	c.setRate(t, 600)

	waited := ebb(t, 0, "run shop -n managed -- scale-in --wait --yes -N "+c.pod(2))
	if strings.Contains(waited.out, "kubectl") || !strings.Contains(waited.errs, "ebb kube stuck") {
		t.Error("the wait prints a command of kubectl, or does not name stuck")
	}

	out := ebb(t, 3, "stuck -n managed").out
	commands := []string{command(t, out, "echo", "persistentvolumeclaims"), command(t, out, "echo", "pods")}

	must(t, commands[0])
	waitForFinding(t, "pod-holds-claims", "stuck")
	must(t, commands[1])

	if more := c.followAdvice(t); len(more) > 0 {
		t.Errorf("the replacement has also needed %q", more)
	}
	c.checkRepetition(t, 2, commands)
}

func (c *managedCluster) testRestart(t *testing.T) {
	must(t, "kubectl delete -n managed pod "+c.pod(0))

	if commands := c.followAdvice(t); len(commands) > 0 {
		t.Errorf("a restart has needed %q", commands)
	}
}

// The scale-in leaves a claim behind, which the next scale-out deletes.
func (c *managedCluster) testPause(t *testing.T) {
	c.patch(t, `{"paused": true, "tikv": {"replicas": 4}}`)
	waitForFinding(t, "scale-in-starting", "stuck")
	c.followAdvice(t)

	c.patch(t, `{"tikv": {"replicas": 5}}`)
	if commands := c.followAdvice(t); len(commands) > 0 {
		t.Errorf("a scale-out has needed %q", commands)
	}
}

func (c *managedCluster) testReplaceVolume(t *testing.T) {
	old := c.store(3)

	must(t, "kubectl annotate -n managed pod "+c.pod(3)+" tidb.pingcap.com/replace-volume=true")
	ebb(t, 3, "run shop -n managed -- scale-in --yes -N "+c.pod(3))

	if commands := c.followAdvice(t); len(commands) > 0 || c.store(3) == old {
		t.Errorf("store %s has become store %s, with the commands %q", old, c.store(3), commands)
	}
}

func (c *managedCluster) testSuspension(t *testing.T) {
	c.patch(t, `{"tikv": {"suspendAction": {"suspendStatefulSet": true}}}`)
	wait(t, "! kubectl get -n managed pod -l app.kubernetes.io/instance=shop -o name | grep pod")
	c.followAdvice(t, "suspended")
}
