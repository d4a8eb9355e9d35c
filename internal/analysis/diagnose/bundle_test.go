package diagnose

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/placement"
	"ebb/pdclient/cluster"
)

// evidenceWithSecrets returns evidence with a secret in every field that can hold one.
func evidenceWithSecrets(t *testing.T) (*Evidence, []string) {
	f := newHealthyCluster(5, 10)
	const host = "db7.corp.secret"

	for i := range f.snap.Stores {
		s := &f.snap.Stores[i]
		s.Address, s.PeerAddress, s.StatusAddress = fmt.Sprintf("db%d.corp.secret:20160", i), "10.8.7.6:20170", "[fd00:8:7::6]:20180"
		s.DeployPath = "/data/customer-secret/deploy"
		s.Labels = append(s.Labels, cluster.Label{Key: "host", Value: fmt.Sprintf("rack-secret-%d", i)})
	}

	f.snap.Members.Members = []cluster.Member{{
		Name: "pd-secret", ClientURLs: []string{"https://user:pass-secret@" + host + ":2379"},
	}}

	f.snap.Members.Leader = f.snap.Members.Members[0]
	f.snap.Health = []cluster.MemberHealth{{Name: "pd-secret", ClientURLs: []string{"http://10.8.7.6:2379"}}}
	f.snap.DashboardURL = "http://" + host + ":2379"
	f.snap.UnsafeRecovery = "waiting for db3.corp.secret:20160 and pd-secret"

	f.snap.Rules = append(f.snap.Rules, cluster.Rule{
		GroupID: "zone", ID: "z", Role: cluster.RoleVoter, Count: 1, StartKey: []byte("kq-secret-a"),
		EndKey:           []byte("kq-secret-b"),
		LabelConstraints: []cluster.LabelConstraint{{Key: "host", Op: "in", Values: []string{"rack-secret-1"}}},
	})

	f.snap.Stores[0].Labels = append(f.snap.Stores[0].Labels, cluster.Label{Key: "$secret-team", Value: "a"})
	f.snap.Replication.LocationLabels = []string{"secret-room", "host"}
	f.snap.Rules = append(f.snap.Rules, cluster.Rule{
		GroupID: "secret/group", ID: "on-db7.secret", Role: cluster.RoleVoter, Count: 9,
		LabelConstraints: []cluster.LabelConstraint{{Key: "secret-disk", Op: "notExists"}},
		LocationLabels:   []string{"secret-room"}, IsolationLevel: "secret-room",
	})

	f.labels = []cluster.RegionLabelRule{{
		ID:     "schema/secret/t",
		Ranges: []cluster.KeyRange{{Start: []byte("kq-secret-a"), End: []byte("kq-secret-c")}},
	}}

	f.regions[0].StartKey = []byte("kq-secret-0")
	split := newOperator(0, "split: Region 1 use policy USEKEY and keys [6b712d736563726574]")
	split.Text, split.Steps = "split with 6b712d736563726574", []string{"split region with policy USEKEY 6b712d736563726574"}
	f.running, f.records = []cluster.Operator{split}, []cluster.Operator{split}
	ev := f.collect(t)
	ev.Tables[cluster.Table{ID: 45}] = cluster.TableInfo{Name: "secret.orders"}

	ev.Hosts[5] = liveness.Process{
		Name:      "db3.corp.secret",
		Unit:      "tikv-secret.service",
		LastError: "no route to 10.8.7.6",
		Unmounted: "/secret",
		Full:      "/secret",
		Err:       "dial tcp 10.8.7.6:22: no route to db3.corp.secret",
	}

	ev.Lacking = append(ev.Lacking, placement.BlockedRegions{Rule: "secret/group/on-db7.secret"})
	ev.Forecast.Exposed = append(ev.Forecast.Exposed, placement.Exposure{DomainKind: "secret-room"})

	ev.Unread[cluster.FieldSchedule] = fmt.Sprintf("GET https://user:pass-secret@%s:2379/pd/api/v1/regions/key?key=kq-secret-a&end_key=kq-secret-b: lookup other.corp.secret on [fd00:8:7::6]:53",
		host)

	ev.Unread[cluster.FieldPDVersion] = "db3.corp.secret was not asked"
	ev.Unread[FieldRegions] = "cut off by 10.77.1.2:2379 and [fd77:1::2]:2379"

	// The keys are plain, in hex, and in base64.
	return ev, []string{"secret", "10.8.7.6", "fd00", "10.77", "fd77", "customer", "orders", "6b712d73", "a3Etc2VjcmV0"}
}

func TestRedaction(t *testing.T) {
	ev, secrets := evidenceWithSecrets(t)
	file := exportBundle(t, ev)
	for _, secret := range secrets {
		if at := strings.Index(file.String(), secret); at >= 0 {
			t.Errorf("%q is in the file: ...%s...", secret, file.String()[max(at-60, 0):min(at+60, file.Len())])
		}
	}

	for _, word := range []string{"host-1:20160", "label-1"} {
		if !strings.Contains(file.String(), word) {
			t.Errorf("%q is not in the file", word)
		}
	}

	if ev.Snapshot.Stores[0].Address != "db0.corp.secret:20160" {
		t.Error("the evidence itself was changed")
	}
}

