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

// Reply is one prompt that a test expects and how it is answered.
type Reply struct {
	asked  string // a part of the question
	yes    bool
	choice []string // parts of the options to mark, or what is to be typed
	err    error
}

// Confirm expects a yes-or-no question whose text contains the given part.
func Confirm(contains string, yes bool) Reply { return Reply{asked: contains, yes: yes} }

// Typed expects a question that wants the text expected, for an act whose description contains the
// given part. The operator types typed.
func Typed(contains, expected, typed string) Reply {
	return Reply{asked: contains, choice: []string{expected}, yes: typed == expected}
}

// Choose expects to be offered options, and marks those that contain one of the parts.
func Choose(contains string, parts ...string) Reply { return Reply{asked: contains, choice: parts} }

// Fails expects a question of any kind that ends with err.
func Fails(contains string, err error) Reply { return Reply{asked: contains, err: err} }

// scripted answers from a script, in order.
type scripted struct {
	t      testing.TB
	script []Reply
}

// NewPrompter returns a prompter with a script. A question that is not the next one of the script
// fails the test and is answered with no. An answer that was not asked for fails the test, too.
func NewPrompter(t testing.TB, script ...Reply) ui.Prompter {
	p := &scripted{t, script}

	t.Cleanup(func() {
		if len(p.script) > 0 {
			t.Errorf("never asked: %+v", p.script)
		}
	})

	return p
}

func (p *scripted) Confirm(_ context.Context, question string) (bool, error) {
	a := p.next(question)
	return a.yes, a.err
}

func (p *scripted) TypedConfirm(_ context.Context, what, expected string) (bool, error) {
	a := p.next(what)
	if a.err == nil && !slices.Contains(a.choice, expected) {
		p.t.Errorf("asked to type %q, want %q", expected, a.choice)
	}

	return a.yes, a.err
}

func (p *scripted) Choose(_ context.Context, question string, options []string) (chosen []int, _ error) {
	a := p.next(question)

	for i, option := range options {
		for _, part := range a.choice {
			if strings.Contains(option, part) {
				chosen = append(chosen, i)
			}
		}
	}

	return chosen, a.err
}

func (p *scripted) next(question string) (a Reply) {
	if len(p.script) > 0 && strings.Contains(question, p.script[0].asked) {
		a, p.script = p.script[0], p.script[1:]
	} else {
		p.t.Errorf("unexpected prompt %q; the script has %+v", question, p.script)
	}

	return a
}
