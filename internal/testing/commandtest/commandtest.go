// Package commandtest finds the commands and flags that a text mentions, and checks them against a cobra tree.
package commandtest

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Checker checks the mentions of one program. It is not safe for concurrent use.
type Checker struct {
	// Clusters are the words that can be the name of a cluster. Any other word in that position is prose, or a
	// subcommand that does not exist.
	Clusters []string

	root     *cobra.Command
	commands []*cobra.Command
	start    *regexp.Regexp
}

// New returns a checker for the tree of the program with one of these names, such as "ebb kube". The checker
// changes the values of the flags in the tree.
func New(root *cobra.Command, names ...string) *Checker {
	root.InitDefaultVersionFlag()

	commands := ListCommands(root)
	for _, c := range commands {
		c.InitDefaultHelpFlag() // also adds the inherited flags
	}

	return &Checker{
		Clusters: []string{"prod", "demo"},
		root:     root,
		commands: commands,
		start:    regexp.MustCompile(`(?:^|[^\w./=$-]|bin/)(` + strings.Join(names, "|") + `) `),
	}
}

// ListCommands returns c and all commands and help topics below it.
func ListCommands(c *cobra.Command) []*cobra.Command {
	list := []*cobra.Command{c}
	for _, sub := range c.Commands() {
		list = append(list, ListCommands(sub)...)
	}

	return list
}

// Mention is a command in a line of text.
type Mention struct {
	Command *cobra.Command
	// Args are all words after the name of the program, without quotes.
	Args []string
	// Flags has the long name of each flag, and Operands the positional arguments.
	Flags, Operands []string
	// LacksValue is set if a flag is named without the value that it needs, as a sentence may do.
	LacksValue bool
	// Before and After are the rest of the line.
	Before, After string
	// Err is why the program would not accept the command.
	Err error
}

// IsName reports whether the mention is only the name of a command.
func (m *Mention) IsName() bool { return len(m.Flags)+len(m.Operands) == 0 }

// IsRecommended reports whether the line tells the reader to run the command.
func (m *Mention) IsRecommended() bool { return imperative.MatchString(m.Before) }

var (
	shellWord = regexp.MustCompile(`^ ((?:'[^']*'|\B"[^"]*"|<[\w-]+>|\b\\?\|\b|…|[^\s'"\x60|<>&#\\[:^ascii:]])+)`)
	quoted    = regexp.MustCompile(`'([^']*)'|"([^"]*)"`)
	flagWord  = regexp.MustCompile(`^--?[a-zA-Z]`)
	plainWord = regexp.MustCompile(`^[a-z][a-z-]*$`)
	// placeholder matches a word that stands for any value.
	placeholder = regexp.MustCompile(`^\[|\b[A-Z]+\b|[$…<]|\.\.\.`)
	// operand matches the positional arguments that can be told from the rest of a sentence.
	operand = regexp.MustCompile(`^(\d+|[A-Z]{2,}|\S+\.yaml)$`)

	// codeStart matches the text before a command that no prose can follow: a code span or a prompt.
	codeStart  = regexp.MustCompile(`(^|[^\w\x60])\x60(tiup )?$|^\s*\$ (\w+ )?$|[$<]\($`)
	imperative = regexp.MustCompile(`\b([Rr]un|[Uu]se|[Ss]ee|mean|read):? $`)
	// infinitive matches the text before a verb without an ending, as in "can make ebb stop".
	infinitive = regexp.MustCompile(`(?i)\b(makes?|lets?|have|does|can|will) $`)
	// commandEnd matches text that follows the name of a command, and no verb.
	commandEnd = regexp.MustCompile(`^ (-[tuN]|prod|CLUSTER|shows|lists|prints)\b`)

	// proseWord matches the words that continue a sentence after "ebb" or after a command. Any other word counts as
	// the name of a command, so that one that was removed is noticed.
	proseWord = regexp.MustCompile(`^(\S+(s|ed|ly|ing)|a|about|after|again|against|already|also|an|and|at|because|` +
		`before|but|by|can|cannot|could|did|first|for|from|had|if|in|instead|into|it|itself|later|may|must|neither|` +
		`never|no|nor|not|now|of|on|once|or|should|since|so|still|that|the|then|there|therefore|through|to|too|` +
		`under|until|when|where|which|while|will|with|without|would|` +
		`began|found|kept|left|lost|made|ran|read|saw|sent|set|took|wrote|binary|command|dev|manual)$`)
)

