package cmd

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"ebb/cmd/render"
)

// A program that never ends blocks neither the sender nor the end of the command, and each lost event is
// reported.
func TestNotifyHookThatHangs(t *testing.T) {
	program := filepath.Join(t.TempDir(), "hook")
	if err := os.WriteFile(program, []byte("#!/bin/sh\nsleep 3600 &\nwait\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	var mu sync.Mutex
	var warnings []string

	hook := startNotifyHook(t.Context(), program, 100*time.Millisecond, func(err error, _ string) {
		mu.Lock()
		defer mu.Unlock()

		warnings = append(warnings, err.Error())
	})

	const events = 2 * maxQueuedEvents
	for range events {
		hook.send(render.Event{Type: "stalled"})
	}

	hook.close(t.Context(), render.Event{Type: "summary"})

	if len(warnings) != events+1 {
		t.Fatalf("got %d warnings, want %d", len(warnings), events+1)
	}

	if last := warnings[events]; !strings.HasPrefix(last, "summary event") || !strings.Contains(last, "timed out") {
		t.Errorf("the last warning is %q, want a timeout of the summary", last)
	}
}
