package cmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/metadata"
	"ebb/internal/record"
	"ebb/internal/ui"
	"ebb/pdclient"
	"ebb/sshexec"
	"ebb/topology"
)

type pdRestoreOptions struct {
	changeOptions
	sshOptions
	dir, file  string
	portOffset int
	risks      []string
}

const (
	verbPDRestore  = "pd restore"
	riskOldData    = "old-data"
	riskMissingPDs = "missing-pds"

	defaultPortOffset = 10000
)

func newPDRestoreCommand(env *Env) *cobra.Command {
	var opts pdRestoreOptions
	c := &cobra.Command{
		Use:   "restore [CLUSTER]",
		Short: "Restore PD's metadata when all PDs are lost",
		Long: `Write a backup of PD's metadata into new, empty PDs. TiKV keeps running and keeps its
data. ebb takes the latest backup that it finds, shows the steps, and does them on the hosts
of PD. --dry-run shows them with their commands. Where ebb cannot log in, run these by hand.
With -u, ebb only writes the backup into the new PDs at that address.

The new PDs first use another port (12379 in place of 2379), because a running TiKV panics
when it meets a PD with another cluster id. New ids and timestamps are higher than all
earlier ones. PD moves and removes nothing until you run ebb pd resume.

An interrupted restore can be started again with the same command.` +
			exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage, ExitCannotTell, ExitDeclined, ExitPartly,
				ExitUnreachable, ExitLocked, ExitInterrupted),
		Example: `  ebb pd restore prod --dry-run
  ebb pd restore prod --dir /var/lib/ebb`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			if err := opts.checkConfirmable(env); err != nil {
				return err
			}

			return runPDRestore(c.Context(), env, &opts, args)
		},
	}

	opts.registerCluster(c)
	opts.registerConfirm(c)
	opts.sshOptions.register(c)
	registerDir(c, &opts.dir)
	c.Flags().StringVar(&opts.file, "backup", "", "restore this `FILE` (default: the latest one)")

	c.Flags().IntVar(&opts.portOffset, "port-offset", defaultPortOffset,
		"the new PDs first use a port that is `N` above their own")

	registerRisks(c, &opts.risks)

	return c
}

func registerRisks(c *cobra.Command, risks *[]string) {
	c.Flags().StringSliceVar(risks, "accept-risk", nil, "go on in spite of the refusal that names this `RISK`")
}

// pdRestoreDocument is printed by ebb pd restore before it changes anything.
type pdRestoreDocument struct {
	envelope
	render.Restore
}

// restore is one run of ebb pd restore.
type restore struct {
	env  *Env
	opts *pdRestoreOptions
	r    *reporter
	// t is the cluster at its own ports, fresh the new PDs at theirs.
	t, fresh *target
	file     string
	plan     *metadata.Plan
	shown    render.Restore
	hosts    pdHosts
	// newer are the stores of the topology that the backup lacks.
	newer []*topology.Instance
	// overSSH: ebb has logged in to the hosts of PD. Otherwise a person does the steps there.
	overSSH bool
}

func runPDRestore(ctx context.Context, env *Env, opts *pdRestoreOptions, args []string) error {
	t, err := opts.open(env, args)
	if err != nil {
		return err
	}

	t.quiet = true // new PDs have another cluster id, and say so
	x := &restore{env: env, opts: opts, t: t, r: newReporter(env, &opts.outputOptions)}
	if t.topology != nil {
		x.hosts = pdHosts{topology: t.topology, pds: t.topology.WithRole(topology.RolePD), portOffset: opts.portOffset}
	}

	if err := x.load(); err != nil {
		return err
	}

	x.hosts.token = "ebb-" + x.shown.Backup.Began.UTC().Format("20060102T150405")

	var noLogin error

	if t.topology != nil && len(opts.pd) == 0 {
		x.hosts.dialer = env.Hosts(t, &opts.sshOptions)
		defer x.hosts.dialer.Close()

		noLogin = x.hosts.connect(ctx, env, x.accepted(riskMissingPDs))
		x.overSSH = noLogin == nil
	}

	if noLogin != nil {
		x.shown.Warnings = append(x.shown.Warnings, "ebb cannot do the steps on the hosts: "+noLogin.Error())
	}

	return x.run(ctx, noLogin)
}

