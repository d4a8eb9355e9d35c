package sshexec

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"
)

// hostKeys checks the key of a host. tiup checks none, so its users have none in known_hosts: a host
// that was never seen is accepted and added there, unless ssh_config has StrictHostKeyChecking=yes.
// A key that has changed is always refused.
type hostKeys struct {
	pool  *Pool
	route *route
	known ssh.HostKeyCallback
	// algorithms are the types of keys to ask the host for, first those of its known keys: one of
	// another type would look like a change.
	algorithms []string
	// passed is set once the key was accepted, and refusal when it was not.
	passed  bool
	refusal error
}

// nowhere is a remote address, which the package knownhosts wants beside the name.
var nowhere = &net.TCPAddr{IP: net.IPv4zero}

func (p *Pool) hostKeys(r *route) (*hostKeys, error) {
	p.mu.Lock() // no host is added meanwhile
	defer p.mu.Unlock()

	files := slices.DeleteFunc(slices.Clone(r.knownHosts), func(file string) bool {
		_, err := os.Stat(file)
		return errors.Is(err, os.ErrNotExist)
	})

	known, err := knownhosts.New(files...)
	if err != nil {
		return nil, &Error{
			fmt.Errorf("verify host key of %s: %w", r.Target, err),
			ErrNotStarted,
			"delete that line, or name another file with --known-hosts",
		}
	}

	k := &hostKeys{pool: p, route: r, known: known}
	wanted := k.listed()

	isKnown := func(algorithm string) int {
		for _, line := range wanted {
			name := line.Key.Type()
			if strings.HasPrefix(algorithm, name) || name == ssh.KeyAlgoRSA && strings.HasPrefix(algorithm, "rsa-") {
				return 0
			}
		}

		return 1
	}

	k.algorithms = ssh.SupportedAlgorithms().HostKeys
	slices.SortStableFunc(k.algorithms, func(a, b string) int { return isKnown(a) - isKnown(b) })

	return k, nil
}

// noKey is a key that no host has.
type noKey struct{ ssh.PublicKey }

func (noKey) Type() string    { return "none" }
func (noKey) Marshal() []byte { return nil }

// listed returns the keys that known_hosts has for the host. The package knownhosts also counts those of
// authorities, but a host without a certificate is not another machine.
func (k *hostKeys) listed() []knownhosts.KnownKey {
	other, ok := errors.AsType[*knownhosts.KeyError](k.known(k.route.alias, nowhere, noKey{}))
	if !ok {
		return nil
	}

	return slices.DeleteFunc(other.Want, func(key knownhosts.KnownKey) bool {
		content, _ := os.ReadFile(key.Filename) // it was read a moment ago
		lines := strings.Split(string(content), "\n")
		return key.Line <= len(lines) && strings.HasPrefix(lines[key.Line-1], "@cert-authority")
	})
}

func (k *hostKeys) verify(_ string, _ net.Addr, key ssh.PublicKey) error {
	err := k.known(k.route.alias, nowhere, key)
	if certificate, ok := key.(*ssh.Certificate); ok && err != nil { // of an authority that is not known
		key = certificate.Key
		err = k.known(k.route.alias, nowhere, key)
	}

	hint := ""
	if _, ok := errors.AsType[*knownhosts.KeyError](err); ok {
		hint, err = k.unlisted(key)
	}

	if k.passed = err == nil; !k.passed {
		k.refusal = &Error{fmt.Errorf("verify host key of %s: %w", k.route.Target, err), ErrNotStarted, hint}
	}

	return k.refusal
}

// unlisted decides on a key that known_hosts does not have.
func (k *hostKeys) unlisted(key ssh.PublicKey) (hint string, err error) {
	shown := fmt.Sprintf("%s %s", key.Type(), ssh.FingerprintSHA256(key))
	hint = "find out whether this is another machine"
	switch listed := k.listed(); {
	case len(listed) > 0:
		line := listed[0]
		hint += fmt.Sprintf("; if it was reinstalled: ssh-keygen -R %s -f %s",
			Quote(knownhosts.Normalize(k.route.alias)), Quote(line.Filename))

		return hint, fmt.Errorf("it has changed: the host shows %s, but %s:%d has another key", shown, line.Filename,
			line.Line)
	case k.route.strict:
		hint = "ssh_config has StrictHostKeyChecking=yes: compare the key with the host's own, and add it to known_hosts"
		return hint, fmt.Errorf("unknown host: %s", shown)
	case !k.pool.accept(k.route, key):
		return hint, fmt.Errorf("it has changed: the host shows %s, and had another key at the last login", shown)
	}

	return "", nil
}

// accept takes the key of a new host, unless the host has shown another one to this pool. It is added to
// the first known_hosts file. If that cannot be written, the host is a new one for the next pool.
func (p *Pool) accept(r *route, key ssh.PublicKey) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	if before := p.accepted[r.alias]; before != nil {
		return sameKey(before, key)
	}

	p.accepted[r.alias] = key
	if len(r.knownHosts) == 0 || r.knownHosts[0] == os.DevNull {
		return true
	}

	if appendLine(r.knownHosts[0], knownhosts.Line([]string{r.alias}, key)) == nil {
		p.newHosts++
	}

	return true
}

func appendLine(name, line string) error {
	if content, _ := os.ReadFile(name); len(content) > 0 && !bytes.HasSuffix(content, []byte("\n")) {
		line = "\n" + line
	}

	_ = os.MkdirAll(filepath.Dir(name), 0o700) // the next error says it

	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}

	_, err = fmt.Fprintln(file, line)

	return errors.Join(err, file.Close())
}
