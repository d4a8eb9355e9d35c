package host

// PortState is what a dial from here says about a port.
type PortState int

// States of a port. The zero value says nothing about the machine: its name was not found, or the
// dial did not get out of this machine.
const (
	PortUnknown PortState = iota
	PortSilent            // no answer in time, or no route to the machine
	PortClosed            // refused, which takes a machine that is up
	PortOpen
)
