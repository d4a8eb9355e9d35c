package cmd

import (
	"cmp"
	"embed"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/internal/ui"
	"ebb/topology"
)

// newHelpCommand is cobra's help, which says yes to whatever it is asked: here a
// command or topic that does not exist is a usage error.
func newHelpCommand() *cobra.Command {
	return &cobra.Command{
		Use: "help [COMMAND]", Short: "Explain a command or a topic",
		Long: `Explain a command, with its flags and examples, or one of the topics that
ebb help lists at its end. ebb COMMAND --help says the same.` + exitStatus(ExitDone, ExitUsage),
		Example: "  ebb help scale-in\n  ebb help tune apply\n  ebb help safety",
		RunE: func(c *cobra.Command, args []string) error {
			about, rest, err := c.Root().Find(args)
			if err != nil || len(rest) > 0 {
				return cmp.Or(err, unknownCommand(about, strings.Join(rest, " ")))
			}
			about.InitDefaultHelpFlag()
			return about.Help()
		},
		ValidArgsFunction: func(c *cobra.Command, args []string, _ string) (offers []cobra.Completion, _ cobra.ShellCompDirective) {
			if about, rest, err := c.Root().Find(args); err == nil && len(rest) == 0 {
				for _, sub := range about.Commands() {
					offers = append(offers, cobra.CompletionWithDesc(sub.Name(), sub.Short))
				}
			}
			return offers, cobra.ShellCompDirectiveNoFileComp
		},
	}
}

// topicFiles have what ebb help lists in their first line, and then the text.
//
//go:embed topics
var topicFiles embed.FS

// newTopics are the pages that are about no command.
func newTopics() []*cobra.Command {
	topics := []*cobra.Command{newExitCodesTopic()}
	files, _ := topicFiles.ReadDir("topics") // it is part of the program
	for _, file := range files {
		text, _ := topicFiles.ReadFile("topics/" + file.Name())
		short, long, _ := strings.Cut(string(text), "\n\n")
		topics = append(topics, &cobra.Command{Use: strings.TrimSuffix(file.Name(), ".txt"), Short: short, Long: strings.TrimSpace(long)})
	}
	return topics
}

// shortHelp lists the commands for a cluster of tiup, on one screen of 24 lines.
func shortHelp(root *cobra.Command, inShell bool) string {
	usage := "Usage: ebb COMMAND [CLUSTER] [flags]"
	more := "To try it without a cluster: ebb playground\n" +
		"Details: ebb help COMMAND. All commands and topics: ebb --help"
	if inShell {
		usage = "Usage: COMMAND [flags]"
		more = "Tab completes, Ctrl-R searches the history, exit leaves.\n" +
			"Details: help COMMAND. All commands and topics: --help"
	}

	inspect := commandList(root, func(c *cobra.Command) bool {
		return c.GroupID == groupRead && c.Name() != "kube"
	})
	change := commandList(root, inGroup(groupChange))
	return fmt.Sprintf("%s\nInspect:\n%sChange:\n%s\n%s\n", usage, inspect, change, more)
}

// helpWidth is the widest that help gets.
const helpWidth = 100

// helpText is what --help prints on a terminal of a width, 0 for none: first what a command
// does and how to call it, the flags and the exit codes last.
func helpText(c *cobra.Command, width int) string {
	about, exits, _ := strings.Cut(c.Long, exitTitle)
	blocks := []string{reflow(about, width)}
	block := func(title, text string) {
		if text = strings.TrimRight(text, "\n"); text != "" {
			blocks = append(blocks, title+"\n"+text)
		}
	}
	if c.Runnable() {
		usage := "  " + c.UseLine()
		if c.HasAvailableSubCommands() {
			usage += "\n  " + c.CommandPath() + " COMMAND"
		}
		block("Usage:", usage)
		for _, g := range c.Groups() {
			block(g.Title, commandList(c, inGroup(g.ID)))
		}
		title := "Commands:"
		if len(c.Groups()) > 0 {
			title = "Other:"
		}
		block(title, commandList(c, inGroup("")))
		block("Examples:", c.Example)
		if width <= 0 || width > helpWidth {
			width = helpWidth
		}
		block("Flags:", c.LocalFlags().FlagUsagesWrapped(width))
		block("Global flags:", c.InheritedFlags().FlagUsagesWrapped(width))
		block("Exit status:", exits)
	}
	if c.HasHelpSubCommands() {
		block("Topics, for ebb help:", commandList(c, (*cobra.Command).IsAdditionalHelpTopicCommand))
	}
	return strings.Join(blocks, "\n\n") + "\n"
}

// column is the first of two columns, with the blanks around it.
var column = regexp.MustCompile(`^ *\S+(?: \S+)*?  +|^ *`)

