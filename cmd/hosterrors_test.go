package cmd

import (
	"os"
	"strings"
	"testing"

	"ebb/internal/cluster"
	"ebb/sshexec"
)

// With systemd_mode: user, systemctl fails on a host where the user's systemd does not run. The
// login is not to blame.
func TestHostWithoutAUserBus(t *testing.T) {
	n := newNight(t)
	text, err := os.ReadFile(n.topology())
	if err != nil {
		t.Fatal(err)
	}

	n.write(strings.Replace(string(text), "{user: root}", "{user: tidb, systemd_mode: user}", 1))
	n.pd.EditStore(6, func(s *cluster.Store) { s.State = cluster.Tombstone })

	n.hosts["127.9.9.6"].fails = &sshexec.ExitError{
		Host: "127.9.9.6", Status: 1, Stderr: "Failed to connect to bus: No such file or directory\n",
	}

	said := n.run(ExitCannotTell, "prune", "-N", "6")
	if !strings.Contains(said, "loginctl enable-linger") || strings.Contains(said, "repair the login") {
		t.Errorf("it says\n%s", said)
	}
}
