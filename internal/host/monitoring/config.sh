# shellcheck shell=sh
# Reads or replaces the prometheus.yml in a deploy directory.
#
#   DIR read                          print the file in base64
#   DIR replace OLD NEW START:LEN...  keep only these bytes; OLD and NEW are SHA-256 sums
#   DIR restore NEW                   undo replace
#
# The file can contain passwords, so its content is never an argument. Status 75 means that the file has
# changed since it was read.
set -eu
deploy=$1 action=$2
shift 2
cd "$deploy/conf"
file=$(readlink -f prometheus.yml)
backup=$file.ebb-backup

fail() { echo "$1" >&2; exit 1; }
sum() { sha256sum <"$1" | cut -d ' ' -f 1; }

if [ "$action" = read ]; then
  base64 <"$file"
  exit
fi

exec 9<.
if command -v flock >/dev/null; then
  flock -w 30 9 || fail "another process has locked $PWD"
fi
[ "$(sum "$file")" = "$1" ] || exit 75

if [ "$action" = restore ]; then
  mv -f -- "$backup" "$file"
  exit
fi

new=$(mktemp "$file.ebb-XXXXXX")
trap 'rm -f -- "$new"' EXIT
cp -a -- "$file" "$new"
[ "$(stat -c %u:%g:%a -- "$new")" = "$(stat -c %u:%g:%a -- "$file")" ] ||
  fail "the user $(id -un) cannot preserve the owner and the mode of $file"

want=$2
shift 2
for span; do
  tail -c "+$((${span%:*} + 1))" -- "$file" | head -c "${span#*:}"
done >"$new"
[ "$(sum "$new")" = "$want" ] || fail "the copy of $file is incomplete"

for promtool in "$deploy/bin/prometheus/promtool" promtool; do
  if command -v "$promtool" >/dev/null; then
    output=$("$promtool" check config "$new" 2>&1) || fail "promtool rejects the configuration: $output"
    break
  fi
done

cp -a --remove-destination -- "$file" "$backup"
sync "$new"
mv -f -- "$new" "$file"
