package decommission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/topology"
)

// FenceVerdict is how the ladder of fencing ended.
type FenceVerdict string

// Verdicts: a host that does not answer and a store that sends no heartbeat are unknown, not
// dead.
const (
	// FencedByHost: the store does not run, and nothing on its machine starts it again.
	FencedByHost FenceVerdict = "FENCED"
	// FencedByHook: the fence hook says that the machine is off, PD receives no
	// heartbeat, and the machine does not answer.
	FencedByHook FenceVerdict = "FENCED-BY-HOOK"
	// Alive: something of the store still runs, or its machine answers although it was
	// switched off.
	Alive FenceVerdict = "ALIVE"
	// NotFenced: it is not known whether the store still runs.
	NotFenced FenceVerdict = "UNREACHABLE-NOT-FENCED"
	// Fenceable comes up only when fencing was not asked to change anything: its
	// machine answers, and the store could be fenced there.
	Fenceable FenceVerdict = "FENCEABLE"
)

// FenceTarget is a store that must not run any more, and what is known about where it would. Its place
// is empty when the topology does not have the store: then only a hook can fence it.
type FenceTarget struct {
	Place
	// DeployPath is where the store's program lies, by its own word to PD.
	DeployPath string `json:"deploy_path,omitempty"`
	// Machine is the name of the machine for the hook.
	Machine string `json:"machine"`
	// Dial lists the addresses at which the store would answer, as seen from here.
	Dial []string `json:"dial"`
	// Returned is set for a store that was removed and is back with its old data, and Hangs for one whose
	// disk hangs. These are stopped although they send heartbeats.
	Returned bool `json:"returned,omitempty"`
	Hangs    bool `json:"hangs,omitempty"`
	// Neighbours are other stores on the machine that live, or can be restarting. A hook would take them
	// along.
	Neighbours []string `json:"neighbours,omitempty"`
}

// stopsAlive reports whether the store is to be stopped although it sends heartbeats.
func (t *FenceTarget) stopsAlive() bool { return t.Returned || t.Hangs }

// sshAddress is where the machine would answer over SSH, also when the topology does not say how to log
// in.
func (t *FenceTarget) sshAddress() string {
	return cmp.Or(t.Host, net.JoinHostPort(t.Machine, "22"))
}

// FenceReport is what the ladder found out about one store.
type FenceReport struct {
	StoreID cluster.StoreID `json:"store_id"`
	Address string          `json:"address"`
	Host    string          `json:"host,omitempty"`
	Verdict FenceVerdict    `json:"verdict"`
	// Identified: ebb has logged in, and the unit there is the store's.
	Identified bool `json:"identified"`
	// Machine says whether the machine answered when it was asked last.
	Machine Presence `json:"machine"`
	// Process is what its host says of its process, nil if that was not asked.
	Process *diagnose.Host `json:"process,omitempty"`
	// Changed: ebb has begun to stop and mask the unit, or has called the hook.
	Changed bool `json:"changed"`
	// soFar says how far that has come, for a fence that is cut off.
	soFar  string
	Checks []finding.Finding `json:"checks"`
	// LastHeartbeat is the one that did not change; zero when PD knows of none.
	LastHeartbeat time.Time `json:"last_heartbeat"`
}

// Err says why a store is not fenced, nil when it is, or can be.
func (r *FenceReport) Err() error { return change.Err(VerbFence, r.Checks) }

// fenced reports whether the store is proven not to run, nor to start again by itself.
func (r *FenceReport) fenced() bool {
	return r.Verdict == FencedByHost || r.Verdict == FencedByHook
}

// replaced reports whether the store's disk was replaced: there is nothing to stop, and the
// TiKV that waits for its address is to go on.
func (r *FenceReport) replaced() bool {
	return r != nil && r.Process != nil && r.Process.Replaced(r.StoreID)
}

// FenceHook switches a machine off from the outside. It is for machines that do not
// answer.
type FenceHook interface {
	// Off returns nil when the machine is off.
	Off(ctx context.Context, t *FenceTarget) error
	String() string
}

