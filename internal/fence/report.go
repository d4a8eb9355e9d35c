package fence

import (
	"ebb/internal/finding"
	"ebb/pdclient/cluster"
)

// Verdict is how the fencing of a store ended.
type Verdict string

// Verdicts: a host that does not answer and a store that sends no heartbeat are unknown, not dead.
const (
	// FencedByHost: the store does not run, and nothing on its machine starts it again.
	FencedByHost Verdict = "FENCED"
	// FencedByHook: the fence hook says that the machine is off, PD receives no heartbeat, and the
	// machine does not answer.
	FencedByHook Verdict = "FENCED-BY-HOOK"
	// Alive: something of the store still runs, or its machine answers although it was switched off.
	Alive Verdict = "ALIVE"
	// NotFenced: it is not known whether the store still runs.
	NotFenced Verdict = "UNREACHABLE-NOT-FENCED"
	// Fenceable comes up in a dry run only: the store could be fenced on its machine.
	Fenceable Verdict = "FENCEABLE"
)

// Report is what fencing has found out about one store.
type Report struct {
	StoreID cluster.StoreID `json:"store_id"`
	Address string          `json:"address"`
	Verdict Verdict         `json:"verdict"`
	// Changed: ebb has begun to stop and mask the unit, or has called the hook.
	Changed bool              `json:"changed"`
	Checks  []finding.Finding `json:"checks"`
}
