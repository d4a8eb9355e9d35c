package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"ebb/playground/store"
)

// audit is what a machine says of the record.
type audit struct {
	Operations []struct{ Verb, Result string }
	Leaving    []struct {
		StoreID uint64 `json:"store_id"`
		Actor   string
	}
}

func (b *bench) audit() (a audit) {
	b.Helper()
	r := b.runRaw("audit", "-t", b.Topology(), "-u", b.endpoints, "--since", "7d", "--jq", ".")
	b.wantCode(r, 0)
	b.must(json.Unmarshal([]byte(r.out), &a))

	return a
}

// Two people work on one cluster, each with a home directory of their own: what one begins,
// the other one sees and takes back.
func TestColleagueSeesAndTakesBack(t *testing.T) {
	b := newBench(t, setup{})
	ann, bob := b.state, t.TempDir()
	s := b.tikv()[2]
	b.ownLimit(s.ID)
	b.must(b.Fleet().IgnoreOperators(store.Obedience{Ignore: true}))
	before := b.picture()
	waiting := b.start("scale-in", "-N", s.Address, "--evict-leader", "--wait", "--yes")
	waiting.awaitType("watching")

	b.state = bob
	if a := b.audit(); len(a.Leaving) != 1 || a.Leaving[0].StoreID != s.ID ||
		!strings.Contains(a.Leaving[0].Actor, "@") || a.Operations[0].Result != "running" {
		t.Errorf("bob sees %+v", a)
	}

	waiting.signal(os.Kill)
	waiting.wait()

	if a := b.audit(); a.Operations[0].Result != "cut off" {
		t.Errorf("after the kill bob sees %+v", a)
	}

	b.wantCode(b.run("cancel-offline", "-N", s.Address, "--yes"), 0)
	b.wantSame(before, b.picture())

	b.state = ann
	if a := b.audit(); len(a.Leaving) != 0 || len(a.Operations) != 2 || a.Operations[1].Verb != "cancel-offline" ||
		a.Operations[1].Result != "done" {
		t.Errorf("ann sees %+v", a)
	}
}

// Where PD does not serve its etcd, a file on this machine takes its place.
func TestWithoutGateway(t *testing.T) {
	b := newBench(t, setup{})
	for _, path := range []string{"/v3/kv/range", "/v3/kv/txn", "/v3/lease/grant"} {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			b.proxy.answer(method, path, http.StatusNotFound, "404 page not found\n")
		}
	}

	s := b.tikv()[2]
	before := b.picture()
	b.must(b.Fleet().IgnoreOperators(store.Obedience{Ignore: true}))

	for _, verb := range []string{"scale-in", "cancel-offline"} {
		r := b.run(verb, "-N", s.Address, "--yes")
		b.wantCode(r, 0)

		if strings.Count(r.errs, "ebb keeps its record on this machine") != 1 {
			t.Errorf("%s says\n%s", verb, r.errs)
		}
	}

	b.wantSame(before, b.picture())

	if a := b.audit(); len(a.Operations) != 2 {
		t.Errorf("the file has %+v", a)
	}
}

func TestSecondOperationIsTurnedAwayWhileOneRuns(t *testing.T) {
	b := newBench(t, setup{tikv: 6})
	first, second := b.tikv()[0], b.tikv()[1]

	arrived := make(chan struct{}, 1)

	b.proxy.on(http.MethodPost, "/schedulers", func(http.ResponseWriter, *http.Request, http.Handler) {
		arrived <- struct{}{}
		<-t.Context().Done()
	})

	r := b.start("scale-in", "-N", first.Address, "--evict-leader", "--yes", "--pd-timeout", "10m")
	<-arrived

	turnedAway := b.run("scale-in", "-N", second.Address, "--yes")
	b.wantCode(turnedAway, 10)

	if f := turnedAway.failure(t); f.Code != "locked" || !strings.Contains(f.Message, fmt.Sprint(r.cmd.Process.Pid)) {
		t.Errorf("the error does not name who runs: %+v", f)
	}

	if got := b.pdState(second.ID); got != "Up" {
		t.Errorf("PD says %q", got)
	}

	r.signal(os.Kill)
	r.wait()
	b.proxy.forget()
	b.wantCode(b.run("scale-in", "-N", second.Address, "--yes"), 0)

	if got := b.pdState(second.ID); got != "Offline" {
		t.Errorf("PD says %q", got)
	}
}
