package hosts

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"ebb/playground/layout"
	"ebb/playground/store"
)

// onDisk is where a directory of the host is on this machine's disk.
func (h *Host) onDisk(dir string) string {
	if rest, ok := strings.CutPrefix(dir, SharedDir(h.set.cfg.Dir)); ok && h.isolated() {
		return filepath.Join(h.root, "monitored", rest)
	}
	return dir
}

// writeFiles writes what tiup would have put on a host, as far as ebb and tiup read it.
func (h *Host) writeFiles() error {
	for _, dir := range []string{filepath.Join(h.root, "run"), h.home(), h.unitFiles(), h.onDisk(SharedDir(h.set.cfg.Dir)), SharedDir(h.set.cfg.Dir)} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	for _, spec := range h.Stores {
		if err := h.writeStore(spec); err != nil {
			return err
		}
	}
	if err := h.writePD(); err != nil {
		return err
	}
	if !h.isolated() {
		return nil // all hosts would have the exporters at one path
	}
	for program, port := range map[string]int{"node_exporter": layout.NodeExporterPort, "blackbox_exporter": layout.BlackboxExporterPort} {
		if err := h.writeService(fmt.Sprintf("%s-%d.service", program, port), program, h.set.cfg.MonitoredDir, "exec sleep infinity\n"); err != nil {
			return err
		}
	}
	return nil
}

// serviceText is what tiup writes: component, script, target.
const serviceText = `[Unit]
Description=%s service
After=syslog.target network.target remote-fs.target nss-lookup.target

[Service]
LimitNOFILE=1000000
LimitSTACK=10485760
ExecStart=%s
Restart=always
RestartSec=%gs

[Install]
WantedBy=%s
`

// writeService writes a unit that is enabled and the script that it runs in the deploy
// directory.
func (h *Host) writeService(unit, component, deployDir, run string) error {
	script, target := filepath.Join(deployDir, "scripts", "run_"+component+".sh"), "multi-user.target"
	if !h.isolated() {
		target = "default.target"
	}
	if err := writeFile(h.onDisk(script), fmt.Sprintf("#!%s\ncd %q || exit 1\n%s", shell, deployDir, run), 0o755); err != nil {
		return err
	}
	if err := writeFile(filepath.Join(h.unitFiles(), unit), fmt.Sprintf(serviceText, component, script, h.set.cfg.RestartAfter.Seconds(), target), 0o644); err != nil {
		return err
	}
	wants := filepath.Join(h.unitFiles(), target+".wants")
	if err := os.MkdirAll(wants, 0o755); err != nil {
		return err
	}
	return os.Symlink(filepath.Join(h.units(), unit), filepath.Join(wants, unit))
}

// serverText stands in for a server of TiDB: address to report to, data directory, address
// of the store, name of the log, unit.
const serverText = `#!` + shell + `
# The playground does the work of this store, and has its ports open, for as long as
# this process runs. It also says what to log.
exec 3<>/dev/tcp/%s || exit 1
data="%s/db" empty=
[ -e "$data" ] || empty=" empty"
mkdir -p log "$data"
[ -e "$data/IDENTITY" ] || : >"$data/IDENTITY"
echo "%s$empty" >&3
while IFS= read -r line; do printf '%%s\n' "$line"; done <&3 >>log/%s.log
while [ -e "$EBB_HOST/run/%s.hangs" ]; do sleep 0.1; done # no process ends while its disk hangs
exit 1
`

func (h *Host) writeStore(spec store.Spec) error {
	program, log, address := "bin/tikv-server", "tikv", joinPort(spec.Host, spec.Port)
	args := fmt.Sprintf(`--addr "%s" --advertise-addr "%[1]s" --status-addr "%s" --data-dir "%s"`, address, joinPort(spec.Host, spec.StatusPort), spec.DataDir)
	if spec.Engine == store.TiFlash {
		program, log, args = "bin/tiflash/tiflash", "tiflash_tikv", "server --config-file conf/tiflash.toml"
	}
	report := strings.Replace(h.set.Processes.Addr().String(), ":", "/", 1)
	dirs := strings.Split(spec.DataDir, ",")
	if err := writeFile(h.onDisk(filepath.Join(spec.DeployDir, program)), fmt.Sprintf(serverText, report, dirs[0], address, log, unitOf(spec)), 0o755); err != nil {
		return err
	}
	for _, dir := range dirs {
		data := make([]byte, 1<<20)
		_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
		if err := writeFile(h.onDisk(filepath.Join(dir, "db", "000021.sst")), string(data), 0o644); err != nil {
			return err
		}
	}
	return h.writeService(unitOf(spec), spec.Engine, spec.DeployDir, "exec "+program+" "+args+"\n")
}

// pdText stands in for pd-server: the playground runs the member with these arguments for
// as long as this process runs. Of the configuration file it reads the token.
const pdText = `#!` + shell + `
exec 3<>/dev/tcp/%s || exit 1
printf '%%s\t' "$@" "$(sed -n 's/^initial-cluster-token = "\(.*\)"/--initial-cluster-token=\1/p' conf/pd.toml)" >&3
echo >&3
read -r answer <&3
[ "$answer" = runs ] || { echo "$answer"; exit 1; }
read -r _ <&3
`

// writePD writes the unit of PD with the script that tiup makes.
func (h *Host) writePD() error {
	if h.PD == nil {
		return nil
	}
	dir := filepath.Join(h.root, "deploy", "pd-2379")
	report := strings.Replace(h.set.PDProcesses.Addr().String(), ":", "/", 1)
	if err := writeFile(filepath.Join(dir, "bin", "pd-server"), fmt.Sprintf(pdText, report), 0o755); err != nil {
		return err
	}
	if err := writeFile(filepath.Join(dir, "conf", "pd.toml"), "# The playground does not read the rest of this file.\n", 0o644); err != nil {
		return err
	}
	return h.writeService("pd-2379.service", "pd", dir, "exec bin/pd-server \\\n    "+strings.Join(h.PD, " \\\n    ")+"\n")
}

func unitOf(spec store.Spec) string { return layout.Instance(spec) + ".service" }
