package prune

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"ebb/internal/host"
	"ebb/internal/host/ownership"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// This file decides what becomes of the entries in the directories of a store. ebb removes the entries that package
// topology lists for each role. All others stay, and the plan names them.

// roots returns the outermost directories of the teardown. A plan shows and approves these, and has one step for each.
func (td *teardown) roots() []topology.Directory {
	return topology.Outermost(td.deletionPlan.Deletions)
}

// dirsIn returns the directories of the teardown at and below a root.
func (td *teardown) dirsIn(root string) []topology.Directory {
	return lists.Where(td.deletionPlan.Deletions, func(dir topology.Directory) bool { return host.IsWithin(dir.Path, root) })
}

// removals returns a removal for each root. Directories that prove the ownership of others are removed last, so
// that an interrupted prune can be resumed.
func (td *teardown) removals() (removals []removal) {
	byRank := func(a, b topology.Directory) int { return cmp.Compare(td.removalRank(a), td.removalRank(b)) }

	roots := td.roots()
	slices.SortStableFunc(roots, func(a, b topology.Directory) int {
		return byRank(slices.MaxFunc(td.dirsIn(a.Path), byRank), slices.MaxFunc(td.dirsIn(b.Path), byRank))
	})

	for _, root := range roots {
		r := removal{root: root}
		if td.KeepsData() {
			r.moveTo = td.moveTarget(root.Path)
			r.moveToOnMount = make(map[string]string)

			for _, mount := range td.facts.Lines["mount"] {
				r.moveToOnMount[mount] = td.moveTarget(mount)
			}
		}

		for _, dir := range slices.SortedStableFunc(slices.Values(td.dirsIn(root.Path)), byRank) {
			r.proofs = append(r.proofs, td.proofs[dir])
		}

		for _, link := range lists.Where(td.unrecognizedIn(root.Path), td.isOwnLink) {
			r.links = append(r.links, topology.Entries{Dir: path.Dir(link), Files: regexp.QuoteMeta(path.Base(link))})
		}

		removals = append(removals, r)
	}

	return removals
}

// The order in which directories are removed.
const (
	rankExporter = iota
	rankLinkTarget
	rankOther
	rankDatabase
	rankLog
	rankDeploy
)

// removalRank returns the position of a directory in the order of the removal.
func (td *teardown) removalRank(dir topology.Directory) int {
	switch {
	case dir.IsExporter(): // the topology lists their deploy directory last, and the sort is stable
		return rankExporter
	case dir.Role == topology.DeployDir:
		return rankDeploy
	case dir.Role == topology.LogDir:
		return rankLog
	case td.proofs[dir].Basis() == ownership.Database:
		return rankDatabase
	case td.ownership.IsRedirected(dir.Path): // it could not be found again once the directory with its link is gone
		return rankLinkTarget
	}

	return rankOther
}

// moveTarget returns the directory to which --keep-data moves the entries of a root: beside it, or inside a mount point.
// Its name has the time of the store's last heartbeat, so that an interrupted move continues in the same directory.
func (td *teardown) moveTarget(root string) string {
	at := td.Cluster.Snap.ReadAt
	if s := td.Cluster.Snap.Store(td.StoreID); s != nil && !s.LastHeartbeat.IsZero() {
		at = s.LastHeartbeat
	}

	name := "ebb-" + at.UTC().Format("20060102T150405")
	if td.scope().IsRebuild {
		name = state.OldCopyName(td.Cluster.Snap.ClusterID(), td.StoreID)
	}

	if slices.Contains(td.facts.Lines["mount"], root) {
		return path.Join(root, name)
	}

	return root + "." + name
}

// unrecognizedIn returns the paths at a root that no directory of the teardown accounts for, in sorted order. It
// returns nil if the host was not inspected.
func (td *teardown) unrecognizedIn(root string) (paths []string) {
	if td.ownership == nil {
		return nil
	}

	dirs := td.dirsIn(root)
	subdirs := subdirsOf(root, entriesOf(dirs))
	deletedDirs := topology.PathsOf(td.deletionPlan.Deletions)

	for _, dir := range dirs {
		paths = append(paths, td.ownership.UnrecognizedPaths(dir)...)
	}

	slices.Sort(paths)

	return lists.Without(slices.Compact(paths), func(name string) bool {
		if dir, isDir := strings.CutSuffix(name, "/"); isDir {
			return slices.Contains(subdirs, dir) || path.Base(dir) == "lost+found" || td.deletionPlan.Covers(name)
		}

		// A name without a trailing slash is a file, or the target of a link.
		return slices.Contains(deletedDirs, name) || td.deletionPlan.Covers(name)
	})
}

// isOwnLink reports whether a path is a symbolic link to a directory of the store in which nothing else stays.
func (td *teardown) isOwnLink(name string) bool {
	target := td.Links[name]
	if !slices.Contains(topology.PathsOf(td.directories()), target) {
		return false
	}

	isRemoved := slices.Contains(topology.PathsOf(td.deletionPlan.Deletions), target) && td.unrecognizedIn(target) == nil
	wasRemoved := td.isResuming() && !td.ownership.Exists(target)

	return isRemoved || wasRemoved
}

// keptIn returns the paths that stay at a root, quoted if they could be misread. Directories are first, because a
// long list is abbreviated.
func (td *teardown) keptIn(root string) []string {
	kept := lists.Without(td.unrecognizedIn(root), td.isOwnLink)
	isDir := func(name string) bool { return strings.HasSuffix(name, "/") }

	return lists.Map(slices.Concat(lists.Where(kept, isDir), lists.Without(kept, isDir)), topology.DisplayPath)
}
