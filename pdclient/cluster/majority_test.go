package cluster

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"
)

var testNow = time.Unix(1_790_000_000, 0)

// regionOf parses peers such as "live* live !learner-orphan". A star marks the leader, and an
// exclamation mark the peers that go: by default the first orphan. Its stores are reportedStores.
func regionOf(text string) (r *Region, going []StoreID) {
	states := []string{"live", "disconnected", "down", "pending", "orphan", "tombstone", "unheard"}
	roles := map[string]PeerRole{"learner": Learner, "incoming": IncomingVoter, "demoting": DemotingVoter}
	words := strings.Fields(text)

	var peers []reportedPeer

	for _, word := range words {
		parts := strings.Split(strings.Trim(word, "*!"), "-")
		state := modelState(slices.Index(states, parts[len(parts)-1]))
		peers = append(peers, reportedPeer{roles[parts[0]], parts[0] == "witness", state})
	}

	r = reportedRegion(peers)

	for i, word := range words {
		if strings.Contains(word, "*") {
			r.Leader = r.Peers[i]
		}

		if word[0] == '!' || going == nil && peers[i].state.isRemoved() && !strings.Contains(text, "!") {
			going = append(going, r.Peers[i].StoreID)
		}
	}

	return r, going
}

func lossOf(ids ...StoreID) map[StoreID]bool {
	lost := make(map[StoreID]bool)
	for _, id := range ids {
		lost[id] = true
	}

	return lost
}

func TestJudgeRemoval(t *testing.T) {
	for _, tt := range []struct {
		want    Ternary
		reason  RemovalReason
		regions []string
	}{
		{Yes, RemovalKeepsMajority, []string{
			"live* live orphan",
			"live* live live orphan",
			"live* live live !orphan orphan",
			"live* live live learner-orphan",
			"live* witness-live orphan",
			"live* live witness-orphan",
			"live* live tombstone",
			"live* live live unheard orphan",
		}},
		{No, RemovalNoMajority, []string{
			"live* live orphan orphan",
			"live* orphan",
			"live* disconnected orphan",
			"live* down orphan",
			"live* pending orphan",
			"live* down down learner-orphan",
			"live* live orphan orphan !learner-orphan",
			"live* witness-down orphan",
			"witness-live* witness-live orphan",
			"live* live !orphan tombstone",
			"live* unheard orphan orphan",
			"unheard unheard unheard disconnected* orphan",
		}},
		{No, RemovalNoLeader, []string{
			"orphan",
			"live live live orphan",
		}},
		{No, RemovalJoint, []string{
			"live* live incoming-live orphan",
			"live* live live demoting-orphan",
		}},
		{No, RemovalIsLeader, []string{
			"live live orphan*",
		}},
		{No, RemovalLeaderDead, []string{
			"live live live disconnected* orphan",
			"live live live orphan* !orphan",
			"live live live pending* orphan",
			"live live learner-live* orphan",
			"live live witness-live* orphan",
		}},
		{No, RemovalStoreKnown, []string{
			"live* live !live",
			"live* live !unheard",
		}},
		{Inconclusive, RemovalNoHeartbeat, []string{
			"live* unheard orphan",
			"live live unheard* orphan",
		}},
	} {
		for _, peers := range tt.regions {
			r, going := regionOf(peers)
			if v := EvaluateRemoval(r, going[0], reportedStores(), testNow); v.Safe != tt.want || v.Reason != tt.reason {
				t.Errorf("%s: %+v, want %v, %s", peers, v, tt.want, tt.reason)
			}
		}
	}
}

func TestMalformedRegionIsNeverSafe(t *testing.T) {
	for name, stubResponse := range map[string]func(*Region){
		"no peers":                        func(r *Region) { r.Peers = nil },
		"two peers on one store":          func(r *Region) { r.Peers[2].StoreID = r.Peers[1].StoreID },
		"two peers on the orphan's store": func(r *Region) { r.Peers[2].StoreID = r.Peers[3].StoreID },
		"a peer on no store":              func(r *Region) { r.Peers[2].StoreID = 0 },
		"a role of the future":            func(r *Region) { r.Peers[2].Role = DemotingVoter + 1 },
		"a role below all":                func(r *Region) { r.Peers[3].Role = -1 },
		"the leader is none of the peers": func(r *Region) { r.Leader = Peer{ID: 9, StoreID: 50} },
	} {
		r, going := regionOf("live* live live orphan live live")
		stubResponse(r)

		if v := EvaluateRemoval(r, going[0], reportedStores(), testNow); v.Safe == Yes {
			t.Errorf("%s: removal %+v", name, v)
		}

		if v := EvaluateLoss(r, reportedStores(), lossOf(going...), testNow); v.Safe != Inconclusive {
			t.Errorf("%s: loss %+v", name, v)
		}
	}
}

