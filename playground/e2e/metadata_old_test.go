package e2e

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
)

// A store that joined after the backup is unknown to the restored PD, which would replace
// the peers there. Nothing moves until the store is back and an operator says so.
func TestMetadataOldBackup(t *testing.T) {
	b := newBench(t, setup{tikv: 4, direct: true})
	dir := t.TempDir()
	b.wantCode(b.runRaw(b.pdArgs("backup", "--dir", dir)...), 0)
	left := b.tikv()[3]
	spec := left.Spec
	spec.Host = strings.TrimSuffix(spec.Host, strconv.Itoa(14)) + "55"
	joined, err := b.Fleet().AddStore(b.Context(), spec)
	b.must(err)
	b.tell(http.MethodPost, "/stores/limit", map[string]any{"rate": noBrake}) // another test can have set that of new stores
	b.await("PD moves peers to the new store", func() bool { return b.regionsOn(joined) > 20 })
	b.halt()
	before := b.peers()

	b.losePD()
	b.restorePD("--dir", dir)
	b.await("PD knows the stores of the backup", func() bool { return b.pdState(left.ID) == "Up" })

	r := b.runRaw(b.pdArgs("resume", "--yes", "--wait-stores", "20s")...)
	if id := strconv.FormatUint(joined, 10); r.code != 3 ||
		!strings.Contains(r.out, "store "+id+", which PD does not know") &&
			!strings.Contains(r.out, "heartbeats of all Regions") {
		t.Errorf("resume without store %s: exit code %d\n%s%s", id, r.code, r.out, r.errs)
	}

	for id, peers := range b.peers() {
		if before[id] != peers {
			t.Errorf("store %d had %d peers, and has %d before PD was allowed to schedule", id, before[id], peers)
		}
	}

	b.must(b.Fleet().RestartStore(joined))
	b.wantCode(b.runRaw(b.pdArgs("resume", "--yes")...), 0)

	if state := b.pdState(joined); state != "Up" {
		t.Errorf("the store that joined is %q", state)
	}
}

// peers counts what the stores truly hold.
func (b *bench) peers() map[uint64]int {
	held := make(map[uint64]int)
	for _, s := range b.Fleet().Stores() {
		held[s.ID] = s.Regions
	}

	return held
}
