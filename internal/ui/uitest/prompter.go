// Package uitest provides a scripted prompter for tests of code that asks
// before it acts.
package uitest

import (
	"context"
	"slices"
	"strings"
	"testing"

	"ebb/internal/ui"
)

// Answer is one prompt that a test expects and how it is answered.
type Answer struct {
	contains string // part of the question, or of the "what" of a typed one
	expected string // what the code under test asks to type
	typed    string
	yes      bool
	choice   []string // parts of the options to mark
	err      error
}

// Confirm expects a yes-or-no question whose text contains the given part.
func Confirm(contains string, yes bool) Answer { return Answer{contains: contains, yes: yes} }

// Typed expects a question that wants the text expected, for an act whose
// description contains the given part; the operator types typed. The answer is
// yes only when both are equal.
func Typed(contains, expected, typed string) Answer {
	return Answer{contains: contains, expected: expected, typed: typed, yes: typed == expected}
}

// Choose expects to be offered options, and marks for each of the given parts
// the one option that contains it.
func Choose(contains string, parts ...string) Answer {
	return Answer{contains: contains, choice: parts}
}

// Fails expects a question of any kind that ends with err, for example
// [ui.ErrInterrupted].
func Fails(contains string, err error) Answer { return Answer{contains: contains, err: err} }

// prompter answers from a script, in order. It is strict: a question that is
// not the next of the script fails the test and is answered with no, and so do,
// at the end of the test, answers that were not asked for.
type prompter struct {
	t      testing.TB
	script []Answer
}

// NewPrompter returns a prompter with the given script. Without answers it
// fails the test on any question.
func NewPrompter(t testing.TB, script ...Answer) ui.Prompter {
	t.Helper()
	p := &prompter{t: t, script: script}

	t.Cleanup(func() {
		for _, a := range p.script {
			t.Errorf("prompt was never asked: %+v", a)
		}
	})

	return p
}

func (p *prompter) Confirm(ctx context.Context, question string) (bool, error) {
	a := p.next(ctx, question, "")
	return a.yes, a.err
}

func (p *prompter) TypedConfirm(ctx context.Context, what, expected string) (bool, error) {
	a := p.next(ctx, what, expected)
	return a.yes, a.err
}

func (p *prompter) Choose(ctx context.Context, question string, options []string) (chosen []int, err error) {
	a := p.next(ctx, question, "")
	for _, part := range a.choice {
		fits := func(option string) bool { return strings.Contains(option, part) }
		i := slices.IndexFunc(options, fits)
		if i < 0 || slices.ContainsFunc(options[i+1:], fits) {
			p.t.Errorf("%q is in none or in several of the options %q", part, options)
			return nil, nil
		}

		chosen = append(chosen, i)
	}

	slices.Sort(chosen)

	return chosen, a.err
}

// next takes the answer from the script.
func (p *prompter) next(ctx context.Context, question, expected string) Answer {
	p.t.Helper()

	if ctx.Err() != nil {
		return Answer{err: ctx.Err()}
	}

	if len(p.script) == 0 || !strings.Contains(question, p.script[0].contains) ||
		p.script[0].err == nil && p.script[0].expected != expected {
		p.t.Errorf("unexpected prompt %q, typing %q; the script has %+v", question, expected, p.script)
		return Answer{}
	}

	a := p.script[0]
	p.script = p.script[1:]

	return a
}
