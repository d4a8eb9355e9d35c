package ui

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/AlecAivazis/survey/v2"
	"github.com/AlecAivazis/survey/v2/core"
	"golang.org/x/sys/unix"
)

// Prompter asks the user for confirmations and selections. Anything but an explicit yes counts as no.
type Prompter interface {
	// Confirm asks a yes-or-no question, for a change that can be undone. Enter alone means no.
	Confirm(ctx context.Context, question string) (bool, error)

	// TypedConfirm is for a change that cannot be undone. The user has two attempts to type expected, which names
	// the object of the change. what describes the action, such as "delete 3 directories".
	TypedConfirm(ctx context.Context, what, expected string) (bool, error)

	// Choose shows a filterable multi-select list and returns the selected indices in ascending order. The
	// result is empty if nothing was selected.
	Choose(ctx context.Context, question string, options []string) ([]int, error)
}

// ErrInterrupted is returned for Ctrl-D at a prompt, and for Ctrl-C in raw mode, where the terminal sends
// no SIGINT. It matches context.Canceled in errors.Is.
var ErrInterrupted error = interruptedError{}

type interruptedError struct{}

func (interruptedError) Error() string        { return "interrupted" }
func (interruptedError) Is(target error) bool { return target == context.Canceled }

// NewPrompter returns a Prompter that reads from stdin and writes to stderr. Its methods fail if
// [Streams.CanPrompt] is false.
func NewPrompter(s *Streams) Prompter { return terminalPrompter{s} }

type terminalPrompter struct{ *Streams }

func (p terminalPrompter) Confirm(ctx context.Context, question string) (bool, error) {
	answer, err := p.promptLine(ctx, question+" (y/N) ")
	answer = strings.ToLower(strings.TrimSpace(answer))

	return answer == "y" || answer == "yes", err
}

func (p terminalPrompter) TypedConfirm(ctx context.Context, what, expected string) (bool, error) {
	if expected == "" || Clean(expected) != expected { // Enter alone would match, or no input could
		return false, fmt.Errorf("cannot ask to type %q", expected)
	}

	for range 2 {
		answer, err := p.promptLine(ctx, "Type "+strconv.Quote(expected)+" to "+what+": ")
		if answer == "" || answer == expected {
			return answer == expected, err
		}

		fmt.Fprintf(p.Err, "%q is not %q\n", answer, expected)
	}

	return false, nil
}

func init() {
	survey.MultiSelectQuestionTemplate = strings.Replace(survey.MultiSelectQuestionTemplate,
		" type to filter", " type to filter, enter when done", 1)
}

func (p terminalPrompter) Choose(ctx context.Context, question string, options []string) ([]int, error) {
	var chosen []int

	err := p.showList(ctx, &survey.MultiSelect{Message: Clean(question), Options: p.truncateOptions(options)}, &chosen)
	slices.Sort(chosen)

	return chosen, err
}

// truncateOptions cleans the lines and truncates them to leave room for survey's markers.
func (p terminalPrompter) truncateOptions(lines []string) (shown []string) {
	for _, line := range lines {
		shown = append(shown, truncate(Clean(line), max(p.Err.Width()-8, 20)))
	}

	return shown
}

// showList runs a survey prompt and stores the selection in answer.
func (p terminalPrompter) showList(ctx context.Context, list survey.Prompt, answer any) error {
	if !p.Err.CanRedraw() {
		return errors.New("this terminal cannot show a list (TERM=dumb)")
	}

	if err := p.prepareTerminal(); err != nil {
		return err
	}
	defer p.Restore()

	core.DisableColor = !p.Err.HasColor()

	return survey.AskOne(list, answer,
		survey.WithStdio(&keyboard{ctx: ctx}, os.Stderr, os.Stderr), // survey defaults to stdout, which is reserved for data
		survey.WithPageSize(max(p.Err.Height()-4, 5)),
		survey.WithKeepFilter(true), // clearing the filter after a selection would move the cursor to another option
	)
}

