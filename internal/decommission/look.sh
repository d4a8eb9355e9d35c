: ebb-looks-at-a-store
# Prints what a host knows of a store. $1 is "why" to find out why it sends no heartbeats, or "size" to
# measure its directories, $2 its deploy directory. Units follow, its directories, those of exporters
# with "+" in front, and others with "=".
what=$1 deploy=$2
export EBB_SCRIPT=ebb-looks-at-a-store
shift 2
say() { printf '%s\n' "$*"; }

echo "now $(date '+%F %T')"
began=$(date +%s)
echo "units $units"
# This stays with a machine, also when it gets another name or address. Copies of a virtual machine can
# share the first id, and only root can read the second one.
echo "machine $(cat /etc/machine-id /sys/class/dmi/id/product_uuid 2>/dev/null | sha256sum | cut -c 1-16)"
awk '{ print "mount " $5 }' /proc/self/mountinfo || exit

# A host can have a hundred thousand connections, and no IPv6.
listeners='$2 == "local_address" { ok = 1 } $4 == "0A" { print "listener " $2 } END { exit !ok }'
awk "$listeners" /proc/net/tcp || exit
[ ! -e /proc/net/tcp6 ] || awk "$listeners" /proc/net/tcp6 || exit

main=
for unit; do
  case $unit in /* | [+=]*) continue ;; esac
  echo "unit $unit"
  said=$(ctl show --property=LoadState,ActiveState,UnitFileState,FragmentPath,ExecStart,MainPID,StateChangeTimestamp,NRestarts,Result -- "$unit") || exit
  say "$said"
  say "$(sed -n 's/^ExecStart=/Fenced=/p' "$units/$unit.ebb-fenced" 2>/dev/null)"
  [ -n "$main" ] || main=$(say "$said" | sed -n 's/^MainPID=//p')
done

# Processes of which an argument is, or lies in, a directory of the store. "killed" is one for which
# SIGKILL is pending, or which is at its end (PF_EXITING): Linux then runs no more of the program.
for dir; do
  case $dir in /*) grep -lsF -e "$dir" /proc/[0-9]*/cmdline ;; esac
done | sort -u | while read -r file; do
  args=$(tr '\000' '\n' 2>/dev/null <"$file")
  # This script does not count, nor what it has started, nor the readers of an earlier one whose disk hangs.
  ! grep -qsF $EBB_SCRIPT "$file" "${file%cmdline}environ" || continue
  hit=
  while IFS= read -r arg; do
    for dir; do
      case $dir in /*) ;; *) continue ;; esac
      case $arg in "$dir" | "$dir"/* | *="$dir" | *="$dir"/*) hit=1 ;; esac
    done
  done <<ARGS
$args
ARGS
  [ -n "$hit" ] || continue
  pid=${file#/proc/} pid=${pid%/cmdline} state=killed
  for thread in "/proc/$pid"/task/*; do
    pending=$(sed -n 's/^SigPnd:.*\(...\)$/\1/p' "$thread/status" 2>/dev/null)
    flags=$(sed 's/.*) //' "$thread/stat" 2>/dev/null | cut -d ' ' -f 7)
    [ $((0x${pending:-100} & 0x100 | ${flags:-4} & 4)) -ne 0 ] || state=runs
  done
  say "process $pid $state $(say "$args" | tr '\n' ' ' | cut -c 1-200)"
done

# In which state threads of the process and its children are for a second without any progress: T is
# stopped, D waits for a disk. tiup's script has a child until it becomes TiKV.
stuck() {
  for pid in "$main" $(cat "/proc/$main/task/$main/children" 2>/dev/null); do cat "/proc/$pid"/task/*/stat; done 2>/dev/null |
    sed -n 's/^\([0-9]*\) (.*) \([DTt]\) \(\([-0-9]* \)\{12\}\).*/\2 \1 \3/p'
}
if [ "$what" = why ] && [ "${main:-0}" != 0 ]; then
  { stuck; sleep 1; stuck; } | sort | uniq -d | sed 's/^\(.\).*/stuck \1/' | sort -u
fi

# What was started from the deploy directory: the scripts of TiKV have it, and the configuration of
# TiFlash.
started() {
  sed -n "s/.*--$1[= ]*\"\{0,1\}\([^\" ]*\).*/\1/p" "$deploy"/scripts/run_*.sh
  sed -n "s/^ *$2 *= *\"\(.*\)\".*/\1/p" "$deploy/conf/tiflash.toml"
}

# In which lines of its log a start has ended, and the last line of its standard error if nothing was
# logged after it: a TiKV that cannot write its log says why there.
logs() {
  for log in "$1/tikv.log" "$1/tiflash_tikv.log"; do
    [ ! -f "$log" ] || tail -c 30000000 "$log" | grep -a -e 'TiKV is ready to serve' -e FATAL | tail -n 500 | cut -c 1-1500 | sed 's/^/log /'
  done
  [ ! -f "$1/tikv_stderr.log" ] || [ "$1/tikv.log" -nt "$1/tikv_stderr.log" ] ||
    tail -n 20 "$1/tikv_stderr.log" | grep -a . | tail -n 1 | sed 's/^/stderr /'
}

disks() {
  echo "started $(started advertise-addr service_addr | head -n 1)"
  echo "pds $(started pd pd_addr | head -n 1)"
  echo "disk $(lsblk -nrpo NAME,FSTYPE,MOUNTPOINT | sed -nE 's/ (ext4|xfs) *$//p' | head -n 1)"
  sed 's/#.*//' /etc/fstab | while read -r _ at _; do
    case $at in /?*) grep -qF " $at " /proc/mounts || echo "unmounted $at" ;; esac
  done
  for dir; do
    case $dir in
    /*) own=1 ;;
    +*) own=1 dir=${dir#+} ;;
    =*) own= dir=${dir#=} ;;
    *) continue ;;
    esac
    exists= size= data=
    if [ -e "$dir" ] || [ -L "$dir" ]; then
      exists=exists
      [ -z "$own" ] || [ "$what" != size ] || size=$(du -skx -- "$dir" | cut -f 1)
    fi
    if [ -e "$dir/db" ] || [ -e "$dir/raft-engine" ] || [ -e "$dir/flash" ]; then
      made=$(stat -c %Y -- "$dir/db/IDENTITY" "$dir/flash/db/IDENTITY" | head -n 1)
      data="data ${made:+$((began - ${made:-0}))s}"
    fi
    printf 'dir %s\t%s\t%s\t%s\t%s\n' "$dir" "$(readlink -m -- "$dir")" "$exists" "$size" "$data"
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

# A disk that hangs holds up its readers for good, and nothing can end them. So no one waits for them,
# and they hold nothing open but the pipe.
limit=5
[ "$what" != size ] || limit=600
(exec 2>/dev/null; disks "$@" &) | timeout $limit sed -u '/^end$/q'
:
