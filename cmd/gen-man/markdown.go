package main

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// cobra's generator reads help texts as Markdown, but they are plain text. Without the conversion in this
// file, <NAME> would disappear as HTML, and a table would be filled into one paragraph.

var (
	// markup matches the characters that can have a meaning in Markdown.
	markup = regexp.MustCompile("[\\\\`*_{}\\[\\]#+:|&<>~]|^-")
	// listNumber matches the start of a line that Markdown reads as an item of a numbered list.
	listNumber = regexp.MustCompile(`^(\d+)\. `)
	// tableRow matches an indented term and its description, which are at least two spaces apart.
	tableRow = regexp.MustCompile(`^ +(\S+(?: \S+)*)  +(\S.*)$`)
)

// escape returns Markdown that renders as the given line of text.
func escape(line string) string {
	return listNumber.ReplaceAllString(markup.ReplaceAllString(line, `\$0`), `$1\. `)
}

// escapeFlag converts the usage of f to Markdown. cobra prints a flag as --name=DEFAULT, so an empty default
// is replaced with the placeholder of the value.
func escapeFlag(f *pflag.Flag) {
	placeholder, usage := pflag.UnquoteUsage(f)

	f.Usage = escape(usage)
	if f.DefValue == "" || f.DefValue == "[]" {
		f.DefValue = strings.ToUpper(placeholder)
	}
}

// toMarkdown converts a help text. Lines without indentation are prose. Indented lines are a table if they
// have two columns, prose if they follow a heading, and otherwise commands. A heading is a single line that
// ends without punctuation and is directly followed by indented lines.
func toMarkdown(text string) string {
	var out strings.Builder

	underHeading := false

	for paragraph := range strings.SplitSeq(text, "\n\n") {
		for lines := strings.Split(strings.Trim(paragraph, "\n"), "\n"); len(lines) > 0; {
			var block []string

			block, lines = cutBlock(lines)

			switch first := block[0]; {
			case first == "Exit status:":
				out.WriteString("# EXIT STATUS\n\n")
			case indentOf(first) == 0:
				underHeading = len(block) == 1 && len(lines) > 0 && strings.TrimRight(first, ".:") == first
				if underHeading {
					out.WriteString("### ")
				}

				out.WriteString(prose(block))
			case isTable(block):
				out.WriteString(table(block))
			case underHeading:
				out.WriteString(prose(block))
			default:
				out.WriteString("```\n" + strings.Join(block, "\n") + "\n```\n\n")
			}
		}
	}

	return out.String()
}

// cutBlock splits lines at the first change between indented and unindented lines.
func cutBlock(lines []string) (block, rest []string) {
	for i, line := range lines {
		if (indentOf(line) > 0) != (indentOf(lines[0]) > 0) {
			return lines[:i], lines[i:]
		}
	}

	return lines, nil
}

func indentOf(line string) int {
	return len(line) - len(strings.TrimLeft(line, " "))
}

func prose(lines []string) string {
	var text string
	for _, line := range lines {
		text += escape(strings.TrimSpace(line)) + "\n"
	}

	return text + "\n"
}

// maxTermIndent is the largest indentation of a term in a table, in columns. Exit codes are aligned to the
// right. A line with more indentation continues a description.
const maxTermIndent = 4

func isTable(lines []string) bool {
	return slices.ContainsFunc(lines, tableRow.MatchString)
}

// table converts rows of terms and descriptions to a definition list. A long term has a line of its own.
func table(lines []string) string {
	var list string

	for len(lines) > 0 {
		term, description := strings.TrimSpace(lines[0]), ""
		if m := tableRow.FindStringSubmatch(lines[0]); m != nil {
			term, description = m[1], m[2]
		}

		for lines = lines[1:]; len(lines) > 0 && indentOf(lines[0]) > maxTermIndent; lines = lines[1:] {
			description += " " + strings.TrimSpace(lines[0])
		}

		list += definition(term, strings.TrimSpace(description))
	}

	return list
}

func definition(term, description string) string {
	return "**" + escape(term) + "**\n: " + escape(description) + "\n\n"
}
