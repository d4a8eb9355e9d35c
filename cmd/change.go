package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/record"
	"ebb/internal/ui"
	"ebb/operators"
	"ebb/pdclient"
	"ebb/topology"
	"ebb/topology/file"
)

// changeOptions are the flags of every verb that changes something.
type changeOptions struct {
	selection
	outputOptions
	yes     bool
	dryRun  bool
	verbose bool
	// choice is what to offer when -N names nothing; nil: the verb does without it.
	choice *choice
	// keepsTopology is set for a verb that can do without an edit of the topology, and
	// needsTopology says why a verb cannot do without the topology itself.
	keepsTopology bool
	needsTopology string
}

func (o *changeOptions) register(c *cobra.Command) {
	o.selection.register(c)
	o.registerConfirm(c)
	c.Flags().BoolVarP(&o.verbose, "verbose", "v", false, "also list the checks that passed")
}

// registerConfirm is register for verbs that do not take their nodes from -N.
func (o *changeOptions) registerConfirm(c *cobra.Command) {
	o.changes = true
	o.outputOptions.register(c)
	c.Flags().BoolVarP(&o.yes, "yes", "y", false, "do not ask for confirmation")
	c.Flags().BoolVar(&o.dryRun, "dry-run", false, "show the plan and stop")
}

// mayChoose reports whether the nodes can be chosen from a list: there is a terminal,
// and no flag that scripts use.
func (o *changeOptions) mayChoose(env *Env) bool {
	return env.Streams.CanPrompt() && !o.yes && o.format == outputText && o.filter == ""
}

// check finds the mistakes that need no reading.
func (o *changeOptions) check(env *Env, c *cobra.Command) error {
	if len(o.nodes) == 0 && (o.choice == nil || !o.mayChoose(env)) {
		return &usageError{errors.New("no node given"), fmt.Sprintf("name the nodes with -N, as ebb display has them; see %s --help", c.CommandPath())}
	}
	return o.checkConfirmable(env)
}

// checkConfirmable refuses to begin what could not be confirmed.
func (o *changeOptions) checkConfirmable(env *Env) error {
	if !o.yes && !o.dryRun && !env.Streams.CanPrompt() {
		return &usageError{errors.New("cannot ask for confirmation: this is no terminal"), "confirm with --yes, or look first with --dry-run"}
	}
	return nil
}

// read opens the cluster and reads it, for a verb that is about to change it.
func (o *changeOptions) read(ctx context.Context, env *Env, args []string) (*target, *cluster.Snapshot, error) {
	t, err := o.open(env, args)
	if err != nil {
		return nil, nil, err
	}
	if t.file == nil && o.needsTopology != "" {
		return nil, nil, &usageError{errors.New(o.needsTopology), "name a tiup cluster, or use -t topology.yaml"}
	}
	if t.file != nil && !o.keepsTopology {
		// tiup itself refuses most things while it is in the middle of a scale-out.
		if err := t.file.CheckScaleOut(); err != nil {
			return nil, nil, err
		}
	}
	snap, err := t.read(ctx, env)
	return t, snap, err
}

// readStores is read for a verb about stores: those of -N, or those that are chosen at a
// terminal.
func (o *changeOptions) readStores(ctx context.Context, env *Env, args []string) (*target, *cluster.Snapshot, []topology.Node, error) {
	t, snap, err := o.read(ctx, env, args)
	if err != nil {
		return nil, nil, nil, err
	}
	names := o.nodes
	if len(names) == 0 { // check has seen that there is a terminal
		eligible := t.nodesThat(snap, o.choice.eligible)
		if len(eligible) == 0 {
			return nil, nil, nil, o.choice.nothing(env)
		}
		if names, snap, err = env.choose(ctx, t, snap, o.choice.question, eligible); err != nil {
			return nil, nil, nil, err
		}
	}
	nodes, err := t.stores(snap, names)
	return t, snap, nodes, err
}

