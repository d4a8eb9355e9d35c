package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/machine"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/host"
	"ebb/internal/pd/metadata"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

const opRestore = string(advice.PDRestore)

// DefaultPortOffset is the usual value of [RestoreOptions.PortOffset].
const DefaultPortOffset = 10000

// RestoreOptions are the options of [Restore].
type RestoreOptions struct {
	// File is the backup. If it is empty, the newest one in Dir is used.
	File string
	// Dir is the directory of the backups; empty means the default one.
	Dir string
	// Until is the moment to restore: RFC 3339, a local time, or a duration before now such as "10m ago".
	// If it is empty or "latest", all changes are restored.
	Until string
	// Verbose lists all changes after the restored moment.
	Verbose bool
	// PortOffset is added to the client port of each PD until it has the metadata.
	PortOffset int
	// Risks are the names of the accepted risks.
	Risks []string
	// DryRun is set if the frontend approves nothing. The plan is then followed by [ManualSteps].
	DryRun bool
	// ShowManualSteps shows the steps that the operator has to run. It must be set.
	ShowManualSteps func(ManualSteps)
}

// restorer is the state of one call of [Restore].
type restorer struct {
	opts     RestoreOptions
	env      *session.Env
	sess     *session.Session
	frontend reconcile.Frontend

	// file is the path of the backup. restore has the keys to write; they depend on the time, so writeBackup
	// computes them again.
	file    string
	backup  *metadata.Backup
	restore *metadata.Restore
	plan    *change.Plan
	// until is the moment to restore; zero for all changes.
	until time.Time
	// token is the initial-cluster-token of the new PDs.
	token string

	// pds are the PDs of the topology, except those on lost machines.
	pds []*topology.Instance
	// hosts is nil if ebb is not logged in. The operator then runs the commands on the hosts.
	hosts session.Dialer
	// loginErr is why the login has failed; nil if it has succeeded or was not tried.
	loginErr error

	// clockLead is how far PD's clock is ahead of the local one. It is 0 if clockErr is set.
	clockLead time.Duration
	clockErr  error
}

// Restore writes a backup into new, empty PDs, and leaves scheduling halted until [Resume]. It derives the
// first step from the state of the PDs and their hosts, so a second call continues an interrupted one.
// A dry run ends with reconcile.ErrDryRun.
//
// The session needs SkipClusterCheck, because new PDs have another cluster ID. If its options have PD endpoints, these
// are new, empty PDs, and the only step is to write the backup.
//
// Restore uses no reconciler, because the lock and the audit log of a reconciler are stored in PD.
func Restore(ctx context.Context, sess *session.Session, frontend reconcile.Frontend, opts RestoreOptions) error {
	r := &restorer{opts: opts, env: &sess.Env, sess: sess, frontend: frontend}

	r.plan = &change.Plan{SchemaVersion: cluster.SchemaVersion, Command: opRestore}

	if sess.Topology != nil {
		r.pds = sess.Topology.WithRole(topology.RolePD)
	}

	if err := r.checkNewPorts(); err != nil {
		return err
	}

	managesHosts := len(sess.Options.PDEndpoints) == 0

	if managesHosts && len(r.pds) > 0 {
		hosts := r.env.Hosts(sess, &sess.Options.SSH)
		defer hosts.Close()

		r.loginErr = r.logIn(ctx, hosts)
		if r.loginErr != nil {
			r.addWarning("no-login", "ebb cannot run the steps on the hosts: "+r.loginErr.Error(),
				advice.Text("run the steps on the hosts manually"))
		}
	}

	r.observeClock(ctx) // the moment to restore is on PD's clock

	if err := r.loadBackup(ctx); err != nil {
		return err
	}

	first, err := r.findNextStep(ctx)
	if err == nil {
		if first <= stepWrite {
			r.checkClocks()
		}

		r.addSteps(first)

		phrase := reconcile.Phrase{Action: "restore the backup of this cluster", Text: fmt.Sprint(r.plan.ClusterID)}
		err = frontend.Confirm(ctx, &reconcile.Confirmation{Plan: r.plan, Phrases: []reconcile.Phrase{phrase}})
	}

	if err != nil {
		if opts.DryRun && managesHosts && (errors.Is(err, reconcile.ErrDryRun) || errors.Is(err, r.loginErr)) {
			r.reportManualSteps(first)
		}

		return err
	}

	return r.apply(ctx)
}

