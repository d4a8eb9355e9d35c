package session

import (
	"context"
	"errors"
	"net"
	"os"
	"syscall"
	"time"

	"ebb/internal/host"
	"ebb/internal/host/statusapi"
)

// dialTimeout bounds one dial. A running machine refuses a connection immediately, and a lost packet
// is retransmitted after a second.
const dialTimeout = 2 * time.Second

// HurriedDialTimeout replaces dialTimeout for a command that only shows the cluster. It allows for no lost packet.
const HurriedDialTimeout = 300 * time.Millisecond

// ProbePort tries to connect to a TCP address, also at the manage_host of its instance. Only a refusal counts
// as closed, because a timeout can be caused by a firewall.
func (sess *Session) ProbePort(ctx context.Context, address string) host.PortState {
	timeout := dialTimeout
	if sess.isHurried {
		timeout = HurriedDialTimeout
	}

	return probePort(ctx, sess.withManageHost(sess.Env.Dial), address, timeout)
}

// ProbePortDirectly is like ProbePort, but ignores manage_host. It tests a network, and not an instance.
func (c *Conn) ProbePortDirectly(ctx context.Context, address string) host.PortState {
	return probePort(ctx, c.Env.Dial, address, dialTimeout)
}

func probePort(ctx context.Context, dial dialFunc, address string, timeout time.Duration) host.PortState {
	dialing, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	conn, err := dial(dialing, "tcp", address)
	switch {
	case err == nil:
		_ = conn.Close() // nothing was sent, nothing can be lost
		return host.PortOpen
	case errors.Is(err, syscall.ECONNREFUSED):
		return host.PortClosed
	case ctx.Err() != nil, errors.As(err, new(*net.DNSError)): // it was not asked
		return host.PortUnknown
	case errors.Is(err, syscall.EHOSTUNREACH), os.IsTimeout(err), dialing.Err() != nil:
		return host.PortSilent
	}

	return host.PortUnknown
}

// ProbeClient returns a client for status ports that connects with [Env.Dial], as the probes of ports do.
func (c *Conn) ProbeClient() statusapi.Client {
	return statusapi.Client{TLS: c.Status.TLS, Dial: c.withManageHost(c.Env.Dial)}
}
