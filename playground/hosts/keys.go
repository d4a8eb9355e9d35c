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

// writeLoginKey makes the key with which to log in, in a directory like a user's ~/.ssh. The keys
// of the hosts are in no known_hosts, as with tiup.
func (s *Set) writeLoginKey() error {
	private := keyFrom(rand.Text())
	s.login = signerOf(private).PublicKey()

	block, err := ssh.MarshalPrivateKey(private, "ebb-playground")
	if err != nil {
		return err
	}

	return errors.Join(
		writeFile(s.KeyFile(), string(pem.EncodeToMemory(block)), 0o600),
		// tiup has the key of a cluster at this place, and ebb looks for it there.
		os.Symlink(filepath.Base(s.KeyFile()), filepath.Join(filepath.Dir(s.KeyFile()), "id_rsa")),
	)
}

// keyFrom returns the key that a text always gives.
func keyFrom(text string) ed25519.PrivateKey {
	seed := sha256.Sum256([]byte(text))

	return ed25519.NewKeyFromSeed(seed[:])
}

func signerOf(key ed25519.PrivateKey) ssh.Signer {
	signer, _ := ssh.NewSignerFromKey(key) // it takes every key of this type

	return signer
}
