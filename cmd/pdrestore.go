package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/failure"
	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/metadata"
	"ebb/internal/reconcile"
	"ebb/internal/record"
	"ebb/internal/session"
	"ebb/internal/shellword"
	"ebb/pdclient"
	"ebb/sshexec"
	"ebb/topology"
)

// pdRestore is one run of ebb pd restore.
type pdRestore struct {
	changeOptions
	session.SSHOptions
	dir, file  string
	portOffset int
	risks      []string

	env     *Env
	r       *reporter
	t       *session.Session
	restore *metadata.Restore
	plan    *change.Plan
	token   string // of the new PDs

	// pds are those of the topology, without the lost machines.
	pds []*topology.Instance
	// hosts is nil without a login, and noLogin says why. A person then makes the steps on the hosts.
	hosts   session.Dialer
	noLogin error
}

const (
	verbPDRestore  = "pd restore"
	riskOldData    = "old-data"
	riskMissingPDs = "missing-pds"
)

func newPDRestoreCommand(env *Env) *cobra.Command {
	x := &pdRestore{env: env}
	x.r = newReporter(env, &x.changeOptions)

	c := &cobra.Command{
		Use:   "restore [CLUSTER]",
		Short: "Restore PD's metadata when all PDs are lost",
		Long: `Write a backup of PD's metadata into new, empty PDs. TiKV keeps running and keeps its
data. ebb takes the latest backup that it finds, shows the steps, and does them on the hosts
of PD. --dry-run also shows their shell commands: run them by hand where ebb cannot log in.
With -u, ebb only writes the backup into the new PDs at that address.

The new PDs first use another port (12379 in place of 2379), because a running TiKV panics
when it meets a PD with another cluster id. New ids and timestamps are higher than all
earlier ones. PD moves and removes nothing until you run ebb pd resume.

An interrupted restore can be started again with the same command.` +
			changingStatus(),
		Example: `  ebb pd restore prod --dry-run
  ebb pd restore prod --dir /var/lib/ebb`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return x.r.end(x.run(c.Context(), args), false)
		},
	}

	x.registerCluster(c)
	x.registerConfirm(c)
	registerSSHFlags(c, &x.SSHOptions)
	registerDir(c, &x.dir)
	registerRisks(c, &x.risks)
	c.Flags().BoolVarP(&x.verbose, "verbose", "v", false, "also list the checks that passed")
	c.Flags().StringVar(&x.file, "backup", "", "restore this `FILE` (default: the latest one)")
	c.Flags().IntVar(&x.portOffset, "port-offset", 10000,
		"the new PDs first use a port that is `N` above their own")

	return c
}

func registerRisks(c *cobra.Command, risks *[]string) {
	c.Flags().StringSliceVar(risks, "accept-risk", nil,
		"go on in spite of the refusal that names this `RISK`")
}

// refused ends a command because something says no, cannotTell because nothing says yes.
func refused(err error, hint string) error    { return unchanged(err, hint, failure.Refused) }
func cannotTell(err error, hint string) error { return unchanged(err, hint, failure.Inconclusive) }

func unchanged(err error, hint string, kind failure.Kind) error {
	return kind.Wrap(fmt.Errorf("%w; nothing was changed", err), hint)
}

func (x *pdRestore) run(ctx context.Context, args []string) (err error) {
	x.t, err = x.open(x.env, args)
	if err = cmp.Or(x.checkConfirmable(x.env), err); err != nil {
		return err
	}

	x.t.SkipClusterCheck = true // new PDs have another cluster id

	if err := x.load(ctx); err != nil {
		return err
	}

	if err := x.checkNewPorts(); err != nil {
		return err
	}

	if len(x.pds) > 0 && len(x.PDEndpoints) == 0 {
		hosts := x.env.Hosts(x.t, &x.SSHOptions)
		defer hosts.Close()

		x.noLogin = x.logIn(ctx, hosts)
		if x.noLogin != nil {
			x.warn("no-login", "ebb cannot do the steps on the hosts: "+x.noLogin.Error(),
				advice.Text("make the steps on the hosts by hand"))
		}
	}

	first, err := x.next(ctx)
	if err == nil {
		x.addSteps(first)
		err = x.r.Confirm(ctx, &reconcile.Confirmation{Plan: x.plan, Question: "Restore this backup?"})
	}

	switch {
	case err == nil:
		return x.apply(ctx)

	case x.dryRun && len(x.PDEndpoints) == 0 && (errors.Is(err, reconcile.ErrDryRun) || errors.Is(err, x.noLogin)):
		x.showCommands(first)
	}

	return cmp.Or(x.env.Streams.Out.Failure(), err)
}

