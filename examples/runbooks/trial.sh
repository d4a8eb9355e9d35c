#!/usr/bin/env bash
# Tests ebb on real TiKV stores, and saves a report that you can submit. Run it only on a
# disposable cluster: it scales in, kills and deletes stores. After each step, it
# verifies all rows written so far. It takes ten
# minutes, or half an hour when PD waits for a dead store.
#
# It needs six TiKV stores or more, without TLS. They can be on one machine:
#
#   tiup cluster deploy trial v8.5.3 trial.yaml --user root -p && tiup cluster start trial
#   trial.sh trial -h 10.0.1.1 -P 4000 -u root
#   tiup cluster destroy trial
#
# with this trial.yaml, and lines for four more stores:
#
#   global: {user: tidb, deploy_dir: /tidb-deploy, data_dir: /tidb-data}
#   pd_servers: [{host: 10.0.1.1}]
#   tidb_servers: [{host: 10.0.1.1}]
#   tikv_servers:
#     - {host: 10.0.1.1, port: 20160, status_port: 20180}
#     - {host: 10.0.1.1, port: 20161, status_port: 20181}
#
# tiup playground is not enough: its stores are not systemd services, so ebb cannot stop them.
set -euo pipefail

# Settings.
report=ebb-trial-$(date +%Y%m%d-%H%M%S).txt
timeout=1h # longest wait for one store to leave

