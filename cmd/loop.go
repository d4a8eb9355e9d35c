package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/failure"
	"ebb/internal/lists"
	"ebb/internal/session"
	"ebb/internal/ui"
	"ebb/topology"
)

// point is how far a store has come in its life. Each verb takes stores along one of these paths,
// on which a later point is a greater one:
//
//	found ──▶ offline ──▶ tombstone ──▶ removed     scale-in, watch, prune, force-remove
//	found ──▶ upAgain                               cancel-offline
//	found ──▶ fenced                                fence
type point int

const (
	found     point = iota // as the command has found it
	upAgain                // its scale-in is cancelled
	fenced                 // it cannot start any more
	offline                // PD moves its Regions away
	tombstone              // no Region has a peer on it
	removed                // the topology does not have it any more
)

// goalNames are the goals of a scale-in in ebb audit.
var goalNames = map[point]string{offline: "begun", tombstone: cluster.StateTombstone, removed: "removed"}

// goal is what a verb is for: a point, and the moves that lead there.
type goal struct {
	// verb names the change in ebb audit; "" for a command that only watches.
	verb string
	// destination is the point that the stores are to reach.
	destination point

	// first proposes the change that is shown and asked about. The answer covers the later moves as
	// well, unless they have a question of their own. It is nil where the stores are leaving
	// already, and nothing has to be asked.
	first planner
	// later are the moves that become due after that. Those that are due take turns.
	later []move
	// last is made however the loop ends, also after an interrupt. It can be nil.
	last planner
	// waiting says how often to read PD, and for how long.
	waiting waitOptions

	// patient is set for a command that runs through a night. What fails for one store is tried
	// again and again, while the other stores go on.
	patient bool
	// resume says how to go on after Ctrl-C.
	resume string
}

// onlyOne returns a goal that is reached when one change is made. No store has to come anywhere.
func onlyOne(plan planner) goal {
	return goal{destination: found, first: plan}
}

// answeringFirst returns the goal of a change on hosts. Its plan leaves out the stores whose hosts do
// not answer, and they get a plan of their own afterwards. That ends, because a plan is refused if
// none of its hosts answers.
func answeringFirst(verb string, destination point, plan planner) goal {
	rest := move{due: (*loop).unfinished, plan: plan, afresh: true}

	return goal{verb: verb, destination: destination, first: plan, later: []move{rest}}
}

// move takes stores from one point to the next.
type move struct {
	// due returns the stores whose turn it is.
	due  func(*loop) []*storeProgress
	plan planner
	// afresh is set for a move that is planned from a new reading of the topology and all of PD.
	afresh bool
	// optional is set for a move that only saves time: its failure ends nothing.
	optional bool
}

// planner asks the guards of a move for some stores, and proposes its change. It changes nothing in
// the cluster. A store that it leaves out has to wait, and says why in failed.
type planner func(context.Context, *loop, []*storeProgress) (*proposal, error)

// proposal is a change that is due, with how to ask about it and how to report it.
type proposal struct {
	// question comes before the change; nil where an earlier answer covers it.
	question *question
	// plan is the change; nil if there is none to make.
	plan *change.Plan
	// unlocked is set for a change that has to work at once, whatever else runs.
	unlocked bool

	// announce is said before the change, and report is told how each step of it ended. Without
	// report, each step gets a line.
	announce string
	report   func(change.Outcome)

	// done notes how far the stores have come. It can be nil.
	done func(context.Context) error
}

// loop takes stores to the goal of a verb. How far a store is, the cluster says. So the same
// command goes on after a kill, and from any machine.
type loop struct {
	goal
	following

	env    *Env
	report *reporter
	// options and args say how to read the cluster again, and how to ask.
	options *changeOptions
	args    []string
	// target has the last complete reading.
	target *session.Session
	// hosts is nil while the loop is not logged in to any.
	hosts session.Dialer

	stores []*storeProgress
	// turn is the index of the later move that is asked first whether it is due.
	turn int
	// agreed is set once the question of the first step is answered.
	agreed bool
	// began is when that was, and advanced when a store was last on the move.
	began, advanced time.Time
	// saidWaiting is the time of the last line of sayWaiting.
	saidWaiting time.Time
	// halted says why no further store begins to leave: a colleague has cancelled one, or PD has
	// lost count of its Regions. Those that have left are cleaned all the same.
	halted error
}

