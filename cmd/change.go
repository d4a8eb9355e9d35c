package cmd

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/operation/throttle"
	"ebb/internal/pd/backup"
	"ebb/internal/plan/change"
	"ebb/internal/session"
)

// changeOptions are the flags shared by all commands that change a cluster.
type changeOptions struct {
	selection
	outputOptions
	yes     bool
	dryRun  bool
	verbose bool
	reason  string
	digest  string
	// overrides are the IDs of the protections to override.
	overrides []string
	// notifyProgram is the value of --notify, or "".
	notifyProgram string
	// limits is what the command does about ebb's store limits.
	limits reconcile.LimitsRole
	// reporter is set by run.
	reporter *reporter
	// picker lets the user select stores if -N is missing. It is nil if the command does not require -N.
	picker *storePicker
	// keepsTopology is set if the command can run without editing the topology. prunes is set if it
	// deletes the data of stores, which requires a topology.
	keepsTopology bool
	prunes        bool
	// skipsInitialRead is set if the command does not need a snapshot of the stores before it starts.
	skipsInitialRead bool
}

func (o *changeOptions) register(c *cobra.Command) {
	o.selection.register(c)
	o.registerConfirm(c)
	o.registerReason(c)
	registerVerbose(c, &o.verbose, verboseUsage)
}

// registerConfirm adds the output and confirmation flags. Commands without -N call it instead of register.
func (o *changeOptions) registerConfirm(c *cobra.Command) {
	o.Mutating = true
	o.outputOptions.register(c)
	c.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip the confirmation")
	c.Flags().BoolVar(&o.dryRun, "dry-run", false, "show the plan without changing anything")
}

// registerDigest adds the flag of the commands that store a job.
func (o *changeOptions) registerDigest(c *cobra.Command) {
	c.Flags().StringVar(&o.digest, "digest", "", "with --yes, approve only the plan with this `DIGEST`, which --dry-run prints")
}

func (o *changeOptions) registerOverride(c *cobra.Command) {
	c.Flags().StringSliceVar(&o.overrides, "override", nil, "override the protection with this `ID`, which a refusal prints")
}

func (o *changeOptions) registerReason(c *cobra.Command) {
	c.Flags().StringVar(&o.reason, "reason", "", "record this `TEXT` in the job and in the audit log")
}

// canPickStores reports whether stores may be selected interactively. That requires a terminal, and none
// of the flags that indicate a script.
func (o *changeOptions) canPickStores(env *Env) bool {
	return env.Streams.CanPrompt() && !o.yes && o.format == outputText && o.filter == ""
}

// checkConfirmable fails early if the command will need a confirmation but cannot prompt for it.
func (o *changeOptions) checkConfirmable(env *Env) error {
	if o.digest != "" && !o.yes && !o.dryRun {
		return failure.InvalidInput.New("--digest requires --yes", "add --yes, or remove --digest to confirm the plan in a terminal")
	}

	if !o.yes && !o.dryRun && !env.Streams.CanPrompt() {
		return failure.InvalidInput.New(
			"cannot ask for confirmation without a terminal",
			"confirm with --yes, or preview the plan with --dry-run",
		)
	}

	return nil
}

// run executes a command with a new reconciler.
func (o *changeOptions) run(c *cobra.Command, env *Env, args []string, command func(context.Context, *reconcile.Reconciler) error) error {
	return o.withReconciler(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error { return r.Execute(ctx, command) })
}

