package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/pdclient/pdtest"
	"ebb/playground/store"
)

// diagnosis is what ebb diagnose says, by the names that scripts rely on.
type diagnosis struct {
	Result   string       `json:"result"`
	Headline string       `json:"headline"`
	Causes   []namedCause `json:"causes"`
	Movement *struct {
		State string `json:"state"`
	} `json:"movement"`
	Outlook struct {
		Holds []struct {
			Store   uint64 `json:"store_id"`
			Reason  string `json:"reason"`
			Filter  string `json:"filter"`
			Regions struct {
				Count    int      `json:"count"`
				Examples []uint64 `json:"examples"`
			} `json:"regions"`
		} `json:"holds"`
	} `json:"outlook"`
	Rules []struct {
		ID     string `json:"id"`
		Result string `json:"result"`
		Reason string `json:"reason"`
	} `json:"rules"`

	code int
	text string
}

type namedCause struct {
	ID       string   `json:"id"`
	Name     string   `json:"name"`
	Result   string   `json:"result"`
	Blocked  int      `json:"regions_blocked"`
	Sentence string   `json:"summary"`
	Stores   []uint64 `json:"stores"`
	Regions  []uint64 `json:"regions"`
	Next     string   `json:"next"`
}

// diagnose runs ebb diagnose, and checks that its exit code is that of its result.
func (b *bench) diagnose(args ...string) diagnosis {
	b.Helper()
	r := b.runRaw(append([]string{"diagnose", "-t", b.Topology(), "-u", b.endpoints, "--jq", "."}, args...)...)

	var d diagnosis
	if err := json.Unmarshal([]byte(r.out), &d); err != nil {
		b.Fatalf("exit code %d: %v\n%s%s", r.code, err, r.out, r.errs)
	}

	d.code, d.text = r.code, r.out
	if want := map[string]int{"problem": 3, "unknown": 5, "ok": 0}[d.Result]; d.code != want {
		b.Errorf("exit code %d for the result %s", d.code, d.Result)
	}

	return d
}

// of is the first cause with an id, nil if it is not named.
func (d *diagnosis) of(id string) *namedCause {
	i := slices.IndexFunc(d.Causes, func(c namedCause) bool { return c.ID == id })
	if i < 0 {
		return nil
	}

	return &d.Causes[i]
}

// problems are the ids of the causes that are problems, in their order. Those of D37 are
// left out: stores with a fast clock miss a dead one before PD does.
func (d *diagnosis) problems() []string {
	var ids []string
	for i := range d.Causes {
		if c := &d.Causes[i]; c.Result == "problem" && c.ID != "D37" && !slices.Contains(ids, c.ID) {
			ids = append(ids, c.ID)
		}
	}

	return ids
}

// blind lists the rules that could not look, with their reasons.
func (d *diagnosis) blind() []string {
	var list []string
	for _, r := range d.Rules {
		if r.Result == "unknown" {
			list = append(list, r.ID+": "+r.Reason)
		}
	}

	return list
}

// brief is a report in a few lines.
func (d *diagnosis) brief() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s (exit code %d): %s\n", d.Result, d.code, d.Headline)

	for i := range d.Causes {
		c := &d.Causes[i]
		fmt.Fprintf(&b, "  %s %s, keeps %d: %s\n    next: %s\n", c.ID, c.Result, c.Blocked, c.Sentence, c.Next)
	}

	for _, h := range d.Outlook.Holds {
		fmt.Fprintf(&b, "  store %d: %d %s %s %v\n", h.Store, h.Regions.Count, h.Reason, h.Filter, h.Regions.Examples)
	}

	for _, line := range d.blind() {
		fmt.Fprintf(&b, "  could not look: %s\n", line)
	}

	return b.String()
}

// scenario is a cause that keeps stores from leaving, and how to make it.
type scenario struct {
	name  string
	cause string // a problem has to come first
	// result is how much it weighs, "" for a problem; it may name several.
	result string
	// says is part of what it has to say.
	says string
	// also are problems that are true at the same time.
	also []string
	setup
	// foreseen causes follow from who leaves alone, so that asking before says it.
	foreseen bool
	// leavers are the stores that leave; nil is one TiKV store.
	leavers func(s *scene) []store.StoreState
	// before breaks something before they begin to leave, and after does so afterwards.
	before, after func(s *scene)
	// refused is set where PD does not let them begin.
	refused bool
	// way is which of several alternatives of the next command is taken.
	way int
	// person does what the next command asks for and no command does.
	person func(s *scene)
}

// scene is a scenario that runs.
type scene struct {
	*bench
	*scenario
	leaving []store.StoreState
	staying []store.StoreState // TiKV stores
	// store and regions are what the fault is about.
	store   uint64
	regions []uint64
	last    diagnosis
}

