package topology

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	"ebb/internal/text/validate"
	"ebb/internal/x/lists"
)

// Directory is a directory of an instance in one role. A path can have several roles.
type Directory struct {
	// Path is literal: blanks, '$', '*' and '~' are part of the name. tiup joins "~/deploy" to the home directory like
	// any relative path (Abs in spec/util.go, tiup 1.16), and no shell expands the '~' in /home/tidb/~/deploy.
	Path      string  `json:"path"`
	Role      DirRole `json:"role"`
	Component Role    `json:"component"`
	// File is the name of the log in a [LogFileDir], such as "slow.log". It is "" for other roles.
	File string `json:"file,omitempty"`
}

// Kind names the role for messages, such as "data". All directories of the exporters have the kind "exporter".
func (d Directory) Kind() string {
	if d.IsExporter() {
		return string(RoleExporter)
	}

	return string(d.Role)
}

// IsExporter reports whether the directory belongs to the exporters of a host.
func (d Directory) IsExporter() bool { return d.Component == RoleExporter }

// HoldsData reports whether a store keeps rows or Raft logs in the directory.
func (d Directory) HoldsData() bool { return d.layout().holdsData }

// layout returns the zero value for a component whose files ebb never deletes.
func (d Directory) layout() dirLayout {
	for _, layout := range dirLayouts {
		if layout.component == d.Component && layout.role == d.Role {
			return layout
		}
	}

	return dirLayout{}
}

// logFileName matches the configured logs that ebb deletes. A setting must not be able to name an arbitrary file.
var logFileName = regexp.MustCompile(`^[A-Za-z]` + anyName + `\.log$`)

func (d Directory) validate() error {
	if err := validate.Path(d.Path); err != nil {
		return err
	}

	if !d.layout().component.IsStore() {
		return fmt.Errorf("unknown role %.80q of directory %s", d.Role, d.Path)
	}

	if d.Role == LogFileDir && !logFileName.MatchString(d.File) {
		return fmt.Errorf("invalid name of a log: %.80q", d.File)
	}

	return nil
}

// Entries returns what the component or tiup creates in the directory and in its subdirectories, in the order of
// their removal.
func (d Directory) Entries() []Entries {
	if d.Role == LogFileDir {
		return []Entries{{Dir: d.Path, Files: regexp.QuoteMeta(strings.TrimSuffix(d.File, ".log")) + logSuffix}}
	}

	return lists.Map(d.layout().entries, func(e Entries) Entries {
		e.Dir = path.Join(d.Path, e.Dir)
		return e
	})
}

// Covers reports whether the removal of the directory's entries includes a path; see [Entries.Covers].
func (d Directory) Covers(name string) bool {
	return IsWithin(name, d.Path) && slices.ContainsFunc(d.Entries(), func(e Entries) bool { return e.Covers(name) })
}

// Entries selects entries of one directory by their names. Files and Trees are regular expressions without a slash
// that mean the same to Go and to "grep -E". They match whole names, so "" matches no entry.
type Entries struct {
	Dir string
	// Files match entries that are not directories.
	Files string
	// Trees match entries of any type, and include everything below them.
	Trees string
}

// Pattern returns a regular expression for the paths of the entries and of everything below them.
func (e Entries) Pattern() string {
	return fmt.Sprintf("%s/((%s)|(%s)(/.*)?)", regexp.QuoteMeta(e.Dir), e.Files, e.Trees)
}

// Covers reports whether a path is one of the entries, or is below one. The path of a directory ends with a slash.
func (e Entries) Covers(name string) bool {
	below, ok := strings.CutPrefix(name, e.Dir+"/")
	if !ok || below == "" {
		return false
	}

	entry, _, isDir := strings.Cut(below, "/")
	if matchesName(e.Trees, entry) {
		return true
	}

	return !isDir && matchesName(e.Files, entry)
}

// namePatterns caches the compiled patterns of entries.
var namePatterns sync.Map

func matchesName(pattern, name string) bool {
	cached, _ := namePatterns.Load(pattern)

	compiled, ok := cached.(*regexp.Regexp)
	if !ok {
		compiled = regexp.MustCompile("^(" + pattern + ")$")
		namePatterns.Store(pattern, compiled)
	}

	return compiled.MatchString(name)
}

// LinkedDir returns the directory to which a symbolic link in the data of a store leads, such as the link "db". It
// returns false if the names do not show that the target has data.
func LinkedDir(link, target string) (Directory, bool) {
	for _, layout := range dirLayouts {
		if slices.Contains(layout.linkNames, path.Base(link)) {
			dir := Directory{Path: target, Role: layout.role, Component: layout.component}
			return dir, dir.validate() == nil
		}
	}

	// Single files, such as SST files, are also moved when a disk is full.
	for _, role := range []DirRole{RocksDBDir, TitanDir, RaftLogDir} {
		if dir := (Directory{Path: path.Dir(target), Role: role, Component: RoleTiKV}); dir.Covers(target) {
			return dir, dir.validate() == nil
		}
	}

	return Directory{}, false
}

// Directories returns all directories of an instance, data first.
func (in *Instance) Directories() []Directory {
	return slices.Concat(
		DirsFor(in.Role, DataDir, in.DataDirs...),
		in.OtherDirs,
		DirsFor(in.Role, LogDir, in.LogDir),
		DirsFor(in.Role, DeployDir, in.DeployDir),
	)
}

// Directories returns the directories of the exporters.
func (m *Monitored) Directories() []Directory {
	return slices.Concat(
		DirsFor(RoleExporter, DataDir, m.DataDir),
		DirsFor(RoleExporter, LogDir, m.LogDir),
		DirsFor(RoleExporter, DeployDir, m.DeployDir),
	)
}

// DirsFor returns a directory for each path that is not empty.
func DirsFor(component Role, role DirRole, paths ...string) (dirs []Directory) {
	for _, p := range paths {
		if p != "" {
			dirs = append(dirs, Directory{Path: p, Role: role, Component: component})
		}
	}

	return dirs
}

// PathsOf returns the distinct paths of directories.
func PathsOf(dirs []Directory) (paths []string) {
	for _, dir := range dirs {
		paths = lists.AppendNew(paths, dir.Path)
	}

	return paths
}

// Outermost returns the directories that are not inside another one. Of those with the same path, it keeps the first.
func Outermost(dirs []Directory) (outermost []Directory) {
	for _, dir := range dirs {
		isOuter := func(d Directory) bool { return IsWithin(dir.Path, d.Path) }
		isInner := func(d Directory) bool { return IsWithin(d.Path, dir.Path) }

		if !slices.ContainsFunc(outermost, isOuter) {
			outermost = append(slices.DeleteFunc(outermost, isInner), dir)
		}
	}

	return outermost
}
