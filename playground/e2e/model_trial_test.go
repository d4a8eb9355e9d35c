package e2e

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/playground/store"
)

// TestTrial asks ebb about scale-ins of made-up clusters, and has a real PD try them:
// uneven labels, placement policies, small disks, stores that leave already, and faults.
// What ebb calls safe ends, in about the time that it says; what it refuses does not.
//
// EBB_TRIALS are the seeds, such as 1-200. Each takes one to three minutes, most of them
// waiting. Each logs a line: the seed, the forecast, and what PD did.
func TestTrial(t *testing.T) {
	t.Parallel()

	first, last := 1, 2

	if text := os.Getenv("EBB_TRIALS"); text != "" {
		if _, err := fmt.Sscanf(text, "%d-%d", &first, &last); err != nil {
			t.Fatal(err)
		}
	}

	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { forecast(t, uint64(seed)) })
	}
}

// trial is one made-up cluster on a real PD.
type trial struct {
	*bench
	rand  *rand.Rand
	about []string // what was made up
	limit float64
	// silent is a Region that has lost its majority, and with it its voice.
	silent uint64
}

func forecast(t *testing.T, seed uint64) {
	c := &trial{rand: rand.New(rand.NewPCG(seed, 2))}
	c.limit = []float64{60, 150, 600}[c.rand.IntN(3)]
	regions := 60 + c.rand.IntN(200)
	tikv := 4 + c.rand.IntN(5)
	s := setup{tikv: tikv, regions: regions, speed: 10, direct: true}
	if c.chance(20) {
		s.tiflash = 1 + c.rand.IntN(2)
	}

	if c.chance(35) { // what the Regions need is half to nine tenths of what PD fills
		used := uint64(regions) * 96 * 3 << 20
		s.capacity = used * 100 / 80 * 100 / uint64(50+c.rand.IntN(40)) / uint64(tikv)
		c.note("disks of %d GiB", s.capacity>>30)
	}

	c.note("%d stores, %d Regions, limit %.0f", tikv, regions, c.limit)
	c.bench = newBench(t, s)
	c.labels()
	c.policies()

	if !c.rest() {
		t.Skipf("%d: PD finds no rest: %s", seed, strings.Join(c.about, ", "))
	}

	c.tell(http.MethodPost, "/stores/limit", map[string]any{"rate": c.limit, "type": "add-peer"})

	stores := c.tikv()
	if flash := c.tiflash(); len(flash) > 0 && c.chance(40) {
		stores = flash
	}

	leaver := stores[c.rand.IntN(len(stores))]
	c.fault(leaver)
	both := []store.StoreState{leaver}

	if c.chance(30) {
		if other := c.tikv()[c.rand.IntN(tikv)]; other.ID != leaver.ID {
			c.note("store %d leaves already", other.ID)

			refused := c.run("scale-in", "-N", other.Address, "--yes").code != 0
			if refused { // it gets stuck, whatever the other one does
				c.run("scale-in", "-N", other.Address, "--yes", "--accept-risk", "stuck-regions")
			}

			if !refused && c.pdState(other.ID) == "Offline" &&
				slices.ContainsFunc(c.tikv(), func(s store.StoreState) bool { return s.ID == leaver.ID }) {
				both = append(both, other)
				time.Sleep(time.Duration(c.rand.IntN(5)) * time.Second)
			}
		}
	}

	said := c.forecastFor(leaver)

	if status, text := c.ask(http.MethodDelete, fmt.Sprintf("/store/%d", leaver.ID), nil); status != http.StatusOK {
		verdict := "agrees"
		if said.Leave.Answer != "no" {
			verdict = "WRONG"
		}

		c.Logf("RESULT %d\t%s\t%s\tPD refuses: %s\t%s", seed, verdict, said, text, strings.Join(c.about, ", "))

		return
	}

	left, took := c.drain(both)

	verdict := "agrees"
	switch {
	case left > 0 && said.Leave.Answer == "yes":
		verdict = "STUCK"

		if d := c.diagnose(); len(d.Causes) > 0 && said.warnsOf(d.Causes[0].Name) {
			verdict = "warned"
		} else if c.silent != 0 && left == 1 {
			// PD does not know that a Region has no leader any more. The standstill shows it.
			c.await("diagnose names the Region", func() bool {
				d := c.diagnose()
				return d.Result == "problem" &&
					slices.ContainsFunc(d.Causes, func(n namedCause) bool {
						return slices.Contains(n.Regions,
							c.silent)
					})
			})

			verdict = "unseen"
		}
	case left == 0 && said.Leave.Answer == "no":
		verdict = "ALARM"
	case said.Leave.Answer == "unknown":
		verdict = "cannot tell"
	case left == 0 && said.Leave.Estimate != nil &&
		(took > said.Leave.Estimate.Left*5/4+8*time.Second || took < said.Leave.Estimate.Left*4/5-8*time.Second):
		verdict = "TIME"
	case left == 0 && said.Leave.Estimate == nil && took > 15*time.Second:
		verdict = "no time" // not known before
	}

	c.Logf("RESULT %d\t%s\t%s\t%d stay after %s\t%s", seed, verdict, said, left, took.Round(time.Second),
		strings.Join(c.about, ", "))

	if verdict != "agrees" {
		d := c.diagnose()
		var running []string
		c.read("/operators", &running)

		c.Logf("DETAIL %d\n%s\nafterwards: %s\noperators: %s", seed, said.details(), d.brief(),
			strings.Join(running, "\n"))
	}

	if verdict == "STUCK" || verdict == "ALARM" {
		t.Fail()
	}
}

