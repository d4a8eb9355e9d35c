package cmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"ebb/cmd/render"
)

func TestWritePageKeepsOldReportIfRenderingFails(t *testing.T) {
	path := filepath.Join(t.TempDir(), "report.html")
	old := render.PageMark + "the earlier report"

	if err := os.WriteFile(path, []byte(old), 0o600); err != nil {
		t.Fatal(err)
	}

	errRender := errors.New("template failed")

	err := writePage(path, func(w io.Writer) error {
		fmt.Fprint(w, "half a page")

		return errRender
	})
	if !errors.Is(err, errRender) {
		t.Errorf("writePage returned %v, want %v", err, errRender)
	}

	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	if string(got) != old {
		t.Errorf("the file contains %q, want %q", got, old)
	}
}