// reflow breaks paragraphs and columns anew where the terminal is narrower than their
// lines. A line that begins below the text of the one before continues it.
func reflow(text string, width int) string {
	paragraphs := strings.Split(text, "\n\n")
	for i, p := range paragraphs {
		lines := strings.Split(p, "\n")
		if width <= 0 || !slices.ContainsFunc(lines, func(l string) bool { return ui.Width(l) > width }) {
			continue
		}
		var out []string
		head, rest := "", ""
		for n, line := range lines {
			indent := len(line) - len(strings.TrimLeft(line, " "))
			if n > 0 && indent == len(head) {
				rest += " " + line[indent:]
				continue
			}
			if n > 0 {
				out = append(out, ui.HangLines(head, rest, width)...)
			}
			head = column.FindString(line)
			rest = line[len(head):]
		}
		paragraphs[i] = strings.Join(append(out, ui.HangLines(head, rest, width)...), "\n")
	}
	return strings.Join(paragraphs, "\n\n")
}

// commandList has a line for each command or topic below c that is wanted.
func commandList(c *cobra.Command, wanted func(*cobra.Command) bool) string {
	var b strings.Builder
	for _, sub := range c.Commands() {
		if wanted(sub) {
			fmt.Fprintf(&b, "  %-*s %s\n", sub.NamePadding(), sub.Name(), sub.Short)
		}
	}
	return b.String()
}

func inGroup(id string) func(*cobra.Command) bool {
	return func(c *cobra.Command) bool { return c.GroupID == id && (c.IsAvailableCommand() || c.Name() == "help") }
}

// noArgs refuses arguments, naming the nearest command where one was meant.
func noArgs(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if c.HasSubCommands() {
		err := unknownCommand(c, args[0])
		if sub, _, notFound := c.Find(args[1:]); args[0] == "cluster" && notFound == nil && sub != c { // as after tiup
			return &hintedError{err, didYouMean([]string{sub.CommandPath()})}
		}
		return err
	}
	return &usageError{
		fmt.Errorf("%s takes no argument: %s", c.CommandPath(), strings.Join(args, " ")),
		seeHelp(c),
	}
}

// unknownCommand says that c has no command of that name, and which it may be.
func unknownCommand(c *cobra.Command, name string) error {
	return &usageError{fmt.Errorf("unknown command %q for %q", name, c.CommandPath()), cmp.Or(didYouMean(nearCommands(c, name)), seeHelp(c))}
}

// nearCommands are the commands below c that name may be meant for.
func nearCommands(c *cobra.Command, name string) []string {
	c.SuggestionsMinimumDistance = 2
	return slices.Compact(c.SuggestionsFor(name)) // a name can be near for two reasons
}

// clusterArg takes at most one argument, the name of a tiup cluster.
func clusterArg(c *cobra.Command, args []string) error {
	if len(args) <= 1 {
		return nil
	}
	hint := seeHelp(c)
	if c.Flags().Lookup("node") != nil {
		hint += "; nodes are given with -N"
	}
	return &usageError{errors.New("more than one cluster name: " + strings.Join(args, " ")), cmp.Or(didYouMean(nearCommands(c, args[0])), hint)}
}

// clusterAndID takes the name of a cluster, an id, or both.
func clusterAndID(c *cobra.Command, args []string) error {
	if len(args) <= 2 {
		return nil
	}
	return &usageError{errors.New("give a cluster name and one id: " + strings.Join(args, " ")), seeHelp(c)}
}

// flagError says what is wrong with a flag, and which one may be meant.
func flagError(c *cobra.Command, err error) error {
	if words := c.Flags().Args(); c.HasSubCommands() && len(words) > 0 && c.Flags().Lookup("output") == nil {
		return noArgs(c, words) // of a command that does not exist no flag is known
	}
	var (
		unknown *pflag.NotExistError
		invalid *pflag.InvalidValueError
		hint    = seeHelp(c)
	)
	if errors.As(err, &invalid) && strings.Contains(invalid.GetValue(), "@") { // with a password, perhaps
		err = fmt.Errorf("invalid argument for --%s: %w", invalid.GetFlag().Name, errors.Unwrap(invalid))
	}
	switch {
	case errors.As(err, &unknown):
		hint = cmp.Or(meantFlag(c, unknown), hint)
	case errors.As(err, &invalid) && invalid.GetFlag().Value.Type() == "duration":
		hint = "a time is a number with a unit, as in 90s, 10m or 1h30m"
	}
	return &usageError{err, hint}
}

