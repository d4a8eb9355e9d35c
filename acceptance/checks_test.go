package acceptance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// runFinalChecks ends every scenario. TestChecksDetectDamage shows that each check can fail.
//
// A failure does not skip the other checks, because the rows matter most when something else is wrong.
func (c *cluster) runFinalChecks() {
	runAll(
		func() { c.must(c.checkSettings()) }, // first, because a temporary setting could expire during the waits
		func() { c.eventually("every Region has its replicas", c.checkReplicas) },
		func() { c.waitForInserts(10) },
		c.writer.stop,
		func() { c.must(c.checkRows()) },
		func() { c.must(c.checkUnrelatedFiles()) },
		func() { c.must(c.checkTopology()) },
		func() { c.must(c.checkReload()) },
	)
}

// checkRowsAfterFailure reports whether a failed scenario has also lost data, if TiDB answers. The other checks would
// only repeat the failure.
func (c *cluster) checkRowsAfterFailure() {
	c.writer.stop()

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	if _, err := c.db.ExecContext(ctx, "select count(*) from data"); err != nil {
		c.t.Errorf("could not verify the rows: %v", err)
		return
	}

	c.must(c.checkRows())
	c.t.Log("no row was lost")
}

// runAll calls the functions in order. It defers them, so that t.Fatal in one does not skip the others.
func runAll(steps ...func()) {
	for _, step := range slices.Backward(steps) {
		defer step()
	}
}

// checkRows verifies that each loaded or acknowledged row exists with its value.
func (c *cluster) checkRows() error {
	want := slices.Concat(loadedKeys(), earlierKeys, c.writer.acknowledgedKeys())

	rows, err := c.db.Query(fmt.Sprintf("select id from data where value = %s or value = %s", writtenValue, loadedValue))
	c.must(err)
	defer rows.Close()

	isIntact := make(map[int64]bool)

	for rows.Next() {
		var key int64
		c.must(rows.Scan(&key))
		isIntact[key] = true
	}

	c.must(rows.Err())

	lost := slices.DeleteFunc(want, func(key int64) bool { return isIntact[key] })
	if len(lost) > 0 {
		return fmt.Errorf("%d rows are missing or changed, such as %d", len(lost), lost[0])
	}

	return nil
}

// checkReplicas verifies that the Regions cover all keys, and that each has a leader, a healthy voter in each zone,
// and no other peer.
func (c *cluster) checkReplicas() error {
	stores := make(map[uint64]store)
	for _, s := range c.stores() {
		stores[s.id] = s
	}

	regions := c.regions()
	if len(regions) == 0 {
		return errors.New("there are no Regions in PD")
	}

	for i, r := range regions {
		// The end of the last Region and the start of the first one are both empty.
		if next := regions[(i+1)%len(regions)]; r.EndKey != next.StartKey {
			return fmt.Errorf("keys are missing after Region %d", r.ID)
		}

		var peers []string
		for _, p := range r.Peers {
			peers = append(peers, stores[p.StoreID].zone+" "+stores[p.StoreID].state+" "+p.Role)
		}

		slices.Sort(peers)

		if !slices.Equal(peers, []string{"z1 Up Voter", "z2 Up Voter", "z3 Up Voter"}) {
			return fmt.Errorf("the peers of Region %d are %q", r.ID, peers)
		}

		if r.Leader.StoreID == 0 || len(r.Pending) > 0 {
			return fmt.Errorf("the leader of Region %d is %v, and its pending peers are %v", r.ID, r.Leader, r.Pending)
		}
	}

	return nil
}

// readSettings returns PD's scheduling settings, placement rules and schedulers, without the store limits.
func (c *cluster) readSettings() map[string]string {
	settings := make(map[string]string)

	for _, path := range []string{"/config/schedule", "/config/replicate"} {
		var section object
		c.pd("GET", path, nil, &section)

		for name, value := range section {
			settings[name] = fmt.Sprint(value)
		}
	}

	delete(settings, "store-limit")
	delete(settings, "schedulers-payload") // It changes when PD finds a slow store.

	var rules []object
	c.pd("GET", "/config/rules", nil, &rules)
	settings["placement rules"] = fmt.Sprint(rules)

	return settings
}

