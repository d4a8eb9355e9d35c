package cmd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/pdhealth"
	"ebb/internal/cli/ui"
	"ebb/internal/failure"
	"ebb/internal/observe/probe"
	"ebb/pdclient"
)

type pdHealthOptions struct {
	selection
	outputOptions
}

// pdHealthDocument is printed by ebb pd health.
type pdHealthDocument struct {
	envelope
	*pdhealth.Health
}

func newPDHealthCommand(env *Env) *cobra.Command {
	var opts pdHealthOptions

	c := &cobra.Command{
		Use:   "health [CLUSTER]",
		Short: "Check whether PD can write and allocate timestamps",
		Long: `Check that each PD member accepts connections, responds, and can write to etcd. The test
write is a lease that expires after 5 s and leaves no data. Then check that PD saves a new
timestamp (TSO), which it does every 3 to 5 s. With microservices, also check that the
required TSO and scheduling servers run.

PD's built-in health check only tests whether the HTTP ports respond. It reports PD as
healthy even if the disk of the leader hangs.

A timeout alone is inconclusive. A member has failed if it refuses connections or rejects
writes, or if it times out and has also missed an election or failed PD's own check.` +
			readExitStatus(ExitRefused, ExitInconclusive),
		Example: `  # Check all PD members
  ebb pd health prod

  # Print the name and state of each member
  ebb pd health -u http://10.0.1.1:2379 --jq '.members[] | {name, state}'`,
		Args: clusterArg,
		RunE: env.runE(opts.run),
	}

	opts.registerCluster(c)
	opts.outputOptions.register(c)

	// Use a longer timeout, so that a slow PD is not reported as down. Its leader steps down only when a
	// write takes more than 3 to 5 s.
	opts.PDTimeout = 10 * time.Second
	c.Flags().Lookup("pd-timeout").DefValue = opts.PDTimeout.String()

	return c
}

func (o *pdHealthOptions) run(ctx context.Context, env *Env, args []string) error {
	sess, err := o.open(env, args)
	if err != nil {
		return err
	}

	h, err := probe.CheckPDHealth(ctx, sess, o.PDTimeout)
	if err != nil {
		return err
	}

	if len(h.MembersIn(pdhealth.Up)) > 0 {
		sess.WarnIfRestored(ctx)
	}

	if o.isJSON() { // the session has printed the warning
		h.Evidence = append(h.Evidence, sess.RestoreNotes()...)
	}

	err = o.show(ctx, env, pdHealthDocument{newEnvelope("pd-health", env.clusterID()), h}, func(out *ui.Output) {
		render.PDHealth(out, h)
	})

	if h.Name == "no-quorum" {
		env.printMessage(kindNote, "if all PDs have lost their data: %v", advice.PDRestore.On(sess.ClusterArgs))
	}

	return errors.Join(err, o.silenceError(resultError(h.Result, "pd health: "+h.Summary, h.Hint())))
}

// explainUnreachablePD runs a PD health check and prepends its findings and advice to err. The timeout is
// short, because the command has already waited for PD.
func explainUnreachablePD(ctx context.Context, env *Env, err error) error {
	sess := env.lastSession.Load()
	if sess == nil || pdclient.IsGatewayOff(err) {
		return err
	}

	h, failed := probe.CheckPDHealth(ctx, sess, 2*time.Second)
	if failed != nil || h.Result != finding.Problem {
		return err
	}

	if len(h.MembersIn(pdhealth.Up, pdhealth.WriteTimeout, pdhealth.ReadOnly, pdhealth.Untested)) == 0 && sess.Topology == nil {
		return err // the address may simply be wrong
	}

	return errors.Join(
		failure.WithHint(errors.New(h.Summary), "%v", h.Hint()),
		failure.WithHint(errors.New(h.Evidence[0]), "%s", h.Recovery),
		failure.WithHint(err, "%v", h.Hint()), // replaces the hint of err
	)
}

// addPDCommand adds the command that goes with a hint of pdclient, which knows no commands of ebb.
func addPDCommand(env *Env, err error) error {
	sess := env.lastSession.Load()
	hints := failure.Hints(err)

	status, hasStatusHint := errors.AsType[*pdclient.StatusError](err)
	hasStatusHint = hasStatusHint && slices.ContainsFunc(hints, advice.HintOf(status).Equal)

	unreachable, hasUnreachableHint := errors.AsType[*pdclient.UnreachableError](err)
	hasUnreachableHint = hasUnreachableHint && slices.ContainsFunc(hints, advice.HintOf(unreachable).Equal)

	switch {
	case sess == nil:
	case hasStatusHint && errors.Is(status, pdclient.ErrNoSpace):
		return failure.AddHint(err, "to do that: %v", advice.PDDefrag.On(sess.ClusterArgs))
	case hasUnreachableHint, hasStatusHint && errors.Is(status, pdclient.ErrNoLeader):
		return failure.AddHint(err, "to test each PD member: %v", advice.PDHealth.On(sess.ClusterArgs))
	}

	return err
}
