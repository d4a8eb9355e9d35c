package e2e

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"ebb/playground/store"
)

// A disk is replaced: the new TiKV has the address of a store that PD still knows.
func TestEmptyDiskAtAKnownAddress(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 5})
	old := b.tikv()[4]
	id, err := b.Fleet().NewDisk(b.Context(), old.ID)
	b.must(err)
	b.awaitSilent(old)

	if s := b.truth(id); s.Running || s.Refused < 2 || !strings.Contains(s.LastError, "duplicated store address") {
		t.Errorf("the new TiKV is not started again and again: %+v", s)
	}

	d := b.diagnose()
	if !strings.Contains(d.text, "duplicated store address") || strings.Contains(d.text, "start store") {
		t.Errorf("diagnose says:\n%s", d.text)
	}

	if shown := b.runRaw("display", b.Topology(), "-u", b.endpoints); !strings.Contains(shown.errs,
		"duplicated store address") {
		t.Errorf("display says:\n%s", shown.errs)
	}

	// What diagnose recommends: the address is free, and the node stays in the topology.
	before := b.topologyText()
	run := b.writeOff(old)
	b.await("the new TiKV joins", func() bool { return b.pdState(id) == "Up" })
	b.wantCode(run.wait(), 0)

	if b.topologyText() != before {
		t.Errorf("the topology was changed:\n%s", b.topologyText())
	}
}

// Nothing but PD's Tombstone record keeps an old TiKV out. When it was removed
// before the prune, the host is cleaned as always. What was not cleaned is back after a restart.
func TestTombstoneRecordRemovedBeforeThePrune(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 5})
	cleaned, left := b.tikv()[3], b.tikv()[4]
	b.retire(cleaned, left)
	b.wantAlive(cleaned)
	b.tell(http.MethodDelete, "/stores/remove-tombstone", nil)
	b.wantCode(b.overSSH("prune", "-N", cleaned.Address, "--yes"), 0)
	b.wantDead(cleaned)
	b.must(errors.Join(b.hostOf(left).Down(), b.hostOf(left).Up()))
	b.await("the old TiKV is back under its old id", func() bool { return b.pdState(left.ID) == "Up" })
}

// The machine of a store has got another IP address, which the topology does not have. For every
// verb that is one node, from the first look to the last file.
func TestStoreWithAnotherAddress(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 4})
	moved, disks, text := b.tikv()[3], b.tree(), b.topologyText()
	b.must(b.Fleet().NewAddress(moved.ID, "127.99.9.9"))
	b.await("PD has the new address", func() bool { return b.stores()[moved.ID].Store.Address == "127.99.9.9:20160" })
	b.await("the store is Up", func() bool { return b.pdState(moved.ID) == "Up" })

	shown := b.runRaw("display", "-t", b.Topology(), "-u", b.endpoints)
	if all := shown.out + shown.errs; strings.Contains(all, "N/A") || strings.Contains(all, "not in") ||
		!strings.Contains(all, `write "host: 127.99.9.9"`) {
		t.Errorf("display says:\n%s", all)
	}

	if d := b.diagnose(); d.of("D24") != nil {
		t.Error(d.brief())
	}

	before := b.picture()

	if r := b.overSSH("prune", "-N", moved.Address, "--yes"); r.code != 3 ||
		strings.Contains(r.out+r.errs, "stop the process") {
		t.Errorf("prune of a store in use ends with %d:\n%s%s", r.code, r.out, r.errs)
	}

	b.wantSame(before, b.picture())
	b.retire(moved)
	b.wantCode(b.overSSH("prune", "--yes"), 0)
	b.wantPruned(disks, text, []store.StoreState{moved})

	if state := b.pdState(moved.ID); state != "" {
		t.Errorf("PD still has the store: %s", state)
	}
}
