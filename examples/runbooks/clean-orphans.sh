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
  -y  do not ask for confirmation (required without a terminal)
  -t  topology.yaml or meta.yaml      -c  name of the tiup cluster (prod)

Exit status: 0 if no orphan peers remain, 3 if none is safe to remove, 8 if some remain.
Otherwise, the status of the ebb command that failed (see ebb help exit-codes).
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
    5) stop "a check was inconclusive; follow its hint, then run this script again" ;;
    6 | 130) stop "to resume, run the same command again" ;;
    9) stop "PD is not responding; fix PD, then run this script again" ;;
    10) stop "another operation is running (see ebb audit); retry when it has finished" ;;
    *) stop "fix the error above, then run this script again" ;;
  esac
}

say "1. List the orphan peers."
run orphans "${cluster[@]}"
case $status in
  0)
    say "No orphan peers found. Nothing to do."
    exit 0
    ;;
  3) ;;
  *) otherwise ;;
esac

say "2. Remove the orphan peers that are safe to remove."
run orphans apply "${cluster[@]}" ${go[@]+"${go[@]}"}
case $status in
  0 | 8) ;;
  3) stop "none is safe to remove now; see the verdicts above" ;;
  *) otherwise ;;
esac
if [[ $dry ]]; then
  say "Nothing was changed. To apply these changes, run the script without -n."
  exit 0
fi

say "3. Check all Regions again."
run orphans "${cluster[@]}"
case $status in
  0) say "No orphan peers remain." ;;
  3)
    status=8
    stop "some orphan peers remain. For WAIT and HOLD, retry in five minutes. For REFUSE, see ebb help orphans"
    ;;
  *) otherwise ;;
esac