// Fencing is what fencing works with.
type Fencing struct {
	PD      PD
	Targets []FenceTarget
	// Members are those of PD, and PDs its nodes in the topology.
	Members *cluster.Members
	PDs     []string
	// Host logs in on a target's machine. The SSH layer has verified its host key.
	Host func(ctx context.Context, p *Place) (Host, error)
	// Dial tries to connect from here.
	Dial func(ctx context.Context, address string) PortState
	// Living are addresses of stores that live, to see whether the cluster can be reached from here.
	Living []string
	Hook   FenceHook // nil when there is none
	// Window is how long heartbeats are watched; 0 takes one look, which proves
	// nothing.
	Window time.Duration
	Now    func() time.Time
	Sleep  func(ctx context.Context, d time.Duration) error
	// Fenced is told how it ended for each store. It may be nil.
	Fenced func(*FenceReport)
}

// MinFenceWindow is the shortest watch that counts: longer than an election of
// a region (TiKV raft-base-tick-interval 1s x raft-max-election-timeout-ticks
// 20), and two of the heartbeats that a store sends every 10 s. DefaultFenceWindow
// adds a third.
const (
	MinFenceWindow     = 20 * time.Second
	DefaultFenceWindow = 30 * time.Second
)

// Fence climbs the ladder for all targets together. Evidence is taken in this
// order: the identity of the machine, its unit stopped, disabled and masked, or
// the machine switched off by the hook; then PD's heartbeats over the window;
// and only after that, so that what woke up meanwhile is seen, what runs on the
// machine, and what answers from here.
//
// Nothing is done to a store that sends heartbeats, and nothing at all unless act is set. The
// error is that of a context that ended.
func (f *Fencing) Fence(ctx context.Context, act bool) ([]FenceReport, error) {
	ladders := make([]*ladder, len(f.Targets))
	for i := range f.Targets {
		t := &f.Targets[i]
		ladders[i] = &ladder{
			Fencing: f,
			target:  t,
			act:     act,
			report:  FenceReport{StoreID: t.StoreID, Address: t.Address, Host: t.Host},
		}
	}

	change.SideBySide(HostsAtOnce, len(ladders), func(i int) { ladders[i].identify(ctx) })

	if act {
		now := readHeartbeats(ctx, f.PD)
		reached := make([]bool, len(ladders))

		change.SideBySide(HostsAtOnce, len(ladders), func(i int) {
			_, silent := ladders[i].silentIn(&now)
			reached[i] = !silent || ladders[i].silence(ctx)
		})

		for i, l := range ladders {
			if !reached[i] && l.Hook != nil && ctx.Err() == nil {
				l.switchOff(ctx)
			}
		}
	}

	f.watch(ctx, ladders)

	change.SideBySide(HostsAtOnce, len(ladders), func(i int) {
		l := ladders[i]
		if l.host != nil && !l.off {
			l.lookThere(ctx)
		}

		l.lookFromHere(ctx)
	})

	reports := make([]FenceReport, 0, len(ladders))
	for _, l := range ladders {
		l.spare()

		l.report.Verdict = l.verdict()
		if act && f.Fenced != nil && ctx.Err() == nil { // what an interrupt has cut off says nothing of the store
			f.Fenced(&l.report)
		}

		reports = append(reports, l.report)
	}

	return reports, ctx.Err()
}

// look is Fence before anything was decided: it changes nothing, and takes the heartbeats from a
// snapshot.
func (f *Fencing) look(ctx context.Context, snap *cluster.Snapshot, targets []FenceTarget) ([]FenceReport, error) {
	looking := *f
	looking.PD, looking.Targets, looking.Window = snapshotStores{f.PD, snap}, targets, 0

	return looking.Fence(ctx, false)
}

// snapshotStores is a PD whose stores were read already.
type snapshotStores struct {
	PD
	snap *cluster.Snapshot
}

func (s snapshotStores) Stores(context.Context) ([]cluster.Store, time.Time, error) {
	return s.snap.Stores, s.snap.ReadAt, nil
}

// Rungs of the ladder, in its order.
const (
	rungHost      = "host-identity"
	rungStore     = "store-identity"
	rungHook      = "hook"
	rungHeartbeat = "heartbeat"
	rungUnit      = "unit"
	rungPorts     = "ports-from-here"
)

