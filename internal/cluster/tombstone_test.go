package cluster

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// The process of a Tombstone store can be stopped only if each of its regions certainly
// survives: it cannot start again.
func TestJudgeTombstone(t *testing.T) {
	now := time.Unix(1_790_000_000, 0)
	stores := Stores{}
	for id := range StoreID(7) {
		stores[id] = &Store{ID: id, StateName: StateUp, LastHeartbeat: now}
	}

	stores[4].LastHeartbeat = now.Add(-time.Minute)
	stores[5] = &Store{ID: 5, State: Tombstone, StateName: StateTombstone, LastHeartbeat: now}
	stores[6].LastHeartbeat = time.Time{}

	region := func(leader StoreID, ids ...StoreID) Region {
		r := Region{ID: 7, Leader: Peer{StoreID: leader}}
		for _, id := range ids {
			r.Peers = append(r.Peers, Peer{ID: uint64(id), StoreID: id})
		}

		return r
	}

	witness := region(5, 1, 2, 5)
	witness.Peers[1].IsWitness = true
	led := witness
	led.Leader.StoreID = 1
	learner := region(1, 1, 2, 3, 5)
	learner.Peers[3].Role = Learner
	for name, c := range map[string]struct {
		region Region
		needed bool
	}{
		"led elsewhere":                         {region(1, 1, 2, 5), false},
		"led there":                             {region(5, 1, 2, 5), false},
		"no leader known":                       {region(0, 1, 2, 5), false},
		"a learner there":                       {learner, false},
		"another voter is dead":                 {region(5, 1, 4, 5), true},
		"another voter is dead, led by a third": {region(1, 1, 4, 5), true},
		"of another voter nothing is known":     {region(5, 1, 6, 5), true},
		"two voters":                            {region(1, 1, 5), true},
		"the only voter":                        {region(5, 5), true},
		"led there, with a witness":             {witness, true},
		"led elsewhere, with a witness":         {led, false},
	} {
		e, err := JudgeTombstone(one(c.region, nil), 5, stores, now)
		if err != nil || e.Regions != 1 || (e.Needed.Count == 1) != c.needed {
			t.Errorf("%s: %+v, %v", name, e, err)
		}

		if want := map[bool]string{true: KeepProcess, false: StopProcess}[c.needed]; e.Advice() != want ||
			!strings.Contains(want, "keep its data") {
			t.Errorf("%s: %s", name, e.Advice())
		}
	}

	if _, err := JudgeTombstone(one(Region{}, errors.New("cut off")), 5, stores, now); err == nil {
		t.Error("a list that was cut off is taken for all")
	}
}

func one(r Region, err error) func(func(Region, error) bool) {
	return func(yield func(Region, error) bool) { yield(r, err) }
}

// PD 8.5 keeps a store with regions Offline in any case.
func TestKeepPDLeader(t *testing.T) {
	for version, warns := range map[string]bool{
		"v8.5.7": false, "v9.0.0-beta.2.pre": true, "v26.3.4": true, "None": false,
	} {
		if got := KeepPDLeader(version); (got != "") != warns {
			t.Errorf("%s: %q", version, got)
		}
	}
}
