#!/usr/bin/env bash
# Removes orphan peers: peers on stores that PD no longer has, or that are Tombstone.
# Lists them with a verdict, makes the safe removals, and checks all Regions again.
set -euo pipefail

# Settings. Command-line options override them.
cluster=(prod)          # name of the tiup cluster; -t FILE names a topology instead

usage() {
  cat <<'TEXT'
usage: clean-orphans.sh [-n] [-y] [-t FILE | -c CLUSTER]

  -n  dry run: list and show the plan; change nothing
  -y  do not ask before the removal (needed without a terminal)
  -t  topology.yaml or meta.yaml      -c  name of the tiup cluster (prod)

Exit status: 0 if no orphan is left; 3 if none of them is safe to remove; 8 if some are
left; otherwise that of the ebb command that failed (ebb help exit-codes).
TEXT
}

dry='' go=()
while getopts nyt:c:h option; do
  case $option in
    n) dry=yes ;;
    y) go=(--yes) ;;
    t) cluster=(-t "$OPTARG") ;;
    c) cluster=("$OPTARG") ;;
    h) usage; exit 0 ;;
    *) usage >&2; exit 4 ;;
  esac
done
shift $((OPTIND - 1))
[[ $# -eq 0 ]] || { usage >&2; exit 4; }
[[ -z $dry ]] || go=(--dry-run)

say() { printf '\n=== %s  %s\n' "$(date +%H:%M:%S)" "$*"; }

# run shows and runs an ebb command, and leaves its exit status in $status.
run() {
  printf '\n$ ebb %s\n' "$*"
  status=0
  ebb "$@" || status=$?
}

# stop ADVICE prints the advice and exits with the status of the last command.
stop() {
  printf '\n=== STOPPED, exit status %d\n' "$status" >&2
  ebb help exit-codes | grep -E "^ *$status  " >&2 || true
  printf '    -> %s\n' "$1" >&2
  exit "$status"
}

otherwise() {
  case $status in
    4) stop "correct the command above" ;;
    5) stop "a check could not run: solve what it says, then run this again" ;;
    6 | 130) stop "run this again to continue" ;;
    9) stop "PD does not answer: solve this first" ;;
    10) stop "another operation is running (ebb audit); run this again when it is done" ;;
    *) stop "solve the error above, then run this again" ;;
  esac
}

say "1. Which Regions have a peer on a removed store?"
run orphans "${cluster[@]}"
case $status in
  0)
    say "None. Nothing to do."
    exit 0
    ;;
  3) ;;
  *) otherwise ;;
esac

say "2. Remove the orphans that are safe to remove."
run orphans apply "${cluster[@]}" ${go[@]+"${go[@]}"}
case $status in
  0 | 8) ;;
  3) stop "none is safe to remove now; run this again to see why" ;;
  *) otherwise ;;
esac
if [[ $dry ]]; then
  say "Nothing was changed. Run this without -n to make these changes."
  exit 0
fi

say "3. Check all Regions again."
run orphans "${cluster[@]}"
case $status in
  0) say "No orphan is left." ;;
  3)
    status=8
    stop "some are left. WAIT and HOLD: run this again in five minutes. REFUSE: see ebb help orphans"
    ;;
  *) otherwise ;;
esac
