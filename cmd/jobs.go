package cmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/analysis/advice"
	"ebb/internal/cli/ui"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/observe/jobview"
	"ebb/internal/operation/throttle"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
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
	Jobs []jobview.JobView `json:"jobs"`
	// Limits reports whether the store limits that ebb has lowered are in force, also those that belong to no job.
	Limits []limits.Status `json:"limits,omitempty"`
}

func newJobsCommand(env *Env) *cobra.Command {
	var opts jobsOptions

	c := &cobra.Command{
		Use:        "jobs [CLUSTER]",
		Short:      "List unfinished jobs and their progress",
		SuggestFor: []string{"job", "queue"},
		Long: `List the unfinished jobs of a cluster, from any machine. scale-in, prune and
force-remove store each approved plan as a job in PD.

For each job, the output shows who approved it, when and why, and whether a
process is running it. For each store, it shows the current phase and what the
store is waiting for.

To resume a job, run ebb resume. To remove a store from a job, run
ebb cancel-offline.` +
			readExitStatus(ExitInconclusive),
		Example: `  # List the unfinished jobs
  ebb jobs prod

  # Include finished jobs, and print selected fields
  ebb jobs prod --all --jq '.jobs[] | {id, state, reason}'`,
		Args: clusterArg,
		RunE: env.runE(opts.run),
	}

	opts.registerCluster(c)
	opts.outputOptions.register(c)
	c.Flags().BoolVar(&opts.all, "all", false, "also list recently finished jobs")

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

	own := sess.Limits(ctx, sess.Snap)
	doc := jobsDocument{envelope: newEnvelope("jobs"), Limits: own.Statuses()}

	for _, j := range jobs.All {
		if view := jobview.New(jobs, j, commands, own); o.all || view.State != jobview.Finished {
			doc.Jobs = append(doc.Jobs, view)
		}
	}

	if len(doc.Jobs) == 0 {
		noteLeavingStores(sess)
	}

	// A job shows its limits, but not the command that corrects them.
	defer throttle.NoteLimits(sess, lists.Without(doc.Limits, func(s limits.Status) bool {
		isShown := slices.ContainsFunc(doc.Jobs, func(j jobview.JobView) bool { return slices.ContainsFunc(j.Limits(), s.IsSameLimit) })
		return isShown && !s.IsUnwanted() && s.Effect != limits.NotApplied
	}))

	return o.show(ctx, env, doc, func(out *ui.Output) { render.Jobs(out, doc.Jobs, sess.Flags, sess.Now()) })
}

// noteLeavingStores prints a note if stores are Offline, so that an empty list of jobs is not mistaken
// for a finished migration.
func noteLeavingStores(sess *session.Session) {
	var ids []cluster.StoreID

	for _, s := range sess.Snap.Stores {
		if s.Leaving() {
			ids = append(ids, s.ID)
		}
	}

	if ids != nil {
		sess.Env.Notef("the scale-in of %s is still running; to watch it: %v",
			cluster.StoresText(ids), advice.Watch.On(sess.Flags))
	}
}

// noteUnfinishedJobs prints a note for each unfinished job. It ignores errors, which ebb jobs reports.
func noteUnfinishedJobs(ctx context.Context, sess *session.Session) {
	jobs, err := reconcile.LoadJobs(ctx, sess)
	if err != nil {
		return
	}

	for _, j := range jobs.Unfinished() {
		sess.Env.Notef("the %s started by %s is unfinished: %v", j.Operation, j.Actor, advice.Jobs.On(sess.Flags))
	}
}
