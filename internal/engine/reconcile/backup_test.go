package reconcile_test

import (
	"testing"

	"ebb/internal/engine/reconcile"
)

func TestBackup(t *testing.T) {
	specify(t, "is required", func(w *world) {
		_, err := reconcile.New(w.ctx, reconcile.Config{Open: w.open, Frontend: w})
		w.wantError(err, "Config.Backup is not set")
	})

	specify(t, "precedes only the irreversible change", func(w *world) {
		w.onBackup = func() { w.did("backup") }
		w.at(1, w.bury)

		w.must(w.run(w.queue(), 4))
		w.wantTrace("start 4", "backup", "clean 4")
	})
}
