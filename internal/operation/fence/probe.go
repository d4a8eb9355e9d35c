package fence

import (
	"context"
	"net/netip"
	"slices"

	"ebb/internal/host"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// portTexts describe a port state after its address.
var portTexts = map[host.PortState]string{
	host.PortUnknown: " could not be probed",
	host.PortClosed:  " refuses connections",
	host.PortOpen:    " accepts connections",
}

// probeMachine dials the SSH port and the ports of the store and of other services on its machine. Any
// response, including a refused connection, shows that the machine is up. It counts as down only if every
// dial was conclusive and silent, while a live store is reachable.
func (f *Store) probeMachine(ctx context.Context) {
	addresses := []string{f.SSHAddress}
	byPD := []string{f.Address, f.Record.PeerAddress, f.Record.StatusAddress}

	for _, address := range append(byPD, f.Instance.Addresses()...) {
		misleads := isLocalAddress(address) && !isLocalAddress(f.Address)

		if address != "" && !misleads {
			addresses = lists.AppendNew(addresses, address)
		}
	}

	own := len(addresses)

	for _, in := range f.occupants.Services { // a firewall may admit only their clients
		addresses = append(addresses, topology.JoinHostPort(in.Host, in.Port))
	}

	states := dialAll(ctx, f.fencer.Dial, addresses)
	f.responds, f.probeEvidence, f.openPorts = cluster.Inconclusive, nil, nil

	for i, address := range addresses {
		if states[i] != host.PortSilent {
			f.probeEvidence = append(f.probeEvidence, address+portTexts[states[i]])
		}

		if states[i] == host.PortOpen && i > 0 && i < own {
			f.openPorts = append(f.openPorts, address)
		}
	}

	switch {
	case slices.Max(states) > host.PortSilent:
		f.responds = cluster.Yes

	case f.probeEvidence != nil, f.indirect: // inconclusive

	case f.isCutOff(ctx):
		f.probeEvidence = []string{"no live store responds either, so this machine may be cut off from the cluster"}

	default:
		f.responds = cluster.No
	}
}

// isCutOff reports whether no live store responds on the networks on which the store was probed. A response
// at a manage_host is no evidence about the route to a store that has none.
func (f *Store) isCutOff(ctx context.Context) bool {
	dial := f.fencer.Dial
	if f.Instance.ManageHost == f.Instance.Host {
		dial = f.fencer.DialDirectly
	}

	living := f.fencer.LiveAddresses

	return len(living) > 0 && slices.Max(dialAll(ctx, dial, living)) <= host.PortSilent
}

// isLocalAddress reports whether dialing address would reach this machine. A store that listens on all
// interfaces may have registered such an address with PD.
func isLocalAddress(address string) bool {
	host := cluster.HostOf(address)
	ip, _ := netip.ParseAddr(host)

	return host == "" || host == "localhost" || ip.IsUnspecified() || ip.IsLoopback()
}

func dialAll(ctx context.Context, dial func(context.Context, string) host.PortState, addresses []string) []host.PortState {
	return parallel.Map(addresses, func(address string) host.PortState { return dial(ctx, address) })
}