func (sc *scenario) run(t *testing.T) {
	if sc.regions == 0 {
		sc.regions = 40
	}

	s := &scene{scenario: sc, bench: newBench(t, sc.setup)}

	// What PD does with these depends on whether it counts TiFlash stores.
	if (sc.foreseen || sc.refused) && sc.tiflash > 0 && s.profile() >= pdtest.V26_3 {
		t.Skip("this PD counts TiKV stores only")
	}

	s.leaving = s.tikv()[1:2]
	if sc.leavers != nil {
		s.leaving = sc.leavers(s)
	}

	s.staying = slices.DeleteFunc(s.tikv(), func(st store.StoreState) bool {
		return slices.Contains(ids(s.leaving),
			st.ID)
	})

	d := s.diagnose("-N", addresses(s.leaving))
	if problems := d.problems(); !sc.refused &&
		(sc.foreseen != (len(problems) > 0) || sc.foreseen && problems[0] != sc.cause) {
		t.Errorf("before they leave:\n%s", d.brief())
	}

	s.act(sc.before)

	if !sc.refused {
		s.leave(s.leaving...)
	}

	s.act(sc.after)
	s.wantNamed()
	t.Logf("%s", s.last.brief())
	s.follow(s.last.of(s.cause).Next)
	s.act(sc.person)
	s.awaitGone()

	if len(sc.also) > 0 {
		return
	}

	// On a busy machine stores miss heartbeats, which is a problem while it lasts.
	t.Cleanup(func() { t.Logf("after the stores have left:\n%s", s.last.brief()) })

	s.await("nothing is wrong once the stores have left", func() bool {
		s.last = s.diagnose()
		return s.last.Result == "ok"
	})
}

func (s *scene) act(do func(*scene)) {
	s.Helper()

	if do != nil {
		do(s)
	}
}

// look runs ebb diagnose. Stores that PD did not let leave have to be named.
func (s *scene) look() diagnosis {
	s.Helper()

	if s.refused {
		return s.diagnose("-N", addresses(s.leaving))
	}

	return s.diagnose()
}

// wantNamed looks until the cause is named. Until then, and with it, no other
// problem may be.
func (s *scene) wantNamed() {
	s.Helper()

	for deadline := time.Now().Add(eventually); ; time.Sleep(250 * time.Millisecond) {
		s.last = s.look()
		problems := s.last.problems()
		for _, id := range problems {
			if id != s.cause && !slices.Contains(s.also, id) {
				s.Fatalf("%s is no problem here:\n%s", id, s.last.brief())
			}
		}

		c := s.last.of(s.cause)

		first := s.result != "" || len(problems) > 0 && problems[0] == s.cause
		if first && c != nil && strings.Contains(orElse(s.result, "problem"), c.Result) &&
			strings.Contains(c.Sentence, s.says) {
			return
		}

		if time.Now().After(deadline) {
			s.Fatalf("%s does not come first:\n%s", s.cause, s.last.brief())
		}
	}
}

// awaitGone waits until all that leave are Tombstone, and trusts only PD.
func (s *scene) awaitGone() {
	s.Helper()

	left := func(st store.StoreState) bool { return s.pdState(st.ID) == "Tombstone" }
	for deadline := time.Now().Add(eventually); !all(s.leaving, left); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			d := s.diagnose()
			_, operators := s.ask(http.MethodGet, "/operators", nil)
			s.Fatalf("the stores do not leave:\n%s%s", d.brief(), operators)
		}
	}

	for _, st := range s.leaving {
		if n := s.truth(st.ID).Regions; n > 0 && s.truth(st.ID).Running {
			s.Errorf("store %d is Tombstone and holds %d Regions", st.ID, n)
		}
	}
}

func all(stores []store.StoreState, ok func(store.StoreState) bool) bool {
	return !slices.ContainsFunc(stores, func(st store.StoreState) bool { return !ok(st) })
}

// awaitState waits until PD has a word for a store.
func (s *scene) awaitState(id uint64, state string) {
	s.Helper()
	s.await(fmt.Sprintf("store %d is %s", id, state), func() bool { return s.pdState(id) == state })
}

// die stops stores and waits until PD has missed them.
func (s *scene) die(stores ...store.StoreState) {
	s.Helper()

	for _, st := range stores {
		s.must(s.Fleet().StopStore(st.ID))
	}

	for _, st := range stores {
		s.awaitState(st.ID, "Disconnected")
	}
}

// add adds a store like one that there is.
func (s *scene) add(like store.StoreState) {
	s.Helper()
	spec := store.Spec{Host: like.Host, Engine: like.Engine, Labels: like.Labels, Capacity: like.Capacity}
	_, err := s.Fleet().AddStore(s.Context(), spec)
	s.must(err)
	s.tell(http.MethodPost, "/stores/limit", map[string]any{"rate": noBrake})
}

// on are some regions with a peer on a store.
func (s *scene) on(id uint64, n int) []uint64 {
	s.Helper()

	var list []uint64
	for _, r := range s.Fleet().Regions(store.RegionFilter{Store: id}) {
		if len(list) < n {
			list = append(list, r.ID)
		}
	}

	if len(list) < n {
		s.Fatalf("store %d has %d Regions, want %d", id, len(list), n)
	}

	return list
}