// forecastOf is what check says about a scale-in.
type forecastOf struct {
	Leave struct {
		Answer   string    `json:"answer"`
		Findings []finding `json:"findings"`
		Estimate *struct {
			Left  time.Duration `json:"left_ns"`
			Basis string        `json:"basis"`
		} `json:"estimate"`
	} `json:"leave"`
}

// warnsOf reports whether a cause was named before, as one that can pass by itself.
func (f *forecastOf) warnsOf(cause string) bool {
	return slices.ContainsFunc(f.Leave.Findings, func(c finding) bool {
		return c.Result == "warning" &&
			c.Check == cause
	})
}

func (f *forecastOf) String() string {
	text := f.Leave.Answer
	for _, c := range f.Leave.Findings {
		if c.Result == "problem" || c.Result == "unknown" || c.Result == "warning" {
			text += " " + c.Result[:1] + ":" + c.Check
		}
	}

	if e := f.Leave.Estimate; e != nil {
		text += " in " + e.Left.String()
	}

	return text
}

func (f *forecastOf) details() string {
	var lines []string
	for _, c := range f.Leave.Findings {
		if c.Result != "ok" {
			lines = append(lines, fmt.Sprintf("%s %s: %s; next: %s", c.Result, c.Check, c.Summary, c.Fix))
		}
	}

	if e := f.Leave.Estimate; e != nil {
		lines = append(lines, e.Left.String()+" "+e.Basis)
	}

	return strings.Join(lines, "\n")
}

func (c *trial) forecastFor(leaver store.StoreState) *forecastOf {
	c.Helper()
	r := c.run("check", "-N", leaver.Address)

	f := new(forecastOf)
	if err := json.Unmarshal([]byte(r.out), f); err != nil {
		c.Fatalf("check: exit code %d: %v\n%s%s", r.code, err, r.out, r.errs)
	}

	return f
}

func (c *trial) chance(percent int) bool { return c.rand.IntN(100) < percent }

func (c *trial) note(format string, args ...any) {
	c.about = append(c.about, fmt.Sprintf(format, args...))
}

// labels gives the stores zones and disks, not evenly.
func (c *trial) labels() {
	zones := 0
	if c.chance(70) {
		zones = 2 + c.rand.IntN(3)
	}

	var text []string
	for _, s := range c.tikv() {
		labels := map[string]string{"disk": []string{"ssd", "ssd", "hdd"}[c.rand.IntN(3)]}
		if zones > 0 && !c.chance(5) {
			labels["zone"] = fmt.Sprintf("z%d", c.rand.IntN(zones)+1)
		}

		c.tell(http.MethodPost, fmt.Sprintf("/store/%d/label", s.ID), labels)
		text = append(text, fmt.Sprintf("%d:%s/%s", s.ID, labels["zone"], labels["disk"]))
	}

	c.note("%s", strings.Join(text, " "))

	if zones == 0 {
		c.config(map[string]any{"replication.location-labels": "host"})
		return
	}

	c.config(map[string]any{"replication.location-labels": "zone,host"})

	if zones > 2 && c.chance(25) {
		c.config(map[string]any{"replication.isolation-level": "zone"}) // one of the labels that PD knows by now
		c.note("isolated")
	}
}

