package cmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"iter"

	"ebb/internal/cli/ui"
)

// lineWriter buffers output and writes only whole lines: if ebb is killed, a truncated ID would look like
// a different ID. It does not buffer on a terminal.
type lineWriter struct {
	w         io.Writer
	tty       bool
	lines     []byte
	hasOutput bool
}

func newLineWriter(o *ui.Output) *lineWriter { return &lineWriter{w: o, tty: o.IsTerminal()} }

func (l *lineWriter) writeLine(text []byte) error {
	l.hasOutput = true
	l.lines = append(append(l.lines, text...), '\n')

	if len(l.lines) < 64<<10 && !l.tty {
		return nil
	}

	return l.flush()
}

func (l *lineWriter) flush() error {
	_, err := l.w.Write(l.lines)
	l.lines = l.lines[:0]

	if err != nil {
		return fmt.Errorf("write output: %w", err)
	}

	return nil
}

func (l *lineWriter) writeLines(results iter.Seq2[[]byte, error]) error {
	for line, err := range results {
		if err != nil {
			return err
		}

		if err := l.writeLine(line); err != nil {
			return err
		}
	}

	return nil
}

// formatJSON indents valid JSON on a terminal, as pd-ctl does. Otherwise it compacts it to one line.
func (l *lineWriter) formatJSON(text []byte) []byte {
	var b bytes.Buffer

	switch {
	case l.tty:
		_ = json.Indent(&b, text, "", "  ")
	case bytes.ContainsRune(text, '\n'):
		_ = json.Compact(&b, text)
	default:
		return text
	}

	return b.Bytes()
}

// finish flushes the buffered lines, even if producing the output failed with err. It returns err, or
// else the error of the flush.
func (l *lineWriter) finish(err error) error {
	return cmp.Or(err, l.flush())
}
