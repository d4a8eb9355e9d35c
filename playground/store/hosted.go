package store

import (
	"bufio"
	"context"
	"io"
	"net"
	"strings"
)

// Machines start and end the processes of hosted stores, as an operator would.
type Machines interface {
	// StartStore starts the store's unit.
	StartStore(spec Spec) error
	// KillStore kills the store's process and keeps its unit from starting it.
	KillStore(spec Spec) error
	// EmptyDisk deletes the store's data.
	EmptyDisk(spec Spec) error
	// Advertise makes the store's next process register under the address in spec.
	Advertise(spec Spec) error
	// SetDisk lets the disk of the store's data have a fault, or no longer.
	SetDisk(spec Spec, fault DiskFault, has bool) error
}

// DiskFault is what is wrong with a disk.
type DiskFault string

// Faults of a disk.
const (
	DiskHangs DiskFault = "hangs"
	DiskFull  DiskFault = "full"
)

// welcome takes the reports of store processes until the fleet closes.
func (f *Fleet) welcome() {
	for {
		conn, err := f.cfg.Processes.Accept()
		if err != nil {
			return
		}

		// Not in f.wg: it waits for the process at the other end, which is no child of this one.
		go f.hear(conn)
	}
}

// hear serves the process of a hosted store. It says the address of its store on one
// line, and behind that "empty" if it finds no data on its disk; all that it reads is for
// its log. It lives for as long as the connection lasts.
func (f *Fleet) hear(conn net.Conn) {
	defer conn.Close()

	reader := bufio.NewReader(conn)
	line, _ := reader.ReadString('\n') // half a line names no store
	address, empty := strings.CutSuffix(strings.TrimSpace(line), " empty")

	s := f.storeAt(address)
	if s != nil && empty {
		s, _ = f.succeed(f.ctx, s) // it fails when the fleet closes
	}

	if s == nil {
		return
	}

	p := f.launch(s, conn)
	_, _ = io.Copy(io.Discard, reader) // it says nothing more until it ends

	f.life.Lock()
	defer f.life.Unlock()

	f.end(p)
}

// succeed returns another store in the place of one whose data is gone, with an id of
// its own, as PD gives it to a TiKV that finds an empty disk.
func (f *Fleet) succeed(ctx context.Context, old *member) (*member, error) {
	f.halt(old.id)
	f.withSim(func(*sim) { old.replaced = true })

	return f.enlist(ctx, f.state(old).Spec)
}

// storeAt returns the store that listens at an address, nil for none.
func (f *Fleet) storeAt(address string) *member {
	f.mu.Lock()
	defer f.mu.Unlock()

	for _, s := range f.sim.stores {
		if !s.replaced && s.spec.at(s.spec.Port) == address {
			return s
		}
	}

	return nil
}
