package hosts

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"ebb/playground/store"
)

// storeProgram stands in for tikv-server and tiflash. writeStore puts the variables report,
// listen, unit, logs and log before it, and for TiFlash also tiflashStart.
//
// The program leaves the files that identify a real store. Like TiKV 8.5 (src/config/mod.rs),
// it resolves symbolic links in the data directory, writes last_tikv.toml even if the start
// fails later, and leaves the file alone if its content is the same.
const storeProgram = `
# The playground does the work of this store, and has its ports open, for as long as
# this process runs. It also sends the lines to log; "engine" marks those of TiFlash's engine.
while [ $# -gt 0 ]; do
	case $1 in
	--addr) addr=$2 ;;
	--advertise-addr) advertise=$2 ;;
	--status-addr) status=$2 ;;
	--pd) pd=$2 ;;
	--data-dir) data=$2 ;;
	--version) exec echo "Release Version:   8.5.7" ;;
	--config-check) exec echo "config check successful" ;;
	esac
	shift
done
exec 3<>"/dev/tcp/$report" || exit 1

empty=
[ -e "$data/db" ] || empty=" empty"
mkdir -p "$logs" "$data"/{db,import,raft-engine,snap} || exit 1
data=$(cd "$data" && pwd -P) || exit 1
for file in LOCK rocksdb.info raftdb.info space_placeholder_file; do : >>"$data/$file"; done
[ -e "$data/db/IDENTITY" ] || printf %s "$(</proc/sys/kernel/random/uuid)" >"$data/db/IDENTITY"

config="slow-log-file = \"\"
abort-on-panic = false

[log]
level = \"info\"
format = \"text\"

[log.file]
filename = \"$logs/$log\"
max-size = 300

[server]
addr = \"$addr\"
advertise-addr = \"$advertise\"
status-addr = \"$status\"
advertise-status-addr = \"$status\"

[server.labels]

[storage]
data-dir = \"$data\"
engine = \"raft-kv\"

[pd]
endpoints = [\"${pd//,/\", \"}\"]
retry-interval = \"300ms\"

[raftstore]
raftdb-path = \"$data/raft\"

[rocksdb]
wal-dir = \"\"
info-log-dir = \"\"

[rocksdb.defaultcf]
compression-per-level = [\"no\", \"no\", \"lz4\", \"lz4\", \"lz4\", \"zstd\", \"zstd\"]

[rocksdb.titan]
dirname = \"\"

[raftdb]
wal-dir = \"\"
info-log-dir = \"\"

[raft-engine]
enable = true
dir = \"$data/raft-engine\"

[log-backup]
temp-path = \"$data/log-backup-temp\"

[resource-metering]
receiver-address = \"\""
if [ ! -f "$data/last_tikv.toml" ] || [ "$(<"$data/last_tikv.toml")" != "$config" ]; then
	printf '%s\n' "$config" >"$data/tmp_tikv.toml" && mv "$data/tmp_tikv.toml" "$data/last_tikv.toml"
fi

{
	echo "$listen$empty"
	printf '{"log":{"level":"info","format":"text","file":{"filename":"%s"}},' "$logs/$log"
	printf '"server":{"addr":"%s","advertise-addr":"%s","status-addr":"%s","advertise-status-addr":"%s"},' "$addr" "$advertise" "$status" "$status"
	printf '"storage":{"data-dir":"%s","engine":"raft-kv"},"pd":{"endpoints":["%s"]},' "$data" "${pd//,/\",\"}"
	printf '"raftstore":{"raftdb-path":"%s/raft"},"rocksdb":{"wal-dir":""},"raft-engine":{"enable":true,"dir":"%s/raft-engine"}}\n' "$data" "$data"
} >&3
while IFS= read -r line; do
	case $line in
	"engine "*) log_engine "${line#engine }" ;;
	*) printf '%s\n' "$line" ;;
	esac
done <&3 >>"$logs/$log" 2>/dev/null
while [ -e "$EBB_HOST/run/$unit.hangs" ]; do sleep 0.1; done # no process ends while its disk hangs
exit 1
`

// tikvCommand starts TiKV with the flags of tiup 1.16 (embed/templates/scripts/run_tikv.sh.tpl). Its arguments are
// the address, the status address, the PD addresses, the data directory and the log directory.
const tikvCommand = `exec bin/tikv-server --addr %q --advertise-addr %[1]q --status-addr %q --pd %q --data-dir %q \
    --config conf/tikv.toml --log-file "%[5]s/tikv.log" 2>> "%[5]s/tikv_stderr.log"
`

// unreadConfig is the content of a configuration file of which only the name matters.
const unreadConfig = "# The playground does not read this file.\n"

// writeStore writes the program, the unit and the initial data of a store.
func (h *Host) writeStore(spec store.Spec) error {
	if err := os.MkdirAll(h.localPath(logDir(spec)), 0o755); err != nil {
		return err
	}

	if spec.Engine == store.TiFlash {
		return h.writeTiFlash(spec)
	}

	if err := h.writeStoreProgram(spec, "bin/tikv-server", "log=tikv.log"); err != nil {
		return err
	}

	if err := h.writeDataFile(spec.DataDir, "db/000021.sst"); err != nil {
		return err
	}

	if err := h.writeConfig(spec.DeployDir, "tikv.toml", unreadConfig); err != nil {
		return err
	}

	run := fmt.Sprintf(tikvCommand,
		joinPort(spec.Host, spec.Port), joinPort(spec.Host, spec.StatusPort), h.set.pdAddresses(), spec.DataDir, logDir(spec))

	return h.writeService(unitName(spec), spec.Engine, spec.DeployDir, run)
}

// writeStoreProgram writes storeProgram to path in the deploy directory. The settings are shell
// commands that depend on the engine.
func (h *Host) writeStoreProgram(spec store.Spec, path, settings string) error {
	report := strings.Replace(h.set.Processes.Addr().String(), ":", "/", 1)
	header := fmt.Sprintf("#!%s\nreport=%q listen=%q unit=%q logs=%q\n%s\n",
		shell, report, joinPort(spec.Host, spec.Port), unitName(spec), logDir(spec), settings)

	return writeFile(h.localPath(filepath.Join(spec.DeployDir, path)), header+storeProgram, 0o755)
}

func logDir(spec store.Spec) string { return cmp.Or(spec.LogDir, filepath.Join(spec.DeployDir, "log")) }

// writeConfig writes a file to conf in a deploy directory.
func (h *Host) writeConfig(deployDir, name, text string) error {
	return writeFile(h.localPath(filepath.Join(deployDir, "conf", name)), text, 0o644)
}

// writeDataFile writes 1 MiB that cannot be compressed to path in the data directory dir.
func (h *Host) writeDataFile(dir, path string) error {
	data := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails

	return writeFile(h.localPath(filepath.Join(dir, path)), string(data), 0o644)
}

// pdAddresses returns the PD members as tiup passes them to a store: HOST:PORT, separated by commas.
func (s *Set) pdAddresses() string {
	addresses := make([]string, len(s.cfg.PD))
	for i, url := range s.cfg.PD {
		_, addresses[i], _ = strings.Cut(url, "://")
	}

	return strings.Join(addresses, ",")
}
