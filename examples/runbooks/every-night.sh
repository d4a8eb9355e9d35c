#!/usr/bin/env bash
# Scales in and prunes stores one by one in a nightly cron job. Each run resumes where the last one
# stopped. In the crontab of the user who runs tiup:
#
#   PATH=/usr/local/bin:/usr/bin:/bin
#   0 1 * * * /opt/every-night.sh -c prod -a /opt/page-the-dba 4 5 6
#
# The script prints one line, which cron mails. If manual action is needed, the line is also passed to the
# program given with -a. Review the plan first with -n, because the cron job does not prompt.
set -euo pipefail

# Settings. Command-line options override them.
cluster=(prod)            # name of the tiup cluster; -t FILE names a topology instead
options=()                # for ebb scale-in, such as (--tune)
timeout=5h                # no further store starts after this; PD finishes the one that is Offline
log=$HOME/every-night.log # all that ebb prints

usage() {
  cat <<'TEXT'
usage: every-night.sh [-n] [-t FILE | -c CLUSTER] [-i KEY] [-k KNOWN_HOSTS]
                      [-T TIME] [-l LOG] [-a PROGRAM] STORE_ID...

  -n  dry run: show the plan; change nothing
  -t  topology.yaml or meta.yaml      -c  name of the tiup cluster (prod)
  -i  key to log in with              -k  known_hosts file
  -T  length of the night (5h)        -l  log file (~/every-night.log)
  -a  program that alerts a person; its argument is one line

Stores are named by their ids (ebb display): a new store can get the address of an old one.

Exit status                                          Alert
   0  all stores are removed                         no
   7  the night is over; the next one goes on        no
  10  another operation runs; the next one goes on   no
   3  refused as unsafe     5  a check could not run yes
   8  partly done           9  PD does not answer    yes
  11  a person has cancelled the scale-in            yes
      any other (ebb help exit-codes)                yes
TEXT
}

dry='' alert=true
while getopts nt:c:i:k:T:l:a:h option; do
  case $option in
    n) dry=yes ;;
    t) cluster=(-t "$OPTARG") ;;
    c) cluster=("$OPTARG") ;;
    i) options+=(-i "$OPTARG") ;;
    k) options+=(--known-hosts "$OPTARG") ;;
    T) timeout=$OPTARG ;;
    l) log=$OPTARG ;;
    a) alert=$OPTARG ;;
    h) usage; exit 0 ;;
    *) usage >&2; exit 4 ;;
  esac
done
shift $((OPTIND - 1))
stores=$(IFS=,; echo "$*")
[[ $stores =~ ^[0-9]+(,[0-9]+)*$ ]] || { usage >&2; exit 4; }

scale_in=(ebb scale-in "${cluster[@]}" -N "$stores" --one-by-one --prune ${options[@]+"${options[@]}"})
[[ -z $dry ]] || exec "${scale_in[@]}" --dry-run

# night returns the exit status of ebb. It never restarts a scale-in that an operator has cancelled.
night() {
  local cancelled
  echo "=== $(date '+%F %T')"
  cancelled=$(ebb audit "${cluster[@]}" --jq ".stores[] | select(.state == \"Up again\") | .id | select(IN($stores))") || return
  [[ -z $cancelled ]] || return 11
  "${scale_in[@]}" --timeout "$timeout" --yes
}

status=0
night >>"$log" 2>&1 || status=$?

case $status in
  0) result="done; take this job out of the crontab" ;;
  7) result="not finished; the next night goes on" ;;
  10) result="another operation runs; the next night goes on" ;;
  3) result="refused as unsafe" ;;
  5) result="a safety check could not run" ;;
  8) result="partly done; see ebb audit ${cluster[*]}" ;;
  9) result="PD does not answer; see ebb pd health ${cluster[*]}" ;;
  11) result="cancelled by a person (ebb audit ${cluster[*]}); only a person begins it again" ;;
  *) result="failed" ;;
esac

line="ebb: scale-in of stores $stores: $result (exit status $status, log $log)"
echo "$line"
case $status in
  0 | 7 | 10) ;;
  *) "$alert" "$line" ;;
esac
exit "$status"
