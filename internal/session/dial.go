package session

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"ebb/topology"
)

// fallbackDelay is how long a dial waits for manage_host before it also tries the advertised address.
const fallbackDelay = 200 * time.Millisecond

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// withManageHost returns a dial function that connects to a port of an instance at its manage_host, as tiup does.
// Callers pass the address that the instance advertises. That address is tried too, because a management network
// may admit only SSH, and a running instance must not look stopped.
func (c *Conn) withManageHost(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		managed, isListening := findManagedAddress(c.dialTopology.Load(), address)
		if managed == "" {
			return dial(ctx, network, address)
		}

		conn, errs := dialFirst(ctx, dial, network, managed, address)

		switch {
		case conn != nil:
			return conn, nil
		case errors.Is(errs[address], syscall.ECONNREFUSED), !isListening:
			return nil, errs[address]
		}

		return nil, errs[managed]
	}
}

// findManagedAddress returns the port of an address at the manage_host of its host, or "" if the host has none.
// isListening reports whether t has an instance that listens there; otherwise a failed dial is no evidence. t can be nil.
func findManagedAddress(t *topology.Topology, address string) (managed string, isListening bool) {
	host, port, err := net.SplitHostPort(address)
	if t == nil || err != nil {
		return "", false
	}

	isAddress := func(other string) bool { return topology.SameAddress(other, address) }

	for i := range t.Instances {
		in := &t.Instances[i]
		if !topology.SameAddress(in.Host, host) || topology.SameAddress(in.ManageHost, host) {
			continue
		}

		managed = net.JoinHostPort(in.ManageHost, port)

		if slices.ContainsFunc(in.Addresses(), isAddress) {
			listenHost := strings.Trim(in.ListenHost, "[]")
			return managed, listenHost == in.ManageHost || net.ParseIP(listenHost).IsUnspecified()
		}
	}

	return managed, false
}

// dialFirst returns the first connection to one of the distinct addresses, or else the error of each. It starts the
// next dial after a failure, or after fallbackDelay.
func dialFirst(ctx context.Context, dial dialFunc, network string, addresses ...string) (net.Conn, map[string]error) {
	type result struct {
		address string
		conn    net.Conn
		err     error
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	returned := make(chan struct{})
	defer close(returned)

	results := make(chan result)
	attempt := func(address string) {
		conn, err := dial(ctx, network, address)

		select {
		case results <- result{address, conn, err}:
		case <-returned:
			if err == nil {
				_ = conn.Close() // nothing was sent
			}
		}
	}

	errs := make(map[string]error)

	for i := 0; len(errs) < len(addresses); i++ {
		if i < len(addresses) {
			go attempt(addresses[i])
		}

		select {
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}

			errs[r.address] = r.err
		case <-time.After(fallbackDelay):
		}
	}

	return nil, errs
}
