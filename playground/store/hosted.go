package store

import (
	"bufio"
	"context"
	"io"
	"net"
	"strings"
)

// Machines controls the processes and disks of hosted stores.
type Machines interface {
	// StartStore starts the store's unit.
	StartStore(spec Spec) error
	// KillStore kills the store's process and keeps its unit from starting it.
	KillStore(spec Spec) error
	// EmptyDisk deletes the store's data.
	EmptyDisk(spec Spec) error
	// Advertise makes the store's next process register under the address in spec.
	Advertise(spec Spec) error
	// SetDisk injects or clears a fault of the store's data disk.
	SetDisk(spec Spec, fault DiskFault, has bool) error
}

// DiskFault is a kind of disk failure.
type DiskFault string

// Faults of a disk.
const (
	DiskHangs DiskFault = "hangs"
	DiskFull  DiskFault = "full"
)

// acceptProcesses accepts connections from store processes until the fleet closes.
func (f *Fleet) acceptProcesses() {
	for {
		conn, err := f.cfg.Processes.Accept()
		if err != nil {
			return
		}

		// Not tracked in f.wg, because it blocks until the remote process exits.
		go f.serveProcess(conn)
	}
}

// hostProcess is the connection to the process of a hosted store. The process appends
// everything that it receives to its log, and exits when the connection closes.
type hostProcess struct {
	net.Conn

	config string // the configuration that the process was started with, as JSON
}

// serveProcess serves the process of a hosted store. The process sends two lines: the address of
// its store, followed by " empty" if its disk has no data, and its configuration.
func (f *Fleet) serveProcess(conn net.Conn) {
	defer conn.Close()

	reader := bufio.NewReader(conn)
	line, _ := reader.ReadString('\n') // a truncated line matches no store
	address, empty := strings.CutSuffix(strings.TrimSpace(line), " empty")
	config, _ := reader.ReadString('\n') // if the process was killed, the copy below ends at once

	s := f.storeAt(address)
	if s != nil && empty {
		s, _ = f.replaceStore(f.ctx, s) // it fails when the fleet closes
	}

	if s == nil {
		return
	}

	p := f.startProcess(s, &hostProcess{Conn: conn, config: strings.TrimSpace(config)})
	_, _ = io.Copy(io.Discard, reader) // blocks until the process exits

	f.procsMu.Lock()
	defer f.procsMu.Unlock()

	f.stopProcessLocked(p)
}

// replaceStore replaces a store whose data is gone with a new store. The new store gets a new ID, like a TiKV
// that starts on an empty disk.
func (f *Fleet) replaceStore(ctx context.Context, old *simStore) (*simStore, error) {
	f.stopProcess(old.id)
	f.withSim(func(*sim) { old.replaced = true })

	return f.allocStore(ctx, f.state(old).Spec)
}

// storeAt returns the store that listens at an address, nil for none.
func (f *Fleet) storeAt(address string) *simStore {
	f.mu.Lock()
	defer f.mu.Unlock()

	for _, s := range f.sim.stores {
		if !s.replaced && s.spec.at(s.spec.Port) == address {
			return s
		}
	}

	return nil
}
