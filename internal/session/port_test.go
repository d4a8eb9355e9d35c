package session

import (
	"context"
	"net"
	"syscall"
	"testing"

	"ebb/internal/host"
)

// What a failed dial says about a machine depends on who ended it.
func TestPortState(t *testing.T) {
	for want, errs := range map[host.PortState][]error{
		host.PortClosed: {syscall.ECONNREFUSED},
		host.PortSilent: {syscall.ETIMEDOUT, syscall.EHOSTUNREACH, context.DeadlineExceeded},
		host.PortUnknown: {
			&net.DNSError{Err: "i/o timeout", IsTimeout: true},
			syscall.ENETUNREACH,
			syscall.EPERM,
			syscall.EMFILE,
		},
	} {
		for _, err := range errs {
			sess := &Session{Conn: &Conn{Env: Env{Dial: func(context.Context, string, string) (net.Conn, error) {
				return nil, &net.OpError{Op: "dial", Err: err}
			}}}}

			if got := sess.ProbePort(t.Context(), "10.0.0.4:22"); got != want {
				t.Errorf("%v: state %d, want %d", err, got, want)
			}

			ended, cancel := context.WithCancel(t.Context())
			if cancel(); want == host.PortSilent &&
				sess.ProbePort(ended, "10.0.0.4:22") != host.PortUnknown {
				t.Errorf("%v after an interrupt: the machine was asked", err)
			}
		}
	}
}
