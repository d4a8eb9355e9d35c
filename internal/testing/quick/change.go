package main

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"strings"
)

// A change is the difference between a commit and the working tree.
type change struct {
	since string
	// files maps the path of each changed file to its changed functions or sections.
	files map[string]string
}

func readChange(since string) (*change, error) {
	c := &change{since: cmp.Or(since, "HEAD"), files: make(map[string]string)}

	tracked, diffErr := listFiles("diff", "-z", "--name-only", "--no-renames", c.since, "--")
	untracked, listErr := listFiles("ls-files", "-z", "--others", "--exclude-standard")

	if err := errors.Join(diffErr, listErr); err != nil {
		return nil, err
	}

	if since == "" && len(tracked)+len(untracked) == 0 {
		return readChange("HEAD~")
	}

	for _, file := range tracked {
		diff, err := output("git", "diff", "--no-ext-diff", "--no-color", "--function-context", c.since, "--", file)
		if err != nil {
			return nil, err
		}

		_, c.files[file], _ = strings.Cut(diff, "\n@@")
	}

	for _, file := range untracked {
		text, _ := os.ReadFile(file) // the name is enough for a link to a directory
		c.files[file] = string(text)
	}

	return c, nil
}

// listFiles runs a command of git that prints paths, each followed by a null byte.
func listFiles(args ...string) ([]string, error) {
	out, err := output("git", args...)
	return slices.DeleteFunc(strings.Split(out, "\x00"), func(file string) bool { return file == "" }), err
}

// touches reports whether a file in or below a directory has changed.
func (c *change) touches(dir string) bool {
	for file := range c.files {
		if strings.HasPrefix(file, dir+"/") {
			return true
		}
	}

	return false
}
