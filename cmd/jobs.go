package cmd

import (
	"context"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/advice"
	"ebb/internal/failure"
	"ebb/internal/reconcile"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/ui"
)

type jobsOptions struct {
	clusterOptions
	outputOptions
	all bool
}

// jobsDocument is printed by ebb jobs.
type jobsDocument struct {
	envelope
	// Jobs is sorted oldest first.
	Jobs []reconcile.JobView `json:"jobs"`
}

func newJobsCommand(env *Env) *cobra.Command {
	var opts jobsOptions

	c := &cobra.Command{
		Use:        "jobs [CLUSTER]",
		Short:      "List unfinished jobs, and what each store waits for",
		SuggestFor: []string{"job", "queue"},
		Long: `scale-in, prune and force-remove store what was approved as a job in PD. This command
shows each unfinished job from any machine: who approved it, when and why, whether a
process is running it, the phase of each store, and what the store waits for.

Continue a job with ebb resume. Take a store out of it with ebb cancel-offline.` +
			readExitStatus(ExitInconclusive),
		Example: `  ebb jobs prod
  ebb jobs prod --all --jq '.jobs[] | {id, state, reason}'`,
		Args: clusterArg,
		RunE: env.runE(opts.run),
	}

	opts.registerCluster(c)
	opts.outputOptions.register(c)
	c.Flags().BoolVar(&opts.all, "all", false, "also list the latest finished jobs")

	return c
}

func (o *jobsOptions) run(ctx context.Context, env *Env, args []string) error {
	sess, err := o.read(ctx, env, args)
	if err != nil {
		return err
	}

	jobs, err := reconcile.LoadJobs(ctx, sess)
	if err != nil {
		return failure.Inconclusive.Wrap(err, "")
	}

	commands, err := state.Operations(ctx, sess.State)
	if err != nil {
		return failure.Inconclusive.Wrap(err, "")
	}

	sess.State.WarnIfLocal()

	throttles := sess.Throttles(ctx, sess.Snap)
	doc := jobsDocument{envelope: newEnvelope("jobs")}

	for _, j := range jobs.All {
		if view := jobs.View(j, commands, throttles, env.Now()); o.all || view.State != reconcile.JobFinished {
			doc.Jobs = append(doc.Jobs, view)
		}
	}

	return o.show(ctx, env, doc, func(out *ui.Output) { render.Jobs(out, doc.Jobs, sess.Flags, env.Now()) })
}

// noteUnfinishedJobs prints a note for each unfinished job. It ignores errors, which ebb jobs reports.
func noteUnfinishedJobs(ctx context.Context, sess *session.Session) {
	jobs, err := reconcile.LoadJobs(ctx, sess)
	if err != nil {
		return
	}

	for _, j := range jobs.Unfinished() {
		sess.Env.Notef("the %s of %s is unfinished: %v", j.Operation, j.Actor, advice.Jobs.On(sess.Flags))
	}
}
