package prune

import (
	_ "embed" // for the script
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/host"
	"ebb/internal/host/ownership"
	"ebb/internal/plan/change"
	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
	"ebb/sshexec"
	"ebb/topology"
)

//go:embed removal.sh
var removalScript string

// A removal deletes or moves the entries of a directory of a store, and of its directories inside that one.
type removal struct {
	root topology.Directory
	// proofs are in the order of the removal. Without them, the command fails.
	proofs []ownership.Proof
	// links select the symbolic links that lead only to files of the store.
	links []topology.Entries
	// moveTo is the directory that receives the entries, or "" to delete them.
	moveTo string
	// moveToOnMount has such a directory for each mount point below the root.
	moveToOnMount map[string]string
	// keepsDirs leaves the directories of the proofs. The user of a new store may be unable to create them. Their empty
	// subdirectories are still removed: TiKV takes an empty "tablets" for data (TiKV 8.5, src/config/mod.rs).
	keepsDirs bool
}

// entriesOf returns the distinct entries of directories.
func entriesOf(dirs []topology.Directory) (entries []topology.Entries) {
	for _, dir := range dirs {
		entries = lists.AppendNew(entries, dir.Entries()...)
	}

	return entries
}

// subdirsOf returns the directories below root that lead to entries. A parent precedes its subdirectories.
func subdirsOf(root string, entries []topology.Entries) (dirs []string) {
	for _, e := range entries {
		for dir := e.Dir; strings.HasPrefix(dir, root+"/"); dir = path.Dir(dir) {
			dirs = lists.AppendNew(dirs, dir)
		}
	}

	slices.Sort(dirs)

	return dirs
}

// subdirsOnSameDisk returns the subdirectories that must not be mount points. A directory with a proof of its own can
// be on any disk.
func subdirsOnSameDisk(root string, dirs []topology.Directory) []string {
	return lists.Without(subdirsOf(root, entriesOf(dirs)), func(subdir string) bool {
		return slices.ContainsFunc(dirs, func(dir topology.Directory) bool { return host.IsWithin(dir.Path, subdir) })
	})
}

// targetOf returns the directory that receives the entries of dir, on the same file system.
func (r *removal) targetOf(dir string) string {
	if dir == r.root.Path {
		return r.moveTo
	}

	if target, isMount := r.moveToOnMount[dir]; isMount {
		return target
	}

	return path.Join(r.targetOf(path.Dir(dir)), path.Base(dir))
}

func (r *removal) kind() change.Kind {
	if r.moveTo != "" {
		return change.StepRename
	}

	return change.StepDeleteDir
}

// command returns the only command in ebb that removes store data. It changes nothing if a directory has changed since
// it was inspected, or if a process has one of the entries open for writing.
//
// The command never follows a symbolic link: the owner of a parent directory could insert one at any time, and the
// command runs as root. It changes into each directory, verifies the working directory against /proc/self/cwd, and then
// uses only relative names. It also stays on one file system. rm and find compare device numbers and would enter a bind
// mount of the same file system, so the command first verifies the mounts.
func (r *removal) command() sshexec.Cmd {
	argv := []string{"sh", "-c", ownership.ShellFunctions + removalScript, "sh", r.root.Path}

	if len(r.proofs) > 0 && !slices.Contains(r.proofs, ownership.Proof{}) {
		entries := append(entriesOf(lists.Map(r.proofs, ownership.Proof.Dir)), r.links...)
		argv = slices.Concat(argv, r.verifications(entries), r.changes(entries))
	}

	return sshexec.Cmd{
		Argv:     argv,
		Name:     string(r.kind()),
		Timeout:  6 * time.Hour, // terabytes on a slow disk
		Activity: fmt.Sprintf("%s %s", r.kind(), r.root.Path),
	}
}

// verifications returns the instructions for removal.sh that precede the first change.
func (r *removal) verifications(entries []topology.Entries) (words []string) {
	for _, proof := range r.proofs {
		if proof.Exists() {
			words = append(words, "verify_stamp", proof.Dir().Path, proof.Stamp())
		}

		if proof.Basis() == ownership.Empty {
			for _, e := range proof.Dir().Entries() {
				words = append(words, "verify_empty", ownership.EntriesArg(e), "")
			}
		}
	}

	var mounts []string

	for _, dir := range subdirsOnSameDisk(r.root.Path, lists.Map(r.proofs, ownership.Proof.Dir)) {
		mounts = append(mounts, regexp.QuoteMeta(host.EscapeMount.Replace(dir)))
	}

	for _, e := range entries {
		words = append(words, "verify_unwritten", ownership.EntriesArg(e), "")

		e.Dir = host.EscapeMount.Replace(e.Dir)
		mounts = append(mounts, e.Pattern())
	}

	return append([]string{"verify_unmounted", strings.Join(mounts, "|"), ""}, words...)
}

// changes returns the instructions for removal.sh that remove the entries, and then the empty directories.
func (r *removal) changes(entries []topology.Entries) (words []string) {
	dirs := append([]string{r.root.Path}, subdirsOf(r.root.Path, entries)...)

	if r.moveTo == "" {
		for _, e := range entries {
			words = append(words, "delete", ownership.EntriesArg(e), "")
		}
	} else {
		for _, dir := range dirs {
			words = append(words, "create", dir, r.targetOf(dir))
		}

		for _, e := range entries {
			words = append(words, "move", ownership.EntriesArg(e), r.targetOf(e.Dir))
		}
	}

	if r.keepsDirs {
		dirs = subdirsOnSameDisk(r.root.Path, lists.Map(r.proofs, ownership.Proof.Dir))
	}

	for _, dir := range slices.Backward(dirs) {
		words = append(words, "remove_if_empty", dir, "")
	}

	return words
}

// explainRemovalError adds a remediation to the error of a step if its command has failed on the host.
// It returns other errors unchanged.
func (td *teardown) explainRemovalError(s change.Step, err error) error {
	exit, ok := errors.AsType[*sshexec.ExitError](err)
	if !ok || strings.Contains(exit.Stderr, "since it was inspected") {
		return err
	}

	next := advice.New("fix that on %s, then run the same command again", td.Instance.ManageHost)

	switch {
	case s.Path == "" || s.Unit != "": // the step does not remove a directory

	case strings.Contains(exit.Stderr, "Read-only file system"):
		next = advice.New("on %s, make the file system of %s writable, then run the same command again",
			td.Instance.ManageHost, s.Path)

	case strings.Contains(exit.Stderr, "Operation not permitted"):
		next = advice.New("on %s, find immutable or append-only files with lsattr -Ra %s, "+
			"clear the attribute with chattr -ia FILE, then run the same command again",
			td.Instance.ManageHost, shellword.Quote(s.Path))
	}

	return &change.PersistentError{Err: err, Remediation: td.adviseLeavingFiles(next)}
}