// Find returns the commands in a line. A command ends at punctuation or at the first word of prose.
func (c *Checker) Find(line string) (found []Mention) {
	if !strings.Contains(line, "ebb") { // much faster than the pattern
		return nil
	}

	for _, at := range c.start.FindAllStringSubmatchIndex(line, -1) {
		m := Mention{Command: c.root, Before: line[:at[2]], After: line[at[3]:]}
		if c.parse(&m, codeStart.MatchString(m.Before)); len(m.Args) > 0 {
			found = append(found, m)
		}
	}

	return found
}

// peek returns the next word without its quotes, and the text after it. The word is "" at the end of a command.
func (m *Mention) peek() (word, rest string) {
	match := shellWord.FindStringSubmatch(m.After)
	if match == nil || strings.HasPrefix(m.After, " 2>") || match[1][0] == '(' {
		return "", m.After
	}

	word, _, _ = strings.Cut(match[1], `","`) // the end of a string in JSON
	if !strings.HasSuffix(word, "...") && word != "." {
		word = strings.TrimRight(word, ".,;:?)")
	}

	return quoted.ReplaceAllString(word, "$1$2"), m.After[1+len(word):]
}

// take moves the next word to Args.
func (m *Mention) take() (word string) {
	word, m.After = m.peek()
	m.Args = append(m.Args, word)

	return word
}

// parse moves the words of the command from m.After to the other fields, and checks them.
func (c *Checker) parse(m *Mention, isCode bool) {
	for m.Err == nil {
		word, rest := m.peek()
		sub := findSubcommand(m.Command, word)

		switch {
		case word == "":
		case m.Command.DisableFlagParsing, slices.Contains(m.Args, "--"), slices.Contains(m.Args, "$@"): // not known here
			m.Operands = append(m.Operands, m.take())
			continue
		case word == "--":
			m.take()
			continue
		case sub != nil && len(m.Operands) == 0:
			m.Command = sub
			m.take()

			continue
		case flagWord.MatchString(word):
			m.Err = m.takeFlag(isCode)
			continue
		case isCode || c.isOperand(m, word, rest):
			m.Operands = append(m.Operands, m.take())
			continue
		}

		m.Err = c.checkOperands(m)

		return
	}
}

// isOperand reports whether the next word in a sentence belongs to the command.
func (c *Checker) isOperand(m *Mention, word, rest string) bool {
	switch {
	case operand.MatchString(word), slices.Contains(c.Clusters, word):
		return m.Command.HasParent()
	case !m.IsName() || !plainWord.MatchString(word), infinitive.MatchString(m.Before):
		return false
	case !proseWord.MatchString(word), m.Command.Name() == "help" && word != "for":
		return true
	}

	isPlural := len(word) > 3 && strings.HasSuffix(word, "s")

	return isPlural && word != "process" && !m.Command.HasParent() && (m.IsRecommended() || commandEnd.MatchString(rest))
}

func findSubcommand(c *cobra.Command, name string) *cobra.Command {
	for _, sub := range c.Commands() {
		if sub.Name() == name {
			return sub
		}
	}

	return nil
}

func (c *Checker) checkOperands(m *Mention) error {
	if len(m.Operands) == 0 || m.Command.DisableFlagParsing {
		return nil
	}

	first := m.Operands[0]
	takesCluster := strings.Contains(m.Command.Use, "[CLUSTER]") && c.root.Name() == "ebb"

	switch {
	case plainWord.MatchString(first) && !slices.Contains(c.Clusters, first) && (takesCluster || m.Command.HasSubCommands()):
		return fmt.Errorf("%q is no command, no cluster, and not in commandtest.proseWord", first)
	case !slices.ContainsFunc(m.Operands, placeholder.MatchString) && m.Args[len(m.Args)-1] != "--":
		return m.Command.ValidateArgs(m.Operands)
	}

	return nil
}

