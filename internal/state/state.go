// Package state stores ebb's own state for a cluster: locks, the audit log, and records of unfinished
// work. Any operator on any machine can therefore inspect, resume or revert an operation.
//
// The state consists of a few small keys below /ebb/ in PD's etcd, which TiCDC and BR also use. If PD's
// JSON gateway is disabled, a local file is used instead; see [FileKeys].
//
// An undo record is written before each change and deleted after the rollback, so a process can be killed
// at any time without leaving an unrecorded change.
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

// Prefix is the common prefix of all keys.
const Prefix = "/ebb/"

// Key prefixes. A store ID or an operation ID follows.
const (
	hostPrefix      = Prefix + "host/"
	operationPrefix = Prefix + "operation/"
	runningPrefix   = Prefix + "running/" // exists while the operation's process is alive
)

// Keys is the key-value storage for the state: PD's etcd, or a file.
type Keys interface {
	// List calls each for every key with the prefix, in key order.
	List(ctx context.Context, prefix string, each func(key string, value []byte)) error
	// Write sets a key. A nil value deletes it.
	Write(ctx context.Context, key string, value []byte) error
	// Swap sets key to value if it has the value old, and reports whether it did. A nil old requires
	// that the key is absent, and a nil value deletes the key. False means that another writer has
	// changed the key: a lost response is resolved by reading. After an error, the key may have
	// either value. Values must be JSON.
	Swap(ctx context.Context, key string, old, value []byte) (ok bool, err error)
	// Hold sets a key for the lifetime of this process: the key expires soon after the process dies. The
	// key must have the value was, or be absent if was is nil. Otherwise nothing changes and ok is false.
	// held ends when release is called or the key is lost.
	Hold(
		ctx context.Context, key string, value, was []byte,
	) (held context.Context, release func(), ok bool, err error)
}

// Read calls each for every valid value below a prefix. id is the part of the key after the prefix.
//
// A value that cannot be decoded or is not valid is skipped. If keys is an [InvalidKeyReporter], the key
// is reported to it. Otherwise Read returns an [*InvalidKeyError] after it has read all other values.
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

// Write stores value as JSON. A nil value deletes the key.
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

// Delete deletes a key. A missing key is not an error.
func Delete(ctx context.Context, keys Keys, key string) error { return Write(ctx, keys, key, nil) }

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
	// Destroyed is set if Actor has declared that the machine no longer exists. ebb then stops trying to
	// reach it. The host is still not Clean, because its disk may exist elsewhere.
	Destroyed bool `json:"destroyed,omitempty"`
	// BegunOn identifies the machine, and is set before ebb deletes the first file of the store there. A
	// later run that finds no files uses it to verify that it has reached the same machine.
	BegunOn string `json:"begun_on,omitempty"`
	// Instance is the store's entry in the topology, which is needed to tear down the host later.
	Instance *topology.Instance `json:"instance,omitempty"`
	Actor    string             `json:"actor"` // user@host
	Since    time.Time          `json:"since"`
}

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

// CleanOf reports whether the host of a store was verified clean after the store's last heartbeat.
func (h RemovedHosts) CleanOf(store *cluster.Store) bool {
	host := h.Of(store.ID)
	return host.Clean && !store.LastHeartbeat.After(host.Since)
}

// Removed returns a clean record that matches name, which can be an address, a store ID or a host.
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

// ReadHosts reads all RemovedHost records. After an error, it also returns those that it could read.
func ReadHosts(ctx context.Context, keys Keys) (RemovedHosts, error) {
	all := make(RemovedHosts)
	err := Read(ctx, keys, hostPrefix, func(_ string, h RemovedHost) {
		// Earlier versions used the address as the key, so a store can have two records. The newer one
		// wins.
		if !all[h.key()].Since.After(h.Since) {
			all[h.key()] = h
		}
	})

	return all, err
}