// storeProgress is how far a store came.
type storeProgress struct {
	topology.Node // as it was read last

	// id is that of the store when the command began, also after PD has lost its record; 0 if
	// there was none.
	id cluster.StoreID

	point point
	// dropped is set when the store will not leave any more.
	dropped bool
	// failed says why its last step was not made, and again when to try it next.
	failed error
	again  time.Time
	// unexplained is set from a stall until its causes were shown.
	unexplained bool
	// withheld is set when something of it stays on its host, as that was not agreed to.
	withheld bool
}

const (
	// tryAgain is the pause before a step that has failed is tried again.
	tryAgain = time.Minute
	// giveUp is how long that goes on after a store has last come further.
	giveUp = 30 * time.Minute
	// contactTimeout is how long PD may be away. An election takes seconds; a PD that is away for
	// longer needs attention.
	contactTimeout = 5 * time.Minute
)

var (
	// errGivenUp ends the loop when a step has failed for too long. The stores say why.
	errGivenUp = errors.New("gave up trying again")
	// errDryRun ends the loop after the plan. It is no failure; see reporter.end.
	errDryRun = errors.New("dry run")
)

// take gives the loop its stores.
func (l *loop) take(nodes []topology.Node) {
	l.stores = nil

	for _, n := range nodes {
		s := &storeProgress{Node: n}
		if n.Store != nil {
			s.id = n.Store.ID
		}

		l.stores = append(l.stores, s)
	}
}

// reach takes the stores to a goal. If that fails, the error says how far they came.
func (l *loop) reach(ctx context.Context, g goal) error {
	l.goal = g
	l.began, l.advanced = l.env.Now(), l.env.Now()

	if g.first == nil {
		l.agreed = true
		l.advance(l.stores, offline)
	}

	return l.end(ctx, l.run(ctx))
}

// run is the loop. All that it changes in a cluster is changed by make.
func (l *loop) run(ctx context.Context) (err error) {
	defer l.makeLast(ctx)

	for err == nil && !l.reached() {
		l.read(ctx) // and show what has happened

		if m := l.next(); m != nil && l.away == nil && ctx.Err() == nil {
			err = l.try(ctx, m)
		} else if !l.reached() {
			err = l.pause(ctx)
		}
	}

	return cmp.Or(err, l.halted)
}

// make asks the guards of a move, shows what was not agreed to yet, and makes the change.
func (l *loop) make(ctx context.Context, m *move) error {
	defer l.logOut()

	if m.afresh {
		if err := l.reread(ctx); err != nil {
			return err
		}
	}

	stores := m.due(l)
	if len(stores) == 0 && l.agreed { // others have done it
		return nil
	}

	s, err := m.plan(ctx, l, stores)
	if err != nil {
		return err
	}

	if err := l.agree(ctx, s); err != nil {
		return err
	}

	if err := l.apply(ctx, s); err != nil || s.done == nil {
		return err
	}

	return s.done(ctx)
}

// makeLast makes the last move, if there is one. The command ends as it would without it.
func (l *loop) makeLast(ctx context.Context) {
	if l.last == nil || !l.agreed {
		return
	}

	ctx, end := lastly(ctx)
	defer end()

	all := func(l *loop) []*storeProgress { return l.stores }

	if err := l.make(ctx, &move{due: all, plan: l.last}); err != nil {
		l.env.say(kindWarning, "%s", because(err))
	}
}

// try makes a move. It returns an error if its failure ends the loop. Otherwise the stores for which
// it has failed wait for a while.
func (l *loop) try(ctx context.Context, m *move) error {
	due := m.due(l)

	switch err := l.make(ctx, m); {
	case err == nil, m.optional && ctx.Err() != nil:
	case m.optional:
		l.report.warnOnce(because(err) + "; ebb tries again")
	case !l.triesAgain() || ctx.Err() != nil:
		return err
	default:
		for _, s := range lists.Where(due, l.onItsWay) {
			l.postpone(s, err)
		}
	}

	// Attempts can take so long that one is always due, and the loop never pauses.
	if m.optional || slices.ContainsFunc(lists.Where(due, l.onItsWay), (*storeProgress).waits) {
		return l.overdue(ctx)
	}

	return nil
}

