package runlog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// closeAndRead closes a log and returns its path, and the contents of its directory by path.
func closeAndRead(t *testing.T, l *Log) (path string, files map[string]string) {
	t.Helper()

	path, err := l.Close()
	if err != nil {
		t.Fatal(err)
	}

	files = make(map[string]string)
	names, _ := filepath.Glob(filepath.Join(l.file.dir, "*"))

	for _, name := range names {
		text, _ := os.ReadFile(name)
		files[name] = string(text)
	}

	return path, files
}

func TestFileIsCreatedByTheFirstChange(t *testing.T) {
	l := New(Options{Dir: t.TempDir()})
	l.Logger.Debug("read")

	if path, files := closeAndRead(t, l); path != "" || len(files) > 0 {
		t.Errorf("a run without a change left %q", files)
	}

	l = New(Options{Dir: filepath.Join(t.TempDir(), "logs")})
	l.Logger.Debug("read")
	l.Logger.With("store", 4).Info("write", "change", true)

	path, files := closeAndRead(t, l)
	if !strings.Contains(files[path], "msg=read") || !strings.Contains(files[path], "msg=write") {
		t.Errorf("the log lacks a record: %q", files)
	}

	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("Stat = %v, %v; want mode 0600", info, err)
	}
}

func TestLongRunKeepsItsStartAndEnd(t *testing.T) {
	l := New(Options{Dir: t.TempDir()})
	l.file.limits.fileBytes, l.file.limits.pendingBytes = 1000, 1000

	for i := range 2000 {
		l.Logger.Info("poll", "n", i, "change", i >= 1000)
	}

	path, files := closeAndRead(t, l)
	if len(files) != 3 || !strings.Contains(files[path+".0"], "n=0 ") || !strings.Contains(files[path], "n=1999 ") {
		t.Errorf("got %q, want three files with the first and the last record", files)
	}

	for name, text := range files {
		if len(text) > 1000 {
			t.Errorf("%s has %d bytes", name, len(text))
		}
	}
}

func TestOldLogsAreDeleted(t *testing.T) {
	for name, limit := range map[string]func(*limits){
		"count": func(l *limits) { l.files = 3 },
		"age":   func(l *limits) { l.age = 150 * time.Minute },
		"size":  func(l *limits) { l.totalBytes = 25 },
	} {
		l := New(Options{Dir: t.TempDir()})
		limit(&l.file.limits)

		create := func(name string, hours int) string {
			path, at := filepath.Join(l.file.dir, name), time.Now().Add(-time.Duration(hours)*time.Hour)
			if err := errors.Join(os.WriteFile(path, make([]byte, 10), 0o600), os.Chtimes(path, at, at)); err != nil {
				t.Fatal(err)
			}

			return path
		}

		kept := map[string]bool{create("notes.log", 9): true}
		for hours := 1; hours <= 4; hours++ {
			kept[create(fmt.Sprintf("20260101T000000Z-prune-%d.log", hours), hours)] = hours <= 2
		}

		l.Save()

		_, files := closeAndRead(t, l)
		for path, want := range kept {
			if _, got := files[path]; got != want {
				t.Errorf("limit by %s: %s exists: %v, want %v", name, path, got, want)
			}
		}
	}
}

func TestCloseReportsAnUnwritableDirectory(t *testing.T) {
	l := New(Options{Dir: os.DevNull + "/logs"})
	l.Logger.Info("write", "change", true)

	if path, err := l.Close(); path != "" || err == nil {
		t.Errorf("Close = %q, %v; want an error", path, err)
	}
}

func TestUserinfoIsRedacted(t *testing.T) {
	got := RedactArgs([]string{"http://ann:a b,c@pd:1", "--pd=ann:pw@pd", "-uhttps://token@pd", "ann@host"})
	want := []string{"http://REDACTED@pd:1", "--pd=REDACTED@pd", "-uhttps://REDACTED@pd", "ann@host"}

	if !slices.Equal(got, want) {
		t.Errorf("RedactArgs = %q, want %q", got, want)
	}

	var out strings.Builder

	const url = "http://ann:hunter2@proxy"

	New(Options{Mirror: &out}).Logger.Info("via "+url, "url", url, "error", errors.New("dial "+url))

	if strings.Contains(out.String(), "hunter2") || strings.Count(out.String(), "REDACTED@proxy") != 3 {
		t.Errorf("got %q", &out)
	}
}
