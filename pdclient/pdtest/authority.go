package pdtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Authority is a certificate authority for one test.
type Authority struct {
	// File is its certificate, in PEM.
	File string

	tb   testing.TB
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// NewAuthority creates a self-signed certificate authority.
func NewAuthority(tb testing.TB) *Authority {
	tb.Helper()
	a := &Authority{tb: tb}
	a.File, _ = a.Issue("ca", time.Hour)

	return a
}

// Issue makes a certificate for a server or a client on 127.0.0.1, and its key, as
// files in PEM. It expires after life, which may be negative. The first one is that of the
// authority itself.
func (a *Authority) Issue(name string, life time.Duration) (certFile, keyFile string) {
	a.tb.Helper()
	now := time.Now()

	cert := &x509.Certificate{
		SerialNumber:          big.NewInt(now.UnixNano()),
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             now.Add(-2 * time.Hour),
		NotAfter:              now.Add(life),
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
		BasicConstraintsValid: true,
		IsCA:                  a.cert == nil,
	}

	key, keyErr := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if a.cert == nil {
		a.cert, a.key = cert, key
	}

	certDER, certErr := x509.CreateCertificate(rand.Reader, cert, a.cert, &key.PublicKey, a.key)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	file := filepath.Join(a.tb.TempDir(), name)
	certFile, keyFile = file+".crt", file+".key"

	err = errors.Join(keyErr, certErr, err,
		os.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER}), 0o600),
		os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600))
	if err != nil {
		a.tb.Fatal(err)
	}

	return certFile, keyFile
}

// Server returns the configuration of a server that requires client certificates of the
// authority. Its own certificate expires after life.
func (a *Authority) Server(life time.Duration) *tls.Config {
	a.tb.Helper()

	pair, err := tls.LoadX509KeyPair(a.Issue("pd", life))
	if err != nil {
		a.tb.Fatal(err)
	}

	ca, err := os.ReadFile(a.File)
	if err != nil {
		a.tb.Fatal(err)
	}

	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)

	return &tls.Config{
		Certificates: []tls.Certificate{pair},
		ClientCAs:    pool,
		ClientAuth:   tls.RequireAndVerifyClientCert,
	}
}
