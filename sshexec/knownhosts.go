package sshexec

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/crypto/ssh"
)

// Markers of known_hosts lines.
const (
	markerAuthority = "@cert-authority"
	markerRevoked   = "@revoked"
)

// knownHost is a line of a known_hosts file, as described in sshd(8).
//
// Package x/crypto/ssh/knownhosts is not used to read these files: it rejects a whole file for one
// malformed line, reads only from files, and does not match "*" against a port other than 22.
type knownHost struct {
	marker   string // "" for a plain host key
	patterns string
	key      ssh.PublicKey
	file     string
	line     int
}

// parseKnownHosts returns the valid lines of a file. Like OpenSSH, it skips all other lines.
func parseKnownHosts(file, text string) (entries []knownHost) {
	for i, line := range strings.Split(text, "\n") {
		entry := knownHost{file: file, line: i + 1}

		fields := strings.Fields(line)
		if len(fields) > 0 && (fields[0] == markerAuthority || fields[0] == markerRevoked) {
			entry.marker, fields = fields[0], fields[1:]
		}

		if len(fields) < 3 || fields[0][0] == '#' || fields[0][0] == '@' {
			continue
		}

		if key, err := parsePublicKey(fields[1], fields[2]); err == nil {
			entry.patterns, entry.key = fields[0], key
			entries = append(entries, entry)
		}
	}

	return entries
}

// parsePublicKey parses the two words of a public key.
func parsePublicKey(algorithm, encoded string) (ssh.PublicKey, error) {
	blob, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return nil, err
	}

	key, err := ssh.ParsePublicKey(blob)
	if err != nil {
		return nil, err
	}

	if key.Type() != algorithm && key.Type() != keyType(algorithm) {
		return nil, fmt.Errorf("the key has type %s, not %s", key.Type(), algorithm)
	}

	return key, nil
}

// matches reports whether the line applies to a name, "host" or "[host]:port".
func (h knownHost) matches(name string) bool {
	if hashed, ok := strings.CutPrefix(h.patterns, "|1|"); ok {
		encodedSalt, hash, _ := strings.Cut(hashed, "|")

		salt, err := base64.StdEncoding.DecodeString(encodedSalt)
		if err != nil {
			return false
		}

		mac := hmac.New(sha1.New, salt)
		mac.Write([]byte(name))

		return base64.StdEncoding.EncodeToString(mac.Sum(nil)) == hash
	}

	matched := false

	for pattern := range strings.SplitSeq(strings.ToLower(h.patterns), ",") {
		pattern, isNegated := strings.CutPrefix(pattern, "!")

		if matchWildcards(pattern, name) {
			if isNegated {
				return false
			}

			matched = true
		}
	}

	return matched
}

// matchWildcards matches a pattern in which only '*' and '?' are special.
func matchWildcards(pattern, name string) bool {
	matched, err := path.Match(strings.NewReplacer(`\`, `\\`, "[", `\[`).Replace(pattern), name)
	return err == nil && matched
}

// knownHostsName returns the name under which known_hosts lists an address.
func knownHostsName(host, port string) string {
	if port == "22" {
		return host
	}

	return "[" + host + "]:" + port
}

// appendLine adds a line to a file, which is created if necessary.
func appendLine(name, line string) error {
	if content, _ := os.ReadFile(name); len(content) > 0 && content[len(content)-1] != '\n' {
		line = "\n" + line
	}

	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}

	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}

	_, err = fmt.Fprintln(file, line)

	return errors.Join(err, file.Close())
}

const certificateSuffix = "-cert-v01@openssh.com"

// keyType returns the type of the plain key that a key or certificate algorithm uses.
func keyType(algorithm string) string {
	algorithm = strings.TrimSuffix(algorithm, certificateSuffix)
	if algorithm == ssh.KeyAlgoRSASHA256 || algorithm == ssh.KeyAlgoRSASHA512 {
		return ssh.KeyAlgoRSA
	}

	return algorithm
}

// plainKey returns the key inside a certificate, or key itself.
func plainKey(key ssh.PublicKey) ssh.PublicKey {
	if certificate, ok := key.(*ssh.Certificate); ok {
		return certificate.Key
	}

	return key
}

func isSameKey(a, b ssh.PublicKey) bool { return bytes.Equal(a.Marshal(), b.Marshal()) }

func describeKey(key ssh.PublicKey) string { return key.Type() + " " + ssh.FingerprintSHA256(key) }
