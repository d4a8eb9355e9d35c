package sshexec

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
)

// maxKeys is how many keys are tried: sshd hangs up after six (MaxAuthTries).
const maxKeys = 6

// keys are those that are tried on a host, in their order.
type keys struct {
	signers []ssh.Signer
	// tried says where they are from, and unused why other keys are not tried.
	tried, unused []string
}

// keys reads the keys for a host. The agent signs for a file that needs a passphrase.
func (p *Pool) keys(r *route) (*keys, error) {
	k := new(keys)
	inAgent, err := p.agentKeys(r.agent)
	if err != nil {
		k.unused = append(k.unused, "agent: "+err.Error())
	}

	for _, file := range p.keyFiles(r) {
		signer, err := readKey(file, inAgent)
		switch {
		case err == nil:
			k.addCertificate(signer, file+"-cert.pub")
			k.add(signer, file)
		case slices.Contains(p.options.Identities, file):
			return nil, &Error{fmt.Errorf("use key %s: %w", file, err), ErrNotStarted, "name another key with -i FILE"}
		case !errors.Is(err, fs.ErrNotExist):
			k.unused = append(k.unused, file+": "+err.Error())
		}
	}

	for _, signer := range inAgent {
		k.add(signer, "agent")
	}

	return k, nil
}

func (p *Pool) keyFiles(r *route) []string {
	return slices.Concat(p.options.Identities, []string{p.options.ClusterKey}, r.identities)
}

func (k *keys) add(signer ssh.Signer, from string) {
	name := fmt.Sprintf("%s (%s)", ssh.FingerprintSHA256(signer.PublicKey()), from)
	switch {
	case withKey(k.signers, signer.PublicKey()) != nil:
	case len(k.signers) == maxKeys:
		k.unused = append(k.unused, name+": too many keys")
	default:
		k.signers = append(k.signers, signer)
		k.tried = append(k.tried, name)
	}
}

// addCertificate adds the certificate of a key, if the file has one.
func (k *keys) addCertificate(signer ssh.Signer, file string) {
	if certificate, ok := readPublicKey(file).(*ssh.Certificate); ok {
		if certified, err := ssh.NewCertSigner(certificate, signer); err == nil {
			k.add(certified, file)
		}
	}
}

// refused is the error for a host that accepts none of the keys.
func (k *keys) refused(t Target, err error) error {
	hint := "check the user name, and that one of these keys is in its authorized_keys"

	if len(k.tried) == 0 {
		hint = "name a key with -i FILE, or add one to the ssh agent"
	} else {
		err = fmt.Errorf("%w; tried %s", err, strings.Join(k.tried, ", "))
	}

	if len(k.unused) > 0 {
		err = fmt.Errorf("%w; not tried: %s", err, strings.Join(k.unused, ", "))
	}

	return &Error{fmt.Errorf("log in to %s: %w", t, err), ErrNotStarted, hint}
}

// agentKeys returns the keys of the SSH agent. There is a connection for each login: a command can
// run for hours.
func (p *Pool) agentKeys(socket string) ([]ssh.Signer, error) {
	if socket == "" {
		return nil, nil
	}

	conn, err := new(net.Dialer).DialContext(p.life, "unix", socket)
	if err != nil {
		return nil, err
	}

	time.AfterFunc(p.options.ConnectTimeout, func() { conn.Close() })

	// An agent that was forwarded by a lost login says nothing. The other keys need the time.
	silent := time.AfterFunc(p.options.ConnectTimeout/4, func() { conn.Close() })
	defer silent.Stop()

	return agent.NewClient(conn).Signers()
}

// readKey reads a private key file, or finds its key in the agent.
func readKey(file string, inAgent []ssh.Signer) (ssh.Signer, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}

	signer, err := ssh.ParsePrivateKey(content)
	if err == nil {
		return signer, nil
	}

	public := cmp.Or(readPublicKey(file), readPublicKey(file+".pub"))
	if locked, ok := errors.AsType[*ssh.PassphraseMissingError](err); ok {
		public = cmp.Or(locked.PublicKey, public)
		err = fmt.Errorf("it has a passphrase; add it to the ssh agent: ssh-add %s", Quote(file))
	}

	if signer := withKey(inAgent, public); signer != nil {
		return signer, nil
	}

	return nil, err
}

// readPublicKey returns nil if the file has no public key.
func readPublicKey(file string) ssh.PublicKey {
	content, _ := os.ReadFile(file)
	key, _, _, _, _ := ssh.ParseAuthorizedKey(content)
	return key
}

// withKey returns the signer that has a key; nil if there is none.
func withKey(signers []ssh.Signer, key ssh.PublicKey) ssh.Signer {
	for _, signer := range signers {
		if key != nil && sameKey(signer.PublicKey(), key) {
			return signer
		}
	}

	return nil
}

func sameKey(a, b ssh.PublicKey) bool { return bytes.Equal(a.Marshal(), b.Marshal()) }
