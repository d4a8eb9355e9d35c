package pdclient_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"ebb/internal/cluster"
	"ebb/pdclient/pdtest"
)

func TestSnapshotOfEveryVersion(t *testing.T) {
	for _, p := range pdtest.Profiles() {
		t.Run(p.String(), func(t *testing.T) {
			pd := newPD(t, p, pdtest.Members(3))
			pd.Edit(func(s *pdtest.State) {
				s.Evicting = []cluster.StoreID{2, 1}
				s.RuleGroups = []cluster.RuleGroup{{ID: "tiflash", Index: 120}}
				s.Paused = []string{"rule"}
				s.Recovery = []string{"Unsafe recovery enters collect report stage"}
				s.Dashboard = "auto"
			})

			s, err := newClient(t, pd.URLs()...).Snapshot(t.Context())
			if err != nil || len(s.Unread) > 0 {
				t.Fatalf("%v, unread %v", err, s.Unread)
			}

			if len(s.Stores) != 4 || len(s.Limits) != 4 || len(s.Members.Members) != 3 || len(s.Health) != 3 ||
				s.Members.Leader.Name != "pd-1" || s.Members.ClusterID == 0 || s.PDVersion == "" ||
				s.ReadAt.IsZero() || s.DashboardURL != "" {
				t.Errorf("%+v", s)
			}

			if len(s.RuleGroups) == 0 || s.RuleGroups[0].Index != 120 {
				t.Errorf("rule groups %+v", s.RuleGroups)
			}

			if !slices.Equal(s.EvictLeader, []cluster.StoreID{1, 2}) {
				t.Errorf("evict-leader %v", s.EvictLeader)
			}

			if len(s.Rules) != 1 || s.Rules[0].Count != 3 {
				t.Errorf("rules %+v", s.Rules)
			}

			if !slices.Equal(s.PausedCheckers, []string{"rule"}) ||
				s.UnsafeRecovery != "Unsafe recovery enters collect report stage" {
				t.Errorf("paused checkers %v, unsafe recovery %q", s.PausedCheckers, s.UnsafeRecovery)
			}

			pd.ExpectWrites(t)
		})
	}
}

func TestSnapshotKeepsFailuresApart(t *testing.T) {
	parts := map[cluster.Field]string{
		cluster.FieldMembers: "GET /members", cluster.FieldHealth: "GET /health",
		cluster.FieldPDVersion: "GET /version", cluster.FieldLimits: "GET /stores/limit",
		cluster.FieldSchedule: "GET /config/schedule", cluster.FieldReplication: "GET /config/replicate",
		cluster.FieldRules:       "GET /config/rules",
		cluster.FieldRuleGroups:  "GET /config/rule_groups",
		cluster.FieldEvictLeader: "GET /scheduler-config/*", cluster.FieldPausedCheckers: "GET /checker/rule",
		cluster.FieldUnsafeRecovery: "GET /admin/unsafe/*",
	}

	for name, on := range parts {
		t.Run(string(name), func(t *testing.T) {
			pd := newPD(t, pdtest.V8_5)
			skip := 0
			if name == cluster.FieldMembers {
				skip = 1 // the look for the leader
			}

			pd.Inject(pdtest.Fault{On: on, Skip: skip, Times: -1, Status: 500, Body: `"[PD:x:ErrY]no"`})

			s, err := newClient(t, pd.URLs()...).Snapshot(t.Context())
			if err != nil {
				t.Fatal(err)
			}

			if len(s.Unread) != 1 || s.Unread[name] == nil {
				t.Errorf("unread %v, want only %s", s.Unread, name)
			}
		})
	}

	pd := newPD(t, pdtest.V8_5)
	pd.Inject(pdtest.Fault{On: "GET /stores", Times: -1, Status: 500, Body: `"no"`})

	if _, err := newClient(t, pd.URLs()...).Snapshot(t.Context()); err == nil {
		t.Error("no error although the stores cannot be read")
	}
}

func TestSnapshotWithoutRules(t *testing.T) {
	pd := newPD(t, pdtest.V8_5)
	pd.SetRules()

	s, err := newClient(t, pd.URLs()...).Snapshot(t.Context())
	if err != nil || len(s.Unread) > 0 || len(s.Rules) > 0 {
		t.Errorf("%+v, %v", s, err)
	}
}

func TestUnsafeRecovery(t *testing.T) {
	tests := []struct {
		stages []string
		want   string
	}{
		{nil, ""},
		{[]string{"Unsafe recovery enters collect report stage", "Unsafe recovery Finished"}, ""},
		{[]string{"Unsafe recovery Failed: timeout"}, ""},
		{[]string{"Unsafe recovery enters collect report stage", "Unsafe recovery enters force leader stage"},
			"Unsafe recovery enters force leader stage"},
		{[]string{"words that are not known"}, "words that are not known"},
		{
			[]string{
				"Unsafe recovery enters collect report stage\nFailed stores 4, 51",
				"Collecting reports from alive stores(2/4)",
			},
			"Collecting reports from alive stores(2/4)",
		},
	}

	for _, tt := range tests {
		pd := newPD(t, pdtest.V8_5)
		pd.Edit(func(s *pdtest.State) { s.Recovery = tt.stages })

		got, removed, err := newClient(t, pd.URLs()...).UnsafeRecovery(t.Context())
		if err != nil || got != tt.want ||
			strings.Contains(strings.Join(tt.stages, ""), "stores 4") != slices.Equal(removed,
				[]cluster.StoreID{4, 51}) {
			t.Errorf("%q: got %q, %v, %v", tt.stages, got, removed, err)
		}
	}
}

// PD accepts any text as an address. Invalid ones are kept for display only.
func TestStoreAddresses(t *testing.T) {
	for text, valid := range map[string]bool{
		"10.0.1.4:20160": true, "[2001:db8::4]:20160": true, "[fe80::1%eth0]:20160": true,
		"tikv_0.peer-x.ns.svc:20160": true, "节点-4:20160": true, "": true,
		"10.0.1.4": false, ":20160": false, "10.0.1.4:": false, "10.0.1.4:port": false, "10.0.1.4:20160\n": false,
		"10.0.1.4:20160\nport=10.0.1.9": false, "10.0.1.9\nport=1:20160": false, "10.0.1.4:20160 ": false,
		"-oProxyCommand=x:22": false, "$(reboot):20160": false, "a&reboot:20160": false, "user@host:20160": false,
		"host/path:20160": false, "[fe80::1%\n]:20160": false, "http://10.0.1.4:20160": false, "a\u2028b:1": false,
	} {
		pd := pdtest.New(t, pdtest.V8_5)
		pd.AddStores(1, 2, 3)
		pd.EditStore(1, func(s *cluster.Store) { s.Address = text })
		pd.EditStore(2, func(s *cluster.Store) { s.PeerAddress = text })
		pd.EditStore(3, func(s *cluster.Store) { s.StatusAddress = text })

		stores, _, err := newClient(t, pd.URLs()...).Stores(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		for i, got := range []string{stores[0].Address, stores[1].PeerAddress, stores[2].StatusAddress} {
			want, invalid := text, ""
			if !valid {
				want, invalid = "", strconv.QuoteToASCII(text)
			}

			if got != want || stores[i].InvalidAddress != invalid {
				t.Errorf("%q: address %q, invalid %q", text, got, stores[i].InvalidAddress)
			}
		}
	}
}