// takeFlag moves a flag and its value to Args, and checks them.
func (m *Mention) takeFlag(isCode bool) error {
	name, value, hasValue := strings.Cut(m.take(), "=")

	f := m.Command.Flags().Lookup(strings.TrimSuffix(strings.TrimPrefix(name, "--"), "["))
	if len(name) == 2 {
		f = m.Command.Flags().ShorthandLookup(name[1:])
	}

	if f == nil {
		return fmt.Errorf("%s has no flag %s", m.Command.CommandPath(), name)
	}

	m.Flags = append(m.Flags, f.Name)

	if hasValue {
		return checkValue(f, strings.TrimSuffix(value, "]"))
	}

	if f.NoOptDefVal != "" {
		return nil
	}

	value, _ = m.peek()
	err := checkValue(f, value)

	if value == "" || flagWord.MatchString(value) || err != nil && !isCode && proseWord.MatchString(value) {
		m.LacksValue = true
		return nil
	}

	if m.take(); f.Name == "arg" && !strings.Contains(value, "=") { // takes two words, as in jq
		m.take()
	}

	return err
}

// valuesAnnotation is the annotation in which package cmd lists the values of a flag.
const valuesAnnotation = "ebb_values"

// checkValue checks a value of a flag, or alternatives such as "auto|max".
func checkValue(f *pflag.Flag, text string) error {
	if text == "" || placeholder.MatchString(text) {
		return nil
	}

	values := f.Annotations[valuesAnnotation]

	for value := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune(`\|,`, r) }) {
		if values != nil && !slices.Contains(values, value) || f.Value.Set(value) != nil {
			return fmt.Errorf("--%s does not accept %q", f.Name, value)
		}
	}

	return nil
}

var (
	looseFlag = regexp.MustCompile(`(?:^|[\s(\x60"])(--[a-z][a-z\d-]*|-N\b)`)
	// otherProgram matches text that ends in a clause about another program.
	otherProgram = regexp.MustCompile(`(^|[^\w-])(tiup [a-z]+|tiup's|pd-ctl|pd-server|pd-recover|tikv-ctl|etcdctl|kubectl|systemctl|` +
		`journalctl|curl|git|jq|rm|ebb.kube|ebb.playground)\b([^.;]|\.\S)*$`)
	lastWord = regexp.MustCompile(`([a-z-]+) $`)
)

// otherFlags are flags of other programs that texts mention without the name of the program.
var otherFlags = []string{
	"--apply", "--client-urls", "--data-dir", "--evict-leaders", "--force-new-cluster", "--format",
	"--initial-cluster", "--now", "--one-file-system", "--peer-urls", "--policy", "--restore-leaders",
}

// Check checks the commands in a line. A flag outside a command must belong to one of the owners, to a command that
// the line names, or to another program. Without owners, such flags are not checked.
func (c *Checker) Check(line string, owners ...*cobra.Command) error {
	var errs []error

	mentions := c.Find(line)
	candidates := slices.Clone(owners)

	for _, m := range mentions {
		candidates = append(candidates, m.Command)

		if m.Err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", line[len(m.Before):len(line)-len(m.After)], m.Err))
		}
	}

	if len(owners) == 0 || !strings.Contains(line, "-") {
		return errors.Join(errs...)
	}

	for _, at := range looseFlag.FindAllStringSubmatchIndex(line, -1) {
		before, text := line[:at[2]], line[at[2]:]
		contains := func(m Mention) bool { return len(before) > len(m.Before) && len(text) > len(m.After) }

		if slices.ContainsFunc(mentions, contains) || slices.Contains(otherFlags, line[at[2]:at[3]]) {
			continue
		}

		if err := c.checkLooseFlag(before, text, candidates); err != nil && !otherProgram.MatchString(before) {
			errs = append(errs, fmt.Errorf("%s%.40s: %w", before[max(0, len(before)-40):], text, err))
		}
	}

	return errors.Join(errs...)
}

// checkLooseFlag checks that one of the candidates accepts the flag at the start of text. After the name of a
// command, as in "scale-in --wait", that command must accept it.
func (c *Checker) checkLooseFlag(before, text string, candidates []*cobra.Command) (err error) {
	if name := lastWord.FindStringSubmatch(before); name != nil {
		named := slices.DeleteFunc(slices.Clone(c.commands), func(c *cobra.Command) bool { return c.Name() != name[1] })
		if len(named) > 0 && name[1] != "check" { // usually the verb
			candidates = named
		}
	}

	var valueErr error

	for _, candidate := range candidates {
		m := Mention{Command: candidate, After: " " + text}

		flagErr := m.takeFlag(codeStart.MatchString(before))
		if flagErr == nil {
			return nil
		}

		if err = cmp.Or(err, flagErr); len(m.Flags) > 0 {
			valueErr = flagErr
		}
	}

	return cmp.Or(valueErr, err)
}
