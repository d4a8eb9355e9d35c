package sshexec_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"ebb/sshexec"
)

// useOldSSH replaces ssh with a program that rejects the arguments that OpenSSH 7.4 does not support.
func useOldSSH(t *testing.T) {
	t.Helper()

	program, err := exec.LookPath("ssh")
	if err != nil {
		t.Skip(err)
	}

	dir := t.TempDir()
	write(t, filepath.Join(dir, "ssh"), "#!/bin/sh",
		`case $* in *accept-new* | *RemoteCommand* | *ssh://*) echo 'command-line line 0: unsupported option' >&2; exit 255 ;; esac`,
		"exec "+program+` "$@"`)
	run(t, "chmod", "+x", filepath.Join(dir, "ssh"))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

func TestOldOpenSSH(t *testing.T) {
	useOldSSH(t)

	const hosts = `Host first
			HostKeyAlias first
		Host second
			HostKeyAlias second
		Host chain
			ProxyJump first:$PORT,second:$PORT
		Host *
			HostName 127.0.0.1`

	f := newFixture(t)

	for _, transport := range []sshexec.Transport{sshexec.Builtin, sshexec.System} {
		for name, tt := range map[string]struct{ config, known, want string }{
			"unknown keys":          {},
			"no known_hosts":        {config: "UserKnownHostsFile /dev/null"},
			"strict checking":       {config: "StrictHostKeyChecking yes", want: "Host key verification failed"},
			"changed key":           {known: "$NAME $stranger", want: "has changed"},
			"changed key of a jump": {known: "second $stranger", want: "has changed"},
		} {
			t.Run(string(transport)+"/"+name, func(t *testing.T) {
				c := f.newClient(t, tt.config+"\n"+hosts)
				write(t, c.knownHosts, f.expand(tt.known))

				if err := c.pool(t, transport).checkLogin(name, "chain:"+f.port, tt.want); errors.Is(err, sshexec.ErrUnreachable) {
					t.Errorf("the host counts as unreachable: %v", err)
				}
			})
		}
	}
}
