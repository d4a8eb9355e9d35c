package sshexec

import (
	"cmp"
	"context"
	"crypto/rsa"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kballard/go-shellquote"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"ebb/internal/text/shellword"
)

// hostKeyVerifier checks the host key of one connection, following check_host_key in sshconnect.c
// of OpenSSH 9.2 with StrictHostKeyChecking=accept-new or yes.
//
// tiup checks no host keys, so its users have none in known_hosts. An unknown key is therefore
// accepted and saved, unless StrictHostKeyChecking is yes. A changed key is always refused.
type hostKeyVerifier struct {
	route *route
	// principal is the host name or HostKeyAlias, and name is its form in known_hosts.
	principal, name string
	// ipName is the IP address in the form of known_hosts; "" unless CheckHostIP applies.
	ipName  string
	entries []knownHost
	// verified is the key that was accepted in the first key exchange.
	verified atomic.Pointer[ssh.PublicKey]
}

const otherMachineHint = "check whether this is a different machine"

// userKnownHostsFiles returns at least one file. New keys are added to the first.
func (p *Pool) userKnownHostsFiles(config *hostConfig) []string {
	if len(p.KnownHosts) > 0 {
		return p.KnownHosts
	}

	if files := config.pathList("userknownhostsfile"); len(files) > 0 {
		return p.preferHome(files)
	}

	return []string{os.DevNull}
}

func (r *route) newHostKeyVerifier(ctx context.Context, remote net.Addr) (*hostKeyVerifier, error) {
	host := strings.ToLower(r.config.hostname())
	v := &hostKeyVerifier{route: r, principal: host, name: knownHostsName(host, r.port)}

	if alias := r.config.get("hostkeyalias"); alias != "" {
		v.principal, v.name = alias, alias
	}

	if tcp, ok := remote.(*net.TCPAddr); ok && r.config.isEnabled("checkhostip") && tcp.IP.String() != host {
		v.ipName = knownHostsName(tcp.IP.String(), r.port)
	}

	if err := v.readFiles(); err != nil {
		return nil, errorWithHint("make the file readable, or specify another file with --known-hosts",
			"verify host key of %s: %w", r, err)
	}

	if err := v.runKnownHostsCommand(ctx, "ORDER", v.name, nil); err != nil {
		return nil, err
	}

	return v, nil
}

func (v *hostKeyVerifier) readFiles() error {
	r := v.route

	files := r.userKnownHostsFiles(r.config)
	if len(r.KnownHosts) == 0 {
		files = append(files, r.config.pathList("globalknownhostsfile")...)
	}

	r.mu.Lock() // no line is appended meanwhile
	defer r.mu.Unlock()

	for _, file := range existingFiles(files) {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}

		v.entries = append(v.entries, parseKnownHosts(file, string(text))...)
	}

	return nil
}

// knownHostsCommand is the source of entries that are not from a file.
const knownHostsCommand = "KnownHostsCommand"

// runKnownHostsCommand adds the entries that KnownHostsCommand prints for a name. key is nil before
// the key exchange.
func (v *hostKeyVerifier) runKnownHostsCommand(ctx context.Context, reason, name string, key ssh.PublicKey) error {
	const hint = "check KnownHostsCommand in ssh_config"

	config := v.route.config

	argv, err := shellquote.Split(config.get("knownhostscommand"))
	if err != nil {
		return errorWithHint(hint, "verify host key of %s: parse KnownHostsCommand: %w", v.route, err)
	}

	if len(argv) == 0 || name == "" {
		return nil
	}

	fingerprint, algorithm, encoded := "NONE", "NONE", "NONE"
	if key != nil {
		fingerprint, algorithm = ssh.FingerprintSHA256(plainKey(key)), key.Type()
		encoded = base64.StdEncoding.EncodeToString(key.Marshal())
	}

	for i := 1; i < len(argv); i++ { // ssh does not expand the program name
		argv[i] = config.expandTokens(expandVariables(argv[i]),
			"%H", name, "%I", reason, "%f", fingerprint, "%t", algorithm, "%K", encoded)
	}

	command := exec.CommandContext(ctx, argv[0], argv[1:]...)
	command.WaitDelay = time.Second // for its children

	out, err := command.Output()
	if err != nil {
		return errorWithHint(hint, "verify host key of %s: KnownHostsCommand failed: %w", v.route, err)
	}

	v.entries = append(v.entries, parseKnownHosts(knownHostsCommand, string(out))...)

	return nil
}

