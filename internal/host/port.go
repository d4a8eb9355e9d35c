package host

// A PortState is the result of dialing a port from the machine that runs ebb.
type PortState int

// PortUnknown, the zero value, is no evidence about the remote machine: its name did not resolve, or the
// dial failed locally.
const (
	PortUnknown PortState = iota
	PortSilent            // timeout, or no route to the host
	PortClosed            // connection refused, so the machine is up
	PortOpen
)
