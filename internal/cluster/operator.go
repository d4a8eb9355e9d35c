package cluster

import (
	"slices"
	"strings"
	"time"
)

// Operator is a scheduling operation of PD on a region. PD returns operators as text.
// Fields that could not be parsed are zero; Text always has the whole text.
type Operator struct {
	RegionID RegionID `json:"region_id"`
	// Desc is the kind of operator, such as "replace-rule-offline-peer" or
	// "admin-remove-peer".
	Desc string `json:"desc"`
	// Brief is the change, such as "mv peer: store [4] to [5]".
	Brief string `json:"brief,omitempty"`
	// Kinds are the kinds according to PD: "admin", "region", "leader", "replica",
	// "merge", ...
	Kinds []string    `json:"kinds,omitempty"`
	Epoch RegionEpoch `json:"epoch"`
	// Status is RUNNING, SUCCESS, TIMEOUT, CANCEL, REPLACE or EXPIRED. It is "" in lists.
	// In records it is SUCCESS, TIMEOUT, or "" for any other end.
	Status      string        `json:"status,omitempty"`
	CreatedAt   time.Time     `json:"created_at"`
	StartedAt   time.Time     `json:"started_at"`
	FinishedAt  time.Time     `json:"finished_at"` // records only
	CurrentStep int           `json:"current_step"`
	Steps       []string      `json:"steps,omitempty"`
	Timeout     time.Duration `json:"timeout,omitempty"`
	Text        string        `json:"text"`
}

// TakesOff reports whether the operator takes the region's peer off a store: "mv peer:
// store [4] to [5]" or "rm peer: store [4]" (operator.Builder, PD 4.0 to master).
func (o *Operator) TakesOff(store StoreID) bool {
	for _, change := range []string{"mv peer: store [", "rm peer: store ["} {
		if list, ok := strings.CutPrefix(o.Brief, change); ok {
			list, _, _ = strings.Cut(list, "]")
			return slices.Contains(strings.Fields(list), store.String())
		}
	}

	return false
}

// MovesLeaderOnly reports whether the region's peers stay as they are. PD says "region"
// where peers change, beside "leader" where the leader has to go first.
func (o *Operator) MovesLeaderOnly() bool {
	return slices.Contains(o.Kinds, "leader") && !slices.ContainsFunc(o.Kinds, func(kind string) bool {
		return slices.Contains([]string{"region", "merge", "split", "replica"}, kind)
	})
}
