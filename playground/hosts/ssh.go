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

	"ebb/playground/layout"
)

// server is the SSH server of a host. It is in this process, so that it can be broken
// on purpose and needs no OpenSSH on the machine.
type server struct {
	host *Host
	// installations counts how often the host got another key.
	installations atomic.Int64
	// cutsNext breaks the connection when the next command has ended.
	cutsNext atomic.Bool

	mu       sync.Mutex
	listener net.Listener // nil when it is closed
	conns    map[net.Conn]bool
	hangs    bool
	silence  sync.RWMutex // held for writing while the server hangs
}

// open starts to listen.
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

// close frees the port and resets all connections, as a host that loses power
// would if it could still say so.
func (s *server) close() {
	s.hang(false)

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

// enter notes a connection, unless the server is closed. A host behind a jump host
// knows that one only, as behind a firewall.
func (s *server) enter(conn net.Conn) bool {
	from, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listener == nil || s.host.OnlyVia != "" && s.host.OnlyVia != from {
		return false
	}
	s.conns[conn] = true
	return true
}

// serve speaks SSH on a connection until it ends.
func (s *server) serve(raw net.Conn) {
	defer raw.Close()
	if !s.enter(raw) {
		return
	}
	defer func() {
		s.mu.Lock()
		delete(s.conns, raw)
		s.mu.Unlock()
	}()
	_, channels, requests, err := ssh.NewServerConn(&gated{Conn: raw, silence: &s.silence}, s.config())
	if err != nil {
		return
	}
	// A keepalive gets a refusal, as from OpenSSH: it shows that the connection lives.
	go ssh.DiscardRequests(requests)
	open := make(chan struct{}, maxSessions)
	for offered := range channels {
		switch offered.ChannelType() {
		case "session":
			select {
			case open <- struct{}{}:
				go func() {
					s.session(raw, offered)
					<-open
				}()
			default:
				_ = offered.Reject(ssh.ConnectionFailed, "open failed")
			}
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
			if meta.User() != layout.User || !bytes.Equal(key.Marshal(), s.host.set.login.Marshal()) {
				return nil, errors.New("not authorized")
			}
			return nil, nil
		},
	}

	// The next playground has the same key at this address: who has logged in to both would see a
	// changed host otherwise.
	seed := "ebb-playground " + s.host.IP + strings.Repeat(" again", int(s.installations.Load()))
	config.AddHostKey(signerOf(keyFrom(seed)))

	return config
}

// forward is a connection through the host, as through a jump host: it comes from
// the host's own address.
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

// gated is a connection that stands still while the server hangs.
type gated struct {
	net.Conn
	silence *sync.RWMutex
}

func (g *gated) Read(p []byte) (int, error) {
	n, err := g.Conn.Read(p)
	g.silence.RLock()
	defer g.silence.RUnlock()
	return n, err
}

func (g *gated) Write(p []byte) (int, error) {
	g.silence.RLock()
	defer g.silence.RUnlock()
	return g.Conn.Write(p)
}

// hang makes the server stand still, or go on.
func (s *server) hang(still bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case still == s.hangs:
	case still:
		s.silence.Lock()
	default:
		s.silence.Unlock()
	}
	s.hangs = still
}
