package sshexec

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/crypto/ssh"
)

const useSystemHint = "log in with the ssh program instead: add --ssh system"

// dialBuiltin makes one attempt to log in with x/crypto/ssh.
func (r *route) dialBuiltin(ctx context.Context) (*ssh.Client, error) {
	config, err := r.clientConfig()
	if err != nil {
		return nil, errorWithHint(useSystemHint, "log in to %s: %w", r, err)
	}

	ctx, cancel := r.withConnectTimeout(ctx)
	defer cancel()

	conn, err := r.openConn(ctx)
	if err != nil {
		return nil, err
	}

	keepOpen := context.AfterFunc(ctx, func() { conn.Close() })

	keys, err := r.loadIdentities()
	if err != nil {
		return nil, err
	}

	verifier, err := r.newHostKeyVerifier(ctx, conn.RemoteAddr())
	if err != nil {
		return nil, err
	}

	config.Auth = []ssh.AuthMethod{ssh.PublicKeys(keys.signers...)}
	config.HostKeyAlgorithms = verifier.preferKnown(config.HostKeyAlgorithms)
	config.HostKeyCallback = verifier.callback(ctx)

	handshake, channels, requests, err := ssh.NewClientConn(conn, r.config.address(), config)
	refusal, isRefused := errors.AsType[*failure](err)
	_, noCommonAlgorithm := errors.AsType[*ssh.AlgorithmNegotiationError](err)

	switch {
	case err == nil && keepOpen():
		return ssh.NewClient(handshake, channels, requests), nil

	case isRefused:
		return nil, refusal

	case ctx.Err() != nil:
		return nil, r.unreachable(context.Cause(ctx))

	case noCommonAlgorithm:
		return nil, errorWithHint("check the algorithms in ssh_config, or "+useSystemHint, "log in to %s: %w", r, err)

	case errors.Is(err, io.EOF), errors.Is(err, io.ErrClosedPipe), errors.Is(err, syscall.ECONNRESET):
		return nil, r.hangUpError(conn)

	case verifier.verified.Load() == nil:
		return nil, r.unreachable(err)
	}

	return nil, r.authenticationError(keys, err)
}

// clientConfig applies the algorithms and limits of ssh_config. It returns an error for a
// restriction that x/crypto/ssh cannot enforce.
func (r *route) clientConfig() (*ssh.ClientConfig, error) {
	c := r.config
	rekeyBytes, rekeySeconds, _ := strings.Cut(c.get("rekeylimit"), " ")

	switch {
	case c.get("pubkeyauthentication") == "false", c.get("pubkeyauthentication") == "no":
		return nil, errors.New("ssh_config disables PubkeyAuthentication, the only method of the builtin SSH client")
	case !c.allows("preferredauthentications", "publickey"):
		return nil, errors.New("PreferredAuthentications does not include publickey, the only method of the builtin SSH client")
	case c.get("bindinterface") != "" && r.proxy == "":
		return nil, errors.New("the builtin SSH client does not support BindInterface")
	case c.isEnabled("proxyusefdpass") && c.get("proxycommand") != "":
		return nil, errors.New("the builtin SSH client does not support ProxyUseFdpass")
	case rekeySeconds != "" && rekeySeconds != "0":
		return nil, errors.New("the builtin SSH client does not support a time in RekeyLimit")
	}

	config := &ssh.ClientConfig{User: r.User}
	config.RekeyThreshold, _ = strconv.ParseUint(rekeyBytes, 10, 64) // 0 selects the default
	secure, insecure := ssh.SupportedAlgorithms(), ssh.InsecureAlgorithms()

	for _, list := range []struct {
		option           string
		result           *[]string
		secure, insecure []string
	}{
		{"Ciphers", &config.Ciphers, secure.Ciphers, insecure.Ciphers},
		{"MACs", &config.MACs, secure.MACs, insecure.MACs},
		{"HostKeyAlgorithms", &config.HostKeyAlgorithms, secure.HostKeys, insecure.HostKeys},
		{
			"KexAlgorithms", &config.KeyExchanges,
			append(secure.KeyExchanges, "curve25519-sha256@libssh.org"), insecure.KeyExchanges,
		},
	} {
		configured := c.get(strings.ToLower(list.option))
		if configured == "" {
			*list.result = list.secure
			continue
		}

		*list.result = slices.DeleteFunc(strings.Split(configured, ","), func(name string) bool {
			return !slices.Contains(list.secure, name) && !slices.Contains(list.insecure, name)
		})

		if len(*list.result) == 0 {
			return nil, fmt.Errorf("the builtin SSH client supports none of the %s in ssh_config: %s",
				list.option, configured)
		}
	}

	return config, nil
}

// openConn opens the connection below SSH.
func (r *route) openConn(ctx context.Context) (net.Conn, error) {
	if r.proxy != "" {
		conn, err := startProxy(r.life, r.proxy)
		if err != nil {
			return nil, fmt.Errorf("start the proxy command for %s: %w", r, err)
		}

		return conn, nil
	}

	network := "tcp"

	switch r.config.get("addressfamily") {
	case "inet":
		network = "tcp4"
	case "inet6":
		network = "tcp6"
	}

	const hint = "check BindAddress and AddressFamily in ssh_config"

	var dialer net.Dialer

	if source := r.config.get("bindaddress"); source != "" {
		local, err := net.ResolveTCPAddr(network, net.JoinHostPort(source, "0"))
		if err != nil {
			return nil, errorWithHint(hint, "connect to %s: %w", r, err)
		}

		dialer.LocalAddr = local
	}

	conn, err := dialer.DialContext(ctx, network, r.config.address())
	_, isWrongFamily := errors.AsType[*net.AddrError](err)
	call, isSyscall := errors.AsType[*os.SyscallError](err)

	switch {
	case err == nil:
		return conn, nil
	case ctx.Err() != nil:
		return nil, r.unreachable(context.Cause(ctx))
	case isWrongFamily, isSyscall && call.Syscall == "bind": // no packet was sent to the host
		return nil, errorWithHint(hint, "connect to %s: %w", r, err)
	case isSyscall && (call.Syscall == "socket" || slices.Contains(localConnectErrors, call.Err)):
		return nil, errorWithHint("check the firewall and the resource limits of this machine", "connect to %s: %w", r, err)
	}

	return nil, r.unreachable(err)
}

// localConnectErrors are the errors of connect(2) that this machine causes.
var localConnectErrors = []error{syscall.EPERM, syscall.EACCES, syscall.EADDRNOTAVAIL, syscall.EAGAIN, syscall.ENOBUFS}
