package e2e

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ebb/playground/store"
)

// disturber generates the normal disturbances of a cluster: store restarts, PD elections, a frozen disk of PD's
// leader, changing load, overload with and without a dead store, scale-outs, scale-ins, rebalancing, and stores that
// lose their last leader. All stores lag.
type disturber struct {
	*harness
	t *testing.T

	// added holds the stores of scale-outs that are Up, oldest first. Only these are scaled in.
	added chan uint64

	mu        sync.Mutex
	away      map[uint64]time.Time // when a store came back; zero while it is down
	electedAt time.Time            // when the last PD election began
	isFrozen  bool                 // the disk of a PD member is frozen
	thawedAt  time.Time            // when the last frozen disk worked again
}

// The cluster starts with initialStores stores. Scale-outs add up to maxAdded more, besides one that is
// being scaled in.
const initialStores, maxAdded = 4, 3

// recoveryLag is how long PD may still show a recovered store as down or slow.
const recoveryLag = 15 * time.Second

func (u *disturber) run(ctx context.Context) {
	disturbances := []struct {
		name  string
		apply func(context.Context)
	}{
		{"restart", u.restart},
		{"PD election", u.electPDLeader},
		{"two PD elections", u.electTwice},
		{"frozen disk of PD's leader", u.freezePDLeader},
		{"load change", u.changeLoad},
		{"overload", u.overload},
		{"overload and a dead store", u.overloadWithDeadStore},
		{"scale-out", u.scaleOut},
		{"rebalancing", u.rebalance},
		{"loss of the last leader", u.dropLeaders},
	}

	selected := regexp.MustCompile(os.Getenv("EBB_DISTURB"))

	// Each round applies every selected disturbance once.
	for ctx.Err() == nil {
		for _, i := range rand.Perm(len(disturbances)) {
			if !selected.MatchString(disturbances[i].name) {
				continue
			}

			u.changeLags()

			if !wait(ctx, time.Duration(5+rand.IntN(20))*time.Second) {
				return
			}

			u.logf("%s", disturbances[i].name)
			disturbances[i].apply(ctx)
		}
	}
}

func (u *disturber) electPDLeader(ctx context.Context) {
	u.noteElection()
	u.PD.TransferLeader(ctx, "")
}

func (u *disturber) noteElection() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.electedAt = time.Now()
}

// electTwice replaces a new PD leader before its first operators have finished.
func (u *disturber) electTwice(ctx context.Context) {
	u.electPDLeader(ctx)

	if wait(ctx, rand.N(25*time.Second)) {
		u.logf("second PD election")
		u.electPDLeader(ctx)
	}
}

// freezePDLeader freezes the disk of PD's leader for 25 to 45 seconds. The stores reach the next leader up to 25
// seconds late, so PD shows some of them as Disconnected, as it did on a real cluster.
func (u *disturber) freezePDLeader(ctx context.Context) {
	leader, err := u.PD.Leader(ctx)
	if err != nil {
		u.logf("no PD leader to freeze: %v", err)
		return
	}

	set := func(frozen bool, delay func() time.Duration) {
		for _, s := range u.Fleet.Stores() {
			if err := u.Fleet.SetReconnectDelay(s.ID, delay()); err != nil {
				u.t.Error(err)
			}
		}

		if err := u.PD.FreezeMember(leader, frozen); err != nil {
			u.t.Error(err)
		}

		u.mu.Lock()
		defer u.mu.Unlock()
		u.isFrozen, u.thawedAt = frozen, time.Now()
	}

	u.noteElection()
	set(true, func() time.Duration { return rand.N(25 * time.Second) })
	wait(ctx, 25*time.Second+rand.N(20*time.Second))
	set(false, func() time.Duration { return 0 })
	u.logf("the disk of %s works again", leader)
}

// changeLags delays the metrics of each store by 10 to 20 seconds and, independently, its Region
// heartbeats by up to 15 seconds.
func (u *disturber) changeLags() {
	for _, s := range u.Fleet.Stores() {
		lag := store.Lag{
			Metrics:    10*time.Second + rand.N(10*time.Second),
			Heartbeats: []time.Duration{0, 0, 10 * time.Second, 15 * time.Second}[rand.IntN(4)],
		}
		if err := u.Fleet.SetLag(s.ID, lag); err != nil {
			u.t.Error(err)
		}
	}
}

// changeLoad sets a client load between idle and far more than the disks can take.
func (u *disturber) changeLoad(context.Context) {
	u.Fleet.SetClientLoad([]float64{0.03, 0.5, 0.9, 0.97, 0.99}[rand.IntN(5)])
}

