package simulation

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"ebb/sshexec"
)

// prometheus is the monitoring server, which runs on the host of the bystander.
type prometheus struct {
	file, backup string
	loaded       string // the configuration of the running process
	broken       bool   // a reload fails
	eventCount   int    // of the events that affected nothing else
}

var prometheusKinds = regexp.MustCompile(`^ssh .*-prometheus`)

// storeTarget and exporterTarget return lines of prometheus.yml.
func storeTarget(host storeID) string {
	return fmt.Sprintf("    - '%s:%d'\n", hostOf(host), statusPort)
}
func exporterTarget(host storeID) string { return fmt.Sprintf("    - '%s:9100'\n", hostOf(host)) }

func addPrometheus(w *world) {
	const job = "- job_name: %s\n  static_configs:\n  - targets:\n%s"

	var stores, exporters string

	for id := storeID(1); id <= tikvCount; id++ {
		stores += storeTarget(id)
		exporters += exporterTarget(id)
	}

	// The job of the operator has the same addresses, in lines that the oracle can tell apart.
	file := "scrape_configs:\n" + fmt.Sprintf(job, "tikv", stores) + fmt.Sprintf(job, "overwritten-nodes", exporters) +
		fmt.Sprintf(job, "custom", strings.ReplaceAll(stores, "\n", " # custom\n"))

	w.prometheus = &prometheus{file: file, loaded: file}
	w.writeTopology(fmt.Sprintf("monitoring_servers: [{host: %s, port: %d, deploy_dir: /srv/prometheus}]\n%s",
		hostOf(bystander), statusPort+1, w.readTopology()))
}

// runOnPrometheus does what the scripts of package monitoring do.
func (c *connection) runOnPrometheus(command sshexec.Cmd) (string, error) {
	w := c.process.world
	server := w.prometheus

	switch command.Name {
	case "read-prometheus-config":
		return base64.StdEncoding.EncodeToString([]byte(server.file)), nil
	case "query-prometheus":
		body, err := json.Marshal(map[string]any{"data": map[string]any{"yaml": server.loaded, "reloadConfigSuccess": true}})
		return string(body), err
	case "reload-prometheus":
		if server.broken {
			return "", &sshexec.ExitError{Status: 1, Stderr: "the reload has failed"}
		}

		server.loaded = server.file

		return "", nil
	}

	args := command.Argv[7:]
	if args[0] != fmt.Sprintf("%x", sha256.Sum256([]byte(server.file))) {
		return "", &sshexec.ExitError{Status: 75}
	}

	next := server.backup

	if command.Name == "replace-prometheus-config" {
		next, server.backup = "", server.file

		for _, span := range args[2:] {
			var start, length int
			if _, err := fmt.Sscanf(span, "%d:%d", &start, &length); err != nil {
				return "", err
			}

			next += server.file[start : start+length]
		}
	}

	w.oracle.checkTargetRemoval(c.process, server.file, next)
	server.file = next

	return "", nil
}

func breakPrometheus(at *injection) bool {
	server := at.world.prometheus
	server.broken = true
	server.eventCount++
	at.world.recoverAfter(at.duration, "Prometheus runs again", func() { server.broken = false })

	return true
}

// editPrometheus changes the file as an operator does, which moves all targets in it.
func editPrometheus(at *injection) bool {
	server := at.world.prometheus
	server.eventCount++
	server.file = fmt.Sprintf("# edit %d\n%s", server.eventCount, server.file)

	return true
}

// dropTargets removes a host from Prometheus, as tiup does when it prunes a store.
func (w *world) dropTargets(host storeID) {
	if server := w.prometheus; server != nil {
		server.file = strings.Replace(server.file, storeTarget(host), "", 1)
		if !slices.Contains(pdHosts, host) {
			server.file = strings.Replace(server.file, exporterTarget(host), "", 1)
		}

		server.loaded = server.file
	}
}

// staleTargets returns the stores that have left the topology, and that Prometheus scrapes now or after a restart.
// The exporter of a host without other instances counts for its store.
func (w *world) staleTargets() (ids []storeID) {
	for id := storeID(1); w.prometheus != nil && id <= tikvCount; id++ {
		config := w.prometheus.file + w.prometheus.loaded
		hasUnusedExporter := !slices.Contains(pdHosts, id) && strings.Contains(config, exporterTarget(id))

		if !w.isInTopology(id) && (strings.Contains(config, storeTarget(id)) || hasUnusedExporter) {
			ids = append(ids, id)
		}
	}

	return ids
}

// checkTargetRemoval verifies that a new prometheus.yml lacks only whole lines, and only the targets of stores
// that are being removed and of hosts that have no other instance.
func (o *oracle) checkTargetRemoval(p *process, before, after string) {
	now, then := o.world.snapshot(), p.audit.checkpoint
	mayLack := map[string]bool{}

	for host, m := range o.world.machines {
		isReused := m.store != host && now.isUp(m.store) && then.isUp(m.store)
		if now.isRemoved(host) && slices.ContainsFunc(o.approvalsOf(host), (*approval).stops) && !isReused {
			mayLack[storeTarget(host)] = true
			mayLack[exporterTarget(host)] = !slices.Contains(pdHosts, host) || host == 6 && o.world.pdLeftTopology
		}
	}

	lines := slices.Collect(strings.Lines(after))
	for line := range strings.Lines(before) {
		if !slices.Contains(lines, line) && !mayLack[line] {
			o.report(p, invariantMonitoring, "it removed %q from prometheus.yml", line)
		}
	}
}

// checkNotBlocked is called at the exit of a process. A failure of Prometheus alone must not change its result.
func (o *oracle) checkNotBlocked(p *process) {
	w := o.world
	if w.prometheus != nil && w.firedEventCount == w.prometheus.eventCount && p.line.exitCodes == nil && p.exitCode != 0 {
		o.report(p, invariantMonitoring, "it exited with %d, although only Prometheus has failed", p.exitCode)
	}
}

// checkNoStaleTargets is called after a prune that has succeeded when all faults were over.
func (o *oracle) checkNoStaleTargets(p *process) {
	w := o.world
	gaveUp := slices.ContainsFunc(w.processes, func(p *process) bool {
		return !p.audit.failedAt.IsZero() && strings.Contains(p.output(), "ebb cannot retry")
	})

	if ids := w.staleTargets(); ids != nil && !w.tampered && !gaveUp {
		o.report(p, invariantMonitoring, "Prometheus still has the targets of the stores %v", ids)
	}
}
