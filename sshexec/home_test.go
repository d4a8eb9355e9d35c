package sshexec

import (
	"os/user"
	"path/filepath"
	"slices"
	"testing"
)

// New host keys are saved below Home, although ssh reports the file of the account. That file is still read.
func TestKnownHostsFollowHome(t *testing.T) {
	account, err := user.Current()
	if err != nil {
		t.Skip(err)
	}

	ofAccount := filepath.Join(account.HomeDir, ".ssh/known_hosts")

	for _, test := range []struct {
		home, configured string
		want             []string
	}{
		{"/other", ofAccount, []string{"/other/.ssh/known_hosts", ofAccount}},
		{"/other", "/etc/cluster_hosts", []string{"/etc/cluster_hosts"}},
		{account.HomeDir, ofAccount, []string{ofAccount}},
	} {
		p := NewPool(PoolOptions{Home: test.home})

		got := p.userKnownHostsFiles(p.parseConfig("host", "userknownhostsfile "+test.configured))
		if !slices.Equal(got, test.want) {
			t.Errorf("home %s, configured %s: got %q, want %q", test.home, test.configured, got, test.want)
		}
	}
}