// rungNext says what to do when a rung speaks against the fencing.
var rungNext = map[string]string{
	rungHost:      "repair the login, and run the command again",
	rungStore:     "find out what this machine is used for",
	rungHook:      "switch the machine off by hand; ebb force-remove then takes --accept-risk=unfenced",
	rungHeartbeat: "run the command again; if the store runs, take it offline with ebb scale-in",
	rungUnit:      "end it and mask its unit by hand, and run the command again",
	rungPorts:     "find out what answers there, and run the command again",
}

// ladder is the state of fencing one store.
type ladder struct {
	*Fencing
	target *FenceTarget
	act    bool
	report FenceReport
	host   Host // nil unless its identity was proved
	seen   *Seen
	off    bool // the hook says that it has switched the machine off
	// indirect: the machine need not answer this one.
	indirect bool
	killed   bool // there is a process that only waits for its disk to end
}

// check notes one piece of evidence. Problem means that the store lives, Unknown
// that it is not known. Warning is for a look: there is something left to do.
func (l *ladder) check(name string, result finding.Result, summary string, evidence ...string) {
	if result == finding.Warning && l.act {
		result = finding.Unknown
	}

	f := finding.Finding{
		Name:     name,
		Result:   result,
		Summary:  summary,
		Evidence: evidence,
		Stores:   []cluster.StoreID{l.target.StoreID},
	}

	if result == finding.Problem || result == finding.Unknown {
		f.Next = rungNext[name]
	}

	l.report.Checks = append(l.report.Checks, f)
}

// advise gives the last check a next step of its own.
func (l *ladder) advise(next string) { l.report.Checks[len(l.report.Checks)-1].Next = next }

// spare leaves a store alone that lives: only the advice on its heartbeats stays.
func (l *ladder) spare() {
	lives := slices.ContainsFunc(l.report.Checks, func(f finding.Finding) bool {
		return f.Name == rungHeartbeat && f.Result == finding.Problem
	})

	for i := range l.report.Checks {
		if f := &l.report.Checks[i]; lives && !l.target.stopsAlive() && f.Name != rungHeartbeat {
			f.Next = ""
		}
	}
}

// verdict sums the evidence up.
func (l *ladder) verdict() FenceVerdict {
	switch finding.Verdict(l.report.Checks) {
	case finding.Problem:
		return Alive
	case finding.Unknown:
		return NotFenced
	}

	switch {
	case slices.ContainsFunc(l.report.Checks, func(f finding.Finding) bool { return f.Result == finding.Warning }):
		return Fenceable
	case l.off:
		return FencedByHook
	}

	return FencedByHost
}

// identify logs in and proves that the machine is the store's. The SSH layer has refused a changed host
// key, but accepts one that it has never seen, so unit and program are compared as well.
func (l *ladder) identify(ctx context.Context) {
	t := l.target
	if t.Host == "" {
		l.check(rungHost, finding.Unknown, "the topology does not have "+t.name()+", so ebb cannot log in to its host")
		l.advise("name a topology that has it, with -t FILE")
		return
	}

	h, err := l.Host(ctx, &t.Place)
	if err != nil {
		l.indirect = errors.Is(err, ErrIndirect)
		l.check(rungHost, finding.Unknown, "ebb could not log in to "+t.Host, err.Error())
		l.advise(hintOr(err, rungNext[rungHost])) // a host key that has changed needs no other login

		return
	}

	l.check(rungHost, finding.OK, fmt.Sprintf("%s answers over SSH", t.Host))

	seen, err := t.Look(ctx, h, ToTell, l.Now(), nil, nil)
	if err != nil {
		l.check(rungStore, finding.Unknown, fmt.Sprintf("could not ask %s about %s", t.Host, t.Unit), err.Error())
		l.advise(hintOr(err, rungNext[rungStore]))
		return
	}

	if not, evidence := l.notIts(seen); not != "" {
		l.check(rungStore, finding.Unknown, not, evidence...)
		return
	}

	l.check(rungStore, finding.OK, fmt.Sprintf("%s on %s runs the store in %s", t.Unit, t.Host, t.DeployDir))
	l.host, l.seen, l.report.Identified, l.report.Process = h, seen, true, &seen.Process
}

