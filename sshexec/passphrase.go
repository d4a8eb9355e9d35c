package sshexec

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"

	"golang.org/x/crypto/ssh"

	"ebb/internal/text/shellword"
)

// Keyring keeps decrypted private keys in memory, so that pools that share it prompt only once for
// each key. The zero value is empty. It is safe for concurrent use.
type Keyring struct {
	// prompting is held during a prompt.
	prompting sync.Mutex

	mu sync.Mutex
	// signers are indexed by the content of the key file.
	signers map[string]ssh.Signer
}

func (k *Keyring) get(key *encryptedKey) ssh.Signer {
	k.mu.Lock()
	defer k.mu.Unlock()

	return k.signers[key.content]
}

func (k *Keyring) put(key *encryptedKey, signer ssh.Signer) {
	k.mu.Lock()
	defer k.mu.Unlock()

	if k.signers == nil {
		k.signers = map[string]ssh.Signer{}
	}

	k.signers[key.content] = signer
}

// encryptedKey is a private key that needs a passphrase. It can be offered to a host like any other
// key. x/crypto/ssh signs only after the host has accepted the offer, and signing then fails with
// a *passphraseError.
type encryptedKey struct {
	file, content string
	// public is nil for a PEM file without a .pub file.
	public ssh.PublicKey
}

// PublicKey implements [ssh.Signer].
func (k *encryptedKey) PublicKey() ssh.PublicKey { return k.public }

// Sign implements [ssh.Signer].
func (k *encryptedKey) Sign(io.Reader, []byte) (*ssh.Signature, error) {
	return nil, &passphraseError{k}
}

// SignWithAlgorithm implements [ssh.AlgorithmSigner].
func (k *encryptedKey) SignWithAlgorithm(io.Reader, []byte, string) (*ssh.Signature, error) {
	return nil, &passphraseError{k}
}

// passphraseError means that a login can continue only with the passphrase of a key.
type passphraseError struct{ key *encryptedKey }

func (e *passphraseError) Error() string { return e.key.file + " needs a passphrase" }

// encryptedSigner returns the decrypted key, or key itself if a prompt is still possible.
func (r *route) encryptedSigner(key *encryptedKey) (ssh.Signer, error) {
	if signer := r.Keyring.get(key); signer != nil {
		return signer, nil
	}

	advice := "add it to the ssh agent: " + shellword.Join("ssh-add", key.file)

	if r.Passphrase == nil || r.config.isEnabled("batchmode") {
		return nil, errors.New("the key needs a passphrase; " + advice)
	}

	if err := r.promptFailure(key); err != nil {
		return nil, fmt.Errorf("%w; %s", err, advice)
	}

	return key, nil
}

// promptFailure returns why an earlier prompt of this pool did not decrypt key, or nil.
func (p *Pool) promptFailure(key *encryptedKey) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	return p.promptFailures[key.file]
}

// unlock prompts for the passphrase of key, unless the login to another host has done so. It
// returns an error only if ctx has ended. After any other failure, logins continue without the key.
func (r *route) unlock(ctx context.Context, key *encryptedKey) error {
	r.Keyring.prompting.Lock()
	defer r.Keyring.prompting.Unlock()

	if r.Keyring.get(key) == nil && r.promptFailure(key) == nil {
		signer, err := r.promptAndDecrypt(ctx, key)

		switch {
		case err == nil:
			r.Keyring.put(key, signer)

		case ctx.Err() != nil:
			return fmt.Errorf("read the passphrase of %s: %w", key.file, context.Cause(ctx))

		default:
			r.mu.Lock()
			r.promptFailures[key.file] = err
			r.mu.Unlock()
		}
	}

	return nil
}

// promptAndDecrypt prompts up to NumberOfPasswordPrompts times. An empty passphrase skips the key.
func (r *route) promptAndDecrypt(ctx context.Context, key *encryptedKey) (ssh.Signer, error) {
	attempts, err := strconv.Atoi(cmp.Or(r.config.get("numberofpasswordprompts"), "3"))
	if err != nil {
		return nil, fmt.Errorf("NumberOfPasswordPrompts: %w", err)
	}

	for attempt := range attempts {
		passphrase, err := r.Passphrase(ctx, key.file, attempt > 0)
		if err != nil {
			return nil, fmt.Errorf("read its passphrase: %w", err)
		}

		if passphrase == "" {
			return nil, errors.New("no passphrase was entered")
		}

		signer, err := ssh.ParsePrivateKeyWithPassphrase([]byte(key.content), []byte(passphrase))
		if !errors.Is(err, x509.IncorrectPasswordError) {
			return signer, err
		}
	}

	return nil, errors.New("wrong passphrase")
}