// A sudden loss differs only where the leader goes, and was live until then.
func TestJudgeLoss(t *testing.T) {
	for _, tt := range []struct {
		peers          string
		want           Ternary
		reason, sudden LossReason
	}{
		{"live* live !live", Yes, LossKeepsMajority, ""},
		{"live* live live !learner-live", Yes, LossLearnersOnly, ""},
		{"live* !live !live", No, LossNoMajority, ""},
		{"live* orphan !live", No, LossNoMajority, ""},
		{"!live* live disconnected", No, LossNoMajority, ""},
		{"!live* live pending", No, LossNoMajority, ""},
		{"witness-live witness-live !live*", No, LossOnlyWitnesses, ""},
		{"live* incoming-live incoming-live !demoting-live !demoting-live", No, LossNoOldMajority, ""},
		{"live* !incoming-live !incoming-live demoting-live demoting-live", No, LossNoNewMajority, ""},
		{"live* unheard !live", Inconclusive, LossNoHeartbeat, ""},
		{"!live* live live", Inconclusive, LossLeaderGone, LossElects},
		{"!live live live", Inconclusive, LossLeaderGone, ""},
		{"!disconnected* live live", Inconclusive, LossLeaderGone, ""},
		{"!down* live live", Inconclusive, LossLeaderGone, ""},
		{"!learner-live* live live", Inconclusive, LossLeaderGone, ""},
		{"!live* live witness-live", Inconclusive, LossLeaderGone, ""},
	} {
		r, going := regionOf(tt.peers)
		if v := EvaluateLoss(r, reportedStores(), lossOf(going...), testNow); v.Safe != tt.want || v.Reason != tt.reason {
			t.Errorf("%s: %+v, want %v, %s", tt.peers, v, tt.want, tt.reason)
		}

		if tt.sudden != "" {
			tt.want, tt.reason = Yes, tt.sudden
		}

		v := EvaluateSuddenLoss(r, reportedStores(), lossOf(going...), testNow)
		if v.Safe != tt.want || v.Reason != tt.reason {
			t.Errorf("%s, suddenly: %+v, want %v, %s", tt.peers, v, tt.want, tt.reason)
		}
	}
}

func TestTheLastTiFlashReplica(t *testing.T) {
	for peers, want := range map[string]bool{
		"live* live !live learner-live learner-live":    false,
		"live* live live !learner-live learner-live":    false,
		"live* live live !learner-live !learner-live":   true,
		"live* live live !learner-live learner-pending": true,
	} {
		r, going := regionOf(peers)

		stores := reportedStores()
		for _, p := range r.Peers[3:] {
			stores[p.StoreID].Labels = []Label{{EngineLabel, "tiflash"}}
		}

		if v := EvaluateLoss(r, stores, lossOf(going...), testNow); v.Safe != Yes || v.LastTiFlash != want {
			t.Errorf("%s: %+v", peers, v)
		}
	}
}

// The models do not cover partitions. A cut is a pair of peer positions, reported by the first of the two.
func TestQuorumUnderNetworkPartition(t *testing.T) {
	for _, tt := range []struct {
		peers, cuts string
		want        Ternary
	}{
		{"live* live live", "02 12", Yes},
		{"live* live live", "20 21", Yes},
		{"live* live live", "02", Yes},
		{"live live live*", "02 12", Inconclusive},
		{"live* !live live", "02", No},
		{"live* live live live live", "03 04 13 14 23 24", Yes},
		{"live* live live live", "02 03 12 13", No},
		{"live* witness-live witness-live", "01 02", No},
		{"live* live live orphan", "02 12", No},
	} {
		r, going := regionOf(tt.peers)

		stores := reportedStores()
		for _, s := range stores {
			s.NetworkSlowScore = make(map[StoreID]int)
		}

		for cut := range strings.FieldsSeq(tt.cuts) {
			stores[r.Peers[cut[0]-'0'].StoreID].NetworkSlowScore[r.Peers[cut[1]-'0'].StoreID] = 100
		}

		if v := EvaluateLoss(r, stores, lossOf(going...), testNow); v.Safe != tt.want {
			t.Errorf("%s, cut %s: %+v, want %v", tt.peers, tt.cuts, v, tt.want)
		}

		if going != nil && EvaluateRemoval(r, going[0], stores, testNow).Safe != No {
			t.Errorf("%s, cut %s: the peer may be removed", tt.peers, tt.cuts)
		}
	}
}

// The process of a Tombstone store can be stopped only if each of its Regions certainly
// survives: it cannot start again.
func TestJudgeTombstone(t *testing.T) {
	for peers, want := range map[string]string{
		"live* live tombstone":              StopProcess,
		"live live tombstone*":              StopProcess,
		"live live tombstone":               StopProcess,
		"live* live live learner-tombstone": StopProcess,
		"live* witness-live tombstone":      StopProcess,
		"live witness-live tombstone*":      KeepProcess,
		"live* disconnected tombstone":      KeepProcess,
		"live unheard tombstone*":           KeepProcess,
		"live* tombstone":                   KeepProcess,
		"tombstone*":                        KeepProcess,
	} {
		r, going := regionOf(peers)

		for _, cutOff := range []error{nil, io.ErrUnexpectedEOF} {
			list := func(yield func(Region, error) bool) { yield(*r, cutOff) }

			e, err := EvaluateTombstone(list, going[0], reportedStores(), testNow)
			if !errors.Is(err, cutOff) || err == nil && e.Advice() != want {
				t.Errorf("%s: %s, %v", peers, e.Advice(), err)
			}
		}
	}
}

// After a rebuild, the process at the address of the old store is the new store.
func TestEarlyTombstoneSparesSuccessor(t *testing.T) {
	stores := IndexStores([]Store{{ID: 4, Address: "kv4:20160", State: Tombstone}, {ID: 9, Address: "kv4:20160"}})

	e, err := EvaluateTombstone(func(func(Region, error) bool) {}, 4, stores, testNow)
	if err != nil || e.Advice() == StopProcess {
		t.Errorf("got %q, %v", e.Advice(), err)
	}
}
