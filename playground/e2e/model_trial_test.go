package e2e

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// TestTrial compares ebb's forecasts with scale-ins on a real PD. The random clusters have uneven labels,
// placement policies, small disks, stores that are already leaving, and faults. A scale-in that ebb calls
// safe must complete, and one that it refuses must not.
//
// EBB_TRIALS is the range of seeds, such as 1-200. Each takes one to three minutes, mostly waiting, and
// logs the cluster, the forecast and PD's behavior.
func TestTrial(t *testing.T) {
	var started, compared atomic.Int64

	// A single seed may end without a comparison, if scheduling does not converge or PD refuses the scale-in.
	t.Cleanup(func() {
		if started.Load() > 0 && compared.Load() == 0 && !t.Failed() {
			t.Error("no seed has compared a forecast with a scale-in; select other seeds with EBB_TRIALS")
		}
	})

	eachSeed(t, "EBB_TRIALS", "1-2", func(t *testing.T, seed uint64) {
		c := &trial{t: t, rand: rand.New(rand.NewPCG(seed, 2))}

		runOnPlayground(t, c.shape(), func(h *harness) {
			started.Add(1)

			c.harness = h
			if c.run() {
				compared.Add(1)
			}
		})
	})
}

// trial is one made-up cluster on a real PD.
type trial struct {
	*harness
	t    *testing.T
	rand *rand.Rand

	addPeer       int // the limit of each store
	tikv, tiflash int // stores; those of TiKV have the first ids

	// mute is a Region that has lost its majority and sends no heartbeats.
	mute uint64
}

func (c *trial) chance(percent int) bool { return c.rand.IntN(100) < percent }

// make runs and logs a line of a script.
func (c *trial) make(format string, args ...any) {
	c.t.Logf(format, args...)
	c.runLine(format, args...)
}

// shape returns the flags of the playground.
func (c *trial) shape() string {
	c.addPeer = []int{60, 150, 600}[c.rand.IntN(3)]
	regions := 60 + c.rand.IntN(200)
	c.tikv = 4 + c.rand.IntN(5)

	if c.chance(20) {
		c.tiflash = 1 + c.rand.IntN(2)
	}

	flags := fmt.Sprintf("--stores %d --tiflash %d --regions %d --speed 10", c.tikv, c.tiflash, regions)
	if c.chance(35) { // the Regions need 50 to 90% of the space that PD uses
		used := regions * 96 * 3
		flags += fmt.Sprintf(" --capacity %dMiB", used*100/80*100/(50+c.rand.IntN(40))/c.tikv)
	}

	c.t.Log("start-playground", flags)
	return flags
}

// forecast is the result of ebb check for a scale-in.
type forecast struct {
	Safe     string
	Findings []struct{ Name, Result, Summary, Risk string }
	Estimate struct {
		Left time.Duration `json:"time_left_ns"`
	}
}

// hasObstacle reports whether a finding has the result. It ignores the risks that do not predict a stall.
func (f *forecast) hasObstacle(result string) bool {
	for _, found := range f.Findings {
		if found.Result == result && found.Risk != "fault-tolerance" && found.Risk != "degraded" {
			return true
		}
	}

	return false
}

// run compares the forecast for one store with its scale-in. It returns false if PD refuses to start the scale-in.
func (c *trial) run() bool {
	c.labels()
	c.policy()
	c.waitUntilIdle()
	c.make("set-store-limits %d", c.addPeer)

	first, count := 1, c.tikv
	if c.tiflash > 0 && c.chance(40) {
		first, count = c.tikv+1, c.tiflash
	}

	leaver := first + c.rand.IntN(count)
	c.injectFault(leaver)
	leaving := append(c.startOtherScaleIn(leaver), leaver)

	var reported struct {
		ScaleIn forecast `json:"scale_in"`
	}
	c.make("exitcode 0,3,5 ebb check -N %d -o json", leaver)
	must(json.Unmarshal([]byte(c.last.out.String()), &reported))
	c.t.Logf("ebb says %s, in %s", reported.ScaleIn.Safe, reported.ScaleIn.Estimate.Left)

	if status, text := c.sendRequest(http.MethodDelete, fmt.Sprint("/store/", leaver), ""); status != http.StatusOK {
		c.t.Log("PD refuses:", text)
		return false
	}

	stay, took := c.drain(leaving)
	c.t.Logf("%d peers stay after %s", stay, took.Round(time.Second))

	want(stay > 0 || !reported.ScaleIn.hasObstacle("problem"), "ebb refuses, and PD is done")
	if stay > 0 && !reported.ScaleIn.hasObstacle("problem") && !reported.ScaleIn.hasObstacle("inconclusive") {
		c.wantStallExplained(&reported.ScaleIn, stay)
	}

	return true
}

// wantStallExplained fails for a stuck scale-in that ebb called safe, unless ebb warned of a transient cause or PD
// could not know the cause.
func (c *trial) wantStallExplained(reported *forecast, stay int) {
	d := c.diagnosis()
	for _, f := range reported.Findings {
		isReported := f.Result == "warning" || f.Result == "note"
		if isReported && len(d.Causes) > 0 && f.Name == d.Causes[0].Name {
			return
		}
	}

	want(c.mute != 0 && stay == 1, "ebb calls it safe, and it is stuck; it said %+v", *reported)

	// PD does not know that the Region has lost its leader. Only the stall reveals it.
	c.runLine(`eventually diagnose | .result=="problem"and(any(.causes[].regions[]?;.==%d))`, c.mute)
}