// run shows the steps that are due, and makes those that it can. noLogin is why a person has to make those on
// the hosts.
func (x *restore) run(ctx context.Context, noLogin error) (err error) {
	if x.fresh, err = x.openFresh(); err != nil {
		return err
	}

	first, err := x.next(ctx)
	if err != nil {
		return err
	}

	steps := x.steps()
	x.shown.Steps = x.show(steps, first)

	err = x.opts.show(ctx, x.env, pdRestoreDocument{head("pd-restore"), x.shown}, func(o *ui.Output) error {
		return render.RestorePlan(o, &x.shown, x.opts.dryRun || !x.overSSH)
	})
	if err != nil {
		return err
	}

	question := "Write this backup into the new PDs?"
	switch {
	case x.overSSH:
		question = "Do these steps?"
	case first > stepWrite, first < stepWrite && x.opts.dryRun:
		return nil
	case first < stepWrite:
		return cannotTell(noLogin,
			strings.Join(append(hintsOf(noLogin), "or do the steps above by hand, in their order"), "; "))
	}

	ok, err := x.opts.ask(ctx, x.r, func() (bool, error) { return x.env.Prompter.Confirm(ctx, question) })
	if err != nil || !ok {
		return err
	}

	done, err := x.apply(ctx, steps, first)
	if err != nil || x.opts.json() {
		return err
	}

	x.r.line("The backup is in PD. Go on:")

	return render.RestoreSteps(x.env.Streams.Out, x.show(steps, first+done), true)
}

func (x *restore) accepted(risk string) bool { return slices.Contains(x.opts.risks, risk) }

// load reads the backup and makes the plan.
func (x *restore) load() (err error) {
	known := x.opts.clusterID // 0 if this machine does not know the cluster
	if known == 0 && x.t.file != nil {
		if known, err = record.ClusterOf(x.env.stateDir(), x.t.file.Path); err != nil {
			return err
		}
	}

	before := ""

	if x.file = x.opts.file; x.file == "" {
		if x.file, before, err = x.latest(known); err != nil {
			return err
		}
	}

	other := "choose another one with --backup"
	if before != "" {
		other = "to take the one before it: --backup " + sshexec.Quote(before)
	}

	backup, err := metadata.Read(x.file)
	if err != nil {
		return refused(fmt.Errorf("the backup cannot be used: %w", err), other)
	}

	x.newer = storesNotIn(backup, x.t.topology)
	if err := x.belongs(backup, known); err != nil {
		return err
	}

	now := x.env.Now()
	if x.plan, err = metadata.NewPlan(backup, now); err != nil {
		return refused(fmt.Errorf("%s: %w", x.file, err), other)
	}

	x.shown = render.Restore{
		Backup:     render.NewBackup(x.file, backup),
		AgeSeconds: now.Sub(backup.Time).Seconds(),
		Warnings:   x.plan.Warnings,
	}

	return nil
}

// latest finds the newest backup of a cluster, and the one before it: in --dir, or wherever ebb
// has saved to.
func (x *restore) latest(known uint64) (newest, before string, err error) {
	dirs := []string{x.opts.dir}
	if x.opts.dir == "" {
		dirs, _ = filepath.Glob(filepath.Join(x.env.metadataDir(), "*")) // the pattern is well formed
		dirs = append(dirs, x.env.metadataDir())
	}

	var files []metadata.File
	for _, dir := range dirs {
		if target, err := os.Readlink(dir); err == nil {
			dir = target
		} else if info, err := os.Stat(dir); err == nil && !info.IsDir() {
			continue
		}

		found, err := metadata.List(dir)
		if err == nil && len(found) == 0 && dir != x.opts.dir && dir != x.env.metadataDir() {
			err = fmt.Errorf("ebb pd backup has saved to %s, and there is no backup now", dir)
		}

		if err != nil {
			return "", "", cannotTell(err,
				"is it mounted? Otherwise name the backup with --backup, or its directory with --dir")
		}

		files = append(files, found...)
	}

	files = slices.DeleteFunc(files, func(f metadata.File) bool { return known != 0 && f.ClusterID != known })
	slices.SortFunc(files, func(a, b metadata.File) int { return b.Time.Compare(a.Time) })

	switch {
	case len(files) == 0:
		return "", "", &usageError{
			errors.New("no backup of this cluster in " + dirs[len(dirs)-1]),
			"name its directory with --dir, or the file with --backup",
		}
	case slices.ContainsFunc(files, func(f metadata.File) bool { return f.ClusterID != files[0].ClusterID }):
		return "", "", &usageError{
			errors.New("there are backups of several clusters"), "choose one with --backup or --cluster-id",
		}
	case len(files) > 1:
		before = files[1].Path
	}

	return files[0].Path, before, nil
}

