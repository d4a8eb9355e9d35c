package sshexec_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/user"
	"strings"
	"sync"
	"testing"
	"time"

	"ebb/sshexec"
)

func TestCommands(t *testing.T) {
	t.Parallel()

	forEachTransport(t, testCommands)
}

func testCommands(t *testing.T, transport sshexec.Transport) {
	s := startSSHD(t)
	login := s.poolWith(t, transport).login(s.address, false)
	nasty := []string{"", "a b", "it's", "$HOME `id` $(id)", "\n", `\`, "*", "~", "\x80\xff", "é", "!", "-n"}
	out, err := login.Run(t.Context(), sshexec.Cmd{Argv: append([]string{"printf", `%s\0`}, nasty...)})
	if err != nil || out != strings.Join(nasty, "\x00")+"\x00" {
		t.Errorf("arguments: %q, %v", out, err)
	}

	_, err = login.Run(t.Context(), command("sh", "-c", "echo why >&2; exit 9"))
	exit, ok := errors.AsType[*sshexec.ExitError](err)
	if !ok || exit.Status != 9 || !strings.HasSuffix(err.Error(), "exit status 9: why") {
		t.Errorf("status: %v", err)
	}
}

// The startup files of a login shell can print text, or exit.
func TestLoginShells(t *testing.T) {
	t.Parallel()

	for script, want := range map[string]string{
		"echo NOISE; echo ERR >&2; printf 'no newline'": "",
		"echo This account is not available; exit 1": "the login shell did not start it: " +
			"This account is not available",
	} {
		home := t.TempDir()
		write(t, home+"/.bashrc", script)
		s := startSSHD(t, "SetEnv HOME="+home)
		s.pool(t).checkLogin(script, s.address, want)
	}
}

// sudo can take ten seconds, so it is called once for all commands.
func TestSudo(t *testing.T) {
	for script, want := range map[string]string{
		`shift 2; echo noise >&2; exec "$@"`:              "",
		`echo "sudo: a password is required" >&2; exit 1`: "a password is required",
	} {
		bin := t.TempDir()
		write(t, bin+"/sudo", "#!/bin/sh", "echo called >>"+bin+"/calls", script)

		if err := os.Chmod(bin+"/sudo", 0o755); err != nil {
			t.Fatal(err)
		}

		s := startSSHD(t, "SetEnv HOME="+bin+" PATH="+bin+":/usr/bin:/bin")
		pool := s.pool(t)
		pool.login(s.address, false)
		pool.User = "tidb" // root, who may run the test, needs no sudo
		login := pool.login(s.address, true)

		for range 3 {
			out, err := login.Run(t.Context(), command("echo", "me"))
			calls, _ := os.ReadFile(bin + "/calls")

			if !strings.Contains(fmt.Sprint(err), want) || want == "" && (out != "me\n" || string(calls) != "called\n") {
				t.Errorf("%q, %v; sudo was %q", out, err, calls)
			}
		}
	}
}

// Concurrent commands on one host do not interfere, even if sshd allows only one session.
func TestConcurrentCommands(t *testing.T) {
	t.Parallel()

	forEachSSHTransport(t, testConcurrentCommands)
}

func testConcurrentCommands(t *testing.T, transport sshexec.Transport) {
	s := startSSHD(t, "MaxSessions 1")
	login := s.poolWith(t, transport).login(s.address, false)

	var group sync.WaitGroup
	for _, word := range []string{"a", "b", "c", "d"} {
		group.Go(func() {
			if out, err := login.Run(t.Context(), command("printf", word)); out != word ||
				err != nil {
				t.Errorf("%s: %q, %v", word, out, err)
			}
		})
	}

	group.Wait()

	s.dropConnections(t)

	if _, err := login.Run(t.Context(), command("true")); err != nil {
		t.Errorf("after the connection has ended: %v", err)
	}
}

// A read-only command without a response does not have an unknown outcome.
func TestReadOnlyCommandWithoutResponse(t *testing.T) {
	t.Parallel()

	forEachTransport(t, testQuestionWithoutAnswer)
}

func testQuestionWithoutAnswer(t *testing.T, transport sshexec.Transport) {
	s := startSSHD(t)
	question := sshexec.Cmd{Argv: []string{"sleep", "60"}, Timeout: time.Second, ReadOnly: true}

	_, err := s.poolWith(t, transport).login(s.address, false).Run(t.Context(), question)
	if !errors.Is(err, sshexec.ErrNoResponse) || errors.Is(err, sshexec.ErrOutcomeUnknown) {
		t.Error(err)
	}
}

// An interrupted command has an unknown outcome, and is terminated on its host.
func TestInterruptedCommands(t *testing.T) {
	t.Parallel()

	// The test finds a command by its arguments, so the transports must not run concurrently.
	for _, transport := range []sshexec.Transport{sshexec.Builtin, sshexec.System, sshexec.Local} {
		t.Run(string(transport), func(t *testing.T) { testCommandsThatDoNotEnd(t, transport) })
	}
}

func testCommandsThatDoNotEnd(t *testing.T, transport sshexec.Transport) {
	const pollInterval = 100 * time.Millisecond // each poll starts a process that reads all of /proc

	for name, tt := range map[string]struct {
		sleeps  string
		timeout time.Duration
		end     func(s *sshd, cancel func())
	}{
		"timeout":         {"98701", time.Second, func(*sshd, func()) {}},
		"interrupt":       {"98702", 0, func(_ *sshd, cancel func()) { cancel() }},
		"lost connection": {"98703", 0, func(s *sshd, _ func()) { s.dropConnections(t) }},
	} {
		if name == "lost connection" && transport == sshexec.Local {
			continue
		}

		t.Run(name, func(t *testing.T) {
			s := startSSHD(t)
			login := s.poolWith(t, transport).login(s.address, false)
			runs := func() bool { return exec.Command("pgrep", "-f", "^sleep "+tt.sleeps).Run() == nil }
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()

			go func() {
				for ctx.Err() == nil && !runs() {
					time.Sleep(pollInterval)
				}

				tt.end(s, cancel)
			}()

			_, err := login.Run(ctx, sshexec.Cmd{Argv: []string{"sleep", tt.sleeps}, Timeout: tt.timeout})
			if !errors.Is(err, sshexec.ErrOutcomeUnknown) {
				t.Error(err)
			}

			for runs() {
				time.Sleep(pollInterval)
			}

			if _, err := login.Run(t.Context(), command("true")); err != nil {
				t.Errorf("the next command: %v", err)
			}
		})
	}
}

func TestLogOmitsScriptAndOutput(t *testing.T) {
	t.Parallel()

	var log strings.Builder

	pool := sshexec.NewPool(sshexec.PoolOptions{
		Transport: sshexec.Local,
		User:      currentUserName(t),
		OnWait:    func(string, string) func() { return func() {} },
		Logger:    slog.New(slog.NewTextHandler(&log, nil)),
	})
	defer pool.Close()

	login, err := pool.Connect(t.Context(), "127.0.0.1:22", false)
	if err != nil {
		t.Fatal(err)
	}

	argv := []string{"sh", "-c", "echo hunter2; echo hunter2 >&2; exit 3", "sh", "tikv.service"}
	if _, err := login.Run(t.Context(), sshexec.Cmd{Name: "stop-unit", Argv: argv}); err == nil {
		t.Fatal("the command succeeded")
	}

	for _, want := range []string{"@127.0.0.1:22 name=stop-unit args=tikv.service", "duration=", "status=3"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %q:\n%s", want, &log)
		}
	}

	if strings.Contains(log.String(), "hunter2") {
		t.Errorf("the log contains the script or its output:\n%s", &log)
	}
}

func currentUserName(t *testing.T) string {
	u, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}

	return u.Username
}
