// Package state keeps what ebb does in a cluster, and what it still owes there, so that
// whoever comes next sees it from any machine, and can go on with it or take it back.
//
// The record is a few small keys below /ebb/ in PD's etcd, beside those of TiCDC and BR.
// Where PD's JSON gateway is off, a file on this machine serves; see FileKeys.
//
// A debt is written before the change that makes it, and deleted when it is paid. So a
// process that is killed at any moment leaves nothing, or a debt that another one finds.
package state

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Prefix is where all keys of the record are.
const Prefix = "/ebb/"

// The name of a store, or the id of an operation, follows each of these.
const (
	hosts      = Prefix + "host/"
	operations = Prefix + "operation/"
	running    = Prefix + "running/" // the operations whose processes live
)

// Keys is where a record is: PD's etcd, or a file.
type Keys interface {
	// List calls each for the keys with a prefix, in their order.
	List(ctx context.Context, prefix string, each func(key string, value []byte)) error
	// Write puts a key; nil deletes it.
	Write(ctx context.Context, key string, value []byte) error
	// Swap sets key to value if it has the value old, and reports whether it did. A nil old requires
	// that the key is absent, and a nil value deletes the key. False means that another writer has
	// changed the key: a lost response is resolved by reading. After an error, the key may have
	// either value. Values must be JSON.
	Swap(ctx context.Context, key string, old, value []byte) (ok bool, err error)
	// Hold puts a key that ends with this process, at the latest after some seconds. If
	// the key exists with another value than was, nothing is changed and ok is false; was
	// is nil for a key that must not exist. held ends at release, or when the key was lost.
	Hold(
		ctx context.Context, key string, value, was []byte,
	) (held context.Context, release func(), ok bool, err error)
}

// Read calls each for the valid values below a prefix, with what follows the prefix in their keys.
//
// A value that cannot be decoded or is not valid is skipped. If keys is an [InvalidKeyReporter], it
// is told. Otherwise Read returns an [*InvalidKeyError], after it has read all other values.
func Read[T any, P Value[T]](ctx context.Context, keys Keys, prefix string, each func(id string, value T)) error {
	var unreported error

	err := keys.List(ctx, prefix, func(key string, text []byte) {
		var value T

		id := strings.TrimPrefix(key, prefix)

		err := json.Unmarshal(text, &value)
		if err == nil {
			err = P(&value).Validate(id)
		}

		if err == nil {
			each(id, value)
			return
		}

		if reporter, ok := keys.(InvalidKeyReporter); ok {
			reporter.ReportInvalidKey(&InvalidKeyError{key, err})
		} else {
			unreported = &InvalidKeyError{key, err}
		}
	})
	if err == nil {
		err = unreported
	}

	if err != nil {
		return fmt.Errorf("read the record of ebb: %w", err)
	}

	return nil
}

// Write writes a value; nil deletes it.
func Write(ctx context.Context, keys Keys, key string, value any) (err error) {
	var text []byte
	if value != nil {
		text, err = json.Marshal(value)
	}

	if err == nil {
		err = keys.Write(ctx, key, text)
	}

	if err != nil {
		return fmt.Errorf("write the record of ebb: %w", err)
	}

	return nil
}

// Delete deletes a value.
func Delete(ctx context.Context, keys Keys, key string) error { return Write(ctx, keys, key, nil) }

// RemovedHosts are those of removed stores, by key.
type RemovedHosts map[string]RemovedHost