// warn adds to the plan what a person has to do when PD is back.
func (x *pdRestore) warn(name, summary string, next advice.Advice) {
	f := finding.Finding{Name: name, Result: finding.Warning, Summary: summary, Next: next}
	x.plan.Findings = append(x.plan.Findings, f)
}

// apply makes the steps. There is no PD yet that could keep out others, so it is this machine that does.
func (x *pdRestore) apply(ctx context.Context) error {
	keys := &record.FileKeys{
		Path: filepath.Join(x.env.StateDir, "record", fmt.Sprint(x.restore.ClusterID)),
	}
	waiting := func(other *record.Holder) { x.r.line("waiting for %s of %s", other.Verb, other.Actor) }

	ctx, release, err := record.Lock(
		ctx,
		keys,
		record.ClusterLock,
		record.NewHolder(verbPDRestore, x.env.Actor, x.env.PID, x.env.Now()),
		x.env.Now,
		x.env.Sleep,
		waiting,
	)
	if err != nil {
		return err
	}
	defer release()

	unrecorded := func(*change.Step) error { return nil }
	if _, err := x.plan.Run(ctx, unrecorded, x.r.step); err != nil {
		return err
	}

	x.r.line("The backup is in PD. Go on:")

	if x.noLogin != nil {
		x.showCommands(stepStopAgain)
	}

	if len(x.PDEndpoints) > 0 {
		x.env.say(kindHint, "restart all PDs, and let the stores reach them")
	}

	for _, f := range x.plan.Findings[1:] {
		x.env.say(kindHint, "%s", f.Next)
	}

	x.env.say(kindHint, "when the stores are back, let PD schedule again: ebb pd resume %s", x.t.Flags)
	x.env.say(kindHint, "then restart the TiDB servers one by one: they notice schema changes late")

	return x.env.Streams.Out.Failure()
}

// load reads the backup. It refuses one of another cluster: a TiKV panics when it meets a PD with the
// id of one. Where nothing tells, a person has to.
func (x *pdRestore) load(ctx context.Context) (err error) {
	id := x.ClusterID // 0 if this machine does not know the cluster
	if id == 0 && x.t.File != nil {
		if id, err = record.ClusterOf(x.env.StateDir, x.t.File.Path); err != nil {
			return err
		}
	}

	files := []string{x.file}
	if x.file == "" {
		if files, err = findBackups(cmp.Or(x.dir, x.env.MetadataDir()), id); err != nil {
			return err
		}
	}

	x.file = files[0]

	b, err := metadata.Read(x.file)
	if err == nil {
		x.restore, err = metadata.NewRestore(b, x.env.Now())
	}

	if err != nil {
		hint := "choose another one with --backup"
		if len(files) > 1 {
			hint = "to take the one before it: --backup " + shellword.Quote(files[1])
		}

		return refused(fmt.Errorf("%s cannot be used: %w", x.file, err), hint)
	}

	age := humanize.Age(x.env.Now().Sub(b.Time))
	x.token = b.Time.UTC().Format("ebb-20060102T150405")
	x.plan = &change.Plan{
		SchemaVersion: cluster.SchemaVersion,
		Verb:          verbPDRestore,
		ClusterID:     b.ClusterID,
		Findings:      x.restore.Findings,
		View: change.View{
			Title: fmt.Sprintf("restore a backup that is %s old: %s", age, b.Contents(x.file)),
		},
	}

	shared := x.t.Topology != nil && x.matchTopology(ctx, &cluster.Snapshot{Stores: b.Stores()})
	hint := fmt.Sprint("if it is the right one, add --cluster-id ", b.ClusterID)

	switch {
	case id == b.ClusterID, id == 0 && shared:
		return nil

	case id != 0:
		return refused(fmt.Errorf("%s is of cluster %d, not %d", x.file, b.ClusterID, id), hint)

	case x.t.Topology == nil:
		return cannotTell(
			fmt.Errorf("%s can be of any cluster: there is no topology to compare", x.file),
			hint,
		)
	}

	return refused(
		fmt.Errorf("%s is of another cluster: none of its stores is in %s", x.file, x.t.File.Path),
		hint,
	)
}