func exportBundle(t testing.TB, ev *Evidence) *bytes.Buffer {
	var file bytes.Buffer
	if err := Export(&file, ev); err != nil {
		t.Fatal(err)
	}

	return &file
}

// Redaction preserves equality, so the bundle yields the same causes.
func TestRedactionKeepsTheCauses(t *testing.T) {
	t.Parallel()

	causes := func(ev *Evidence) (text string) {
		for _, f := range Run(ev).Causes {
			text += fmt.Sprintln(f.Name, f.Result, f.Blocked, f.Regions)
		}

		return text
	}

	for _, e := range examples {
		ev := newHealthyCluster(5, 40).collect(t, e.edits...)
		back, err := Import(exportBundle(t, ev))
		if err != nil {
			t.Fatal(err)
		}

		if got, want := causes(back), causes(ev); got != want {
			t.Errorf("%s: the bundle has\n%swant\n%s", e.name, got, want)
		}
	}
}

func TestImportRefuses(t *testing.T) {
	for _, text := range []string{"", "ebb", `{"schema_version":1}`, `{"format":2}`, `{"format":99,"snapshot":{}}`} {
		if _, err := Import(strings.NewReader(text)); err == nil {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// A blocked Region still refers to its rule after the redaction.
func TestRedactionKeepsRuleReferences(t *testing.T) {
	ev, _ := evidenceWithSecrets(t)

	back, err := Import(exportBundle(t, ev))
	if err != nil {
		t.Fatal(err)
	}

	rule := back.Rules[len(back.Rules)-1]
	if got := back.Lacking[len(back.Lacking)-1].Rule; got != rule.Name() || rule.IsolationLevel != rule.LocationLabels[0] {
		t.Errorf("the Regions refer to %s, and the rule is %+v", got, rule)
	}
}

// These values become words of a recommended command.
func TestImportRefusesInvalidNames(t *testing.T) {
	for _, fields := range []string{
		`"hosts":{"1":{"unit":"tikv-1.service; reboot"}}`,
		`"hosts":{"1":{"UNIT":"sshd.service"}}`,
		`"hosts":{"1":{"host":"$(reboot)"}}`,
		`"hosts":{"1":{"unmounted":"-a"}}`,
		`"hosts":{"1":{"full":"x y"}}`,
		`"hosts":{"1":{"pid":-1}}`,
		`"nodes":[{"address":"a:1; reboot"}]`,
		`"summaries":[{"address":"a b"}]`,
		`"snapshot":{"stores":[{"id":1,"status_address":"a:1|sh"}]}`,
		`"snapshot":{"members":{"leader":{"client_urls":["-K/etc/passwd"]}}}`,
	} {
		_, err := Import(strings.NewReader(`{"format":2,"snapshot":{},"forecast":{},` + fields + `}`))
		if err == nil || !strings.HasPrefix(err.Error(), "invalid ") {
			t.Errorf("%s: got %v, want an invalid value", fields, err)
		}
	}
}

func TestImportKeepsTextOnOneLine(t *testing.T) {
	ev, err := Import(strings.NewReader(`{"format":2,"snapshot":{},"forecast":{},"unread":{"regions":"a\nhint: reboot"}}`))
	if err != nil {
		t.Fatal(err)
	}

	if got, want := ev.Unread[FieldRegions], `a\nhint: reboot`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The names of tables and rules are free text, in a cluster as in a bundle.
func TestNamesAreQuotedInCommands(t *testing.T) {
	if got, want := quoteTableName("a.b`; DROP TABLE c.d"), "`a`.`b``; DROP TABLE c.d`"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}

	a := &analyzer{Evidence: newHealthyCluster(3, 1).collect(t)}
	a.replication = new(cluster.ReplicationConfig)

	got := a.deleteRuleCommand(placement.BlockedRegions{Rule: "a/../../../store/1"})
	if want := "/config/rule/a/..%2F..%2F..%2Fstore%2F1"; !strings.Contains(got.String(), want) {
		t.Errorf("got %s, want the path %s", got, want)
	}
}

// No input makes the diagnosis panic, and empty evidence is not reported as healthy.
func FuzzImport(f *testing.F) {
	f.Add(exportBundle(f, newHealthyCluster(5, 40).collect(f, noProgress, offlineTiFlashStore, noHeartbeatFor(hour, 2))).Bytes())
	f.Add([]byte(`{"format":2,"asked":[4,5],"snapshot":{"stores":[{"id":4,"state":1}]},"forecast":{},"bound":{"4":null}}`))

	f.Fuzz(func(t *testing.T, data []byte) {
		ev, err := Import(bytes.NewReader(data))
		if err != nil {
			return
		}

		if r := Run(ev); ev.Forecast == nil && (r.Result == finding.OK || r.Result == warning) {
			t.Error(r.Headline)
		}

		exportBundle(t, ev)
	})
}