// overload overloads stores for 30 to 50 seconds.
func (u *disturber) overload(ctx context.Context) {
	stop := u.startOverload()
	defer stop()

	wait(ctx, 30*time.Second+rand.N(20*time.Second))
}

// overloadWithDeadStore stops one store during an overload, for long enough that a whole diagnosis sees the store as
// Disconnected. No Region loses its majority.
func (u *disturber) overloadWithDeadStore(ctx context.Context) {
	stop := u.startOverload()
	defer stop()

	u.stopStoreFor(ctx, 50*time.Second+rand.N(20*time.Second))
}

// startOverload overloads between two and all of the initial stores, until stop is called.
func (u *disturber) startOverload() (stop func()) {
	indexes := rand.Perm(initialStores)[:2+rand.IntN(initialStores-1)]

	set := func(isOverloaded bool) {
		for _, i := range indexes {
			id := u.Fleet.Stores()[i].ID
			u.logf("store %d is overloaded: %t", id, isOverloaded)

			if err := u.Fleet.SetOverloaded(id, isOverloaded); err != nil {
				u.t.Error(err)
			}
		}
	}

	set(true)

	return func() { set(false) }
}

// scaleOut adds a store, unless the cluster has reached its maximum size. In a long run, it reuses the
// addresses of pruned stores.
func (u *disturber) scaleOut(ctx context.Context) {
	if len(u.added) >= maxAdded {
		return
	}

	host := u.Network.Host(200 + len(u.Fleet.Stores())%20)

	id, err := u.Fleet.AddStore(ctx, store.Spec{Host: host, Labels: map[string]string{"host": host}})
	if err != nil {
		if ctx.Err() == nil {
			u.t.Error(err)
		}

		return
	}

	// With PD's default limit, the store would hold few Regions when it is scaled in.
	u.send(ctx, http.MethodPost, fmt.Sprintf("/store/%d/limit", id), `{"rate": `+unthrottledLimit+`}`)
	u.added <- id
}

// runScaleIns scales in the added stores one after the other, concurrently with the other disturbances.
// It cancels every third scale-in, unless the store is Tombstone by then.
func (u *disturber) runScaleIns(ctx context.Context) {
	for n := 1; ; n++ {
		var id uint64

		select {
		case <-ctx.Done():
			return
		case id = <-u.added:
		}

		if !wait(ctx, 30*time.Second+rand.N(40*time.Second)) { // the store receives Regions and leaders
			return
		}

		u.logf("scale-in of store %d", id)
		u.send(ctx, http.MethodDelete, fmt.Sprint("/store/", id), "")

		if n%3 == 0 && wait(ctx, rand.N(10*time.Second)) && u.cancelScaleIn(ctx, id) {
			u.logf("scale-in of store %d cancelled", id)
			u.added <- id

			continue
		}

		u.pruneWhenTombstone(ctx, id)
	}
}

// cancelScaleIn sets a store Up again, and reports whether it did so before the store became Tombstone.
func (u *disturber) cancelScaleIn(ctx context.Context, id uint64) bool {
	for ctx.Err() == nil && !u.hasState(id, "Tombstone") {
		if u.PD.Post(ctx, fmt.Sprintf("/store/%d/state?state=Up", id), nil) == nil {
			return true
		}

		wait(ctx, time.Second)
	}

	return false
}

// pruneWhenTombstone waits until a store is Tombstone. It then stops the store and deletes its record, with
// pauses in which a diagnosis sees each intermediate state.
func (u *disturber) pruneWhenTombstone(ctx context.Context, id uint64) {
	for !u.hasState(id, "Tombstone") {
		// A new PD leader, or the end of the store's preparation, can undo the request (tikv/pd#8997).
		if u.hasState(id, "Up") {
			u.send(ctx, http.MethodDelete, fmt.Sprint("/store/", id), "")
		}

		if !wait(ctx, time.Second) {
			return
		}
	}

	u.logf("store %d is Tombstone", id)
	wait(ctx, rand.N(25*time.Second))

	if err := u.Fleet.StopStore(id); err != nil {
		u.t.Error(err)
	}

	// PD panics if the record of a store that it has evicted as slow disappears before the scheduler has seen it as
	// Tombstone (evict_slow_store.go, 8.1 and 8.5.7). Other leader operators can delay that scheduler for 30 seconds.
	wait(ctx, 35*time.Second+rand.N(10*time.Second))
	u.send(ctx, http.MethodDelete, "/stores/remove-tombstone", "")
	u.logf("store %d is pruned", id)
}

// hasState reports whether PD responds and shows the store in a state.
func (u *disturber) hasState(id uint64, state string) (has bool) {
	return try(func() { has = u.stateOf(fmt.Sprint(id)) == state }) == nil && has
}