// addWarning adds a warning to the plan. next is repeated as a hint after the restore.
func (r *restorer) addWarning(name, summary string, next advice.Advice) {
	f := finding.Finding{Name: name, Result: finding.Warning, Summary: summary, Remediation: next}
	r.plan.Findings = append(r.plan.Findings, f)
}

// apply runs the plan, and prints the next steps.
func (r *restorer) apply(ctx context.Context) error {
	if err := reconcile.ApplyWithoutPD(ctx, r.env, r.frontend, r.plan); err != nil {
		return err
	}

	if err := r.deleteMoment(); err != nil {
		r.env.Warnf("%v", err)
	}

	r.env.Resultf("the backup was written to PD; scheduling stays halted for now")

	if r.loginErr != nil {
		r.reportManualSteps(stepStopAgain)
	}

	if len(r.sess.Options.PDEndpoints) > 0 {
		r.env.NextStepf("restart all PDs, and make them reachable for the stores")
	}

	for _, f := range lists.Without(r.plan.Findings, isClockProblem) {
		if f.Result != finding.OK {
			r.env.NextStepf("%v", f.Remediation)
		}
	}

	r.env.NextStepf("when the stores are back, resume scheduling: %v", advice.PDResume.On(r.sess.ClusterArgs))
	r.env.NextStepf("then restart the TiDB servers one at a time; until then, they detect schema changes late")

	return nil
}

// loadBackup reads the backup and describes it in the plan. A TiKV panics on contact with a PD of another cluster,
// so the backup must have the expected cluster ID or, if there is none, share a store with the topology.
func (r *restorer) loadBackup(ctx context.Context) (err error) {
	id := r.sess.Options.ClusterID // 0 if this machine does not know the cluster
	if id == 0 && r.sess.File != nil {
		if id, err = state.ClusterOf(r.env.StateDir, r.sess.File.Path); err != nil {
			return err
		}
	}

	point, err := r.findPoint(id)
	if err != nil {
		return err
	}

	b := point.Backup
	r.file, r.backup = point.File, b

	if r.restore, err = metadata.NewRestore(b, r.now()); err != nil {
		return refuse(fmt.Errorf("%s cannot be used: %w", r.file, err), "choose another backup with "+advice.FlagBackup)
	}

	age := humanize.Age(max(r.now().Sub(point.Moment), 0))
	r.token = b.Time.UTC().Format("ebb-20060102T150405")
	r.plan.ClusterID = b.ClusterID
	r.plan.View.Title = fmt.Sprintf("restore the state at %s (%s ago) from %s",
		metadata.FormatTime(point.Moment), age, b.Contents(r.file))

	// The result for the backup comes first. checkClocks adds the problems with the clocks.
	r.plan.Findings = append(lists.Without(r.restore.Findings, isClockProblem), r.plan.Findings...)

	shared := r.sess.Topology != nil && r.matchTopology(ctx, &cluster.Snapshot{Stores: b.Stores()})
	hint := fmt.Sprintf("if this is the right backup, add %v", advice.ClusterID(b.ClusterID))

	switch {
	case id == b.ClusterID, id == 0 && shared:
		r.reportLaterChanges(point)
		return nil

	case id != 0:
		return refuse(fmt.Errorf("%s belongs to cluster %d, not %d", r.file, b.ClusterID, id), "%s", hint)

	case r.sess.Topology == nil:
		return refuseInconclusive(
			fmt.Errorf("cannot verify without a topology that %s belongs to this cluster", r.file),
			"%s", hint,
		)
	}

	return refuse(
		fmt.Errorf("%s belongs to another cluster: none of its stores is in %s", r.file, r.sess.File.Path),
		"%s", hint,
	)
}

