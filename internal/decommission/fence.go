package decommission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/lists"
	"ebb/internal/parallel"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

// StepFence keeps a store from running.
const StepFence change.Kind = "fence"

// FenceVerdict is how the fencing of a store ended.
type FenceVerdict string

// Verdicts: a host that does not answer and a store that sends no heartbeat are unknown, not dead.
const (
	// FencedByHost: the store does not run, and nothing on its machine starts it again.
	FencedByHost FenceVerdict = "FENCED"
	// FencedByHook: the fence hook says that the machine is off, PD receives no heartbeat, and the
	// machine does not answer.
	FencedByHook FenceVerdict = "FENCED-BY-HOOK"
	// Alive: something of the store still runs, or its machine answers although it was switched off.
	Alive FenceVerdict = "ALIVE"
	// NotFenced: it is not known whether the store still runs.
	NotFenced FenceVerdict = "UNREACHABLE-NOT-FENCED"
	// Fenceable comes up in a dry run only: the store could be fenced on its machine.
	Fenceable FenceVerdict = "FENCEABLE"
)

// FenceReport is what fencing has found out about one store.
type FenceReport struct {
	StoreID cluster.StoreID `json:"store_id"`
	Address string          `json:"address"`
	Verdict FenceVerdict    `json:"verdict"`
	// Changed: ebb has begun to stop and mask the unit, or has called the hook.
	Changed bool              `json:"changed"`
	Checks  []finding.Finding `json:"checks"`
}

// MinFenceWindow is the shortest watch that counts: longer than an election of a Region (TiKV
// raft-base-tick-interval 1s x raft-max-election-timeout-ticks 20), and two of the heartbeats that
// a store sends every 10 s. DefaultFenceWindow adds a third.
const (
	MinFenceWindow     = 20 * time.Second
	DefaultFenceWindow = 30 * time.Second
)

// PortState is what a dial from here says about a port.
type PortState int

// States of a port. The zero value says nothing about the machine: its name was not found, or the
// dial did not get out of this machine.
const (
	PortUnknown PortState = iota
	PortSilent            // no answer in time, or no route to the machine
	PortClosed            // refused, which takes a machine that is up
	PortOpen
)

// portTexts follow an address that is not silent.
var portTexts = map[PortState]string{
	PortUnknown: " could not be asked",
	PortClosed:  " refuses connections",
	PortOpen:    " accepts connections",
}

// Fencing keeps stores from running, for fence and for force-remove.
type Fencing struct {
	*Site
	Nodes []topology.Node
	// Returned are the stores that were removed, and are back with their old data.
	Returned map[cluster.StoreID]int

	// Dial tries to connect from here. Living are addresses of stores that live, to see whether
	// the cluster can be reached at all.
	Dial   func(ctx context.Context, address string) PortState
	Living []string

	// Hook names the program for machines that do not answer, "" if there is none. SwitchOff runs it.
	Hook      string
	SwitchOff func(ctx context.Context, machine string, s *cluster.Store) error
	// Occupants returns what else is on the machine of a node, given a snapshot of PD. The stores
	// in fenced are stopped together with the node, and so are no obstacle.
	Occupants func(ctx context.Context, snap *cluster.Snapshot, n *topology.Node, fenced []cluster.StoreID) Occupants
	// Named are the nodes as the operator wrote them on the command line.
	Named []string

	// Window is how long heartbeats are watched: MinFenceWindow or longer.
	Window time.Duration
	// Losses judges every Region that has a peer on one of the stores.
	Losses func(context.Context, *cluster.Snapshot, []cluster.StoreID, LossJudge) *Losses
	// WithLock calls a function with the lock of the cluster held. The lock is not held while the
	// heartbeats are watched.
	WithLock func(context.Context, func(context.Context)) error
	// RejectNewWarnings turns the warnings that were not approved into problems.
	RejectNewWarnings func([]finding.Finding) []finding.Finding
	// Fenced is told how it ended for each store.
	Fenced func(*FenceReport)

	plan *planBuilder
	// all has a fence for each node, and open those that PD has not written off yet.
	all, open []*fence
	// act is set once the plan is agreed to. Before, nothing is changed.
	act bool
	// lockErr is why Run could not take the lock, and has changed nothing.
	lockErr error
	// unfenced are the stores for which a person takes the risk that they still run.
	unfenced []cluster.StoreID
}

// Occupants is what a fence hook would switch off together with a store.
type Occupants struct {
	// Obstacles describe the stores and PD members that forbid switching the machine off.
	Obstacles []string
	// Stores are the other stores there that are no obstacle. A store without heartbeats can still
	// vote, so the majority check counts them as lost.
	Stores []cluster.StoreID
	// Services are the other instances of the topology there, such as TiDB servers.
	Services []*topology.Instance
}

