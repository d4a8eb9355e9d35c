// Package ownership proves that a directory on a host belongs to one store of one cluster.
//
// [Inspect] collects the files that TiKV, TiFlash and tiup leave on a host. [Evidence.Check] compares them with a
// [Claim], and [Comparison.Prove] returns the [Proof] that the deletion of a directory requires. There is no
// other way to construct a Proof.
//
// The rules follow TiKV 6.1 to 8.5 (components/server/src/common.rs, src/server/raft_server.rs) and the
// proxy of TiFlash 8.5, which is a fork of TiKV and keeps its files in the subdirectory "flash" of the
// first data directory. SECURITY.md describes them for operators.
package ownership

import (
	"cmp"
	"context"
	_ "embed" // for the script
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/text/validate"
	"ebb/internal/x/lists"
	"ebb/sshexec"
	"ebb/topology"
)

// Host runs commands on one machine and returns their standard output.
type Host interface {
	Run(ctx context.Context, c sshexec.Cmd) (string, error)
}

// ErrDiskTimeout is returned by [Inspect] if a directory could not be read in time.
// It wraps [sshexec.ErrNoResponse].
var ErrDiskTimeout = fmt.Errorf("its disk is slow or %w", sshexec.ErrNoResponse)

// ErrUnreadable is returned by [Inspect] if the host cannot determine whether a directory exists.
var ErrUnreadable = errors.New("is unreadable")

// ShellFunctions defines the shell function "stamp DIR", which prints a digest of the inode of a directory,
// of whether it is empty, and of the databases in it. A script that removes a directory compares the
// result with [Proof.Stamp], so that it never removes another directory than the one that was inspected.
const ShellFunctions = `state() {
  if [ -n "$(find -H "$1" -xdev -name lost+found ! -readable -prune -o ! -type d -print -quit 2>/dev/null ||
    echo unreadable)" ]; then echo used; else echo empty; fi
}
stamp() {
  {
    stat -L -c %d:%i -- "$1"
    state "$1"
    find -H "$1" -xdev -maxdepth 4 -path '*/db/IDENTITY' -type f -exec sha256sum -- {} + | tr -d '\\' | cut -c 1-64 | sort
  } 2>/dev/null | sha256sum | cut -c 1-16
}
`

//go:embed inspect.sh
var inspectScript string

const (
	// diskTimeout is how long the script waits for the disks.
	diskTimeout = 90 * time.Second
	// maxRounds limits how often Inspect follows a file or a link to further directories.
	maxRounds = 6
)

// Evidence describes the content of some directories on a host. The zero value proves nothing.
type Evidence struct {
	now time.Time // the clock of the host
	// links has the paths that lead through a symbolic link. The keys of dirs and files are resolved paths.
	links  topology.Links
	dirs   map[string]directory
	files  map[string]file
	starts []start // in the order of time
}

// dirState is whether a directory exists and contains anything but other directories.
type dirState string

const (
	dirMissing dirState = "missing"
	dirEmpty   dirState = "empty"
	dirUsed    dirState = "used" // or it could not be read
	dirLogs    dirState = "logs" // it has only log files
)

type directory struct {
	state dirState
	stamp string
	// unknown is the name of an entry that no store creates, or "".
	unknown string
}

type file struct {
	modified time.Time
	content  string
}

// Inspect collects the evidence in dirs, and in the data and log directories that the files there name.
// It resolves the symbolic links in those paths, and also in others. It changes nothing on the host.
func Inspect(ctx context.Context, h Host, dirs []string, others ...string) (*Evidence, error) {
	others = lists.Where(lists.AppendNew(nil, others...), func(dir string) bool { return validate.Path(dir) == nil })
	others = lists.Map(others, func(dir string) string { return "=" + dir })

	e := &Evidence{links: topology.Links{}, dirs: map[string]directory{}, files: map[string]file{}}

	for range maxRounds {
		dirs = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(dirs))), func(dir string) bool {
			_, inspected := e.dirs[dir]
			return inspected || dir == "/" || validate.Path(dir) != nil
		})
		if len(dirs) == 0 {
			break
		}

		script := "limit=$1\nshift\n" + ShellFunctions + inspectScript
		seconds := strconv.Itoa(int(diskTimeout.Seconds()))

		out, err := h.Run(ctx, sshexec.Cmd{
			Argv:     slices.Concat([]string{"sh", "-c", script, "sh", seconds}, dirs, others),
			Name:     "inspect-ownership",
			Timeout:  diskTimeout + 10*time.Second,
			ReadOnly: true,
		})
		if err != nil {
			return nil, err
		}

		if err := e.parse(out, dirs); err != nil {
			return nil, err
		}

		dirs = append(e.resolveAll(dirs), e.namedDirs()...)
		others = nil
	}

	return e, nil
}

