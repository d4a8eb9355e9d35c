package state

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ebb/pdclient/cluster"
	"ebb/topology"
)

// RemovedHosts holds RemovedHost records by store ID, or by address for nodes without an ID.
type RemovedHosts map[string]RemovedHost

// RemovedHost records the teardown of the host of a store that was removed from the topology.
type RemovedHost struct {
	Address string          `json:"address"`        // of the store
	Node    string          `json:"node,omitempty"` // tiup's node ID
	ID      cluster.StoreID `json:"store_id,omitempty"`
	// Addresses lists all addresses that the store listened on. -N accepts each of them.
	Addresses []string `json:"addresses,omitempty"`
	// Clean is set if ebb verified at Since that nothing of the store remains on the host. Until then PD
	// must keep the Tombstone record, which prevents the old TiKV from rejoining.
	Clean bool `json:"clean,omitempty"`
	// Abandoned is set if Actor has chosen --cleanup=never, or if the old copy of a rebuild stays. The removal is
	// finished, but the host is not Clean.
	Abandoned bool `json:"abandoned,omitempty"`
	// Destroyed is set if the machine was unreachable when it was abandoned. ebb stops trying to reach it.
	Destroyed bool `json:"destroyed,omitempty"`
	// StartedOn identifies the machine, and is set before ebb deletes the first file of the store there. A
	// later run that finds no files uses it to verify that it has reached the same machine.
	StartedOn string `json:"started_on,omitempty"`
	// Instance is the store's entry in the topology, which is needed to tear down the host later.
	Instance *topology.Instance `json:"instance,omitempty"`
	Actor    string             `json:"actor"` // user@host
	Since    time.Time          `json:"since"`
	// Reason is the value of --reason.
	Reason string `json:"reason,omitempty"`
	// Items lists what the teardown has deleted or left. It is only displayed, and approves nothing.
	Items []HostItem `json:"items,omitempty"`
}

// A HostItem is a directory or a systemd unit of a removed store.
type HostItem struct {
	// Name is an absolute path, or the name of a unit.
	Name string `json:"name"`
	// Action is deleted, moved, disabled or left.
	Action string `json:"action"`
	// Unconfirmed is set if the action was planned, and ebb has not recorded its success.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// Bytes is the size of the store's files before the action, or 0 if it is unknown.
	Bytes   uint64 `json:"bytes,omitempty"`
	MovedTo string `json:"moved_to,omitempty"`
	// Kept names the entries that ebb did not recognize, and left in the directory. A long list is abbreviated.
	Kept string `json:"kept,omitempty"`
}

// The actions of a [HostItem].
const (
	ItemDeleted  = "deleted"
	ItemMoved    = "moved"
	ItemDisabled = "disabled"
	ItemLeft     = "left"
)

// key returns the store ID, because a store on another machine can reuse the address. For a node that PD
// had no record of, it returns the address. Such a record does not apply to any store.
func (h *RemovedHost) key() string {
	if h.ID == 0 {
		return h.Address
	}

	return h.ID.String()
}

// Of returns the record of a store, or the zero RemovedHost.
func (h RemovedHosts) Of(id cluster.StoreID) RemovedHost { return h[id.String()] }

// Find is like Of, but also finds the record of a store that PD had dropped before its teardown.
func (h RemovedHosts) Find(id cluster.StoreID, address string) RemovedHost {
	if dropped := h[address]; h.Of(id).ID == 0 || dropped.Since.After(h.Of(id).Since) {
		return dropped
	}

	return h.Of(id)
}

// IsClean reports whether the host of a store was verified clean after the store's last heartbeat.
func (h RemovedHosts) IsClean(store *cluster.Store) bool {
	host := h.Of(store.ID)
	return host.Clean && !store.LastHeartbeat.After(host.Since)
}

// FindRemoved returns a clean record that matches name, which can be an address, a store ID or a host.
func (h RemovedHosts) FindRemoved(name string) (RemovedHost, bool) {
	isName := func(other string) bool { return topology.SameAddress(other, name) }
	for _, host := range h {
		machine := cluster.HostOf(host.Address)
		names := append([]string{host.Address, host.Node, host.ID.String(), machine}, host.Addresses...)
		if host.Clean && slices.ContainsFunc(names, isName) {
			return host, true
		}
	}

	return RemovedHost{}, false
}

// ReadHosts reads all RemovedHost records. After an error, it also returns those that it could read.
func ReadHosts(ctx context.Context, keys Keys) (RemovedHosts, error) {
	all := make(RemovedHosts)
	err := Read(ctx, keys, hostPrefix, func(_ string, h RemovedHost) { all[h.key()] = h })

	return all, err
}

// Write stores the record.
func (h *RemovedHost) Write(ctx context.Context, keys Keys) error {
	return Write(ctx, keys, hostPrefix+h.key(), h)
}

// Validate implements [Value].
func (h *RemovedHost) Validate(id string) error {
	if id == "" || id != h.key() {
		return ErrKeyMismatch
	}

	if err := ValidateAddresses(append([]string{h.Address, h.Node}, h.Addresses...)...); err != nil {
		return err
	}

	if h.Instance == nil {
		return nil
	}

	if !h.Instance.Role.IsStore() {
		return fmt.Errorf("instance: role %.200q is not a store", h.Instance.Role)
	}

	if err := h.Instance.Validate(); err != nil {
		return fmt.Errorf("instance: %w", err)
	}

	return nil
}

// DestroyedHosts returns the names of the machines that were abandoned while unreachable. It leaves out a machine on which
// one of stores has sent a heartbeat since then, because a new machine has that address.
func (h RemovedHosts) DestroyedHosts(stores []cluster.Store) (hosts []string) {
	for _, record := range h {
		names := []string{cluster.HostOf(record.Address)}
		if record.Instance != nil {
			names = append(names, record.Instance.Host)
		}

		isReused := func(s cluster.Store) bool {
			return s.LastHeartbeat.After(record.Since) && slices.ContainsFunc(names, topology.SameHost(nil, cluster.HostOf(s.Address)))
		}

		if record.Destroyed && !slices.ContainsFunc(stores, isReused) {
			hosts = append(hosts, names...)
		}
	}

	return hosts
}
