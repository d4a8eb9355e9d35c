package hosts

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"ebb/playground/layout"
	"ebb/playground/store"
)

// localPath translates a path on the simulated host to the path on this machine.
func (h *Host) localPath(dir string) string {
	if rest, ok := strings.CutPrefix(dir, SharedDir(h.set.cfg.Dir)); ok && h.isIsolated() {
		return filepath.Join(h.root, "monitored", rest)
	}
	return dir
}

// writeFiles writes the files of a tiup deployment that ebb and tiup read.
func (h *Host) writeFiles() error {
	for _, dir := range []string{filepath.Join(h.root, "run"), h.home(), h.localUnitDir(), h.localPath(SharedDir(h.set.cfg.Dir)), SharedDir(h.set.cfg.Dir)} {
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
	if !h.isIsolated() {
		return nil // without namespaces, the exporters of all hosts would share one path
	}
	return errors.Join(
		h.writeExporter("node_exporter", layout.NodeExporterPort),
		h.writeExporter("blackbox_exporter", layout.BlackboxExporterPort),
		h.writeConfig(h.set.cfg.MonitoredDir, "blackbox.yml", unreadConfig),
	)
}

// writeExporter writes the program, the log and the unit of an exporter, with the names that tiup 1.16 gives them
// (embed/templates/scripts/run_node_exporter.sh.tpl and run_blackbox_exporter.sh.tpl).
func (h *Host) writeExporter(name string, port int) error {
	dir := h.set.cfg.MonitoredDir
	program := filepath.Join("bin", name, name)
	log := filepath.Join(dir, "log", name+".log")

	return errors.Join(
		writeFile(h.localPath(filepath.Join(dir, program)), "#!/bin/sh\nexec sleep infinity\n", 0o755),
		writeFile(h.localPath(log), "", 0o644),
		h.writeService(fmt.Sprintf("%s-%d.service", name, port), name, dir, fmt.Sprintf("exec %s >> %q 2>&1\n", program, log)),
	)
}

// serviceText is tiup's unit file. Its arguments are the component, the script, the restart delay in
// seconds and the systemd target.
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

// writeService writes and enables a unit, and writes its run script to the deploy directory.
func (h *Host) writeService(unit, component, deployDir, run string) error {
	script, target := filepath.Join(deployDir, "scripts", "run_"+component+".sh"), "multi-user.target"
	if !h.isIsolated() {
		target = "default.target"
	}
	if err := writeFile(h.localPath(script), fmt.Sprintf("#!%s\ncd %q || exit 1\n%s", shell, deployDir, run), 0o755); err != nil {
		return err
	}
	if err := writeFile(filepath.Join(h.localUnitDir(), unit), fmt.Sprintf(serviceText, component, script, h.set.cfg.RestartAfter.Seconds(), target), 0o644); err != nil {
		return err
	}
	wants := filepath.Join(h.localUnitDir(), target+".wants")
	if err := os.MkdirAll(wants, 0o755); err != nil {
		return err
	}
	return os.Symlink(filepath.Join(h.unitDirOnHost(), unit), filepath.Join(wants, unit))
}

// pdText is a stub for pd-server. It sends its arguments and the cluster token from conf/pd.toml to the
// playground, which runs the member until the stub exits. On SIGTERM, the stub requests a shutdown, and exits
// only when the member has closed its database: systemctl stop must not return earlier.
const pdText = `#!` + shell + `
exec 3<>/dev/tcp/%s || exit 1
printf '%%s\t' "$@" "$(sed -n 's/^initial-cluster-token = "\(.*\)"/--initial-cluster-token=\1/p' conf/pd.toml)" >&3
echo >&3
trap 'trap "" TERM; echo stop >&3; while read -r _ <&3; do :; done; exit 0' TERM
read -r answer <&3
[ "$answer" = runs ] || { echo "$answer"; exit 1; }
read -r _ <&3
`

// writePD writes the stub, the unit and the run script of the host's PD member, if it has one.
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

func unitName(spec store.Spec) string { return layout.Instance(spec) + ".service" }
