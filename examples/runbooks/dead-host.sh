#!/usr/bin/env bash
# Removes stores whose hosts are permanently lost: checks that every Region survives without
# them, makes sure that they are stopped, removes them, and searches for orphan peers.
#
# This cannot be undone. If the host can come back within hours, wait: after 30 minutes PD
# replaces its replicas automatically. Or use ebb scale-in, which can be cancelled.
#
# The script stops at the first problem. To resume, run the same command again.
set -euo pipefail

# Settings. Command-line options override them.
cluster=(prod) # name of the tiup cluster; -t FILE names a topology instead
ssh=()         # such as (-i ~/.ssh/id_ed25519), if tiup's key is not on this machine
fencing=()     # such as (--fence-hook ./fence_ipmilan.sh), to power off hosts without SSH access

usage() {
  cat <<'TEXT'
usage: dead-host.sh [-n] [-C CLUSTER_ID] [-t FILE | -c CLUSTER] [-i KEY] [-k KNOWN_HOSTS]
                    [-H HOOK | -U] STORE...

  -n  dry run: check and show the plan; change nothing
  -C  cluster ID (ebb display CLUSTER -r --jq .cluster.id); skips the confirmation.
      Without -C, you confirm by typing the address of each store.
  -t  topology.yaml or meta.yaml      -c  name of the tiup cluster (prod)
  -i  SSH private key                 -k  known_hosts file
  -H  program that powers off a host (Pacemaker fence agent protocol)
  -U  the host is unreachable, and you are sure that it is off. A removed store that
      starts again can serve stale data.

STORE is a store ID from ebb display. Avoid addresses: a new store can get the address of
an old one. Name all dead stores in one command.

Exit status: 0 if all stores were removed. Otherwise, the status of the ebb command that
failed (see ebb help exit-codes).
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
    4) stop "correct the command above; to list the nodes, run: ebb display ${cluster[*]}" ;;
    6 | 130) stop "nothing was changed; to resume, run the same command again" ;;
    8) stop "to resume, run the same command again" ;;
    9) stop "PD is not responding; fix PD, then run this script again" ;;
    10) stop "another operation is running (see ebb audit); retry when it has finished" ;;
    11) stop "someone cancelled the removal; if they agree, run the command that ebb has printed above" ;;
    *) stop "fix the error above, then run this script again" ;;
  esac
}

say "1. Check that every Region survives without these stores."
run check "${cluster[@]}" -N "$nodes" --lost
case $status in
  0) ;;
  3) stop "Regions would lose their majority. Recover one of the hosts or its disk. To list the Regions and other options, run: ebb force-remove ${cluster[*]} -N $nodes --dry-run" ;;
  5) stop "a check was inconclusive; follow its hint, then run this script again" ;;
  *) otherwise ;;
esac

say "2. Fence the stores."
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
  3) stop "a store is running, or its host responds; follow the hint above. If the store has just died, retry in 20 seconds" ;;
  5 | 8) # 8 means that the other stores were fenced
    [[ $unfenced ]] || stop "a store is not fenced; if its host is unreachable, power it off with -H HOOK, or make sure that it is off and pass -U"
    echo "continuing, because -U confirms that the host is off"
    risk=(--accept-risk unfenced)
    ;;
  *) otherwise ;;
esac

say "3. Remove the stores."
remove=(force-remove "${cluster[@]}" -N "$nodes" ${ssh[@]+"${ssh[@]}"} ${fencing[@]+"${fencing[@]}"} ${risk[@]+"${risk[@]}"})
if [[ $dry ]]; then
  remove+=(--dry-run)
else
  remove+=(${sure[@]+"${sure[@]}"})
fi
run "${remove[@]}"
case $status in
  0) ;;
  3) stop "no store was removed; fix the failed checks, then run this script again" ;;
  5) stop "no store was removed, because a check was inconclusive; follow its hint, then run this script again" ;;
  7) stop "the stores were removed, and PD is still replacing their replicas; to resume, run the same command again" ;;
  *) otherwise ;;
esac

say "4. Search for orphan peers."
run orphans "${cluster[@]}"
case $status in
  0) ;;
  3) [[ $dry ]] || stop "remove the orphan peers with clean-orphans.sh" ;;
  5) stop "the search was inconclusive; retry in five minutes: ebb orphans ${cluster[*]}" ;;
  *) otherwise ;;
esac

if [[ $dry ]]; then
  say "Nothing was changed. To apply these changes, run the script without -n."
else
  say "Done."
  ebb display "${cluster[@]}"
fi
