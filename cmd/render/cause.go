package render

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"ebb/internal/analysis/diagnose"
	"ebb/internal/cli/ui"
)

var (
	markdownLink = regexp.MustCompile(`\[([^\]]+)\]\(([^)#]+)[^)]*\)`)
	// translationLink matches the paragraph that links to the Chinese page.
	translationLink = regexp.MustCompile(`(?m)^\[.*\]\(zh-CN/.*\n\n`)
	// markdownBlock matches a code block, a table, or a heading, list item or paragraph.
	markdownBlock = regexp.MustCompile("(?m)^```(?s:.*?)^```\n|(?:^\\|.*\n)+|^.+\n(?:(?:[^-`\n]|-[^ ]|`[^`]).*\n)*")
	inlineMarkup  = strings.NewReplacer("`", "", "**", "")
)

// CausePage converts a page of docs/causes to plain text, wrapped to width. Commands are not wrapped, so that they
// can be copied. The targets of links are listed at the end.
func CausePage(page string, width int) string {
	page = translationLink.ReplaceAllString(page, "")

	var lines []string

	wrap := func(head, text string) {
		text = inlineMarkup.Replace(markdownLink.ReplaceAllString(text, "$1"))

		for _, line := range ui.Wrap(strings.Join(strings.Fields(text), " "), width-len(head)) {
			lines = append(lines, head+line)
			head = strings.Repeat(" ", len(head))
		}
	}

	indent := ""

	for _, block := range markdownBlock.FindAllString(page, -1) {
		rows := strings.Split(strings.TrimSpace(block), "\n")

		switch marker, text, _ := strings.Cut(block, " "); {
		case marker == "#":
			wrap("", text)
		case marker == "##":
			wrap("", text)
			indent = "  "

			continue
		case marker == "-":
			wrap(indent+"- ", text)
		case marker == "|":
			for _, row := range rows[2:] {
				term, description, _ := strings.Cut(strings.Trim(row, "|"), "|")
				wrap(indent+"  ", term)
				wrap(indent+"      ", description)
			}
		case strings.HasPrefix(block, "```"):
			for _, row := range rows[1 : len(rows)-1] {
				if comment, isComment := strings.CutPrefix(row, "# "); isComment {
					for _, line := range ui.Wrap(comment, width-len(indent+"  # ")) {
						lines = append(lines, indent+"  # "+line)
					}
				} else {
					lines = append(lines, indent+"  "+row)
				}
			}
		default:
			wrap(indent, block)
		}

		lines = append(lines, "")
	}

	if targets := linkTargets(page); targets != nil {
		lines = append(lines, "See also", "  "+strings.Join(targets, "\n  "), "")
	}

	return strings.Join(lines, "\n")
}

// linkTargets returns the help command of each cause that the page links to, and the location of other documents.
func linkTargets(page string) (targets []string) {
	for _, link := range markdownLink.FindAllStringSubmatch(page, -1) {
		switch target := link[2]; {
		case strings.Contains(target, "://"):
			targets = append(targets, target)
		case strings.Contains(target, "/") || target == "README.md":
			targets = append(targets, path.Join("docs/causes", target))
		default:
			cause := diagnose.Cause{Name: strings.TrimSuffix(target, ".md")}
			targets = append(targets, cause.Help())
		}
	}

	slices.Sort(targets)

	return slices.Compact(targets)
}
