package prune

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"ebb/internal/host/hosttest"
	"ebb/internal/plan/change"
	"ebb/topology"
)

// The owner of a parent directory keeps swapping it for a symbolic link. The removal must never touch the
// target of the link.
func TestRemovalIgnoresSwappedParents(t *testing.T) {
	const tries = 20
	for _, kind := range []change.Kind{change.StepDeleteDir, change.StepRename} {
		t.Run(string(kind), func(t *testing.T) {
			for range tries {
				root, err := filepath.EvalSymlinks(t.TempDir())
				if err != nil {
					t.Fatal(err)
				}

				own, other, link := filepath.Join(root, "own"), filepath.Join(root, "other"), filepath.Join(root,
					"link")

				precious := filepath.Join(other, "tikv", "db")
				for _, dir := range []string{filepath.Join(own, "tikv", "db"), precious} {
					if err := os.MkdirAll(dir, 0o755); err != nil {
						t.Fatal(err)
					}
				}

				if err := os.Symlink(other, link); err != nil {
					t.Fatal(err)
				}

				h, dir := hosttest.NewLocal(t, ""), filepath.Join(own, "tikv")
				r := confirmRemoval(h, topology.DataDir, dir)
				if kind == change.StepRename {
					r.moveTo = dir + ".kept"
				}

				stop := swapForever(t, own, link)
				// An error is acceptable: the directory may be swapped out at that moment.
				_, _ = h.Run(t.Context(), r.command())
				stop()

				if _, err := os.Stat(precious); err != nil {
					t.Fatalf("%s went through the link: %v", kind, err)
				}
			}
		})
	}
}

// swapForever exchanges two paths until stop is called.
func swapForever(t *testing.T, a, b string) (stop func()) {
	t.Helper()
	done, ended := make(chan struct{}), make(chan struct{})

	go func() {
		defer close(ended)

		for {
			select {
			case <-done:
				return
			default:
				if err := unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE); err != nil {
					t.Errorf("swap %s: %v", a, err)
					return
				}
			}
		}
	}()

	return func() { close(done); <-ended }
}