// checkSettings verifies that PD's settings are as before the scenario, and that every store has its usual limits.
func (c *cluster) checkSettings() error {
	var errs []error

	current := c.readSettings()
	for name, before := range c.settings {
		if current[name] != before {
			errs = append(errs, fmt.Errorf("%s changed from %s to %s", name, before, current[name]))
		}
	}

	var limits map[uint64]map[string]float64
	c.pd("GET", "/stores/limit", nil, &limits)

	for _, s := range c.stores() {
		if s.state == "Tombstone" {
			continue
		}

		for _, kind := range []string{"add-peer", "remove-peer"} {
			if limit := limits[s.id][kind]; limit != storeLimit {
				errs = append(errs, fmt.Errorf("the %s limit of store %d is %v", kind, s.id, limit))
			}

			if limit, ok := s.temporaryLimit(kind); ok && limit != storeLimit {
				errs = append(errs, fmt.Errorf("the temporary %s limit of store %d is %v", kind, s.id, limit))
			}
		}
	}

	return errors.Join(errs...)
}

// temporaryLimit returns the store's add-peer or remove-peer limit with a TTL, if it has one.
func (s store) temporaryLimit(kind string) (limit float64, ok bool) {
	text, ok := s.c.temporarySettings()[fmt.Sprintf("%s-%d", kind, s.id)]
	if !ok {
		return 0, false
	}

	limit, err := strconv.ParseFloat(text, 64)
	s.c.must(err)

	return limit, true
}

// neighborFiles are on every host. Their names resemble those of a store.
var neighborFiles = []string{
	"/data/tikv-20160.bak/db/000001.sst",
	"/deploy/tikv-201600/conf/tikv.toml",
	"/etc/systemd/system/tikv-20160.service.bak",
}

const unrelatedText = "This file does not belong to the cluster.\n"

// addUnrelatedFiles creates files that must be intact at the end of the scenario.
func (h host) addUnrelatedFiles(files ...string) {
	for _, file := range files {
		h.c.must(os.MkdirAll(filepath.Dir(h.path(file)), 0o755))
		h.c.must(os.WriteFile(h.path(file), []byte(unrelatedText), 0o644))
	}

	h.c.unrelatedFiles[h] = append(h.c.unrelatedFiles[h], files...)
}

func (h host) unrelatedFiles() []string { return slices.Concat(neighborFiles, h.c.unrelatedFiles[h]) }

// hasUnrelatedFileAt reports whether path is an unrelated file, or a directory with one.
func (h host) hasUnrelatedFileAt(path string) bool {
	return slices.ContainsFunc(h.unrelatedFiles(), func(file string) bool { return strings.HasPrefix(file+"/", path+"/") })
}

func (c *cluster) checkUnrelatedFiles() error {
	for _, h := range c.hosts() {
		for _, file := range h.unrelatedFiles() {
			if text, _ := os.ReadFile(h.path(file)); string(text) != unrelatedText {
				return fmt.Errorf("%s on %s is missing or changed", file, h.ip())
			}
		}
	}

	return nil
}

// checkTopology verifies that tiup lists exactly the stores that are not Tombstone.
func (c *cluster) checkTopology() error {
	var inPD []string

	for _, s := range c.stores() {
		if s.state != "Tombstone" {
			inPD = append(inPD, s.address)
		}
	}

	slices.Sort(inPD)

	if inTopology := c.topologyStores(); !slices.Equal(inTopology, inPD) {
		return fmt.Errorf("the topology has the stores %v, but PD has %v", inTopology, inPD)
	}

	return nil
}

// checkReload verifies that tiup can regenerate the configuration of every node.
func (c *cluster) checkReload() error {
	if reload := c.start("tiup cluster reload lab --skip-restart --yes %s", tiupTimeouts); reload.wait() != 0 {
		return fmt.Errorf("tiup could not regenerate the configuration\n%s", reload.text())
	}

	return nil
}
