package cmd

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ebb/cmd/render"
)

func writeHook(t *testing.T, script string) (program string) {
	t.Helper()

	program = filepath.Join(t.TempDir(), "hook")
	if err := os.WriteFile(program, []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	return program
}

// A program that never ends blocks neither the sender nor the end of the command, and each lost event is
// reported.
func TestNotifyHookThatHangs(t *testing.T) {
	program := writeHook(t, "sleep 3600 &\nwait")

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

func TestNotifyHookIsKilledWithItsChildren(t *testing.T) {
	program := writeHook(t, `(sleep 20; echo survived) >"$0.pipe" & wait`)
	if err := syscall.Mkfifo(program+".pipe", 0o600); err != nil {
		t.Fatal(err)
	}

	hook := startNotifyHook(t.Context(), program, time.Hour, func(error, string) {})
	defer close(hook.queue)

	hook.send(render.Event{Type: "stalled"})

	pipe, err := os.Open(program + ".pipe") // returns once the child runs
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()

	hook.cancel()

	if text, err := io.ReadAll(pipe); err != nil || len(text) > 0 {
		t.Errorf("got %q and error %v from the child, want nothing", text, err)
	}
}

func TestNotifyHookReportsInterruptedJob(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	hook := startNotifyHook(ctx, writeHook(t, "cat"), time.Hour, func(err error, _ string) { t.Error(err) })
	hook.send(render.Event{Type: "stalled"})
	hook.close(ctx, render.Event{Type: "summary"})
}