// fence is the fencing of one store.
type fence struct {
	deployment
	fencing *Fencing
	store   *cluster.Store

	// stopsAlive is set for a store that is stopped although it sends heartbeats.
	stopsAlive bool
	// reachable is set if a topology says how to log in, and indirect if that takes a jump host.
	reachable, indirect bool
	// inTopology is set if the topology has the address that PD reports. Otherwise the host, the
	// unit and the directories come from PD, to which anyone on its network can write.
	inTopology bool
	// source is the node of the store, and occupants is what else its machine has.
	source    topology.Node
	occupants Occupants

	// host, seen and proc are set once the machine is proven to be that of the store.
	host Host
	seen *hostView
	proc diagnose.Process

	// answers says whether the machine answers from here, and why. served are the addresses of the
	// store that accept connections.
	answers     cluster.Answer
	why, served []string

	// soFar says what was changed, for a fence that is cut off; "" for nothing.
	soFar string
	// needsHook is set if the hook is to switch the machine off.
	needsHook bool
	// off is set when the hook says that it has switched the machine off.
	off bool
	// lastBeat is the heartbeat that did not change while it was watched; zero if that is not proven.
	lastBeat time.Time
	verdict  FenceVerdict
}

// begin looks at the machines, and plans to fence the stores. The check of each on whether it can
// be fenced is left to the verb.
func (f *Fencing) begin(ctx context.Context, verb string) {
	for _, n := range f.Nodes {
		one := f.newFence(verb, n)

		// That PD has written a store off cannot be taken back (PD 5.0 to master), so a run of
		// force-remove that was cut short goes on from there.
		if verb == VerbFence || !n.Store.PhysicallyDestroyed && !n.Store.Gone() {
			f.open = append(f.open, one)
		}

		f.all = append(f.all, one)
		f.Targets = append(f.Targets, NamedStore{StoreID: one.id, Node: one.node})
	}

	f.plan = newPlanBuilder(verb, f.Snap, &f.Request)
	f.report(f.plan.pd())
	f.report(diagnose.Check(f.Snap, f.Cluster, "invalid-address")...)

	f.findOccupants(ctx, f.Snap, f.open)
	eachHost(ctx, f.open, (*fence).preview)

	for _, one := range f.all {
		f.plan.Add(one.step())
	}
}

func (f *Fencing) newFence(verb string, n topology.Node) *fence {
	_, returned := f.Returned[n.Store.ID]

	// The record of a removed host only says where to log in, which ebb does for a returned store.
	site := *f.Site
	if !returned {
		site.Removed = nil
	}

	one := &fence{
		deployment: site.deploymentOf(&n),
		fencing:    f,
		store:      n.Store,
		source:     n,
		stopsAlive: returned || verb == VerbFence && n.Store.Hangs,
		reachable:  n.Instance != nil || returned && f.LogIn != nil,
		inTopology: n.Instance != nil && topology.SameAddress(n.Instance.StoreAddress, n.Store.Address),
	}
	one.Site = f.Site
	one.Unit = cmp.Or(one.Unit, one.usualUnit())

	return one
}

func (f *Fencing) report(findings ...finding.Finding) {
	f.plan.Findings = append(f.plan.Findings, findings...)
}

// PlanFence looks at the machines of the stores, and plans their fencing.
func (f *Fencing) PlanFence(ctx context.Context) (*change.Plan, error) {
	f.Topology = "" // which stays as it is
	f.begin(ctx, VerbFence)

	for _, one := range f.all {
		f.report(one.mayRun(one.store, f.Snap.ReadAt)...)
	}

	f.report(f.checkMajority(ctx, f.Snap, f.all)...)

	for _, one := range f.all {
		for _, found := range one.checks {
			if found.Risk != "" && one.answers != cluster.Yes {
				found.Result = finding.Unknown
			}

			found.Risk = "" // there is none to take: either it is fenced or not
			f.report(found)
		}
	}

	return f.plan.Plan, ctx.Err()
}

// Unanswered returns a report on each store for which the plan of PlanFence is refused because its host
// does not answer the login. There are none if another check has answered no: that is a no for all.
func (f *Fencing) Unanswered() (reports []*FenceReport) {
	others := f.plan.Findings

	for _, one := range f.all {
		its := func(found finding.Finding) bool { return found.Name == "fencing" && found.Stores[0] == one.id }

		if checks := lists.Where(others, its); one.silent && finding.Verdict(checks) != finding.OK {
			reports = append(reports, &FenceReport{one.id, one.address, NotFenced, false, checks})
			others = lists.Without(others, its)
		}
	}

	if finding.Verdict(others) == finding.Problem {
		return nil
	}

	return reports
}