// matchTopology takes the PDs from the topology, and reports whether it shares a store with the
// backup. Its other stores have to register again, but for those that were scaled in.
func (x *pdRestore) matchTopology(ctx context.Context, saved *cluster.Snapshot) (shared bool) {
	x.pds = x.t.Topology.WithRole(topology.RolePD)
	x.t.MatchAddresses(ctx, saved)

	for _, n := range x.t.Match(saved).Nodes {
		if !n.Store.Gone() || !n.Missing() && n.Instance.Offline {
			shared = true
			continue
		}

		x.warn("newer-store",
			"the backup lacks "+n.Name()+", and queries on its Regions fail until it is restarted",
			advice.Text("when PD is back, "+x.t.RestartAdvice(&n)))
	}

	for _, s := range droppedStores(x.t, saved) {
		x.warn(riskDroppedStores,
			fmt.Sprintf("the backup has %s, but the topology does not, or marks it as scaled in", s),
			advice.New("if store %d was removed after the backup, do not start it, "+
				"and resume with: %v", s.ID, advice.PDResume.On(x.t.Flags).With(advice.Offline(s.ID))))
	}

	return shared
}

// logIn logs in to all hosts of PD. If that risk is accepted, it does without machines on which
// neither SSH nor PD answers.
func (x *pdRestore) logIn(ctx context.Context, hosts session.Dialer) error {
	var reached []*topology.Instance

	for i, pd := range x.pds {
		_, err := hosts.Host(ctx, session.SSHAddress(pd), !x.t.HasUserUnits())

		switch {
		case err == nil:
			reached = append(reached, pd)

		case !errors.Is(err, sshexec.ErrUnreachable):
			return err

		case x.env.ProbePort(ctx, topology.JoinHostPort(pd.ManageHost, pd.Port)) == decommission.PortOpen:
			return failure.WithHint(err, "PD runs there, and can have its data: repair the login")

		case !slices.Contains(x.risks, riskMissingPDs), i+1 == len(x.pds) && reached == nil:
			return failure.WithHint(err, "PD can still run there. "+
				"If the machine is lost, and another one is not: --accept-risk "+riskMissingPDs)

		default:
			x.warn("lost-pd", pd.ID+" does not answer, and is left out",
				advice.Text("replace "+pd.ID+": tiup cluster scale-in --force, then scale-out"))
		}
	}

	x.hosts, x.pds = hosts, reached

	return nil
}

// The positions of the steps in restoreSteps.
const (
	stepStop = iota
	stepStartEmpty
	stepWrite // the only one that ebb makes without a login
	stepStopAgain
	stepStartReal
)

// restoreSteps are the steps of a restore. ebb runs their commands on each host of PD, or a person does.
var restoreSteps = []struct {
	kind     change.Kind
	text     string
	commands func(*pdRestore, *topology.Instance) []argv
}{
	{"stop-pd", "stop PD on all hosts", (*pdRestore).stop},
	{
		"start-empty-pd",
		"start PD empty on another port, where TiKV does not find it; its old data is set aside",
		(*pdRestore).startEmpty,
	},
	{"write-backup", "write the backup into the new PDs", nil},
	{"stop-new-pd", "stop PD again on all hosts", (*pdRestore).stop},
	{"start-pd", "start PD on its own port", (*pdRestore).startReal},
}

// showCommands prints the steps from one on, so that a person can paste them on the hosts.
func (x *pdRestore) showCommands(first int) {
	if x.json() {
		return
	}

	out := x.env.Streams.Out
	show := func(text string, commands func(*pdRestore, *topology.Instance) []argv) {
		out.Blank()
		out.Printf("# %s\n", text)

		script := func(pd *topology.Instance) string {
			return cluster.Join(commands(x, pd), " &&\n") // a PD must not start if its port was not changed
		}

		for _, alike := range lists.Groups(x.pds, script) {
			hosts := lists.Map(alike, func(pd *topology.Instance) string { return pd.ManageHost })
			out.Printf("# on %s:\n%s\n", strings.Join(hosts, ", "), script(alike[0]))
		}
	}

	user := "root"
	if x.t.HasUserUnits() {
		user = x.t.Topology.User
	}

	out.Title("By hand, as " + user + ". Finish each step on all hosts before the next one.")

	if first == stepStop {
		show("mount PD's disk. If a host counts more than 0, it has PD's data: start PD there instead",
			(*pdRestore).countData)
	}

	for _, step := range restoreSteps[first:] {
		if step.commands == nil {
			out.Printf("\n# %s: here, run the same command without --dry-run, until it succeeds\n", step.text)
		} else {
			show(step.text, step.commands)
		}
	}
}

