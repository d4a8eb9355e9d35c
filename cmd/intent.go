package cmd

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"ebb/internal/engine/job"
	"ebb/internal/failure"
)

// intentFlags are the flags of scale-in, prune and force-remove that make up a [job.Intent].
type intentFlags struct {
	// intent has the flags that need no parsing.
	intent         job.Intent
	wait, prune    bool
	speed, cleanup string
	// to are names, which only the cluster can resolve.
	to []string
}

// register adds the flags that the operation of c has. [job.Intent.Options] prints them.
func (f *intentFlags) register(c *cobra.Command) {
	f.intent.Operation, f.cleanup = c.Name(), "now"
	flags, traits := c.Flags(), f.intent.Traits()

	if traits.Drains {
		flags.BoolVar(&f.intent.OneByOne, "one-by-one", false, "scale in one store at a time (implies --wait)")
		flags.BoolVar(&f.wait, "wait", false, "wait until the stores are Tombstone")
		flags.BoolVar(&f.prune, "prune", false, "wait, then delete the stores' services and data")
		flags.BoolVar(&f.intent.EvictLeader, "evict-leader", false, "also evict the stores' leaders immediately")
		flags.StringSliceVar(&f.to, "to", nil, "prefer these `NODES` as target stores (implies --wait)")
	}

	if traits.TearsDown {
		flags.BoolVar(&f.intent.KeepData, "keep-data", false, "move the store's files aside instead of deleting them")
		flags.StringVar(&f.cleanup, "cleanup", f.cleanup,
			"cleanup `MODE`: delete the files now, later (if a host cannot be cleaned now) or never")
		completeValues(c, "cleanup", "now", "later", "never")
	}

	if traits.Destroys {
		flags.BoolVar(&f.intent.Rebuild, "rebuild", false, "replace a TiKV store with an empty one on its host")
	}

	if traits.Drains || traits.Destroys {
		registerSpeed(c, &f.speed)
	}

	flags.BoolVar(&f.intent.KeepMonitoring, "keep-monitoring", false, "keep the stores in Prometheus's list of targets")
}

// teardownFlagNames are the flags that a scale-in accepts only with --prune.
var teardownFlagNames = []string{"cleanup", "confirm-dir", "keep-data", "keep-monitoring"}

// cleanups has the values of --cleanup.
var cleanups = map[string]job.Cleanup{"now": job.CleanupNow, "later": job.CleanupLater, "never": job.CleanupNever}

// parse validates the flags, and returns the intent. To stays empty, because only the cluster can resolve --to.
// nodes are the values of -N.
func (f *intentFlags) parse(c *cobra.Command, nodes []string) (job.Intent, error) {
	speed, err := parseSpeed(c, f.speed)
	if err != nil {
		return job.Intent{}, err
	}

	cleanup, isKnownCleanup := cleanups[f.cleanup]

	intent := f.intent
	intent.Speed, intent.Cleanup = speed, cleanup

	switch {
	case f.prune, !intent.Traits().Drains:
		intent.Target = job.Removed
	case f.wait, intent.OneByOne, f.to != nil, speed != job.DefaultSpeed:
		intent.Target = job.Tombstone
	default:
		intent.Target = job.Offline
	}

	switch i := slices.IndexFunc(teardownFlagNames, c.Flags().Changed); {
	case i >= 0 && intent.Target != job.Removed:
		name := "--" + teardownFlagNames[i]
		return intent, failure.InvalidInput.New(name+" has no effect without --prune", "add --prune, or remove %s", name)
	case !isKnownCleanup:
		return intent, failure.InvalidInput.Wrap(fmt.Errorf("invalid value %q for --cleanup", f.cleanup), "use now, later or never")
	case cleanup == job.CleanupNever && len(nodes) == 0:
		return intent, failure.InvalidInput.New("--cleanup=never requires -N", "select the nodes whose files should stay with -N")
	}

	return intent, nil
}
