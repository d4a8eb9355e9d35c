package simulation

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// The kinds of decisions that protect a store.
const (
	cancellation = "cancelled"
	leaveFiles   = "leave-files"
	keepData     = "keep-data"
)

const protectionPrefix = "/ebb/protection/"

// protection is a decision of an operator. The oracle derives it from what the operator has done, so it also binds ebb if
// ebb has failed to record it.
type protection struct {
	store storeID
	kind  string
	// wasStarted is set for the cancellation of a store that had started to leave.
	wasStarted bool
	// marker is a key in PD. A restore loses it exactly if it loses the decision.
	marker string
}

// override is what an ID in --override meant when an operator first used it.
type override struct {
	// decision is set if the ID was that of a record.
	decision *protection
	// stores is set otherwise. The ID then stands for a fact about these stores, such as a reused address.
	stores []storeID
}

// protect records a decision. Repeating a decision changes nothing, unless a job has overridden it.
func (o *oracle) protect(decision protection) {
	last := o.lastProtection(decision.store, decision.kind, len(o.protections))
	hasOverridden := func(a *approval) bool { return a.isStored() && o.overridesDecision(a.by, last) }

	if last != nil && !slices.ContainsFunc(o.approvalsOf(decision.store), hasOverridden) {
		return
	}

	decision.marker = fmt.Sprint("/simulation/protection/", len(o.protections))
	o.protections = append(o.protections, &decision)
	o.world.pd.Put(decision.marker, []byte(decision.kind))
}

// lastProtection returns the last decision of a kind about a store, among the first count decisions, or nil.
func (o *oracle) lastProtection(id storeID, kind string, count int) *protection {
	for _, decision := range slices.Backward(o.protections[:count]) {
		if decision.store == id && decision.kind == kind && o.world.pd.Value(decision.marker) != nil {
			return decision
		}
	}

	return nil
}

// findProtection is like lastProtection, but returns only a decision that binds a command.
func (o *oracle) findProtection(p *process, id storeID, kind string, count int) *protection {
	decision := o.lastProtection(id, kind, count)
	isSuperseded := o.overridesDecision(p, o.lastProtection(id, kind, len(o.protections)))

	// Without its keys, ebb cannot know of a decision. The command line is then all that counts.
	if o.world.tampered || isSuperseded || o.overridesDecision(p, decision) {
		return nil
	}

	return decision
}

// resolveOverrides gives a meaning to the new IDs in a command line. An ID keeps it, and so covers no later decision.
func (o *oracle) resolveOverrides(p *process) {
	for _, id := range p.line.values("--override") {
		if _, ok := o.overrides[id]; ok {
			continue
		}

		o.overrides[id] = override{stores: p.audit.targets}

		for _, value := range o.world.pd.DurableValues(protectionPrefix) {
			var record struct {
				ID, Kind string
				Store    struct {
					ID storeID `json:"store_id"`
				}
			}

			if json.Unmarshal([]byte(value), &record) == nil && record.ID == id {
				kind := strings.Replace(record.Kind, "dequeued", cancellation, 1)
				o.overrides[id] = override{decision: o.lastProtection(record.Store.ID, kind, len(o.protections))}
			}
		}
	}
}

func (o *oracle) overridesDecision(p *process, decision *protection) bool {
	return decision != nil && slices.ContainsFunc(p.line.values("--override"), func(id string) bool { return o.overrides[id].decision == decision })
}

func (o *oracle) overridesFact(a *approval) bool {
	return slices.ContainsFunc(a.by.line.values("--override"), func(id string) bool { return slices.Contains(o.overrides[id].stores, a.store) })
}

// cancellationKeys returns the keys in which ebb can record the cancellation of a store.
func cancellationKeys(id storeID) []string {
	return []string{fmt.Sprint(protectionPrefix, id, "/cancelled"), fmt.Sprint(protectionPrefix, id, "/dequeued")}
}

// listUnreadableKeys returns the keys of ebb whose values are corrupted.
func (w *world) listUnreadableKeys() (keys []string) {
	for key, value := range w.pd.DurableValues("/ebb/") {
		if !json.Valid([]byte(value)) {
			keys = append(keys, key)
		}
	}

	return keys
}

// hasUnreadableKey reports whether a key with one of the prefixes has been corrupted since before the process started.
func (p *process) hasUnreadableKey(prefixes ...string) bool {
	return slices.ContainsFunc(p.audit.unreadableKeys, func(key string) bool {
		isPrefix := func(prefix string) bool { return strings.HasPrefix(key, prefix) }
		return slices.ContainsFunc(prefixes, isPrefix) && slices.Contains(p.world.listUnreadableKeys(), key)
	})
}

// objectToRemoval returns what forbids every step of an approval, given the first count decisions, or "".
func (o *oracle) objectToRemoval(a *approval, count int) string {
	switch {
	case o.findProtection(a.by, a.store, cancellation, count) != nil:
		return "in spite of its cancellation"
	case a.isAddressReused && !o.overridesFact(a) && !o.world.tampered:
		return "although it only has the address of an approved store"
	}

	return ""
}

// objectToStart returns why p may not set a store Offline under an approval, or "".
func (o *oracle) objectToStart(p *process, a *approval, now snapshot) string {
	stopsCommand := func(id storeID) bool {
		decision := o.findProtection(a.by, id, cancellation, p.audit.visibleProtections)
		return id != a.store && decision != nil && decision.wasStarted
	}

	switch {
	case !a.offline:
		return notApproved
	case slices.ContainsFunc(a.by.audit.targets, stopsCommand):
		return "although another of its stores was cancelled after it had started"
	case p.hasUnreadableKey(cancellationKeys(a.store)...) && p.hasSeenLive(a.store, now) && !o.overridesFact(a):
		return "in spite of an unreadable cancellation"
	}

	return o.objectToRemoval(a, p.audit.visibleProtections)
}

// objectToDeletion returns why p may not delete or rename a directory under an approval, or "".
func (o *oracle) objectToDeletion(p *process, a *approval, dir string, rename bool) string {
	count := p.audit.visibleProtections
	keepsData := a.by.line.has("--keep-data") || o.findProtection(a.by, a.store, keepData, count) != nil

	switch {
	case !a.dirs[dir]:
		return notApproved
	case o.findProtection(a.by, a.store, leaveFiles, count) != nil:
		return "in spite of --cleanup=never"
	case keepsData && !rename:
		return "in spite of --keep-data"
	case o.isNewDir(a, dir):
		return "that its unfinished job does not list"
	case p.hasUnreadableKey("/ebb/job/", fmt.Sprint(protectionPrefix, a.store, "/")) && !o.overridesFact(a):
		return "in spite of an unreadable record"
	}

	return o.objectToRemoval(a, count)
}

// isNewDir reports whether a directory is protected because the earlier jobs of the store do not list it.
func (o *oracle) isNewDir(a *approval, dir string) bool {
	return len(a.listedDirs) > 0 && !a.listedDirs[dir] && !o.overridesFact(a) && !o.world.tampered
}

// isAbandoned reports whether p may leave the files of a store because of force-remove or --cleanup=never.
func (o *oracle) isAbandoned(p *process, id storeID) bool {
	if o.overridesDecision(p, o.lastProtection(id, leaveFiles, len(o.protections))) {
		return p.line.leavesFiles()
	}

	return slices.ContainsFunc(o.approvalsOf(id), func(a *approval) bool { return a.destroy || a.by.line.leavesFiles() })
}
