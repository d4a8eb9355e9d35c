package ui

import (
	"bytes"
	"cmp"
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

// Prompter asks the questions that stand before a change. An answer that is not
// a clear yes is a no.
type Prompter interface {
	// Confirm asks a yes-or-no question. Enter alone means no.
	Confirm(ctx context.Context, question string) (bool, error)

	// TypedConfirm asks the operator to type expected, exactly, in order to do
	// what ("delete the data of store 4"). One mistake may be corrected; the
	// second means no.
	TypedConfirm(ctx context.Context, what, expected string) (bool, error)

	// Choose lets the operator mark some of the options and returns their indices
	// in rising order. Empty means that nothing was chosen. Typing narrows the list.
	Choose(ctx context.Context, question string, options []string) ([]int, error)
}

// ErrInterrupted is returned for Ctrl-D at a question, and for Ctrl-C where the terminal sends no
// SIGINT for it. Elsewhere the context ends. It matches context.Canceled in errors.Is.
var ErrInterrupted error = interruptedError{}

type interruptedError struct{}

func (interruptedError) Error() string        { return "interrupted" }
func (interruptedError) Is(target error) bool { return target == context.Canceled }

// NewPrompter returns the prompter for the terminal behind s. It reads from
// stdin and writes to stderr, and never asks when [Streams.CanPrompt] is false.
func NewPrompter(s *Streams) Prompter { return terminalPrompter{s} }

type terminalPrompter struct{ *Streams }

func (p terminalPrompter) Confirm(ctx context.Context, question string) (bool, error) {
	answer, err := p.promptLine(ctx, question+" (y/N) ")
	answer = strings.ToLower(strings.TrimSpace(answer))

	return answer == "y" || answer == "yes", err
}

func (p terminalPrompter) TypedConfirm(ctx context.Context, what, expected string) (bool, error) {
	if expected == "" || Clean(expected) != expected { // Enter alone would match, or nothing would
		return false, fmt.Errorf("cannot ask to type %q", expected)
	}

	shown := expected
	if strings.Contains(shown, " ") {
		shown = strconv.Quote(shown)
	}

	for range 2 {
		answer, err := p.promptLine(ctx, "Type "+shown+" to "+what+": ")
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

// truncateOptions returns the lines of a list as the terminal can show them beside survey's marks.
func (p terminalPrompter) truncateOptions(lines []string) (shown []string) {
	for _, line := range lines {
		shown = append(shown, truncate(Clean(line), max(p.Err.Width()-8, 20)))
	}

	return shown
}

// showList shows a list of survey.
func (p terminalPrompter) showList(ctx context.Context, list survey.Prompt, answer any) error {
	if !p.Err.CanRedraw() {
		return errors.New("this terminal cannot show a list (TERM=dumb)")
	}

	if err := p.prepareTerminal(); err != nil {
		return err
	}
	defer p.Restore()

	core.DisableColor = !p.Err.Color()

	return survey.AskOne(list, answer,
		survey.WithStdio(&keyboard{ctx: ctx}, os.Stderr, os.Stderr), // its default is stdout, which is for data
		survey.WithPageSize(max(p.Err.Height()-4, 5)),
		survey.WithKeepFilter(true), // else the list grows at each mark, and the cursor is on another option
	)
}

// promptLine asks for a line. The terminal echoes and edits it, and sends a signal for Ctrl-C.
func (p terminalPrompter) promptLine(ctx context.Context, prompt string) (string, error) {
	if err := cmp.Or(ctx.Err(), p.prepareTerminal()); err != nil {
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

// prepareTerminal prepares the terminal for a question. What was typed before is no answer, and is thrown away.
func (p terminalPrompter) prepareTerminal() error {
	if !p.CanPrompt() || p.In != os.Stdin {
		return errors.New("cannot ask for confirmation: stdin and stderr must be terminals")
	}

	return p.setEcho(true, setTermiosFlush)
}

// readPlainLine reads from a terminal in line mode, which hands on no more than a line at a time.
func (s *Streams) readPlainLine(ctx context.Context, prompt string) (string, error) {
	fmt.Fprint(s.Err, Clean(prompt))

	keys := keyboard{ctx: ctx}
	line := make([]byte, 4096)

	n, err := keys.Read(line)

	text, entered := strings.CutSuffix(string(line[:n]), "\n")
	if !entered {
		fmt.Fprintln(s.Err)
		return "", cmp.Or(err, io.EOF)
	}

	return text, nil
}

// keyboard reads what is typed on the terminal. The end of a context ends the wait for a key,
// and Ctrl-C is an error of its own: package term takes it for the end of the input.
type keyboard struct {
	ctx context.Context
	err error // once set, there is nothing more to read
}

// Fd is what survey changes the terminal's mode through.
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

		// Ctrl-C makes the terminal throw its input away, also after it was found ready: a read that
		// waits would then not notice the interrupt until Enter is pressed. The shell that has started
		// ebb shares the flag.
		_ = unix.SetNonblock(unix.Stdin, true)
		n, err := unix.Read(unix.Stdin, p)
		_ = unix.SetNonblock(unix.Stdin, false)

		switch {
		case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EINTR):
			time.Sleep(10 * time.Millisecond) // it may be a terminal that cannot be polled
		case n <= 0:
			k.err = cmp.Or(err, io.EOF)
		case bytes.IndexByte(p[:n], ctrlC) >= 0:
			k.err = ErrInterrupted
		default:
			return n, nil
		}
	}

	return 0, k.err
}
