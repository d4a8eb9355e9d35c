package e2e

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pingcap/log"
	"go.uber.org/zap"

	"ebb/internal/analysis/placement"
	"ebb/pdclient/cluster"
)

// TestModelAgreesWithPD compares the placement model with PD's own checker. In each generated cluster,
// some stores have left or died. PD processes every Region twice: immediately, and after busy stores have
// recovered. The test then checks that:
//   - PD used every store that the model accepted, and none that it rejected;
//   - the Region moved if the model named a target store, and not before that store was available;
//   - the Region did not move if the model named none.
//
// EBB_MODEL_CLUSTERS is the number of clusters; a thousand take ten seconds.
func TestModelAgreesWithPD(t *testing.T) {
	clusters := 250
	if n, err := strconv.Atoi(os.Getenv("EBB_MODEL_CLUSTERS")); err == nil {
		clusters = n
	}

	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{})

	n := tally{fates: make(map[placement.Reason]int), operators: make(map[string]int), problems: make(map[string]int)}
	for seed := range clusters {
		compareCluster(t, uint64(seed), &n)
	}

	t.Logf("%d clusters, %d Regions; fates %v; PD's operators %v", clusters, n.regions, n.fates, n.operators)
	t.Logf("aside %d, restless %d, problems %v", n.aside, n.restless, n.problems)

	for _, reason := range []placement.Reason{
		placement.Waiting,
		placement.TargetBusy,
		placement.NoTarget,
		placement.NoNewLeader,
		placement.Split,
	} {
		if n.fates[reason] == 0 {
			t.Errorf("no Region was %s: the clusters are too much alike", reason)
		}
	}
}

// tally counts the cases that the comparison covered.
type tally struct {
	regions, aside, restless int
	fates                    map[placement.Reason]int
	operators, problems      map[string]int
}

// comparison is one region at one moment.
type comparison struct {
	t     *testing.T
	n     *tally
	seed  uint64
	g     *generated
	r     *cluster.Region
	fates map[cluster.StoreID]placement.Decision
	// leaving is how many peers have to go.
	leaving int
	// passing is set if a peer is temporarily down or pending. PD handles such peers last.
	passing bool
	path    []string // what PD did
	// aside is set if PD made an unrelated improvement, which the model does not predict.
	aside bool
}

func compareCluster(t *testing.T, seed uint64, n *tally) {
	g := generate(seed)
	ctx, cancel := context.WithCancel(t.Context()) // or PD's caches stay
	defer cancel()

	now, err := newRealChecker(ctx, g)
	if err != nil {
		return // PD refuses the rules
	}

	withoutTransientFaults := g.withoutTransientFaults()
	before, err1 := newRealChecker(ctx, g.healthy())

	later, err2 := newRealChecker(ctx, withoutTransientFaults)
	if err1 != nil || err2 != nil {
		t.Fatal(err1, err2)
	}

	m, mLater := placement.New(g.snap, nil, nil), placement.New(withoutTransientFaults.snap, nil, nil)
	if g.snap.SchedulingStopReason() != "" {
		return
	}

	for _, r := range g.regions {
		moves := 0
		r.Down, r.Pending = nil, nil
		r = before.settle(r, 0, func(*cluster.Region, move) { moves++ })

		if moves == maxOperators {
			n.restless++
			continue
		}

		g.disturb(&r)
		rest := withoutTransientFaults.caughtUp(r)

		c := comparison{
			t:       t,
			n:       n,
			seed:    seed,
			g:       g,
			r:       &r,
			fates:   make(map[cluster.StoreID]placement.Decision),
			passing: len(rest.Down)+len(rest.Pending) < len(r.Down)+len(r.Pending),
		}
		if !c.evaluate(m) {
			continue
		}

		for _, favourite := range c.candidateStores() {
			c.path, c.aside = []string{"favourite " + favourite.String()}, false
			soon := now.settle(r, favourite, c.watch(m, favourite))
			c.path = append(c.path, "the stores have time")
			late := later.settle(withoutTransientFaults.caughtUp(soon), favourite, c.watch(mLater, favourite))

			if c.aside {
				n.aside++
				continue
			}

			c.compare(&soon, &late)
		}
	}
}

// evaluate evaluates the Region with the model. It returns false if PD ignores the Region or no peer has to
// move.
func (c *comparison) evaluate(m *placement.Model) bool {
	c.n.regions++

	for _, p := range c.r.Peers {
		f := m.Decide(c.r, p.StoreID)
		c.fates[p.StoreID] = f
		c.n.fates[f.Reason]++

		switch f.Reason {
		case placement.NoMajority, placement.NoLeader:
			return false
		case placement.Staying:
		default:
			c.leaving++
		}
	}

	return c.leaving > 0
}

// candidateStores are the stores that the region could go to, and 0.
func (c *comparison) candidateStores() []cluster.StoreID {
	list := []cluster.StoreID{0}
	for i := range c.g.snap.Stores {
		if s := &c.g.snap.Stores[i]; s.State == cluster.Up && c.r.PeerOn(s.ID) == nil {
			list = append(list, s.ID)
		}
	}

	return list
}

