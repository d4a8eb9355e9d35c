// Package uitest provides a scripted ui.Prompter for tests.
package uitest

import (
	"context"
	"slices"
	"strings"
	"testing"

	"ebb/internal/cli/ui"
)

// Reply is an expected prompt and the response to it.
type Reply struct {
	asked  string // a substring of the prompt
	yes    bool
	choice []string // substrings of the options to select, or the expected phrase
	err    error
}

// Confirm expects a yes-or-no prompt that contains the given text.
func Confirm(contains string, yes bool) Reply { return Reply{asked: contains, yes: yes} }

// Typed expects a typed confirmation of the phrase expected, for an action that contains the given text.
// The user enters typed.
func Typed(contains, expected, typed string) Reply {
	return Reply{asked: contains, choice: []string{expected}, yes: typed == expected}
}

// Choose expects a list, and selects the options that contain one of parts.
func Choose(contains string, parts ...string) Reply { return Reply{asked: contains, choice: parts} }

// Fails expects any kind of prompt, and makes it return err.
func Fails(contains string, err error) Reply { return Reply{asked: contains, err: err} }

// scripted returns the replies of a script in order.
type scripted struct {
	t      testing.TB
	script []Reply
}

// NewPrompter returns a prompter that follows script. An unexpected prompt fails the test and is declined.
// Replies that remain unused also fail the test.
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