// StopsAlive reports whether the plan stops a store that sends heartbeats.
func (f *Fencing) StopsAlive() bool {
	return slices.ContainsFunc(f.all, func(one *fence) bool { return one.stopsAlive })
}

// reconnect is the advice for a store that runs, and sends no heartbeats.
func (f *fence) reconnect() advice.Advice {
	return advice.Text("repair the connection between PD and store " + f.id.String() + ", whose process runs. " +
		"If it is still starting, wait; if it hangs, stop it on its host")
}

// mayRun refuses a store that has sent a heartbeat lately, or may have. A store that runs has a
// verb that loses nothing, and one that has just died is known to be silent after
// DisconnectedAfter. s is its record as PD had it at some time.
func (f *fence) mayRun(s *cluster.Store, at time.Time) []finding.Finding {
	found := finding.Finding{
		Name:   "store-state",
		Result: finding.Problem,
		Stores: []cluster.StoreID{f.id},
	}
	age, heard := s.HeartbeatAge(at)

	switch {
	case s.Address == "" && !s.PhysicallyDestroyed:
		found.Summary = s.String() + " cannot be fenced: PD has no valid address of it"
		found.Next = advice.New("let PD replace its peers, which takes no address: %v", f.command(advice.ScaleIn))

	case !heard:
		found.Result = finding.Unknown
		found.Summary = s.String() + ": PD has received no heartbeat yet, " +
			"so it is unknown how long the store has been down"
		found.Next = advice.New("wait a minute and run the command again; "+
			"if the store never starts, take it offline: %v", f.command(advice.ScaleIn))

	case age > cluster.DisconnectedAfter, s.Disconnected(), f.stopsAlive:
		return nil

	default:
		instead := advice.New("take it offline without loss: %v", f.command(advice.ScaleIn))
		if s.Leaving() {
			instead = advice.New("follow its scale-in, which loses nothing: %v", advice.Watch.On(f.Cluster))
		}

		retry := (cluster.DisconnectedAfter - age + clockSlack).Truncate(time.Second)
		found.Summary = fmt.Sprintf("%s: last heartbeat %s ago, so it can still be running",
			s, age.Round(time.Second))
		found.Next = advice.New(
			"if the store is down, retry in %s, after %s without a heartbeat; if it runs, %s",
			retry, cluster.DisconnectedAfter, instead)
	}

	return []finding.Finding{found}
}

// preview leaves one check, which says whether the store can be fenced; none for a store that
// sends heartbeats, which mayRun refuses.
func (f *fence) preview(ctx context.Context) {
	f.identify(ctx)

	identity := f.checks[0]
	f.checks = nil

	switch {
	case f.store.Live(f.Snap.ReadAt) && !f.stopsAlive:

	case f.host != nil:
		f.previewStop()

	default:
		f.previewHook(ctx, identity)
	}
}

// previewStop says what fencing does on a machine that is the store's.
func (f *fence) previewStop() {
	switch running, _ := f.seen.running(); {
	case f.replaced():
		f.check(finding.OK, "fencing",
			fmt.Sprintf("%s has lost its data: the TiKV on %s is another store", f, f.login), advice.Advice{})

	case f.proc.Unmounted != "":
		f.warn("fencing", "unmounted",
			fmt.Sprintf("%s is not mounted on %s: the data of %s may be there",
				f.proc.Unmounted, f.login, f),
			advice.Text("mount it and start the store: if that works, nothing has to be removed"))

	case running != "" && !f.stopsAlive:
		f.warn("fencing", "still-running",
			fmt.Sprintf("%s still runs on %s, though PD receives no heartbeat from it; it will be stopped",
				f, f.login),
			advice.Text("find out why PD receives no heartbeat: if that can be repaired, nothing has to be removed"),
			running)

	default:
		f.check(finding.OK, "fencing",
			fmt.Sprintf("%s can be stopped and masked on %s", f, f.login), advice.Advice{})
	}
}

// previewHook says what is left to try for a store that cannot be stopped on its machine.
func (f *fence) previewHook(ctx context.Context, identity finding.Finding) {
	obstacle, next := f.hookObstacle(ctx)
	evidence := slices.Concat([]string{identity.Summary}, identity.Evidence, f.why, f.occupants.Obstacles)
	replace := advice.New("PD can replace it: %v", f.command(advice.ScaleIn))

	switch {
	case f.served != nil: // no risk covers that
		f.check(finding.Problem, "fencing", f.String()+" may be running: something answers on its ports",
			advice.OneOf(
				advice.Text("if it is the store, repair its connection to PD"), advice.New("if it is something else, %v", replace)),
			evidence...)

		return

	case obstacle == "":
		for _, in := range f.occupants.Services {
			evidence = append(evidence, fmt.Sprintf("%s %s will be switched off, too", in.Role, in.ID))
		}

		f.needsHook = true
		f.warn("fencing", "switch-off",
			f.ManageHost+" does not answer; "+f.fencing.Hook+" will switch it off", advice.Advice{}, evidence...)

		if !slices.Contains(f.Risks, RiskUnfenced) { // else it is taken, in case the hook fails
			return
		}

	case f.answers == cluster.Yes:
		f.check(finding.Problem, "fencing", obstacle,
			advice.OneOf(identity.Next, advice.New("if the store is gone from this machine, %v", replace)),
			evidence...)

	default:
		f.check(finding.Problem, "fencing",
			obstacle,
			advice.Text(next).Or(identity.Next),
			evidence...)
	}

	f.checks[0].Risk = RiskUnfenced
	if obstacle != "" {
		f.checks[0].Variant = "host-answers:" + f.answers.String()
	}
}

