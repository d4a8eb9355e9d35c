package job_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"ebb/internal/engine/job"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// observed is the cluster of these tests.
var observed = job.Observation{Stores: cluster.IndexStores([]cluster.Store{
	{ID: 2, State: cluster.Tombstone},
	{ID: 3, State: cluster.Offline},
	{ID: 4, State: cluster.Up},
	{ID: 5, State: cluster.Up},
	{ID: 6, State: cluster.Up},
})}

// parseCommand parses "OPERATION STORE,... FLAG...". The operation "dead" is a scale-in of dead stores.
func parseCommand(line string) job.Command {
	words := strings.Fields(line)
	has := func(word string) bool { return slices.Contains(words, word) }

	c := job.Command{Intent: job.Intent{Operation: words[0], OneByOne: has("--one-by-one")}, RemovesDeadStores: has("dead")}
	if c.RemovesDeadStores {
		c.Operation = "scale-in"
	}

	if _, id, ok := strings.Cut(line, "--override="); ok {
		c.Overrides = []string{id}
	}

	target := job.Offline

	switch {
	case has("--prune"), c.Operation != "scale-in":
		target = job.Removed
	case has("--wait"), c.OneByOne:
		target = job.Tombstone
	}

	for name := range strings.SplitSeq(words[1], ",") {
		id, _ := strconv.ParseUint(name, 10, 64)
		c.Stores = append(c.Stores, job.StoreSpec{ID: cluster.StoreID(id), Target: target, LeaveFiles: has("--cleanup=never")})
	}

	return c
}

// jobOf returns the job that a command has stored.
func jobOf(line string, protections ...job.Protection) *job.Job {
	c := parseCommand(line)
	j := &job.Job{Command: c.Operation, Spec: job.Spec{Stores: c.Stores, OneByOne: c.OneByOne}}
	job.Protections(protections).Apply(&j.Spec)

	return j
}

func describeDecision(d job.Decision) string {
	return strings.Join(lists.Map(d.Stores, func(s job.StoreDecision) string { return s.Entry.Key() + " " + describeStore(s) }), ", ")
}

func describeStore(s job.StoreDecision) string {
	switch {
	case s.IsLeftOut && s.StoppedBy != nil:
		return "stopped by " + s.StoppedBy.Key()
	case s.IsLeftOut && s.Behind != nil:
		return "behind " + s.Behind.Key()
	case s.IsLeftOut:
		return "refused"
	case s.Entry.Target != job.Removed:
		return "leaves"
	case len(s.Blockers) > 0:
		return "stays Tombstone"
	case s.Entry.LeaveFiles:
		return "files left"
	case s.Entry.KeepData:
		return "files renamed"
	}

	return "deleted"
}

func TestDecideObeysProtections(t *testing.T) {
	var (
		none                   job.Protection
		dequeued               = newProtection(4, job.KindDequeued)
		cancelled              = newProtection(4, job.KindCancelled)
		cancelledTombstone     = newProtection(2, job.KindCancelled)
		leaveFiles             = newProtection(4, job.KindLeaveFiles)
		keepData               = newProtection(4, job.KindKeepData)
		reusedAddress          = newProtection(4, job.KindReusedAddress)
		unreadableJob          = job.Protection{ID: "a", Kind: job.KindInvalidJob, InvalidKey: "job"}
		unreadableKeepData     = job.Protection{ID: "a", Kind: job.KindKeepData, InvalidKey: "4/keep-data", Store: job.StoreRef{ID: 4}}
		unreadableCancellation = job.Protection{ID: "a", Kind: job.KindCancelled, InvalidKey: "4/cancelled", Store: job.StoreRef{ID: 4}}
	)

	for _, test := range []struct {
		protection    job.Protection
		command, want string
	}{
		{none, "scale-in 4,5 --prune", "4 deleted, 5 deleted"},
		{none, "scale-in 4 --prune --override=unneeded", "4 deleted"},

		{dequeued, "scale-in 4,5 --prune", "4 refused, 5 deleted"},
		{dequeued, "scale-in 4,5 --prune --override=dequeued", "4 deleted, 5 deleted"},

		{cancelled, "scale-in 3,4,5 --prune", "3 deleted, 4 refused, 5 stopped by 4"},
		{cancelled, "scale-in 3,5 --prune", "3 deleted, 5 deleted"},
		{cancelled, "scale-in 4,5 --override=cancelled", "4 leaves, 5 leaves"},
		{cancelled, "scale-in 4 --override=other", "4 refused"},
		{cancelled, "dead 4,5", "4 refused, 5 leaves"},
		{cancelled, "force-remove 4", "4 refused"},
		{cancelledTombstone, "prune 2", "2 refused"},

		{leaveFiles, "scale-in 4,5 --prune", "4 files left, 5 deleted"},
		{leaveFiles, "scale-in 4 --prune --cleanup=never", "4 files left"},
		{leaveFiles, "scale-in 4 --prune --override=leave-files", "4 deleted"},

		{keepData, "scale-in 4,5 --prune", "4 files renamed, 5 deleted"},
		{keepData, "scale-in 4 --prune --override=keep-data", "4 deleted"},

		{reusedAddress, "scale-in 4,5 --prune", "4 refused, 5 deleted"},
		{reusedAddress, "dead 4", "4 refused"},
		{reusedAddress, "scale-in 4 --override=reused-address", "4 leaves"},

		{unreadableJob, "scale-in 4,5 --prune", "4 stays Tombstone, 5 stays Tombstone"},
		{unreadableJob, "dead 4 --prune", "4 stays Tombstone"},
		{unreadableJob, "prune 2", "2 refused"},
		{unreadableJob, "prune 2 --cleanup=never", "2 files left"},
		{unreadableJob, "prune 2 --override=a", "2 deleted"},

		{unreadableKeepData, "scale-in 4,5 --prune", "4 stays Tombstone, 5 deleted"},

		{unreadableCancellation, "scale-in 4,5 --prune", "4 refused, 5 stopped by 4"},
		{unreadableCancellation, "dead 4 --prune", "4 stays Tombstone"},
		{unreadableCancellation, "force-remove 4", "4 refused"},
		{unreadableCancellation, "scale-in 4 --prune --override=a", "4 deleted"},
	} {
		records := job.Records{Protections: job.Protections{test.protection}}

		if got := describeDecision(job.Decide(parseCommand(test.command), records, observed)); got != test.want {
			t.Errorf("%s, after %q: got %q, want %q", test.command, test.protection, got, test.want)
		}
	}
}