// triesAgain reports whether a step that has failed is tried again. It is not while the person who has
// just answered the question is still there to read the error.
func (l *loop) triesAgain() bool {
	attended := !l.env.changed() && l.env.Now().Sub(l.began) < tryAgain
	return l.patient && l.agreed && !attended
}

// next returns the move that is due, nil if there is none now.
func (l *loop) next() *move {
	if !l.agreed {
		return &move{due: (*loop).unfinished, plan: l.first}
	}

	for range l.later {
		m := &l.later[l.turn]
		l.turn = (l.turn + 1) % len(l.later)

		if len(m.due(l)) > 0 {
			return m
		}
	}

	return nil
}

// agree returns nil if a change may be made: no guard refuses it, and it is agreed to.
func (l *loop) agree(ctx context.Context, s *proposal) error {
	var err error

	switch {
	case s.question != nil:
		err = l.options.confirm(ctx, l.report, s.question)
	case s.plan != nil:
		err = s.plan.Err()
	}

	if err == nil && !l.agreed {
		l.agreed = true
		l.began, l.advanced = l.env.Now(), l.env.Now()
	}

	return err
}

// postpone lets a store wait before its next step, and says once why.
func (l *loop) postpone(s *storeProgress, err error) {
	if s.failed == nil {
		l.env.say(kindWarning, "%s has to wait, and ebb tries again: %s", s.name(), because(err))
	}

	s.failed = err
	s.again = l.env.Now().Add(tryAgain)
}

// pause sleeps until the next reading. It returns an error when there is nothing to wait for any
// more, or no more time.
func (l *loop) pause(ctx context.Context) error {
	if err := l.overdue(ctx); err != nil {
		return err
	}

	sleep := l.waiting.interval
	if l.watch.Done() {
		sleep = tryAgain
		l.sayWaiting()
	}

	if l.env.Sleep(ctx, min(sleep, l.timeLeft())) != nil {
		return l.stopped(context.Canceled, "stopped watching")
	}

	return nil
}

// sayWaiting says every few minutes that only stores are left whose step has failed, and for how long
// ebb tries again.
func (l *loop) sayWaiting() {
	const every = 5 * time.Minute

	waiting, now := lists.Where(l.unfinished(), (*storeProgress).waits), l.env.Now()
	if len(waiting) == 0 || now.Sub(l.saidWaiting) < every {
		return
	}

	l.saidWaiting = now

	names := render.SomeOf(lists.Map(waiting, (*storeProgress).name))
	until := l.advanced.Add(giveUp).Format("15:04")

	l.env.say(kindNote, "ebb tries %s again until %s, and Ctrl-C is safe: %s", names, until, because(waiting[0].failed))
}

// overdue returns why the loop must not wait any longer, nil if it may.
func (l *loop) overdue(ctx context.Context) error {
	now := l.env.Now()
	away := now.Sub(l.lost).Round(time.Second)

	switch {
	case ctx.Err() != nil:
		return l.stopped(context.Canceled, "stopped watching")
	case l.timeLeft() <= 0:
		return l.stopped(errors.New("--timeout has expired"), "not finished in time")
	case l.away != nil && (away >= giveUp || away >= contactTimeout && !l.patient):
		return failure.Unreachable.Wrap(fmt.Errorf("watch: PD has not answered for %s: %w", away, l.away), "")
	case l.watch.Done() && now.Sub(l.advanced) >= giveUp:
		return errGivenUp
	}

	return nil
}

// timeLeft is what is left of --timeout.
func (l *loop) timeLeft() time.Duration {
	const never = 100 * 365 * 24 * time.Hour

	return cmp.Or(l.waiting.timeout, never) - l.env.Now().Sub(l.began)
}

// stopped returns the error of a loop that ends early: err, or why if PD goes on moving Regions.
func (l *loop) stopped(err error, why string) error {
	if l.watch.Done() {
		return err
	}

	return failure.InProgress.New(why+"; the scale-in continues", "")
}

// advance notes that stores have come to a point.
func (l *loop) advance(stores []*storeProgress, to point) {
	for _, s := range stores {
		s.point, s.failed, s.again = to, nil, time.Time{}
		l.advanced = l.env.Now()
	}
}

