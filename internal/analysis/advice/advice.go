// Package advice describes an operator's next steps. Advice is text for people, and keeps the
// commands of ebb that it recommends as values, so that no code has to search the text for them.
// Only this package contains the spelling of those commands and their flags.
package advice

import (
	"fmt"
	"slices"
	"strings"
)

// Advice is a sentence with embedded commands, or a list of alternatives. It is immutable. The zero
// Advice means that there is nothing to do.
type Advice struct {
	// text has one line for each alternative, and line joins them with "; or".
	text, line string

	commands []Command

	// alternatives is set if any one of several is enough.
	alternatives []Advice
}

// Text returns advice that recommends no command of ebb.
func Text(text string) Advice { return Advice{text: text, line: text} }

// New formats advice as [fmt.Sprintf] does. It recommends the commands of all arguments that are a
// [Command] or an [Advice].
func New(format string, args ...any) Advice {
	a := Advice{text: fmt.Sprintf(format, args...)}
	inline := slices.Clone(args)

	for i, arg := range args {
		switch arg := arg.(type) {
		case Command:
			a.commands = append(a.commands, arg)
		case Advice:
			a.commands = append(a.commands, arg.commands...)
			inline[i] = arg.line
		}
	}

	a.line = fmt.Sprintf(format, inline...)

	return a
}

// OneOf lists alternatives of which any one is enough. See [Choose].
func OneOf(alternatives ...Advice) Advice { return Choose(1, alternatives...) }

// Choose lists alternatives of which n are needed. It skips zero values, and merges a nested
// [OneOf] into the list. If only one alternative remains, Choose returns it unchanged.
func Choose(n int, alternatives ...Advice) Advice {
	alternatives = slices.DeleteFunc(slices.Clone(alternatives), Advice.IsZero)

	switch len(alternatives) {
	case 0:
		return Advice{}
	case 1:
		return alternatives[0]
	}

	var flat []Advice

	for _, alternative := range alternatives {
		if alternative.alternatives != nil {
			flat = append(flat, alternative.alternatives...)
		} else {
			flat = append(flat, alternative)
		}
	}

	var (
		a            Advice
		texts, lines []string
	)

	for _, alternative := range flat {
		texts = append(texts, "\n- "+alternative.text)
		lines = append(lines, alternative.line)
		a.commands = append(a.commands, alternative.commands...)
	}

	list, line := strings.Join(texts, ""), strings.Join(lines, "; or ")
	if n > 1 {
		a.text = fmt.Sprintf("%d of these:%s", n, list)
		a.line = fmt.Sprintf("%d of these: %s", n, line)
	} else {
		a.text, a.line, a.alternatives = "one of these:"+list, line, flat
	}

	return a
}

// InOrder lists numbered steps below a title. Each step has a line of its own, also in a hint.
func InOrder(title string, steps ...Advice) Advice {
	a := Text(title + ":")
	for i, step := range steps {
		a = New("%v\n%d. %v", a, i+1, step)
	}

	return a
}

// IsZero reports whether there is nothing to do.
func (a Advice) IsZero() bool { return a.text == "" }

// Or returns the advice, or fallback if the advice is zero.
func (a Advice) Or(fallback Advice) Advice {
	if a.IsZero() {
		return fallback
	}

	return a
}

// Commands returns the commands that the advice recommends, including those of all alternatives.
func (a Advice) Commands() []Command { return slices.Clone(a.commands) }

// Alternatives returns the entries of a list that [OneOf] made, and nil for other advice.
func (a Advice) Alternatives() []Advice { return slices.Clone(a.alternatives) }

// Recommends reports whether one of the commands runs an action, with at least the given options.
func (a Advice) Recommends(action Action, options ...Option) bool {
	return slices.ContainsFunc(a.commands, func(c Command) bool {
		return c.Action == action && !slices.ContainsFunc(options, func(o Option) bool { return !c.Has(o) })
	})
}

// String returns the text, with each alternative on a line of its own.
func (a Advice) String() string { return a.text }

// Line returns the text with all alternatives on one line, as the hint of an error needs it.
func (a Advice) Line() string { return a.line }

// Inline returns the advice as a single alternative whose text is the result of Line.
func (a Advice) Inline() Advice { return Advice{text: a.line, line: a.line, commands: a.commands} }

// MarshalText returns the result of String, so that advice is a string in JSON.
func (a Advice) MarshalText() ([]byte, error) { return []byte(a.text), nil }

// UnmarshalText restores the text only. Advice that was read from a file recommends no command.
func (a *Advice) UnmarshalText(text []byte) error {
	*a = Text(string(text))
	return nil
}
