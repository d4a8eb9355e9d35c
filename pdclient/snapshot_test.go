package pdclient

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// checkEqual fails unless two values print alike.
func checkEqual(t *testing.T, got, want any) {
	t.Helper()

	if got, want := fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func snapshot(t *testing.T, c *Client) *cluster.Snapshot {
	t.Helper()

	s, err := c.Snapshot(t.Context())
	must(t, err)

	return s
}

func TestSnapshotOfEveryVersion(t *testing.T) {
	rule := cluster.Rule{
		GroupID: "tiflash", ID: "table-5-r", Role: cluster.RoleLearner, Count: 2, Index: 120, Override: true,
		StartKey: []byte("t\x01"), EndKey: []byte("t\x02"), LocationLabels: []string{"zone"}, IsolationLevel: "zone",
		LabelConstraints: []cluster.LabelConstraint{{Key: "engine", Op: "in", Values: []string{"tiflash"}}},
	}
	labels := []cluster.RegionLabelRule{{
		ID: "br", RuleType: "key-range",
		Labels: []cluster.RegionLabel{{Key: "schedule", Value: "deny"}},
		Ranges: []cluster.KeyRange{{Start: []byte("t"), End: []byte("u")}},
	}}

	for _, p := range pdtest.Profiles() {
		pd, c := newPD(t, p, 3)
		pd.SetRules(rule)
		pd.SetConfig("replication.location-labels", "zone,host")
		pd.Silence(2, time.Hour)
		pd.EditStore(3, func(s *cluster.Store) { s.State = cluster.Tombstone })
		pd.EditStore(4, func(s *cluster.Store) { s.LastHeartbeat = pdtest.NeverBeat })
		pd.Edit(func(s *pdtest.State) {
			s.Evicting, s.Paused, s.Labels = []cluster.StoreID{2, 1}, []string{"rule"}, labels
		})

		s := snapshot(t, c)
		checkEqual(t, []any{s.Unread, s.EvictLeader, s.PausedCheckers, len(s.Health)}, "[map[] [1 2] [rule] 3]")
		checkEqual(t, []any{s.Replication.LocationLabels, s.Schedule.MaxStoreDownTime}, "[[zone host] 30m0s]")
		checkEqual(t, s.Rules, []cluster.Rule{rule})

		var stores []any
		for _, store := range s.Stores {
			stores = append(stores, store.StateName, store.Live(s.ReadAt), store.Capacity.Known)
		}

		checkEqual(t, stores, "[Up true true Down false true Tombstone false true Registered false false]")

		got, err := c.RegionLabelRules(t.Context())
		must(t, err)
		checkEqual(t, got, labels)
	}
}

// A part that fails or is empty is listed in Unread, and the other parts are still read.
func TestSnapshotListsUnreadFields(t *testing.T) {
	for field, on := range map[cluster.Field]string{
		cluster.FieldHealth:         "GET /health",
		cluster.FieldPDVersion:      "GET /version",
		cluster.FieldSchedule:       "GET /config/schedule",
		cluster.FieldReplication:    "GET /config/replicate",
		cluster.FieldRules:          "GET /config/rules",
		cluster.FieldRuleGroups:     "GET /config/rule_groups",
		cluster.FieldEvictLeader:    "GET /scheduler-config/*",
		cluster.FieldPausedCheckers: "GET /checker/rule",
		cluster.FieldUnsafeRecovery: "GET /admin/unsafe/*",
	} {
		for body, status := range map[string]int{`"no"`: 500, `"not ready"`: 406, "{}": 200, "[]": 200, "null": 200} {
			pd, c := newPD(t, pdtest.V8_5, 1)
			stubResponse(pd, on, status, body)

			if s := snapshot(t, c); len(s.Unread) != 1 || s.Unread[field] == nil {
				t.Errorf("%s answers %s: unread %v", on, body, s.Unread)
			}
		}
	}
}

func TestInvalidStoresAreAnError(t *testing.T) {
	for body, want := range map[string]string{
		`{"count":2,"stores":[{"store":{"id":1}}]}`: "count is 2 stores",
		`{"count":1,"stores":[{"store":{}}]}`:       "a store has no ID",
		`{"count":0}`:                               "stores is missing",
		`{"count":1,"stor`:                          "truncated JSON",
	} {
		pd, c := newPD(t, pdtest.V8_5, 1)
		stubResponse(pd, "GET /stores", 200, body)

		_, err := c.Snapshot(t.Context())
		wantError(t, err, want)
	}
}

func TestUnsafeRecovery(t *testing.T) {
	const first = "Unsafe recovery enters collect report stage\nFailed stores 4, 51"

	for last, want := range map[string]string{
		"Unsafe recovery Finished":        "[ [4 51]]",
		"Unsafe recovery Failed: timeout": "[ []]",
		"words that are not known":        "[words that are not known [4 51]]",
	} {
		pd, c := newPD(t, pdtest.V8_5, 1)
		pd.Edit(func(s *pdtest.State) { s.Recovery = []string{first, last} })

		s := snapshot(t, c)
		checkEqual(t, []any{s.UnsafeRecovery, s.Recovered}, want)
	}
}

// PD accepts any text as an address. Invalid ones are kept for display only.
func TestStoreAddresses(t *testing.T) {
	for text, valid := range map[string]bool{
		"10.0.1.4:20160": true, "[fe80::1%eth0]:20160": true, "tikv_0.peer-x.svc:20160": true, "节点-4:20160": true,
		"10.0.1.4": false, ":20160": false, "10.0.1.4:20160\n": false, "10.0.1.9\nport=1:20160": false,
		"-oProxyCommand=x:22": false, "$(reboot):20160": false, "user@host:20160": false, "a\u2028b:1": false,
	} {
		s, err := decodeStore(fmt.Appendf(nil,
			`{"store":{"id":1,"address":%[1]q,"peer_address":%[1]q,"status_address":%[1]q}}`, text))
		must(t, err)

		want := []string{text, text, text, ""}
		if !valid {
			want = []string{"", "", "", strconv.QuoteToASCII(text)}
		}

		checkEqual(t, []string{s.Address, s.PeerAddress, s.StatusAddress, s.InvalidAddress}, want)
	}
}

func TestParseSize(t *testing.T) {
	for text, want := range map[string]cluster.Size{
		"0B":       {Known: true},
		"1023B":    {Bytes: 1023, Known: true},
		"953.4GiB": {Bytes: 1023705455002, Precision: 1<<30/20 + 1, Known: true},
		"2TiB":     {Bytes: 2 << 40, Precision: 1<<40/2000 + 1, Known: true}, // this is 2.000
		"1000GiB":  {Bytes: 1000 << 30, Precision: 1 << 29, Known: true},
		"":         {}, "-1GiB": {}, "1e3GiB": {}, "9999EiB": {}, "1TB": {}, "NaNGiB": {},
	} {
		got, _ := parseSize(text)
		checkEqual(t, got, want)
	}
}

func TestParseOperator(t *testing.T) {
	const (
		at   = "2026-11-22 11:38:05 +0000 UTC"
		text = "replace-peer {mv peer: store [4] to [5]} (kind:replica,region, region:7(10, 5), createAt:" + at +
			" m=+16.3, startAt:" + at + ", currentStep:1, size:96, steps:[0:{add learner peer 8 on store 5}, " +
			"1:{promote 8, demote 6}], timeout:[17m0s])"
		ended = " (finishAt:" + at + " m=+4.8, duration:51ms)"
	)

	when := time.Date(2026, 11, 22, 11, 38, 5, 0, time.UTC)
	op, _ := parseOperator(text + " finished" + ended)

	checkEqual(t, op, cluster.Operator{
		Text: op.Text, Status: "SUCCESS", RegionID: 7, Desc: "replace-peer", Brief: "mv peer: store [4] to [5]",
		Kinds: []string{"replica", "region"}, Epoch: cluster.RegionEpoch{Version: 10, ConfVer: 5},
		CreatedAt: when, StartedAt: when, FinishedAt: when, Timeout: 17 * time.Minute,
		RegionSizeMiB: 96, CurrentStep: 1, Steps: []string{"add learner peer 8 on store 5", "promote 8, demote 6"},
	})

	// PD 6.5.12 has a full-width comma before the timeout.
	old, _ := parseOperator(strings.Replace(op.Text, ", timeout:", "\uff0ctimeout:", 1))
	old.Text = op.Text
	checkEqual(t, old, op)

	for text, status := range map[string]string{
		"status: RUNNING, operator: " + text: "RUNNING",
		text + " timeout" + ended:            "TIMEOUT",
		text + ended:                         "",
		"something new":                      "",
	} {
		op, _ := parseOperator(text)
		checkEqual(t, []string{op.Status, op.Text}, []string{status, text})
	}
}
