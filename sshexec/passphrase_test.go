package sshexec_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ebb/sshexec"
)

// encryptedCopy returns a copy of a key with the passphrase "secret", without its .pub file.
func encryptedCopy(t *testing.T, key string, flags ...string) string {
	file := t.TempDir() + "/encrypted"
	run(t, "cp", key, file)
	run(t, "ssh-keygen", append([]string{"-q", "-p", "-a", "1", "-N", "secret", "-f", file}, flags...)...)

	return file
}

func TestPassphrase(t *testing.T) {
	t.Parallel()

	f := newFixture(t)
	accepted, rejected := encryptedCopy(t, f.keys+"/key"), encryptedCopy(t, f.keys+"/stranger")
	rsa, pem := encryptedCopy(t, f.keys+"/user-rsa"), encryptedCopy(t, f.keys+"/user-rsa", "-m", "PEM")

	cases := newSubtests(t)
	defer cases.wait()

	// typed has one entry for each prompt that is expected.
	for _, tt := range []struct {
		name, key, config string
		typed             []string
		want              string
	}{
		{"correct", accepted, "", []string{"secret"}, ""},
		{"RSA", rsa, "", []string{"secret"}, ""},
		{"PEM, which hides the public key", pem, "", []string{"secret"}, ""},
		{"corrected", accepted, "", []string{"x", "secret"}, ""},
		{"wrong", accepted, "", []string{"x", "y", "z"}, "wrong passphrase; add it to the ssh agent: ssh-add"},
		{"skipped", accepted, "", []string{""}, "no passphrase was entered"},
		{"NumberOfPasswordPrompts", accepted, "NumberOfPasswordPrompts 1", []string{"x"}, "wrong passphrase"},
		{"BatchMode", accepted, "BatchMode yes", nil, "ssh-add " + accepted},
		{"the host rejects the key", rejected, "", nil, "tried SHA256:"},
		{"the agent has another key", rsa, "IdentityAgent $AGENT", nil, ""},
	} {
		cases.run(tt.name, func(t *testing.T) {
			prompts := 0
			p := newPool(t, sshexec.PoolOptions{
				ConfigFile: f.newClient(t, "IdentityFile "+tt.key+"\n"+tt.config).configFile,
				Passphrase: func(_ context.Context, file string, isRetry bool) (string, error) {
					if prompts++; prompts > len(tt.typed) || file != tt.key || isRetry != (prompts > 1) {
						t.Fatalf("unexpected prompt %d for %s", prompts, file)
					}

					return tt.typed[prompts-1], nil
				},
			})

			p.checkLogin("first host", f.address, tt.want)
			p.checkLogin("second host", "localhost:"+f.port, tt.want)

			if prompts != len(tt.typed) {
				t.Errorf("%d prompts, want %d", prompts, len(tt.typed))
			}
		})
	}
}

// Concurrent logins and later pools share one prompt, which may take longer than the timeout.
func TestPassphraseIsEnteredOnce(t *testing.T) {
	t.Parallel()

	const timeout = 3 * time.Second

	s := startSSHD(t)

	var prompts atomic.Int32

	options := sshexec.PoolOptions{
		Identities:     []string{encryptedCopy(t, s.file("key"))},
		KnownHosts:     []string{os.DevNull},
		ConnectTimeout: timeout,
		Keyring:        new(sshexec.Keyring),
		Passphrase: func(context.Context, string, bool) (string, error) {
			prompts.Add(1)
			time.Sleep(timeout)

			return "secret", nil
		},
	}

	for range 2 {
		p := newPool(t, options)

		var group sync.WaitGroup
		for _, host := range []string{"127.0.0.1", "localhost"} {
			group.Go(func() { p.checkLogin(host, host+":"+s.port, "") })
		}

		group.Wait()
	}

	if prompts.Load() != 1 {
		t.Errorf("%d prompts", prompts.Load())
	}
}

// An interrupt at the prompt does not make the host unreachable.
func TestPassphraseInterrupted(t *testing.T) {
	t.Parallel()

	s := startSSHD(t)
	ctx, cancel := context.WithCancel(t.Context())

	defer cancel()

	p := s.pool(t)
	p.Identities = []string{encryptedCopy(t, s.file("key"))}
	p.Passphrase = func(context.Context, string, bool) (string, error) {
		cancel()
		return "", ctx.Err()
	}

	_, err := p.Connect(ctx, s.address, false)
	if !errors.Is(err, context.Canceled) || errors.Is(err, sshexec.ErrUnreachable) ||
		!strings.Contains(err.Error(), "passphrase") {
		t.Error(err)
	}
}
