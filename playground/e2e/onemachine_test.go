package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// Two TiKVs run on one machine, but their labels name two hosts in two zones.
const mislabelled = `
global: {user: tidb, deploy_dir: /tidb-deploy, data_dir: /tidb-data}
server_configs:
  pd:
    replication.location-labels: [zone, host]
pd_servers:
  - host: 10.0.1.1
tikv_servers:
  - {host: 10.0.1.11, config: {server.labels: {zone: z1, host: h1}}}
  - {host: 10.0.1.12, config: {server.labels: {zone: z2, host: h2}}}
  - {host: 10.0.1.13, config: {server.labels: {zone: z3, host: h3}}}
  - {host: 10.0.1.13, port: 20161, status_port: 20181, config: {server.labels: {zone: z1, host: h4}}}
  - {host: 10.0.1.14, config: {server.labels: {zone: z2, host: h5}}}
`

// TestOneMachine: PD puts two replicas of a Region on one machine, because the labels of its
// stores name two. The plan of a scale-in elsewhere says what stops with that machine, by the same
// number as the question about its loss. What ebb advises ends it.
func TestOneMachine(t *testing.T) {
	b := newBench(t, setup{topology: mislabelled, regions: 60})
	stores := b.tikv()
	host := strings.TrimSuffix(stores[2].Address, ":20160")
	if !strings.HasPrefix(stores[3].Address, host+":") {
		t.Fatalf("%s and %s are two machines", stores[2].Address, stores[3].Address)
	}

	lost := b.check(3, "-N", host, "--lost").Loss.Losses.Lost
	if lost == 0 {
		t.Fatal("no Region has two replicas there: the labels say something else")
	}

	says := fmt.Sprintf("if %s fails, %d Region", host, lost)
	plan := b.run("scale-in", "-N", fmt.Sprint(stores[0].ID), "--dry-run")
	b.wantCode(plan, 0)
	d := b.diagnose()
	cause := d.of("D40")
	if cause == nil || !strings.HasPrefix(cause.Sentence, says) || !strings.Contains(plan.errs, says) {
		t.Fatalf("want %q, got %+v and the plan warns:\n%s", says, cause, plan.errs)
	}

	advice := fmt.Sprintf("store label %d zone=z3 host=h3", stores[3].ID)
	if !strings.Contains(cause.Next, advice) {
		t.Fatalf("want %q, got %q", advice, cause.Next)
	}

	b.tell(http.MethodPost, fmt.Sprintf("/store/%d/label", stores[3].ID), map[string]any{"zone": "z3", "host": "h3"})
	b.settled(0, "-N", host, "--lost") // PD moves the replicas apart

	if d := b.diagnose(); d.of("D40") != nil {
		t.Errorf("still found: %+v", d.of("D40"))
	}
}
