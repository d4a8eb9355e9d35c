package fence

import (
	"ebb/internal/analysis/finding"
	"ebb/pdclient/cluster"
)

// A Verdict is the result of fencing a store.
type Verdict string

// An unreachable host and missing heartbeats do not prove that a store is dead; that case is NotFenced.
const (
	// FencedByHost means that the store is stopped and nothing on its machine can restart it.
	FencedByHost Verdict = "FENCED"
	// FencedByHook means that the hook powered off the machine, PD receives no heartbeat, and the machine
	// does not respond.
	FencedByHook Verdict = "FENCED-BY-HOOK"
	// Alive means that part of the store is still running, or that its machine responds after being
	// powered off.
	Alive Verdict = "ALIVE"
	// NotFenced means that the store may still be running.
	NotFenced Verdict = "UNREACHABLE-NOT-FENCED"
	// Fenceable means that the store could be fenced on its machine. It occurs only in a dry run.
	Fenceable Verdict = "FENCEABLE"
)

// An Outcome holds the verdict and the evidence for one store.
type Outcome struct {
	StoreID cluster.StoreID `json:"store_id"`
	Address string          `json:"address"`
	Verdict Verdict         `json:"verdict"`
	// Changed is set if ebb started to stop the unit or ran the hook.
	Changed bool              `json:"changed"`
	Checks  []finding.Finding `json:"checks"`
}
