package liveness

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"
)

// A LogEntry is a line of the log of TiKV or TiFlash.
type LogEntry struct{ Time, Level, Message string }

// A log line is JSON, or has the format "[time] [LEVEL] [file:line] [message] ...". The groups are the time, the level,
// a quoted message and a plain one. The patterns also match a truncated line.
var (
	textLogLine = regexp.MustCompile(`^\[([^]]*)\] \[(\w+)\] \[[^]]*\] \[(?:"((?:[^"\\]|\\.)*)|([^]]*))`)
	jsonLogLine = regexp.MustCompile(`^\{"time":"([^"]*)","level":"(\w+)".*?"message":"((?:[^"\\]|\\.)*)()`)
)

// ParseLog parses a line of TiKV's log. It returns the zero value for any other line.
func ParseLog(line string) LogEntry {
	match := textLogLine.FindStringSubmatch(line)
	if match == nil {
		match = jsonLogLine.FindStringSubmatch(line)
	}

	if match == nil {
		return LogEntry{}
	}

	message, _ := strconv.Unquote(`"` + match[3] + `"`)

	return LogEntry{Time: match[1], Level: match[2], Message: strings.ReplaceAll(cmp.Or(message, match[3], match[4]), "\n", " ")}
}