// hookObstacle says why no hook may switch the machine off, "" if it may. A machine that answers
// is not known to be the store's, or it can be asked to stop the store.
func (f *fence) hookObstacle(ctx context.Context) (obstacle, next string) {
	f.askMachine(ctx)

	switch {
	case f.answers == cluster.Yes:
		obstacle = "%s answers, but ebb cannot stop %s there; it can still be running"

	case f.answers == cluster.CannotTell:
		obstacle = "cannot tell whether %s answers, so %s can still be running"
		next = "run the command on a machine that reaches the cluster without a jump host"

	case f.fencing.Hook == "":
		obstacle = "cannot reach %s to stop %s; it can still be running"
		next = "name a program that switches the host off (IPMI, cloud) with --fence-hook"

	case f.occupants.Obstacles != nil:
		obstacle = "cannot reach %s to stop %s, and the fence hook would switch off others there"

	case f.rival() != nil:
		obstacle = "cannot reach %s to stop %s, and PD has another store at its address"

	case !f.inTopology && f.stopsAlive:
		obstacle = "cannot reach %s to stop %s, and the topology does not confirm that this is its host"
		next = "switch the host of the store off by hand"

	case !f.inTopology && !f.isHostNamed():
		obstacle = "cannot reach %s to stop %s, and only PD says that this is its host"
		next = "if the fence hook may switch off " + f.ManageHost + ", name the store by its address: -N " + f.ID

	default:
		return "", ""
	}

	return fmt.Sprintf(obstacle, f.ManageHost, f), next
}

// isHostNamed reports whether the operator has named the store by its host or address, and not
// only by its ID.
func (f *fence) isHostNamed() bool {
	return slices.ContainsFunc(f.fencing.Named, func(name string) bool {
		return topology.SameAddress(name, f.ID) || topology.SameAddress(name, f.Host) ||
			topology.SameAddress(name, f.ManageHost)
	})
}

// rival returns another store that PD lists at the address of this one; nil if there is none. PD
// itself registers no such store, so one of the two records is not genuine.
func (f *fence) rival() *cluster.Store {
	for i := range f.Snap.Stores {
		s := &f.Snap.Stores[i]
		if s.ID != f.id && !s.Gone() && !s.PhysicallyDestroyed && topology.SameAddress(s.Address, f.address) {
			return s
		}
	}

	return nil
}

// askMachine dials the SSH port, and the ports of the store and of the services beside it. One answer
// is a yes, and a refused connection is an answer. It is a no only when every address was asked and
// none has answered, while a store that lives does.
func (f *fence) askMachine(ctx context.Context) {
	addresses := []string{f.login}
	byPD := []string{f.address, f.store.PeerAddress, f.store.StatusAddress}

	for _, address := range append(byPD, f.Addresses()...) {
		misleads := meansHere(address) && !meansHere(f.address)

		if address != "" && !misleads {
			addresses = lists.AppendNew(addresses, address)
		}
	}

	own := len(addresses)

	for _, in := range f.occupants.Services { // a firewall can admit their clients only
		addresses = append(addresses, topology.JoinHostPort(in.Host, in.Port))
	}

	states := f.fencing.dialAll(ctx, addresses)
	f.answers, f.why, f.served = cluster.CannotTell, nil, nil

	for i, address := range addresses {
		if states[i] != PortSilent {
			f.why = append(f.why, address+portTexts[states[i]])
		}

		if states[i] == PortOpen && i > 0 && i < own {
			f.served = append(f.served, address)
		}
	}

	switch living := f.fencing.Living; {
	case slices.Max(states) > PortSilent:
		f.answers = cluster.Yes

	case f.why != nil, f.indirect: // it might have answered

	case len(living) > 0 && slices.Max(f.fencing.dialAll(ctx, living)) <= PortSilent:
		f.why = []string{"no store that lives answers either, so this machine may not reach the cluster"}

	default:
		f.answers = cluster.No
	}
}

