#!/usr/bin/env bash
# Cancels the scale-in of one store, scales in and prunes another, and removes a dead one. Uses a real PD
# with simulated stores and hosts on this machine, and cleans up afterwards. Needs ebb and ebb-playground
# on PATH; `make demo` builds them first.
set -euo pipefail

home=$(mktemp -d)
export XDG_STATE_HOME=$home/state
trap 'ebb playground stop --name demo >/dev/null 2>&1 || true; rm -rf "$home"' EXIT
trap 'exit 130' INT TERM

bold='' plain=''
if [ -t 1 ] && [ -z "${NO_COLOR:-}" ]; then bold=$'\033[1m' plain=$'\033[0m'; fi
say() { printf '\n%s# %s%s\n' "$bold" "$*" "$plain"; }
run() { printf '$ %s\n' "$*"; "$@"; }
# refused runs a command that must end with the given exit status.
refused() {
  local want=$1 got=0
  shift
  run "$@" || got=$?
  printf '(exit status %d)\n' "$got"
  [ "$got" -eq "$want" ]
}
regions() { ebb display "$topology" -N "$1" --jq '.nodes[0].store.regions'; }

say "Start a cluster: a real PD, five simulated TiKV stores in three zones, and TiFlash."
ebb playground --name demo --dir "$home/demo" --background --stores 5 --tiflash 1 --zones 3 \
  --regions 500 --store-limit 600 --speed 10 >/dev/null
cd "$home/demo"
topology=topology.yaml
tikv=$(ebb display "$topology" -R tikv -r --jq '.nodes[].store.store_id')
a=$(sed -n 4p <<<"$tikv") b=$(sed -n 5p <<<"$tikv") c=$(sed -n 3p <<<"$tikv")
flash=$(ebb display "$topology" -R tiflash -r --jq '.nodes[].store.store_id')
# Read the cluster ID while all stores run. ebb display logs in to the host of a dead store, and would add
# the host key to the user's own known_hosts.
id=$(ebb display "$topology" -r --jq .cluster.id)
ssh=(-i ssh/id_ed25519 --known-hosts ssh/known_hosts)
run ebb display "$topology"

say "ebb refuses to scale in the only TiFlash store, because tables have a replica on it."
refused 3 ebb scale-in "$topology" -N "$flash" --yes

say "Scale in a TiKV store."
before=$(regions "$a")
run ebb scale-in "$topology" -N "$a" --yes

say "Find out whether the scale-in is stuck, and what limits its speed."
while [ "$(regions "$a")" -gt $((before * 3 / 4)) ]; do sleep 0.2; done
run ebb diagnose "$topology"

say "Cancel the scale-in after half of the Regions have migrated."
while [ "$(regions "$a")" -gt $((before / 2)) ]; do sleep 0.2; done
run ebb display "$topology" -N "$a"
run ebb cancel-offline "$topology" -N "$a" --yes
run ebb display "$topology" -N "$a"

say "Scale in another store, and wait until it is Tombstone."
run ebb scale-in "$topology" -N "$b" --wait --yes

say "Prune the store: delete its service and its data over SSH."
run ebb prune "$topology" -N "$b" "${ssh[@]}" --yes

say "Kill a store, and wait 20 seconds until PD reports it as Disconnected."
run ebb playground fault --name demo stop "$c"
sleep 22

say "Remove the dead store. ebb checks every Region and fences the store first."
run ebb force-remove "$topology" -N "$c" "${ssh[@]}" --yes --cluster-id "$id"

say "Show the cluster and the history of changes."
run ebb display "$topology"
run ebb audit "$topology"

say "Done. Stopping the cluster and deleting its files."
