: ebb-collects-evidence
# Prints the evidence in the directories that are given as arguments. It changes nothing.
# A directory that leads through a symbolic link, or is prefixed with "=", is only resolved. One with the prefix "@"
# is a neighbor. Arguments with the prefix "%" select the entries of the directory before them.
# Paths and contents are in base64, so that no file can forge a line.
#
#   now  SECONDS
#   link PATH TARGET
#   dir  PATH STAMP
#   entries ARGUMENT empty|used OTHER-NAMES
#   entry-link ARGUMENT PATH TARGET
#   reaches PATH TARGETS LAST-CONFIG
#   unreadable PATH ERROR
#   file PATH MTIME CONTENT
#   log  DIRECTORY LINES
#   end

# The search for processes of a store skips those that have this variable.
export EBB_SCRIPT=ebb-looks-at-a-store

encode() { printf %s "$1" | base64 -w 0; }

print_file='for file; do
  [ -f "$file" ] && mtime=$(stat -c %Y -- "$file") || continue
  echo "file $(printf %s "$file" | base64 -w 0) $mtime $(head -c 262144 -- "$file" | base64 -w 0)"
done'

# For each data directory, keeps the last start that reached a store ID, and a later start that failed
# with a cluster ID mismatch. If PD has rejected all recent starts as duplicates, the first one is kept, too.
# The line "using config" has 30 KB, of which two settings are kept.
last_starts='
function flush() {
  if (has_id) { accepted[dir] = lines; rejected[dir] = "" } else if (mismatch) rejected[dir] = lines
  if (joined) first_duplicate[dir] = ""; else if (duplicate && first_duplicate[dir] == "") first_duplicate[dir] = lines
  lines = dir = ""; has_id = mismatch = joined = duplicate = 0
}
/"connect to PD cluster"/ { flush() }
/"using config"/ {
  if (match($0, /data-dir\\":\\"[^"]*"/)) dir = substr($0, RSTART, RLENGTH)
  lines = lines "config " dir
  if (match($0, /"pd\\":[{]\\"endpoints\\":[^]]*]/)) lines = lines " " substr($0, RSTART, RLENGTH)
  lines = lines "\n"
  next
}
/cluster ID mismatch/ { if (/FATAL/) { mismatch = 1; lines = lines substr($0, 1, 2000) "\n"; flush() } next }
/"put store to PD"|"start raft store thread"/ { has_id = 1 }
/"start raft store thread"/ { joined = 1 }
/duplicated store address/ { if (!/FATAL/) next; duplicate = 1 }
{ lines = lines substr($0, 1, 2000) "\n" }
END {
  flush()
  for (dir in first_duplicate) printf "start\n%s", first_duplicate[dir]
  for (dir in accepted) printf "start\n%s", accepted[dir]
  for (dir in rejected) printf "start\n%s", rejected[dir]
}'

# A log has up to 300 MB, so only the three newest rotated logs are read. A partial result is dropped:
# a later start can contradict it.
print_log() {
  dir=$1 name=$2
  set -- "$dir/$name"-2*.log
  [ $# -le 3 ] || shift $(($# - 3))
  [ -f "$1" ] || shift
  [ ! -f "$dir/$name.log" ] || set -- "$@" "$dir/$name.log"
  [ $# -gt 0 ] || return 0

  lines=$({
    timeout 40 grep -ahF -e '"connect to PD cluster"' -e '"using config"' -e '"put store to PD"' \
      -e '"start raft store thread"' -e 'cluster ID mismatch' -e 'duplicated store address' -- "$@"
    [ $? -le 1 ] || echo '"using config" incomplete'
  } | awk '$0 == "\"using config\" incomplete" { failed = 1; exit 1 } END { if (failed) exit 1 }'"$last_starts") &&
    echo "log $(encode "$dir") $(encode "$lines")"
}

# Fails if the path has no link. The dot preserves a newline at the end of the name.
print_link() {
  target=$(readlink -mn -- "$1" && echo .) && [ "${target%.}" != "$1" ] &&
    echo "link $(encode "$1") $(encode "${target%.}")"
}

print_entry_links='for link; do
  echo "entry-link $key $(printf %s "$link" | base64 -w 0) $(readlink -mn -- "$link" | base64 -w 0)"
done'
search_entries='find "$@" -xdev -maxdepth 3 -type l -exec sh -c "$print_entry_links" sh {} + -o \
  \( -name last_tikv.toml -o -path "*/db/IDENTITY" \) -exec sh -c "$print_file" sh {} +'
export print_file print_entry_links search_entries

# Prints the databases and the links in the entries that $1 selects, and the names of the other entries.
print_entries() {
  select_entries "$1"
  [ -d "$parent" ] || [ -L "$parent" ] || return 0
  [ ! -L "${parent%/*}" ] || return 0 # such as db/archive; the target of that link is inspected separately
  key=$(encode "$1")
  export key
  if [ -L "$parent" ]; then
    sh -c "$print_entry_links" sh "$parent"
    return
  fi

  state=empty
  if has_files "$parent"; then
    state=used
    find_entries "$parent" \( ! -type f -o -name IDENTITY \) -exec sh -c 'eval "$search_entries"' sh {} +
  fi
  others=$(find_entries "$parent" -o -type d -printf '%f/\0' -o -printf '%f\0' | head -c 262144 | base64 -w 0)
  echo "entries $key $state $others"
}

inspect() {
  echo "now $(date +%s)"
  for argument; do
    dir=${argument#[=@]}
    case $argument in
    %*)
      [ -z "$exists" ] || print_entries "$argument"
      continue
      ;;
    @*)
      echo "reaches $(encode "$dir") $(find -H "$dir" -xdev -maxdepth 3 -type l -exec readlink -mz -- {} + | base64 -w 0)" \
        "$(head -qc 262144 -- "$dir/last_tikv.toml" "$dir/flash/last_tikv.toml" | base64 -w 0)"
      continue
      ;;
    esac
    exists=
    if print_link "$dir"; then
      # Its parents show which part of the path is the link.
      while dir=${dir%/*} && [ -n "$dir" ] && print_link "$dir"; do :; done
      continue
    fi
    [ "$dir" = "$argument" ] || continue
    if [ ! -e "$dir" ] && [ ! -L "$dir" ]; then
      # The test also fails on a broken disk, and without the permission to search a parent.
      error=$(LC_ALL=C stat -c '' -- "$dir" 2>&1)
      case $error in
      *': No such file or directory' | *': Not a directory') echo "dir $(encode "$dir") -" ;;
      *) echo "unreadable $(encode "$dir") $(encode "${error##*: }")" ;;
      esac
      continue
    fi
    exists=1
    echo "dir $(encode "$dir") $(stamp "$dir")"
    sh -c "$print_file" sh "$dir/last_tikv.toml" "${dir%/*}/last_tikv.toml" "$dir"/scripts/run_*.sh \
      "$dir/conf/tikv.toml" "$dir/conf/tiflash.toml" "$dir/conf/tiflash-learner.toml"
    print_log "$dir" tikv
    print_log "$dir" tiflash_tikv
  done
  echo end
}

# A process that reads from a hung disk cannot be killed, so the script does not wait for it.
(exec 2>/dev/null; inspect "$@" &) | timeout "$limit" sed -u '/^end$/q'
:
