#!/usr/bin/env bash
# Removes stores whose hosts are lost for good: checks that every Region survives without
# them, makes sure that they are stopped, removes them, and looks for orphan peers.
#
# This cannot be undone. If the host can come back within hours, wait: after 30 minutes PD
# replaces its replicas by itself. Or use ebb scale-in, which can be cancelled.
#
# Stops at the first problem. Run it again with the same arguments to continue.
set -euo pipefail

# Settings. Command-line options override them.
cluster=(prod) # name of the tiup cluster; -t FILE names a topology instead
ssh=()         # such as (-i ~/.ssh/id_ed25519), if tiup's own key is not on this machine
fencing=()     # such as (--fence-hook ./fence_ipmilan.sh), to switch off hosts without SSH access

usage() {
  cat <<'TEXT'
usage: dead-host.sh [-n] [-C CLUSTER_ID] [-t FILE | -c CLUSTER] [-i KEY] [-k KNOWN_HOSTS]
                    [-H HOOK | -U] NODE...

  -n  dry run: check and show the plan; change nothing
  -C  id of the cluster (ebb display CLUSTER --jq .cluster.id): do not ask. Otherwise you
      type the address of each store, at a terminal.
  -t  topology.yaml or meta.yaml      -c  name of the tiup cluster (prod)
  -i  key to log in with              -k  known_hosts file
  -H  program that switches a host off (protocol of pacemaker's fence agents)
  -U  the host is unreachable, and you are sure that it is off. A removed store that
      starts again can answer with old data.

NODE is an ID of ebb display. Name all dead stores at once. Exit status: 0 if all stores
are removed, otherwise that of the ebb command that failed (ebb help exit-codes).
TEXT
}

dry='' sure=() unfenced=''
while getopts nC:t:c:i:k:H:Uh option; do
  case $option in
    n) dry=yes ;;
    C) sure=(--yes --cluster-id "$OPTARG") ;;
    t) cluster=(-t "$OPTARG") ;;
    c) cluster=("$OPTARG") ;;
    i) ssh+=(-i "$OPTARG") ;;
    k) ssh+=(--known-hosts "$OPTARG") ;;
    H) fencing=(--fence-hook "$OPTARG") ;;
    U) unfenced=yes ;;
    h) usage; exit 0 ;;
    *) usage >&2; exit 4 ;;
  esac
done
shift $((OPTIND - 1))
[[ $# -gt 0 ]] || { usage >&2; exit 4; }
nodes=$(IFS=,; echo "$*")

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

# otherwise handles the exit statuses that have the same meaning in every step.
otherwise() {
  case $status in
    4) stop "correct the command above; the nodes are in: ebb display ${cluster[*]}" ;;
    6 | 130) stop "nothing was changed; run this again to continue" ;;
    8) stop "run this again to continue" ;;
    9) stop "PD does not answer: solve this first" ;;
    10) stop "another operation is running (ebb audit); run this again when it is done" ;;
    *) stop "solve the error above, then run this again" ;;
  esac
}

say "1. Does every Region survive without these stores?"
run check "${cluster[@]}" -N "$nodes" --lost
case $status in
  0) ;;
  3) stop "Regions would lose their majority: restore one of the hosts or its disk. These Regions, and what else can be done: ebb force-remove ${cluster[*]} -N $nodes --dry-run" ;;
  5) stop "a check could not run: solve what it says, then run this again" ;;
  *) otherwise ;;
esac

say "2. Make sure that they are stopped."
fence=(fence "${cluster[@]}" -N "$nodes" ${ssh[@]+"${ssh[@]}"} ${fencing[@]+"${fencing[@]}"})
if [[ $dry ]]; then
  fence+=(--dry-run)
else
  fence+=(${sure[@]+"${sure[@]}"})
fi
run "${fence[@]}"
risk=()
case $status in
  0) ;;
  3) stop "a store runs, or its host answers: do what ebb says above. If the store has just died, run this again in 20 s" ;;
  5)
    [[ $unfenced ]] || stop "the host is unreachable: switch it off with -H HOOK, or make sure that it is off and pass -U"
    echo "continuing, because -U says that the host is off"
    risk=(--accept-risk unfenced)
    ;;
  *) otherwise ;;
esac

say "3. Remove them."
remove=(force-remove "${cluster[@]}" -N "$nodes" ${ssh[@]+"${ssh[@]}"} ${fencing[@]+"${fencing[@]}"} ${risk[@]+"${risk[@]}"})
if [[ $dry ]]; then
  remove+=(--dry-run)
else
  remove+=(${sure[@]+"${sure[@]}"})
fi
run "${remove[@]}"
case $status in
  0) ;;
  3) stop "no store was removed; solve what the checks say, then run this again" ;;
  5) stop "no store was removed: a check could not run; solve what it says, then run this again" ;;
  7) stop "the stores are removed, and PD is still replacing their replicas; run this again to follow it" ;;
  *) otherwise ;;
esac

say "4. Are there orphan peers?"
run orphans "${cluster[@]}"
case $status in
  0) ;;
  3) [[ $dry ]] || stop "remove the orphan peers with clean-orphans.sh" ;;
  5) stop "run this again in five minutes: ebb orphans ${cluster[*]}" ;;
  *) otherwise ;;
esac

if [[ $dry ]]; then
  say "Nothing was changed. Run this without -n to make these changes."
else
  say "Done."
  ebb display "${cluster[@]}"
fi