// withReconciler creates a reconciler, passes it to do, and records the result in the audit log.
func (o *changeOptions) withReconciler(c *cobra.Command, env *Env, args []string, do func(context.Context, *reconcile.Reconciler) error) error {
	if len(o.nodes) == 0 && o.picker != nil && !o.canPickStores(env) {
		return failure.InvalidInput.New(
			"no node specified",
			"select nodes with -N, as listed by %v; see %s --help",
			advice.Display.On(o.adviceArgs(env, args)), c.CommandPath(),
		)
	}

	if err := o.checkConfirmable(env); err != nil {
		return err
	}

	if err := o.checkNotify(); err != nil {
		return err
	}

	o.Options = withDefaultCluster(env, o.Options, args...)
	o.SameCommandOn = env.newSameCommandOn(c, o.Options)
	o.reporter = newReporter(env, o)
	o.reporter.clusterName = strings.Join(args, " ")
	o.reporter.startHook(c.Context())

	r, err := o.newReconciler(c, env)
	if err != nil {
		err = o.reporter.finish(err, false)
		o.reporter.closeHook(c.Context(), err, false)

		return err
	}

	o.reporter.clusterName = r.Session().ClusterArgs.Words

	err = do(c.Context(), r)
	if err == nil && c.GroupID == groupControl {
		o.reporter.pace = throttle.ReadPace(c.Context(), r)
	}

	hasActed := r.HasChanged() || len(o.reporter.watch.Stores) > 0
	if hasActed && failure.KindOf(err) != failure.Unreachable {
		o.reporter.recountReplicas(c.Context(), r.Session())
	}

	o.reporter.outcomes = r.Outcomes()
	err = o.reporter.finish(err, r.HasChanged())
	r.Close(c.Context(), exitCodeOf(err).String(), err)
	o.reporter.closeHook(c.Context(), err, r.HasChanged())

	return err
}

func (o *changeOptions) newReconciler(c *cobra.Command, env *Env) (*reconcile.Reconciler, error) {
	sess, err := env.openSession(o.Options)
	if err != nil {
		return nil, err
	}

	if sess.File == nil && o.prunes {
		return nil, newPruneTopologyError()
	}

	return reconcile.New(c.Context(), sess, reconcile.Config{
		Read: func(ctx context.Context, sess *session.Session) (*session.Session, error) {
			env.lastSession.Store(sess)
			return o.readForChange(ctx, sess)
		},
		Frontend:    o.reporter,
		Backup:      backup.Automatic{},
		Interactive: !o.yes,
		Digest:      o.digest,
		Overrides:   o.overrides,
		SameCommand: func(nodes []string, options ...advice.Option) advice.Advice {
			if c.Name() == change.OpForceRemove && o.ClusterID == 0 { // its --yes requires the ID
				options = append([]advice.Option{advice.ClusterID(sess.ClusterID())}, options...)
			}

			return advice.Run(env.commandWithApproval(nodes, options))
		},
		DryRun:      o.dryRun,
		Limits:      o.limits,
		Reason:      o.reason,
		DetachAfter: env.DetachAfter,
	})
}

// readForChange returns the session with a snapshot, if the command needs one. It is safe for concurrent use.
func (o *changeOptions) readForChange(ctx context.Context, sess *session.Session) (*session.Session, error) {
	if sess.File != nil && !o.keepsTopology {
		if err := sess.File.CheckScaleOut(); err != nil { // tiup itself refuses most changes during a scale-out
			return nil, err
		}
	}

	if o.skipsInitialRead {
		return sess, nil
	}

	return readCluster(ctx, sess)
}

// resolveNodeNames returns the values of -N. If there are none, it prompts for a selection of the eligible
// stores.
func (o *changeOptions) resolveNodeNames(ctx context.Context, env *Env, r *reconcile.Reconciler) ([]string, error) {
	if len(o.nodes) > 0 {
		return o.nodes, nil
	}

	eligible := r.Session().FilterNodes(o.picker.isEligible)
	if len(eligible) == 0 {
		return nil, o.picker.emptyError(env, r.Session())
	}

	return pickNodes(ctx, env, r, o.picker.question, eligible)
}

// waitOptions are the flags of every command that waits for PD.
type waitOptions struct {
	timeout  time.Duration
	interval time.Duration
}

func (w *waitOptions) register(c *cobra.Command) {
	c.Flags().DurationVar(&w.timeout, "timeout", 0, "stop waiting after `DURATION` (0: no limit); the scale-in continues")
	c.Flags().DurationVar(&w.interval, "interval", 2*time.Second, "poll PD every `DURATION`")
}
