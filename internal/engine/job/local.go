package job

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/google/renameio/v2"
)

// Approvals are the jobs that were approved on this machine, in a directory that only this user can
// write. They prove an approval, which a job in PD cannot.
type Approvals struct {
	Dir string
}

func (a Approvals) path(j *Job) string {
	return filepath.Join(a.Dir, fmt.Sprintf("%d-%s.json", j.ClusterID, j.ID))
}

// Save records the approval of a job.
func (a Approvals) Save(j *Job) error {
	text, err := json.Marshal(j)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(a.Dir, 0o700); err != nil {
		return err
	}

	return renameio.WriteFile(a.path(j), text, 0o600)
}

// Covers reports whether a job was approved on this machine, and has only been narrowed since.
func (a Approvals) Covers(j *Job) (bool, error) {
	text, err := os.ReadFile(a.path(j))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}

	if err != nil {
		return false, err
	}

	var approved Job
	if err := json.Unmarshal(text, &approved); err != nil {
		return false, fmt.Errorf("%s: %w", a.path(j), err)
	}

	return approved.Operation == j.Operation && approved.Spec.Covers(&j.Spec), nil
}

// Delete deletes the record of a job, if there is one.
func (a Approvals) Delete(j *Job) error {
	if err := os.Remove(a.path(j)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	return nil
}
