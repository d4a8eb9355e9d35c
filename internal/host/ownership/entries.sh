# Functions for the scripts that inspect, measure and remove the files of a store.

# Sets parent, files and trees from an argument of the form %DIRECTORY/FILES/TREES.
select_entries() {
  parent=${1#%}
  trees=${parent##*/}
  parent=${parent%/*}
  files=${parent##*/}
  parent=${parent%/*}
}

# Runs find on the selected entries of the directory $1. The other arguments continue the expression.
find_entries() {
  start=$1
  shift
  LC_ALL=C find "$start" -regextype posix-extended -mindepth 1 -maxdepth 1 \
    \( -regex ".*/($files)" ! -type d -o -regex ".*/($trees)" \) "$@"
}

# Succeeds if the selected entries of the directory $1 contain anything but directories, or cannot be read.
has_files() {
  [ -n "$(find_entries "$1" ! -type d -print -quit 2>/dev/null || echo unreadable)" ] ||
    [ -n "$(find_entries "$1" -exec sh -c 'find "$@" -xdev ! -type d -print -quit' sh {} + 2>/dev/null || echo unreadable)" ]
}

# Prints a digest of the inode of the directory $1, and of the database in it.
stamp() {
  {
    stat -c %d:%i -- "$1"
    find "$1/db" "$1/flash" -xdev -maxdepth 2 -path '*/db/IDENTITY' -type f -exec cat -- {} +
  } 2>/dev/null | sha256sum | cut -c 1-16
}
