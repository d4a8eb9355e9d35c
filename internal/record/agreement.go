package record

import (
	"context"
	"net"
	"time"
)

const agreements = Prefix + "agreed/" // the name of the store follows

// Agreement is what may be deleted with a store once it is Tombstone. It was shown, and agreed
// to, before the scale-in began. By the end of it, hours later, more could be deleted: an
// instance that shared a directory can have gone.
type Agreement struct {
	// Store is the id of the store, or its node in tiup where PD has no record of it.
	Store string `json:"store"`
	Node  string `json:"node"`
	// Command is the value of -N: the same command again means the same stores.
	Command string `json:"command"`
	Host    string `json:"host"`
	// Parts are the directories and exporters that may go from the host.
	Parts []string  `json:"parts"`
	Actor string    `json:"actor"` // user@host
	Since time.Time `json:"since"`
}

// Agreements are those of all stores, by their names.
type Agreements map[string]Agreement

// Of finds the agreement about a store; by its node if PD has lost the record of the store since.
func (a Agreements) Of(store, node string) (Agreement, bool) {
	found, known := a[store]
	if !known && store == node {
		for _, other := range a {
			if other.Node == node {
				return other, true
			}
		}
	}

	return found, known
}

// Named finds the agreement about a store by its id, its node or its host.
func (a Agreements) Named(name string) (Agreement, bool) {
	for _, found := range a {
		if host, _, _ := net.SplitHostPort(found.Node); found.Store == name || found.Node == name || host == name {
			return found, true
		}
	}

	return Agreement{}, false
}

// ReadAgreements reads what was agreed to, and is not done yet.
func ReadAgreements(ctx context.Context, keys Keys) (Agreements, error) {
	known := make(Agreements)
	err := Read(ctx, keys, agreements, func(store string, a Agreement) { known[store] = a })
	return known, err
}

// Write records an agreement in place of an earlier one.
func (a *Agreement) Write(ctx context.Context, keys Keys) error {
	return Write(ctx, keys, agreements+a.Store, a)
}

// EndAgreement drops the agreement about a store: everything is done, or the scale-in was
// cancelled.
func EndAgreement(ctx context.Context, keys Keys, store string) error {
	return Delete(ctx, keys, agreements+store)
}
