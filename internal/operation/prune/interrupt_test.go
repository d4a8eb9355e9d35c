package prune

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/state"
	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
)

// failingTool is a find, rm or mv that fails as soon as a file of the store has disappeared.
// rm and mv handle only their last argument, as if they were killed midway.
const failingTool = `#!/bin/sh
PATH=${PATH#*:}
for last; do :; done
count() { find @ -name '*.ebb-*' -prune -o ! -type d -print | wc -l; }
case "${0##*/} $*" in
find*-delete) before=$(count); find "$@" -quit ;;
rm\ -rf*) before=$(count); rm -rf -- "$last"; [ "$(count)" != "$before" ] || rm "$@" ;;
mv*) before=$(count); mv "$1" "$2" "$3" -- "$last" ;;
*) PATH=${0%/*}:$PATH exec "$(command -v "${0##*/}")" "$@" ;;
esac
[ "$(count)" = "$before" ]
`

// A removal is interrupted after each single file. Every next run must prove what is left, without a confirmation.
func TestRemovalIsInterruptedAfterEachFile(t *testing.T) {
	useTiKV := func(h *linkedHost) {
		h.setTopology(withRaftDir)
		h.write("kv/deploy/conf/tikv.toml", "raft-engine.dir = '@/kv/raft'")
		h.write("kv/raft/0000000000000001.raftlog", "")
		h.write("kv/data/LOCK", "")
		h.write("kv/log/tikv_stderr.log", "")
	}

	for _, tt := range []struct {
		name              string
		arrange           func(*linkedHost)
		keepsData, isSlow bool
	}{
		{name: "TiKV", arrange: useTiKV},
		{name: "TiKV with kept data", isSlow: true, arrange: useTiKV, keepsData: true},
		{name: "TiKV without PD's record", isSlow: true, arrange: func(h *linkedHost) {
			useTiKV(h)
			h.dropStoreRecord()
		}},
		{name: "TiFlash", isSlow: true, arrange: (*linkedHost).useTiFlash},
		{name: "TiFlash with kept data", isSlow: true, arrange: (*linkedHost).useTiFlash, keepsData: true},
	} {
		if tt.isSlow && testing.Short() {
			continue
		}

		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()

			h := newLinkedHost(t)
			h.Cluster.State = memoryKeys{values: map[string][]byte{}}
			tt.arrange(h)
			h.write("kv/data/backup", "")

			want := []string{h.path("kv/data/backup")}
			if tt.keepsData {
				h.Scopes = keepData
				want = h.files()
			}

			if runs := h.pruneWithInterruptions(); runs < 6 {
				t.Errorf("the removal took only %d runs", runs)
			}

			// All moved files of a directory must be in one place.
			suffix := ".ebb-" + h.Store.LastHeartbeat.UTC().Format("20060102T150405")
			got := lists.Map(h.files(), func(name string) string {
				if !strings.Contains(name, suffix) && name != h.path("kv/data/backup") {
					t.Errorf("%s remains", name)
				}

				return strings.Replace(name, suffix, "", 1)
			})

			slices.Sort(got)
			slices.Sort(want)

			if !slices.Equal(got, want) {
				t.Errorf("the host has %q, want %q", got, want)
			}
		})
	}
}

// pruneWithInterruptions repeats a prune until it succeeds, and returns the number of runs.
func (h *linkedHost) pruneWithInterruptions() int {
	for _, name := range []string{"find", "rm", "mv"} {
		h.local.WriteFile(h.local.Bin+"/"+name, strings.Replace(failingTool, "find @", "find "+shellword.Quote(h.root), 1))
	}

	for runs := 1; ; runs++ {
		h.Cluster.Removed, _ = state.ReadHosts(h.Context(), h.Cluster.State)
		h.Disks, _ = state.ReadDisks(h.Context(), h.Cluster.State)
		h.Cluster.Snap.ReadAt = h.Cluster.Snap.ReadAt.Add(time.Second)

		outcome, output := h.prune()
		if outcome == done {
			return runs
		}

		if outcome != stopped || runs == 40 {
			h.Fatalf("run %d is %s with the files %q:\n%s", runs, outcome, h.files(), output)
		}

		// Once ebb has recorded the identity of the data, it must not depend on the log.
		_ = os.Truncate(h.path("kv/log/tikv.log"), 0) // a later run deletes it
	}
}
