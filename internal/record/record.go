// Package record keeps what ebb does in a cluster, and what it still owes there, so that
// whoever comes next sees it from any machine, and can go on with it or take it back.
//
// The record is a few small keys below /ebb/ in PD's etcd, beside those of TiCDC and BR.
// Where PD's JSON gateway is off, a file on this machine serves; see File.
//
// A debt is written before the change that makes it, and deleted when it is paid. So a
// process that is killed at any moment leaves nothing, or a debt that another one finds.
package record

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"ebb/internal/cluster"
	"ebb/topology"
)

// Prefix is where all keys of the record are.
const Prefix = "/ebb/"

const hosts = Prefix + "host/" // the id of the store follows

// Keys is where a record is: PD's etcd, or a file.
type Keys interface {
	// List calls each for the keys with a prefix, in their order.
	List(ctx context.Context, prefix string, each func(key string, value []byte)) error
	// Write puts a key; nil deletes it.
	Write(ctx context.Context, key string, value []byte) error
	// Hold puts a key that ends with this process, at the latest after some seconds. If
	// the key exists with another value than was, nothing is changed and ok is false; was
	// is nil for a key that must not exist. held ends at release, or when the key was lost.
	Hold(ctx context.Context, key string, value, was []byte) (held context.Context, release func(), ok bool, err error)
}

// Read calls each for the values below a prefix, with what follows the prefix in their
// keys. A later version may have written what this one cannot read: that is an error, after
// all the others were read.
func Read[T any](ctx context.Context, keys Keys, prefix string, each func(id string, value T)) error {
	var unreadable error
	err := keys.List(ctx, prefix, func(key string, text []byte) {
		var value T
		if err := json.Unmarshal(text, &value); err != nil {
			unreadable = fmt.Errorf("%s: %w", key, err)
			return
		}

		each(strings.TrimPrefix(key, prefix), value)
	})

	if err = cmp.Or(err, unreadable); err != nil {
		return fmt.Errorf("read the record of ebb: %w", err)
	}

	return nil
}

// Write writes a value.
func Write(ctx context.Context, keys Keys, key string, value any) error {
	text, err := json.Marshal(value)
	if err == nil {
		err = keys.Write(ctx, key, text)
	}

	if err != nil {
		return fmt.Errorf("write the record of ebb: %w", err)
	}

	return nil
}

// Delete deletes a value.
func Delete(ctx context.Context, keys Keys, key string) error {
	if err := keys.Write(ctx, key, nil); err != nil {
		return fmt.Errorf("write the record of ebb: %w", err)
	}

	return nil
}

// Hosts are those of removed stores, by key.
type Hosts map[string]Host

// Host is the host of a store that is in no topology any more.
type Host struct {
	Address string          `json:"address"`        // of the store
	Node    string          `json:"node,omitempty"` // its id in tiup
	ID      cluster.StoreID `json:"store_id,omitempty"`
	// Addresses are all that the store listened on. -N takes each of them.
	Addresses []string `json:"addresses,omitempty"`
	// Clean is set when ebb has seen at Since that nothing of the store is left there. Until
	// then PD has to keep its record of the store: without it the old TiKV could join again.
	Clean bool `json:"clean,omitempty"`
	// Destroyed is the word of Actor that the machine does not exist any more. That ends the questions
	// about it, but the host is not Clean: its disk can be anywhere.
	Destroyed bool `json:"destroyed,omitempty"`
	// BegunOn is the machine, and set before ebb deletes the first file of the store there. A later run
	// that finds nothing then knows whether this was the right one.
	BegunOn string `json:"begun_on,omitempty"`
	// Instance is what the topology had, so that the host can be cleaned later.
	Instance *topology.Instance `json:"instance,omitempty"`
	Actor    string             `json:"actor"` // user@host
	Since    time.Time          `json:"since"`
}

// key is the id of the store: another store, on another machine, can get its address. A node of
// which PD had no record has its address only, and that says nothing about any store.
func (h *Host) key() string {
	if h.ID == 0 {
		return h.Address
	}

	return h.ID.String()
}

// Of is what is known of the host of a store; its ID is 0 if that is nothing.
func (h Hosts) Of(id cluster.StoreID) Host { return h[id.String()] }

// CleanOf reports whether the host of a store was seen clean after the store ran there.
func (h Hosts) CleanOf(store *cluster.Store) bool {
	host := h.Of(store.ID)
	return host.Clean && !store.LastHeartbeat.After(host.Since)
}

// Removed finds the store that was removed under this name: one of its addresses, its id, or its
// host for all stores there.
func (h Hosts) Removed(name string) (Host, bool) {
	isName := func(other string) bool { return topology.SameAddress(other, name) }
	for _, host := range h {
		machine, _, _ := net.SplitHostPort(host.Address)
		names := append([]string{host.Address, host.Node, host.ID.String(), machine}, host.Addresses...)
		if host.Clean && slices.ContainsFunc(names, isName) {
			return host, true
		}
	}

	return Host{}, false
}

// ReadHosts reads what is known of hosts. Beside an error it returns those that can be read.
func ReadHosts(ctx context.Context, keys Keys) (Hosts, error) {
	known := make(Hosts)
	err := Read(ctx, keys, hosts, func(_ string, h Host) {
		// Earlier versions wrote under the address, so there can be two of one store.
		if !known[h.key()].Since.After(h.Since) {
			known[h.key()] = h
		}
	})

	return known, err
}

// Write records what is known of a host.
func (h *Host) Write(ctx context.Context, keys Keys) error {
	return Write(ctx, keys, hosts+h.key(), h)
}
