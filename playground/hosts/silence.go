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

// silentPorts are those at which a host is silent when its power is cut: nothing
// answers there, not even with a refusal.
func (h *Host) silentPorts() []int {
	ports := []int{layout.SSHPort}
	if h.PD != nil {
		ports = append(ports, pd.DefaultClientPort, pd.DefaultPeerPort)
	}
	for _, s := range h.Stores {
		ports = append(ports, s.Ports()...)
	}
	return ports
}

// fallSilent takes the ports of a host that is down, until speakAgain.
func (h *Host) fallSilent() error {
	for _, port := range h.silentPorts() {
		silent, err := silence(&net.TCPAddr{IP: net.ParseIP(h.IP), Port: port})
		if err != nil {
			return fmt.Errorf("silence host %s: %w", h.IP, err)
		}
		h.silent = append(h.silent, silent...)
	}
	return nil
}

func (h *Host) speakAgain() {
	for _, c := range h.silent {
		c.Close()
	}
	h.silent = nil
}

// silence makes an address answer nothing: the kernel drops what comes for a listener
// whose queue is full, and this one has room for the connection made here.
func silence(address *net.TCPAddr) ([]io.Closer, error) {
	var listener *net.TCPListener
	var err error
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
		// The playground closes a store's port a moment after the process has ended.
		listener, err = net.ListenTCP("tcp4", address)
		if !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(deadline) {
			break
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
	filler, err := net.Dial("tcp4", address.String())
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return []io.Closer{filler, listener}, nil
}