// startOtherScaleIn starts the scale-in of another store in every third cluster, and returns that store if it
// should complete.
func (c *trial) startOtherScaleIn(leaver int) []int {
	if !c.chance(30) {
		return nil
	}

	other := 1 + c.rand.IntN(c.tikv)
	if other == leaver {
		return nil
	}

	if try(func() { c.make("ebb scale-in -N %d --yes --accept-risk fault-tolerance,degraded", other) }) != nil { // it gets stuck, whatever the leaver does
		c.make("exitcode 0,3,4,5 ebb scale-in -N %d --yes --accept-risk stuck-regions,fault-tolerance,degraded", other)
		return nil
	}

	if c.stateOf(fmt.Sprint(other)) != "Offline" || leaver > c.tikv {
		return nil
	}

	time.Sleep(time.Duration(c.rand.IntN(5)) * time.Second)
	return []int{other}
}

// labels gives the stores zones and disks, not evenly.
func (c *trial) labels() {
	zones := 0
	if c.chance(70) {
		zones = 2 + c.rand.IntN(3)
	}

	for i := range c.tikv {
		labels := fmt.Sprintf(`"disk": %q`, []string{"ssd", "ssd", "hdd"}[c.rand.IntN(3)])
		if zones > 0 && !c.chance(5) {
			labels += fmt.Sprintf(`, "zone": "z%d"`, c.rand.IntN(zones)+1)
		}

		c.make("pd POST /store/%d/label {%s}", i+1, labels)
	}

	if zones > 0 {
		c.make("pd-ctl config set location-labels zone,host")
	}

	if zones > 2 && c.chance(25) {
		c.make("pd-ctl config set isolation-level zone")
	}
}

// policy sets placement rules for some of the keys, as TiDB does.
func (c *trial) policy() {
	if !c.chance(50) {
		return
	}

	regions := c.Fleet.Regions()
	half := len(regions) / 2
	from, to := regions[c.rand.IntN(half)].StartKey, regions[half+c.rand.IntN(half)].StartKey

	policies := [][]string{ // of each rule: role, count and a constraint
		{"leader 1 zone in z1", "follower 2 zone notIn z1"},
		{"voter 3 disk in ssd"},
		{"voter 3 disk in hdd"},
		{"voter 5"},
		{"voter 2 disk notIn hdd", "voter 1 disk in hdd"},
		{"voter 3", "learner 1 zone in z2"},
	}

	var rules []any
	for i, text := range policies[c.rand.IntN(len(policies))] {
		words := strings.Fields(text)
		rule := map[string]any{
			"group_id": "policy", "id": fmt.Sprint(i + 1), "role": words[0], "count": json.Number(words[1]),
			"start_key": from, "end_key": to, "location_labels": []string{"zone", "host"},
		}
		if len(words) > 2 {
			rule["label_constraints"] = []any{map[string]any{"key": words[2], "op": words[3], "values": words[4:]}}
		}

		rules = append(rules, rule)
	}

	err := try(func() {
		c.make(`pd POST /config/placement-rule/policy {"group_id": "policy", "group_index": 40, `+
			`"group_override": true, "rules": %s}`, sure(json.Marshal(rules)))
	})
	if err != nil {
		c.t.Log("PD refuses the policy:", c.last) // no store fits it
	}
}

// waitUntilIdle waits until PD moves no Region any more.
func (c *trial) waitUntilIdle() {
	deadline := time.Now().Add(2 * time.Minute)

	for idleSeconds := 0; idleSeconds < 6; idleSeconds++ {
		if time.Now().After(deadline) {
			c.skip("scheduling did not converge")
		}

		if strings.Contains(c.read("/operators", "."), "region") {
			idleSeconds = -1
		}

		time.Sleep(time.Second)
	}
}

// injectFault injects a fault into two of five clusters.
func (c *trial) injectFault(leaver int) {
	if !c.chance(40) {
		return
	}

	var others []int
	for id := 1; id <= c.tikv; id++ {
		if id != leaver {
			others = append(others, id)
		}
	}

	other := others[c.rand.IntN(len(others))]

	regions := strings.Fields(c.read(fmt.Sprint("/regions/store/", leaver), `[.regions[]?.id] | sort | join(" ")`))
	if len(regions) == 0 {
		return
	}

	region, lasts := regions[c.rand.IntN(len(regions))], 3*time.Second

	switch c.rand.IntN(7) {
	case 0:
		c.make("fault stop %d", other)
		lasts = 65 * time.Second
	case 1:
		c.make("fault busy %d", other)
	case 2:
		c.make("fault lose-majority %d", leaver)
		fmt.Sscanf(c.last.String(), "Regions [%d]", &c.mute)
		lasts = 5 * time.Second
	case 3:
		if try(func() { c.make("fault joint %s", region) }) == nil {
			lasts = 75 * time.Second
		}
	case 4, 5:
		for _, id := range others[:1+c.rand.IntN(len(others))] {
			c.make("pd-ctl scheduler add evict-leader-scheduler %d", id)
		}
	case 6:
		c.make("fault fill %d 0.9", other)
	}

	time.Sleep(lasts)
}

// drain returns how many peers stay on the stores when none has left for a while, and when the
// last one left. Peers that come and go again are no progress.
func (c *trial) drain(stores []int) (stay int, took time.Duration) {
	const (
		still = 45 * time.Second
		// At the lowest limit, one store takes all Regions of the largest cluster in half of this.
		longest = 10 * time.Minute
	)

	began, last := time.Now(), time.Now()
	for stay = math.MaxInt; stay > 0 && time.Since(last) < still; time.Sleep(200 * time.Millisecond) {
		want(time.Since(began) < longest, "%d peers are still leaving after %s", stay, longest)

		peers := 0
		for _, id := range stores {
			peers += c.store(fmt.Sprint(id)).Regions
		}

		if peers < stay {
			stay, last = peers, time.Now()
		}
	}

	return stay, last.Sub(began)
}
