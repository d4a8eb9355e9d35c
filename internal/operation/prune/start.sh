# Checks whether a new TiKV can start. It runs as the user of the store, and writes nothing. $1 is the deploy directory,
# $2 the data directory, and $3 the file of the master key, if any. The other arguments are the directories and the logs
# to which TiKV writes.
#
# It prints the version of TiKV, once it is known, as "version X". The next line is the result: ok, unknown, or the name
# of a fix. The remaining lines are the reason.
deploy=$1 data=$2 key=$3
shift 3
script=scripts/run_tikv.sh

report() {
  printf '%s\n' "$@"
  exit 0
}

cd -- "$deploy" && [ -x $script ] || report program "$deploy/$script is missing, or is not executable"

if ! grep -q 'bin/tikv-server' $script || ! grep -qE -e '--config[= ]"?conf/tikv\.toml' $script || grep -q LD_ $script; then
  report unknown "$deploy/$script does not start TiKV as tiup does"
fi

if grep -q '^exec numactl' $script && ! command -v numactl >/dev/null; then
  report program "numactl is not installed"
fi

output=$(timeout 20 bin/tikv-server --version 2>&1)
[ $? != 124 ] || report unknown "tikv-server --version did not end"
printf '%s\n' "$output" | sed -n 's/^Release Version: */version /p' | grep . || report program "${output:-bin/tikv-server prints no version}"

# TiKV creates missing directories, but the script needs that of the logs.
for path in "$data" "$@"; do
  case $path in
  */tikv_stderr.log) [ -e "$path" ] || path=${path%/*} ;;
  *) while [ ! -e "$path" ]; do path=$(dirname -- "$path"); done ;;
  esac
  [ -w "$path" ] || report owner "$path is missing, or its user cannot write to it"
done

[ -z "$key" ] || [ -r "$key" ] || report config "the master key $key is missing, or its user cannot read it"
[ -r conf/tikv.toml ] || report config "$deploy/conf/tikv.toml is missing, or its user cannot read it"

# TiKV compares the settings with the old data before it checks most values (TikvConfig::validate, 7.5.7 and 8.5.7).
# It therefore gets a copy in which no directory exists. The copy has the same lines.
nowhere=/nonexistent/directories/of/the/new/store
keys='dir|spill-dir|wal-dir|raftdb-path|dirname'
output=$(sed -E "s#((^|[ .,{\"])($keys)\"? *= *[\"'])([^\"'])#\1$nowhere/\4#g" conf/tikv.toml |
  timeout 20 bin/tikv-server --config-check --config /proc/self/fd/0 --pd '' --data-dir "$nowhere/$data" 2>&1)
status=$?
output=$(printf '%s\n' "$output" | sed "s#$nowhere/*#/#g; s#/proc/self/fd/0#conf/tikv.toml#")

case $status:$output in
0:* | *'unknown configuration options'*) report ok ;; # a start ignores unknown keys, which are checked last
*'raft data set'*) report unknown "$output" ;;        # the copy still names an old directory
1:* | 101:*) report config "$output" ;;               # 101 is a panic
*) report unknown "tikv-server --config-check ended with status $status" ;;
esac
