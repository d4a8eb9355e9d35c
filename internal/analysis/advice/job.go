package advice

import (
	"fmt"
	"slices"
	"strings"

	"ebb/pdclient/cluster"
)

// RunningJob is a job that a process is running.
type RunningJob struct {
	ID    string `json:"job"`
	Actor string `json:"actor"` // who runs it, as user@host
}

// String returns "job ID (run by user@host)".
func (j RunningJob) String() string { return "job " + j.ID + " (run by " + j.Actor + ")" }

// A Cancellation keeps ebb from removing a store, unless the command overrides it.
type Cancellation struct {
	// ID is the value for --override.
	ID    string
	Store cluster.StoreID
	// Text names who has cancelled the store, and why.
	Text string
}

// OverrideCancellations adds to a removal the overrides that its stores need. preface names the cancellations, and must
// precede the command. It is "" if the stores have none.
func OverrideCancellations(c Command, all []Cancellation) (preface string, _ Command) {
	var ids, reasons []string

	for _, one := range all {
		if slices.Contains(c.Stores, one.Store) {
			ids = append(ids, one.ID)
			reasons = append(reasons, fmt.Sprintf("store %d is protected: %s", one.Store, one.Text))
		}
	}

	isRemoval := slices.Contains([]Action{ForceRemove, Prune, ScaleIn}, c.Action)
	if len(ids) == 0 || !isRemoval || !c.IsAvailable() {
		return "", c
	}

	return strings.Join(reasons, "; ") + "; to override: ", c.With(Override(ids...))
}