// belongs refuses a backup of another cluster: a TiKV panics when it meets a PD with the
// id of one. Where nothing tells, a person has to.
func (x *restore) belongs(b *metadata.Backup, known uint64) error {
	hint := fmt.Sprintf("if it is the right one, add --cluster-id %d", b.ClusterID)
	switch {
	case known == b.ClusterID:
		return nil
	case known != 0:
		return refused(fmt.Errorf("%s is of cluster %d, not %d", x.file, b.ClusterID, known), hint)
	case x.t.topology == nil:
		return cannotTell(fmt.Errorf("%s can be of any cluster: without a topology, its stores cannot be compared",
			x.file),
			hint)
	case len(x.newer) < len(x.t.topology.Stores()):
		return nil
	}

	return refused(fmt.Errorf("%s is of another cluster: none of its stores is in %s", x.file, x.t.file.Path), hint)
}

// storesNotIn returns the stores of a topology that a backup does not have, or only as Tombstone. Those that
// were scaled in are not missed.
func storesNotIn(b *metadata.Backup, t *topology.Topology) []*topology.Instance {
	if t == nil {
		return nil
	}

	saved := b.Stores()

	return slices.DeleteFunc(t.Stores(), func(in *topology.Instance) bool {
		return slices.ContainsFunc(saved, func(s metadata.Store) bool {
			return topology.SameAddress(s.Address, in.StoreAddress) && (s.State != "Tombstone" || in.Offline)
		})
	})
}

// refused ends a restore because something says no, cannotTell because nothing says yes.
func refused(err error, hint string) error    { return unchanged(err, hint, ExitNo) }
func cannotTell(err error, hint string) error { return unchanged(err, hint, ExitCannotTell) }

func unchanged(err error, hint string, code ExitCode) error {
	return &codedError{&hintedError{fmt.Errorf("%w; nothing was changed", err), hint}, code}
}

// openFresh makes a client for the new PDs: those of the topology at other ports, or those of -u.
func (x *restore) openFresh() (*target, error) {
	endpoints := slices.Clone(x.opts.pd)
	if len(endpoints) == 0 {
		for _, pd := range x.hosts.pds {
			scheme, _, _ := strings.Cut(pd.PeerURL, "://")
			endpoints = append(endpoints, scheme+"://"+topology.JoinHostPort(pd.ManageHost, x.hosts.newPort(pd)))
		}
	}

	// A PD that is only slow must not be taken for lost.
	pd, err := x.env.NewPD(pdclient.Config{
		Endpoints: endpoints,
		TLS:       x.t.tls,
		Timeout:   20 * time.Second,
		UseProxy:  x.opts.useProxy,
	})

	return &target{tls: x.t.tls, flags: x.t.flags, pd: pd}, err
}

// The steps of a restore, as steps has them.
const (
	stepFirst = iota
	stepEmpty
	stepWrite // the only one that ebb does without a login
	stepStop
	stepReal
	stepsOfEbb
)

// restoreStep is a step of a restore: commands for each host of PD, or one to run here.
type restoreStep struct {
	title    string
	commands func(*topology.Instance) []string
	here     string
}

// steps are all steps of a restore.
func (x *restore) steps() []restoreStep {
	again := "ebb pd restore " + x.t.flags + " --backup " + sshexec.Quote(x.file)
	if x.opts.clusterID != 0 {
		again += fmt.Sprintf(" --cluster-id %d", x.opts.clusterID)
	}

	h := &x.hosts
	if h.portOffset != defaultPortOffset && h.topology != nil {
		again += fmt.Sprintf(" --port-offset %d", h.portOffset)
	}

	steps := []restoreStep{
		{title: "Stop PD on all hosts", commands: h.stop},
		{
			title:    "Start PD empty on another port, where TiKV does not find it; its old data is set aside",
			commands: h.startEmpty,
		},
		{title: "Write the backup into the new PDs", here: again},
		{title: "Stop PD again on all hosts", commands: h.stop},
		{title: "Start PD on its own port", commands: h.startReal},
	}

	for _, in := range x.newer {
		title := fmt.Sprintf("The backup lacks %s, and queries on its Regions fail until it is restarted: on %s run %s",
			in.ID, in.ManageHost, h.systemctl("restart", in))
		steps = append(steps, restoreStep{title: title})
	}

	steps = append(steps,
		restoreStep{title: "When the stores are back, let PD schedule again", here: "ebb pd resume " + x.t.flags},
		restoreStep{title: "Restart the TiDB servers one by one: until then they notice schema changes late"},
	)

	if t := x.t.topology; t != nil && t.ClusterName != "" {
		steps[len(steps)-1].here = "tiup cluster reload " + t.ClusterName + " -R tidb"
	}

	if len(h.gone) > 0 {
		steps = append(steps,
			restoreStep{title: "Replace " + strings.Join(pdNames(h.gone), ", ") + ", which did not answer: tiup cluster scale-in --force, then scale-out"})
	}

	return steps
}

