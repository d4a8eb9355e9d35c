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

	"ebb/cmd/render"
	"ebb/docs"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/cli/ui"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/x/lists"
)

// newHelpCommand replaces cobra's help command, which succeeds for any argument. Here an unknown command
// or topic is a usage error.
func newHelpCommand(env *Env) *cobra.Command {
	return &cobra.Command{
		Use:   "help [COMMAND|TOPIC|CAUSE]",
		Short: "Show help for a command, a topic or a cause",
		Long: `Show help for a command, a topic, or a cause that ebb diagnose reports. Without
an argument, list all commands and topics.` + exitStatus(ExitDone, ExitUsage),
		Example: `  # Show help for a command
  ebb help scale-in
  ebb help pd backup

  # Read a help topic
  ebb help safety

  # Read about the cause of a stuck scale-in
  ebb help dead-store`,
		ValidArgsFunction: completeHelp,
		Args: func(c *cobra.Command, args []string) error {
			if _, isCause := docs.Cause(strings.Join(args, " ")); isCause {
				return nil
			}

			about, rest, _ := c.Root().Find(args)

			return noArgs(about, rest)
		},
		RunE: func(c *cobra.Command, args []string) error {
			if page, isCause := docs.Cause(strings.Join(args, " ")); isCause {
				_, err := fmt.Fprint(env.Streams.Out, render.CausePage(page, limitHelpWidth(env.Streams.Out.Width())))
				return err
			}

			about, _, _ := c.Root().Find(args)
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
func newTopics(root *cobra.Command) []*cobra.Command {
	topics := []*cobra.Command{{
		Use:   "exit-codes",
		Short: "Exit codes and their meanings",
		Long: "Every command exits with one of these codes, regardless of the output format:\n\n" +
			strings.TrimPrefix(exitStatus(slices.Collect(maps.Keys(exitCodes))...), exitTitle) +
			"\n\nExit code 2 is not used. It indicates a crash.",
	}}
	topics = append(topics, newCausesTopic(), newFlagsTopic(root), newRisksTopic())

	files, _ := topicFiles.ReadDir("topics") // embedded, so it cannot fail
	for _, file := range files {
		text, _ := topicFiles.ReadFile("topics/" + file.Name())
		short, long, _ := strings.Cut(strings.TrimSpace(string(text)), "\n\n")
		long = strings.ReplaceAll(long, "LOCK_WAIT", fmt.Sprint(state.LockWait.Seconds()))
		name := strings.TrimSuffix(file.Name(), ".txt")

		topics = append(topics, &cobra.Command{Use: name, Short: short, Long: long})
	}

	slices.SortFunc(topics, func(a, b *cobra.Command) int { return cmp.Compare(a.Name(), b.Name()) })

	return topics
}

func newCausesTopic() *cobra.Command {
	text := "ebb diagnose checks for these causes. To read about one, run: ebb help CAUSE\n"
	for _, cause := range diagnose.Catalog() {
		text += fmt.Sprintf("\n  %-22s  %s", cause.Name, cause.Title)
	}

	return &cobra.Command{Use: "causes", Short: "Why a scale-in is stuck or slow; also ebb help CAUSE", Long: text}
}

// newFlagsTopic describes the shared flags, which the help of a command only names.
func newFlagsTopic(root *cobra.Command) *cobra.Command {
	c := new(cobra.Command)
	new(clusterOptions).registerCluster(c)
	new(outputOptions).register(c)
	registerSSHFlags(c, new(session.SSHOptions))
	c.Flags().AddFlagSet(root.PersistentFlags())

	text := `Many commands share these flags. The help of a command names those that it
accepts. As in tiup, --format json and --format default also select the output
format.`

	for _, group := range sharedFlagGroups {
		text += "\n\n" + string(group)

		for _, f := range flagsIn(c, group) {
			name, usage, _ := strings.Cut(strings.TrimSpace(describeFlags(f)), "   ")
			text += fmt.Sprintf("\n  %-24s  %s", name, usage)
		}
	}

	return &cobra.Command{Use: "flags", Short: "Connection, SSH and output flags", Long: text}
}

// shortHelp returns the overview of the commands. It fits a 24-line screen.
func shortHelp(root *cobra.Command, inShell bool) string {
	frame := `Usage: ebb COMMAND [CLUSTER] [flags]
%s
To try ebb on a local test cluster: ebb playground
Details: ebb help COMMAND. All commands and topics: ebb --help
`

	if inShell {
		frame = `Usage: COMMAND [flags]
%s
Tab completes commands. Ctrl-R searches the history. Type exit to leave.
Examples: help COMMAND. All commands and topics: --help
`
	}

	var list string

	for _, g := range root.Groups() {
		if g.ID != groupRecover && g.ID != groupOther {
			list += g.Title + "\n" + commandList(root, g.ID)
			continue
		}

		members := lists.Where(root.Commands(), func(c *cobra.Command) bool { return c.GroupID == g.ID })
		list += g.Title + " " + strings.Join(lists.Map(members, (*cobra.Command).Name), ", ") + "\n"
	}

	return fmt.Sprintf(frame, list)
}

// helpWidth is the maximum width of the help, in columns.
const helpWidth = 80

// limitHelpWidth returns the width of the help on a terminal. A width of 0 means that the output is not a terminal.
func limitHelpWidth(width int) int { return min(cmp.Or(width, helpWidth), helpWidth) }

// helpText returns the output of --help for a terminal of the given width. It only names the shared flags, which a
// help topic and the man page describe.
func helpText(c *cobra.Command, width int) string {
	width = limitHelpWidth(width)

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

	for _, g := range c.Groups() {
		block(g.Title, commandList(c, g.ID))
	}

	usage := "  " + c.UseLine()
	if !c.HasParent() {
		usage = "  ebb COMMAND [CLUSTER] [flags]"
	} else if c.HasAvailableSubCommands() {
		usage += "\n  " + c.CommandPath() + " COMMAND"
	}

	block("Usage:", usage)
	block("Commands:", commandList(c, ""))
	block("Examples:", c.Example)

	for _, group := range operationFlagGroups {
		block(string(group)+":", reflow(describeFlags(flagsIn(c, group)...), width))
	}

	block("Shared flags (see ebb help flags):", reflow(nameSharedFlags(c), width))
	block("Help topics (ebb help TOPIC):", commandList(c, groupTopics))
	block("Exit status:", reflow(exits, width))

	return text
}

// flagsIn returns the flags of c in the group: the common flags, and then the others by name.
func flagsIn(c *cobra.Command, group flagGroup) (flags []*pflag.Flag) {
	add := func(f *pflag.Flag) {
		if flagGroupOf(f) == group && !f.Hidden && f.Name != "help" {
			flags = append(flags, f)
		}
	}

	c.LocalFlags().VisitAll(add)
	c.InheritedFlags().VisitAll(add)

	rank := func(f *pflag.Flag) int { return cmp.Or(slices.Index(commonFlags, f.Name)+1, len(commonFlags)+1) }
	slices.SortStableFunc(flags, func(a, b *pflag.Flag) int { return rank(a) - rank(b) })

	return flags
}

// describeFlags returns one line for each flag.
func describeFlags(flags ...*pflag.Flag) string {
	set := pflag.NewFlagSet("", pflag.ContinueOnError)
	set.SortFlags = false

	for _, f := range flags {
		set.AddFlag(f)
	}

	return strings.ReplaceAll(set.FlagUsages(), " (default [])", "") // pflag prints it for a list of unsigned numbers
}

// nameSharedFlags returns one line for each group of shared flags that c has.
func nameSharedFlags(c *cobra.Command) (list string) {
	name := func(f *pflag.Flag) string {
		text := "--" + f.Name
		if f.Shorthand != "" {
			text = "-" + f.Shorthand + "/" + text
		}

		if f.Name == "output" {
			text += " " + outputJSON
		}

		return text
	}

	for _, group := range sharedFlagGroups {
		if flags := flagsIn(c, group); flags != nil {
			list += fmt.Sprintf("  %-10s  %s\n", group, strings.Join(lists.Map(flags, name), " "))
		}
	}

	return list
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
// hanging indent. An indented line that is a paragraph of its own is an example, and stays as it is. A width of 0 disables
// wrapping.
func reflow(text string, width int) string {
	var wrapped []string

	for lines := strings.Split(text, "\n"); len(lines) > 0; {
		head := firstColumn.FindString(lines[0])
		rest := lines[0][len(head):]

		if isIndented := head != "" && strings.TrimSpace(head) == ""; isIndented && isParagraph(wrapped, lines[1:]) {
			wrapped, lines = append(wrapped, lines[0]), lines[1:]
			continue
		}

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

// isParagraph reports whether the line between two lists of lines follows an empty line or a colon, and ends its paragraph.
func isParagraph(before, after []string) bool {
	isFirst := len(before) == 0 || before[len(before)-1] == "" || strings.HasSuffix(before[len(before)-1], ":")
	return isFirst && (len(after) == 0 || after[0] == "")
}
