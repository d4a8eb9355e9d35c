// Package advice describes an operator's next steps. Advice is text for people, and keeps the
// commands of ebb that it recommends as values, so that no code has to search the text for them.
// Only this package contains the spelling of those commands and their flags.
package advice

import (
	"slices"

	"ebb/internal/text/prose"
)

// Advice is a sentence with embedded commands, or a list of alternatives. It is immutable. The zero
// Advice means that there is nothing to do.
type Advice struct {
	// text has one line for each alternative, and line joins them with "; or".
	text, line prose.Text

	commands []Command

	// alternatives is set if any one of several is enough.
	alternatives []Advice
}

// Text returns advice that recommends no command.
func Text(text string) Advice { return Advice{text: prose.Plain(text), line: prose.Plain(text)} }

// Run returns advice that is a command line of another program, or one of ebb that is known only as text.
func Run(line string) Advice { return Advice{text: prose.Command(line), line: prose.Command(line)} }

// New formats advice as [prose.Format] does. It recommends the commands of all arguments that are a
// [Command] or an [Advice].
func New(format string, args ...any) Advice {
	a := Advice{text: prose.Format(format, args...)}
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

	a.line = prose.Format(format, inline...)

	return a
}

// Join returns all advice of a list, with separator between its entries.
func Join(list []Advice, separator string) (joined Advice) {
	for i, a := range list {
		if i > 0 {
			a = New("%v%s%v", joined, separator, a)
		}

		joined = a
	}

	return joined
}

// AppendNew appends the advice that list does not have yet. It skips zero values.
func AppendNew(list []Advice, more ...Advice) []Advice {
	for _, a := range more {
		if !a.IsZero() && !slices.ContainsFunc(list, a.Equal) {
			list = append(list, a)
		}
	}

	return list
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

	a := New("\n- %v", Join(flat, "\n- "))
	a.line = flat[0].line

	for _, alternative := range flat[1:] {
		a.line = a.line.Or(alternative.line)
	}

	if n > 1 {
		a.text, a.line = prose.Format("%d of these:%v", n, a.text), prose.Format("%d of these: %v", n, a.line)
	} else {
		a.text, a.alternatives = prose.Format("one of these:%v", a.text), flat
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
func (a Advice) IsZero() bool { return a.String() == "" }

// Equal reports whether other has the same text.
func (a Advice) Equal(other Advice) bool { return a.String() == other.String() }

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
func (a Advice) String() string { return a.text.String() }

// Prose implements [prose.Source].
func (a Advice) Prose() prose.Text { return a.text }

// Line returns the text with all alternatives on one line.
func (a Advice) Line() string { return a.line.String() }

// Inline returns the advice as a single alternative whose text is the result of Line, as the hint of an error needs it.
func (a Advice) Inline() Advice { return Advice{text: a.line, line: a.line, commands: a.commands} }

// MarshalText returns the result of String, so that advice is a string in JSON.
func (a Advice) MarshalText() ([]byte, error) { return []byte(a.String()), nil }

// UnmarshalText restores the text only. Advice that was read from a file recommends no command.
func (a *Advice) UnmarshalText(text []byte) error {
	*a = Text(string(text))
	return nil
}