// notRemoved finds nodes, and leaves out those that an earlier run has removed already.
func (e *Env) notRemoved(ctx context.Context, t *target, snap *cluster.Snapshot, names []string) ([]topology.Node, error) {
	known, err := e.removedHosts(ctx, t, clusterIDOf(snap))
	if err != nil {
		return nil, err
	}
	match := topology.MatchStores(t.topology, snap.Stores)
	match.TombstonesToo = true
	agreed, err := record.ReadAgreements(ctx, e.record(t, clusterIDOf(snap)))
	if err != nil {
		return nil, err
	}
	var left []string
	for _, name := range names {
		_, unknown := match.Select([]string{name})
		h, removed := known.Removed(name)
		a, begun := agreed.Named(name)
		switch {
		case unknown == nil:
			left = append(left, name)
		case removed:
			if _, err := strconv.ParseUint(name, 10, 64); err == nil {
				name = "store " + name
			}
			e.say(kindNote, "%s was removed by %s %s ago", name, h.Actor, ui.Age(e.Now().Sub(h.Since)))
		case begun && slices.ContainsFunc(match.Nodes, func(n topology.Node) bool { return n.Instance.ID == a.Node && n.Missing() }):
			left = append(left, a.Node)
		case begun:
			e.say(kindNote, "%s was removed, but not by ebb: neither PD nor the topology has it", name)
		default:
			left = append(left, name) // which is an error
		}
	}
	return t.selected(&match, left)
}

// For a second or two after a change of its leader PD calls members unhealthy
// that are well (seen with 8.1), so a bad word on them is asked for again.
const (
	settleAttempts = 4
	settlePause    = time.Second
)

func settledSnapshot(ctx context.Context, env *Env, t *target) (*cluster.Snapshot, error) {
	for attempt := 1; ; attempt++ {
		snap, err := env.snapshot(ctx, t)
		if err != nil {
			return snap, err
		}
		if attempt == 1 {
			env.matchAddresses(ctx, t, snap)
		}
		t.nameHosts(snap)
		unwell := slices.ContainsFunc(snap.Health, func(m cluster.MemberHealth) bool { return !m.Healthy })
		if !unwell || attempt >= settleAttempts {
			return snap, nil
		}
		if err := env.Sleep(ctx, settlePause); err != nil {
			return nil, err
		}
	}
}

// nameHosts adds to the stores what only the topology says of their machines: two of them can be
// one machine with two addresses.
func (t *target) nameHosts(snap *cluster.Snapshot) {
	match := topology.MatchStores(t.topology, snap.Stores)
	for _, n := range match.Nodes {
		if n.Store == nil {
			continue
		}
		address, _, _ := net.SplitHostPort(n.Store.Address)
		store := snap.Store(n.Store.ID)
		login := n.Instance.ManageHost
		if login != n.Instance.Host && n.Instance.SSHPort != 22 { // one gateway can lead to several machines
			login = net.JoinHostPort(login, strconv.Itoa(n.Instance.SSHPort))
		}
		for _, host := range []string{login, n.Instance.Host} {
			if host != address && !slices.Contains(store.Hosts, host) {
				store.Hosts = append(store.Hosts, host)
			}
		}
	}
}

// requestOf describes the selected nodes to a plan.
func (e *Env) requestOf(t *target, nodes []topology.Node) decommission.Request {
	req := decommission.Request{PD: t.pd, Cluster: t.flags, NodesMarked: make(map[string]bool)}
	if t.file != nil {
		req.Topology, req.Editor = t.file.Path, &topologyEditor{t.file, e.Now}
	}
	for i := range nodes {
		n := decommission.Target{StoreID: nodes[i].Store.ID}
		if instance := nodes[i].Instance; instance != nil {
			n.Node = instance.ID
			req.NodesMarked[instance.ID] = instance.Offline
		}
		req.Targets = append(req.Targets, n)
	}
	return req
}

// editable refuses nodes whose entries in the topology cannot be marked offline,
// or removed: that has to be known before they are changed.
func (e *Env) editable(t *target, nodes []topology.Node, removed bool) error {
	if t.file == nil {
		return nil
	}
	var ids []string
	for i := range nodes {
		if nodes[i].Instance != nil {
			ids = append(ids, nodes[i].Instance.ID)
		}
	}
	var err error
	if removed {
		_, _, err = topology.Remove(t.file.Path, t.file.Data, ids)
	} else {
		_, _, err = topology.SetOffline(t.file.Path, t.file.Data, ids, true)
	}
	if err != nil {
		return &usageError{err: e.unchanged(err)}
	}
	return nil
}

// newLoop returns a loop that asks as the flags say, and reads the cluster that they name.
func (o *changeOptions) newLoop(r *reporter, args []string, t *target, snap *cluster.Snapshot, nodes []topology.Node) *loop {
	l := newLoop(r, t, snap, nodes)
	l.options, l.args = o, args

	return l
}

// question is a plan that a person has to agree to.
type question struct {
	plan *change.Plan
	// document is the plan in JSON, where it can hold more.
	document any
	ask      func(context.Context) (bool, error)
	// keep records a yes for later runs. It can be nil.
	keep func(context.Context) error
}

