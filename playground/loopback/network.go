// Package loopback gives every playground a /24 of 127.0.0.0/8, so that each of
// its hosts has an address of its own and every service its default port, and so
// that several playgrounds run side by side.
//
// All of 127.0.0.0/8 is local on Linux without any configuration. Other systems
// know 127.0.0.1 only.
package loopback

import (
	"errors"
	"fmt"
	"net"
)

// The control address of a network is this port of its last host.
const (
	controlHost = 254
	controlPort = 20999
)

// Network is a /24 that this process holds. It is held by listening on the control address:
// the kernel grants that to one process only, and takes it back even from one that is killed.
// Close gives it back.
type Network struct {
	net.Listener
	number int
}

// Hold takes the first free network of 127.41.0.0/16. The given ports must be free on its first
// host: a process that listens on all addresses of this machine would be in the way.
func Hold(ports ...int) (*Network, error) {
	var err error

	for number := 1; number < 255; number++ {
		network := &Network{number: number}

		if err = network.hold(ports); err == nil {
			return network, nil
		}
	}

	return nil, fmt.Errorf("find a free loopback network: %w", err)
}

// hold listens first and probes then: a probe takes a port for a moment, which must not be
// the moment in which another holder of the network wants it.
func (n *Network) hold(ports []int) (err error) {
	if n.Listener, err = n.listen(controlHost, controlPort); err != nil {
		return err
	}

	for _, port := range ports {
		probe, err := n.listen(1, port)
		if err != nil {
			return errors.Join(err, n.Close())
		}

		probe.Close()
	}

	return nil
}

// Host returns the address of host number i, 1 to 254.
func (n *Network) Host(i int) string { return fmt.Sprintf("127.41.%d.%d", n.number, i) }

func (n *Network) listen(host, port int) (net.Listener, error) {
	return net.Listen("tcp4", fmt.Sprintf("%s:%d", n.Host(host), port))
}