// parse adds the output of inspect.sh for dirs.
func (e *Evidence) parse(out string, dirs []string) error {
	body, complete := strings.CutSuffix(out, "end\n")
	if !complete {
		return ErrDiskTimeout
	}

	for line := range strings.Lines(body) {
		switch err := e.parseLine(strings.Split(strings.TrimSuffix(line, "\n"), " ")); {
		case errors.Is(err, ErrUnreadable):
			return err
		case err != nil:
			return fmt.Errorf("parse the evidence: line %.80q: %w", line, err)
		}
	}

	for _, dir := range dirs {
		if _, ok := e.dirs[dir]; !ok && e.links[dir] == "" || e.now.IsZero() {
			return fmt.Errorf("parse the evidence: no result for %s", dir)
		}
	}

	slices.SortStableFunc(e.starts, func(a, b start) int { return a.at.Compare(b.at) })

	return nil
}

var errMalformed = errors.New("malformed")

func (e *Evidence) parseLine(fields []string) error {
	if len(fields) == 2 && fields[0] == "now" {
		var err error
		e.now, err = parseSeconds(fields[1])

		return err
	}

	if len(fields) < 3 {
		return errMalformed
	}

	name, err := decode(fields[1])
	if err != nil {
		return err
	}

	if err := validate.Path(name); err != nil {
		return err
	}

	return e.parsePathLine(name, fields)
}

// parsePathLine parses a line about the path name, which is its decoded second field.
func (e *Evidence) parsePathLine(name string, fields []string) error {
	switch kind := fields[0]; {
	case kind == "link" && len(fields) == 3:
		target, err := decode(fields[2])
		e.links[name] = target

		return cmp.Or(err, validate.Path(target))

	case kind == "unreadable" && len(fields) == 3:
		reason, err := decode(fields[2])
		return cmp.Or(err, fmt.Errorf("%s %w: %.80q", name, ErrUnreadable, reason))

	case kind == "dir" && len(fields) == 4:
		state := dirState(fields[2])
		if !slices.Contains([]dirState{dirMissing, dirEmpty, dirUsed, dirLogs}, state) {
			return errMalformed
		}

		e.dirs[name] = directory{state: state, stamp: fields[3]}

		return validate.Text(fields[3])

	case kind == "unknown" && len(fields) == 3 && e.dirs[name].state != "":
		dir := e.dirs[name]
		var err error
		dir.unknown, err = decode(fields[2])
		e.dirs[name] = dir

		return err

	case kind == "file" && len(fields) == 4:
		modified, err := parseSeconds(fields[2])
		if err != nil {
			return err
		}

		content, err := decode(fields[3])
		e.files[name] = file{modified, content}

		return err

	case kind == "log" && len(fields) == 3:
		lines, err := decode(fields[2])
		e.starts = append(e.starts, parseStarts(name, lines)...)

		return err
	}

	return errMalformed
}

func decode(field string) (string, error) {
	data, err := base64.StdEncoding.DecodeString(field)
	return string(data), err
}

func parseSeconds(field string) (time.Time, error) {
	seconds, err := strconv.ParseInt(field, 10, 64)
	return time.Unix(seconds, 0), err
}

// The files that identify a database directory, relative to it.
const (
	identityFile   = "db/IDENTITY"
	lastConfigFile = "last_tikv.toml"
	// proxyDir is the database directory of TiFlash, relative to its first data directory.
	proxyDir = "flash"
)

// databases returns the directories in which TiKV or the proxy of TiFlash has run, in sorted order.
func (e *Evidence) databases() []string {
	var dirs []string

	for name := range e.files {
		for _, marker := range []string{identityFile, lastConfigFile} {
			if dir, ok := strings.CutSuffix(name, "/"+marker); ok && dir != "" {
				dirs = append(dirs, dir)
			}
		}
	}

	return slices.Compact(slices.Sorted(slices.Values(dirs)))
}

// namedDirs returns the data and log directories that the evidence refers to.
func (e *Evidence) namedDirs() []string {
	var configs []config

	for _, dir := range e.databases() {
		configs = append(configs, e.lastConfig(dir))
	}

	for dir := range maps.Keys(e.dirs) {
		configs = append(configs, e.deployedConfig(dir, false), e.deployedConfig(dir, true))
	}

	var dirs []string

	for _, c := range configs {
		dirs = append(append(dirs, dataDirOf(c.database)), c.logDirs...)
	}

	for _, s := range e.starts {
		dirs = append(dirs, dataDirOf(e.resolve(s.database)))
	}

	return dirs
}

// resolve returns the target of a directory that a file or a claim names.
func (e *Evidence) resolve(dir string) string {
	if parent := e.links[dataDirOf(dir)]; parent != "" && dataDirOf(dir) != dir {
		return path.Join(parent, proxyDir)
	}

	return e.links.Resolve(dir)
}

func (e *Evidence) resolveAll(dirs []string) []string { return lists.Map(dirs, e.resolve) }

// resolveConfig resolves the directories of a configuration.
func (e *Evidence) resolveConfig(c config) config {
	c.database = e.resolve(c.database)
	c.extraDirs = e.resolveAll(c.extraDirs)
	c.logDirs = e.resolveAll(c.logDirs)

	return c
}

// dataDirOf returns the data directory that a database directory is part of.
func dataDirOf(database string) string {
	if path.Base(database) == proxyDir {
		return path.Dir(database)
	}

	return database
}

// within reports whether the clean path p is dir or lies below it.
func within(p, dir string) bool {
	return p == dir || strings.HasPrefix(p, strings.TrimSuffix(dir, "/")+"/")
}