// Write stores the record.
func (h *RemovedHost) Write(ctx context.Context, keys Keys) error {
	return Write(ctx, keys, hostPrefix+h.key(), h)
}

// Operation is an entry of the audit log: one run of a command that changed the cluster, or tried to.
type Operation struct {
	ID     string     `json:"id"` // starts with the time, so IDs sort chronologically
	Verb   string     `json:"verb"`
	Actor  string     `json:"actor"` // user@host
	Stores []StoreRef `json:"stores,omitempty"`
	// Job is the ID of the job that the command has run, and Reason the value of --reason.
	Job    string `json:"job,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Ended is zero if the operation is running or its process died.
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended,omitzero"`
	// Result is the name of the exit code, or Running or CutOff.
	Result string `json:"result,omitempty"`
	Error  string `json:"error,omitempty"`
	// Goal is the target phase of a scale-in: "begun", "Tombstone" or "removed".
	Goal string `json:"goal,omitempty"`
	// Note records a decision of the user that no check could verify, or the speed that was restored.
	Note string `json:"note,omitempty"`
}

// Results of an operation that has not ended.
const (
	Running = "running"
	CutOff  = "cut off"
)

// StoreRef identifies a store even after PD has deleted its record.
type StoreRef struct {
	ID      cluster.StoreID `json:"id"`
	Address string          `json:"address,omitempty"`
}

const idTimeLayout = "20060102T150405.000"

// NewOperation returns an operation of the process h that starts at h.Since.
func NewOperation(h Holder, stores []StoreRef) *Operation {
	return &Operation{
		ID:     fmt.Sprintf("%s-%d", h.Since.Format(idTimeLayout), h.PID),
		Verb:   h.Verb,
		Actor:  h.Actor,
		Stores: stores,
		Began:  h.Since.Truncate(time.Second),
	}
}

// AddStores adds the stores that the operation does not list yet.
func (o *Operation) AddStores(stores []StoreRef) {
	o.Stores = lists.AppendNew(o.Stores, stores...)
}

// Begin adds the operation to the audit log, and marks it as running until end is called. To keep the log
// small, it first deletes entries beyond the last 100 or older than 90 days.
func (o *Operation) Begin(ctx context.Context, keys Keys, h Holder) (end func(), err error) {
	var before []string

	err = keys.List(ctx, operationPrefix, func(key string, _ []byte) { before = append(before, key) })
	for i, key := range before {
		if err == nil && (i <= len(before)-100 || key < operationPrefix+h.Since.AddDate(0, 0, -90).Format(idTimeLayout)) {
			err = Delete(ctx, keys, key)
		}
	}

	if err == nil {
		err = o.Write(ctx, keys)
	}

	if err != nil {
		return nil, err
	}

	_, end, ok, err := keys.Hold(ctx, runningPrefix+o.ID, h.encode(), nil)
	if err == nil && !ok { // the key is only shown in the audit log, so it does not stop the operation
		return func() {}, nil
	}

	return end, err
}

// End records the result of the operation, and at most 160 characters of the first line of cause, which
// may be nil.
func (o *Operation) End(ctx context.Context, keys Keys, at time.Time, result string, cause error) error {
	o.Ended, o.Result = at.UTC().Truncate(time.Second), result
	if cause != nil {
		o.Error, _, _ = strings.Cut(fmt.Sprintf("%.160s", cause), "\n")
	}

	return o.Write(ctx, keys)
}

// Write stores the operation in its current state.
func (o *Operation) Write(ctx context.Context, keys Keys) error {
	return Write(ctx, keys, operationPrefix+o.ID, o)
}

// Operations returns the audit log, oldest first. After an error, it also returns the entries that it
// could read.
func Operations(ctx context.Context, keys Keys) ([]Operation, error) {
	live := make(map[string]bool)
	unread := Read(ctx, keys, runningPrefix, func(id string, h Holder) { live[id] = !h.isDead() })
	var list []Operation

	err := Read(ctx, keys, operationPrefix, func(id string, o Operation) {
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
