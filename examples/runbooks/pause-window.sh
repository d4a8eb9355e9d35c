#!/usr/bin/env bash
# Pauses all scale-ins for a few minutes. ebb-pause.timer repeats it during the hours in which no Region should migrate.
set -euo pipefail

# Settings. Command-line options override them.
cluster=(prod)          # name of the tiup cluster; -t FILE names a topology instead
minutes=17              # a little longer than the interval of the timer

usage() {
  cat <<'TEXT'
usage: pause-window.sh [-n] [-m MINUTES] [-t FILE | -c CLUSTER]

  -n  dry run: change nothing         -m  length of the pause in minutes (17)
  -t  topology.yaml or meta.yaml      -c  name of the tiup cluster (prod)

Exit status: 0 if the scale-ins are paused, if there is none, or if Regions need repair.
Otherwise, the status of the ebb command that failed (see ebb help exit-codes).
TEXT
}

go=--yes
while getopts nm:t:c:h option; do
  case $option in
    n) go=--dry-run ;;
    m) minutes=$OPTARG ;;
    t) cluster=(-t "$OPTARG") ;;
    c) cluster=("$OPTARG") ;;
    h) usage; exit 0 ;;
    *) usage >&2; exit 4 ;;
  esac
done
shift $((OPTIND - 1))
[[ $# -eq 0 && $minutes =~ ^[1-9][0-9]*$ ]] || { usage >&2; exit 4; }

# The stores that are leaving, or queued in a scale-in.
stores=$(ebb display "${cluster[@]}" -r --jq '
  [.nodes[].store | select(.state == "Offline") | .store_id] +
  [.jobs[]? | select(.command == "scale-in") | .stores[] | select(.phase == "Up" and .waiting_for) | .store_id]
  | unique | join(",")')

# A new pause replaces the previous one, so omit the stores that someone has paused for longer.
stores=$(ebb tune "${cluster[@]}" -r --jq "
  [$stores] - [.stores[] | select(.pause and (.pause.until[:19] + \"Z\" | fromdate) > now + $minutes * 60) | .store_id]
  | join(\",\")")

if [[ -z $stores ]]; then
  echo "Nothing to pause."
  exit 0
fi

status=0
refusals=$(ebb pause "${cluster[@]}" -N "$stores" --for "${minutes}m" --reason "outside the migration window" "$go" \
  -r --jq '.plan.findings[]? | select(.result == "problem") | .name') || status=$?

# A repair has priority over the window. Any other refusal needs a person.
if [[ $status -eq 3 && $refusals == repair ]]; then
  echo "Not paused: Regions need repair."
  exit 0
fi

[[ $status -ne 0 || $go != --yes ]] || echo "Paused for $minutes min: $stores"
exit "$status"
