package ownership_test

import (
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

// The logs were rotated and all PD members replaced, so only the running store can prove its data.
func TestRunningStoreIsProof(t *testing.T) {
	for _, c := range []struct {
		name     string
		edit     func(*fixture)
		isProven bool
	}{
		{"it runs on the directory", func(*fixture) {}, true},
		{"it reports nothing", func(f *fixture) { f.claim.RunningOn = "" }, false},
		{"it runs on another directory", func(f *fixture) { f.claim.RunningOn = f.root + "/other" }, false},
		{"it is Tombstone", func(f *fixture) { f.claim.Stores[4].State = cluster.Tombstone }, false},
		{"it sends no heartbeats", func(f *fixture) { f.claim.Stores[4].LastHeartbeat = f.now.Add(-time.Hour) }, false},
		{"PD has no record", func(f *fixture) { delete(f.claim.Stores, 4) }, false},
		{"PD has another address", func(f *fixture) { f.claim.Stores[4].Address = "10.0.0.5:20160" }, false},
		{"it is deployed for another cluster", func(f *fixture) { f.claim.PDs = []string{"10.9.0.1:2379"} }, false},
		{"it has no last_tikv.toml", func(f *fixture) { f.files.Remove(f.dir + "/last_tikv.toml") }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			logsRotatedAway(t, f)

			f.store.PD = "10.0.0.9:2379"
			f.files[f.dir+"/last_tikv.toml"] = f.store.Files()[f.dir+"/last_tikv.toml"]
			f.claim.Stores[4] = &cluster.Store{ID: 4, Address: f.store.Address, State: cluster.Up, StateName: cluster.StateUp, LastHeartbeat: f.now}
			f.claim.RunningOn = f.dir
			c.edit(f)

			if proof, err := f.check(t, f.simulatedHost()).Prove(f.directory()); (err == nil) != c.isProven {
				t.Errorf("proof %q, error %v", proof, err)
			}
		})
	}
}