// advancing returns the done of a proposal that takes stores to a point.
func (l *loop) advancing(stores []*storeProgress, to point) func(context.Context) error {
	return func(context.Context) error {
		l.advance(stores, to)
		return nil
	}
}

// reached reports whether nothing is left to do.
func (l *loop) reached() bool {
	return l.agreed && len(l.unfinished()) == 0
}

// onItsWay reports whether a store still has to come further.
func (l *loop) onItsWay(s *storeProgress) bool {
	return !s.dropped && s.point < l.destination
}

func (l *loop) unfinished() []*storeProgress {
	return lists.Where(l.stores, l.onItsWay)
}

func (l *loop) finished() []*storeProgress {
	return lists.Where(l.stores, func(s *storeProgress) bool { return s.point == l.destination })
}

// at returns the unfinished stores that are at a point.
func (l *loop) at(p point) []*storeProgress {
	return lists.Where(l.unfinished(), func(s *storeProgress) bool { return s.point == p })
}

// ready returns stores without those whose last step has failed a moment ago.
func (l *loop) ready(stores []*storeProgress) []*storeProgress {
	now := l.env.Now()
	return lists.Where(stores, func(s *storeProgress) bool { return !now.Before(s.again) })
}

func without(stores []*storeProgress, one *storeProgress) []*storeProgress {
	return lists.Without(stores, func(s *storeProgress) bool { return s == one })
}

func nodesOf(stores []*storeProgress) []topology.Node {
	return lists.Map(stores, func(s *storeProgress) topology.Node { return s.Node })
}

func idsOf(stores []*storeProgress) []cluster.StoreID {
	return lists.Map(stores, func(s *storeProgress) cluster.StoreID { return s.id })
}

// hasLeft reports whether the store was Tombstone, or unknown to PD, when it was read last.
func (s *storeProgress) hasLeft() bool {
	return s.Store.Gone()
}

// waits reports whether the last step of the store was not made.
func (s *storeProgress) waits() bool { return s.failed != nil }

// isUp reports whether the store was Up when it was read last.
func (s *storeProgress) isUp() bool {
	return s.Store != nil && s.Store.State == cluster.Up
}

func (s *storeProgress) name() string {
	if s.Store != nil {
		return s.Store.String()
	}

	return s.Name()
}

// dialer returns the way to the hosts. The logins last until the end of the step.
func (l *loop) dialer(ssh *session.SSHOptions) session.Dialer {
	if l.hosts == nil {
		l.hosts = l.env.Hosts(l.target, ssh)
	}

	return l.hosts
}

func (l *loop) logOut() {
	if l.hosts != nil {
		l.hosts.Close()
		l.hosts = nil
	}
}

// reread reads the topology and all of PD, and what they say about the stores now. What neither of
// them has was removed by a colleague, or by a step after which another one has failed.
func (l *loop) reread(ctx context.Context) error {
	before := l.target
	if err := l.open(ctx); err != nil {
		return err
	}

	before.PD.Close() // a night reads anew every minute

	t, snap := l.target, l.target.Snap
	nodes := t.Match(snap).All()

	for _, s := range l.unfinished() {
		i := slices.IndexFunc(nodes, s.is)

		switch {
		case i >= 0 && (l.destination == removed || nodes[i].Store != nil):
			s.Node = nodes[i]
		case l.destination == fenced: // what PD has forgotten can run all the same
		case snap.Store(s.id) != nil: // another store is at its address
			s.Node = topology.Node{Store: snap.Store(s.id)}
		case s.Store != nil && s.hasLeft() && s.failed != nil: // its host could not be cleaned
			s.Node = topology.Node{Store: s.Store}
		default:
			s.point = l.destination
		}
	}

	return nil
}

// is reports whether a node of a later reading is this store. Without a record in PD, only the
// topology can tell.
func (s *storeProgress) is(n topology.Node) bool {
	if n.Store != nil {
		return n.Store.ID == s.id
	}

	return n.Missing() && s.Instance != nil && n.Instance.ID == s.Instance.ID
}

