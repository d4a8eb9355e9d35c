package hosts

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/crypto/ssh"
)

// writeLoginKey generates the client key in a directory that resembles ~/.ssh. As with tiup, the host keys
// are not added to any known_hosts file.
func (s *Set) writeLoginKey() error {
	private := deriveKey(rand.Text())
	s.authorizedKey = newSigner(private).PublicKey()

	block, err := ssh.MarshalPrivateKey(private, "ebb-playground")
	if err != nil {
		return err
	}

	return errors.Join(
		writeFile(s.KeyFile(), string(pem.EncodeToMemory(block)), 0o600),
		// tiup stores the key of a cluster as id_rsa, so ebb looks for that name.
		os.Symlink(filepath.Base(s.KeyFile()), filepath.Join(filepath.Dir(s.KeyFile()), "id_rsa")),
	)
}

// deriveKey derives a key deterministically from text.
func deriveKey(text string) ed25519.PrivateKey {
	seed := sha256.Sum256([]byte(text))

	return ed25519.NewKeyFromSeed(seed[:])
}

func newSigner(key ed25519.PrivateKey) ssh.Signer {
	signer, _ := ssh.NewSignerFromKey(key) // cannot fail for an Ed25519 key

	return signer
}
