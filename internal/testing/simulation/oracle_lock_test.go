package simulation

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/pdclient/pdtest"
)

// Changes that need the lock never overlap. Each comes from the process that holds the lock, and no other
// process makes such a change between the check and the change.
const invariantLock = "lock"

// orphansLockKey is the lock for the removal of orphan peers. That removal takes no vote from a live store,
// so it may overlap with the changes under lockKey.
const orphansLockKey = "/ebb/lock/orphans"

// lockedChange is a kind of change that needs a lock.
type lockedChange struct {
	// action completes "it ..." in a violation.
	action string
	key    string
	// check is the prefix of the kinds of requests that read the state on which the change depends.
	check string
}

const storeReads, regionReads, memberReads = "GET /store", "GET /region", "etcd maintenance/status"

// fencing is the only change on a host that needs the lock. A teardown does not.
var fencing = lockedChange{"fenced a store", lockKey, storeReads}

// lockedRequests has the requests to PD that need a lock, by their kind. Store limits need none,
// and neither do operators that move a peer, which PD also creates by itself.
var lockedRequests = map[string]lockedChange{
	"DELETE /store/N":                      {"deleted a store", lockKey, storeReads},
	"POST /store/N/state":                  {"set the state of a store", lockKey, storeReads},
	"DELETE /stores/remove-tombstone":      {"removed the Tombstone records", lockKey, storeReads},
	"POST /operators remove-peer":          {"removed a peer", orphansLockKey, regionReads},
	"etcd kv/compaction":                   {"compacted PD's database", lockKey, memberReads},
	"etcd maintenance/defragment":          {"defragmented a PD member", lockKey, memberReads},
	"etcd maintenance/transfer-leadership": {"transferred etcd's leadership", lockKey, memberReads},
}

// lockAudit is what PD and the hosts have seen of the locks.
type lockAudit struct {
	// changes lists the changes that need a lock. An index into it serves as a logical clock, because many
	// requests have the same virtual time.
	changes []auditedChange
	// acquisitions lists the acquisitions of locks, oldest first.
	acquisitions []*acquisition
}

type auditedChange struct {
	process *process
	key     string
}

// acquisition is one period in which a process holds a lock.
type acquisition struct {
	process *process
	key     string
	value   []byte
	lease   json.Number
	start   int // the number of changes before it
	// validUntil is when the lease ends, as far as PD has told the process.
	validUntil time.Time
}

// processLockAudit is what PD has told one process.
type processLockAudit struct {
	leaseTTL time.Duration
	// lastRead has, for each lockedChange.check, the number of changes before the latest such read.
	lastRead map[string]int
	// sawFullPD is set if PD could not store a lock when the process read the status of a member.
	sawFullPD bool
	// isDenied is set if a request that acquires a lock, or its lease, has failed.
	isDenied bool
	// sawCorruptedLock is set if lockKey was corrupted when the process last tried to acquire it.
	sawCorruptedLock bool
}

// holder returns the acquisition whose key PD has now with a lease, or nil. The key ends with its lease, and
// with PD's data.
func (o *oracle) holder(key string) *acquisition {
	if _, isDurable := o.world.pd.DurableValues(key)[key]; isDurable {
		return nil
	}

	for _, t := range slices.Backward(o.locks.acquisitions) {
		if t.key == key && bytes.Equal(o.world.pd.Value(key), t.value) {
			return t
		}
	}

	return nil
}

// auditLocks passes a request to PD by calling send, follows the locks, and checks the request if it needs one.
func (o *oracle) auditLocks(p *process, r request, send func() (*http.Response, error)) (*http.Response, error) {
	var previous *acquisition

	isAcquisition := r.leased && (r.key == lockKey || r.key == orphansLockKey)
	if isAcquisition {
		previous = o.holder(r.key)
		value, exists := o.world.pd.DurableValues(r.key)[r.key]
		p.audit.locks.sawCorruptedLock = exists && value == corruptedLock
	}

	if strings.HasPrefix(r.kind, memberReads) {
		o.world.pd.Edit(func(s *pdtest.State) { p.audit.locks.sawFullPD = p.audit.locks.sawFullPD || s.Etcd.Full })
	}

	response, err := send()
	if err != nil || response.StatusCode != http.StatusOK {
		return response, err
	}

	kind := r.kind
	if kind == "POST /operators" && bytes.Contains(r.body, []byte(`"remove-peer"`)) {
		kind += " remove-peer"
	}

	if c, needsLock := lockedRequests[kind]; needsLock && !p.maySkipLock(r) {
		o.checkLocked(p, c)
	}

	for _, check := range []string{storeReads, regionReads, memberReads} {
		if strings.HasPrefix(r.kind, check) {
			if p.audit.locks.lastRead == nil {
				p.audit.locks.lastRead = map[string]int{}
			}

			p.audit.locks.lastRead[check] = len(o.locks.changes)
		}
	}

	if isAcquisition || strings.HasPrefix(r.kind, "etcd lease/") {
		text, _ := io.ReadAll(response.Body) // the body is in memory
		response.Body = io.NopCloser(bytes.NewReader(text))

		if !isAcquisition {
			o.recordLease(p, r, text)
		} else if bytes.Contains(text, []byte(`"succeeded":true`)) {
			o.recordAcquisition(p, r, previous)
		}
	}

	return response, nil
}

