package sshexec

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/crypto/ssh"
)

// krlMagic starts a key revocation list (PROTOCOL.krl in OpenSSH).
const krlMagic = "SSHKRL\n\x00"

// revokes reports whether the revocation of one key covers key, or the authority that certified it.
func revokes(revoked, key ssh.PublicKey) bool {
	if certificate, ok := key.(*ssh.Certificate); ok && isSameKey(plainKey(revoked), certificate.SignatureKey) {
		return true
	}

	return isSameKey(plainKey(revoked), plainKey(key))
}

// isRevokedByFile reports whether a RevokedHostKeys file revokes key. The file is a key revocation
// list, or has one public key per line. As in OpenSSH (sshkey_check_revoked in authfile.c), a
// missing file and a malformed line are errors.
func isRevokedByFile(ctx context.Context, file string, key ssh.PublicKey) (bool, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return false, err
	}

	if bytes.HasPrefix(content, []byte(krlMagic)) {
		return isRevokedByKRL(ctx, file, key)
	}

	for i, line := range strings.Split(string(content), "\n") {
		fields := strings.Fields(line)
		if len(fields) == 0 || fields[0][0] == '#' {
			continue
		}

		if len(fields) < 2 {
			return false, fmt.Errorf("%s:%d: not a public key", file, i+1)
		}

		revoked, err := parsePublicKey(fields[0], fields[1])
		if err != nil {
			return false, fmt.Errorf("%s:%d: not a public key: %w", file, i+1, err)
		}

		if revokes(revoked, key) {
			return true, nil
		}
	}

	return false, nil
}

// isRevokedByKRL lets ssh-keygen evaluate a key revocation list.
func isRevokedByKRL(ctx context.Context, file string, key ssh.PublicKey) (bool, error) {
	keyFile, err := os.CreateTemp("", "ebb-host-key-")
	if err != nil {
		return false, err
	}
	defer os.Remove(keyFile.Name()) //nolint:errcheck // it contains only a public key

	_, err = keyFile.Write(ssh.MarshalAuthorizedKey(key))
	if err := errors.Join(err, keyFile.Close()); err != nil {
		return false, err
	}

	out, err := exec.CommandContext(ctx, "ssh-keygen", "-Q", "-f", file, keyFile.Name()).CombinedOutput()

	switch result := lastLine(string(out)); {
	case err == nil:
		return false, nil
	case strings.HasSuffix(result, "REVOKED"):
		return true, nil
	default:
		return false, fmt.Errorf("ssh-keygen -Q -f %s: %w: %s", file, err, result)
	}
}