// addSteps plans the steps from one on.
func (x *pdRestore) addSteps(first int) {
	var steps []change.Step

	for _, s := range restoreSteps {
		steps = append(steps, change.Step{Kind: s.kind, Text: s.text, Do: x.onHosts(s.commands)})
	}

	steps[stepWrite].Do = x.write

	// A restore from another machine can have emptied the PDs again, and every TiKV would panic.
	steps[stepStartReal].Guard = func(ctx context.Context) error {
		found, err := x.findData(ctx)
		if err == nil && len(found.copies) <= len(x.pds)/2 {
			return errOvertaken
		}

		return err
	}

	for i, step := range steps {
		if i >= first && (x.hosts != nil || i == stepWrite) {
			step.Waits = true // an interrupt ends it: the same command goes on
			x.plan.Add(step)
		}
	}

	x.plan.Unmoved = func(ctx context.Context) error {
		now, err := x.next(ctx)
		if err == nil && now != first {
			return &change.MovedError{Verb: verbPDRestore, Changes: []string{"another step is due"}}
		}

		return err
	}
}

// ask makes a client for some PDs, and reads which cluster they hold. A client stays with the first
// cluster id that it sees, and new PDs can have been started anew.
func (x *pdRestore) ask(ctx context.Context, endpoints []string) (*pdclient.Client, metadata.Tenant, error) {
	pd, err := x.env.NewPD(pdclient.Config{
		Endpoints: endpoints,
		Logger:    x.env.Log,
		TLS:       x.t.TLS,
		Timeout:   max(x.PDTimeout, session.DefaultPDTimeout), // a slow PD must not be taken for lost
		UseProxy:  x.UseProxy,
	})
	if err != nil {
		return nil, metadata.Tenant{}, err
	}

	tenant, err := metadata.ReadTenant(ctx, pd.Keys())

	return pd, tenant, err
}

// newEndpoints are those of -u, or else the PDs of the topology at their new ports.
func (x *pdRestore) newEndpoints() (endpoints []string) {
	if len(x.PDEndpoints) > 0 {
		return x.PDEndpoints
	}

	for _, pd := range x.pds {
		scheme, _, _ := strings.Cut(pd.PeerURL, "://")
		endpoints = append(endpoints, scheme+"://"+topology.JoinHostPort(pd.ManageHost, x.newPort(pd)))
	}

	return endpoints
}

// newPort is the client port of a new PD until it has its metadata. TiKV does not find it there.
func (x *pdRestore) newPort(pd *topology.Instance) int { return pd.Port%50000 + x.portOffset }

// next finds out which step is due: from the new PDs, from those at the real ports, or from the hosts.
func (x *pdRestore) next(ctx context.Context) (int, error) {
	pd, tenant, err := x.ask(ctx, x.newEndpoints())
	if err == nil {
		return x.nextForNew(ctx, pd, tenant)
	}

	if len(x.PDEndpoints) > 0 || len(x.pds) == 0 || is[*pdclient.GatewayOffError](err) {
		return 0, err
	}

	_, tenant, err = x.ask(ctx, x.t.Topology.PDEndpoints())

	switch {
	case ctx.Err() != nil, is[*pdclient.GatewayOffError](err):
		return 0, cmp.Or(ctx.Err(), err)

	case tenant.ID == x.restore.ClusterID:
		return x.nextForServing(ctx)

	case tenant.Bootstrapped:
		return 0, refused(
			fmt.Errorf("PD is there, with another cluster: %d, not %d",
				tenant.ID, x.restore.ClusterID),
			"check the addresses of PD, and whether this is the right backup",
		)
	}

	return x.nextForLost(ctx)
}

