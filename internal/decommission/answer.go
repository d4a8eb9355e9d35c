package decommission

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"ebb/internal/cluster"
)

// ErrIndirect is part of the error of a login that goes through a jump host.
var ErrIndirect = errors.New("its silence proves nothing, because it is reached through a jump host")

// PortState is what a dial from here says about a port.
type PortState int

// States of a port. The zero value says nothing about the machine: its name was not
// found, or the dial did not get out of this machine.
const (
	PortUnknown PortState = iota
	PortSilent            // no answer in time, or no route to the machine
	PortClosed            // refused, which takes a machine that is up
	PortOpen
)

var portTexts = map[PortState]string{
	PortUnknown: "could not ask %s",
	PortSilent:  "%s does not answer",
	PortClosed:  "%s refuses connections",
	PortOpen:    "%s accepts connections",
}

// Presence says whether a machine answers.
type Presence struct {
	Answer cluster.Answer `json:"answer"`
	// Open are the addresses that accept connections.
	Open []string `json:"open,omitempty"`
	// Why has a line for each address that decided.
	Why []string `json:"why"`
}

// AskMachine finds out whether a machine answers. It dials all addresses at once: the
// SSH port, the ports of the store and whatever else is known there. One answer is a
// yes, and a refused connection is an answer. It is a no only when every address was
// asked and none has answered, while one of the others does: these are stores that live.
func AskMachine(
	ctx context.Context, dial func(ctx context.Context, address string) PortState, addresses, others []string,
) Presence {
	if len(addresses) == 0 {
		return Presence{Why: []string{"no address of the machine is known"}}
	}

	states := dialAll(ctx, dial, addresses)
	decides := slices.Max(states)
	if decides <= PortSilent { // what could not be asked might have answered
		decides = slices.Min(states)
	}

	p := Presence{Answer: map[PortState]cluster.Answer{
		PortSilent: cluster.No,
		PortClosed: cluster.Yes,
		PortOpen:   cluster.Yes,
	}[decides]}

	for i, address := range addresses {
		if states[i] == decides {
			p.Why = append(p.Why, fmt.Sprintf(portTexts[decides], address))
		}

		if states[i] == PortOpen {
			p.Open = append(p.Open, address)
		}
	}

	if p.Answer == cluster.No && len(others) > 0 && slices.Max(dialAll(ctx, dial, others)) <= PortSilent {
		p.Answer, p.Why = cluster.CannotTell, append(p.Why,
			fmt.Sprintf("no store that lives answers either (%s), so this machine may not reach the cluster",
				strings.Join(others, ", ")))
	}

	return p
}

func dialAll(
	ctx context.Context, dial func(ctx context.Context, address string) PortState, addresses []string,
) []PortState {
	states := make([]PortState, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() { states[i] = dial(ctx, address) })
	}

	wg.Wait()

	return states
}
