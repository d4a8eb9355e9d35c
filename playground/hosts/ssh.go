package hosts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sync/semaphore"

	"ebb/playground/layout"
)

// server is the SSH server of a host. It runs in this process, so faults can be injected and OpenSSH is
// not required.
type server struct {
	host *Host
	// keyChanges counts the changes of the host key.
	keyChanges atomic.Int64
	// dropAfterCommand drops the connection after the next command finishes.
	dropAfterCommand atomic.Bool

	mu       sync.Mutex
	listener net.Listener // nil when it is closed
	conns    map[net.Conn]bool
	hangs    bool
	hangMu   sync.RWMutex // held for writing while the server hangs
}

// open starts accepting connections.
func (s *server) open() error {
	listener, err := net.Listen("tcp4", joinPort(s.host.IP, layout.SSHPort))
	if err != nil {
		return fmt.Errorf("open SSH port: %w", err)
	}
	s.mu.Lock()
	s.listener, s.conns = listener, make(map[net.Conn]bool)
	s.mu.Unlock()
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go s.serve(conn)
		}
	}()
	return nil
}

// close releases the port and closes all connections.
func (s *server) close() {
	s.setHanging(false)

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.listener != nil {
		s.listener.Close()
		s.listener = nil
	}

	for conn := range s.conns {
		conn.Close()
	}
}

// admitConn registers a connection and reports whether it is allowed. It is not if the server is closed, or if
// it bypasses the host's jump host.
func (s *server) admitConn(conn net.Conn) bool {
	from, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listener == nil || s.host.JumpHost != "" && s.host.JumpHost != from {
		return false
	}
	s.conns[conn] = true
	return true
}

// serve handles an SSH connection until it closes.
func (s *server) serve(raw net.Conn) {
	defer raw.Close()
	if !s.admitConn(raw) {
		return
	}
	defer func() {
		s.mu.Lock()
		delete(s.conns, raw)
		s.mu.Unlock()
	}()
	_, channels, requests, err := ssh.NewServerConn(&hangingConn{Conn: raw, hangMu: &s.hangMu}, s.config())
	if err != nil {
		return
	}
	// Like OpenSSH, reject keepalive requests. The reply proves that the connection is alive.
	go ssh.DiscardRequests(requests)
	open := semaphore.NewWeighted(maxSessions)
	for offered := range channels {
		switch offered.ChannelType() {
		case "session":
			if !open.TryAcquire(1) {
				_ = offered.Reject(ssh.ConnectionFailed, "open failed")
				continue
			}
			go func() {
				s.serveSession(raw, offered)
				open.Release(1)
			}()
		case "direct-tcpip":
			go s.forward(offered)
		default:
			_ = offered.Reject(ssh.UnknownChannelType, "unknown channel type")
		}
	}
}

// maxSessions is OpenSSH's default of MaxSessions.
const maxSessions = 10

func (s *server) config() *ssh.ServerConfig {
	config := &ssh.ServerConfig{
		PublicKeyCallback: func(meta ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
			if meta.User() != layout.User || !bytes.Equal(key.Marshal(), s.host.set.authorizedKey.Marshal()) {
				return nil, errors.New("not authorized")
			}
			return nil, nil
		},
	}

	// Derive the key from the address. Otherwise a user who logged in to an earlier playground would get a
	// host key mismatch.
	seed := "ebb-playground " + s.host.IP + strings.Repeat(" again", int(s.keyChanges.Load()))
	config.AddHostKey(newSigner(deriveKey(seed)))

	return config
}

// forward implements TCP forwarding for jump hosts. The outgoing connection uses the host's address as its
// source.
func (s *server) forward(offered ssh.NewChannel) {
	var target struct {
		Host       string
		Port       uint32
		Origin     string
		OriginPort uint32
	}
	if ssh.Unmarshal(offered.ExtraData(), &target) != nil {
		_ = offered.Reject(ssh.ConnectionFailed, "malformed request")
		return
	}
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(s.host.IP)}}
	conn, err := from.DialContext(context.Background(), "tcp", joinPort(target.Host, int(target.Port)))
	if err != nil {
		_ = offered.Reject(ssh.ConnectionFailed, "Connection refused")
		return
	}
	defer conn.Close()
	channel, requests, err := offered.Accept()
	if err != nil {
		return
	}
	defer func() { _ = channel.Close() }()
	go ssh.DiscardRequests(requests)
	go func() {
		_, _ = io.Copy(conn, channel)
		conn.Close()
	}()
	_, _ = io.Copy(channel, conn)
}

// hangingConn is a connection that blocks while the server hangs.
type hangingConn struct {
	net.Conn
	hangMu *sync.RWMutex
}

func (g *hangingConn) Read(p []byte) (int, error) {
	n, err := g.Conn.Read(p)
	g.hangMu.RLock()
	defer g.hangMu.RUnlock()
	return n, err
}

func (g *hangingConn) Write(p []byte) (int, error) {
	g.hangMu.RLock()
	defer g.hangMu.RUnlock()
	return g.Conn.Write(p)
}

// setHanging blocks or resumes all traffic of the server.
func (s *server) setHanging(still bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case still == s.hangs:
	case still:
		s.hangMu.Lock()
	default:
		s.hangMu.Unlock()
	}
	s.hangs = still
}