// meantFlag is a hint for a flag that c does not have, "" if there is none.
func meantFlag(c *cobra.Command, unknown *pflag.NotExistError) string {
	name := unknown.GetSpecifiedName()
	if short := unknown.GetSpecifiedShortnames(); len(short) > 1 {
		name, _, _ = strings.Cut(short, "=") // -dry-run: one dash is missing
	}
	if name == "force" {
		return "no flag skips the checks; a refusal that can be overridden names its --accept-risk; for lost hosts, use ebb force-remove"
	}
	var names []string
	c.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, "--"+f.Name) })
	return didYouMean(topology.Nearest("--"+name, names, 2))
}

// leastInterval is the shortest time between two readings of PD, as with watch(1).
// The stores send PD their figures every ten seconds.
const leastInterval = 100 * time.Millisecond

// checkValues refuses the values that are slips in every command: most come from
// a script in which a variable is not set. It looks at the words themselves: a list
// no longer shows that an empty element was given. args are those of the program.
func checkValues(c *cobra.Command, args []string) error {
	_, words, err := c.Root().Find(joinArgs(args))
	if err != nil || c.DisableFlagParsing {
		return err
	}
	if slices.ContainsFunc(c.Flags().Args(), isBlank) {
		return &usageError{errors.New("an argument is empty"), emptyHint}
	}
	return c.Flags().ParseAll(words, checkValue)
}

const emptyHint = "leave it out, or set the variable that it comes from"

func isBlank(word string) bool { return strings.Trim(word, "\" \t\n") == "" }

// checkValue checks one value of a flag. Which file a FILE may be and which number
// a number may be is the same for all commands.
func checkValue(f *pflag.Flag, value string) error {
	elements := []string{value}
	if strings.HasSuffix(f.Value.Type(), "Slice") {
		elements = strings.Split(value, ",")
	}
	placeholder, _ := pflag.UnquoteUsage(f)
	switch {
	case slices.ContainsFunc(elements, isBlank):
		return &usageError{fmt.Errorf("--%s %q: a value is empty", f.Name, value), emptyHint}
	case placeholder == "FILE":
		for _, path := range elements {
			if err := checkFile(f, path); err != nil {
				return err
			}
		}
		return nil
	}
	return checkNumber(f, value)
}

// largestFile is far above any topology, certificate or list of hosts.
const largestFile = 16 << 20

// checkFile refuses what would be read without an end. A bundle may be larger and
// has a limit of its own, and a report is only written. That a file is missing is
// left to the command, which knows what to do instead.
func checkFile(f *pflag.Flag, path string) error {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil //nolint:nilerr // see above
	case path == os.DevNull && f.Name == "known-hosts":
		return nil // as people do with ssh to know no host
	case !info.Mode().IsRegular():
		return &usageError{fmt.Errorf("--%s %s: this is not a regular file", f.Name, path), "name a file; a pipe or a device could not be read twice"}
	case info.Size() > largestFile && f.Name != "from" && f.Name != "html":
		return &usageError{fmt.Errorf("--%s %s: the file is larger than %d MiB", f.Name, path, largestFile>>20), "see whether it is the right file"}
	}
	return nil
}

// checkNumber refuses a number or a time below 0. Zero is good where it is the
// default. Numbers without a sign are ids, and none of those is 0.
func checkNumber(f *pflag.Flag, value string) error {
	number := strings.Trim(f.Value.String(), "[]") // 0s for 0h, and 0 for 0x0
	switch f.Value.Type() {
	case "duration", "int":
		least := "more than 0"
		if strings.TrimSuffix(f.DefValue, "s") == "0" {
			least = "0 or more"
		}
		if strings.HasPrefix(number, "-") || strings.TrimSuffix(number, "s") == "0" && f.DefValue != number {
			return &usageError{fmt.Errorf("--%s %s: want %s", f.Name, value, least), "leave it out for the default"}
		}
	case "uint", "uint64", "uintSlice":
		if slices.Contains(strings.Split(number, ","), "0") {
			return &usageError{fmt.Errorf("--%s %s: want an id, which is more than 0", f.Name, value), emptyHint}
		}
	}
	if d, err := time.ParseDuration(number); f.Name == "interval" && err == nil && d < leastInterval {
		return &usageError{fmt.Errorf("--interval %s: want at least %s", value, leastInterval), "the stores send PD their figures every 10 seconds"}
	}
	return nil
}

func seeHelp(c *cobra.Command) string { return fmt.Sprintf("see %s --help", c.CommandPath()) }

// didYouMean is a hint, "" where nothing is near.
func didYouMean(near []string) string {
	if len(near) == 0 {
		return ""
	}
	return "did you mean " + strings.Join(near, " or ") + "?"
}

// oneOf is a hint for a word that is none of those known.
func oneOf[S ~string](word string, known []S) string {
	names := make([]string, len(known))
	for i := range known {
		names[i] = string(known[i])
	}
	return cmp.Or(didYouMean(topology.Nearest(word, names, 3)), "known are "+strings.Join(names, ", "))
}
