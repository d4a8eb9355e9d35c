package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	link     = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	codeSpan = regexp.MustCompile("`[^`\n]+`")
	fence    = regexp.MustCompile("(?ms)^```.*?^```$")
	heading  = regexp.MustCompile(`(?m)^#+ (.+)$`)
)

// markdown returns the text of every document of the repository by its path.
func markdown(t *testing.T) map[string]string {
	t.Helper()
	documents := make(map[string]string)

	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (d.Name() == "bin" || d.Name() == "dist" || d.Name() == ".git"):
			return fs.SkipDir
		case filepath.Ext(path) != ".md":
			return nil
		}

		text, err := os.ReadFile(path)
		documents[path] = string(text)

		return err
	})
	if err != nil || len(documents) < 50 {
		t.Fatalf("%d documents: %v", len(documents), err)
	}

	return documents
}

func TestLinks(t *testing.T) {
	documents := markdown(t)
	for path, text := range documents {
		prose := codeSpan.ReplaceAllString(fence.ReplaceAllString(text, ""), "")
		for _, m := range link.FindAllStringSubmatch(prose, -1) {
			file, anchor, _ := strings.Cut(m[1], "#")
			if strings.Contains(file, "://") {
				continue
			}

			target := path
			if file != "" {
				target = filepath.Join(filepath.Dir(path), file)
			}

			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: link: %v", path, err)
			} else if anchor != "" && !slices.Contains(anchors(documents[target]), anchor) {
				t.Errorf("%s: %s has no heading for #%s", path, target, anchor)
			}
		}
	}
}

// anchors returns the anchors that GitHub generates for the headings.
func anchors(text string) []string {
	var list []string
	for _, m := range heading.FindAllStringSubmatch(fence.ReplaceAllString(text, ""), -1) {
		name := regexp.MustCompile(`[^\p{L}\p{N} _-]`).ReplaceAllString(strings.ToLower(m[1]), "")
		list = append(list, strings.ReplaceAll(name, " ", "-"))
	}

	return list
}

// A reader of the Chinese page types the same commands. Comments are translated.
func TestChinesePagesShowTheSameCommands(t *testing.T) {
	documents := markdown(t)
	pairs := 0
	for path, chinese := range documents {
		english, ok := documents[strings.Replace(strings.Replace(path, "/zh-CN/", "/", 1), ".zh-CN.md", ".md", 1)]
		if !ok || english == chinese {
			continue
		}

		pairs++

		want, got := commands(english), commands(chinese)
		if !slices.Equal(want, got) {
			t.Errorf("%s shows %q, the English page %q", path, got, want)
		}

		if w, g := len(anchors(english)), len(anchors(chinese)); w != g {
			t.Errorf("%s has %d headings, the English page %d", path, g, w)
		}
	}

	if pairs < 30 {
		t.Errorf("%d pairs of pages", pairs)
	}
}

// commands are the lines of fenced code, without comments and diagrams.
func commands(text string) []string {
	var lines []string
	for _, block := range fence.FindAllString(text, -1) {
		if strings.HasPrefix(block, "```diagram") {
			continue
		}

		for line := range strings.Lines(block) {
			if !strings.HasPrefix(line, "#") {
				lines = append(lines, strings.TrimSpace(line))
			}
		}
	}

	return lines
}
