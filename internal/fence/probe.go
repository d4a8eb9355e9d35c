package fence

import (
	"context"
	"net/netip"
	"slices"

	"ebb/internal/host"
	"ebb/internal/lists"
	"ebb/internal/parallel"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// portTexts follow an address that is not silent.
var portTexts = map[host.PortState]string{
	host.PortUnknown: " could not be asked",
	host.PortClosed:  " refuses connections",
	host.PortOpen:    " accepts connections",
}

// probeMachine dials the SSH port, and the ports of the store and of the services beside it. One answer
// is a yes, and a refused connection is an answer. It is a no only when every address was asked and
// none has answered, while a store that lives does.
func (f *storeFence) probeMachine(ctx context.Context) {
	addresses := []string{f.SSHAddress}
	byPD := []string{f.Address, f.store.PeerAddress, f.store.StatusAddress}

	for _, address := range append(byPD, f.Instance.Addresses()...) {
		misleads := isLocalAddress(address) && !isLocalAddress(f.Address)

		if address != "" && !misleads {
			addresses = lists.AppendNew(addresses, address)
		}
	}

	own := len(addresses)

	for _, in := range f.occupants.Services { // a firewall can admit their clients only
		addresses = append(addresses, topology.JoinHostPort(in.Host, in.Port))
	}

	states := f.fencer.dialAll(ctx, addresses)
	f.responds, f.probeEvidence, f.openPorts = cluster.CannotTell, nil, nil

	for i, address := range addresses {
		if states[i] != host.PortSilent {
			f.probeEvidence = append(f.probeEvidence, address+portTexts[states[i]])
		}

		if states[i] == host.PortOpen && i > 0 && i < own {
			f.openPorts = append(f.openPorts, address)
		}
	}

	switch living := f.fencer.LiveAddresses; {
	case slices.Max(states) > host.PortSilent:
		f.responds = cluster.Yes

	case f.probeEvidence != nil, f.indirect: // it might have answered

	case len(living) > 0 && slices.Max(f.fencer.dialAll(ctx, living)) <= host.PortSilent:
		f.probeEvidence = []string{"no store that lives answers either, so this machine may not reach the cluster"}

	default:
		f.responds = cluster.No
	}
}

// isLocalAddress reports an address that leads to this machine. A store that listens everywhere may have
// told PD such a one.
func isLocalAddress(address string) bool {
	host := cluster.HostOf(address)
	ip, _ := netip.ParseAddr(host)

	return host == "" || host == "localhost" || ip.IsUnspecified() || ip.IsLoopback()
}

func (f *Fencer) dialAll(ctx context.Context, addresses []string) []host.PortState {
	return parallel.Map(addresses, func(address string) host.PortState { return f.Dial(ctx, address) })
}
