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
	// links has the paths that lead through a symbolic link. All other fields have resolved paths.
	links topology.Links
	// inspected are the directories whose entries were listed, and stamps has their stamps by path.
	inspected []topology.Directory
	stamps    map[string]string
	// listings has the entries of those directories, by their [EntriesArg].
	listings map[string]listing
	// neighborPaths has the paths to which the links and the configuration in each of Request.Neighbors lead.
	neighborPaths map[string][]string
	files         map[string]file
	starts        []start // in the order of time
}

// missingStamp is the stamp of a directory that does not exist.
const missingStamp = "-"

type file struct {
	modified time.Time
	content  string
}

// A Request lists what [Inspect] reads. Invalid paths are ignored.
type Request struct {
	// Dirs are the directories that the store is known to have had.
	Dirs []topology.Directory
	// Protected are paths that are only resolved.
	Protected []string
	// Neighbors are the directories of other instances. Their symbolic links and last_tikv.toml are read.
	Neighbors []string
}

// Inspect collects the evidence in the requested directories, and in those to which their files and links refer.
// It resolves the symbolic links in all paths, and changes nothing on the host.
func Inspect(ctx context.Context, h Host, request Request) (*Evidence, error) {
	e := &Evidence{
		links:         topology.Links{},
		stamps:        map[string]string{},
		listings:      map[string]listing{},
		neighborPaths: map[string][]string{},
		files:         map[string]file{},
	}

	dirs := request.Dirs
	args := slices.Concat(prefixPaths("=", request.Protected), prefixPaths("@", request.Neighbors))

	for range maxRounds {
		dirs = lists.Without(lists.AppendNew(nil, dirs...), func(dir topology.Directory) bool {
			return slices.Contains(e.inspected, dir) || dir.Path == "/" || validate.Path(dir.Path) != nil
		})
		if len(dirs) == 0 {
			break
		}

		for _, dir := range dirs {
			args = append(args, dir.Path)
			args = append(args, lists.Map(dir.Entries(), EntriesArg)...)
		}

		script := "limit=$1\nshift\n" + ShellFunctions + inspectScript
		seconds := strconv.Itoa(int(diskTimeout.Seconds()))

		out, err := h.Run(ctx, sshexec.Cmd{
			Argv:     append([]string{"sh", "-c", script, "sh", seconds}, args...),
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

		dirs = append(lists.Map(dirs, e.links.ResolveDir), e.namedDirs()...)
		args = nil
	}

	return e, nil
}

// prefixPaths returns the valid paths as arguments of inspect.sh.
func prefixPaths(prefix string, dirs []string) (args []string) {
	for _, dir := range dirs {
		if validate.Path(dir) == nil {
			args = lists.AppendNew(args, prefix+dir)
		}
	}

	return args
}

// parse adds the output of inspect.sh for dirs.
func (e *Evidence) parse(out string, dirs []topology.Directory) error {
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
		if e.links[dir.Path] != "" {
			continue
		}

		if e.stamps[dir.Path] == "" || e.now.IsZero() {
			return fmt.Errorf("parse the evidence: no result for %s", dir.Path)
		}

		e.inspected = append(e.inspected, dir)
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

	if fields[0] == "entries" || fields[0] == "entry-link" {
		return e.parseEntriesLine(name, fields)
	}

	// Anyone can create a file with an unprintable name. It is no evidence, and must not block the removal.
	if validate.Path(name) != nil {
		return nil //nolint:nilerr // the line is ignored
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

	case kind == "dir" && len(fields) == 3:
		e.stamps[name] = fields[2]
		return validate.Text(fields[2])

	case kind == "reaches" && len(fields) == 4:
		return e.parseNeighbor(name, fields[2], fields[3])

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
		if dir, ok := strings.CutSuffix(name, "/"+identityFile); ok && e.isInspected(dir) {
			dirs = append(dirs, dir)
		}

		if dir, ok := strings.CutSuffix(name, "/"+lastConfigFile); ok && dir != "" && !e.isCopiedConfig(dir) {
			dirs = append(dirs, dir)
		}
	}

	return slices.Compact(slices.Sorted(slices.Values(dirs)))
}

// isCopiedConfig reports whether the last_tikv.toml in dir is an unrelated file: it is not among the entries of an
// inspected directory, and describes another directory.
func (e *Evidence) isCopiedConfig(dir string) bool {
	isEntry := slices.ContainsFunc(e.inspected, func(d topology.Directory) bool { return d.Covers(path.Join(dir, lastConfigFile)) })
	return !isEntry && e.lastConfig(dir).database != dir
}

// isInspected reports whether a path is in an inspected directory. The parent of a linked "db" is not.
func (e *Evidence) isInspected(name string) bool {
	return slices.ContainsFunc(e.inspected, func(dir topology.Directory) bool { return topology.IsWithin(name, dir.Path) })
}

// namedDirs returns the directories that the evidence refers to.
func (e *Evidence) namedDirs() (dirs []topology.Directory) {
	for _, database := range e.databases() {
		dirs = append(dirs, e.lastConfig(database).dirs...)
	}

	for _, dir := range e.inspected {
		dirs = append(dirs, e.linkedDirs(dir)...)

		if dir.Role == topology.DeployDir {
			dirs = append(dirs, e.deployedConfig(dir.Path, dir.Component == topology.RoleTiFlash).dirs...)
		}

		if isDatabaseDir(dir) && path.Base(dir.Path) == proxyDir {
			dirs = append(dirs, topology.DirsFor(topology.RoleTiFlash, topology.DataDir, path.Dir(dir.Path))...)
		}
	}

	for _, s := range e.starts {
		dirs = append(dirs, topology.DirsFor(topology.RoleTiKV, topology.DataDir, e.resolve(s.database))...)
	}

	return dirs
}

// isDatabaseDir reports whether dir is the data directory of a TiKV, or of the proxy of a TiFlash.
func isDatabaseDir(dir topology.Directory) bool {
	return dir.Component == topology.RoleTiKV && dir.Role == topology.DataDir
}

// resolve returns the target of a directory that a file or a claim names.
func (e *Evidence) resolve(dir string) string {
	if parent := e.links[dataDirOf(dir)]; parent != "" && dataDirOf(dir) != dir {
		dir = path.Join(parent, proxyDir)
	}

	return e.links.Resolve(dir)
}

func (e *Evidence) resolveAll(dirs []string) []string { return lists.Map(dirs, e.resolve) }

// resolveConfig resolves the directories of a configuration.
func (e *Evidence) resolveConfig(c config) config {
	c.database = e.resolve(c.database)
	c.dirs = lists.Map(c.dirs, e.links.ResolveDir)

	return c
}

// dataDirOf returns the data directory that a database directory is part of.
func dataDirOf(database string) string {
	if path.Base(database) == proxyDir {
		return path.Dir(database)
	}

	return database
}