// matchTopology warns of each store that is in only one of the
// topology and the backup. It reports whether they share a store.
func (r *restorer) matchTopology(ctx context.Context, saved *cluster.Snapshot) (shared bool) {
	r.sess = r.sess.WithSnapshot(ctx, saved)

	for _, n := range r.sess.Match(saved).Nodes {
		if !n.Store.Gone() || !n.Missing() && n.Instance.Offline {
			shared = true
			continue
		}

		if !n.Missing() { // a Tombstone store has no Regions, and cannot be restarted
			continue
		}

		r.addWarning("newer-store",
			"the backup lacks "+n.Name()+", so queries on its Regions will fail until you restart it",
			advice.New("when PD is back, %s; %v", r.sess.RestartAdvice(&n), advice.AfterRegistration(r.sess.ClusterArgs)))
	}

	// pd resume needs all dropped stores in one command.
	dropped := droppedNodes(r.sess, saved)
	ids := slices.Sorted(slices.Values(session.StoreIDs(dropped)))
	condition := humanize.PluralWord(len(ids), "was removed after the backup, do not start it", "were removed after the backup, do not start them")

	for _, n := range dropped {
		r.addWarning(riskDroppedStores,
			fmt.Sprintf("the backup has %s, but the topology does not, or marks it as scaled in", n.Store),
			advice.New("if %s %s, and resume with: %v",
				cluster.StoresText(ids), condition, advice.PDResume.On(r.sess.ClusterArgs).With(advice.Offline(ids...))))
	}

	return shared
}

// logIn logs in to the hosts of all PDs. With riskMissingPDs, it leaves out the machines on which
// neither SSH nor PD responds, as long as one machine remains.
func (r *restorer) logIn(ctx context.Context, hosts session.Dialer) error {
	var reached []*topology.Instance

	for i, pd := range r.pds {
		_, err := hosts.Host(ctx, session.SSHAddress(pd), !r.sess.HasUserUnits())

		switch {
		case err == nil:
			reached = append(reached, pd)

		case !errors.Is(err, sshexec.ErrUnreachable):
			return err

		case r.isListening(ctx, pd):
			return failure.WithHint(err, "PD is running on that host and may still have its data: fix the SSH login")

		case !slices.Contains(r.opts.Risks, riskMissingPDs), i+1 == len(r.pds) && reached == nil:
			return failure.WithHint(err, "PD may still be running on that host; "+
				"if the host is permanently lost and another PD host is reachable, add "+advice.FlagAcceptRisk+" "+riskMissingPDs)

		default:
			r.addWarning("lost-pd", pd.ID+" does not respond, and will be left out",
				advice.New("after the restore, replace %s: %s, then scale out",
					pd.ID, machine.RemoveCommand(r.sess.Topology.ClusterName, []string{pd.ID}, true)))
		}
	}

	r.hosts, r.pds = hosts, reached

	return nil
}

// isListening reports whether a PD accepts connections on its usual port.
func (r *restorer) isListening(ctx context.Context, pd *topology.Instance) bool {
	return r.sess.ProbePort(ctx, topology.JoinHostPort(pd.Host, pd.Port)) == host.PortOpen
}

// The positions of the steps in restoreSteps.
const (
	stepStop = iota
	stepStartEmpty
	stepWrite // the only step that needs no login
	stepStopAgain
	stepStartRestored
)

// restoreSteps are the steps of a restore. ebb or the operator runs their commands on each host of PD.
var restoreSteps = []struct {
	kind     change.Kind
	text     string
	commands func(*restorer, *topology.Instance) []argv
}{
	{change.StepStopPD, "stop PD on all hosts", (*restorer).stop},
	{
		change.StepStartEmptyPD,
		"move the old data aside, and start empty PDs on a temporary port",
		(*restorer).startEmpty,
	},
	{change.StepWriteBackup, "write the backup into the new PDs", nil},
	{change.StepStopNewPD, "stop PD again on all hosts", (*restorer).stop},
	{change.StepStartPD, "start PD on its usual port", (*restorer).startRestored},
}