// meansHere reports an address that leads to this machine. A store that listens everywhere may have
// told PD such a one.
func meansHere(address string) bool {
	host := cluster.HostOf(address)
	ip, _ := netip.ParseAddr(host)

	return host == "" || host == "localhost" || ip.IsUnspecified() || ip.IsLoopback()
}

func (f *Fencing) dialAll(ctx context.Context, addresses []string) []PortState {
	return parallel.Map(addresses, func(address string) PortState { return f.Dial(ctx, address) })
}

// replaced reports whether the disk of the store was replaced: there is nothing to stop, and the
// TiKV that waits for its address is to go on.
func (f *fence) replaced() bool { return f.proc.Replaced(f.id) }

func (f *fence) step() change.Step {
	s := change.Step{
		Kind:    StepFence,
		StoreID: f.id,
		Text:    "fence " + f.String(),
		Done:    !slices.Contains(f.fencing.open, f),
		Do:      f.do,

		// One watch shows how it ended for all stores.
		Waits:  true,
		Aside:  true,
		Always: true,
	}

	if f.replaced() {
		s.Text = "stop nothing on " + f.login + ": the TiKV there is another store, " +
			"and can join once the address is free"

		return s
	}

	if f.reachable {
		ctl, file := "systemctl", "/etc/systemd/system/"+f.Unit
		if f.userUnits() {
			ctl, file = "systemctl --user", "~/.config/systemd/user/"+f.Unit
		}

		s.Host = f.login
		s.Text += ": stop, disable and mask " + f.Unit + " on " + f.login
		s.Undo = fmt.Sprintf("on %s: %s unmask %s && mv %s.ebb-fenced %[4]s && "+
			"%[2]s daemon-reload && %[2]s enable --now %[3]s",
			f.login, ctl, f.Unit, file)
	}

	if hook := f.fencing.Hook; hook != "" {
		s.Text += ", or else switch " + f.ManageHost + " off with " + hook
	}

	s.Text += fmt.Sprintf("; check for %s that PD receives no heartbeat from it", f.fencing.Window)

	return s
}

// do says how the fencing of the store ended. The first call fences all stores, with one watch.
func (f *fence) do(ctx context.Context) (note string, err error) {
	all := f.fencing
	if !all.act {
		all.act = true
		_ = all.Run(ctx) // each step has its own part of the error
	}

	switch err = change.Err(VerbFence, f.checks); {
	case ctx.Err() != nil: // what was cut off is no verdict
		note, err = f.soFar, ctx.Err()

	case all.lockErr != nil:
		return "", &change.StopError{Err: all.lockErr}

	case err == nil && f.soFar == "":
		return "nothing to stop", nil

	case err == nil:
		return string(f.verdict), nil

	case f.cleared():
		err = &change.SkipError{
			Why: fmt.Sprintf("store %d was not fenced, and can still run (risk accepted)", f.id),
		}

	default:
		err = fmt.Errorf("%s is %s: %w", f, f.verdict, err)
	}

	if slices.ContainsFunc(all.open, func(other *fence) bool { return other.soFar != "" }) {
		err = &change.HalfError{Err: err}
	}

	return note, err
}

// cleared reports whether the store is fenced, or a person has taken the risk. That does not cover
// a store that runs, or whose silence is not proven.
func (f *fence) cleared() bool {
	accepted := slices.Contains(f.fencing.unfenced, f.id)
	return !f.lastBeat.IsZero() && f.verdict != Alive && (f.verdict != NotFenced || accepted)
}

// Run fences the stores of the plan together; in a dry run it changes nothing. Evidence is taken in
// this order: the identity of the machine; its unit stopped, disabled and masked, or the machine
// switched off by the hook; then PD's heartbeats over the window; and only after that, so that what
// woke up meanwhile is seen, what runs on the machine, and what answers from here.
func (f *Fencing) Run(ctx context.Context) error {
	eachHost(ctx, f.open, (*fence).identify)

	var silent []*fence

	if f.act {
		f.lockErr = f.WithLock(ctx, func(ctx context.Context) {
			silent = f.maskUnits(ctx, f.keepSilent(ctx, f.open))
			f.switchOffHosts(ctx, silent)
		})
		if f.lockErr != nil {
			return f.lockErr
		}
	} else {
		silent = f.keepSilent(ctx, f.open)
	}

	f.watch(ctx, silent)
	eachHost(ctx, f.open, (*fence).verify)

	if ctx.Err() != nil { // what an interrupt has cut off says nothing of the store
		return ctx.Err()
	}

	var checks []finding.Finding

	for _, one := range f.open {
		one.conclude()
		f.Fenced(&FenceReport{one.id, one.address, one.verdict, one.soFar != "", one.checks})

		checks = append(checks, one.checks...)
	}

	return change.Err(VerbFence, checks)
}