// notIts says why the unit on a machine is not the one that runs the store, "" if it is. tiup gives every
// store of a port the same unit and directory, on whatever machine. If its disk hangs, the unit has to do.
func (l *ladder) notIts(s *Seen) (not string, evidence []string) {
	t, runs := l.target, s.Units[l.target.Unit].ExecStart
	deployed := t.DeployPath == "" || within(t.DeployPath, t.DeployDir)
	if dir := s.Dirs[t.DeployDir]; !deployed && dir != nil { // TiKV names its own path without links
		deployed = within(t.DeployPath, dir.Resolved)
	}

	switch {
	case !deployed:
		return "the store that PD knows was deployed elsewhere than the node of the topology", []string{
			"PD: " + t.DeployPath, "topology: " + t.DeployDir,
		}
	case runs == "":
		return fmt.Sprintf("%s is %s on %s, and no unit file says whether it was this store's", t.Unit,
			s.Units[t.Unit].Load, t.Host), nil
	case !strings.Contains(runs, t.DeployDir+"/"):
		return fmt.Sprintf("%s on %s runs something else than this store", t.Unit, t.Host), []string{
			"ExecStart: " + runs, "want: something below " + t.DeployDir,
		}
	case s.Advertised != "" && !topology.SameAddress(s.Advertised, t.Address):
		return fmt.Sprintf("%s on %s is another store: %s", t.Unit, t.Host, s.Advertised), []string{"want: " + t.Address}
	case foreign(s.PDs, l.Members, l.PDs):
		return fmt.Sprintf("%s on %s is started with a PD that this cluster does not have; if it is of this cluster, stop and mask it by hand",
			t.Unit, t.Host), []string{"PD: " + strings.Join(s.PDs, ", ")}
	}

	return "", nil
}

// fencedSuffix is appended to the name of a unit file that makes way for the mask.
const fencedSuffix = ".ebb-fenced"

// mask stops, disables and masks the unit $1, whose process has $2 seconds to end. systemd masks by a link at
// the place where tiup puts the unit file, and refuses when a file is there ("already exists", also with
// --force; systemd 252 src/shared/install.c create_symlink), so that file is moved aside. It is what the
// way back needs: a link, which is the mask of an earlier run, must not take its place.
const mask = stopUnit + `stop "$1" "$2" || exit
file=$units/$1
if [ -f "$file" ] && [ ! -L "$file" ]; then
  ctl disable -- "$1" && mv -T -- "$file" "$file.ebb-fenced" || exit
fi
ctl mask -- "$1"`

// silence keeps the store from running. It reports whether its machine did what it could, so that no hook
// is needed.
func (l *ladder) silence(ctx context.Context) bool {
	switch {
	case l.report.replaced():
		return true
	case l.host == nil:
		return false
	}

	t, u := l.target, l.seen.Units[l.target.Unit]
	if u.Load == "masked" && !u.Running() {
		return true
	}

	seconds := inOrder
	if t.Hangs { // TiKV does not answer SIGTERM then. Without its process the others elect leaders
		seconds = 0
	}

	ctx, end := change.SeeThrough(ctx)
	defer end()

	l.report.Changed, l.report.soFar = true, "the unit was told to stop, and is not masked: it can start again"
	c := t.script(mask, t.Unit, fmt.Sprint(seconds))
	c.Doing = "stop " + t.Unit

	if _, err := l.host.Run(ctx, c); err != nil {
		l.check(rungUnit, finding.Unknown, fmt.Sprintf("could not stop, disable and mask %s on %s", t.Unit, t.Host),
			err.Error())
		return false
	}

	l.report.soFar = "the unit is stopped and masked; not checked yet"

	return true
}

