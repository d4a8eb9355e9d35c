#!/usr/bin/env bash
# Recovers from the loss of all PD data: restores the latest backup of PD's metadata into new PD members,
# waits for the stores, and resumes scheduling. TiKV keeps its data and keeps running.
#
# If any host still has PD's data, start PD there instead; see docs/metadata.md.
#
# The script stops at the first problem and prints how to continue.
set -euo pipefail

# Settings. Command-line options override them.
cluster=(prod)                  # name of the tiup cluster; -t FILE names a topology instead
backups=(--dir /var/lib/ebb)    # where ebb pd backup writes, or a copy of that directory
ssh=()                          # such as (-i ~/.ssh/id_ed25519), if tiup's key is not on this machine

usage() {
  cat <<'TEXT'
usage: all-pds-gone.sh [-n] [-y] [-t FILE | -c CLUSTER] [-d DIR] [-i KEY] [-k KNOWN_HOSTS]

  -n  dry run: show the backup and the steps, change nothing
  -y  do not ask for confirmation
  -t  topology.yaml or meta.yaml      -c  name of the tiup cluster (prod)
  -d  directory of the backups (/var/lib/ebb)
  -i  SSH private key                 -k  known_hosts file

Exit status: 0 if PD was recovered. Otherwise, the status of the ebb command that
failed (see ebb help exit-codes).
TEXT
}

dry='' yes=()
while getopts nyt:c:d:i:k:h option; do
  case $option in
    n) dry=yes ;;
    y) yes=(--yes) ;;
    t) cluster=(-t "$OPTARG") ;;
    c) cluster=("$OPTARG") ;;
    d) backups=(--dir "$OPTARG") ;;
    i) ssh+=(-i "$OPTARG") ;;
    k) ssh+=(--known-hosts "$OPTARG") ;;
    h) usage; exit 0 ;;
    *) usage >&2; exit 4 ;;
  esac
done
shift $((OPTIND - 1))
[[ $# -eq 0 ]] || { usage >&2; exit 4; }

# run shows and runs an ebb command, and leaves its exit status in $status.
run() {
  printf '\n$ ebb %s\n' "$*"
  status=0
  ebb "$@" || status=$?
}

# stop ADVICE prints the advice and exits with the status of the last command.
stop() {
  printf '\n=== STOPPED, exit status %d\n    -> %s\n' "$status" "$1" >&2
  exit "$status"
}

printf '=== 1. Restore the backup into new PD members\n'
restore=(pd restore "${cluster[@]}" "${backups[@]}" ${ssh[@]+"${ssh[@]}"})
if [[ $dry ]]; then
  run "${restore[@]}" --dry-run
  printf '\n=== Nothing was changed.\n'
  exit "$status"
fi
run "${restore[@]}" ${yes[@]+"${yes[@]}"}
case $status in
  0) ;;
  3) stop "the restore was refused; see the reason above. If you have just restored PD, run: ebb pd resume ${cluster[*]}" ;;
  *) stop "fix the error above; to resume, run the same command again" ;;
esac

printf '\n=== 2. Wait for the stores, and resume scheduling\n'
run pd resume "${cluster[@]}" ${yes[@]+"${yes[@]}"}
[[ $status -eq 0 ]] || stop "PD is running, but scheduling has not resumed. Fix the problems above, then run: ebb pd resume ${cluster[*]}"

printf '\n=== Done.\n'
ebb display "${cluster[@]}"
