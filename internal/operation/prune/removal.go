package prune

import (
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/host"
	"ebb/internal/host/ownership"
	"ebb/internal/plan/change"
	"ebb/internal/text/shellword"
	"ebb/sshexec"
)

// removalCommand returns the command that deletes, empties or renames the directory of a proof. It is the
// only command in ebb that removes store data, and it fails if the directory has changed since it was
// inspected. The evidence is deleted last, so that an interrupted or failed deletion can be resumed.
//
// The command never follows a symbolic link: the owner of a parent directory could insert one at any time,
// and the command runs as root. It changes into the parent, verifies the working directory against
// /proc/self/cwd, and then uses only relative names. It also stays on one file system. rm and find compare
// device numbers and would enter a bind mount of the same file system, so the command first verifies the
// mounts; a disk that is to be emptied must still be mounted.
//
// A deletion on a hung disk cannot be killed, and its timeout is hours. The command therefore starts with
// a small write that must complete within 20 s.
func removalCommand(kind change.Kind, proof ownership.Proof, to string) sshexec.Cmd {
	const enter = `[ -n "$1" ] || { echo "no proof of ownership" >&2; exit 1; }
mounted=$(while read -r _ _ _ _ at _; do
  case $at in "$6" | "$6"/*) printf '%s\n' "$at" ;; esac
done </proc/self/mountinfo) || exit
[ "$(printf %s "$mounted" | uniq)" = "$4" ] || { echo "the mounts at $1 have changed" >&2; exit 1; }
cd -P -- "$2" || exit
[ "$(readlink /proc/self/cwd)" = "$2" ] || { echo "the path $2 now contains a symbolic link" >&2; exit 1; }
[ ! -L "./$3" ] || { echo "$1 is now a symbolic link" >&2; exit 1; }
(exec 2>/dev/null; { touch -ch -- "./$3"; echo; } &) | timeout 20 head -n 1 >/dev/null ||
  { echo "the disk of $1 does not respond" >&2; exit 1; }
[ "$(stamp "./$3")" = "$7" ] || { echo "$1 has changed since it was inspected" >&2; exit 1; }
`

	const deleteFiles = `target=./$3
delete() { find "$target" -xdev ! -type d "$@" -delete; }
delete ! -name IDENTITY ! -name last_tikv.toml ! -name '*tikv*.log' \
  ! -name run_tikv.sh ! -name tiflash.toml ! -name 'run_*_exporter.sh' &&
  delete -name last_tikv.toml &&
  delete -name IDENTITY &&
  delete -name '*tikv*.log' &&
  `

	script := map[change.Kind]string{
		change.StepDeleteDir: deleteFiles + `rm -rf --one-file-system -- "./$3" && [ ! -e "./$3" ]`,
		change.StepEmpty:     deleteFiles + `find . -xdev -mindepth 1 -delete`,
		change.StepRename:    `[ ! -e "./$5" ] && [ ! -L "./$5" ] && mv -T -- "./$3" "./$5"`,
	}[kind]

	dir := proof.Dir()

	parent, name, mount := path.Dir(dir), path.Base(dir), ""
	if kind == change.StepEmpty {
		parent, name, mount = dir, ".", host.EscapeMount.Replace(dir)
	}

	return sshexec.Cmd{
		Argv: []string{
			"sh", "-c", ownership.ShellFunctions + enter + script, "sh",
			dir, parent, name, mount, path.Base(to), host.EscapeMount.Replace(dir), proof.Stamp(),
		},
		Name:     string(kind),
		Timeout:  6 * time.Hour, // terabytes on a slow disk
		Activity: fmt.Sprintf("%s %s", kind, dir),
	}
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
	case s.Path == "" || s.Unit != "":

	case strings.Contains(exit.Stderr, "Read-only file system"):
		next = advice.New("on %s, make the file system of %s writable, then run the same command again",
			td.Instance.ManageHost, s.Path)

	case strings.Contains(exit.Stderr, "Operation not permitted"):
		next = advice.New("on %s, find immutable or append-only files with lsattr -Ra %s, "+
			"clear the attribute with chattr -ia FILE, then run the same command again",
			td.Instance.ManageHost, shellword.Quote(s.Path))

		if s.Kind == change.StepDeleteDir { // a directory can be renamed with such files in it, but a mount point cannot
			next = advice.OneOf(next,
				advice.New("keep the remaining files: %v", td.finishWith(advice.KeepData)))
		}
	}

	return &change.PersistentError{Err: err, Remediation: td.adviseLeavingFiles(next).Line()}
}
