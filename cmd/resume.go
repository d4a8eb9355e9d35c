package cmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/operation/forceremove"
	"ebb/internal/operation/prune"
	"ebb/internal/operation/resume"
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
		Use:        "resume [CLUSTER] [-N NODE[,NODE]]",
		Short:      "End a pause, or continue an interrupted job",
		SuggestFor: []string{"continue", "retry", "unpause"},
		Long: `Continue a scale-in: end its pause, and run its job if no process does. A job is
an approved scale-in, prune or force-remove. You can resume it from any machine,
without the original flags. -N or --job selects one of several jobs. ebb runs
the whole job, including the stores that -N does not name.

In a timer, repeat the original command instead, which never ends a pause.

ebb runs only what the job still approves, and obeys later protections. Anyone
who can write to PD can forge a job. On another machine, the plan therefore
needs a confirmation or the --digest that --dry-run prints, and the job's
accepted risks and overrides do not apply.

A job does not store programs (such as --notify) or SSH flags. Pass them again.` +
			changeExitStatus(ExitInProgress, ExitCancelled),
		Example: `  # Continue after ebb pause, Ctrl-C or a crash
  ebb resume prod

  # End the pause of one store from a script
  ebb resume prod -N 10.0.1.7:20160 --yes

  # Show the plan and the digest of a specific job
  ebb resume prod --job 20261226-073800-k3qa --dry-run`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			if err := opts.validateFence(); err != nil {
				return err
			}

			opts.keepsTopology = true // a pause can end during a scale-out

			return opts.withReconciler(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
				return resume.Run(ctx, r, resume.Options{Names: opts.nodes, JobID: opts.jobID, Timeout: opts.timeout, RunJob: opts.runJob})
			})
		},
	}

	opts.changeOptions.register(c)
	opts.waitOptions.register(c)
	opts.registerDigest(c)
	opts.registerNotify(c)
	registerSSHFlags(c, &opts.SSH)
	opts.registerHook(c)
	c.Flags().StringVar(&opts.jobID, "job", "", "resume the job with this `ID`")

	return c
}

func (o *resumeOptions) runJob(ctx context.Context, r *reconcile.Reconciler, request *reconcile.JobRequest) error {
	o.keepsTopology = false

	if file := r.Session().File; file != nil {
		if err := file.CheckScaleOut(); err != nil {
			return err
		}
	}

	switch j := request.Resumed; {
	case j.Command == change.OpForceRemove:
		opts := forceremove.Options{Fence: o.options(nil), Reporter: o.reporter, Timeout: o.timeout, Interval: o.interval}
		return forceremove.Resume(ctx, r, request, opts)

	case r.Session().File == nil && j.NeedsTopology():
		return newPruneTopologyError()

	case j.Command == change.OpPrune:
		return prune.Resume(ctx, r, request)

	case j.Command == change.OpScaleIn:
		return scalein.RunRequest(ctx, r, request, scalein.Runtime{Timeout: o.timeout, Interval: o.interval})

	default:
		return failure.Refused.Wrap(fmt.Errorf("resume job %s: unknown operation %s", j.ID, j.Command),
			"use the version of ebb that created the job")
	}
}
