// Command gen-man writes the man pages of ebb: commands to section 1, and help topics to section 7. It is a
// separate program so that ebb does not link a Markdown renderer.
//
// Usage:
//
//	gen-man DIR
//
// The pages carry the date in SOURCE_DATE_EPOCH, or the current date if that variable is not set.
package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"ebb/cmd"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: gen-man DIR")
		os.Exit(int(cmd.ExitUsage))
	}

	// cobra formats the date in the local time zone, which would make the pages depend on the machine.
	time.Local = time.UTC

	if err := writePages(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "gen-man:", err)
		os.Exit(int(cmd.ExitFailed))
	}
}

// writePages writes one page for each command and help topic. doc.GenManTree would omit the topics.
func writePages(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	commands := listCommands(cmd.NewCommandTree())

	for _, c := range commands {
		c.DisableAutoGenTag = true
		c.Long = toMarkdown(c.Long) + listTopics(c)
		c.LocalFlags().VisitAll(escapeFlag)
	}

	for _, c := range commands {
		if err := writePage(dir, c); err != nil {
			return fmt.Errorf("write the page of %s: %w", c.CommandPath(), err)
		}
	}

	return nil
}

// listCommands returns c and all commands and help topics below it, except hidden ones.
func listCommands(c *cobra.Command) []*cobra.Command {
	list := []*cobra.Command{c}

	for _, sub := range c.Commands() {
		if !sub.Hidden {
			list = append(list, listCommands(sub)...)
		}
	}

	return list
}

// pageName returns the name of the page of c, such as ebb-pd-backup, and its section.
func pageName(c *cobra.Command) (name, section string) {
	name = strings.ReplaceAll(c.CommandPath(), " ", "-")
	if c.IsAdditionalHelpTopicCommand() {
		return name, "7"
	}

	return name, "1"
}

// listTopics returns a Markdown section that refers to the help topics of c, or "" if c has none.
func listTopics(c *cobra.Command) string {
	var list string

	for _, sub := range c.Commands() {
		if sub.IsAdditionalHelpTopicCommand() {
			name, section := pageName(sub)
			list += definition(name+"("+section+")", sub.Short)
		}
	}

	if list == "" {
		return ""
	}

	return "# HELP TOPICS\n\n" + list
}

func writePage(dir string, c *cobra.Command) error {
	name, section := pageName(c)
	if c.IsAdditionalHelpTopicCommand() {
		c = detachTopic(c)
	}

	var page bytes.Buffer

	header := &doc.GenManHeader{Section: section, Source: "ebb", Manual: "ebb manual"}
	if err := doc.GenMan(c, header, &page); err != nil {
		return err
	}

	return os.WriteFile(filepath.Join(dir, name+"."+section), []byte(tidyRoff(page.String())), 0o644)
}

var (
	// blankLines matches the empty lines before a roff request.
	blankLines = regexp.MustCompile(`\n+\n\.`)
	// flagParagraph matches the paragraph of a flag, up to the tab before its usage.
	flagParagraph = regexp.MustCompile(`\n(?:\.PP\n)?(\\fB-.*)\n\t`)
)

// tidyRoff removes the empty lines that groff would add to the space between paragraphs, and indents the usage
// of each flag. It also turns off hyphenation and justification, which make flags and paths hard to copy.
func tidyRoff(page string) string {
	page = blankLines.ReplaceAllString(page, "\n.")
	page = flagParagraph.ReplaceAllString(page, "\n.TP\n$1\n\\&")

	return strings.Replace(page, "\n.SH ", "\n.nr HY 0\n.nh\n.ad l\n.SH ", 1)
}

// detachTopic returns a copy of a help topic without a parent. With a parent, the page would list the global
// flags and refer to ebb(7), which does not exist.
func detachTopic(topic *cobra.Command) *cobra.Command {
	name, _ := pageName(topic)
	c := &cobra.Command{
		Use:               name,
		Short:             topic.Short,
		Long:              topic.Long + "# SEE ALSO\n\n**ebb(1)**",
		DisableAutoGenTag: true,
	}

	c.Flags().Bool("help", false, "")
	c.Flags().Lookup("help").Hidden = true

	return c
}
