package e2e

import (
	"fmt"
	"os/exec"
	"testing"
)

// TestMetadataDiskFull fills the disk of the backup for a while. The backup says so, and
// goes on by itself when there is space.
func TestMetadataDiskFull(t *testing.T) {
	if out, err := exec.Command("unshare", "-rm", "true").CombinedOutput(); err != nil {
		t.Skipf("no mounts of our own: %v %s", err, out)
	}

	b := newBench(t, setup{direct: true})

	const script = `
set -eu
dir=$1; shift
mount -t tmpfs -o size=256k none "$dir"
count() { ls "$dir" | grep -c '^pd-' || true; }
await() { for _ in $(seq 300); do if "$@"; then return; fi; sleep 0.1; done; echo "did not happen: $*"; cat "$dir.errors"; exit 1; }
more_than() { [ "$(count)" -gt "$1" ]; }
"$@" --dir "$dir" --every 1s 2>"$dir.errors" &
await more_than 0
cat /dev/zero >"$dir/filler" 2>/dev/null || true
await grep -q 'no space left' "$dir.errors"
rm "$dir/filler"
before=$(count)
await more_than "$before"
kill -INT $!; wait $!
gzip -t "$dir"/pd-*
`

	args := append([]string{"-rm", "bash", "-c", script, "bash", t.TempDir(), program}, b.pdArgs("backup")...)
	out, err := exec.Command("unshare", args...).CombinedOutput()
	if err != nil {
		t.Error(fmt.Errorf("%w\n%s", err, out))
	}
}
