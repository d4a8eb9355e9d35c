package cmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/operation/fence"
	"ebb/internal/operation/prune"
	"ebb/internal/operation/scalein"
	"ebb/internal/plan/change"
)

type resumeOptions struct {
	fenceOptions
	waitOptions
	jobID string
}

func newResumeCommand(env *Env) *cobra.Command {
	var opts resumeOptions

	c := &cobra.Command{
		Use:        "resume [CLUSTER]",
		Short:      "Resume an unfinished job",
		SuggestFor: []string{"continue", "retry"},
		Long: `Resume a scale-in, prune or force-remove job. You can run this command from any
machine, without repeating the original flags. If there are several unfinished
jobs, list them with ebb display and select one with --job.

Anyone with write access to PD can forge a job, so ebb shows the plan and asks
for confirmation again. --yes alone is accepted only on the machine where the
job was approved. On other machines, also pass the --digest that --dry-run
prints.

With --yes alone, a store with a new warning waits for approval, and a stopped
queue stays stopped. ebb resume never adds a cancelled store back to the job.

A job does not store programs (such as --fence-hook), SSH flags or
--confirm-dir. Pass these flags again if you need them.` +
			changeExitStatus(ExitInProgress, ExitCancelled),
		Example: `  # Resume the only unfinished job
  ebb resume prod

  # Show the plan and the digest of a specific job
  ebb resume prod --job 20261226-073800-k3qa --dry-run`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			if err := opts.validateFence(); err != nil {
				return err
			}

			return opts.changeOptions.run(c, env, args, opts.resume)
		},
	}

	opts.registerCluster(c)
	opts.registerConfirm(c)
	opts.registerReason(c)
	opts.waitOptions.register(c)
	opts.registerDigest(c)
	opts.registerNotify(c)
	registerSSHFlags(c, &opts.SSHOptions)
	opts.registerHook(c)
	registerVerbose(c, &opts.verbose, verboseUsage)
	c.Flags().StringVar(&opts.jobID, "job", "", "resume the job with this `ID` (default: the only unfinished one)")

	return c
}

func (o *resumeOptions) resume(ctx context.Context, r *reconcile.Reconciler) error {
	request, err := r.PrepareResume(ctx, o.jobID)
	if err != nil || request == nil {
		return err
	}

	switch j := request.Previous; {
	case j.Operation == change.OpForceRemove:
		opts := fence.RemoveOptions{Fence: o.options(nil), Timeout: o.timeout, Interval: o.interval}
		return fence.ResumeRemoval(ctx, r, request, opts)

	case r.Session().File == nil && j.NeedsTopology():
		return newPruneTopologyError()

	case j.Operation == change.OpPrune:
		return prune.Resume(ctx, r, request, &o.SSHOptions)

	case j.Operation == change.OpScaleIn:
		return scalein.Resume(ctx, r, request, o.runtime(&o.SSHOptions))

	default:
		return failure.Refused.Wrap(fmt.Errorf("resume job %s: unknown operation %s", j.ID, j.Operation),
			"use the version of ebb that created the job")
	}
}