// show describes steps. A person also has to look for PD's data.
func (x *restore) show(steps []restoreStep, first int) []render.RestoreStep {
	steps = steps[first:]

	if first == stepFirst && !x.overSSH {
		look := restoreStep{title: "Look for PD's data on all hosts, with its disk mounted. If a line is printed, stop here and start PD there: one copy is enough, and newer than any backup (docs/metadata.md)"}
		look.commands = func(pd *topology.Instance) []string {
			return []string{hasData(pd, x.plan.ClusterID) + ` && echo "PD's data is here"`}
		}

		steps = append([]restoreStep{look}, steps...)
	}

	var shown []render.RestoreStep
	for _, s := range steps {
		shown = append(shown, render.RestoreStep{Title: s.title, Here: s.here, Hosts: x.hosts.commands(s.commands)})
	}

	return shown
}

// next finds out which step is next.
func (x *restore) next(ctx context.Context) (int, error) {
	now, err := readContent(ctx, x.fresh)
	switch {
	case err == nil:
		return x.nextForNew(ctx, now)
	case ctx.Err() != nil, is[*pdclient.GatewayOffError](err), len(x.opts.pd) > 0:
		return 0, err
	}

	now, err = readContent(ctx, x.t)
	switch {
	case err == nil && now.id == x.plan.ClusterID:
		return x.nextForServing(ctx)
	case err == nil && now.bootstrapped:
		return 0, refused(fmt.Errorf("PD is there, with another cluster: %d, not %d", now.id, x.plan.ClusterID),
			"check the addresses of PD, and whether this is the right backup")
	case ctx.Err() != nil, is[*pdclient.GatewayOffError](err):
		return 0, err
	}

	return x.begin(ctx)
}

// nextForNew is the next step where the new PDs answer.
func (x *restore) nextForNew(ctx context.Context, now pdContent) (int, error) {
	switch {
	case now.id != x.plan.ClusterID && now.bootstrapped:
		return 0, refused(fmt.Errorf("the PD at the new port has a cluster already: %d", now.id),
			"if that is another cluster's PD, choose a free port with --port-offset; if an empty TiKV has found the new PDs, stop both and run the command again")
	case now.id != x.plan.ClusterID:
		return x.together(ctx)
	case len(x.opts.pd) > 0 && x.serves(ctx):
		return x.nextForServing(ctx)
	case !strings.HasPrefix(now.restored, x.plan.Mark):
		return 0, refused(errors.New("the new PDs have this cluster already, and not from this backup"),
			"to go on with that backup, name it with --backup; to take this one, stop the new PDs and add --accept-risk "+riskOldData)
	}

	return stepStop, nil
}

// serves reports whether the PDs of -u work for the cluster. Until they are restarted, restored ones have
// another id in memory.
func (x *restore) serves(ctx context.Context) bool {
	members, err := x.fresh.pd.Members(ctx)
	return err == nil && members.ClusterID == x.plan.ClusterID
}

// nextForServing is the next step where PD works: some may not have been started at their own ports.
func (x *restore) nextForServing(ctx context.Context) (int, error) {
	if x.overSSH {
		if moved, err := x.hosts.moved(ctx); moved || err != nil {
			return stepReal, err
		}
	}

	if x.opts.dryRun {
		x.r.line("PD has this cluster and needs no restore. After a loss of PD, the steps would be:")
		return stepFirst, nil
	}

	return 0, refused(errors.New("PD has this cluster: there is nothing to restore"),
		"if it was restored just now, switch scheduling on: ebb pd resume "+x.t.flags)
}