// yesOrNo returns a question that takes no more than a yes.
func (e *Env) yesOrNo(plan *change.Plan, text string) *question {
	ask := func(ctx context.Context) (bool, error) { return e.Prompter.Confirm(ctx, text) }
	return &question{plan: plan, document: plan, ask: ask}
}

// confirm shows the plan, and asks if there is something to change. It returns nil for a yes.
//
// Errors: the refusal of the plan, errDeclined, errDryRun.
func (o *changeOptions) confirm(ctx context.Context, r *reporter, q *question) error {
	p, onTerminal := q.plan, r.env.Streams.Out.IsTerminal()
	p.View.Verbose, p.View.Late = o.verbose, r.env.changed()

	if err := r.plan(q.document, func(o *ui.Output) error { return render.Plan(o, p) }); err != nil {
		return err
	}

	if !onTerminal { // scripts may keep nothing but stderr
		r.warn(p)
	}

	switch refused := p.Err(); {
	case refused != nil && onTerminal:
		return o.told(refused)
	case refused != nil:
		return refused
	case !o.dryRun && p.Changes() == 0 && p.View.Then == "":
		r.line("nothing to change now")
		return nil
	}

	yes, err := o.ask(ctx, r, func() (bool, error) { return q.ask(ctx) })

	switch {
	case err != nil:
		return err
	case !yes:
		return cmp.Or(ctx.Err(), errDryRun)
	case q.keep != nil:
		return q.keep(ctx)
	}

	return nil
}

// ask asks whether to go on, unless the flags have the answer.
func (o *changeOptions) ask(ctx context.Context, r *reporter, ask func() (bool, error)) (bool, error) {
	if o.dryRun {
		r.line("dry run: nothing was changed")
		return false, nil
	}
	if o.yes {
		return true, nil
	}
	ok, err := ask()
	switch {
	case errors.Is(err, ui.ErrInterrupted), ctx.Err() != nil:
		return false, err
	case err != nil:
		return false, fmt.Errorf("ask for confirmation: %w", err)
	case !ok:
		return false, errDeclined
	}
	return true, nil
}

// topologyEditor changes the entries of nodes in the topology file.
type topologyEditor struct {
	file *file.File
	now  func() time.Time
}

// MarkOffline is part of decommission.Topology, as the next one.
func (e *topologyEditor) MarkOffline(nodes []string, offline bool) (note string, err error) {
	_, note, err = e.edit(func(path string, data []byte) ([]byte, []string, error) {
		return topology.SetOffline(path, data, nodes, offline)
	})
	return note, err
}

func (e *topologyEditor) RemoveNodes(nodes []string) (note string, err error) {
	removed, note, err := e.edit(func(path string, data []byte) ([]byte, []string, error) {
		return topology.Remove(path, data, nodes)
	})
	if note != "" {
		note = strings.Join(removed, ", ") + "; " + note
	}
	return note, err
}

// edit changes the file as it is now: others may have edited it since the plan was made.
func (e *topologyEditor) edit(change func(path string, data []byte) ([]byte, []string, error)) (changed []string, note string, _ error) {
	if err := e.file.Follow(); err != nil {
		return nil, "", err
	}
	edited, changed, err := change(e.file.Path, e.file.Data)
	if err != nil || len(changed) == 0 {
		return nil, "", err
	}
	backup, err := e.file.Write(edited, e.now())
	return changed, "backup: " + backup, err
}

// operation is what a command does in a cluster, from its first change on. ebb audit lists it.
type operation struct {
	*record.Operation
	keys record.Keys
	end  func()
	// changed is set once a step was made.
	changed bool
}

// changeOf is what ebb audit shows of a command that makes no plan of its own, or several.
func changeOf(verb string, snap *cluster.Snapshot, nodes []topology.Node) *change.Plan {
	p := &change.Plan{Verb: verb, ClusterID: clusterIDOf(snap)}
	for i := range nodes {
		s := change.Store{Address: nodes[i].Address()}
		if nodes[i].Store != nil {
			s.ID = nodes[i].Store.ID
		}
		p.Stores = append(p.Stores, s)
	}
	return p
}

// begin records that this command changes a cluster, once for all of its changes.
func (e *Env) begin(ctx context.Context, t *target, p *change.Plan) error {
	if e.running != nil {
		return nil
	}
	h := e.holder(p.Verb)
	o := &operation{Operation: record.NewOperation(h, storesOfPlan(p)), keys: e.record(t, p.ClusterID)}
	var err error
	if o.end, err = o.Begin(ctx, o.keys, h); err != nil {
		return fmt.Errorf("%s: %w", p.Verb, e.unchanged(err))
	}
	e.running = o
	return nil
}