// policies sets placement rules for some of the keys, as TiDB does.
func (c *trial) policies() {
	if !c.chance(50) {
		return
	}

	regions := c.Fleet().Regions(store.RegionFilter{})
	from, to := c.rand.IntN(len(regions)/2), len(regions)/2+c.rand.IntN(len(regions)/2)
	var rules []any

	rule := func(id, role string, count int, constraints ...any) {
		rules = append(rules, map[string]any{
			"group_id": "policy", "id": id, "role": role, "count": count, "start_key": regions[from].StartKey,
			"end_key":           regions[to].StartKey,
			"label_constraints": constraints, "location_labels": []string{"zone", "host"},
		})
	}

	where := func(key, op string, values ...string) any {
		return map[string]any{"key": key, "op": op, "values": values}
	}

	kind := c.rand.IntN(6)
	switch kind {
	case 0:
		rule("1", "leader", 1, where("zone", "in", "z1"))
		rule("2", "follower", 2, where("zone", "notIn", "z1"))
	case 1:
		rule("1", "voter", 3, where("disk", "in", "ssd"))
	case 2:
		rule("1", "voter", 3, where("disk", "in", "hdd"))
	case 3:
		rule("1", "voter", 5)
	case 4:
		rule("1", "voter", 2, where("disk", "notIn", "hdd"))
		rule("2", "voter", 1, where("disk", "in", "hdd"))
	case 5:
		rule("1", "voter", 3)
		rule("2", "learner", 1, where("zone", "in", "z2"))
	}

	c.note("policy %d for %d Regions", kind, to-from)

	if status, text := c.ask(http.MethodPost, "/config/placement-rule/policy",
		map[string]any{"group_id": "policy", "group_index": 40, "group_override": true, "rules": rules}); status != http.StatusOK {
		c.note("PD refuses the policy: %s", text) // no store fits it
	}
}

// rest waits until PD moves no region any more.
func (c *trial) rest() bool {
	calm := 0
	for deadline := time.Now().Add(2 * time.Minute); calm < 6; time.Sleep(time.Second) {
		var running []string
		c.read("/operators", &running)
		calm++

		if slices.ContainsFunc(running, func(op string) bool { return strings.Contains(op, "region") }) {
			calm = 0
		}

		if time.Now().After(deadline) {
			return false
		}
	}

	return true
}

// fault breaks something in every third cluster.
func (c *trial) fault(leaver store.StoreState) {
	if !c.chance(40) {
		return
	}

	others := slices.DeleteFunc(c.tikv(), func(s store.StoreState) bool { return s.ID == leaver.ID })
	other := others[c.rand.IntN(len(others))]

	regions := c.Fleet().Regions(store.RegionFilter{Store: leaver.ID})
	if len(regions) == 0 {
		return
	}

	region := regions[c.rand.IntN(len(regions))].ID
	switch c.rand.IntN(7) {
	case 0:
		c.note("store %d dead for a minute", other.ID)
		c.must(c.Fleet().StopStore(other.ID))
		time.Sleep(65 * time.Second)
	case 1:
		c.note("store %d busy", other.ID)
		c.must(c.Fleet().SlowStore(other.ID, store.Slowness{Busy: true}))
		time.Sleep(2 * time.Second)
	case 2:
		if _, err := c.Fleet().LoseMajority(store.Loss{Region: region}); err == nil {
			c.note("Region %d without a majority", region)
			c.silent = region
			time.Sleep(5 * time.Second)
		}
	case 3:
		if c.Fleet().JointStuck(c.Context(), region) == nil {
			c.note("Region %d in a joint state for 75 s", region)
			time.Sleep(75 * time.Second)
		}
	case 4, 5:
		count := 1 + c.rand.IntN(len(others))
		for _, s := range others[:count] {
			c.tell(http.MethodPost, "/schedulers", map[string]any{"name": "evict-leader-scheduler", "store_id": s.ID})
		}

		c.note("evict-leader on the first %d others", count)
		time.Sleep(3 * time.Second)
	case 6:
		c.note("store %d filled", other.ID)
		c.must(c.Fleet().FillStore(other.ID, 0.9))
		time.Sleep(2 * time.Second)
	}
}

// drain returns how many peers stay on the stores when nothing has moved for a while, and
// when the last one left.
func (c *trial) drain(stores []store.StoreState) (left int, took time.Duration) {
	const still = 45 * time.Second
	count := func() (n int) {
		for _, s := range stores {
			n += c.truth(s.ID).Regions
		}

		return n
	}

	began, last := time.Now(), time.Now()
	for left = count(); left > 0 && time.Since(last) < still; time.Sleep(200 * time.Millisecond) {
		if n := count(); n != left {
			left, last = n, time.Now()
		}
	}

	return left, last.Sub(began)
}
