package cmd

import (
	"cmp"
	"embed"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ebb/internal/ui"
)

// newHelpCommand is cobra's help, which says yes to whatever it is asked: here a
// command or topic that does not exist is a usage error.
func newHelpCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "help [COMMAND]",
		Short: "Explain a command or a topic",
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

		topics = append(topics, &cobra.Command{
			Use:   strings.TrimSuffix(file.Name(), ".txt"),
			Short: short,
			Long:  strings.TrimSpace(long),
		})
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

// reflow breaks paragraphs anew where the terminal is narrower than their lines.
func reflow(text string, width int) string {
	tooWide := func(line string) bool { return width > 0 && ui.Width(line) > width }

	paragraphs := strings.Split(text, "\n\n")
	for i, paragraph := range paragraphs {
		if lines := strings.Split(paragraph, "\n"); slices.ContainsFunc(lines, tooWide) {
			paragraphs[i] = strings.Join(rewrap(lines, width), "\n")
		}
	}

	return strings.Join(paragraphs, "\n\n")
}

// rewrap keeps the columns of a paragraph. A line that begins below the text of the one before
// continues it.
func rewrap(lines []string, width int) (wrapped []string) {
	for len(lines) > 0 {
		head := column.FindString(lines[0])
		text := lines[0][len(head):]

		for lines = lines[1:]; len(lines) > 0; lines = lines[1:] {
			rest := strings.TrimLeft(lines[0], " ")
			if len(lines[0])-len(rest) != len(head) {
				break
			}

			text += " " + rest
		}

		wrapped = append(wrapped, ui.HangLines(head, text, width)...)
	}

	return wrapped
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

// newExitCodesTopic is "ebb help exit-codes".
func newExitCodesTopic() *cobra.Command {
	var b strings.Builder
	b.WriteString("Every command ends with one of these, in every output format:\n\n")

	for _, e := range exitCodes {
		fmt.Fprintf(&b, "  %3d  %s\n", e.Code, e.Text)
	}

	b.WriteString("\n2 is never used: it is what a crash of the program ends with.")

	return &cobra.Command{Use: "exit-codes", Short: "List the exit codes", Long: b.String()}
}

// exitTitle is where the exit codes begin in the help of a command.
const exitTitle = "\n\nExit status:\n"

// exitStatus is the end of a command's help.
func exitStatus(codes ...ExitCode) string {
	var lines []string
	for _, e := range exitCodes {
		if slices.Contains(codes, e.Code) {
			lines = append(lines, fmt.Sprintf("  %3d  %s", e.Code, e.Text))
		}
	}

	return exitTitle + strings.Join(lines, "\n")
}
