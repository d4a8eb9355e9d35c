package commandtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// CheckHelp checks the help of each command. A topic can mention the flags of all commands.
func (c *Checker) CheckHelp(t *testing.T) {
	t.Helper()

	for _, command := range c.commands {
		owners := ListCommands(command)
		if !command.Runnable() {
			owners = c.commands
		}

		lines := slices.Concat([]string{command.Short}, splitProse(command.Long), splitScript(command.Example))
		command.LocalFlags().VisitAll(func(f *pflag.Flag) { lines = append(lines, f.Usage) })

		c.checkLines(t, "help of "+command.CommandPath(), lines, owners)
	}
}

// CheckFiles checks the documents, the examples, and the strings in the source of the repository in dir. Flags
// outside a command are checked in the documents and the source for whose path ownsFlags is true.
func (c *Checker) CheckFiles(t *testing.T, dir string, ownsFlags func(path string) bool) {
	t.Helper()

	files := ReadTexts(t, dir)
	if len(files) < 100 {
		t.Fatalf("found only %d files in %s", len(files), dir)
	}

	for name, lines := range files {
		var owners []*cobra.Command
		if ext := path.Ext(name); (ext == ".md" || ext == ".go") && ownsFlags(name) {
			owners = c.commands
		}

		c.checkLines(t, name, lines, owners)
	}
}

func (c *Checker) checkLines(t *testing.T, where string, lines []string, owners []*cobra.Command) {
	t.Helper()

	for _, line := range lines {
		isCommandLine := strings.HasPrefix(line, "$ ")

		owners := owners
		if isCommandLine { // the other flags belong to other programs
			owners = nil
		}

		if err := c.Check(line, owners...); err != nil {
			t.Errorf("%s: %v", where, err)
		}

		if isCommandLine && slices.ContainsFunc(c.Find(line), func(m Mention) bool { return m.LacksValue }) {
			t.Errorf("%s: %s: a flag has no value", where, line)
		}
	}
}

// skippedDirs have build results, code for tests, or copies of the help.
var skippedDirs = regexp.MustCompile(`^(\.git|bin|dist|docs/commands|internal/testing)$|(test|testdata|e2e)$`)

// ReadTexts returns the lines that a user can read in each file of the repository in dir. It leaves out the help.
func ReadTexts(t *testing.T, dir string) map[string][]string {
	t.Helper()

	files := os.DirFS(dir)
	texts := make(map[string][]string)

	err := fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		var split func(string) []string

		switch ext := path.Ext(name); {
		case err != nil:
			return err
		case entry.IsDir() && skippedDirs.MatchString(name):
			return fs.SkipDir
		case entry.IsDir(), strings.HasSuffix(name, "_test.go"):
			return nil
		case ext == ".md":
			split = splitProse
		case ext == ".go":
			split = func(source string) []string { return listStrings(t, name, source) }
		case ext == ".svg", ext == ".html":
			split = splitMarkup
		case strings.HasPrefix(name, "examples/"), name == "docs/schema.json":
			split = splitScript
		default:
			return nil
		}

		data, err := fs.ReadFile(files, name)
		texts[name] = split(string(data))

		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	return texts
}

var (
	blockStart   = regexp.MustCompile(`^\s*($|[-*|#$] |\d+\. )|^\s+ebb |\S  `)
	continuation = regexp.MustCompile(`\s*\\\n\s*`)
	commandLine  = regexp.MustCompile(`(?m)^[ \t]*(?:(?:if|until|exec|run|!) )*(ebb |kubectl ebb )`)
	tag          = regexp.MustCompile(`<[^>]*>`)
	formatVerb   = regexp.MustCompile(`%[\d.\[\]+]*[a-z]|\{\{.*?\}\}`)
)

// splitProse returns one line for each paragraph, list item, table row and line of code in Markdown or in help.
func splitProse(text string) (lines []string) {
	for i, part := range strings.Split(text, "```") {
		if i%2 == 1 {
			lines = append(lines, splitScript(part)...)
			continue
		}

		for j, line := range strings.Split(part, "\n") {
			if j == 0 || blockStart.MatchString(line) {
				lines = append(lines, line)
			} else {
				lines[len(lines)-1] += " " + strings.TrimSpace(line)
			}
		}
	}

	return lines
}

// splitScript returns the lines of a script, with a prompt before each command. If the text has prompts already, its
// other lines are output.
func splitScript(text string) []string {
	text = continuation.ReplaceAllString(text, " ")
	if !strings.Contains(text, "\n$ ") {
		text = commandLine.ReplaceAllString(text, "$$ $1")
	}

	return strings.Split(text, "\n")
}

// splitMarkup returns the lines of text in HTML or SVG, without the frames in which a recording types a command.
func splitMarkup(text string) []string {
	lines := strings.Split(tag.ReplaceAllString(strings.ReplaceAll(text, "</text>", "\n"), ""), "\n")

	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool {
		return slices.ContainsFunc(lines, func(other string) bool { return other != line && strings.HasPrefix(other, line) })
	})
}

// computed stands for a computed part of a string in the source.
const computed = "VALUE"

// listStrings returns the lines of the strings in Go source, except for shell scripts and the help of commands.
func listStrings(t *testing.T, name, source string) (lines []string) {
	file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}

	joined := make(map[ast.Expr]bool)

	ast.Inspect(file, func(n ast.Node) bool {
		if field, ok := n.(*ast.KeyValueExpr); ok {
			key, ok := field.Key.(*ast.Ident)
			return !ok || !slices.Contains([]string{"Use", "Short", "Long", "Example"}, key.Name)
		}

		if e, ok := n.(ast.Expr); ok && !joined[e] {
			if text := joinStrings(e, joined); text != computed && !strings.Contains(text, `"$1"`) {
				lines = append(lines, strings.Split(text, "\n")...)
			}
		}

		return true
	})

	return lines
}

// joinStrings returns the text of a string or of a concatenation, and adds its parts to joined.
func joinStrings(e ast.Expr, joined map[ast.Expr]bool) string {
	if sum, ok := e.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		joined[e] = true
		return joinStrings(sum.X, joined) + joinStrings(sum.Y, joined)
	}

	if literal, ok := e.(*ast.BasicLit); ok && literal.Kind == token.STRING {
		joined[e] = true
		text, _ := strconv.Unquote(literal.Value) // the parser has accepted it

		return formatVerb.ReplaceAllString(text, computed)
	}

	return computed
}