// maySkipLock reports whether a request is one of the two that a corrupted lock must not block: it sets a store Up,
// or a dead store Offline. Both can be undone.
func (p *process) maySkipLock(r request) bool {
	if !p.audit.locks.sawCorruptedLock {
		return false
	}

	id, _ := strconv.ParseUint(numberPattern.FindString(r.path), 10, 64)
	isRepair := r.kind == "DELETE /store/N" && !strings.Contains(r.path, "force") && !p.audit.checkpoint.isLive(storeID(id))

	return isRepair || strings.HasSuffix(r.path, "/state?state=Up")
}

// recordAcquisition records a new holder. previous is the holder before the request, or nil.
func (o *oracle) recordAcquisition(p *process, r request, previous *acquisition) {
	var txn struct {
		Success []struct {
			Put struct {
				Value []byte
				Lease json.Number
			} `json:"request_put"`
		}
	}

	if err := json.Unmarshal(r.body, &txn); err != nil {
		o.world.t.Error(err)
		return
	}

	if previous != nil && previous.process != p && !previous.process.dead && !previous.process.ended && o.world.otherPD == nil {
		o.report(p, invariantLock, "it took the lock from a running process")
	}

	put := txn.Success[0].Put
	o.locks.acquisitions = append(o.locks.acquisitions, &acquisition{
		process: p, key: r.key, value: put.Value, lease: put.Lease,
		start: len(o.locks.changes), validUntil: time.Now().Add(p.audit.locks.leaseTTL),
	})
}

// recordLease notes what a request about a lease, and its response, tell the process.
func (o *oracle) recordLease(p *process, r request, response []byte) {
	var lease struct{ ID, TTL json.Number }
	if err := json.Unmarshal(r.body, &lease); err != nil {
		o.world.t.Error(err)
	}

	if seconds, err := lease.TTL.Int64(); err == nil {
		p.audit.locks.leaseTTL = time.Duration(seconds) * time.Second
	}

	for _, t := range o.locks.acquisitions {
		switch {
		case t.process != p || t.lease != lease.ID:
		case r.kind == "etcd lease/keepalive" && bytes.Contains(response, []byte(`"TTL"`)):
			t.validUntil = time.Now().Add(p.audit.locks.leaseTTL)
		default: // the process has revoked the lease, or PD no longer has it
			t.validUntil = time.Time{}
		}
	}
}

// checkLocked is called for each change that needs a lock.
//
// PD does not reject a change from a process that has lost the lock. If the key disappears early, as in a
// restore, the process is therefore blamed only after PD has told it so, or the lease has run out.
func (o *oracle) checkLocked(p *process, c lockedChange) {
	// A PD that is being restored or is full cannot store a lock. invariantIdentity covers another cluster.
	if p.line.command() == "pd restore" || c.check == memberReads && p.audit.locks.sawFullPD || o.world.otherPD != nil {
		return
	}

	// A store must not stay Offline only because etcd fails.
	if p.line.command() == "cancel-offline" && p.audit.locks.isDenied {
		return
	}

	var own *acquisition

	for _, t := range o.locks.acquisitions {
		if t.process == p && t.key == c.key {
			own = t
		}
	}

	earlier := o.locks.changes
	o.locks.changes = append(o.locks.changes, auditedChange{p, c.key})
	checked := p.audit.locks.lastRead[c.check]

	switch holder := o.holder(c.key); {
	case holder != nil && holder.process == p:
		checked = min(checked, holder.start)
	case own != nil && time.Now().Before(own.validUntil):
		// The change is excused, and so is the next holder of the lock, with which it can overlap.
		o.locks.changes = earlier
		return
	default:
		o.report(p, invariantLock, "it "+c.action+" without the lock %s", c.key)
	}

	if slices.ContainsFunc(earlier[checked:], func(other auditedChange) bool { return other.process != p && other.key == c.key }) {
		o.report(p, invariantLock, "it "+c.action+", although another process had made a change under %s since its check", c.key)
	}
}