// keepSilent returns those of the stores that send no heartbeats now. Nothing is done to the others.
func (f *Fencing) keepSilent(ctx context.Context, fences []*fence) []*fence {
	now := f.readStores(ctx)

	return lists.Where(fences, func(one *fence) bool { return one.silentIn(now) })
}

// maskUnits stops and masks the stores on their hosts, except those that Regions have come to need
// since the plan. It returns the stores with which fencing continues.
func (f *Fencing) maskUnits(ctx context.Context, fences []*fence) []*fence {
	if slices.ContainsFunc(fences, (*fence).mayVote) {
		refusals := f.recheckMajority(ctx, fences, nil)

		for _, one := range lists.Where(fences, (*fence).mayVote) {
			one.checks = append(one.checks, refusals...)
		}

		if refusals != nil {
			fences = lists.Without(fences, (*fence).mayVote)
		}

		fences = f.keepSilent(ctx, fences) // reading all Regions can take minutes
	}

	eachHost(ctx, fences, (*fence).mask)

	return fences
}

// switchOffHosts calls the hook for those of the stores that could not be stopped on their hosts. The
// plan need not have expected that, so all checks run again.
func (f *Fencing) switchOffHosts(ctx context.Context, fences []*fence) {
	for _, one := range fences {
		one.needsHook = f.Hook != "" && finding.Verdict(one.checks) != finding.OK
	}

	hooked := lists.Where(fences, func(one *fence) bool { return one.needsHook })
	if len(hooked) == 0 {
		return
	}

	refusals := f.recheckMajority(ctx, fences, hooked)

	for _, one := range hooked {
		for _, found := range refusals { // inconclusive: it is still unknown whether the store runs
			one.check(finding.Unknown, found.Name, f.Hook+" was not called: "+found.Summary,
				found.Next, found.Evidence...)
		}

		if refusals == nil && ctx.Err() == nil && one.silentIn(f.readStores(ctx)) {
			one.switchOff(ctx)
		}
	}
}

func (f *fence) conclude() {
	switch verdict := finding.Verdict(f.checks); {
	case verdict == finding.Problem:
		f.verdict = Alive

	case verdict == finding.Unknown:
		f.verdict = NotFenced

	case f.off:
		f.verdict = FencedByHook

	case f.seen.unit.masked() || f.replaced():
		f.verdict = FencedByHost

	default:
		f.verdict = Fenceable
	}
}

// identify logs in and proves that the machine is the store's. The SSH layer has refused a changed
// host key, but accepts one that it has never seen, so unit and program are compared as well.
func (f *fence) identify(ctx context.Context) {
	f.checks, f.host, f.proc, f.needsHook = nil, nil, diagnose.Process{}, false

	if !f.reachable {
		f.check(finding.Unknown, "host-identity",
			"the topology does not have "+f.String()+", so ebb cannot log in to its host",
			advice.Text("name a topology that has it, with -t FILE"))

		return
	}

	h, err := f.connect(ctx)
	if err == nil {
		f.seen, err = f.askHost(ctx, h, whySilent)
	}

	f.silent, f.indirect = unanswered(err), errors.Is(err, sshexec.ErrIndirect)

	if err != nil {
		f.check(finding.Unknown, "host-identity",
			"ebb could not ask "+f.login,
			f.adviseOnLogin(err),
			err.Error())

		return
	}

	if why := f.notItsUnit(); why != "" {
		f.check(finding.Unknown, "store-identity",
			f.Unit+" on "+f.login+" "+why,
			advice.Text("find out what this machine is used for"))

		return
	}

	f.check(finding.OK, "store-identity",
		fmt.Sprintf("%s on %s runs the store in %s", f.Unit, f.login, f.DeployDir), advice.Advice{})
	f.host, f.proc = h, f.process(f.seen, f.Now())
}

// notItsUnit says why the unit on a machine is not the one that runs the store, "" if it is. tiup
// gives every store of a port the same unit and directory, on whatever machine. If its disk hangs,
// the unit has to do.
func (f *fence) notItsUnit() string {
	deployed, program, started := f.store.DeployPath, f.seen.unit.program(), f.seen.value("started")
	// TiKV reports its path without symbolic links.
	resolved := cmp.Or(f.seen.value("deploy"), f.seen.dirs[f.DeployDir].resolved, f.DeployDir)

	switch {
	case f.rival() != nil:
		return "can be another store: PD has " + f.rival().String() + " at the same address"

	case deployed != "" && !within(deployed, f.DeployDir) && !within(deployed, resolved):
		return "is in " + f.DeployDir + ", but the store that PD knows was deployed elsewhere: " + deployed

	case program == "":
		return "is " + f.seen.unit["LoadState"] + ", and no unit file says whether it was this store's"

	case !f.seen.unit.runsPath(f.DeployDir + "/"):
		return "runs something else than this store: " + program

	case started != "" && !topology.SameAddress(started, f.address):
		return "is another store: " + started

	case f.foreign(f.seen):
		return "is started with a PD that this cluster does not have: " + f.seen.value("pds") +
			"; if it is of this cluster, stop and mask it by hand"

	// Without the topology, only the host can prove that the unit starts this store of this cluster.
	case !f.inTopology && (started == "" || f.seen.value("pds") == "" || !f.isRunScript(program)):
		return "is not proven to be this store: the topology does not have " + f.address +
			", and no start script of the unit has that address; if it is the store, stop and mask it by hand"
	}

	return ""
}