// send repeats a request until PD accepts it, because PD can be in an election.
func (u *disturber) send(ctx context.Context, method, path, body string) {
	var err error

	for range 60 {
		err = try(func() {
			status, response := u.sendRequest(method, path, body)
			want(status == http.StatusOK, "%s %s: PD responds %d %s", method, path, status, response)
		})
		if err == nil || !wait(ctx, time.Second) {
			return
		}
	}

	u.t.Error(err)
}

func (u *disturber) logf(format string, args ...any) {
	u.t.Logf("%s %s", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// rebalance changes the weights of a store, so that PD moves Regions and leaders to it or away from it.
func (u *disturber) rebalance(ctx context.Context) {
	u.setWeights(ctx, u.randomStore(), 1, []float64{0.1, 1, 3}[rand.IntN(3)])
}

// dropLeaders transfers all leaders of a store to other stores while PD moves its Regions away. For a
// while, the metrics of the store then show leaders and replicas that PD no longer lists.
func (u *disturber) dropLeaders(ctx context.Context) {
	id := u.randomStore()
	u.setWeights(ctx, id, 0, 0.1)

	for _, r := range u.Fleet.Regions() {
		i := slices.IndexFunc(r.Peers, func(p store.PeerState) bool { return p.Votes && p.Store != id })
		if r.LeaderStore == id && i >= 0 { // PD refuses the transfer if the Region has an operator
			u.PD.Post(ctx, "/operators",
				map[string]any{"name": "transfer-leader", "region_id": r.ID, "to_store_id": r.Peers[i].Store})
		}
	}

	wait(ctx, 20*time.Second)
	u.setWeights(ctx, id, 1, 1)
}

func (u *disturber) setWeights(ctx context.Context, id uint64, leader, region float64) {
	err := u.PD.Post(ctx, fmt.Sprintf("/store/%d/weight", id), map[string]any{"leader": leader, "region": region})
	if err != nil && ctx.Err() == nil {
		u.t.Logf("set the weights of store %d: %v", id, err)
	}
}

// randomStore returns a running store.
func (u *disturber) randomStore() uint64 {
	stores := slices.DeleteFunc(u.Fleet.Stores(), func(s store.StoreState) bool { return !s.Running })

	return stores[rand.IntN(len(stores))].ID
}

// restart stops a store for up to 40 seconds, the startup time of a large TiKV.
func (u *disturber) restart(ctx context.Context) {
	u.stopStoreFor(ctx, time.Duration(rand.IntN(40))*time.Second)
}

// stopStoreFor stops one of the initial stores, and starts it again after downtime.
func (u *disturber) stopStoreFor(ctx context.Context, downtime time.Duration) {
	s := u.Fleet.Stores()[rand.IntN(initialStores)]
	u.note(s.ID, time.Time{})

	if err := u.Fleet.StopStore(s.ID); err != nil {
		u.t.Error(err)
	}

	wait(ctx, downtime)

	if err := u.Fleet.StartStore(s.ID); err != nil && ctx.Err() == nil {
		u.t.Error(err)
	}

	u.note(s.ID, time.Now())
}

func wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

func (u *disturber) note(id uint64, back time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.away[id] = back
}

// wasDown reports whether a store was down when the diagnosis started, or shortly before.
func (u *disturber) wasDown(id uint64, began time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()

	back, restarted := u.away[id]

	return restarted && (back.IsZero() || began.Sub(back) < recoveryLag)
}

// wasPDFrozen reports whether the disk of a PD member was frozen during a diagnosis, or shortly before.
func (u *disturber) wasPDFrozen(began time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()

	return u.isFrozen || began.Sub(u.thawedAt) < recoveryLag
}

// falseAlarm returns the part of a diagnosis that is not true, or "": a cause that is not real, or an inconclusive
// result. That is correct only while a frozen disk keeps PD from responding, or from receiving heartbeats.
func (u *disturber) falseAlarm(d diagnosis, began time.Time) string {
	for _, c := range d.Causes {
		if c.Result != "note" && !u.isRealCause(&c, began) {
			return fmt.Sprintf("%s (%s): %s", c.Name, c.Result, c.Summary)
		}
	}

	blamesLiveStore := slices.ContainsFunc(d.Replicas.FailedStores, func(id uint64) bool { return !u.wasDown(id, began) })
	if d.Replicas.NoMajority > 0 || blamesLiveStore && !d.Replicas.Unconfirmed {
		return fmt.Sprintf("missing replicas: %+v", d.Replicas)
	}

	if d.Result == "inconclusive" && !u.wasPDFrozen(began) {
		return d.Headline
	}

	return ""
}

// isRealCause reports whether a cause is real: the store that it calls silent is down, the one that it calls
// slow is slow, or the PD leader that it calls new has just been elected. Stores that reach a new PD leader late
// are no problem, and ebb may only say that it cannot tell.
func (u *disturber) isRealCause(c *namedCause, began time.Time) bool {
	if c.Name == "no-contact-with-pd" {
		return c.Result == "inconclusive" && u.wasPDFrozen(began)
	}

	// Every write goes through etcd's leader, so its frozen disk blocks all members until they have elected another.
	if c.Name == "pd-cannot-write" {
		return c.Result == "warning" && u.wasPDFrozen(began)
	}

	if c.Name == "down-peers" { // it names no store
		return slices.ContainsFunc(u.Fleet.Stores(), func(s store.StoreState) bool { return u.wasDown(s.ID, began) })
	}

	if c.Name == "pd-restarted" {
		u.mu.Lock()
		defer u.mu.Unlock()

		return c.Result == "warning" && began.Sub(u.electedAt) < time.Minute
	}

	return len(c.Stores) > 0 && !slices.ContainsFunc(c.Stores, func(id uint64) bool {
		switch c.Name {
		case "dead-target", "dead-store", "process-failure":
			return !u.wasDown(id, began)
		case "remaining-leaders", "busy-targets":
			return u.store(fmt.Sprint(id)).SlowScore == 1 && !u.wasDown(id, began) // it was slow when it ended
		}

		return true
	})
}

// checkDiagnosis runs ebb diagnose, and fails the test after a false alarm. The test continues.
func (u *disturber) checkDiagnosis() {
	began := time.Now()

	var d diagnosis

	err := try(func() { d = u.diagnosis() })

	switch alarm := u.falseAlarm(d, began); {
	case err != nil && u.wasPDFrozen(began) && isLeaderUnreachable(u.last):
		u.logf("no diagnosis: %s", &u.last.errs)
		return
	case err != nil:
		u.t.Errorf("no diagnosis at %s: %v\n%s", began.Format(time.TimeOnly), err, u.last)
	case alarm != "":
		// This is printed last, so that it is not lost among the lines about later disturbances.
		u.t.Cleanup(func() { u.t.Errorf("false alarm at %s: %s", began.Format(time.TimeOnly), alarm) })
		u.t.Fail()
	default:
		return
	}

	u.saveEvidence(began)
}

// isLeaderUnreachable reports whether ebb has failed because PD did not respond, without advising a recovery.
func isLeaderUnreachable(p *process) bool {
	text := p.errs.String()

	return strings.Contains(text, `"code":"unreachable"`) && !regexp.MustCompile(`restore|recover|force`).MatchString(text)
}

// saveEvidence writes the last output of ebb, and the state that a later look cannot recover, to a log of the test.
func (u *disturber) saveEvidence(began time.Time) {
	text := u.last.String()

	for _, path := range []string{"/operators", "/operators/records", "/stores"} {
		_ = try(func() { // the rest is still useful
			_, response := u.sendRequest(http.MethodGet, path, "")
			text += "\nGET " + path + "\n" + response
		})
	}

	text += fmt.Sprintf("\nactual Regions\n%+v\n", u.Fleet.Regions())
	must(os.WriteFile(filepath.Join(u.dir, began.Format("alarm-150405.log")), []byte(text), 0o644))
}

// Rolling restarts, PD elections, temporary overload, scaling and rebalancing are not problems. Users
// disable an alert that fires for them. EBB_SOAK is the duration of the test, such as 1h. EBB_DISTURB
// is a regular expression that selects disturbances by name, such as PD.
func TestNoFalseAlarm(t *testing.T) {
	long := sure(time.ParseDuration(cmp.Or(os.Getenv("EBB_SOAK"), "3m")))

	// With a long lease, a busy machine causes no elections of its own, and one after a frozen disk takes 10 to 20
	// seconds, as on a real cluster.
	runOnPlayground(t, fmt.Sprint("--pd-count 3 --pd-lease 10 --speed 1 --stores ", initialStores), func(h *harness) {
		u := &disturber{harness: h, t: t, added: make(chan uint64, maxAdded+1), away: make(map[uint64]time.Time)}

		var wg sync.WaitGroup
		defer wg.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), long)
		defer cancel()

		u.scaleOut(ctx) // so that a short run includes a scale-in
		wg.Go(func() { u.run(ctx) })
		wg.Go(func() { u.runScaleIns(ctx) })

		for wait(ctx, 3*time.Second) {
			u.checkDiagnosis()
		}
	})
}
