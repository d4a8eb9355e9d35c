: ebb-looks-at-a-store
# Prints facts about a store, one per line. $1 is the mode: "stop" reports what is running, "why" also
# collects the causes of missing heartbeats, and "size" waits for slow measurements. $2 is the deploy
# directory. The other arguments are unit names, the store's directories, and other directories prefixed
# with "=". Those with the prefix "%" select the entries that make up the size of the next directory.
# The mode "files" is "stop", but waits for a slow disk.
what=$1 deploy=$2
export EBB_SCRIPT=ebb-looks-at-a-store
shift 2
say() { printf '%s\n' "$*"; }

echo "now $(date '+%F %T')"
echo "units $units"
# The machine ID survives changes of name and address. It combines two sources: clones of a virtual
# machine can share the first, and only root can read the second.
echo "machine $(cat /etc/machine-id /sys/class/dmi/id/product_uuid 2>/dev/null | sha256sum | cut -c 1-16)"
# After an error, newer kernels mark an ext4 file system with emergency_ro instead of ro.
awk '{ print "mount " $5; print (($6 "," $NF) ~ /(^|,)(emergency_)?ro(,|$)/ ? "access ro " : "access rw ") $5 }' /proc/self/mountinfo || exit

# Filter here, because a host can have 100,000 connections. IPv6 may be disabled.
listeners='$2 == "local_address" { ok = 1 } $4 == "0A" { print "listener " $2 " " $10 } END { exit !ok }'
awk "$listeners" /proc/net/tcp || exit
[ ! -e /proc/net/tcp6 ] || awk "$listeners" /proc/net/tcp6 || exit

properties=LoadState,ActiveState,UnitFileState,FragmentPath,ExecStart,User,LimitNOFILE,MainPID,StateChangeTimestamp
properties=$properties,NRestarts,Result,ExecMainStartTimestamp,ExecMainCode,ExecMainStatus
main= main_unit=
for unit; do
  case $unit in /* | [%=]*) continue ;; esac
  echo "unit $unit"
  said=$(ctl show --property=$properties -- "$unit") || exit
  say "$said"
  [ ! -e "$units/$unit.ebb-fenced" ] || say "$(sed -n 's/^ExecStart=/Fenced=/p' "$units/$unit.ebb-fenced" 2>/dev/null)"
  [ -n "$main" ] || main_unit=$unit main=$(say "$said" | sed -n 's/^MainPID=//p')
done

# An awk rule for lines of proc_pid_stat(5). A thread is killed, and runs no more code of its program,
# if SIGKILL is pending or it has the flag PF_EXITING (4) or PF_SIGNALED (1024).
thread_stat='{
  pid = $1; sub(/.*\) /, ""); state = $1; threads = $18
  killed = int($29 / 256) % 2 || int($7 / 4) % 2 || int($7 / 1024) % 2
}'

# Prints "killed" if every thread of the process $1 is killed, else "runs"; nothing if it is gone.
process_state() {
  cat "/proc/$1"/task/*/stat 2>/dev/null |
    awk "$thread_stat"' !killed { runs = 1 } END { if (NR) print (runs ? "runs" : "killed") }'
}

# Processes whose main thread is killed or has ended, except for plain zombies. A thread that waits for
# a frozen disk keeps such a process and its sockets, but /proc/PID/cmdline and /proc/PID/fd belong to
# the main thread and are empty. Only /proc/PID/task has the facts.
exiting=$(cat /proc/[0-9]*/stat 2>/dev/null | awk "$thread_stat"' killed && (state != "Z" || threads > 1) { print pid }')

# Succeeds if $1 is the path of a log file. RocksDB's write-ahead logs, such as 000012.log, are data.
is_log() {
  case ${1##*/} in [!0-9]*.log | [!0-9]*.log[.-]* | rocksdb*.info | raftdb*.info) ;; *) false ;; esac
}

# Prints the process $1 and its descendants.
process_tree() {
  cat /proc/[0-9]*/stat 2>/dev/null | awk -v root="$1" "$thread_stat"' { parent[pid] = $2 }
    function visit(p, child) { print p; for (child in parent) if (parent[child] == p && !seen[child]++) visit(child) }
    END { visit(root) }'
}

# Succeeds if the process $1 has files open in the directories among the other arguments, and all of them are
# logs that are open read-only. Its descendants count too, because "sudo tail" opens nothing itself. The mode
# of a link in /proc/PID/fd is the access mode of the descriptor.
only_reads_logs() (
  reads=
  for member in $(process_tree "$1"); do
    handles=$(find "/proc/$member/fd" -maxdepth 1 -type l -printf '%M %l\n' 2>/dev/null) || exit
    while read -r mode file; do
      for dir; do
        case $dir in /*) ;; *) continue ;; esac
        case $file in "$dir" | "$dir"/*) ;; *) continue ;; esac
        case $mode in lr-*) is_log "${file% (deleted)}" || exit ;; *) exit 1 ;; esac
        reads=1
      done
    done <<HANDLES
$handles
HANDLES
  done
  [ -n "$reads" ]
)

# Prints the deploy directory without symbolic links, or nothing if its disk hangs.
resolve_deploy() { (exec 2>/dev/null; readlink -m -- "$deploy" &) | timeout 2 sed q; }

# Prints the TiFlash processes that run in the deploy directory. Their arguments have no absolute path (tiup 1.16,
# run_tiflash.sh.tpl). The name (TiFlash 6.5 to 8.5, Server.cpp) distinguishes them from a shell in that directory.
find_tiflash() {
  resolved=$(resolve_deploy)
  grep -lsx TiFlashMain /proc/[0-9]*/comm | cut -d / -f 3 | while read -r pid; do
    cwd=$(readlink "/proc/$pid/cwd") || continue
    [ "${cwd% (deleted)}" != "${resolved:-$deploy}" ] || echo "$pid"
  done
}

servers=${main:-0}
case $main_unit in tiflash*) servers="$servers $(find_tiflash)" ;; esac

