: ebb-collects-evidence
# Prints the evidence in the directories that are given as arguments. It changes nothing.
# A directory that leads through a symbolic link, or is prefixed with "=", is only resolved.
# Paths and contents are in base64, so that no file can forge a line.
#
#   now  SECONDS
#   link PATH TARGET
#   dir  PATH missing|empty|logs|used STAMP
#   unknown PATH NAME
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

# Prints the first entry of a directory that neither tiup, TiKV nor TiFlash creates (tiup 1.16, TiKV and TiFlash 8.5).
print_unknown() {
  for entry in "$1"/* "$1"/.[!.]* "$1"/..?*; do
    [ -e "$entry" ] || [ -L "$entry" ] || continue
    case ${entry##*/} in
    bin | bin.old.* | conf | scripts | tls | log | data | lost+found) ;;
    db | raft | raft-engine | snap | import | tablets | tablet_snap | log-backup-temp | last_tikv.toml | LOCK) ;;
    space_placeholder_file | panic_mark_file | *.dict | *.raftlog | *.raftlog.reserved | *.rewrite) ;;
    flash | kvstore | metadata | page | tmp | status | flags | format_schemas | user_files) ;;
    tikv*.log* | tiflash*.log* | *_exporter*.log* | rocksdb*.info | raftdb*.info) ;;
    *)
      echo "unknown $(encode "$1") $(encode "${entry##*/}")"
      return
      ;;
    esac
  done
}

inspect() {
  echo "now $(date +%s)"
  for argument; do
    dir=${argument#=}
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
      *': No such file or directory' | *': Not a directory') echo "dir $(encode "$dir") missing -" ;;
      *) echo "unreadable $(encode "$dir") $(encode "${error##*: }")" ;;
      esac
      continue
    fi
    state=$(state "$dir")
    if [ "$state" = used ] &&
      other=$(find -H "$dir" -xdev ! -type d ! -name '*.log' ! -name '*.log.*' -print -quit) && [ -z "$other" ]; then
      state=logs
    fi
    echo "dir $(encode "$dir") $state $(stamp "$dir")"
    find -H "$dir" -xdev -maxdepth 4 \( -name last_tikv.toml -o -path '*/db/IDENTITY' -o -path '*/scripts/run_*.sh' \) \
      -exec sh -c "$print_file" sh {} +
    sh -c "$print_file" sh "$dir"/scripts/run_*.sh "$dir/conf/tikv.toml" "$dir/conf/tiflash.toml"
    print_unknown "$dir"
    print_log "$dir" tikv
    print_log "$dir" tiflash_tikv
  done
  echo end
}

# A process that reads from a hung disk cannot be killed, so the script does not wait for it.
(exec 2>/dev/null; inspect "$@" &) | timeout "$limit" sed -u '/^end$/q'
:
