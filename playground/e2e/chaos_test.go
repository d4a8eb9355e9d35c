package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"
)

// TestChaos replaces three machines in one unattended run, while a seed chooses the faults and their
// timing. The command is restarted whenever it exits. No Region may lose its majority, each Tombstone
// record must outlive the store's data, and in the end exactly these machines are clean.
//
// EBB_CHAOS_SEEDS is the range of seeds, such as 1-50. A seed reproduces the faults and the pauses between
// them.
func TestChaos(t *testing.T) {
	eachSeed(t, "EBB_CHAOS_SEEDS", "1-3", func(t *testing.T, seed uint64) {
		runOnPlayground(t, "--hosts --stores 6 --pd-count 3", func(h *harness) { runChaos(t, h, rand.New(rand.NewPCG(seed, 0))) })
	})
}

// chaosFaults are pairs of script lines that inject a fault and end it. HOST and STORE refer to a store that
// is being scaled in.
var chaosFaults = [][2]string{
	{"fault ssh-hang HOST", "fault ssh-hang HOST --undo"},
	{"fault host-down HOST", "fault host-up HOST"},
	{"fault sudo-password HOST", "fault sudo-password HOST --undo"},
	{"fault ssh-cut-next HOST", "playground-status"},
	{"fault pd-leader", "playground-status"},
	{"fault pd-stop pd-1", "fault pd-start pd-1"},
	{"kill-9", "switch-control-machine"},
	{"exitcode 0,3,4,5,8,9,10 ebb cancel-offline -N STORE --yes", "playground-status"}, // another operator, who may be too late
}

// exitCancelled is the exit code of a job whose queue a cancellation has stopped.
const exitCancelled = 11

func runChaos(t *testing.T, h *harness, rng *rand.Rand) {
	leavers := []string{"4", "5", "6"}
	command := fmt.Sprintf("ebb scale-in -N %s,%s,%s --one-by-one --prune --yes --interval 500ms --ssh-timeout 5s",
		h.store("4").Host, h.store("5").Host, h.store("6").Host)

	// pass waits up to eight seconds and checks the invariants.
	pass := func() {
		time.Sleep(time.Duration(rng.IntN(8000)) * time.Millisecond)
		h.runLine("playground-status | .no_majority==[]")

		for _, id := range leavers {
			var state string

			await("PD has a leader again", func() bool { return try(func() { state = h.stateOf(id) }) == nil })

			if state == "none" {
				_, err := os.Stat(h.store(id).DataDir)
				want(os.IsNotExist(err), "PD has no record of store %s, whose data is still there", id)
			}
		}
	}

	h.saveState()
	h.runLine("start %s", command)

	var (
		mayBeCancelled bool
		rebooted       []string
	)

	for range 7 {
		injectFault, id := chaosFaults[rng.IntN(len(chaosFaults))], leavers[rng.IntN(len(leavers))]

		for _, line := range injectFault {
			pass()

			line = strings.NewReplacer("HOST", "tikv-"+id, "STORE", id).Replace(line)
			t.Log(time.Now().Format(time.TimeOnly), line)
			h.runLine("%s", line)

			mayBeCancelled = mayBeCancelled || strings.Contains(line, "cancel-offline")

			if strings.HasPrefix(line, "fault host-up") {
				rebooted = append(rebooted, id)
			}
		}

		if h.job.hasExited() {
			t.Logf("exit code %d\n%s", h.job.wait(), h.job)
			h.runLine("start %s", command)
		}
	}

	// finish repeats a command until it succeeds. A connection can still be cut, once for each host.
	finish := func(command string) {
		for tries := 0; ; tries++ {
			code := attendJob(h, rebooted)
			if code == 0 || mayBeCancelled && code == exitCancelled {
				return
			}

			t.Logf("exit code %d\n%s", code, h.job)
			want(tries < 5, "the command does not come to its end")

			pass()
			h.runLine("start %s", command)
		}
	}

	finish(command)

	// The same command never adds a cancelled store back. An override does.
	for _, id := range leavers {
		if mayBeCancelled && h.stateOf(id) != "none" {
			single := fmt.Sprintf("ebb scale-in -N %s --prune --yes --interval 500ms --ssh-timeout 5s", id)

			if _, err := os.Stat(h.store(id).DataDir); err == nil {
				await("a plan for store "+id, func() bool { return try(func() { single = h.addOverride(single) }) == nil })
			} else {
				_ = try(func() { single = h.addOverride(single) }) // a finished teardown has no plan
			}

			h.runLine("start %s", single)
			finish(single)
		}
	}

	h.last = h.job
	h.expectDrained(leavers...)
	h.expectPruned(leavers...)
	h.runLine("expect-state none 4 5 6")
}

// attendJob returns the exit code of the job. A store that boots just before it becomes Tombstone keeps its stale
// replicas, so ebb waits for them, or refuses to delete its data. A simulated store never drops them, so attendJob stops
// the process, but only for the stores in rebooted.
func attendJob(h *harness, rebooted []string) int {
	stopped := make(map[string]bool)

	for deadline := time.Now().Add(2 * eventually); ; time.Sleep(300 * time.Millisecond) {
		hasExited := h.job.hasExited()

		for _, id := range rebooted {
			refusal := h.store(id).Address + ": PD reports it as Tombstone, but its process still holds"
			wait := "stale peers of store " + id + " "

			if output := h.job.String(); !stopped[id] && (strings.Contains(output, refusal) || strings.Contains(output, wait)) {
				h.runLine("fault stop %s", id)
				stopped[id] = true
			}
		}

		if hasExited {
			return h.job.wait()
		}

		want(time.Now().Before(deadline), "the command did not end, and has printed:\n%s", h.job)
	}
}
