package ownership

import (
	_ "embed" // for the script
	"errors"
	"maps"
	"slices"
	"strings"

	"ebb/internal/text/validate"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// ShellFunctions defines the shell functions that select the entries of a directory, so that the inspection and the
// removal select the same ones. It also defines "stamp DIR". A script that removes entries compares its output with
// [Proof.Stamp], so that it never works in another directory than the one that was inspected.
//
//go:embed entries.sh
var ShellFunctions string

// EntriesArg returns the argument for the shell function select_entries.
func EntriesArg(e topology.Entries) string { return "%" + e.Dir + "/" + e.Files + "/" + e.Trees }

// A listing is the result for one [topology.Entries]. Its names and paths can contain any bytes.
type listing struct {
	// hasFiles is set if the entries contain anything but directories, or could not be read.
	hasFiles bool
	// others are the names of the other entries in the same directory. Those of directories end with a slash.
	others []string
	// links are the symbolic links among the entries and below them.
	links []link
}

type link struct{ path, target string }

// parseEntriesLine parses a line about the argument arg, which is its decoded second field.
func (e *Evidence) parseEntriesLine(arg string, fields []string) error {
	if len(fields) != 4 {
		return errMalformed
	}

	found := e.listings[arg]

	if fields[0] == "entries" {
		others, err := decodeList(fields[3])
		found.hasFiles = fields[2] != "empty"
		found.others = others
		e.listings[arg] = found

		return err
	}

	name, nameErr := decode(fields[2])
	target, targetErr := decode(fields[3])
	found.links = append(found.links, link{name, target})
	e.listings[arg] = found

	if _, hasData := topology.LinkedDir(name, target); hasData && validate.Path(name) == nil && target != name {
		e.links[name] = target
	}

	return errors.Join(nameErr, targetErr)
}

// parseNeighbor parses the encoded link targets and last_tikv.toml in the directory of another instance.
func (e *Evidence) parseNeighbor(dir, links, lastConfig string) error {
	targets, linkErr := decodeList(links)
	text, configErr := decode(lastConfig)

	configured := lists.Where(parseSettings(text).Directories(topology.RoleTiKV, ""), topology.Directory.HoldsData)
	e.neighborPaths[dir] = append(targets, topology.PathsOf(configured)...)

	return errors.Join(linkErr, configErr)
}

// decodeList decodes strings that each end with a zero byte. It drops a last string that the script has truncated.
func decodeList(field string) ([]string, error) {
	text, err := decode(field)
	items := strings.Split(text, "\x00")

	return items[:len(items)-1], err
}

// dataLinks returns the symbolic links in the entries of a directory with data.
func (e *Evidence) dataLinks(dir topology.Directory) (links []link) {
	if !dir.HoldsData() {
		return nil
	}

	for _, entries := range dir.Entries() {
		links = append(links, e.listings[EntriesArg(entries)].links...)
	}

	return links
}

// linkedDirs returns the directories to which parts of the data in dir were moved, leaving symbolic links.
func (e *Evidence) linkedDirs(dir topology.Directory) (dirs []topology.Directory) {
	for _, l := range e.dataLinks(dir) {
		if target, ok := topology.LinkedDir(l.path, e.links[l.path]); ok {
			dirs = lists.AppendNew(dirs, target)
		}
	}

	return dirs
}

// Exists reports whether a resolved path was inspected, and exists.
func (r *Comparison) Exists(dir string) bool {
	stamp := r.evidence.stamps[dir]
	return stamp != "" && stamp != missingStamp
}

// HasFiles reports whether the entries of a resolved directory contain anything but empty directories.
func (r *Comparison) HasFiles(dir topology.Directory) bool {
	return slices.ContainsFunc(dir.Entries(), func(entries topology.Entries) bool {
		return r.evidence.listings[EntriesArg(entries)].hasFiles
	})
}

// UnrecognizedPaths returns the paths in a resolved directory that are not its entries, and the targets of the links in its
// data. The paths of subdirectories end with a slash. They can contain any bytes; see [topology.DisplayPath].
func (r *Comparison) UnrecognizedPaths(dir topology.Directory) (paths []string) {
	for _, entries := range dir.Entries() {
		for _, name := range r.evidence.listings[EntriesArg(entries)].others {
			paths = append(paths, entries.Dir+"/"+name)
		}
	}

	for _, l := range r.evidence.dataLinks(dir) {
		paths = append(paths, l.target)
	}

	return paths
}

// NeighborUse returns a directory of [Request.Neighbors] with a symbolic link or a setting that leads to the entries
// of a resolved directory, and the path that it leads to. Both are "" if there is none.
func (r *Comparison) NeighborUse(dir topology.Directory) (neighbor, target string) {
	for _, neighbor := range slices.Sorted(maps.Keys(r.evidence.neighborPaths)) {
		for _, target := range r.evidence.neighborPaths[neighbor] {
			isParent := slices.ContainsFunc(dir.Entries(), func(entries topology.Entries) bool { return entries.Dir == target })
			if isParent || dir.Covers(target) {
				return neighbor, target
			}
		}
	}

	return "", ""
}
