package job

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"ebb/internal/state"
	"ebb/internal/text/validate"
	"ebb/pdclient/cluster"
)

// keyPrefix is followed by the ID of a job.
const keyPrefix = state.Prefix + "job/"

// ErrNotFound is returned, wrapped, for a job that PD does not have.
var ErrNotFound = errors.New("not found in PD")

// Storage keeps the jobs of one cluster. It is safe for concurrent use, also by several processes.
type Storage struct {
	Keys      state.Keys
	ClusterID uint64
}

// Records are the jobs and the protections of a cluster.
type Records struct {
	// All are the valid jobs, the oldest first, with the protections applied.
	All []*Job
	// Invalid are the keys of the jobs that could not be read.
	Invalid     []string
	Protections Protections
}

// IsReapproved reports whether a job has approved a store again after its last cancellation.
func (r *Records) IsReapproved(id cluster.StoreID) bool {
	return slices.ContainsFunc(r.All, func(j *Job) bool {
		entry := j.Spec.Store(id, "")
		return entry != nil && entry.Protections.Find(Protection.IsCancellation) == nil
	})
}

// LastHeartbeats returns the latest [StoreSpec.LastHeartbeat] of each store that has one.
func (r *Records) LastHeartbeats() map[cluster.StoreID]time.Time {
	last := make(map[cluster.StoreID]time.Time)

	for _, j := range r.All {
		for _, s := range j.Spec.Stores {
			if s.LastHeartbeat.After(last[s.ID]) {
				last[s.ID] = s.LastHeartbeat
			}
		}
	}

	return last
}

// List reads all jobs and protections.
func (s Storage) List(ctx context.Context) (Records, error) {
	var r Records

	err := s.Keys.List(ctx, keyPrefix, func(key string, value []byte) {
		if j, err := s.decode(key, value); err == nil {
			r.All = append(r.All, j)
		} else {
			r.Invalid = append(r.Invalid, s.reportInvalid(key, err))
			r.Protections = append(r.Protections, Protection{ID: ProtectionID(key, value), Kind: KindInvalidJob, InvalidKey: key})
		}
	})
	if err != nil {
		return Records{}, fmt.Errorf("list the jobs: %w", err)
	}

	stored, err := s.readProtections(ctx)
	if err != nil {
		return Records{}, err
	}

	r.Protections = append(stored, r.Protections...)

	for _, j := range r.All {
		r.Protections.Apply(&j.Spec)
	}

	return r, nil
}

// reportInvalid reports an invalid key to the user, if the storage can, and returns the key.
func (s Storage) reportInvalid(key string, err error) string {
	if reporter, ok := s.Keys.(state.InvalidKeyReporter); ok {
		reporter.ReportInvalidKey(&state.InvalidKeyError{Key: key, Err: err})
	}

	return key
}

// Get returns a job, and the protections that it has applied to the job. The error matches [ErrNotFound], or is a
// [*state.InvalidKeyError], if PD responded and has no such valid job.
func (s Storage) Get(ctx context.Context, id string) (*Job, Protections, error) {
	records, err := s.List(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("read job %s: %w", id, err)
	}

	if i := slices.IndexFunc(records.All, func(j *Job) bool { return j.ID == id }); i >= 0 {
		return records.All[i], records.Protections, nil
	}

	j, _, err := s.get(ctx, id) // it reports whether the job is missing or invalid
	if err != nil {
		return nil, nil, err
	}

	records.Protections.Apply(&j.Spec)

	return j, records.Protections, nil
}

// get returns a job without its protections, and the stored value.
func (s Storage) get(ctx context.Context, id string) (*Job, []byte, error) {
	key := keyPrefix + id

	value, err := state.Get(ctx, s.Keys, key)
	if err != nil {
		return nil, nil, fmt.Errorf("read job %s: %w", id, err)
	}

	if value == nil {
		return nil, nil, fmt.Errorf("read job %s: %w", id, ErrNotFound)
	}

	j, err := s.decode(key, value)
	if err != nil {
		return nil, nil, fmt.Errorf("read job %s: %w", id, &state.InvalidKeyError{Key: key, Err: err})
	}

	return j, value, nil
}

