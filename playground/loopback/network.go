// Package loopback reserves a /24 of 127.0.0.0/8 for each playground. Each host thus has its own address,
// services use their default ports, and several playgrounds can run concurrently.
//
// This requires Linux, where all of 127.0.0.0/8 is local by default. Other systems configure only
// 127.0.0.1.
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
	// probedHosts is the number of hosts on which Reserve probes the ports. The PD members are on the first ones.
	probedHosts = 9
)

// Network is a /24 that this process has reserved by listening on its control address. Only one process
// can do so, and the kernel releases the address even if the process is killed. Close releases the
// network.
type Network struct {
	net.Listener
	number int
}

// Reserve reserves the first free network in 127.41.0.0/16. The given ports must be free on its first hosts,
// which detects processes that listen on all addresses, and PD members that are still shutting down.
func Reserve(ports ...int) (*Network, error) {
	var err error

	for number := 1; number < 255; number++ {
		network := &Network{number: number}

		if err = network.reserve(ports); err == nil {
			return network, nil
		}
	}

	return nil, fmt.Errorf("find a free loopback network: %w", err)
}

// reserve reserves the network before it probes the ports. A probe briefly occupies a port, which would
// disturb another process that owns the network.
func (n *Network) reserve(ports []int) (err error) {
	if n.Listener, err = n.listen(controlHost, controlPort); err != nil {
		return err
	}

	for _, port := range ports {
		for host := 1; host <= probedHosts; host++ {
			probe, err := n.listen(host, port)
			if err != nil {
				return errors.Join(err, n.Close())
			}

			probe.Close()
		}
	}

	return nil
}

// Host returns the address of host number i, 1 to 254.
func (n *Network) Host(i int) string { return fmt.Sprintf("127.41.%d.%d", n.number, i) }

func (n *Network) listen(host, port int) (net.Listener, error) {
	return net.Listen("tcp4", fmt.Sprintf("%s:%d", n.Host(host), port))
}
