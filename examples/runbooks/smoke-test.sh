#!/usr/bin/env bash
# Smoke test for CI: scales in, cancels and prunes a store of a playground, and verifies
# the refusals. Checks exit statuses and JSON. Needs ebb and ebb-playground on PATH.
set -euo pipefail

# Settings.
name=smoke-$$                    # playground name; unique, so that tests can run concurrently
shape=(--stores 4 --tiflash 1 --regions 100 --speed 10 --store-limit 10000)

usage() {
  cat <<'TEXT'
usage: smoke-test.sh [-n]

  -n  dry run: show the commands, start nothing

Exit status: 0 if everything passed, 1 at the first failure.
TEXT
}

dry=''
while getopts nh option; do
  case $option in
    n) dry=yes ;;
    h) usage; exit 0 ;;
    *) usage >&2; exit 4 ;;
  esac
done
shift $((OPTIND - 1))
[[ $# -eq 0 ]] || { usage >&2; exit 4; }

work=$(mktemp -d)
export XDG_STATE_HOME=$work/state
cleanup() {
  [[ $dry ]] || ebb playground stop --name "$name" >/dev/null 2>&1 || true
  rm -rf "$work"
}
trap cleanup EXIT
trap 'exit 130' INT TERM

fail() {
  printf 'FAILED  %s\n' "$1" >&2
  [[ ! -s $work/out ]] || sed 's/^/    stdout: /' "$work/out" >&2
  [[ ! -s $work/err ]] || sed 's/^/    stderr: /' "$work/err" >&2
  exit 1
}

# expect STATUS OUTPUT COMMAND...: the command must end with the status and, if OUTPUT is
# not empty, print it.
expect() {
  local want=$1 output=$2 status=0
  shift 2
  if [[ $dry ]]; then
    printf '%d  %s\n' "$want" "$*"
    return
  fi
  "$@" >"$work/out" 2>"$work/err" || status=$?
  [[ $status -eq $want ]] || fail "exit status $status, want $want: $*"
  [[ -z $output || $(cat "$work/out") == "$output" ]] || fail "want $output: $*"
  printf 'ok  %d  %s\n' "$status" "$*"
}

topology=topology.yaml
expect 0 '' ebb playground --background --name "$name" --dir "$work/cluster" "${shape[@]}" -o json
node=NODE store=ID
if [[ ! $dry ]]; then
  cd "$work/cluster"
  store=$(ebb display -t "$topology" -R tikv -r --jq '.nodes[-1].store.store_id')
  node=$(ebb display -t "$topology" -N "$store" -r --jq '.nodes[0].id')
fi

# Inspect the cluster.
expect 0 '4' ebb display -t "$topology" --jq '[.nodes[] | select(.role == "tikv" and .status == "Up")] | length'
expect 0 '100' ebb region -t "$topology" --jq '[.regions[].id] | length'
expect 0 '' ebb orphans -t "$topology" -o json

# Refused: no node, no --yes without a terminal, too few stores left, no PD.
expect 4 '' ebb scale-in -t "$topology" --yes
expect 4 '' ebb scale-in -t "$topology" -N "$store" </dev/null
expect 3 '"no"' ebb check -t "$topology" -N 1,2 --jq .scale_in.safe
expect 9 '' ebb display -u http://127.0.0.1:1 --pd-timeout 2s

# A dry run changes nothing, and a scale-in can be cancelled. No Region moves meanwhile, or the
# store could be Tombstone before the cancel.
expect 0 '' ebb playground fault --name "$name" ignore-operators
expect 0 '' ebb scale-in -t "$topology" -N "$store" --dry-run
expect 0 '"Up"' ebb display -t "$topology" -N "$store" --jq '.nodes[0].store.state'
expect 0 '' ebb scale-in -t "$topology" -N "$store" --yes
expect 0 '' ebb cancel-offline -t "$topology" -N "$store" --yes
expect 0 '"Up"' ebb display -t "$topology" -N "$store" --jq '.nodes[0].store.state'
expect 0 '' ebb playground fault --name "$name" ignore-operators --undo

# A cancelled store needs an override. Outside a test, a person first reads who cancelled it, and why.
expect 11 '' ebb scale-in -t "$topology" -N "$store" --wait --yes -r --jq '.summary | .. | objects | .overrides[]?'
override=ID
[[ $dry ]] || override=$(cat "$work/out")

# Scale in and prune. Repeating a finished command changes nothing.
expect 0 '{"exit_code":0,"result":"done"}' ebb scale-in -t "$topology" -N "$store" --wait --timeout 5m --yes --override="$override" \
  --jq 'select(.type == "summary").summary | {result, exit_code}'
expect 0 'false' ebb scale-in -t "$topology" -N "$store" --yes --override="$override" --jq 'select(.type == "summary").summary.changed'

# An override applies only to its command, so the deletion of the data needs it again.
prune=(ebb prune -t "$topology" -N "$store" -i ssh/id_ed25519 --known-hosts ssh/known_hosts)
expect 11 '' "${prune[@]}" --yes
expect 0 '' "${prune[@]}" --yes --override="$override"
expect 4 '' ebb display -t "$topology" -N "$node"
expect 0 '3' ebb display -t "$topology" -R tikv --jq '.nodes | length'
if [[ $dry ]]; then
  echo "nothing was run"
else
  echo "passed"
fi