// Create stores a new job.
func (s Storage) Create(ctx context.Context, j *Job) error {
	stored, err := s.swap(ctx, j, nil)
	if err == nil && !stored {
		return fmt.Errorf("create job %s: it already exists", j.ID)
	}

	return err
}

// maxConflicts is how often Update retries while other processes change the job.
const maxConflicts = 10

// Update reads a job, calls edit, and stores the result if no other process has changed the job
// meanwhile. Otherwise it retries, so edit can be called several times.
func (s Storage) Update(ctx context.Context, id string, edit func(*Job)) error {
	for range maxConflicts {
		j, old, err := s.get(ctx, id)
		if err != nil {
			return err
		}

		edit(j)

		if stored, err := s.swap(ctx, j, old); stored || err != nil {
			return err
		}
	}

	return fmt.Errorf("update job %s: other processes changed it %d times in a row", id, maxConflicts)
}

func (s Storage) swap(ctx context.Context, j *Job, old []byte) (stored bool, err error) {
	record := *j
	record.Spec = j.Spec.withoutProtections()

	value, err := state.Marshal(&record)
	if err != nil {
		return false, fmt.Errorf("encode job %s: %w", j.ID, err)
	}

	if bytes.Equal(value, old) {
		return true, nil
	}

	stored, err = s.Keys.Swap(ctx, keyPrefix+j.ID, old, value)
	if err != nil {
		return false, fmt.Errorf("store job %s: %w", j.ID, err)
	}

	return stored, nil
}

// Delete deletes a job.
func (s Storage) Delete(ctx context.Context, j *Job) error {
	return state.Delete(ctx, s.Keys, keyPrefix+j.ID)
}

func (s Storage) decode(key string, value []byte) (*Job, error) {
	j := new(Job)
	if err := state.Unmarshal(value, j); err != nil {
		return nil, err
	}

	switch {
	case key != keyPrefix+j.ID:
		return nil, state.ErrKeyMismatch
	case j.Cluster.ID != s.ClusterID:
		return nil, fmt.Errorf("the job is for cluster %d", j.Cluster.ID)
	}

	j.Spec = j.Spec.withoutProtections()

	return j, j.validate()
}

var (
	idPattern   = regexp.MustCompile(`^\d{8}-\d{6}-[a-z0-9]{4,8}$`)
	wordPattern = regexp.MustCompile(`^[a-z][a-z-]{0,39}$`)
)

// validate checks all that can reach a host or a command line. Texts that are only displayed are
// escaped by package ui.
func (j *Job) validate() error {
	if !idPattern.MatchString(j.ID) {
		return fmt.Errorf("invalid job ID %.40q", j.ID)
	}

	for _, word := range append([]string{j.Command}, j.Spec.AcceptedRisks...) {
		if !wordPattern.MatchString(word) {
			return fmt.Errorf("invalid operation or risk %.40q", word)
		}
	}

	if !slices.Contains(cleanups, j.Spec.Cleanup) {
		return fmt.Errorf("invalid cleanup %.40q", j.Spec.Cleanup)
	}

	if !slices.Contains(speeds, j.Spec.Speed) {
		return fmt.Errorf("invalid speed %.40q", j.Spec.Speed)
	}

	for i := range j.Spec.Stores {
		store := &j.Spec.Stores[i]
		if j.Spec.Store(store.ID, store.Node) != store {
			return fmt.Errorf("store entry %d is a duplicate or has neither an ID nor a node", i+1)
		}

		if err := store.validate(); err != nil {
			return fmt.Errorf("store entry %d: %w", i+1, err)
		}
	}

	return nil
}

func (s *StoreSpec) validate() error {
	if !s.Target.HasReached(Offline) {
		return fmt.Errorf("invalid target phase %s", s.Target)
	}

	if err := s.validateAddresses(); err != nil {
		return err
	}

	for _, deletion := range s.Deletions {
		check := validate.Unit
		if strings.HasPrefix(deletion, "/") {
			check = validate.Path
		}

		if err := check(deletion); err != nil {
			return err
		}
	}

	return nil
}

func (s *StoreSpec) validateAddresses() error {
	return state.ValidateAddresses(s.Node, s.Address, s.Host)
}