usage() {
  cat <<'TEXT'
usage: trial.sh [-n] CLUSTER [MYSQL OPTION...]

  -n  dry run: check the cluster, change nothing

CLUSTER is the name of a tiup cluster. The options are passed to the mysql client, such as
-h HOST -P 4000 -u root. Put the password in MYSQL_PWD. Needs ebb, tiup and mysql on PATH.

Exit status: 0 if every step passed. 1 if rows were lost, or tiup or mysql failed.
Otherwise, the status of the ebb command that failed.

The report contains versions, timings and ebb's output, including host addresses. It
contains no rows or passwords.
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
[[ $# -gt 0 ]] || { usage >&2; exit 4; }
cluster=$1
shift
mysql=(mysql --batch --skip-column-names "$@")

say() { printf '%s  %s\n' "$(date +%H:%M:%S)" "$*" | tee -a "$report"; }

# refuse exits before the first change, and fail after it.
refuse() {
  printf 'Refused: %s. Nothing was changed.\n' "$1" >&2
  exit 3
}
fail() {
  say "FAILED  $1"
  ebb diagnose "$cluster" -o json >>"$report" 2>&1 </dev/null || true
  echo "Please submit $report" >&2
  exit "${2:-1}"
}

# run runs an ebb command for the report, and leaves its exit status in $status and its
# messages in $messages.
run() {
  printf '\n$ ebb %s\n' "$*" >>"$report"
  status=0
  messages=$(ebb "$@" -o json 2>&1 >>"$report" </dev/null) || status=$?
  printf '%s\n' "$messages" >>"$report"
}

# passed TEXT SINCE: the last ebb command must have succeeded, and no row be lost.
passed() {
  [[ $status -eq 0 ]] || fail "$1: exit status $status"$'\n'"$(tail -n 20 <<<"$messages")" "$status"
  read_rows "$1"
  say "ok, $((SECONDS - $2)) s  $1"
}

# needed_overrides COMMAND... prints the IDs of the protections that refuse an ebb command.
needed_overrides() {
  ebb "$@" --dry-run -r --jq '.summary | .. | objects | .overrides[]?' 2>>"$report" </dev/null || true
}

# step TEXT COMMAND...: one ebb command, and the rows after it. If a cancellation by an earlier
# trial refuses the command, step overrides it. It never overrides anyone else's decision.
step() {
  local text=$1 since=$SECONDS own
  shift
  run "$@"
  if [[ $status -eq 11 && -s $cancellations ]]; then
    mapfile -t own < <(needed_overrides "$@" | grep -xFf "$cancellations")
    [[ ${#own[@]} -eq 0 ]] || run "$@" "${own[@]/#/--override=}"
  fi
  case $status in
    3 | 5 | 11) ebb "$@" --dry-run >&2 </dev/null || true ;; # the plan has the reason for the refusal
  esac
  passed "$text" "$since"
}

sql() { "${mysql[@]}" <<<"$1"; }

# write_rows writes 1000 rows. The contents of a row are derived from its ID.
written=0
write_rows() {
  local values
  values=$(seq $((written + 1)) $((written + 1000)) | sed 's/.*/(& * 100, REPEAT(SHA2(& * 100, 256), 8))/' | paste -sd, -)
  sql "INSERT INTO ebb_trial.t VALUES $values" || fail "$1: cannot write rows"
  written=$((written + 1000))
}

read_rows() {
  local good
  good=$(sql 'SELECT COUNT(*) FROM ebb_trial.t WHERE v = REPEAT(SHA2(id, 256), 8)') || fail "$1: cannot read rows"
  [[ $good == "$written" ]] || fail "$1: only $good of $written rows are intact"
  write_rows "$1"
}

# ask PROGRAM applies a jq program to the output of ebb display.
ask() { ebb display "$cluster" -r --jq "$1" </dev/null; }

# node_of prints the host and port of a store.
node_of() { ask ".nodes[] | select(.store.store_id == $1) | .id"; }

# kill_store simulates a permanent crash of a store, and waits until PD has noticed.
kill_store() {
  local node unit try
  node=$(node_of "$1")
  unit=tikv-${node##*:}
  say "kill store $1 ($node)"
  tiup cluster exec "$cluster" -N "${node%:*}" --sudo \
    --command "systemctl kill --signal=KILL $unit && systemctl stop $unit" >>"$report" 2>&1 </dev/null || fail "cannot kill store $1"
  for ((try = 0; try < 60; try++)); do
    [[ $(ask ".nodes[] | select(.store.store_id == $1) | .store.state") != Disconnected ]] || return 0
    sleep 2
  done
  fail "PD still receives heartbeats from store $1"
}

# Make sure that the cluster is disposable. Stores are named by ID, because an address can be reused.
up=$(ask '.nodes[] | select(.role == "tikv" and .store.state == "Up") | .store.store_id') || exit $?
mapfile -t up <<<"$up"
[[ ${#up[@]} -ge 6 ]] || refuse "the trial needs 6 TiKV stores that are Up, $cluster has ${#up[@]}"
[[ ${#up[@]} -le 12 ]] || refuse "$cluster has ${#up[@]} TiKV stores, too many for a disposable cluster"
databases=$(sql "SELECT schema_name FROM information_schema.schemata WHERE LOWER(schema_name) NOT IN ('ebb_trial',
  'information_schema', 'inspection_schema', 'metrics_schema', 'mysql', 'performance_schema', 'sys', 'test', 'workload_schema')") ||
  refuse "mysql cannot read from TiDB; specify the server with -h, -P and -u"
known=$(sql 'SELECT address FROM information_schema.tikv_store_status') || refuse "mysql cannot read the stores"
for store in $(ask '.nodes[] | select(.role == "tikv" and .store.state == "Up") | .store.address'); do
  grep -qxF -- "$store" <<<"$known" || refuse "mysql is connected to another cluster: it does not have $store"
done
[[ -z $databases ]] || refuse "$cluster contains user databases: ${databases//$'\n'/, }"
leaver=${up[-1]} cancelled=${up[-2]} dead=${up[-3]} removed=${up[-4]}
cat <<TEXT
The trial will
  scale in store $leaver ($(node_of "$leaver")), and delete its data
  scale in store $cancelled ($(node_of "$cancelled")), and cancel the scale-in
  permanently kill stores $dead ($(node_of "$dead")) and $removed ($(node_of "$removed")), and remove them
TEXT
[[ -z $dry ]] || exit 0
printf 'Type the name of the cluster to destroy these stores: '
read -r answer || true
[[ $answer == "$cluster" ]] || refuse "that is not the name of the cluster"

say "report: $report"
run version
run display "$cluster"
id=$(ask .cluster.id)
cancellations=ebb-trial-$id.cancellations # the IDs of the cancellations that trials have made
# Split the table into 100 Regions, so that every store has some of the rows.
sql 'DROP DATABASE IF EXISTS ebb_trial; CREATE DATABASE ebb_trial;
  CREATE TABLE ebb_trial.t (id BIGINT PRIMARY KEY, v TEXT);
  SPLIT TABLE ebb_trial.t BETWEEN (0) AND (2000000) REGIONS 100;' >>"$report" || fail "cannot create a table"
for _ in {1..10}; do write_rows "first rows"; done

step "scale in store $leaver" scale-in "$cluster" -N "$leaver" --wait --timeout "$timeout" --yes
step "start to scale in store $cancelled" scale-in "$cluster" -N "$cancelled" --yes
step "cancel the scale-in of store $cancelled" cancel-offline "$cluster" -N "$cancelled" --yes
needed_overrides scale-in "$cluster" -N "$cancelled" >>"$cancellations"

kill_store "$dead"
step "remove the dead store $dead" force-remove "$cluster" -N "$dead" --timeout "$timeout" --yes --cluster-id "$id"

# PD's unsafe recovery makes a dead store Tombstone immediately. This leaves orphan peers, but no Region
# loses its majority.
kill_store "$removed"
version=$(ask .pd_version) pd=$(ask '[.nodes[] | select(.role == "pd") | .id][0]')
since=$SECONDS
tiup "ctl:$version" pd -u "http://$pd" unsafe remove-failed-stores "$removed" >>"$report" 2>&1 </dev/null || fail "cannot make store $removed Tombstone"
for ((try = 0; try < 60; try++)); do
  run orphans apply "$cluster" --include-wait --yes
  run orphans "$cluster" --jq .summary
  [[ $status -ne 0 ]] || break
  sleep 5 # until the recovery has ended
done
passed "remove orphan peers (ebb removed $(grep -c '"kind":"remove-peer".*"result":"done"' "$report" || true), PD the others)" "$since"

tombstones=$(ask '[.nodes[] | select(.in_topology and .store.state == "Tombstone") | .store.store_id] | join(",")')
step "prune stores $tombstones" prune "$cluster" -N "$tombstones" --yes
run display "$cluster"
sql 'DROP DATABASE ebb_trial'
say "Every step passed, and all $written rows are intact. Please submit $report"