// changed reports whether this command has changed something.
func (e *Env) changed() bool { return e.running != nil && e.running.changed }

// unchanged adds to an error that nothing was changed, if that is true of the whole command.
func (e *Env) unchanged(err error) error {
	if e.changed() {
		return err
	}
	return fmt.Errorf("nothing was changed: %w", err)
}

// lastly returns a context for what a command still owes when it ends, or is interrupted. Then a
// person waits for it, and a moment has to do.
func lastly(ctx context.Context) (through context.Context, end func()) {
	through, let := change.SeeThrough(ctx)
	through, cancel := context.WithTimeout(through, saveTimeout)
	return through, func() { cancel(); let() }
}

// ended records how the command has ended, if it has changed something.
func (e *Env) ended(ctx context.Context, code ExitCode, err error) {
	o := e.running
	if o == nil {
		return
	}
	e.running = nil
	ctx, end := lastly(ctx)
	defer end()
	if err := o.End(ctx, o.keys, e.Now(), code.String(), err); err != nil {
		e.say(kindWarning, "ebb audit will not show how this ended: %v", err)
	}
	o.end()
}

func (e *Env) holder(verb string) record.Holder {
	return record.NewHolder(verb, e.Actor, e.PID, e.Now())
}

// storesOfPlan are the stores that a plan is about, and the nodes of which PD has no record.
func storesOfPlan(p *change.Plan) (list []record.Store) {
	for i := range p.Stores {
		list = append(list, record.Store{ID: p.Stores[i].ID, Address: p.Stores[i].Address})
	}
	for i := range p.Steps {
		for _, node := range p.Steps[i].Nodes {
			if !slices.ContainsFunc(p.Stores, func(s change.Store) bool { return s.Node == node }) {
				list = append(list, record.Store{Address: node})
			}
		}
	}
	return list
}

// apply makes the steps of a plan while no other change is made in the cluster. One that edits
// the topology begins only while the file holds what the plan was made from.
func (e *Env) apply(ctx context.Context, t *target, r *reporter, p *change.Plan, notify func(change.Outcome)) error {
	defer e.Streams.Outlive()() // also for the end of ebb watch
	if err := e.begin(ctx, t, p); err != nil {
		return err
	}
	j := &recorder{env: e, target: t, report: r, ctx: ctx, verb: p.Verb, keys: e.running.keys}
	if err := j.lock(ctx); err != nil {
		return err
	}
	defer func() { j.release() }()
	if p.Topology != "" && p.Verb != decommission.VerbCancelOffline { // the file is no reason to leave a store Offline
		if err := t.file.Follow(); err != nil {
			err = fmt.Errorf("%s: %w", p.Verb, e.unchanged(err))
			if errors.Is(err, file.ErrChanged) {
				err = &hintedError{err, "run the command again for a new plan"}
			}
			return err
		}
	}
	if slices.Contains([]string{decommission.VerbForceRemove, decommission.VerbPrune, operators.VerbApply}, p.Verb) {
		e.saveBefore(ctx, t)
	}
	_, err := p.Run(ctx, j.begin, notify)
	e.running.changed = e.running.changed || err == nil && p.Changes() > 0 || is[*change.PartialError](err)
	return err
}

// recorder holds the lock of the cluster for the steps of a plan, but for those beside which
// others can change the cluster. It records what a step owes before the step is made.
type recorder struct {
	env    *Env
	target *target
	report *reporter
	ctx    context.Context // of the command
	verb   string
	keys   record.Keys

	mu      sync.Mutex
	held    context.Context // ends when the lock is lost; nil while it is not held
	release func()
}

// lock takes the lock of ebb, and that of PD where PD has one: it keeps out other tools.
func (j *recorder) lock(ctx context.Context) error {
	key := record.ClusterLock
	if j.verb == operators.VerbApply { // waits for PD's operators
		key = record.OrphansLock
	}
	held, release, err := record.Lock(ctx, j.keys, key, j.env.holder(j.verb), j.env.Sleep, func(h *record.Holder) {
		j.report.once(fmt.Sprintf("waiting for %s of %s", h.Verb, h.Actor))
	})
	j.release = func() {}
	if err != nil {
		return err
	}
	end, err := j.maintenance(ctx, key == record.ClusterLock)
	if err != nil {
		release()
		return err
	}
	j.held, j.release = held, func() {
		end()
		release()
		j.held, j.release = nil, func() {}
	}
	return nil
}

