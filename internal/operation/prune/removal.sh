# Deletes or moves entries in the directory $1. The other arguments are instructions of three words each: a function
# of this script, and its two arguments. The script stops at the first instruction that fails.
root=$1
shift

fail() {
  printf '%s\n' "$*" >&2
  exit 1
}

# Changes to the directory $1, and verifies that its path without symbolic links is $2.
change_to() {
  cd -P -- "$1" || exit
  [ "$(readlink /proc/self/cwd && echo .)" = "$2
." ] || fail "the path $2 now contains a symbolic link"
}

# Changes from the root to the directory $1 inside it. It ends the instruction if there is no such directory.
enter() {
  relative=.${1#"$root"}
  [ -d "$relative" ] && [ ! -L "$relative" ] && [ ! -L "${relative%/*}" ] || exit 0
  change_to "$relative" "$1"
}

verify_stamp() {
  [ "$(stamp ".${1#"$root"}")" = "$2" ] || fail "$1 has changed since it was inspected"
}

verify_empty() {
  select_entries "$1"
  enter "$parent"
  ! has_files . || fail "$parent has changed since it was inspected"
}

# Fails if a mount point matches the pattern $1.
verify_unmounted() {
  mounts=$(cut -d ' ' -f 5 /proc/self/mountinfo) || exit
  printf '%s\n' "$mounts" | LC_ALL=C grep -qxE -e "$1"
  [ $? -eq 1 ] || fail "the mounts at $root have changed"
}

# Prints "DEVICE:INODE /proc/PID/fd/N" for each file that is open for writing, and then "end". Paths would miss a process
# that reaches the file through another mount. The mode of a link in /proc/PID/fd is the access mode of the descriptor.
list_writers() {
  find /proc/[0-9]*/fd -maxdepth 1 -type l -perm -u+w -lname '/*' ! -lname '/dev/*' -exec stat -L -c '%d:%i %n' {} +
  echo end
}

verify_unwritten() {
  select_entries "$1"
  enter "$parent"
  pid=$({
    printf '%s\n' "$writers"
    find_entries . -exec sh -c 'find "$@" -xdev -type f -printf "%D:%i\n"' sh {} +
  } | awk 'NF == 2 { split($2, path, "/"); pids[$1] = path[3] } NF == 1 && $1 in pids { pid = pids[$1] } END { print pid }') || exit
  [ -z "$pid" ] || fail "process $pid ($(tr -cd '[:print:]' <"/proc/$pid/comm")) has a file of the store in $parent open for writing"
}

# The files that prove the owner are removed last, so that an interrupted removal can be proven again.
evidence='IDENTITY|last_tikv[.]toml|tiflash[.]toml|(tiflash_)?tikv(-2[^/]*)?[.]log'
export evidence

# Deletes the entries that $1 selects in three passes: files that are not evidence, last_tikv.toml, and the rest.
delete() {
  select_entries "$1"
  enter "$parent"
  find_entries . -exec sh -c 'find "$@" -regextype posix-extended -xdev ! -type d ! -regex ".*/($evidence)" -delete' sh {} + &&
    find_entries . -exec sh -c 'find "$@" -xdev ! -type d -name last_tikv.toml -delete' sh {} + &&
    find_entries . -exec rm -rf --one-file-system -- {} +
}

# Creates the directory $2 with the owner and the mode of $1, unless an interrupted run has done so.
create() {
  enter "$1"
  exec 3<.
  change_to "${2%/*}/" "$(dirname -- "$2")"
  [ ! -e "./${2##*/}" ] || return 0
  mkdir -m 700 -- "./${2##*/}" || exit
  change_to "./${2##*/}" "$2"
  chown --reference=/proc/self/fd/3/. . 2>/dev/null # only root can
  chmod --reference=/proc/self/fd/3/. .
}

# Moves the entries that $1 selects to the directory $2. A descriptor keeps that path from being replaced by a link.
move() {
  select_entries "$1"
  enter "$parent"
  target=$2
  exec 3<"$target/."
  (change_to /proc/self/fd/3 "$target") || exit
  [ "$(stat -c %d .)" = "$(stat -c %d /proc/self/fd/3/.)" ] || fail "$target is on another file system than $parent"
  move_matching \( -type l -o ! -regex ".*/(flash|$evidence)" \) &&
    move_matching -name last_tikv.toml &&
    move_matching
}

# Moves the selected entries that match a find expression. mv -n can skip a name silently, so the result is verified.
move_matching() {
  find_entries . "$@" -exec mv -n -t /proc/self/fd/3/ -- {} + || exit
  [ -z "$(find_entries . "$@" -print -quit)" ] || fail "$target already has files with the same names as $parent"
}

# A directory stays if it has other entries, or is a mount point.
remove_if_empty() {
  enter "$1"
  cd -P .. || exit
  rmdir -- "./${1##*/}" 2>/dev/null || :
}

[ $# -gt 0 ] || fail "no proof of ownership"
change_to "$root" "$root"

# A deletion on a hung disk could not be killed, so a small write must complete first.
(exec 2>/dev/null; { touch -c .; echo; } &) | timeout 20 head -n 1 >/dev/null || fail "the disk of $root does not respond"

writers=$( (exec 2>/dev/null; list_writers &) | timeout 60 sed -u '/^end$/q')
case $writers in *end) ;; *) fail "cannot list the open files: a file system of this host does not respond" ;; esac

while [ $# -gt 0 ]; do
  ("$1" "$2" "$3") || exit
  shift 3
done
