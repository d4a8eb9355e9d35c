package reconcile_test

import (
	"testing"

	"ebb/internal/engine/reconcile"
)

func TestBackup(t *testing.T) {
	runInWorld(t, "is required", func(w *world) {
		_, err := reconcile.New(w.ctx, nil, reconcile.Config{Frontend: w})
		w.wantError(err, "Config.Backup is not set")
	})

	runInWorld(t, "precedes only the irreversible change", func(w *world) {
		w.onBackup = func() { w.addTrace("backup") }
		w.atMinute(1, w.endScaleIns)

		w.must(w.run(w.queueOperation(), 4))
		w.wantTrace("start 4", "backup", "clean 4")
	})
}
