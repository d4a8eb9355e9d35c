package jq

import (
	"errors"
	"fmt"
	"strings"

	"github.com/clipperhouse/displaywidth"
	"github.com/itchyny/gojq"
)

// syntaxError adds the line of the program to an error, with a caret under the mistake.
func syntaxError(source string, err error) error {
	offset := -1

	if parse, ok := errors.AsType[*gojq.ParseError](err); ok {
		offset = max(parse.Offset-len(parse.Token), 0)
	} else if _, name, ok := strings.Cut(err.Error(), " not defined: "); ok {
		// gojq does not return the position of the name.
		name, _, _ = strings.Cut(name, "/")
		if strings.Count(source, name) == 1 {
			offset = strings.Index(source, name)
		}
	}

	if offset < 0 {
		return fmt.Errorf("compile jq program: %w", err)
	}

	before := source[:offset]
	start := strings.LastIndexByte(before, '\n') + 1
	line, _, _ := strings.Cut(source[start:], "\n")

	where := ""
	if n := strings.Count(before, "\n"); n > 0 {
		where = fmt.Sprintf("line %d: ", n+1)
	}

	// Tabs have no fixed width, so replace them to place the caret.
	indent := strings.Repeat(" ", displaywidth.String(strings.ReplaceAll(before[start:], "\t", " ")))

	return errors.Join(
		fmt.Errorf("compile jq program: %s%w", where, err),
		errors.New("  "+strings.ReplaceAll(line, "\t", " ")), errors.New("  "+indent+"^"),
	)
}