// isRunScript reports whether the command of a unit runs tiup's start script of the store.
func (f *fence) isRunScript(program string) bool {
	script := path.Join(f.DeployDir, "scripts", "run_"+string(f.Role)+".sh")
	words := strings.FieldsFunc(program, func(r rune) bool { return strings.ContainsRune(` ='"`, r) })

	return slices.Contains(words, script)
}

// maskUnit stops, disables and masks the unit $1. systemd masks by a link at the place where tiup
// puts the unit file, and refuses when a file is there ("already exists", also with --force;
// systemd 252 src/shared/install.c create_symlink), so that file is moved aside. It is what the way
// back needs: a link, which is the mask of an earlier run, must not take its place.
const maskUnit = stopUnit + `file=$units/$1
if [ -f "$file" ] && [ ! -L "$file" ]; then
  ctl disable -- "$1" && mv -T -- "$file" "$file.ebb-fenced" || exit
fi
ctl mask -- "$1"`

const maskByHand = "end it and mask its unit by hand, and run the command again"

// mask keeps the store from running on its machine.
func (f *fence) mask(ctx context.Context) {
	if f.host == nil || f.replaced() || f.seen.unit.masked() && !f.seen.unit.active() {
		return
	}

	seconds := stopSeconds

	// TiKV does not answer SIGTERM while its disk hangs. Without it the others elect leaders.
	if f.stopsAlive && f.store.Hangs {
		seconds = "0"
	}

	ctx, end := change.SeeThrough(ctx)
	defer end()

	f.soFar = "the unit was told to stop, and is not masked: it can start again"

	if _, err := f.host.Run(ctx, f.script("mask-unit", "stop "+f.Unit, maskUnit, f.Unit, seconds)); err != nil {
		f.check(finding.Unknown, "unit",
			"could not stop, disable and mask "+f.Unit+" on "+f.login,
			advice.Text(maskByHand),
			err.Error())

		return
	}

	f.soFar = "the unit is stopped and masked; not checked yet"
}

// switchOff calls the hook for a store that could not be stopped on its machine.
func (f *fence) switchOff(ctx context.Context) {
	next := advice.New("switch the machine off by hand, then: %v",
		f.command(advice.ForceRemove).With(advice.AcceptRisk(RiskUnfenced)))

	hook := f.fencing.Hook

	if obstacle, _ := f.hookObstacle(ctx); obstacle != "" {
		f.check(finding.Unknown, "hook",
			hook+" was not called: "+obstacle,
			next,
			append(f.why, f.occupants.Obstacles...)...)

		return
	}

	ctx, end := change.SeeThrough(ctx)
	defer end()

	f.soFar = "the fence hook was called: the machine can be off"

	if err := f.fencing.SwitchOff(ctx, f.ManageHost, f.store); err != nil {
		f.check(finding.Unknown, "hook",
			hook+" did not switch "+f.ManageHost+" off",
			next,
			err.Error())

		return
	}

	// What could not be asked on the machine does not matter any more.
	f.off, f.host, f.checks = true, nil, nil
	f.check(finding.OK, "hook", hook+" says that "+f.ManageHost+" is off", advice.Advice{})
}

// silentIn reports whether PD has clearly received no heartbeat from the store for a while.
func (f *fence) silentIn(now storeReading) bool {
	s := now.stores[f.id]
	if s == nil {
		f.check(finding.Unknown, "heartbeat",
			"cannot read the heartbeats of "+f.String()+" from PD",
			advice.Text("run the command again"),
			fmt.Sprint(cmp.Or(now.err, errors.New("PD has no record of it"))))

		return false
	}

	running := f.mayRun(s, now.readAt)
	f.checks = append(f.checks, running...)

	return running == nil
}

