package cmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ebb/internal/analysis/advice"
	"ebb/sshexec"
	"ebb/topology/file"
)

func TestRejectedLoginNamesMissingKeyOfTiup(t *testing.T) {
	path := filepath.Join(t.TempDir(), "clusters", "prod", "meta.yaml")
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}

	const meta = "user: tidb\ntidb_version: v8.5.0\ntopology:\n  tikv_servers:\n  - host: 10.0.1.1\n"
	if err := os.WriteFile(path, []byte(meta), 0o600); err != nil {
		t.Fatal(err)
	}

	f, err := file.Load(path)
	if err != nil {
		t.Fatal(err)
	}

	for cause, namesKey := range map[error]bool{sshexec.ErrNoKey: true, sshexec.ErrUnreachable: false} {
		hint := advice.FromError(explainMissingKey(cause, f), advice.Advice{}).String()
		if strings.Contains(hint, f.SSHKey) != namesKey {
			t.Errorf("the hint for %q is %q", cause, hint)
		}
	}
}
