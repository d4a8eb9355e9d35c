package metadata

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestFates(t *testing.T) {
	for _, tt := range []struct {
		key    string
		leased bool
		want   policy
	}{
		{ClusterIDKey, false, writeLast},
		{key("raft"), false, writeLast},
		{key("raft/s/00000000000000000001"), false, stayUp},
		{key("raft/status/raft_bootstrap_time"), false, putBack},
		{key("alloc_id"), false, forwardID},
		{key("timestamp"), false, forwardClock},
		{key("lta/dc-1/timestamp"), false, forwardClock},
		{"/ms/7721573352622323351/tso/00000/gta/timestamp", false, forwardClock},
		{"/ms/7721573352622323351/tso/registry/http://10.0.1.1:3379", true, leaveOut},
		{key("leader"), true, leaveOut},
		{key("member/14914318159649005127/leader_priority"), false, leaveOut},
		{key("rules/7064-64656661756c74"), false, putBack},
		{key("keyspaces/alloc_id"), false, putBack},
		{key("maintenance/ebb"), false, leaveOut},
		{"/pd/1/config", false, leaveOut},
		{"resource_group/settings/default", false, putBack},
		{"/tidb/cdc/default/default/changefeed/info/a", false, putBack},
	} {
		if got := fateOf(testCluster, tt.key, tt.leased).policy; got != tt.want {
			t.Errorf("%s: %d, want %d", tt.key, got, tt.want)
		}
	}
}

func (p *Plan) value(t *testing.T, name string) []byte {
	t.Helper()

	for _, k := range p.Keys {
		if string(k.Key) == name {
			return k.Value
		}
	}

	t.Fatalf("the plan does not write %s", name)

	return nil
}

func plan(t *testing.T, b *Backup, now time.Time) *Plan {
	t.Helper()

	p, err := NewPlan(b, now)
	if err != nil {
		t.Fatal(err)
	}

	return p
}

// Whatever the backup says, timestamps that PD gives out after a restore are new.
func TestClockGoesForward(t *testing.T) {
	now := begin.Add(time.Hour)
	for _, tt := range []struct {
		name      string
		saved, at time.Time
	}{
		{"as usual", begin.Add(2 * time.Second), now.Add(3 * time.Second)},
		{"a year ahead", begin.AddDate(1, 0, 0), now.AddDate(1, 0, 0)},
		{"behind", begin.Add(-time.Hour), now.Add(3 * time.Second)},
	} {
		b := backupOf(t)
		b.Keys[2].Value = bytesOf(uint64(tt.saved.UnixNano()))
		if clock := Timestamp(plan(t, b, now).value(t, key("timestamp"))); !clock.Equal(tt.at) {
			t.Errorf("%s: timestamps begin at %v, want %v", tt.name, clock, tt.at)
		}
	}

	if _, err := NewPlan(backupOf(t), begin.Add(-time.Second)); err == nil {
		t.Error("a clock before the backup was accepted")
	}
}

// No id is given out twice, and none is longer than it has to be.
func TestIDsAreNew(t *testing.T) {
	const saved = 7000
	first := func(after time.Duration) uint64 {
		return Number(plan(t, backupOf(t), begin.Add(after)).value(t, key("alloc_id")))
	}

	for _, tt := range []struct {
		name        string
		id, highest uint64
	}{
		{"at once", first(0), saved},
		{"1,000 splits a second for a day", first(24 * time.Hour), saved + 4*1000*24*60*60},
		{
			"restored 20 s before, and 100,000 ids since",
			first(time.Minute + 20*time.Second),
			first(time.Minute) + 100_000,
		},
		{"pd-recover half an hour ago, and 1,000,000 ids since", first(time.Hour), saved + 100_000_000 + 1_000_000},
	} {
		if tt.id < tt.highest || tt.id > tt.highest+1_000_000_000 {
			t.Errorf("%s: ids begin at %d, and %d is taken", tt.name, tt.id, tt.highest)
		}
	}
}

func TestSchedulingIsHeld(t *testing.T) {
	p := plan(t, backupOf(t), begin)
	config := string(p.value(t, key("config")))
	for _, want := range []string{
		`"halt-scheduling":"true"`,
		`"leader-schedule-limit":0`,
		`"max-snapshot-count":64`,
		`"max-replicas":3`,
	} {
		if !strings.Contains(config, want) {
			t.Errorf("the configuration lacks %s: %s", want, config)
		}
	}

	before := p.value(t, SchedulingKey)
	for knows, want := range map[bool]string{
		true:  "map[schedule.halt-scheduling:false schedule.leader-schedule-limit:4]",
		false: "map[schedule.leader-schedule-limit:4]",
	} {
		if held, err := ReadHeld(before, knows); err != nil || fmt.Sprint(held.Settings) != want {
			t.Errorf("to be set again: %v, %v, want %s", held.Settings, err, want)
		}
	}

	// A backup that was taken before scheduling was on again keeps the first values.
	again := backupOf(t, put(SchedulingKey, string(before)))
	again.Keys[5].Value = []byte(config)
	if got := plan(t, again, begin).value(t, SchedulingKey); string(got) != string(before) {
		t.Errorf("held settings %s, want %s", got, before)
	}
}

// PD makes an Offline store Tombstone that has no Region, and a new PD knows none.
func TestLeavingStoresWait(t *testing.T) {
	store := func(id byte, more ...byte) Key {
		return Key{Key: []byte(key(fmt.Sprint("raft/s/", id))), Value: append([]byte{8, id, 18, 1, 'a'}, more...)}
	}

	p := plan(t,
		backupOf(t, store(4, 24, 1, 104, 2), store(5, 24, 1, 96, 1, 104, 2), store(6, 104, 1),
			put(SchedulingKey, "{}")),
		begin)

	for id, want := range map[byte]Store{
		4: {ID: 4, State: "Up"}, 5: {ID: 5, State: "Offline", Destroyed: true}, 6: {ID: 6, State: "Up"},
	} {
		want.Address = "a"
		if got := parseStore(p.value(t, key(fmt.Sprint("raft/s/", id)))); got != want {
			t.Errorf("store %d is restored as %+v, want %+v", id, got, want)
		}
	}

	// The key in the backup was left from an earlier restore: PD schedules.
	if held, err := ReadHeld(p.value(t, SchedulingKey), true); err != nil ||
		!slices.Equal(held.Leaving, []uint64{4}) {
		t.Errorf("%v are to be set Offline again: %v", held.Leaving, err)
	}
}

func TestPartsAreTransactions(t *testing.T) {
	var many []Key
	for i := range 250 {
		many = append(many, put(key(fmt.Sprintf("rules/%03d", i)), "{}"))
	}

	large := strings.Repeat("x", 1<<20)
	p := plan(t, backupOf(t, append(many, put("/tidb/a", large), put("/tidb/b", large))...), begin)

	keys := 0
	for i, part := range p.Parts() {
		size := 0
		for _, k := range part {
			size += len(k.Value)
		}

		if keys += len(part); len(part) > 128 || len(part) > 1 && size > 1<<20 {
			t.Errorf("part %d has %d keys and %d bytes", i, len(part), size)
		}
	}

	if keys != len(p.Keys) || len(p.Last) != 2 {
		t.Errorf("%d of %d keys, and %d at last", keys, len(p.Keys), len(p.Last))
	}
}