func TestDecideWithUnfinishedJob(t *testing.T) {
	var (
		plain        = jobOf("scale-in 4,5 --wait")
		pruning      = jobOf("scale-in 3 --prune")
		queue        = jobOf("scale-in 4,5 --one-by-one")
		startedQueue = jobOf("scale-in 3,4 --one-by-one")
		stoppedQueue = jobOf("scale-in 4,5,6 --one-by-one", newProtection(4, job.KindCancelled))
	)

	for _, test := range []struct {
		job           *job.Job
		command, want string
	}{
		{plain, "scale-in 4,5 --wait", "4 leaves, 5 leaves; same job"},
		{plain, "scale-in 4,5 --prune", "4 deleted, 5 deleted; same job"},
		{plain, "scale-in 5 --wait", "5 leaves"},
		{plain, "scale-in 4,5,6 --wait", "4 leaves, 5 leaves, 6 leaves"},
		{pruning, "scale-in 3 --wait", "3 leaves"},

		{queue, "scale-in 5,4 --wait", "4 leaves, 5 leaves; one by one; same job"},
		{queue, "scale-in 4,5", "4 leaves, 5 behind 4; one by one"},
		{queue, "scale-in 5 --wait", "5 behind 4; one by one"},
		{queue, "scale-in 6", "6 leaves"},
		{queue, "dead 5", "5 leaves"},
		{startedQueue, "scale-in 4 --wait", "4 behind 3; one by one"},
		{stoppedQueue, "scale-in 5,6 --wait", "5 leaves, 6 leaves; one by one"},
		{stoppedQueue, "scale-in 6 --wait", "6 leaves; one by one"},
	} {
		d := job.Decide(parseCommand(test.command), job.Records{All: []*job.Job{test.job}}, observed)

		got := describeDecision(d)
		if d.OneByOne {
			got += "; one by one"
		}

		if d.Job == test.job {
			got += "; same job"
		}

		if got != test.want {
			t.Errorf("%s, with the job %s: got %q, want %q", test.command, toJSON(test.job.Spec), got, test.want)
		}
	}
}

func TestDecideListsOnlyDirectoriesOfAllJobs(t *testing.T) {
	var records job.Records

	for _, deletions := range [][]string{{"/data", "/deploy"}, {"/data", "/log"}} {
		j := jobOf("scale-in 2 --prune")
		j.Spec.Stores[0].Host, j.Spec.Stores[0].Deletions = host4, deletions
		records.All = append(records.All, j)
	}

	listed := job.Decide(parseCommand("prune 2"), records, observed).Stores[0].Listed
	if listed == nil || !slices.Equal(listed.Deletions, []string{"/data"}) {
		t.Errorf("Listed = %s, want only /data", toJSON(listed))
	}
}

func TestDecideInheritsNoOverride(t *testing.T) {
	cancelled := newProtection(4, job.KindCancelled)
	j := jobOf("scale-in 4 --wait")
	j.Spec.Stores[0].Overrides = []string{cancelled.ID}

	d := job.Decide(parseCommand("scale-in 4 --prune"), job.Records{All: []*job.Job{j}, Protections: job.Protections{cancelled}}, observed)
	if got := describeDecision(d); got != "4 refused" {
		t.Errorf("got %q, want a refusal", got)
	}
}