// unrelatedOperators are operators for the sake of a better location, a missing peer of another rule,
// or a peer that is down.
var unrelatedOperators = []string{
	"move-to-better-location",
	"replace-rule-swap-fit-peer",
	"replace-rule-swap-fit-leader-peer",
	"replace-down-peer-with-orphan-peer",
	"remove-replaced-orphan-peer",
	"remove-extra-replica",
}

// watch compares the store that PD chooses with those that the model has at that moment.
func (c *comparison) watch(m *placement.Model, favourite cluster.StoreID) func(*cluster.Region, move) {
	return func(before *cluster.Region, did move) {
		c.n.operators[did.desc]++
		c.path = append(c.path, fmt.Sprintf("%+v of %v", did, before.Peers))
		// With another leader, other rules may ask for the peers.
		c.aside = c.aside || slices.Contains(unrelatedOperators, did.desc) || did.transfers && did.adds == 0
		if c.aside || did.removes == 0 || did.adds == 0 || did.adds == did.removes {
			return
		}

		f := m.Decide(before, did.removes)
		switch {
		case f.Reason == placement.NoMajority || f.Reason == placement.NoLeader:
			c.aside = true // PD has moved the region into that
			return
		case f.Reason == placement.NoTarget && c.leaving > 1:
			return // an earlier peer of the rule
		case f.Place == nil:
			c.problem("moves without a place, "+string(f.Reason), did.removes)
			return
		}

		for _, s := range f.Place.Candidates() {
			switch {
			case s.Store == did.adds && s.Eligible == cluster.No:
				c.problem("uses a rejected store", did.adds)
			case s.Store == favourite && did.adds != favourite && s.Eligible == cluster.Yes:
				c.problem("does not use an accepted store", favourite)
			}
		}
	}
}

// priorityOperators maps placement reasons to the operators that PD runs before any other.
var priorityOperators = map[placement.Reason]string{placement.Split: opSplit, placement.JointState: "leave-joint-state"}

// compare checks the Region's early and late placement against the model's decisions.
func (c *comparison) compare(soon, late *cluster.Region) {
	lasting := make(map[cluster.Ternary]int)
	for store, f := range c.fates {
		if f.Reason != placement.Staying {
			lasting[f.Reason.IsPermanent()]++
		}

		if priorityOperators[f.Reason] != "" && !strings.Contains(strings.Join(c.path, ""), priorityOperators[f.Reason]) {
			c.problem("PD does something else than for "+string(f.Reason), store)
		}
	}

	for store, f := range c.fates {
		gone, left := soon.PeerOn(store) == nil, late.PeerOn(store) == nil
		may := f.Reason == placement.Waiting || f.Reason == placement.TargetBusy
		switch {
		case c.passing || priorityOperators[f.Reason] != "" || f.Reason == placement.Staying:
		case lasting[cluster.Yes] == c.leaving && left:
			c.problem("leaves in spite of "+string(f.Reason), store)
		case may && lasting[cluster.No] == c.leaving && !c.hasScarceTargets() && !left:
			c.problem("stays in spite of "+string(f.Reason), store)
		case c.leaving > 1 || f.Needs > 1 || store == c.r.Leader.StoreID:
		case f.Reason == placement.Waiting && !gone:
			c.problem("does not go at once", store)
		case f.Reason == placement.TargetBusy && gone:
			c.problem("does not wait", store)
		}
	}
}

// hasScarceTargets reports whether one leaving peer may take the only target store of another. PD does not look
// ahead.
func (c *comparison) hasScarceTargets() bool {
	keeps := func(f placement.Filter) bool { return f < placement.Disconnected && f != placement.BestLocation }
	for _, f := range c.fates {
		if f.Place == nil {
			continue
		}

		free := slices.DeleteFunc(f.Place.Candidates(), func(s placement.Candidate) bool {
			return len(s.Unknown) > 0 || slices.ContainsFunc(s.RejectedBy, keeps)
		})

		if spare := len(free) - max(c.leaving, f.Needs); spare < 0 || spare == 0 && c.leaving > 1 {
			return true
		}
	}

	return false
}

func (c *comparison) problem(kind string, store cluster.StoreID) {
	if c.n.problems[kind]++; c.n.problems[kind] > 3 {
		return
	}

	var fates []string
	for id, f := range c.fates {
		fates = append(fates, fmt.Sprintf("store %d: %s, needs %d", id, f.Reason, f.Needs))
		if f.Place != nil {
			fates = append(fates, fmt.Sprint("  to ", f.Place.Stores()))
		}
	}

	c.t.Errorf("cluster %d Region %d: %s: store %d\nPD: %s\n%s\n%s", c.seed, c.r.ID, kind, store,
		strings.Join(c.path, "\n"), strings.Join(fates, "\n"), c.g.describe(c.r))
}