// lookup returns the entries with a marker that apply to a name.
func (v *hostKeyVerifier) lookup(marker, name string) []knownHost {
	return slices.DeleteFunc(slices.Clone(v.entries), func(h knownHost) bool {
		return name == "" || h.marker != marker || !h.matches(name)
	})
}

// preferKnown moves the algorithms of known keys to the front. A host has several keys, and a key
// of another type would look like a change.
func (v *hostKeyVerifier) preferKnown(algorithms []string) []string {
	keys, hasAuthority := v.lookup("", v.name), len(v.lookup(markerAuthority, v.name)) > 0

	var known, others []string

	for _, algorithm := range algorithms {
		hasKey := slices.ContainsFunc(keys, func(h knownHost) bool { return h.key.Type() == keyType(algorithm) })

		if hasKey || hasAuthority && strings.HasSuffix(algorithm, certificateSuffix) {
			known = append(known, algorithm)
		} else {
			others = append(others, algorithm)
		}
	}

	return append(known, others...)
}

// callback returns the check for x/crypto/ssh, which calls it again in each later key exchange.
func (v *hostKeyVerifier) callback(ctx context.Context) ssh.HostKeyCallback {
	return func(_ string, _ net.Addr, key ssh.PublicKey) error {
		if first := v.verified.Load(); first != nil {
			if !isSameKey(*first, key) {
				return errors.New("the host key has changed during the connection")
			}

			return nil
		}

		if err := v.verify(ctx, key); err != nil {
			return err
		}

		v.verified.Store(&key)

		return nil
	}
}

func (v *hostKeyVerifier) refuse(hint, format string, args ...any) error {
	return errorWithHint(hint, "verify host key of %s: %w", v.route, fmt.Errorf(format, args...))
}

// verify returns nil if the key, which may be a certificate, is acceptable for the host.
func (v *hostKeyVerifier) verify(ctx context.Context, key ssh.PublicKey) error {
	config, plain := v.route.config, plainKey(key)

	if err := config.checkRSASize(plain); err != nil {
		return v.refuse("give the host a longer key", "%w", err)
	}

	if err := v.runKnownHostsCommand(ctx, "HOSTNAME", v.name, key); err != nil {
		return err
	}

	if err := v.runKnownHostsCommand(ctx, "ADDRESS", v.ipName, key); err != nil {
		return err
	}

	if err := v.checkRevocation(ctx, key); err != nil {
		return err
	}

	if v.isCertified(v.name, key) {
		return nil
	}

	// A certificate that cannot be verified counts as its plain key.
	for _, name := range []string{v.name, v.ipName} {
		if listed := v.lookup("", name); len(listed) > 0 && !containsKey(listed, plain) {
			return v.changedKeyError(name, plain, listed[len(listed)-1])
		}
	}

	switch {
	case containsKey(v.lookup("", v.name), plain):
		return nil

	case containsKey(v.lookup("", v.principal), plain), v.isCertified(v.principal, key): // listed without the port
		return nil

	case config.isEnabled("stricthostkeychecking"):
		return v.refuse(
			"ssh_config has StrictHostKeyChecking=yes: verify the key on the host, then add it to known_hosts",
			"unknown host: %s", describeKey(plain))
	}

	return v.acceptNew(plain)
}

func containsKey(entries []knownHost, key ssh.PublicKey) bool {
	return slices.ContainsFunc(entries, func(h knownHost) bool { return isSameKey(h.key, key) })
}

// checkRevocation applies @revoked and RevokedHostKeys. Unlike in OpenSSH, an @revoked line applies
// to every host, regardless of its patterns.
func (v *hostKeyVerifier) checkRevocation(ctx context.Context, key ssh.PublicKey) error {
	const hint = otherMachineHint + "; if it is not, give the host a new key"

	for _, h := range v.entries {
		if h.marker == markerRevoked && revokes(h.key, key) {
			return v.refuse(hint, "%s is revoked by %s:%d", describeKey(plainKey(key)), h.file, h.line)
		}
	}

	for _, file := range v.route.config.paths("revokedhostkeys") {
		isRevoked, err := isRevokedByFile(ctx, file, key)
		if err != nil {
			return v.refuse("repair the file, or correct RevokedHostKeys in ssh_config",
				"check RevokedHostKeys: %w", err)
		}

		if isRevoked {
			return v.refuse(hint, "%s is revoked by %s", describeKey(plainKey(key)), file)
		}
	}

	return nil
}