// RemovedHost is the host of a store that is in no topology any more.
type RemovedHost struct {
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
func (h *RemovedHost) key() string {
	if h.ID == 0 {
		return h.Address
	}

	return h.ID.String()
}

// Of is what is known of the host of a store; its ID is 0 if that is nothing.
func (h RemovedHosts) Of(id cluster.StoreID) RemovedHost { return h[id.String()] }

// CleanOf reports whether the host of a store was seen clean after the store ran there.
func (h RemovedHosts) CleanOf(store *cluster.Store) bool {
	host := h.Of(store.ID)
	return host.Clean && !store.LastHeartbeat.After(host.Since)
}

// Removed finds the store that was removed under this name: one of its addresses, its id, or its
// host for all stores there.
func (h RemovedHosts) Removed(name string) (RemovedHost, bool) {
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

// ReadHosts reads what is known of hosts. Beside an error it returns those that can be read.
func ReadHosts(ctx context.Context, keys Keys) (RemovedHosts, error) {
	all := make(RemovedHosts)
	err := Read(ctx, keys, hosts, func(_ string, h RemovedHost) {
		// Earlier versions wrote under the address, so there can be two of one store.
		if !all[h.key()].Since.After(h.Since) {
			all[h.key()] = h
		}
	})

	return all, err
}

// Write records what is known of a host.
func (h *RemovedHost) Write(ctx context.Context, keys Keys) error {
	return Write(ctx, keys, hosts+h.key(), h)
}

// Operation is one run of a command that changed something, or tried to.
type Operation struct {
	ID     string     `json:"id"` // begins with the time
	Verb   string     `json:"verb"`
	Actor  string     `json:"actor"` // user@host
	Stores []StoreRef `json:"stores,omitempty"`
	// Job is the ID of the job that the command has run, and Reason the value of --reason.
	Job    string `json:"job,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Ended is zero for an operation that runs, or was cut off.
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended,omitzero"`
	// Result is the name of the exit code, or Running or CutOff.
	Result string `json:"result,omitempty"`
	Error  string `json:"error,omitempty"`
	// Goal is what a scale-in has reached when it is done: begun, Tombstone or removed.
	Goal string `json:"goal,omitempty"`
	// Note is what a person has decided that no check could settle, or the speed that was restored.
	Note string `json:"note,omitempty"`
}

// Results of an operation that has not ended.
const (
	Running = "running"
	CutOff  = "cut off"
)

// StoreRef names a store, also when PD has forgotten it.
type StoreRef struct {
	ID      cluster.StoreID `json:"id"`
	Address string          `json:"address,omitempty"`
}

const idTime = "20060102T150405.000"

// NewOperation is an operation that begins now.
func NewOperation(h Holder, stores []StoreRef) *Operation {
	return &Operation{
		ID:     fmt.Sprintf("%s-%d", h.Since.Format(idTime), h.PID),
		Verb:   h.Verb,
		Actor:  h.Actor,
		Stores: stores,
		Began:  h.Since.Truncate(time.Second),
	}
}

// AddStores adds the stores that the operation does not have yet.
func (o *Operation) AddStores(stores []StoreRef) {
	o.Stores = lists.AppendNew(o.Stores, stores...)
}

// Begin records that an operation begins, and that its process lives until end is called. It drops
// operations beyond 100 or 90 days, so that the record stays small.
func (o *Operation) Begin(ctx context.Context, keys Keys, h Holder) (end func(), err error) {
	var before []string

	err = keys.List(ctx, operations, func(key string, _ []byte) { before = append(before, key) })
	for i, key := range before {
		if err == nil && (i <= len(before)-100 || key < operations+h.Since.AddDate(0, 0, -90).Format(idTime)) {
			err = Delete(ctx, keys, key)
		}
	}

	if err == nil {
		err = o.Write(ctx, keys)
	}

	if err != nil {
		return nil, err
	}

	_, end, ok, err := keys.Hold(ctx, running+o.ID, h.text(), nil)
	if err == nil && !ok { // the key is only shown in the audit log, so it does not stop the operation
		return func() {}, nil
	}

	return end, err
}

// End records how an operation has ended: of an error, the beginning of its first line.
func (o *Operation) End(ctx context.Context, keys Keys, at time.Time, result string, cause error) error {
	o.Ended, o.Result = at.UTC().Truncate(time.Second), result
	if cause != nil {
		o.Error, _, _ = strings.Cut(fmt.Sprintf("%.160s", cause), "\n")
	}

	return o.Write(ctx, keys)
}

// Write records an operation as it is.
func (o *Operation) Write(ctx context.Context, keys Keys) error {
	return Write(ctx, keys, operations+o.ID, o)
}

// Operations returns the latest operations, in the order in which they began. Beside an error
// it returns those that can be read.
func Operations(ctx context.Context, keys Keys) ([]Operation, error) {
	live := make(map[string]bool)
	unread := Read(ctx, keys, running, func(id string, h Holder) { live[id] = !h.dead() })
	var list []Operation

	err := Read(ctx, keys, operations, func(id string, o Operation) {
		switch {
		case !o.Ended.IsZero():
		case live[id]:
			o.Result = Running
		default:
			o.Result = CutOff
		}

		list = append(list, o)
	})

	return list, errors.Join(err, unread)
}
