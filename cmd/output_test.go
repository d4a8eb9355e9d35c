package cmd

import (
	"bytes"
	"slices"
	"testing"

	jsonv2 "github.com/go-json-experiment/json"
)

// Lists and maps are never null, so consumers can iterate without a check.
func TestListsAreNeverNull(t *testing.T) {
	data, err := jsonv2.Marshal([]any{[]int(nil), map[string]int(nil)}, stdoutJSONOptions)
	if string(data) != "[[],{}]" {
		t.Errorf("%s, %v", data, err)
	}
}

// Output is written in whole lines: if ebb is killed, a truncated ID would look like another ID.
func TestOutputIsWrittenInWholeLines(t *testing.T) {
	for tty, want := range map[bool]int{false: 4, true: 300} {
		var got writes

		out := &lineWriter{w: &got, tty: tty}
		for range 300 {
			out.writeLine(bytes.Repeat([]byte("x"), 999))
		}

		if len(got) != want || slices.ContainsFunc(got, func(w []byte) bool { return len(w)%1000 != 0 }) {
			t.Errorf("terminal: %v: %d writes, want %d of whole lines", tty, len(got), want)
		}
	}
}

// writes records each Write separately.
type writes [][]byte

func (w *writes) Write(p []byte) (int, error) {
	*w = append(*w, bytes.Clone(p))
	return len(p), nil
}
