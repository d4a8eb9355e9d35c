package cmd

import (
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/plan/change"
	"ebb/pdclient/cluster"
)

// intents has each field of job.Intent, for each operation that has its flag.
var intents = []job.Intent{
	{Operation: change.OpScaleIn, Target: job.Offline, EvictLeader: true},
	{Operation: change.OpScaleIn, Target: job.Tombstone},
	{Operation: change.OpScaleIn, Target: job.Tombstone, OneByOne: true},
	{Operation: change.OpScaleIn, Target: job.Tombstone, Speed: job.MaxSpeed, To: []cluster.StoreID{7, 8}},
	{Operation: change.OpScaleIn, Target: job.Removed, OneByOne: true, Cleanup: job.CleanupLater, KeepData: true, KeepMonitoring: true},
	{Operation: change.OpScaleIn, Target: job.Removed, Cleanup: job.CleanupNever},
	{Operation: change.OpPrune, Target: job.Removed},
	{Operation: change.OpPrune, Target: job.Removed, Cleanup: job.CleanupLater, KeepData: true, KeepMonitoring: true},
	{Operation: change.OpForceRemove, Target: job.Removed, Speed: job.AutoSpeed, KeepMonitoring: true},
	{Operation: change.OpForceRemove, Target: job.Removed, Rebuild: true},
}

func TestIntentsHaveEveryField(t *testing.T) {
	t.Parallel()

	for field := range reflect.TypeFor[job.Intent]().Fields() {
		isSet := false
		for _, intent := range intents {
			isSet = isSet || !reflect.ValueOf(intent).FieldByIndex(field.Index).IsZero()
		}

		if !isSet {
			t.Errorf("add an intent with %s", field.Name)
		}
	}
}

func TestPrintedCommandHasTheSameIntent(t *testing.T) {
	t.Parallel()

	for _, want := range intents {
		line := want.Command(advice.ClusterArgs{}).String()

		if got := parseIntent(t, line); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", line, got, want)
		}
	}
}

func TestJobHasTheSameIntent(t *testing.T) {
	t.Parallel()

	for _, want := range intents {
		entry := want.Entry(job.StoreSpec{ID: 5, RemoveTargets: !want.KeepMonitoring})
		stored := job.Job{Command: want.Operation, Spec: want.Spec([]job.StoreSpec{entry}, nil)}
		want.KeepData = false // a protection has it

		if got := stored.Intent(); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

// A forged job can have any field.
func TestCommandOfJobHasOnlyFlagsOfItsOperation(t *testing.T) {
	t.Parallel()

	spec := job.Spec{
		Stores:        []job.StoreSpec{{ID: 5, Target: job.Removed, Overrides: []string{"abc"}, Rebuild: true, RemoveTargets: true}},
		AcceptedRisks: []string{"unfenced"},
		OneByOne:      true,
		Speed:         job.MaxSpeed,
		Cleanup:       job.CleanupNever,
	}

	for operation, want := range map[string]string{
		change.OpScaleIn:     "ebb scale-in --one-by-one --prune --speed max",
		change.OpPrune:       "ebb prune",
		change.OpForceRemove: "ebb force-remove --rebuild --speed max",
	} {
		forged := job.Job{Command: operation, Spec: spec}
		if got := forged.RepeatIntent().Command(advice.ClusterArgs{}).String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func parseIntent(t *testing.T, line string) job.Intent {
	t.Helper()

	var flags intentFlags

	words := strings.Fields(line)
	c := &cobra.Command{Use: words[1]}
	flags.register(c)

	if err := c.ParseFlags(words[2:]); err != nil {
		t.Fatalf("%s: %v", line, err)
	}

	intent, err := flags.parse(c, []string{"5"})
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}

	for _, name := range flags.to {
		id, _ := strconv.ParseUint(name, 10, 64)
		intent.To = append(intent.To, cluster.StoreID(id))
	}

	return intent
}
