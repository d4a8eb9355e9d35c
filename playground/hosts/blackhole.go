package hosts

import (
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"ebb/playground/layout"
	"ebb/playground/pd"
)

// blackholePorts returns the ports on which connections must time out, instead of being refused, while the
// host is down.
func (h *Host) blackholePorts() []int {
	ports := []int{layout.SSHPort}
	if h.PD != nil {
		ports = append(ports, pd.DefaultClientPort, pd.DefaultPeerPort)
	}
	for _, s := range h.Stores {
		ports = append(ports, s.Ports()...)
	}
	return ports
}

// blockPorts makes connections to the host time out until its ports are released.
func (h *Host) blockPorts() error {
	for _, port := range h.blackholePorts() {
		silent, err := blackhole(&net.TCPAddr{IP: net.ParseIP(h.IP), Port: port})
		if err != nil {
			return fmt.Errorf("silence host %s: %w", h.IP, err)
		}
		h.blackholes = append(h.blackholes, silent...)
	}
	return nil
}

func (h *Host) releasePorts() {
	for _, c := range h.blackholes {
		c.Close()
	}
	h.blackholes = nil
}

// portTimeout limits each wait of blackhole.
const portTimeout = time.Minute

// blackhole makes connections to address time out until the results are closed. The kernel drops SYN packets
// for a listener whose accept queue is full, so it listens with a backlog of 0 and fills the queue with
// one connection.
func blackhole(address *net.TCPAddr) ([]io.Closer, error) {
	var listener *net.TCPListener
	var err error
	for deadline := time.Now().Add(portTimeout); ; time.Sleep(5 * time.Millisecond) {
		// Retry: the playground closes a store's port shortly after its process exits.
		listener, err = net.ListenTCP("tcp4", address)
		if !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
		if time.Now().After(deadline) {
			return nil, fmt.Errorf("wait for a free port: timed out after %v: %w", portTimeout, err)
		}
	}
	if err != nil {
		return nil, err
	}
	raw, err := listener.SyscallConn()
	if err == nil {
		var shortened error
		err = raw.Control(func(fd uintptr) { shortened = syscall.Listen(int(fd), 0) })
		err = errors.Join(err, shortened)
	}
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	filler, err := net.DialTimeout("tcp4", address.String(), portTimeout)
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return []io.Closer{filler, listener}, nil
}
