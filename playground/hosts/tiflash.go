package hosts

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"ebb/playground/store"
)

// tiflashCommand starts TiFlash as tiup 1.16 does (embed/templates/scripts/run_tiflash.sh.tpl): the process has
// no absolute path among its arguments. The argument is the log directory.
const tiflashCommand = `exec bin/tiflash/tiflash server --config-file conf/tiflash.toml 2>> "%s/tiflash_stderr.log"
`

// tiflashStart is what the engine of TiFlash 8.5 adds to storeProgram, which plays its proxy. It needs the arrays
// dirs, with all data directories, and latest, with those for recent data.
//
//   - The process is named TiFlashMain (Server.cpp).
//   - Each start names the logs on standard error. Warnings and errors go to both logs (BaseDaemon.cpp).
//   - The proxy then reports there that tiup's setting log-file is deprecated.
//   - Only the first directory has files that identify the store (Server.cpp, PathPool.cpp).
//   - The state of the Regions is in page/kvstore (RegionPersister.cpp).
//   - The file status has the PID, and disappears at a clean exit (StatusFile.cpp).
const tiflashStart = `
printf TiFlashMain >/proc/$$/comm
echo "Logging information to $logs/tiflash.log" >&2
echo "Logging errors to $logs/tiflash_error.log" >&2
echo "deprecated configuration, log-file has been moved to log.file.filename" >&2
echo "override log.file.filename with log-file, \"$logs/tiflash_tikv.log\"" >&2
: >>"$logs/tiflash.log" >>"$logs/tiflash_error.log"
log_engine() {
	printf '%s\n' "$1" >>"$logs/tiflash.log"
	[[ $1 == *"] [INFO] ["* ]] || printf '%s\n' "$1" >>"$logs/tiflash_error.log"
}

log=tiflash_tikv.log data=${dirs[0]}/flash
mkdir -p "${dirs[0]}"/{flags,flash/snap_v2,format_schemas,metadata/system,page/kvstore/wal,tmp,user_files} || exit 1
for dir in "${dirs[@]}"; do mkdir -p "$dir/data/system"; done
for dir in "${latest[@]}"; do mkdir -p "$dir"/page/{data,log,meta}/wal; done
echo "PID: $$" >"${dirs[0]}/status"
trap 'rm -f "${dirs[0]}/status"' EXIT
`

// tiflashConfig is an excerpt of conf/tiflash.toml (tiup 1.16, pkg/cluster/spec/tiflash.go). Its arguments are the
// first data directory, the result of storageSettings, the service address, the deploy directory, the log directory
// and the PD addresses.
const tiflashConfig = `tmp_path = "%s/tmp"
%s
[flash]
service_addr = %q
[flash.proxy]
config = "%s/conf/tiflash-learner.toml"

[logger]
errorlog = "%[5]s/tiflash_error.log"
log = "%[5]s/tiflash.log"

[raft]
pd_addr = %[6]q
`

// learnerConfig is an excerpt of conf/tiflash-learner.toml, from the same source. Its arguments are the log
// directory, the Raft address, the service address, the status address and the first data directory.
const learnerConfig = `log-file = "%s/tiflash_tikv.log"

[server]
advertise-addr = %q
engine-addr = %q
status-addr = %q

[storage]
data-dir = "%s/flash"
`

// writeTiFlash is writeStore for TiFlash.
func (h *Host) writeTiFlash(spec store.Spec) error {
	dirs := strings.Split(spec.DataDir, ",")
	for _, dir := range dirs {
		if err := h.writeDataFile(dir, "data/t_100/stable/dmf_1/1.dat"); err != nil {
			return err
		}
	}

	pd, logs := h.set.pdAddresses(), logDir(spec)
	service := joinPort(spec.Host, spec.Port)
	peer := joinPort(spec.Host, spec.PeerPort)
	status := joinPort(spec.Host, spec.StatusPort)

	config := fmt.Sprintf(tiflashConfig, dirs[0], storageSettings(spec), service, spec.DeployDir, logs, pd)
	settings := fmt.Sprintf("addr=%q advertise=%[1]q status=%q pd=%q dirs=(%s) latest=(%s)",
		peer, status, pd, joinQuoted(dirs, " "), joinQuoted(latestDirs(spec), " "))

	return errors.Join(
		h.writeDataFile(filepath.Join(dirs[0], "flash"), "db/000021.sst"),
		h.writeStoreProgram(spec, "bin/tiflash/tiflash", settings+tiflashStart),
		h.writeConfig(spec.DeployDir, "tiflash.toml", config),
		h.writeConfig(spec.DeployDir, "tiflash-learner.toml", fmt.Sprintf(learnerConfig, logs, peer, service, status, dirs[0])),
		h.writeService(unitName(spec), spec.Engine, spec.DeployDir, fmt.Sprintf(tiflashCommand, logs)),
	)
}

// storageSettings returns the lines of tiflash.toml that name the data directories. tiup writes data_dir as path,
// unless the topology has storage.main.dir.
func storageSettings(spec store.Spec) string {
	if spec.MainDirs == nil {
		return fmt.Sprintf("path = %q\n", spec.DataDir)
	}

	text := "\n[storage]\n"
	if spec.LatestDirs != nil {
		text += fmt.Sprintf("[storage.latest]\ndir = [%s]\n", joinQuoted(spec.LatestDirs, ", "))
	}

	return text + fmt.Sprintf("[storage.main]\ndir = [%s]\n", joinQuoted(spec.MainDirs, ", "))
}

// latestDirs returns the directories for recent data (TiFlash 8.5, StorageConfigParser.cpp).
func latestDirs(spec store.Spec) []string {
	switch {
	case spec.LatestDirs != nil:
		return spec.LatestDirs
	case spec.MainDirs != nil:
		return spec.MainDirs
	}

	return strings.Split(spec.DataDir, ",")[:1]
}

func joinQuoted(dirs []string, separator string) string {
	return `"` + strings.Join(dirs, `"`+separator+`"`) + `"`
}