// begin is the first step, unless a host can have PD's data: one copy is enough to get everything back.
// Only a restore of this backup that was cut off after its last write goes on.
func (x *restore) begin(ctx context.Context) (int, error) {
	if !x.overSSH || x.accepted(riskOldData) {
		return stepFirst, nil
	}

	instead := "; if its data is of no use: --accept-risk " + riskOldData

	found, err := x.hosts.findData(ctx, x.plan)
	switch {
	case err != nil:
		return 0, cannotTell(err, "look for it by hand"+instead)
	case len(found.copies) == 0 && len(found.unmounted) > 0:
		return 0, cannotTell(errors.New(strings.Join(found.unmounted, "; ")), "mount it, and start PD"+instead)
	case len(found.copies) == 0:
		return stepFirst, nil
	case found.restored == len(found.copies) && found.majority:
		if moved, err := x.hosts.moved(ctx); moved || err != nil {
			return stepStop, err
		}
	}

	return 0, refused(errors.New(strings.Join(found.copies, "; ")),
		"start PD there: one copy is enough, and newer than any backup (docs/metadata.md)"+instead)
}

// together makes sure that all new PDs were started, and are one cluster.
func (x *restore) together(ctx context.Context) (int, error) {
	members, err := x.fresh.pd.EtcdMembers(ctx)
	if err != nil {
		return 0, err
	}

	started := 0
	for _, m := range members {
		if len(m.ClientURLs) > 0 {
			started++
		}
	}

	all := max(len(x.hosts.pds), len(x.opts.pd))
	switch {
	case started < all && x.overSSH:
		return x.begin(ctx)
	case started >= all || x.accepted(riskMissingPDs):
		return stepWrite, nil
	}

	return 0, refused(fmt.Errorf("only %d of the %d new PDs have found each other", started, all),
		"empty their data directories, and start all with the same --initial-cluster; if a machine is lost: --accept-risk "+riskMissingPDs)
}

// pdContent is what the PDs at some addresses have.
type pdContent struct {
	id           uint64
	bootstrapped bool   // the cluster has a store
	restored     string // the mark of the restore that wrote it
}

func readContent(ctx context.Context, t *target) (c pdContent, err error) {
	etcd := t.pd.Keys()
	id, err := etcd.Value(ctx, metadata.ClusterIDKey)
	if err != nil {
		return c, err
	}

	c.id = metadata.Number(id)
	raft, err := etcd.Value(ctx, metadata.RaftKey(c.id))
	if err != nil {
		return c, err
	}

	mark, err := etcd.Value(ctx, metadata.RestoredKey)
	c.bootstrapped, c.restored = raft != nil, string(mark)

	return c, err
}

// apply makes the steps from one on: those on hosts only with a login. It returns their number.
func (x *restore) apply(ctx context.Context, steps []restoreStep, first int) (done int, err error) {
	// There is no PD yet that could keep out others, so it is this machine that does.
	keys := &record.File{Path: filepath.Join(x.env.stateDir(), "record", fmt.Sprint(x.plan.ClusterID))}
	ctx, release, err := record.Lock(ctx, keys, record.ClusterLock, x.env.holder(verbPDRestore), x.env.Sleep, func(other *record.Holder) {
		x.r.once(fmt.Sprintf("waiting for %s of %s", other.Verb, other.Actor))
	})
	if err != nil {
		return 0, err
	}
	defer release()

	if now, err := x.next(ctx); err != nil {
		return 0, err
	} else if now != first {
		return 0, refused(errors.New("PD has changed since this plan was made"),
			"run the same command again for a new plan")
	}

	plan := change.Plan{Verb: verbPDRestore}
	for i := first; i < stepsOfEbb && (i == stepWrite || x.overSSH); i++ {
		do := func(ctx context.Context) (string, error) { return "", x.do(ctx, i, &steps[i]) }
		plan.Add(change.Step{
			Kind:  "restore",
			Text:  steps[i].title,
			Waits: true,
			Do:    do,
		}) // an interrupt ends it: the same command goes on
	}

	unrecorded := func(*change.Step) error { return nil } // there is no record yet

	_, err = plan.Run(ctx, unrecorded, func(o change.Outcome) {
		if o.Result == change.Done && !x.opts.json() {
			_ = render.Outcome(x.env.Streams.Err, o) // a terminal that is gone
		}
	})

	return len(plan.Steps), err
}

