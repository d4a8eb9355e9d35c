package cmd

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/docs"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/cli/ui"
	"ebb/internal/session"
	"ebb/internal/testing/golden"
)

// commands returns all commands and help topics of a new command tree.
func commands(t *testing.T) []*cobra.Command {
	t.Helper()
	var list []*cobra.Command
	var add func(*cobra.Command)

	add = func(c *cobra.Command) {
		list = append(list, c)

		for _, sub := range c.Commands() {
			add(sub)
		}
	}

	add(newRoot(NewEnv(ui.NewTestStreams("").Streams)))

	return list
}

// commandPages are the committed help texts. go test ./cmd -run TestHelp -update
// writes them.
const commandPages = "../../docs/commands/"

// TestHelp compares the help of every command with its committed page. Help needs neither the network nor
// a file.
func TestHelp(t *testing.T) {
	index := new(strings.Builder)
	index.WriteString("# Commands\n\nEach page is what `ebb COMMAND --help` prints. `make install` also installs them as man pages: `man ebb-scale-in`.\n\n| command | what it does |\n|---|---|\n")
	defer func() { golden.Check(t, commandPages+"README.md", []byte(index.String())) }()

	for _, c := range commands(t) {
		args := strings.Fields(c.CommandPath())[1:]
		name := strings.Join(append([]string{"ebb"}, args...), "-")

		t.Run(name, func(t *testing.T) {
			help := append(slices.Clone(args), "--help")
			if c.DisableFlagParsing || !c.Runnable() {
				help = append([]string{"help"}, args...)
			}

			streams := ui.NewTestStreams("")
			env := NewEnv(streams.Streams)
			if code := Run(t.Context(), env, help); code != ExitDone {
				t.Errorf("exit code %d", code)
			}

			if text := streams.ErrBuf.String(); text != "" {
				t.Errorf("help wrote to stderr: %s", text)
			}

			fmt.Fprintf(index, "| [%s](%s.md) | %s |\n", c.CommandPath(), name, c.Short)
			page := fmt.Sprintf("# %s\n\n%s.\n\n```text\n%s```\n", c.CommandPath(), c.Short, streams.OutBuf)
			golden.Check(t, commandPages+name+".md", []byte(page))
		})
	}
}

// TestCommandsAreDocumented checks that the help of every command has the same structure.
func TestCommandsAreDocumented(t *testing.T) {
	for _, c := range commands(t) {
		t.Run(c.CommandPath(), func(t *testing.T) {
			if !c.Runnable() {
				return // a topic
			}

			for line := range strings.Lines(c.Example) {
				if line == "\n" || strings.HasPrefix(line, "  # ") {
					continue
				}

				if !strings.HasPrefix(line, "  ") || !strings.Contains(line, c.CommandPath()) {
					t.Errorf("Example line %q does not show the command", line)
				}
			}

			if !strings.Contains(c.Long, exitTitle) {
				t.Error("Long has no exit status")
			}

			isTopLevelChange := c.GroupID != "" && isInChangeGroup(c)

			// A command with subcommands makes changes only in its apply subcommand.
			if isTopLevelChange && !c.HasSubCommands() || c.Name() == "apply" {
				flags := []string{"dry-run", "yes", "output", "jq"}
				if isTopLevelChange && c.Name() != "resume" { // its job has the nodes
					flags = append(flags, "node")
				}

				for _, flag := range flags {
					if c.Flags().Lookup(flag) == nil {
						t.Errorf("changes something, but has no --%s", flag)
					}
				}

				if s := c.Flags().ShorthandLookup("y"); s == nil || s.Name != "yes" {
					t.Error("-y is not --yes")
				}
			}
		})
	}
}

// A shorthand stands for the same flag in all commands.
func TestShorthandsAreConsistent(t *testing.T) {
	names := make(map[string]string) // by shorthand
	for _, c := range commands(t) {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if other := names[f.Shorthand]; f.Shorthand != "" && other != "" && other != f.Name {
				t.Errorf("%s: -%s is --%s, elsewhere --%s", c.CommandPath(), f.Shorthand, f.Name, other)
			}

			names[f.Shorthand] = f.Name
		})
	}
}

