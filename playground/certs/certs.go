// Package certs generates the TLS certificates of a playground, with the file names that tiup uses.
package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"
)

// validity is longer than any playground runs.
const validity = 30 * 24 * time.Hour

// Files contains the paths of a self-signed certificate and its key. PD, the stores and clients all use
// the same certificate.
type Files struct {
	CA   string `json:"cacert"`
	Cert string `json:"cert"`
	Key  string `json:"key"`
}

// Generate creates dir and writes a certificate that is valid for the given IP addresses.
func Generate(dir string, hosts []string) (*Files, error) {
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "playground"},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(validity),
		IsCA:                  true,
		BasicConstraintsValid: true,
	}

	for _, host := range hosts {
		template.IPAddresses = append(template.IPAddresses, net.ParseIP(host))
	}

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}

	cert, certErr := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	private, keyErr := x509.MarshalPKCS8PrivateKey(key)

	if err := errors.Join(certErr, keyErr, os.MkdirAll(dir, 0o700)); err != nil {
		return nil, fmt.Errorf("make certificates: %w", err)
	}

	write := func(path, kind string, der []byte) error {
		return os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
	}

	f := &Files{CA: filepath.Join(dir, "ca.crt"), Cert: filepath.Join(dir, "client.crt"), Key: filepath.Join(dir, "client.pem")}

	return f, errors.Join(write(f.CA, "CERTIFICATE", cert), write(f.Cert, "CERTIFICATE", cert), write(f.Key, "PRIVATE KEY", private))
}

// Config returns a mutual TLS configuration for both clients and servers. It returns nil if f is nil,
// which means that TLS is disabled.
func (f *Files) Config() (*tls.Config, error) {
	if f == nil {
		return nil, nil
	}
	pair, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
		return nil, fmt.Errorf("read certificates: %w", err)
	}

	pool := x509.NewCertPool()
	pool.AddCert(pair.Leaf)

	return &tls.Config{
		Certificates: []tls.Certificate{pair}, RootCAs: pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
		MinVersion: tls.VersionTLS12,
	}, nil
}
