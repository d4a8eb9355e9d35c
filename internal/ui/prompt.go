package ui

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/AlecAivazis/survey/v2"
	"github.com/AlecAivazis/survey/v2/core"
	"github.com/AlecAivazis/survey/v2/terminal"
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

// ErrNotTerminal is returned instead of asking when stdin or stderr is no
// terminal. Commands check [Streams.CanPrompt] long before, where it is a usage
// error that names --yes.
var ErrNotTerminal = errors.New("cannot ask for confirmation: stdin and stderr must be terminals")

// ErrInterrupted is returned for Ctrl-D, and for Ctrl-C where the terminal sends no SIGINT
// for it. Elsewhere the context ends.
var ErrInterrupted = errors.New("interrupted")

// NewPrompter returns the prompter for the terminal behind s. It reads from
// stdin and writes to stderr, and never asks when [Streams.CanPrompt] is false.
func NewPrompter(s *Streams) Prompter { return terminalPrompter{s} }

type terminalPrompter struct{ streams *Streams }

func (p terminalPrompter) Confirm(ctx context.Context, question string) (bool, error) {
	answer, err := p.line(ctx, question+" (y/N) ")
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes", err
}

func (p terminalPrompter) TypedConfirm(ctx context.Context, what, expected string) (bool, error) {
	if expected == "" || Clean(expected) != expected {
		// Enter alone would match, or nothing that can be typed would.
		return false, fmt.Errorf("cannot ask to type %q", expected)
	}

	typed := expected
	if strings.Contains(typed, " ") {
		typed = fmt.Sprintf("%q", typed)
	}

	for range 2 {
		answer, err := p.line(ctx, fmt.Sprintf("Type %s to %s: ", typed, what))
		if err != nil || answer == "" || answer == expected {
			return answer == expected, err
		}

		fmt.Fprintf(p.streams.Err, "%q is not %q\n", Clean(answer), expected)
	}

	return false, nil
}

// line asks for a line. The terminal echoes and edits it, and sends a signal for Ctrl-C.
// Nothing is read when the context ends: the next line may be a command.
func (p terminalPrompter) line(ctx context.Context, prompt string) (string, error) {
	keys, err := p.streams.keyboard(ctx)
	if err != nil {
		return "", err
	}
	defer p.streams.Restore()

	if err := p.streams.echo(true, setTermiosFlush); err != nil {
		return "", fmt.Errorf("read from the terminal: %w", err)
	}

	fmt.Fprint(p.streams.Err, Clean(prompt))

	answer, err := keys.readLine()
	if err != nil {
		fmt.Fprintln(p.streams.Err)
	}

	if errors.Is(err, io.EOF) {
		err = ErrInterrupted
	}

	return answer, err
}

// What the list of options leaves of the terminal: survey's marks beside each
// option, and the question above them, which may take two lines.
const (
	pickMargin  = 8
	pickHead    = 4
	leastOption = 20
	leastPage   = 5
)

func init() {
	survey.MultiSelectQuestionTemplate = strings.Replace(survey.MultiSelectQuestionTemplate, " type to filter",
		" type to filter, enter when done", 1)
}

func (p terminalPrompter) Choose(ctx context.Context, question string, options []string) ([]int, error) {
	keys, err := p.streams.keyboard(ctx)
	if err != nil {
		return nil, err
	}

	screen := p.streams.Err
	if !screen.CanRedraw() {
		return nil, errors.New("this terminal cannot show a list (TERM=dumb)")
	}
	defer p.streams.Restore()

	if err := p.streams.echo(true, setTermiosFlush); err != nil {
		return nil, fmt.Errorf("read from the terminal: %w", err)
	}

	list := &survey.MultiSelect{Message: Clean(question), PageSize: max(screen.Height()-pickHead, leastPage)}
	for _, option := range options {
		list.Options = append(list.Options, Truncate(Clean(option), max(screen.Width()-pickMargin, leastOption)))
	}

	core.DisableColor = !screen.Color()
	// Without KeepFilter the list grows again at each mark, and another option comes to be
	// under the cursor. survey's default for output is stdout, which is for data.
	out, _ := screen.w.(*os.File) // a terminal is one
	var chosen []int
	err = survey.AskOne(list, &chosen, survey.WithStdio(keys, out, out), survey.WithKeepFilter(true))
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.Is(err, terminal.InterruptErr):
		return nil, ErrInterrupted
	case err != nil:
		return nil, err
	}

	slices.Sort(chosen)

	return chosen, nil
}