// nextForNew is the next step where the new PDs answer.
func (x *pdRestore) nextForNew(
	ctx context.Context, pd *pdclient.Client, tenant metadata.Tenant,
) (int, error) {
	if tenant.ID == x.restore.ClusterID {
		// Until they are restarted, restored PDs have another id in memory.
		if m, err := pd.Members(ctx); len(x.PDEndpoints) > 0 && err == nil && m.ClusterID == tenant.ID {
			return x.nextForServing(ctx)
		}

		if strings.HasPrefix(tenant.Mark, x.restore.Mark) {
			return stepStopAgain, nil
		}

		return 0, refused(errors.New("the new PDs have this cluster already, and not from this backup"),
			"to go on with that backup, name it with --backup; "+
				"to take this one, stop the new PDs and add --accept-risk "+riskOldData)
	}

	if tenant.Bootstrapped {
		return 0, refused(fmt.Errorf("the PD at the new port has a cluster already: %d", tenant.ID),
			"if that is another cluster's PD, choose a free port with --port-offset; "+
				"if an empty TiKV has found the new PDs, stop both and run the command again")
	}

	members, err := pd.EtcdMembers(ctx)
	started, all := 0, max(len(x.pds), len(x.PDEndpoints))

	for _, m := range members {
		started += min(len(m.ClientURLs), 1)
	}

	switch {
	case err != nil, started >= all:
		return stepWrite, err

	case x.hosts != nil:
		return x.nextForLost(ctx)

	case slices.Contains(x.risks, riskMissingPDs):
		return stepWrite, nil
	}

	return 0, refused(fmt.Errorf("only %d of the %d new PDs have found each other", started, all),
		"empty their data directories, and start all with the same --initial-cluster; "+
			"if a machine is lost: --accept-risk "+riskMissingPDs)
}

// nextForServing is the next step where PD works: some may not have been started at their own ports.
func (x *pdRestore) nextForServing(ctx context.Context) (int, error) {
	if x.hosts != nil {
		if found, err := x.findData(ctx); found.atNewPort || err != nil {
			return stepStartReal, err
		}
	}

	if x.dryRun {
		x.r.line("PD has this cluster and needs no restore. After a loss of PD, the steps would be:")

		return stepStop, nil
	}

	return 0, refused(errors.New("PD has this cluster: there is nothing to restore"),
		"if it was restored just now, switch scheduling on: ebb pd resume "+x.t.Flags)
}

// nextForLost is the first step, unless a host can have PD's data. Only a restore of this backup that
// was cut off after its last write goes on with such data.
func (x *pdRestore) nextForLost(ctx context.Context) (int, error) {
	if x.hosts == nil {
		ways := append(failure.Hints(x.noLogin), "or make the steps by hand: --dry-run shows their commands")

		return 0, cannotTell(x.noLogin, strings.Join(ways, "; "))
	}

	if slices.Contains(x.risks, riskOldData) {
		return stepStop, nil
	}

	const instead = "; if its data is of no use: --accept-risk " + riskOldData

	switch found, err := x.findData(ctx); {
	case err != nil:
		return 0, cannotTell(err, "look for it by hand"+instead)

	case found.atNewPort && found.restored == len(found.copies) && found.restored > len(x.pds)/2:
		return stepStopAgain, nil

	case len(found.copies) > 0:
		return 0, refused(errors.New(strings.Join(found.copies, "; ")),
			"start PD there: one copy is enough, and newer than any backup (docs/metadata.md)"+instead)

	case found.unmounted != nil:
		return 0, cannotTell(found.unmounted, "mount it, and start PD"+instead)
	}

	return stepStop, nil
}

var errOvertaken = failure.Refused.New(
	"another restore writes into the new PDs, or a TiKV has found them; "+
		"this backup is not in PD",
	"run the same command again to see what is left to do",
)

// write puts the metadata into the new PDs, once they have elected a leader.
func (x *pdRestore) write(ctx context.Context) (note string, err error) {
	var pd *pdclient.Client
	var clock time.Time

	err = x.r.await(ctx, "the new PDs", time.Minute, func() (_ bool, err error) {
		if pd, _, err = x.ask(ctx, x.newEndpoints()); err == nil {
			clock, err = pd.Clock(ctx)
		}

		return true, err
	})
	if err != nil {
		return "", err
	}

	// With timestamps that are ahead of its clock, PD gives out hardly any new ones until it has
	// caught up, and nothing sets them back.
	if behind := x.env.Now().Sub(clock); behind > 10*time.Second {
		err := fmt.Errorf("the clocks of PD and of this machine differ by %s, and PD's timestamps "+
			"depend on them: correct the one that is wrong", humanize.Age(behind))

		return "", failure.Inconclusive.Wrap(err, "")
	}

	if done, err := x.restore.Write(ctx, pd.Keys()); !done || err != nil {
		return "", cmp.Or[error](err, errOvertaken)
	}

	// The record itself was restored just now.
	operation := record.NewOperation(record.NewHolder(verbPDRestore, x.env.Actor, x.env.PID, x.env.Now()), nil)

	return "", operation.End(ctx, pd.KeysOf(x.restore.ClusterID), x.env.Now(), ExitDone.String(), nil)
}