// watch sees to it that no heartbeat of the stores arrives at PD during the window. PD keeps the
// last heartbeat of every store, so none between two readings can be missed. The window is measured
// by our own clock, which does not change with PD's leader.
func (f *Fencing) watch(ctx context.Context, fences []*fence) {
	first, end := f.readStores(ctx), f.Now().Add(f.Window)
	last := first

	for f.Now().Before(end) && f.Sleep(ctx, min(5*time.Second, end.Sub(f.Now()))) == nil {
		last = f.readStores(ctx)

		// A new PD leader knows the heartbeats as they were last saved (every 5 minutes; PD 4.0 to
		// master): nothing seen so far counts.
		if slices.ContainsFunc(fences, func(one *fence) bool { return last.since(first, one.id) < 0 }) {
			first, end = last, f.Now().Add(f.Window)
		}
	}

	others := false // have sent one meanwhile: else what PD says may be old
	for id := range last.stores {
		others = others || last.since(first, id) > 0
	}

	for _, one := range fences {
		switch {
		case !one.silentIn(first) || !one.silentIn(last):

		case last.since(first, one.id) != 0:
			one.check(finding.Problem, "heartbeat", one.String()+" sent a heartbeat while it was watched",
				advice.New("run the command again; if the store runs, take it offline with %v",
					one.command(advice.ScaleIn)))

		case !others:
			one.check(finding.Unknown, "heartbeat",
				"PD has received no heartbeat from any store meanwhile, "+
					"so the silence of "+one.String()+" proves nothing",
				advice.New("check that PD works, and run the command again: %v", advice.PDHealth.On(f.Cluster)))

		default:
			one.lastBeat = last.stores[one.id].LastHeartbeat
			one.check(finding.OK, "heartbeat",
				fmt.Sprintf("PD has received no heartbeat from %s while it was watched for %s",
					one, f.Window), advice.Advice{})
		}
	}
}

// since returns how much later the last heartbeat of a store is than in an earlier reading; 0 if
// one of them does not have the store.
func (l storeReading) since(earlier storeReading, id cluster.StoreID) time.Duration {
	if l.stores[id] == nil || earlier.stores[id] == nil {
		return 0
	}

	return l.stores[id].LastHeartbeat.Sub(earlier.stores[id].LastHeartbeat)
}

// verify asks the machine, and then asks from here: a hook that ended with 0 proves nothing.
func (f *fence) verify(ctx context.Context) {
	const next = "find out what answers there, and run the command again"

	if finding.Verdict(f.checks) == finding.Problem { // it sends heartbeats, and is to be left alone
		return
	}

	killed := f.host != nil && f.verifyUnit(ctx)
	f.askMachine(ctx)

	switch {
	case f.replaced():

	case killed && f.seen.ports != nil: // Linux accepts connections for the killed process

	case f.served != nil:
		f.check(finding.Problem, "ports-from-here",
			"something answers on its ports",
			advice.Text(next),
			f.served...)

	case f.off && f.answers == cluster.Yes:
		f.check(finding.Problem, "ports-from-here",
			f.ManageHost+" answers, although "+f.fencing.Hook+" says that it is off", advice.Text(next), f.why...)

	case f.off && f.answers == cluster.CannotTell:
		f.check(finding.Unknown, "ports-from-here",
			"cannot tell whether "+f.ManageHost+" answers",
			advice.Text(next),
			f.why...)

	default:
		f.check(finding.OK, "ports-from-here", "nothing answers on its ports", advice.Advice{})
	}
}

// verifyUnit asks the machine what of the store runs, and whether it can start again. It reports a
// process that only waits for its disk to end.
func (f *fence) verifyUnit(ctx context.Context) bool {
	now, err := f.askHost(ctx, f.host, whySilent)
	if err != nil {
		f.check(finding.Unknown, "unit",
			"could not ask "+f.login+" what runs there",
			advice.Text(maskByHand),
			err.Error())

		return false
	}

	f.seen = now
	if f.replaced() { // the old disk can be back by now
		f.proc = f.process(now, f.Now())
	}

	running, killed := now.running()
	at := f.Unit + " on " + f.login

	switch {
	case f.replaced():
		f.check(finding.OK, "unit", at+" is another store, with an empty disk", advice.Advice{})

	case running != "":
		f.check(finding.Problem, "unit",
			f.String()+" still runs on "+f.login,
			advice.Text(maskByHand),
			running)

	case now.unit.masked() && killed:
		f.check(finding.OK, "unit",
			at+" is masked; its process was killed, and is gone once its disk answers", advice.Advice{})

	case now.unit.masked():
		f.check(finding.OK, "unit",
			at+" is stopped and masked: a reboot or tiup cannot start it", advice.Advice{})

	case f.fencing.act:
		f.check(finding.Unknown, "unit",
			at+" is stopped, but not masked: it can start again",
			advice.Text(maskByHand))

	default:
		f.check(finding.Warning, "unit",
			at+" is stopped, but not masked: it can start again", advice.Advice{})
	}

	return killed
}
