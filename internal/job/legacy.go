package job

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

// Before jobs existed, scale-in --prune kept its approval in one key for each store. Such keys are read
// as one job for each command, and are replaced with that job when it is first changed.
const (
	legacyPrefix = state.Prefix + "agreed/"
	// legacyMark is in the ID of such a job. A random ID has no digit 0.
	legacyMark = "-v0"
)

// legacyApproval is the value of such a key.
type legacyApproval struct {
	// Store is the ID of the store, or its node if PD had no record of it.
	Store string `json:"store"`
	Node  string `json:"node"`
	// Command is the value of -N.
	Command string    `json:"command"`
	Host    string    `json:"host"`
	Parts   []string  `json:"parts"`
	Actor   string    `json:"actor"`
	Since   time.Time `json:"since"`
}

func (a *legacyApproval) spec() StoreSpec {
	id, _ := strconv.ParseUint(a.Store, 10, 64) // 0 for a node

	return StoreSpec{
		ID: cluster.StoreID(id), Node: a.Node, Address: a.Node, Target: Removed, Host: a.Host, Deletions: a.Parts,
	}
}

func decodeLegacy(key string, value []byte) (*legacyApproval, error) {
	a := new(legacyApproval)
	if err := json.Unmarshal(value, a); err != nil {
		return nil, err
	}

	spec := a.spec()
	if spec.Key() == "" || key != legacyPrefix+spec.Key() {
		return nil, state.ErrKeyMismatch
	}

	if year := a.Since.UTC().Year(); year < 0 || year > 9999 { // the ID of the job has four digits for it
		return nil, fmt.Errorf("invalid time %s", a.Since.Format(time.RFC3339))
	}

	return a, spec.validate()
}

// CanBeIn reports whether an invalid key that [Storage.List] has returned can have an entry for the store.
func (s *StoreSpec) CanBeIn(key string) bool {
	return !strings.HasPrefix(key, legacyPrefix) || key == legacyPrefix+s.Key()
}

// CanKeepData reports whether an invalid key that [Storage.List] has returned can hold the choice to keep
// the data of a store. Earlier versions did not store that choice.
func CanKeepData(key string) bool { return !strings.HasPrefix(key, legacyPrefix) }

func (s Storage) listLegacy(ctx context.Context) (jobs []*Job, invalid []string, err error) {
	byCommand := make(map[string]*Job)

	err = s.Keys.List(ctx, legacyPrefix, func(key string, value []byte) {
		a, err := decodeLegacy(key, value)
		if err != nil {
			invalid = append(invalid, s.reportInvalid(key, err))
			return
		}

		j := byCommand[a.Command]
		if j == nil {
			j = New(s.ClusterID, "scale-in", a.Actor, a.Since)
			j.ID = fmt.Sprintf("%s%s%.2x", j.Created.Format(idTimeLayout), legacyMark, sha256.Sum256([]byte(a.Command)))
			j.Selector, j.Reason = a.Command, "approved with an earlier version of ebb"
			j.Spec.OneByOne = true // it was not recorded, and this is the cautious choice

			jobs, byCommand[a.Command] = append(jobs, j), j
		}

		j.Spec.Put(a.spec())
	})

	if err != nil {
		return nil, nil, fmt.Errorf("list the approvals of earlier versions: %w", err)
	}

	return jobs, invalid, nil
}

func (s Storage) getLegacy(ctx context.Context, id string) (*Job, error) {
	jobs, _, err := s.listLegacy(ctx)
	if err != nil {
		return nil, err
	}

	for _, j := range jobs {
		if j.ID == id {
			return j, nil
		}
	}

	return nil, fmt.Errorf("read job %s: %w", id, ErrNotFound)
}

func (s Storage) deleteLegacy(ctx context.Context, j *Job) error {
	if !strings.Contains(j.ID, legacyMark) {
		return nil
	}

	for _, store := range j.Spec.Stores {
		if err := state.Delete(ctx, s.Keys, legacyPrefix+store.Key()); err != nil {
			return err
		}
	}

	return nil
}