// addSteps adds the steps from first on to the plan.
func (r *restorer) addSteps(first int) {
	var steps []change.Step

	for _, s := range restoreSteps {
		steps = append(steps, change.Step{Kind: s.kind, Text: s.text, Do: r.newHostStep(s.commands)})
	}

	steps[stepWrite].Do = r.writeBackup

	// A concurrent restore can have emptied the PDs again. Every TiKV would panic on contact with them.
	steps[stepStartRestored].Recheck = func(ctx context.Context) error {
		found, err := r.findData(ctx)
		if err == nil && len(found.copies) <= len(r.pds)/2 {
			return errConcurrentRestore
		}

		return err
	}

	for i, step := range steps {
		if i >= first && (r.hosts != nil || i == stepWrite) {
			step.Waits = true // an interrupt is safe, because the next run repeats the step
			r.plan.Add(step)
		}
	}

	r.plan.Recheck = func(ctx context.Context) (*change.Plan, error) {
		current, err := r.findNextStep(ctx)
		if err == nil && current != first {
			return nil, &change.ClusterChangedError{Command: opRestore, Changes: []string{"the restore is now at a different step"}}
		}

		if err != nil {
			return nil, err
		}

		if err := r.saveMoment(); err != nil { // only now does the lock exclude the other restores on this machine
			return nil, fmt.Errorf("save the moment of the restore: %w", err)
		}

		return nil, nil
	}
}

// readTenant reads which cluster the PDs at the endpoints contain. It creates a client for each call,
// because a client is pinned to the first cluster ID that it sees, and the ID of new PDs can change.
func (r *restorer) readTenant(ctx context.Context, endpoints []string) (*pdclient.Client, metadata.StoredCluster, error) {
	pd, err := r.env.NewPD(pdclient.Config{
		Endpoints: endpoints,
		Logger:    r.env.Log,
		Now:       r.env.Now,
		TLS:       r.sess.TLS,
		Timeout:   max(r.sess.Options.PDTimeout, session.DefaultPDTimeout), // a slow PD must not count as lost
		UseProxy:  r.sess.Options.UseProxy,
	})
	if err != nil {
		return nil, metadata.StoredCluster{}, err
	}

	tenant, err := metadata.ReadStoredCluster(ctx, pd.Keys())

	return pd, tenant, err
}

// newEndpoints returns the endpoints of the options, or else those of the topology at the new ports.
func (r *restorer) newEndpoints() (endpoints []string) {
	if len(r.sess.Options.PDEndpoints) > 0 {
		return r.sess.Options.PDEndpoints
	}

	for _, pd := range r.pds {
		scheme, _, _ := strings.Cut(pd.PeerURL, "://")
		endpoints = append(endpoints, scheme+"://"+topology.JoinHostPort(pd.ManageHost, r.newPort(pd)))
	}

	return endpoints
}

// newPort returns the client port that a PD uses until it has the metadata. TiKV does not know that port.
func (r *restorer) newPort(pd *topology.Instance) int { return pd.Port%50000 + r.opts.PortOffset }

// errConcurrentRestore reports that the new PDs contain something other than the backup.
var errConcurrentRestore = failure.Refused.New(
	"this backup was not restored: another restore is writing into the new PDs, "+
		"or a TiKV has connected to them",
	"run the same command again to see the remaining steps",
)

// writeBackup waits until the new PDs have elected a leader, and writes the metadata.
func (r *restorer) writeBackup(ctx context.Context) (note string, err error) {
	var pd *pdclient.Client
	var clock time.Time

	err = poll(ctx, r.env, r.env.ProgressOnce, "the new PDs", time.Minute, func() (_ bool, err error) {
		if pd, _, err = r.readTenant(ctx, r.newEndpoints()); err == nil {
			clock, err = pd.Clock(ctx)
		}

		return true, err
	})
	if err != nil {
		return "", err
	}

	restore, err := r.newRestoreAt(clock)
	if err != nil {
		return "", err
	}

	if err := refuseFindings(restore.Findings); err != nil {
		return "", err
	}

	done, err := restore.Write(ctx, pd.Keys())
	if err != nil {
		return "", err
	}

	if !done {
		return "", errConcurrentRestore
	}

	// The audit log is stored in PD, so the restore can only be recorded now.
	operation := state.NewOperation(state.NewHolder(opRestore, r.env.Actor, r.env.PID, pd.Now()), nil)

	return "", operation.End(ctx, pd.KeysOf(r.restore.ClusterID), pd.Now(), state.Done, nil)
}
