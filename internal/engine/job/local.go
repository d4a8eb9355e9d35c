package job

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"ebb/internal/state"

	"github.com/google/renameio/v2"
)

// Approvals are the jobs that were approved on this machine, in a directory that only this user can
// write. They prove an approval, which a job in PD cannot.
type Approvals struct {
	Dir string
}

func (a Approvals) path(j *Job) string {
	return filepath.Join(a.Dir, fmt.Sprintf("%d-%s.json", j.Cluster.ID, j.ID))
}

// Save records the approval of a job.
func (a Approvals) Save(j *Job) error {
	text, err := state.Marshal(j)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(a.Dir, 0o700); err != nil {
		return err
	}

	return renameio.WriteFile(a.path(j), text, 0o600)
}

// load returns the job as it was approved on this machine, or nil.
func (a Approvals) load(j *Job) (*Job, error) {
	text, err := os.ReadFile(a.path(j))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	if err != nil {
		return nil, err
	}

	approved := new(Job)
	if err := state.Unmarshal(text, approved); err != nil {
		return nil, fmt.Errorf("%s: %w", a.path(j), err)
	}

	return approved, nil
}

// Covers reports whether a job was approved on this machine, and has only been narrowed since.
func (a Approvals) Covers(j *Job) (bool, error) {
	approved, err := a.load(j)
	if approved == nil {
		return false, err
	}

	return approved.Command == j.Command && approved.Spec.Covers(&j.Spec), nil
}

// Extend adds a confirmed spec to the local approval of a job. It ignores j.Spec, which can be forged.
func (a Approvals) Extend(j *Job, confirmed *Spec) error {
	approved := *j
	approved.Spec = Spec{}

	if earlier, _ := a.load(j); earlier != nil && earlier.Command == j.Command { // a damaged file is replaced
		approved.Spec = earlier.Spec
	}

	approved.Spec.Extend(confirmed)

	return a.Save(&approved)
}

// Update edits the approval of a job, if this machine has one.
func (a Approvals) Update(j *Job, edit func(*Job)) error {
	approved, err := a.load(j)
	if approved == nil {
		return err
	}

	edit(approved)

	return a.Save(approved)
}

// Delete deletes the record of a job, if there is one.
func (a Approvals) Delete(j *Job) error {
	if err := os.Remove(a.path(j)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	return nil
}
