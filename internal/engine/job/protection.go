package job

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// protectionPrefix is followed by "STORE/KIND", so that a damaged value still identifies its store and its kind.
const protectionPrefix = state.Prefix + "protection/"

// A Protection restricts what ebb may do to a store. It binds every command and every job, except those that were
// started with --override and its ID. No approval changes the record, so a protection applies in whichever order it
// and a job are stored.
type Protection struct {
	// ID is the value for --override. A later decision replaces the record, and has a new ID.
	ID   string         `json:"id"`
	Kind ProtectionKind `json:"kind"`
	// Store is omitted if the protection applies to all stores.
	Store StoreRef `json:"store,omitzero"`
	// Actor is the user who decided, as user@host. It is omitted if another tool has set the store Up.
	Actor string    `json:"actor,omitempty"`
	Time  time.Time `json:"time,omitzero"`
	// Reason is the value of --reason. For a protection that ebb has derived, it describes the facts.
	Reason string `json:"reason,omitempty"`
	// InvalidKey is the key of the record if ebb cannot read it.
	InvalidKey string `json:"invalid_key,omitempty"`
}

// ProtectionKind is the cause of a [Protection].
type ProtectionKind string

// The decisions of an operator, which are stored in PD until the store is removed.
const (
	KindCancelled  ProtectionKind = "cancelled"   // cancelled after the store had started to leave
	KindDequeued   ProtectionKind = "dequeued"    // cancelled before the store had started to leave
	KindLeaveFiles ProtectionKind = "leave-files" // --cleanup=never
	KindKeepData   ProtectionKind = "keep-data"   // --keep-data
	KindRebuild    ProtectionKind = "rebuild"     // --rebuild: the node and its directories are for a new store
)

// The protections that ebb derives from what it observes. They are not stored.
const (
	KindReusedAddress ProtectionKind = "reused-address" // the name of the store has meant another store before
	KindUnlisted      ProtectionKind = "unlisted"       // the store's unfinished job does not list a directory
	KindInvalidJob    ProtectionKind = "invalid-job"    // a job is unreadable, and may list fewer directories
)

var storedKinds = []ProtectionKind{KindCancelled, KindDequeued, KindLeaveFiles, KindKeepData, KindRebuild}

// StoreRef identifies a store. Its fields are those of [StoreSpec].
type StoreRef struct {
	ID      cluster.StoreID `json:"store_id,omitempty"`
	Node    string          `json:"node,omitempty"`
	Address string          `json:"address,omitempty"`
}

// Spec returns an entry for the store that approves nothing.
func (r StoreRef) Spec() *StoreSpec { return &StoreSpec{ID: r.ID, Node: r.Node, Address: r.Address} }

// Ref returns the identity of the store.
func (s *StoreSpec) Ref() StoreRef { return StoreRef{ID: s.ID, Node: s.Node, Address: s.Address} }

// ProtectionID returns an ID that depends only on facts, so that every process computes the same one.
func ProtectionID(facts ...any) string {
	return fmt.Sprintf("%.4x", sha256.Sum256([]byte(encode(facts))))
}

// IsCancellation reports whether the protection is a cancellation, readable or not.
func (p Protection) IsCancellation() bool { return p.Kind == KindCancelled || p.Kind == KindDequeued }

// IsRebuild reports whether the protection was stored by --rebuild, readable or not.
func (p Protection) IsRebuild() bool { return p.Kind == KindRebuild }

// IsReadable reports whether ebb could read the record.
func (p Protection) IsReadable() bool { return p.InvalidKey == "" }

// Who returns the actor, or "another tool".
func (p Protection) Who() string { return cmp.Or(p.Actor, "another tool") }

// String returns who decided what, and why, as a clause that follows the name of the store.
func (p Protection) String() string {
	var text string

	switch {
	case !p.IsReadable():
		return "ebb cannot read the key " + p.InvalidKey + ", which may protect it"
	case p.IsCancellation():
		text = p.Who() + " cancelled it"
	case p.Kind == KindLeaveFiles:
		text = p.Who() + " chose --cleanup=never"
	case p.Kind == KindKeepData:
		text = p.Who() + " chose --keep-data"
	case p.IsRebuild():
		text = p.Who() + " chose --rebuild, which keeps its node for a new store"
	default:
		return p.Reason
	}

	if p.Reason != "" {
		text += fmt.Sprintf(" (%.200q)", p.Reason)
	}

	return text
}

func (p Protection) name() string { return p.Store.Spec().Key() + "/" + string(p.Kind) }

var protectionIDPattern = regexp.MustCompile(`^[a-z0-9]{1,32}$`)

// Validate implements [state.Value].
func (p *Protection) Validate(name string) error {
	store := p.Store.Spec()

	switch {
	case store.Key() == "":
		return state.ErrKeyMismatch
	case name != "" && name != p.name():
		return state.ErrKeyMismatch
	case !protectionIDPattern.MatchString(p.ID):
		return fmt.Errorf("invalid ID %.40q", p.ID)
	case !slices.Contains(storedKinds, p.Kind):
		return fmt.Errorf("invalid kind %.40q", p.Kind)
	}

	return store.validateAddresses()
}

// appliesTo reports whether the protection is for a store. A node without a store ID gets the protections of all
// earlier stores at its address, because it can be any of them.
func (p Protection) appliesTo(s *StoreSpec) bool {
	switch {
	case p.Kind == KindInvalidJob:
		return true
	case s.ID != 0:
		return p.Store.ID == s.ID
	case s.Address != "" && p.Store.Address == s.Address:
		return true
	}

	return p.Store.Node == s.Node
}