// switchOff calls the hook, unless the machine answers: then it is not known to be the
// store's, or it can be asked to stop the store.
func (l *ladder) switchOff(ctx context.Context) {
	machine, not := l.target.Machine, ""
	l.ask(ctx)

	evidence := l.report.Machine.Why
	switch {
	case l.report.Machine.Answer == cluster.Yes:
		not = machine + " answers"
	case l.report.Machine.Answer == cluster.CannotTell:
		not = machine + " could answer"
	case len(l.target.Neighbours) > 0:
		not, evidence = "it would switch off others on "+machine, l.target.Neighbours
	}

	if not != "" {
		l.check(rungHook, finding.Unknown, fmt.Sprintf("%s was not called, because %s", l.Hook, not), evidence...)
		return
	}

	l.report.Changed, l.report.soFar = true, "the fence hook was called: the machine can be off"
	through, end := change.SeeThrough(ctx)
	defer end()

	if err := l.Hook.Off(through, l.target); err != nil {
		l.check(rungHook, finding.Unknown, fmt.Sprintf("%s did not switch %s off", l.Hook, machine), err.Error())
		return
	}

	l.off, l.report.Checks = true, nil // what could not be asked on the machine does not matter any more
	l.check(rungHook, finding.OK, fmt.Sprintf("%s says that %s is off", l.Hook, machine))
}

// ask finds out whether the machine answers.
func (l *ladder) ask(ctx context.Context) {
	l.report.Machine = AskMachine(ctx, l.Dial, append([]string{l.target.sshAddress()}, l.target.Dial...), l.Living)
	if l.indirect && l.report.Machine.Answer == cluster.No {
		l.report.Machine.Answer = cluster.CannotTell
	}
}

// heartbeats is one reading of PD.
type heartbeats struct {
	err    error
	readAt time.Time // PD's clock
	stores cluster.Stores
}

func readHeartbeats(ctx context.Context, pd PD) heartbeats {
	stores, readAt, err := pd.Stores(ctx)
	return heartbeats{err, readAt, cluster.IndexStores(stores)}
}

// silentIn reports whether PD has clearly received no heartbeat from the store for a
// while, and for how long. Only then may anything be done to its machine.
func (l *ladder) silentIn(h *heartbeats) (age time.Duration, silent bool) {
	s, known := h.stores[l.target.StoreID], false
	if s != nil {
		age, known = s.HeartbeatAge(h.readAt)
	}

	switch {
	case h.err != nil:
		l.check(rungHeartbeat, finding.Unknown, "cannot read the heartbeats from PD", h.err.Error())
	case !known:
		l.check(rungHeartbeat, finding.Unknown, "PD knows of no heartbeat from "+l.target.name())
	case age <= cluster.DisconnectedAfter && !s.Disconnected() && !l.target.stopsAlive():
		l.check(rungHeartbeat, finding.Problem,
			fmt.Sprintf("%s sent a heartbeat %s ago", l.target.name(), age.Round(time.Second)))
	default:
		return age, true
	}

	return 0, false
}

// watchInterval is the time between two readings in the window.
const watchInterval = 5 * time.Second

// watch sees to it that no heartbeat of the targets arrives at PD during the
// window. PD keeps the last heartbeat of every store, so no reading in between
// can be missed. The length of the window is measured by our own clock, which
// does not change with PD's leader.
func (f *Fencing) watch(ctx context.Context, ladders []*ladder) {
	first, start := readHeartbeats(ctx, f.PD), f.Now()
	last := first
	for f.Window > 0 && ctx.Err() == nil && f.Now().Sub(start) < f.Window {
		if f.Sleep(ctx, min(watchInterval, f.Window-f.Now().Sub(start))) != nil {
			break
		}

		last = readHeartbeats(ctx, f.PD)
		if slices.ContainsFunc(ladders, func(l *ladder) bool {
			a, b := first.stores[l.target.StoreID], last.stores[l.target.StoreID]
			return a != nil && b != nil && b.LastHeartbeat.Before(a.LastHeartbeat)
		}) {
			// A new PD leader, which knows the heartbeats as they were last saved (every
			// 5 minutes; PD 4.0 to master): nothing seen so far counts.
			first, start = last, f.Now()
		}
	}

	others := false // have sent one meanwhile
	for id, s := range last.stores {
		others = others || first.stores[id] != nil && s.LastHeartbeat.After(first.stores[id].LastHeartbeat)
	}

	for _, l := range ladders {
		l.checkHeartbeats(&first, &last, f.Now().Sub(start), others)
	}
}