# The processes of the store: its servers, and those of which an argument matches $store_paths, which the caller
# sets. A process that names only logs, and only reads them, is not among them.
{
  for dir; do
    case $dir in /*) grep -lsF -e "$dir" /proc/[0-9]*/cmdline ;; esac
  done | cut -d / -f 3
  printf '%s\n' $exiting $servers
} | sort -u | while read -r pid; do
  [ "$pid" != $$ ] && [ -e "/proc/$pid" ] || continue
  args=
  for thread in "/proc/$pid" "/proc/$pid"/task/*; do
    args=$(tr '\000' '\n' 2>/dev/null <"$thread/cmdline")
    [ -z "$args" ] || break
  done
  # Skip this script, its children, and the readers that an earlier run left blocked on a hung disk.
  ! grep -qsF $EBB_SCRIPT "$thread/cmdline" "$thread/environ" || continue
  name=$(tr -cd '[:print:]' 2>/dev/null <"/proc/$pid/comm")
  hit= names_log=
  for server in $servers; do [ "$pid" != "$server" ] || hit=1; done
  while IFS= read -r arg; do
    case $arg in
    /*) if is_log "$arg"; then names_log=1; else hit=1; fi ;;
    *=/*) hit=1 ;;
    esac
  done <<ARGS
$(say "$args" | sed 's|/$||' | LC_ALL=C grep -axE -e "(.*=)?($store_paths)")
ARGS
  if [ -z "$hit" ] && [ -n "$names_log" ]; then
    only_reads_logs "$pid" "$@" || hit=1
  fi
  # A process that has released its memory has no arguments. With cgroup v1 it has no cgroup either.
  if [ -z "$args" ]; then
    case $name in tikv-server | TiFlashMain) hit=1 ;; esac
    ! grep -qsF -e "/$main_unit" "/proc/$pid"/task/*/cgroup || hit=1
  fi
  [ -n "$hit" ] || continue
  state=$(process_state "$pid")
  [ -z "$state" ] || say "process $pid $state $name" # arguments can contain passwords
done

# Prints "DIRECTORY TARGET" for the open files of all processes. It reads links, and follows none.
open_files() {
  find /proc/[0-9]*/fd -maxdepth 1 -type l -printf '%h %l\n'
  for pid in $exiting; do
    for thread in "/proc/$pid"/task/*; do # they share their files, so one is enough
      ! find "$thread/fd" -maxdepth 1 -type l -printf '%h %l\n' | grep . || break
    done
  done
}

# Report the owner of each listening socket as "owner INODE runs|killed PID". "owner INODE none" means
# that no process has the socket open: a process that blocks while closing its files has already released
# all descriptors. Only root can establish that for another user's socket.
if [ -n "$exiting" ]; then
  { cat /proc/net/tcp /proc/net/tcp6; open_files; } 2>/dev/null | awk -v me="$(id -u)" '
    $1 ~ /^[0-9]+:$/ && $4 == "0A" && $10 != 0 { uid[$10] = $8 }
    $1 ~ /^\/proc\// { searched = 1 }
    $1 ~ /^\/proc\// && $2 ~ /^socket:/ {
      gsub(/[^0-9]/, "", $2); split($1, path, "/")
      if ($2 in uid) { held[$2] = 1; print $2, path[3] }
    }
    END { for (inode in uid) if (searched && !(inode in held) && (me == 0 || me == uid[inode])) print inode }
  ' | sort -u | while read -r inode pid; do
    if [ -z "$pid" ]; then say "owner $inode none"; else say "owner $inode $(process_state "$pid") $pid"; fi
  done
fi

# Resolve the deploy directory now: disks() would not get that far if the data disk hangs.
[ "$what" != why ] || resolve_deploy | sed 's/^/deploy /'

# Report threads of the main process and its children that make no progress for a second, with their
# state: T is stopped, D is blocked on a disk. tiup's start script has a child until it execs TiKV.
stuck() {
  for pid in "$main" $(cat "/proc/$main/task/$main/children" 2>/dev/null); do cat "/proc/$pid"/task/*/stat; done 2>/dev/null |
    sed -n 's/^\([0-9]*\) (.*) \([DTt]\) \(\([-0-9]* \)\{12\}\).*/\2 \1 \3/p'
}
if [ "$what" = why ] && [ "${main:-0}" != 0 ]; then
  { stuck; sleep 1; stuck; } | sort | uniq -d | sed 's/^\(.\).*/stuck \1/' | sort -u
