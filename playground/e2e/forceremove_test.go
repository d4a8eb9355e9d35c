package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/playground/hosts"
	"ebb/playground/store"
)

func (b *bench) hostOf(s store.StoreState) *hosts.Host {
	b.Helper()
	h, err := b.Hosts().Find(s.Host)
	b.must(err)

	return h
}

// silence is after how long a store counts as silent: PD after 20 s, and
// ebb, which reads PD's clock in whole seconds, up to a second later.
const silence = 22 * time.Second

// awaitSilent waits until the stores count as silent.
func (b *bench) awaitSilent(stores ...store.StoreState) {
	b.Helper()

	for _, s := range stores {
		b.await("PD misses store "+s.Address, func() bool {
			var record struct {
				Status struct {
					Heard time.Time `json:"last_heartbeat_ts"`
				} `json:"status"`
			}

			b.read(fmt.Sprintf("/store/%d", s.ID), &record)

			return b.pdState(s.ID) == "Disconnected" && time.Since(record.Status.Heard) > silence
		})
	}
}

// writeOff runs force-remove as a script would, with the shortest watch that ebb
// takes for one.
func (b *bench) writeOff(s store.StoreState, args ...string) *running {
	b.Helper()
	var id struct {
		Cluster uint64 `json:"id"`
	}

	b.read("/cluster", &id)
	b.proxy.mayForce = fmt.Sprintf("/store/%d", s.ID)

	return b.startOverSSH("force-remove", append([]string{
		"-N", s.Address, "--observe", "20s", "--interval", "200ms", "--yes", "--cluster-id", fmt.Sprint(id.Cluster),
	}, args...)...)
}

// wantForceRefused fails unless a run ended with a refusal by a check and changed
// nothing: not in PD, not in the topology, not on a disk.
func (b *bench) wantForceRefused(r result, check string, before picture, disks tree) finding {
	b.Helper()
	b.wantCode(r, 3)

	f, refused := r.refusals()[check]
	if !refused {
		b.Errorf("check %s did not refuse: %v", check, r.refusals())
	}

	b.wantSame(before, b.picture())
	b.wantTree(disks)

	return f
}

// wantWrittenOff fails unless a store is gone from PD's regions and from the
// topology, and all else is as before.
func (b *bench) wantWrittenOff(s store.StoreState, topology string) {
	b.Helper()
	b.wantEmptied(s.ID)

	if got := b.stores()[s.ID]; got.Store.StateName != "Tombstone" || !got.Store.Destroyed {
		b.Errorf("PD says of store %d: %+v", s.ID, got.Store)
	}

	if got, want := b.topologyText(), without(topology, s); got != want || got == topology {
		b.Errorf("topology:\n%s", differences(want, got))
	}

	if !slices.Contains(b.backups(), topology) {
		b.Error("no backup has the text before")
	}

	if left := b.evicting(); len(left) > 0 {
		b.Errorf("evict-leader is on stores %v", left)
	}
}

// TestForceRemoveOfADeadHost is the whole way: it is unknown whether the store
// still runs, an operator answers for it, PD replaces its peers.
func TestForceRemoveOfADeadHost(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 5})
	dead := b.tikv()[4]
	b.must(b.hostOf(dead).Down())
	b.awaitSilent(dead)

	before, disks, text := b.picture(), b.tree(), b.topologyText()

	if !testing.Short() {
		unfenced := b.writeOff(dead)
		if f := b.wantForceRefused(unfenced.wait(), "fencing", before, disks); f.Risk != "unfenced" {
			t.Errorf("the risk is %q", f.Risk)
		}
	}

	// --yes alone writes nothing off, whatever cluster the script points at.
	b.wantCode(b.overSSH("force-remove", "-N", dead.Address, "--accept-risk=unfenced", "--yes"), 4)
	b.wantSame(before, b.picture())

	// When PD is told, the topology still has the node: a run that is cut short
	// then finds it there.
	var then string

	b.proxy.on(http.MethodDelete, fmt.Sprintf("/store/%d", dead.ID), func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		then = b.topologyText()
		next.ServeHTTP(w, r)
	})

	run := b.writeOff(dead, "--accept-risk=unfenced", "--ssh-timeout", "1s")
	r := run.wait()
	b.wantCode(r, 0)

	if then != text {
		t.Errorf("the topology was edited before PD was told:\n%s", differences(text, then))
	}

	sent := slices.DeleteFunc(b.proxy.deletes(), func(c call) bool { return strings.HasPrefix(c.path, "/operators/") }) // those that wait for the store
	if len(sent) != 1 || sent[0].rawQuery != "force=true" {
		t.Errorf("deletes: %v", sent)
	}

	if got := r.of("fence"); len(got) != 1 || got[0].Fence.Verdict != "UNREACHABLE-NOT-FENCED" ||
		got[0].Fence.Changed {
		t.Errorf("fencing: %s", r.out)
	}

	kinds := slices.DeleteFunc(r.stepKinds(), func(kind string) bool { return kind == "cancel-operators" })
	if !slices.Equal(kinds, []string{"force-delete-store", "remove-from-topology"}) {
		t.Errorf("steps %v", kinds)
	}

	b.wantWrittenOff(dead, text)
	b.wantTree(disks)
}

// stepKinds lists the steps that were done, in their order.
func (r *result) stepKinds() []string {
	var kinds []string
	for _, e := range r.of("step") {
		if e.Step.Result == "done" {
			kinds = append(kinds, e.Step.Step.Kind)
		}
	}

	return kinds
}

// TestFenceAndForceRemoveOfADeadProcess: the machine answers, so that it can be
// asked, and be told never to start the store again.
func TestFenceAndForceRemoveOfADeadProcess(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 4})
	dead := b.tikv()[1]
	b.must(b.Fleet().StopStore(dead.ID))
	b.awaitSilent(dead)

	before, disks, text := b.picture(), b.tree(), b.topologyText()
	look := b.overSSH("fence", "-N", dead.Address, "--observe", "20s", "--dry-run")
	b.wantCode(look, 0)

	if got := look.of("fence"); len(got) != 1 || got[0].Fence.Verdict != "FENCEABLE" || got[0].Fence.Changed {
		t.Errorf("fence --dry-run: %s", look.out)
	}

	b.wantSame(before, b.picture())
	b.wantTree(disks)

	run := b.writeOff(dead)
	r := run.wait()
	b.wantCode(r, 0)

	if got := r.of("fence"); len(got) != 1 || got[0].Fence.Verdict != "FENCED" || !got[0].Fence.Changed {
		t.Errorf("fencing: %s", r.out)
	}

	b.wantWrittenOff(dead, text)
	b.wantMasked(dead, disks)

	// Neither a person nor a boot starts it again.
	if err := b.Fleet().StartStore(dead.ID); err == nil {
		t.Error("its unit could be started")
	}

	b.must(b.hostOf(dead).Down())
	b.must(b.hostOf(dead).Up())
	b.wantDead(dead)
}

// wantMasked fails unless the unit of a store is disabled and masked, its file
// lies aside, and nothing else on any host has changed.
func (b *bench) wantMasked(s store.StoreState, before tree) {
	b.Helper()
	unit := fmt.Sprintf("%s/etc/systemd/system/tikv-%d.service", s.Host, s.Port)
	wanted := fmt.Sprintf("%s/etc/systemd/system/multi-user.target.wants/tikv-%d.service", s.Host, s.Port)

	after := b.tree()
	if after[unit] != "-> /dev/null" || after[unit+".ebb-fenced"] != before[unit] {
		b.Errorf("unit file: %q, and aside %q", after[unit], after[unit+".ebb-fenced"])
	}

	delete(after, unit+".ebb-fenced")
	after[unit] = before[unit]
	b.wantGone(before, after, []string{wanted})
}
