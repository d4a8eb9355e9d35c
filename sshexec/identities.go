package sshexec

import (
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

// maxIdentities is the default of MaxAuthTries, after which sshd hangs up.
const maxIdentities = 6

// identities are the keys that are offered to a host.
type identities struct {
	config *hostConfig
	// signers are in the order in which they are offered.
	signers []ssh.Signer
	// opaque are encrypted keys whose public key is unknown, so that they cannot be offered yet.
	opaque []*encryptedKey
	// details lists, for an error message, which keys were tried and why others were not.
	details string
}

// loadIdentities reads the keys for the host. Keys that need a prompt come last, unless the user
// has named them.
func (r *route) loadIdentities() (*identities, error) {
	ids := &identities{config: r.config}

	inAgent, err := r.agentKeys()
	if err != nil {
		ids.skip("agent", err)
	}

	var encrypted []*encryptedKey

	for _, file := range r.keyFiles(r.config) {
		signer, err := r.readKey(file, inAgent)
		key, needsPrompt := signer.(*encryptedKey)
		isNamed := slices.Contains(r.Identities, file)

		switch {
		case err != nil && isNamed:
			return nil, namedKeyError(file, err)
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			ids.skip(file, err)
		case needsPrompt && key.public == nil:
			ids.opaque = append(ids.opaque, key)
		case needsPrompt && !isNamed:
			encrypted = append(encrypted, key)
		default:
			ids.addWithCertificates(signer, file)
		}
	}

	for _, signer := range inAgent {
		if !r.config.isEnabled("identitiesonly") {
			ids.addWithCertificates(signer, agentSource)
		} else if ids.isCertificateFile(signer.PublicKey()) {
			ids.add(signer, agentSource)
		}
	}

	for _, key := range encrypted {
		ids.addWithCertificates(key, key.file)
	}

	return ids, nil
}

// agentSource stands for the file of a key that is in the agent.
const agentSource = "agent"

func namedKeyError(file string, err error) error {
	return errorWithHint("specify another key with -i FILE", "use key %s: %w", file, err)
}

// authenticationError returns the error for a host that has accepted none of the keys. It matches
// *passphraseError if the login can succeed after a prompt.
func (r *route) authenticationError(ids *identities, err error) error {
	hint := "check the user name, and that one of these keys is in its authorized_keys"
	if len(ids.signers) == 0 {
		hint = "specify a key with -i FILE, or add one to the ssh agent"
	}

	if _, ok := errors.AsType[*passphraseError](err); !ok && len(ids.opaque) > 0 {
		return &passphraseError{ids.opaque[0]}
	}

	return &failure{error: fmt.Errorf("log in to %s: %w%s", r, err, ids.details), kind: ErrNoKey, hint: hint}
}

func (ids *identities) skip(source string, reason error) {
	ids.details += fmt.Sprintf("; not tried: %s: %v", source, reason)
}

func (ids *identities) isCertificateFile(key ssh.PublicKey) bool {
	return slices.ContainsFunc(ids.config.paths("certificatefile"), func(file string) bool {
		certificate := readPublicKey(file)
		return certificate != nil && isSameKey(certificate, key)
	})
}

// addWithCertificates adds the certificates of a key, and then the key. As in OpenSSH,
// CertificateFile replaces the certificate next to the key file.
func (ids *identities) addWithCertificates(signer ssh.Signer, source string) {
	files := ids.config.paths("certificatefile")
	if len(files) == 0 && source != agentSource {
		files = []string{source + "-cert.pub"}
	}

	for _, file := range files {
		if certificate, ok := readPublicKey(file).(*ssh.Certificate); ok {
			if certified, err := ssh.NewCertSigner(certificate, signer); err == nil { // it is for this key
				ids.add(certified, file)
			}
		}
	}

	ids.add(signer, source)
}

func (ids *identities) add(signer ssh.Signer, source string) {
	if findSigner(ids.signers, signer.PublicKey()) != nil {
		return
	}

	signer, err := ids.config.restrictSigner(signer)

	switch {
	case err != nil:
		ids.skip(source, err)
	case len(ids.signers) == maxIdentities:
		ids.skip(source, errors.New("too many keys"))
	default:
		ids.signers = append(ids.signers, signer)
		ids.details += fmt.Sprintf("; tried %s (%s)", ssh.FingerprintSHA256(signer.PublicKey()), source)
	}
}

// restrictSigner applies RequiredRSASize and PubkeyAcceptedAlgorithms, which was named
// PubkeyAcceptedKeyTypes before OpenSSH 8.5.
func (c *hostConfig) restrictSigner(signer ssh.Signer) (ssh.Signer, error) {
	if err := c.checkRSASize(signer.PublicKey()); err != nil {
		return nil, err
	}

	isAllowed := func(algorithm string) bool {
		return c.allows("pubkeyacceptedalgorithms", algorithm) && c.allows("pubkeyacceptedkeytypes", algorithm)
	}

	format := signer.PublicKey().Type()
	errExcluded := fmt.Errorf("PubkeyAcceptedAlgorithms excludes %s", format)

	rsaSigner, ok := signer.(ssh.AlgorithmSigner)
	if !ok || keyType(format) != ssh.KeyAlgoRSA { // only RSA keys have several algorithms
		if !isAllowed(format) {
			return nil, errExcluded
		}

		return signer, nil
	}

	suffix := strings.TrimPrefix(format, ssh.KeyAlgoRSA)
	algorithms := slices.DeleteFunc(
		[]string{ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256, ssh.KeyAlgoRSA},
		func(algorithm string) bool { return !isAllowed(algorithm + suffix) })

	if len(algorithms) == 0 {
		return nil, errExcluded
	}

	return ssh.NewSignerWithAlgorithms(rsaSigner, algorithms)
}

// agentKeys returns the keys of the SSH agent. Each login has its own connection to the agent,
// because a pool can live for hours.
func (r *route) agentKeys() ([]ssh.Signer, error) {
	socket := r.config.get("identityagent")

	switch {
	case socket == "none":
		socket = ""
	case socket == "", socket == "SSH_AUTH_SOCK":
		socket = os.Getenv("SSH_AUTH_SOCK")
	case strings.HasPrefix(socket, "$"):
		socket = os.ExpandEnv(socket)
	default:
		socket = r.config.expandPath(socket)
	}

	if socket == "" {
		return nil, nil
	}

	conn, err := new(net.Dialer).DialContext(r.life, "unix", socket)
	if err != nil {
		return nil, err
	}

	// An agent that was forwarded over a lost connection never responds. Leave time for other keys.
	limit := time.AfterFunc(r.ConnectTimeout/4, func() { conn.Close() })
	defer limit.Reset(r.ConnectTimeout)

	return agent.NewClient(conn).Signers()
}

// readKey reads a private key file, or finds its key in the agent. It returns an *encryptedKey if
// the key can be used only after a prompt.
func (r *route) readKey(file string, inAgent []ssh.Signer) (ssh.Signer, error) {
	content, err := os.ReadFile(file)

	var signer ssh.Signer
	if err == nil {
		signer, err = ssh.ParsePrivateKey(content)
	}

	if err == nil {
		return signer, nil
	}

	public := readPublicKey(file)
	if public == nil {
		public = readPublicKey(file + ".pub")
	}

	missing, isEncrypted := errors.AsType[*ssh.PassphraseMissingError](err)
	if isEncrypted && missing.PublicKey != nil {
		public = missing.PublicKey
	}

	if agentSigner := findSigner(inAgent, public); agentSigner != nil {
		return agentSigner, nil
	}

	if !isEncrypted {
		return nil, err
	}

	return r.encryptedSigner(&encryptedKey{file: file, content: string(content), public: public})
}

// readPublicKey returns nil if the file contains no public key.
func readPublicKey(file string) ssh.PublicKey {
	content, _ := os.ReadFile(file)
	key, _, _, _, _ := ssh.ParseAuthorizedKey(content)

	return key
}

// findSigner returns the signer for a key, or nil. key may be nil.
func findSigner(signers []ssh.Signer, key ssh.PublicKey) ssh.Signer {
	for _, signer := range signers {
		if key != nil && isSameKey(signer.PublicKey(), key) {
			return signer
		}
	}

	return nil
}
