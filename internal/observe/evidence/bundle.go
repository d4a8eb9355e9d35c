package evidence

import (
	"errors"
	"fmt"
	"os"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/failure"
)

// WriteBundle writes the evidence to a new file that only its owner can read. It fails if the file exists.
func WriteBundle(path string, ev *diagnose.Evidence, redact bool) error {
	export := diagnose.Export
	if !redact {
		export = diagnose.ExportUnredacted
	}

	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return failure.InvalidInput.Wrap(err, "specify a file that does not exist yet")
	} else if err != nil {
		return failure.InvalidInput.Wrap(err, "specify a file in a writable directory")
	}

	if err := errors.Join(export(f, ev), f.Close()); err != nil {
		return fmt.Errorf("write bundle %s: %w", path, err)
	}

	return nil
}

// ReadBundle reads a file that Write created. Every error is of kind failure.InvalidInput.
func ReadBundle(path string) (*diagnose.Evidence, error) {
	ev, err := importFile(path)
	if err != nil {
		return nil, failure.InvalidInput.Wrap(
			fmt.Errorf("read bundle %s: %w", path, err),
			"create one with %v", advice.Diagnose.With(advice.Bundle("FILE")),
		)
	}

	return ev, nil
}

func importFile(path string) (*diagnose.Evidence, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	return diagnose.Import(f)
}