// promptLine reads a line in canonical mode, where the terminal handles echo, editing and Ctrl-C.
func (p terminalPrompter) promptLine(ctx context.Context, prompt string) (string, error) {
	if err := ctx.Err(); err != nil {
		return "", err
	}

	if err := p.prepareTerminal(); err != nil {
		return "", err
	}
	defer p.Restore()

	answer, err := p.readPlainLine(ctx, prompt)
	if errors.Is(err, io.EOF) {
		err = ErrInterrupted
	}

	return answer, err
}

// ReadPassphrase prompts for a line that the terminal does not echo. A live [Frame] is hidden
// meanwhile. It returns [ErrInterrupted] for Ctrl-D.
func (s *Streams) ReadPassphrase(ctx context.Context, prompt string) (string, error) {
	if err := ctx.Err(); err != nil {
		return "", err
	}

	if !s.CanPrompt() || s.In != os.Stdin {
		return "", errors.New("stdin and stderr must be terminals")
	}

	if err := s.setEcho(false, setTermiosFlush); err != nil {
		return "", err
	}

	if frame := s.frame.Load(); frame != nil { // it needs echo off too, and restores it in Close
		frame.setHidden(true)
		defer frame.setHidden(false)
	} else {
		defer s.Restore()
	}

	passphrase, err := s.readPlainLine(ctx, prompt)
	if errors.Is(err, io.EOF) {
		return "", ErrInterrupted
	}

	if err == nil {
		fmt.Fprintln(s.Err) // Enter was not echoed
	}

	return passphrase, err
}

// prepareTerminal enables echo and discards type-ahead, which must not count as a confirmation.
func (p terminalPrompter) prepareTerminal() error {
	if !p.CanPrompt() || p.In != os.Stdin {
		return errors.New("cannot ask for confirmation: stdin and stderr must be terminals")
	}

	return p.setEcho(true, setTermiosFlush)
}

// readPlainLine prints the prompt and reads one line. In canonical mode a read never returns more than one
// line.
func (s *Streams) readPlainLine(ctx context.Context, prompt string) (string, error) {
	fmt.Fprint(s.Err, Clean(prompt))

	keys := keyboard{ctx: ctx}
	line := make([]byte, 4096)

	n, err := keys.Read(line)

	text, entered := strings.CutSuffix(string(line[:n]), "\n")
	if !entered {
		fmt.Fprintln(s.Err)
		if err != nil {
			return "", err
		}

		return "", io.EOF
	}

	return text, nil
}

// keyboard is a reader of stdin that stops when ctx is cancelled. It returns ErrInterrupted for Ctrl-C,
// which package term would report as io.EOF.
type keyboard struct {
	ctx context.Context
	err error // sticky: every later Read returns it
}

// Fd returns the descriptor that survey uses to change the terminal mode.
func (k *keyboard) Fd() uintptr { return os.Stdin.Fd() }

// Read implements [io.Reader].
func (k *keyboard) Read(p []byte) (int, error) {
	const ctrlC, milliseconds = 0x03, 50

	for k.err == nil {
		ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(unix.Stdin), Events: unix.POLLIN}}, milliseconds)
		k.err = k.ctx.Err()
		if k.err != nil || ready == 0 {
			continue
		}

		// Ctrl-C flushes the terminal's input, possibly after Poll has returned. A blocking read would
		// then miss the interrupt until the next Enter. Reset the flag immediately, because the parent
		// shell shares it.
		_ = unix.SetNonblock(unix.Stdin, true)
		n, err := unix.Read(unix.Stdin, p)
		_ = unix.SetNonblock(unix.Stdin, false)

		switch {
		case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EINTR):
			time.Sleep(10 * time.Millisecond) // avoid spinning on a terminal that cannot be polled
		case err != nil:
			k.err = err
		case n == 0:
			k.err = io.EOF
		case bytes.IndexByte(p[:n], ctrlC) >= 0:
			k.err = ErrInterrupted
		default:
			return n, nil
		}
	}

	return 0, k.err
}