// begin is called before a step. One without the lock gives it up, and the next one that needs
// it takes it again.
func (j *recorder) begin(step *change.Step) (err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	ctx, end := lastly(j.ctx)
	defer end()
	if step.Aside {
		j.release()
		return nil
	}
	if j.held == nil {
		err = j.lock(j.ctx)
	} else {
		err = context.Cause(j.held)
	}
	if before, ok := step.Before.(decommission.UndoRecord); ok && err == nil {
		before.Actor = j.env.Actor
		before.Since = j.env.Now().UTC().Truncate(time.Second)
		// A scale-in that was cancelled without ebb still owes what it changed.
		_ = record.Read(ctx, j.keys, takenOffline+before.StoreID.String(), func(rest string, owed decommission.UndoRecord) {
			if rest != "" {
				return // the id only begins like this one
			}
			before.EvictLeader = before.EvictLeader && owed.EvictLeader
			if before.Limit == nil || before.Limit.RemovePeer >= cluster.LimitUnlimited {
				before.Limit = owed.Limit
			}
		})
		err = record.Write(ctx, j.keys, takenOffline+before.StoreID.String(), before)
	}
	return err
}

// maintenanceType is the type of our tasks in PD's maintenance lock.
const maintenanceType = "ebb"

// maintenance takes PD's maintenance lock, where PD has one, or only looks whether it is
// free. What only takes back a change goes on without the lock.
func (j *recorder) maintenance(ctx context.Context, take bool) (end func(), err error) {
	e, pd, id := j.env, j.target.pd, j.env.running.ID
	stop := func() error {
		ctx, end := lastly(j.ctx)
		defer end()
		return pd.EndMaintenance(ctx, maintenanceType, id)
	}
	start := func() error {
		if take {
			return pd.StartMaintenance(ctx, cluster.MaintenanceTask{Type: maintenanceType, ID: id, Description: j.verb + " by " + e.Actor})
		}
		return pd.CheckMaintenance(ctx, maintenanceType)
	}
	err = start()
	if busy, ok := errors.AsType[*pdclient.MaintenanceBusyError](err); ok && j.leftBehind(ctx, &busy.Task) {
		if err = pd.EndMaintenance(ctx, maintenanceType, busy.Task.ID); err == nil {
			err = start()
		}
	}
	switch {
	case is[*pdclient.MaintenanceBusyError](err) && j.verb == decommission.VerbCancelOffline:
		e.say(kindWarning, "%v; %s only undoes a change, so it continues", err, j.verb)
		return func() {}, nil
	case errors.Is(err, pdclient.ErrNotSupported), err == nil && !take:
		return func() {}, nil
	case err != nil:
		if take && errors.Is(err, pdclient.ErrOutcomeUnknown) { // PD may hold it by now
			_ = stop()
		}
		return nil, err
	}
	return func() {
		if err := stop(); err != nil {
			e.printError(fmt.Errorf("release PD's maintenance lock: %w", err), ExitFailed, j.report.out.json())
		}
	}, nil
}

// leftBehind reports a task of an operation that was cut off. The caller holds the lock of
// ebb, so no operation in the record can hold PD's.
func (j *recorder) leftBehind(ctx context.Context, task *cluster.MaintenanceTask) bool {
	list, _ := record.Operations(ctx, j.keys)
	return task.Type == maintenanceType && slices.ContainsFunc(list, func(o record.Operation) bool { return o.ID == task.ID })
}

// takenOffline has the stores that ebb has taken offline. The id follows.
const takenOffline = record.Prefix + "store/"

// forget drops what stores were like before: they are so again. Nothing of them may be deleted any
// more by what was agreed to.
func (e *Env) forget(ctx context.Context, t *target, p *change.Plan) error {
	keys := e.record(t, p.ClusterID)
	for _, id := range p.StoreIDs() {
		if err := record.Delete(ctx, keys, takenOffline+id.String()); err != nil {
			return err
		}
		if err := record.EndAgreement(ctx, keys, id.String()); err != nil {
			return err
		}
	}
	return nil
}

// leaving returns the stores that ebb has taken offline, from whatever machine, as they were before.
// They are listed until cancel-offline is done.
func (e *Env) leaving(ctx context.Context, t *target, clusterID uint64) (decommission.History, error) {
	history := make(decommission.History)
	err := record.Read(ctx, e.record(t, clusterID), takenOffline, func(_ string, s decommission.UndoRecord) {
		history[s.StoreID] = s
	})

	return history, err
}