// isCertified reports whether key is a valid host certificate from an authority for name.
func (v *hostKeyVerifier) isCertified(name string, key ssh.PublicKey) bool {
	certificate, ok := key.(*ssh.Certificate)
	if !ok || certificate.CertType != ssh.HostCert ||
		!containsKey(v.lookup(markerAuthority, name), certificate.SignatureKey) ||
		!v.route.config.allows("casignaturealgorithms", certificate.Signature.Format) {
		return false
	}

	principal := v.principal

	for _, pattern := range certificate.ValidPrincipals { // CheckCert does not know wildcards
		if matchWildcards(pattern, v.principal) {
			principal = pattern
		}
	}

	return new(ssh.CertChecker).CheckCert(principal, certificate) == nil
}

func (v *hostKeyVerifier) changedKeyError(name string, key ssh.PublicKey, listed knownHost) error {
	err := v.refuse(otherMachineHint, "the key has changed: the host presented %s, but %s:%d has a different key",
		describeKey(key), listed.file, listed.line)
	if listed.file == knownHostsCommand {
		return err
	}

	return &failure{
		error:   err,
		hint:    otherMachineHint + "; if it was reinstalled: ",
		command: shellword.Join("ssh-keygen", "-R", name, "-f", listed.file),
	}
}

// acceptNew accepts the key of an unknown host, unless the host has shown another key to this pool.
// If the key cannot be saved, the host is unknown again to the next pool.
func (v *hostKeyVerifier) acceptNew(key ssh.PublicKey) error {
	r := v.route

	r.mu.Lock()
	defer r.mu.Unlock()

	if before := r.accepted[v.name]; before != nil {
		if isSameKey(before, key) {
			return nil
		}

		return v.refuse(otherMachineHint,
			"the key has changed: the host presented %s, but a different key at the last login", describeKey(key))
	}

	r.accepted[v.name] = key

	names := []string{v.name}
	if v.ipName != "" && len(v.lookup("", v.ipName)) == 0 {
		names = append(names, v.ipName)
	}

	var lines []string

	for _, name := range names {
		if r.config.isEnabled("hashknownhosts") {
			name = knownhosts.HashHostname(name)
		}

		lines = append(lines, name+" "+strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key))))
	}

	if file := r.userKnownHostsFiles(r.config)[0]; file != os.DevNull && appendLine(file, strings.Join(lines, "\n")) == nil {
		r.saved++
	}

	return nil
}

// checkRSASize returns an error for an RSA key that is shorter than RequiredRSASize.
func (c *hostConfig) checkRSASize(key ssh.PublicKey) error {
	required, err := strconv.Atoi(cmp.Or(c.get("requiredrsasize"), "1024"))
	if err != nil {
		return fmt.Errorf("RequiredRSASize: %w", err)
	}

	parsed, err := ssh.ParsePublicKey(key.Marshal()) // the keys of an agent are opaque
	if err != nil {
		return err
	}

	if public, ok := plainKey(parsed).(ssh.CryptoPublicKey); ok {
		if key, ok := public.CryptoPublicKey().(*rsa.PublicKey); ok && key.N.BitLen() < required {
			return fmt.Errorf("the RSA key has %d bits, but RequiredRSASize is %d", key.N.BitLen(), required)
		}
	}

	return nil
}

// preferHome puts the default known_hosts file in Home before that of the account. "ssh -G" expands "~" in this option,
// and ignores HOME. The file of the account is still read, so that a changed key is refused.
func (p *Pool) preferHome(files []string) []string {
	const name = ".ssh/known_hosts"

	inHome := filepath.Join(p.Home, name)

	account, err := user.Current()
	if err != nil || files[0] == inHome || files[0] != filepath.Join(account.HomeDir, name) {
		return files
	}

	return append([]string{inHome}, files...)
}