// checkHeartbeats judges what the window has shown about one store, unless that
// is clear already. others says whether PD received any heartbeat meanwhile: without one, what
// it says may be old.
func (l *ladder) checkHeartbeats(first, last *heartbeats, watched time.Duration, others bool) {
	if slices.ContainsFunc(l.report.Checks, func(f finding.Finding) bool { return f.Name == rungHeartbeat }) {
		return
	}

	if _, silent := l.silentIn(first); !silent {
		return
	}

	age, silent := l.silentIn(last)
	if !silent {
		return
	}

	name, id := l.target.name(), l.target.StoreID
	switch after := last.stores[id].LastHeartbeat; {
	case !after.Equal(first.stores[id].LastHeartbeat):
		l.check(rungHeartbeat, finding.Problem, name+" sent a heartbeat while it was watched",
			after.UTC().Format(time.RFC3339))
	case watched < MinFenceWindow:
		l.check(rungHeartbeat, finding.Warning,
			fmt.Sprintf("PD has received no heartbeat from %s for %s (checked only once)", name, age.Round(time.Second)))
	case !others:
		l.check(rungHeartbeat, finding.Unknown,
			"PD has received no heartbeat from any store meanwhile, so the silence of "+name+" proves nothing")
		l.advise("check that PD works, and run the command again: ebb pd health")
	default:
		l.report.LastHeartbeat = after
		l.check(rungHeartbeat, finding.OK,
			fmt.Sprintf("PD has received no heartbeat from %s for %s, of which it was watched for %s", name,
				age.Round(time.Second), watched.Round(time.Second)))
	}
}

// lookThere asks the machine what of the store runs, and whether it can start again. An old disk can be
// back by now.
func (l *ladder) lookThere(ctx context.Context) {
	t := l.target
	now, err := t.Look(ctx, l.host, ToTell, l.Now(), nil, nil)
	if err != nil {
		l.check(rungUnit, finding.Unknown, fmt.Sprintf("could not ask %s what runs there", t.Host), err.Error())
		return
	}

	if l.report.replaced() {
		l.report.Process = &now.Process
	}

	running, killed := now.Runs(&t.Place)
	l.killed = killed
	switch load := now.Units[t.Unit].Load; {
	case l.report.replaced():
		l.check(rungUnit, finding.OK,
			fmt.Sprintf("%s does not run: the TiKV on %s is another store, with an empty disk", t.name(), t.Host))
	case running != "":
		l.check(rungUnit, finding.Problem, fmt.Sprintf("%s still runs on %s", t.name(), t.Host), running)
	case load != "masked":
		l.check(rungUnit, finding.Warning,
			fmt.Sprintf("%s is stopped on %s, but not masked: it can start again", t.Unit, t.Host), "LoadState "+load)
	case killed:
		l.check(rungUnit, finding.OK,
			fmt.Sprintf("%s is masked on %s; its process was killed, and is gone once its disk answers", t.Unit,
				t.Host))
	default:
		l.check(rungUnit, finding.OK,
			fmt.Sprintf("%s is stopped and masked on %s: a reboot or tiup cannot start it", t.Unit, t.Host))
	}
}

// lookFromHere asks the machine from here. A hook that ended with 0 proves nothing.
func (l *ladder) lookFromHere(ctx context.Context) {
	l.ask(ctx)
	m := &l.report.Machine

	open := slices.DeleteFunc(slices.Clone(m.Open), func(address string) bool {
		return address == l.target.sshAddress()
	})

	switch {
	case l.report.replaced(), l.killed: // Linux answers for it
	case len(open) > 0:
		l.check(rungPorts, finding.Problem, "something answers on its ports", open...)
	case l.off && m.Answer == cluster.Yes:
		l.check(rungPorts, finding.Problem,
			fmt.Sprintf("%s answers, although %s says that it is off", l.target.Machine, l.Hook), m.Why...)
	case l.off && m.Answer == cluster.CannotTell:
		l.check(rungPorts, finding.Unknown, "cannot tell whether "+l.target.Machine+" answers", m.Why...)
	default:
		l.check(rungPorts, finding.OK, "nothing answers on its ports")
	}
}
