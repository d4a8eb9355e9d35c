package cmd

import (
	"cmp"
	"embed"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/internal/cli/ui"
	"ebb/internal/state"
)

// newHelpCommand replaces cobra's help command, which succeeds for any argument. Here an unknown command
// or topic is a usage error.
func newHelpCommand(env *Env) *cobra.Command {
	return &cobra.Command{
		Use:   "help [COMMAND]",
		Short: "Show help for a command or a topic",
		Long: `Show help for a command or a topic. Without an argument, list all commands and
topics. ebb COMMAND --help prints the same text.` + exitStatus(ExitDone, ExitUsage),
		Example: `  # Show help for a command
  ebb help scale-in
  ebb help pd backup

  # Read a help topic
  ebb help safety`,
		RunE: func(c *cobra.Command, args []string) error {
			about, rest, _ := c.Root().Find(args)
			if err := noArgs(about, rest); err != nil {
				return err
			}

			if env.inShell && about.HasExample() { // the shell has no pager, so keep it short
				env.Streams.Out.Printf("%s\n\n%s\n\nFor the full help and all flags, run: %s --help\n",
					about.Short, about.Example, about.CommandPath())

				return nil
			}

			about.InitDefaultHelpFlag()

			return about.Help()
		},
	}
}

// topicFiles has one file per help topic: a summary line, a blank line, and the text.
//
//go:embed topics
var topicFiles embed.FS

// newTopics returns the help topics.
func newTopics() []*cobra.Command {
	topics := []*cobra.Command{{
		Use:   "exit-codes",
		Short: "Exit codes and their meanings",
		Long: "Every command exits with one of these codes, regardless of the output format:\n\n" +
			strings.TrimPrefix(exitStatus(slices.Collect(maps.Keys(exitCodes))...), exitTitle) +
			"\n\nExit code 2 is not used. It indicates a crash.",
	}}

	files, _ := topicFiles.ReadDir("topics") // embedded, so it cannot fail
	for _, file := range files {
		text, _ := topicFiles.ReadFile("topics/" + file.Name())
		short, long, _ := strings.Cut(strings.TrimSpace(string(text)), "\n\n")
		long = strings.ReplaceAll(long, "LOCK_WAIT", fmt.Sprint(state.LockWait.Seconds()))
		name := strings.TrimSuffix(file.Name(), ".txt")

		topics = append(topics, &cobra.Command{Use: name, Short: short, Long: long})
	}

	return topics
}

// shortHelp returns the overview of the commands for tiup clusters. It fits a 24-line screen.
func shortHelp(root *cobra.Command, inShell bool) string {
	frame := `Usage: ebb COMMAND [CLUSTER] [flags]
Inspect:
%sChange:
%s
To try ebb on a local test cluster: ebb playground
Details: ebb help COMMAND. All commands and topics: ebb --help
`

	if inShell {
		frame = `Usage: COMMAND [flags]
Inspect:
%sChange:
%s
Tab completes commands. Ctrl-R searches the history. Type exit to leave.
Examples: help COMMAND. All commands and topics: --help
`
	}

	return fmt.Sprintf(frame, shortList(root, groupRead), shortList(root, groupChange))
}

// namedOnly are the commands that the short help has no room to describe.
var namedOnly = []string{"audit", "region", "store"}

func shortList(root *cobra.Command, group string) (list string) {
	var also []string

	for line := range strings.Lines(commandList(root, group)) {
		if name := strings.Fields(line)[0]; slices.Contains(namedOnly, name) {
			also = append(also, name)
		} else {
			list += line
		}
	}

	return list + "  also: " + strings.Join(also, ", ") + "\n"
}

// helpWidth is the maximum width of the flag and exit status sections, in columns.
const helpWidth = 100

// helpText returns the output of --help, wrapped to width. A width of 0 means that the output is not a
// terminal.
func helpText(c *cobra.Command, width int) string {
	about, exits, _ := strings.Cut(c.Long, exitTitle)
	text := reflow(about, width) + "\n"

	if !c.Runnable() {
		return text
	}

	block := func(title, lines string) {
		if lines != "" {
			text += "\n" + title + "\n" + strings.TrimRight(lines, "\n") + "\n"
		}
	}

	usage, ungrouped := "  "+c.UseLine(), "Commands:"
	if c.HasAvailableSubCommands() {
		usage += "\n  " + c.CommandPath() + " COMMAND"
	}

	block("Usage:", usage)

	for _, g := range c.Groups() {
		block(g.Title, commandList(c, g.ID))
		ungrouped = "Other:"
	}

	width = min(cmp.Or(width, helpWidth), helpWidth)

	block(ungrouped, commandList(c, ""))
	block("Examples:", c.Example)

	for _, group := range flagGroups {
		block(string(group), reflow(flagList(c, group), width))
	}

	block("Exit status:", reflow(exits, width))
	block("Help topics (ebb help TOPIC):", commandList(c, groupTopics))

	return text
}

// flagList returns one line for each flag of c in the group.
func flagList(c *cobra.Command, group flagGroup) string {
	members := pflag.NewFlagSet(string(group), pflag.ContinueOnError)
	add := func(f *pflag.Flag) {
		if flagGroupOf(f) == group {
			members.AddFlag(f)
		}
	}

	c.LocalFlags().VisitAll(add)
	c.InheritedFlags().VisitAll(add)

	return members.FlagUsages()
}

// commandList returns one line for each subcommand of c in the group.
func commandList(c *cobra.Command, group string) (list string) {
	for _, sub := range c.Commands() {
		of := sub.GroupID
		if sub.IsAdditionalHelpTopicCommand() {
			of = groupTopics
		}

		if of == group && !sub.Hidden {
			list += fmt.Sprintf("  %-*s %s\n", sub.NamePadding(), sub.Name(), sub.Short)
		}
	}

	return list
}

// firstColumn matches the hanging indent of a line: the first of two columns, or leading spaces.
var firstColumn = regexp.MustCompile(`^ *\S+(?: \S+)*?  +|^ *`)

// reflow rewraps the lines that exceed width, together with their continuation lines, which have the same
// hanging indent. A width of 0 disables wrapping.
func reflow(text string, width int) string {
	var wrapped []string

	for lines := strings.Split(text, "\n"); len(lines) > 0; {
		head := firstColumn.FindString(lines[0])
		rest := lines[0][len(head):]

		tooLong := width > 0 && ui.Width(lines[0]) > width

		for lines = lines[1:]; tooLong && len(lines) > 0 && lines[0] != ""; lines = lines[1:] {
			if firstColumn.FindString(lines[0]) != strings.Repeat(" ", len(head)) {
				break
			}

			rest += " " + lines[0][len(head):]
		}

		wrapped = append(wrapped, ui.HangLines(head, rest, width)...)
	}

	return strings.Join(wrapped, "\n")
}