// Protections is a list of protections.
type Protections []Protection

// Of returns the protections of a store, overridden or not.
func (l Protections) Of(s *StoreSpec) Protections {
	return lists.Where(l, func(p Protection) bool { return p.appliesTo(s) })
}

// Find returns the first protection that satisfies match, or nil.
func (l Protections) Find(match func(Protection) bool) *Protection {
	if i := slices.IndexFunc(l, match); i >= 0 {
		return &l[i]
	}

	return nil
}

// IDs returns the ID of each protection.
func (l Protections) IDs() []string {
	return lists.Map(l, func(p Protection) string { return p.ID })
}

// String returns the distinct descriptions of the protections.
func (l Protections) String() string {
	return strings.Join(lists.AppendNew(nil, lists.Map(l, Protection.String)...), "; ")
}

// Apply adds to each store of a spec the protections that it does not override. It removes none.
func (l Protections) Apply(spec *Spec) {
	for i := range spec.Stores {
		s := &spec.Stores[i]

		for _, p := range l.Of(s) {
			if !slices.Contains(s.Overrides, p.ID) {
				s.protect(p)
			}
		}
	}
}

// protect adds a protection to the store, unless the store has an earlier version of the same record.
func (s *StoreSpec) protect(p Protection) {
	isSameRecord := func(other Protection) bool { return other.name() == p.name() && other.InvalidKey == p.InvalidKey }
	if !slices.ContainsFunc(s.Protections, isSameRecord) {
		s.Protections = append(slices.Clone(s.Protections), p)
	}

	if p.IsReadable() {
		s.KeepData = s.KeepData || p.Kind == KindKeepData
		s.LeaveFiles = s.LeaveFiles || p.Kind == KindLeaveFiles
	}
}

// Cancellation returns the readable cancellation that has taken the store out of its job, or nil.
func (s *StoreSpec) Cancellation() *Protection {
	return s.Protections.Find(func(p Protection) bool { return p.IsCancellation() && p.IsReadable() })
}

// IsCancelled reports whether the store has a [StoreSpec.Cancellation].
func (s *StoreSpec) IsCancelled() bool { return s.Cancellation() != nil }

// StopsQueue reports whether the store was cancelled after it had started to leave.
func (s *StoreSpec) StopsQueue() bool {
	return slices.ContainsFunc(s.Protections, func(p Protection) bool { return p.Kind == KindCancelled })
}

func (s Storage) readProtections(ctx context.Context) (all Protections, err error) {
	err = s.Keys.List(ctx, protectionPrefix, func(key string, value []byte) {
		all = append(all, s.decodeProtection(key, value))
	})
	if err != nil {
		return nil, fmt.Errorf("list the protections: %w", err)
	}

	return all, nil
}

// decodeProtection returns a stored protection. If the value is unreadable, the store and the kind come from the key,
// and an unknown kind counts as the strictest one.
func (s Storage) decodeProtection(key string, value []byte) Protection {
	name := strings.TrimPrefix(key, protectionPrefix)

	stored, err := state.Decode[Protection](value, name)
	if err == nil {
		stored.InvalidKey = ""
		return *stored
	}

	store, kind, _ := strings.Cut(name, "/")

	p := Protection{ID: ProtectionID(key, value), Kind: ProtectionKind(kind), InvalidKey: s.reportInvalid(key, err)}
	if !slices.Contains(storedKinds, p.Kind) {
		p.Kind = KindCancelled
	}

	if id, err := strconv.ParseUint(store, 10, 64); err == nil {
		p.Store.ID = cluster.StoreID(id)
	} else {
		p.Store.Node = store
	}

	return p
}

// Protect stores a decision with a new ID, in place of the store's earlier decision of that kind.
func (s Storage) Protect(ctx context.Context, p Protection) error {
	err := state.UpdateText(ctx, s.Keys, protectionPrefix+p.name(), func(earlier []byte) (*Protection, error) {
		p.ID = ProtectionID(p.name(), p.Actor, p.Time, earlier)
		return &p, nil
	})
	if err != nil {
		return fmt.Errorf("store the protection of %s: %w", p.Store.Spec(), err)
	}

	return nil
}

// Conflict returns the cancellation of an entry whose store another tool has set Up at some time after since.
func Conflict(entry *StoreSpec, since time.Time) Protection {
	return Protection{ID: ProtectionID(entry.Key(), since, entry.Overrides), Kind: KindCancelled, Store: entry.Ref(), Time: since}
}

// SaveConflict stores the result of [Conflict], unless the entry has been cancelled meanwhile.
func (s Storage) SaveConflict(ctx context.Context, entry *StoreSpec, since time.Time) error {
	conflict := Conflict(entry, since)
	key := protectionPrefix + conflict.name()

	err := state.UpdateText(ctx, s.Keys, key, func(value []byte) (*Protection, error) {
		stored, invalid := state.Decode[Protection](value, conflict.name())
		if invalid == nil && !slices.Contains(entry.Overrides, stored.ID) {
			return stored, nil
		}

		return &conflict, nil
	})
	if err != nil {
		return fmt.Errorf("store the cancellation of %s: %w", entry, err)
	}

	return nil
}

// DeleteProtection deletes a record. The caller must check that no job lists the store: without the protection,
// the approval in that job would be valid again.
func (s Storage) DeleteProtection(ctx context.Context, p Protection) error {
	return state.Delete(ctx, s.Keys, protectionPrefix+p.name())
}
