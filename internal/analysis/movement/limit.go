package movement

import (
	"slices"

	"ebb/pdclient/cluster"
)

// LimitKind is why ebb has lowered a store limit.
type LimitKind string

// The kinds of limits. Each is a noun for a sentence.
const (
	PauseLimit  LimitKind = "pause"
	CordonLimit LimitKind = "cordon"
)

// OwnLimit is a store limit that ebb has lowered, and that PD has.
type OwnLimit struct {
	Kind   LimitKind         `json:"limit_kind"`
	Stores []cluster.StoreID `json:"stores"`
	// Actor is who has set the limit, as user@host, or "" if that is unknown.
	Actor string `json:"actor,omitempty"`
	// IsBlocking is set if the limit should yield, for example to a repair. IsLeftOver is set if it has ended. In both
	// cases, Reason is a clause that says why.
	IsBlocking bool   `json:"blocking,omitempty"`
	IsLeftOver bool   `json:"left_over,omitempty"`
	Reason     string `json:"reason,omitempty"`
}

// Stops reports whether the limit lets no Region leave a store.
func (l *OwnLimit) Stops(id cluster.StoreID) bool {
	return l.Kind == PauseLimit && slices.Contains(l.Stores, id)
}

func (l *OwnLimit) String() string {
	return "ebb's " + string(l.Kind) + " of " + cluster.StoresText(l.Stores)
}