// end returns the error of a command whose loop has ended with err.
func (l *loop) end(ctx context.Context, err error) error {
	l.report.waited(&l.watch, err)

	switch waiting := lists.Where(l.stores, (*storeProgress).waits); {
	case errors.Is(err, errDryRun) && len(waiting) > 0 && !l.patient:
		return waiting[0].failed // the plan has left the store out
	case err == nil, errors.Is(err, errDryRun):
		return err
	}

	if l.halted != nil && !errors.Is(err, l.halted) {
		err = errors.Join(l.halted, l.counted(err))
	}

	// Where steps have failed, each of them has said how it ended.
	uneven := len(l.finished()) > 0 && len(l.unfinished()) > 0 && !is[*change.PartialError](err)

	switch kind := failure.KindOf(err); {
	case (l.patient || uneven) && (l.env.changed() || kind == failure.InProgress):
		return l.summary(ctx, err)
	case kind == failure.InProgress:
		return failure.WithHint(err, l.resume)
	case !l.env.changed(), l.halted != nil, kind == failure.Unreachable, kind == failure.Interrupted:
		return err
	case len(failure.Hints(err)) == 0:
		return failure.Partial.Wrap(err, l.resume)
	}

	return failure.Partial.Wrap(err, "")
}

// counted replaces an error that only says that the loop has stopped with how many stores are finished.
func (l *loop) counted(err error) error {
	refused := is[*change.RefusedError](err) && !is[*change.PartialError](err) // as its plan has shown
	if !refused && !isAny(err, errGivenUp, failure.ErrDeclined, ui.ErrInterrupted, context.Canceled) {
		return err
	}

	return fmt.Errorf("%d of %s finished", len(l.finished()), cluster.Agree(len(l.stores), "store", "is", "are"))
}

// summary adds to an error how far each store came, and how to go on.
func (l *loop) summary(ctx context.Context, err error) error {
	kind := failure.KindOf(err)
	if kind != failure.InProgress && kind != failure.Cancelled {
		kind = failure.Partial
	}

	ctx, end := lastly(ctx)
	defer end()

	stores, _, unread := l.target.PD.Stores(ctx)

	lines := []error{l.counted(err)}

	refused, _ := errors.AsType[*change.RefusedError](err)

	for _, s := range l.stores {
		if !l.patient { // its last plan has judged it anew
			s.failed = refused.About(s.id)
		}

		lines = append(lines, errors.New(s.name()+" "+l.howFar(s, cluster.IndexStores(stores), unread)))
	}

	if l.halted == nil {
		return kind.Wrap(errors.Join(lines...), "to go on: "+l.env.sameCommand())
	}

	// The same command would undo what a colleague did.
	if rest := session.NodeNames(nodesOf(l.unfinished())); len(rest) > 0 {
		last := len(lines) - 1
		hint := fmt.Sprintf("to clean up: ebb prune %s -N %s", l.target.Flags, strings.Join(rest, ","))
		lines[last] = failure.WithHint(lines[last], hint)
	}

	return kind.Wrap(errors.Join(lines...), "")
}

// howFar says how far a store came, and why not further. unread is why stores could not be read.
func (l *loop) howFar(s *storeProgress, stores cluster.Stores, unread error) string {
	now := stores[s.id]

	var text string

	switch {
	case s.point == removed:
		return "was removed"
	case s.point == fenced:
		return "is fenced"
	case s.point == l.destination:
		return "is Tombstone"
	case l.destination == fenced:
		text = "is not fenced"
	case unread != nil:
		text = "is not finished, and PD does not say how far it came"
	case now.Gone() && is[*change.PartialError](s.failed):
		text = "is Tombstone, and pruned in part"
	case now.Gone():
		text = "is Tombstone, its data is still on the host"
	case now.State == cluster.Up && s.point > found:
		text = "is Up again"
	case now.State == cluster.Up:
		text = "is Up, its scale-in has not begun"
	default:
		text = "is Offline, its Regions still move"
	}

	if s.waits() {
		text += ": " + because(s.failed)
	}

	return text
}

// because returns the reason of an error, without what was to be done.
func because(err error) string {
	if refused, ok := errors.AsType[*change.RefusedError](err); ok {
		return refused.Why()
	}

	if partial, ok := errors.AsType[*change.PartialError](err); ok {
		return because(partial.Err)
	}

	first, _, _ := strings.Cut(err.Error(), "\n")

	return first
}