fi

# Prints a setting from the deploy directory: the flag $1 of TiKV's start script, or the key $2 of
# TiFlash's configuration.
started() {
  sed -n "s/.*--$1[= ]*\"\{0,1\}\([^\" ]*\).*/\1/p" "$deploy"/scripts/run_*.sh
  [ ! -e "$deploy/conf/tiflash.toml" ] || sed -n "s/^ *$2 *= *\"\(.*\)\".*/\1/p" "$deploy/conf/tiflash.toml"
}

# Prints the last lines of the log $2 that match $3, after the word $1.
search_log() {
  [ ! -f "$2" ] || tail -c 30000000 "$2" | grep -aE -e "$3" | tail -n 500 | cut -c 1-1500 | sed "s/^/$1 /"
}

# Prints the log lines that record a start or its result, and the end of standard error if it is newer than the log.
# A store that cannot write its log reports the reason there.
logs() {
  for log in tikv.log tiflash_tikv.log; do
    search_log log "$1/$log" 'Welcome to TiKV|TiKV is ready to serve|FATAL'
  done
  search_log log "$1/tiflash.log" 'Welcome to TiFlash'
  search_log exception "$1/tiflash_error.log" '^[^]]*] \[(FATAL]|ERROR] \[(Exception\.cpp:|<unknown>)|ERROR].*Server::main)'
  for log in "$1/tikv" "$1/tiflash"; do
    [ -f "${log}_stderr.log" ] && [ ! "$log.log" -nt "${log}_stderr.log" ] || continue
    date -r "${log}_stderr.log" '+stderr-time %F %T'
    tail -n 200 "${log}_stderr.log" | cut -c 1-1500 | sed 's/^/stderr /'
  done
}

# Prints the size in KiB of the entries that $1 selects.
measure() {
  select_entries "$1"
  [ -d "$parent" ] || { echo 0; return; }
  find_entries "$parent" -exec du -skx -- {} + | awk '{ sum += $1 } END { printf "%.0f\n", sum }'
}

# Prints the directories to which rebuilds have moved the data in $1: beside it, or inside a mount point.
old_copies() {
  for copy in "$1".ebb-*-* "$1"/ebb-*-*; do
    case ${copy#"$1"?ebb-} in *[!0-9-]*) continue ;; esac
    [ ! -d "$copy" ] || [ -L "$copy" ] || say "old-copy $copy"
  done
}

disks() {
  size=0
  echo "started $(started advertise-addr service_addr | head -n 1)"
  echo "pds $(started pd pd_addr | head -n 1)"
  echo "disk $(lsblk -nrpo NAME,FSTYPE,MOUNTPOINT | sed -nE 's/ (ext4|xfs) *$//p' | head -n 1)"
  sed 's/#.*//' /etc/fstab | while read -r _ at _; do
    case $at in /?*) ;; *) continue ;; esac
    # The kernel lists a mount point without links and trailing slashes. Only readlink can hang, so it is second.
    grep -qF " $at " /proc/mounts || grep -qF " $(readlink -m -- "$at") " /proc/mounts || echo "unmounted $at"
  done
  for dir; do
    case $dir in
    /*) own=1 ;;
    %*) size=$((size + $(measure "$dir"))); continue ;;
    =*) own= dir=${dir#=} ;;
    *) continue ;;
    esac
    exists= data=
    if [ -e "$dir" ] || [ -L "$dir" ]; then exists=exists; fi
    for name in db/IDENTITY last_tikv.toml raft-engine flash; do [ ! -e "$dir/$name" ] || data=data; done
    printf 'dir %s\t%s\t%s\t%s\t%s\n' "$dir" "$(readlink -m -- "$dir")" "$exists" "$size" "$data"
    size=0
    [ -z "$own" ] || old_copies "$dir"
    if [ "$what" = why ] && [ -n "$own" ]; then
      # A TiKV needs some space to start.
      df -Pk -- "$dir" | while read -r _ size _ free _ at; do
        [ "$free" -lt 262144 ] && [ "$free" -lt $((size / 50)) ] && echo "full $free $size $at"
      done
      logs "$dir"
    fi
  done
  echo end
}

# Reads from a hung disk block forever and cannot be killed. They therefore run in the background, with
# nothing open but the pipe.
limit=5
[ "$what" != files ] || limit=90
[ "$what" != size ] || limit=600
(exec 2>/dev/null; disks "$@" &) | timeout $limit sed -u '/^end$/q'
:
