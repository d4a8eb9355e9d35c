package fence

import (
	"os"
	"path/filepath"
	"testing"

	"ebb/internal/host"
	"ebb/internal/host/hosttest"
)

// Masking is idempotent and preserves the unit file, which still identifies the program after systemd has
// unloaded the unit.
func TestMaskKeepsTheUnitFile(t *testing.T) {
	h, d := hosttest.NewLocal(t, `case $2 in
show) printf 'LoadState=not-found\nActiveState=inactive\n' ;;
stop) exit 5 ;;
mask) [ ! -f "$HOME/.config/systemd/user/$4" ] && ln -sfn /dev/null "$HOME/.config/systemd/user/$4" ;;
esac`), hosttest.DeployedIn()

	file := filepath.Join(h.Bin, ".config/systemd/user", hosttest.TiKVUnit)
	h.WriteFile(file, "ExecStart=x")

	for _, when := range []string{"first", "again, with the mask in place", "with neither file nor mask"} {
		_, err := h.Run(t.Context(), d.Script("mask-unit", "", maskUnitScript, hosttest.TiKVUnit, host.StopSeconds))
		target, _ := os.Readlink(file)

		if ran := h.Inspect(d, host.InspectProcesses).Unit.Program(); err != nil || ran != "x" || target != "/dev/null" {
			t.Errorf("%s: %v; it ran %q, and leads to %q", when, err, ran, target)
		}

		if when != "first" {
			_ = os.Remove(file)
		}
	}
}
