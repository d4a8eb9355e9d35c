package liveness

import (
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

var noon = time.Date(2026, time.March, 2, 12, 0, 0, 0, time.UTC)

// Stores 1 and 2 are silent, and store 3 is live.
func TestDoubtOfSilentStore(t *testing.T) {
	type ports = map[cluster.StoreID]cluster.Ternary

	serving := Process{State: "active", Running: true}

	for _, tt := range []struct {
		name                               string
		ports                              ports
		process                            Process
		started                            time.Time
		election, preliminary, hasNoneLive bool
		want                               cluster.Doubt
	}{
		{name: "responds", ports: ports{1: cluster.Yes}, want: cluster.DoubtResponds},
		{name: "refuses after an election", ports: ports{1: cluster.No}, election: true},
		{name: "only others respond after an election", ports: ports{3: cluster.Yes}, election: true},
		{name: "no port responds"},
		{name: "no port responds after an election", election: true, want: cluster.DoubtUnverified},
		{name: "no port has responded yet", preliminary: true, want: cluster.DoubtUnverified},
		{name: "only others have responded yet", ports: ports{3: cluster.Yes}, preliminary: true, want: cluster.DoubtUnverified},
		{name: "no port responds, and all are silent", hasNoneLive: true, want: cluster.DoubtUnverified},
		{name: "runs behind a firewall", process: serving, want: cluster.DoubtRuns},
		{name: "stopped after an election", process: Process{State: "inactive"}, election: true},
		{name: "still starts", process: Process{State: "active", Running: true, Since: noon}},
		{name: "became ready after PD was read", ports: ports{1: cluster.No}, want: cluster.DoubtStarting,
			process: Process{State: "active", Running: true, Since: noon, Ready: noon.Add(time.Second)}},
		{name: "has just registered", ports: ports{1: cluster.Yes}, started: noon.Add(-30 * time.Second), want: cluster.DoubtStarting},
		{name: "registered before an election", ports: ports{1: cluster.Yes}, started: noon.Add(-30 * time.Second),
			election: true, want: cluster.DoubtResponds},
		{name: "registered and exited", ports: ports{1: cluster.No}, started: noon},
		{name: "registers in a crash loop", ports: ports{1: cluster.Yes}, started: noon,
			process: Process{State: "activating", Tries: 9, LastError: "panic"}},
		{name: "responds with a hung disk", ports: ports{1: cluster.Yes}, process: Process{State: "active", DiskHangs: true}},
		{name: "responds outside its unit", ports: ports{1: cluster.Yes}, process: Process{State: "inactive"}, want: cluster.DoubtResponds},
	} {
		snap := &cluster.Snapshot{ReadAt: noon, HasRecentElection: tt.election, Stores: []cluster.Store{
			{ID: 1, LastHeartbeat: noon.Add(-time.Minute), StartTime: tt.started},
			{ID: 2, LastHeartbeat: noon.Add(-time.Minute)}, {ID: 3, LastHeartbeat: noon},
		}}
		if tt.hasNoneLive {
			snap.Stores = snap.Stores[:2]
		}

		WeighStatusPorts(snap, tt.ports, tt.preliminary)

		if got := WeighProcesses(snap, map[cluster.StoreID]Process{1: tt.process}).Store(1).Doubt; got != tt.want {
			t.Errorf("%s: got the doubt %q, want %q", tt.name, got, tt.want)
		}
	}
}