// do makes a step. No PD is started at its own port unless most have the cluster: a restore from another
// machine can have emptied them again, and every TiKV would panic.
func (x *restore) do(ctx context.Context, number int, step *restoreStep) error {
	switch number {
	case stepWrite:
		return x.write(ctx)
	case stepReal:
		found, err := x.hosts.findData(ctx, x.plan)
		if err != nil {
			return err
		}

		if !found.majority {
			return x.overtaken(pdContent{})
		}
	}

	return x.hosts.do(ctx, step.commands)
}

// write puts the metadata into the new PDs. They see nothing of it until the last transaction, so
// a restore that was cut off can be started again by anyone. Of two at the same time the later one
// goes on, because each transaction needs the mark of its own run.
func (x *restore) write(ctx context.Context) (err error) {
	if x.fresh, err = x.openFresh(); err != nil { // they can have been started anew
		return err
	}

	if err := awaitPD(ctx, x.env, x.r, x.fresh, time.Minute); err != nil {
		return err
	}

	if err := x.compareClocks(ctx); err != nil {
		return err
	}

	before, err := readContent(ctx, x.fresh)
	if err != nil || before.bootstrapped {
		return cmp.Or(err, x.overtaken(before))
	}

	mark := x.plan.Mark + " " + rand.Text()
	done, err := x.transact(ctx, before.id, mark)
	if err != nil {
		return err
	}

	if !done { // or the answer to the last transaction was lost
		now, err := readContent(ctx, x.fresh)
		if err != nil || now.id != x.plan.ClusterID || now.restored != mark {
			return cmp.Or(err, x.overtaken(now))
		}
	}

	o := record.NewOperation(x.env.holder(verbPDRestore), nil) // the record itself was restored just now

	return o.End(ctx, x.fresh.pd.Keys(), x.env.Now(), ExitDone.String(), nil)
}

// transact makes the transactions of a restore, as long as the new PDs have the id that they gave
// themselves, no cluster, and the mark of this run.
func (x *restore) transact(ctx context.Context, newID uint64, mark string) (done bool, err error) {
	etcd := x.fresh.pd.Keys()
	conditions := []pdclient.Compare{
		{Key: metadata.ClusterIDKey, Value: binary.BigEndian.AppendUint64(nil, newID)},
		{Key: metadata.RaftKey(newID), Absent: true},
		{Key: metadata.RaftKey(x.plan.ClusterID), Absent: true},
	}

	done, err = etcd.Txn(ctx, conditions, []pdclient.KV{{Key: []byte(metadata.RestoredKey), Value: []byte(mark)}}, nil)
	if !done || err != nil {
		return false, err
	}

	conditions = append(conditions, pdclient.Compare{Key: metadata.RestoredKey, Value: []byte(mark)})
	done, err = etcd.Txn(ctx, conditions, nil, metadata.Leftovers(x.plan.ClusterID))
	for _, part := range append(x.plan.Parts(), x.plan.Last) {
		if !done || err != nil {
			break
		}

		puts := make([]pdclient.KV, len(part))
		for i, k := range part {
			puts[i] = pdclient.KV{Key: k.Key, Value: k.Value}
		}

		done, err = etcd.Txn(ctx, conditions, puts, nil)
	}

	return done, err
}

// compareClocks refuses to write timestamps that are ahead of PD's clock: PD would give out hardly
// any new ones until its clock has caught up, and nothing sets them back.
func (x *restore) compareClocks(ctx context.Context) error {
	clock, err := x.fresh.pd.Clock(ctx)
	if err != nil {
		return err
	}

	if behind := x.env.Now().Sub(clock); behind > 10*time.Second {
		return &codedError{
			fmt.Errorf("the clocks of PD and of this machine differ by %s, and PD's timestamps depend on them: correct the one that is wrong",
				ui.Age(behind)),
			ExitCannotTell,
		}
	}

	return nil
}

// overtaken refuses to write into PDs that are not new any more.
func (x *restore) overtaken(now pdContent) error {
	who := "another restore writes into the new PDs"
	if now.bootstrapped && now.id != x.plan.ClusterID {
		who = "a TiKV has found the new PDs, and made a cluster"
	}

	return &codedError{
		&hintedError{
			errors.New(who + "; this backup is not in PD"),
			"run the same command again to see what is left to do",
		},
		ExitNo,
	}
}