// The help lists the connection, SSH and output flags apart from the flags of the operation.
func TestSharedFlagsHaveAGroup(t *testing.T) {
	registrations := map[flagGroup]func(*cobra.Command){
		connectionFlags: new(clusterOptions).registerCluster,
		sshFlags:        func(c *cobra.Command) { registerSSHFlags(c, new(session.SSHOptions)) },
		outputFlags: func(c *cobra.Command) {
			new(outputOptions).register(c)
			c.Flags().AddFlagSet(commands(t)[0].PersistentFlags())
		},
	}

	groups := make(map[string]flagGroup) // by flag name
	for group, register := range registrations {
		c := new(cobra.Command)
		register(c)
		c.Flags().VisitAll(func(f *pflag.Flag) { groups[f.Name] = group })
	}

	for _, c := range commands(t) {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if want, isShared := groups[f.Name]; isShared && flagGroupOf(f) != want {
				t.Errorf("%s: --%s is under %q, want %q", c.CommandPath(), f.Name, flagGroupOf(f), want)
			}
		})
	}
}

// The short help leaves room for the prompt on a small terminal.
func TestShortHelpFitsOneScreen(t *testing.T) {
	for _, inShell := range []bool{false, true} {
		text := shortHelp(commands(t)[0], inShell)
		if strings.Count(text, "\n") > 23 || !strings.Contains(text, "  scale-in ") {
			t.Errorf("the short help is\n%s", text)
		}
	}
}

// Help wraps to the width of a narrow terminal, except for words that are too long.
func TestHelpOnANarrowTerminal(t *testing.T) {
	const width = 80
	for _, c := range commands(t) {
		c.InitDefaultHelpFlag()

		text, rest, _ := strings.Cut(helpText(c, width), "\nExamples:\n")
		_, flagsAndExits, _ := strings.Cut(rest, "\n\n")

		for line := range strings.Lines(text + flagsAndExits) {
			if w := ui.Width(strings.TrimRight(line, "\n")); w > width && strings.Contains(strings.TrimSpace(line), " ") &&
				!strings.Contains(line, "ebb ") {
				t.Errorf("%s: %d columns: %s", c.CommandPath(), w, line)
			}
		}
	}
}

func TestHelpNamesEveryFlag(t *testing.T) {
	for _, c := range commands(t) {
		if !c.Runnable() {
			continue
		}

		text := helpText(c, 80)

		c.Flags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && !regexp.MustCompile("--"+f.Name+`\s`).MatchString(text) {
				t.Errorf("%s: the help lacks --%s", c.CommandPath(), f.Name)
			}
		})
	}
}

// ebb help CAUSE prints every word of the cause's page, without markup.
func TestHelpOfCauses(t *testing.T) {
	root := commands(t)[0]
	omitted := regexp.MustCompile(`\]\([^)]*\)|.*\n\|---.*`) // the targets of links, and the headers of tables
	markup := regexp.MustCompile("`" + `|\]\(|\*\*|##|\|---|中文`)
	nonWord := regexp.MustCompile(`\W+`)

	for _, cause := range diagnose.Catalog() {
		if c, _, _ := root.Find([]string{cause.Name}); c != root {
			t.Errorf("%s is also a command or a topic", cause.Name)
		}

		streams := ui.NewTestStreams("")
		if code := Run(t.Context(), NewEnv(streams.Streams), strings.Fields(cause.Help())[1:]); code != ExitDone {
			t.Errorf("%s: exit code %d", cause.Help(), code)
		}

		text := streams.OutBuf.String()
		page, _ := docs.Cause(cause.Name)

		want := nonWord.ReplaceAllString(omitted.ReplaceAllString(page, ""), "")
		if !strings.HasPrefix(nonWord.ReplaceAllString(text, ""), want) {
			t.Errorf("%s differs from its page:\n%s", cause.Help(), text)
		}

		for line := range strings.SplitSeq(text, "\n") {
			if markup.MatchString(line) || ui.Width(line) > 80 && !strings.HasPrefix(line, "    ebb ") {
				t.Errorf("%s: markup, or more than 80 columns: %s", cause.Help(), line)
			}
		}
	}
}

func TestReflowKeepsExamples(t *testing.T) {
	const text = "To check a store:\n\n  ebb check prod -N 4 -r --jq .scale_in.safe\n\n  - an item\n  - an item of a list that is too long\n"

	want := strings.Replace(text, "that is too", "that is\n  too", 1)
	if got := reflow(text, 32); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
