package simulation

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

const (
	pdUnit = "pd-2379.service"
	// pdPort is PD's usual client port, and temporaryPDPort the one that pd restore uses.
	pdPort, temporaryPDPort = "2379", "12379"
)

// pdMember is the PD server on one host. It does not fail together with the store on that host.
type pdMember struct {
	running bool
	port    string // in the start script
	// data is the cluster that the data directory belongs to: world.pd, the new cluster of a restore, or nil.
	data *pdtest.PD
}

// pdMemberOn returns the PD server on one of pdHosts.
func (w *world) pdMemberOn(host storeID) *pdMember {
	if w.pdMembers == nil {
		w.pdMembers = map[storeID]*pdMember{}
		for _, id := range pdHosts {
			w.pdMembers[id] = &pdMember{running: true, port: pdPort, data: w.pd}
		}
	}

	return w.pdMembers[host]
}

// losePDData stops all PD members and deletes their data. Until a restore replaces its state, w.pd keeps
// the state from before the loss, which only the world and the oracle can read.
func (w *world) losePDData() {
	for _, id := range pdHosts {
		m := w.pdMemberOn(id)
		m.running, m.data = false, nil
	}
}

// isPDLost reports whether PD does not serve the cluster on its usual port.
func (w *world) isPDLost() bool {
	return w.pdMembers != nil && 2*w.countPDMembers(w.pd, pdPort) <= len(pdHosts)
}

// countPDMembers counts the members that run with the given data on a port.
func (w *world) countPDMembers(data *pdtest.PD, port string) (count int) {
	for _, m := range w.pdMembers {
		if *m == (pdMember{running: true, port: port, data: data}) {
			count++
		}
	}

	return count
}

// pdAt returns the PD that responds at a URL, or nil if the connection is refused. The members of a new
// cluster respond when all of them have started, because the fake cannot list a member that has not.
func (w *world) pdAt(address *url.URL) *pdtest.PD {
	i := slices.IndexFunc(pdHosts, func(id storeID) bool { return hostOf(id) == address.Hostname() })
	if i < 0 || w.pdMembers == nil {
		return w.pd
	}

	switch m := w.pdMembers[pdHosts[i]]; {
	case !m.running || m.port != address.Port():
		return nil
	case m.data == w.pd && !w.isPDLost(), w.countPDMembers(m.data, temporaryPDPort) == len(pdHosts):
		return m.data
	}

	return nil
}

// pdScriptName recognizes a command of pd restore. It returns "" for any other command.
func pdScriptName(command sshexec.Cmd) string {
	text := strings.Join(command.Argv, " ")
	if text == "date +%s" {
		return "read-pd-clock"
	}

	for _, script := range []struct{ name, marker string }{
		{"stop-pd", "systemctl stop " + pdUnit},
		{"start-pd", "systemctl start " + pdUnit},
		{"find-pd-data", "echo new-port"},
		{"set-pd-data-aside", "mktemp -d lost-"},
		{"set-pd-port", "/client-urls/"},
		{"set-pd-token", "initial-cluster-token"},
	} {
		if strings.Contains(text, script.marker) {
			return script.name
		}
	}

	return ""
}

// runOnPD executes a command of pd restore.
func (c *connection) runOnPD(name string, command sshexec.Cmd) (string, error) {
	m := c.process.world.pdMemberOn(c.machine.host)

	switch name {
	case "stop-pd":
		m.running = false
	case "start-pd":
		c.process.startPD(m)
	case "read-pd-clock":
		return fmt.Sprintln(c.process.world.pd.Now().Unix()), nil
	case "find-pd-data":
		return m.findData(command.Argv[5], command.Argv[6], command.Argv[7]), nil
	case "set-pd-data-aside": // PD does not survive that
		m.running, m.data = false, nil
	case "set-pd-port":
		m.port = command.Argv[7]
	}

	return "", nil
}

// findData returns the output of the script that searches the data directory.
func (m *pdMember) findData(mark, raftKey, newPort string) (output string) {
	if m.port == newPort {
		output = "new-port\n"
	}

	if m.data == nil || m.data.Value(raftKey) == nil {
		return output
	}

	if strings.Contains(string(m.data.Value("/ebb/restored")), mark) {
		return output + "data\nrestored\n"
	}

	return output + "data\n"
}

// startPD starts a member. The restored cluster replaces the state of w.pd when a majority of its members
// runs on the usual port.
func (p *process) startPD(m *pdMember) {
	w := p.world

	if m.data == nil {
		if m.port == pdPort {
			w.oracle.report(p, invariantIdentity, "it started an empty PD on the port that the stores connect to")
		}

		m.data = w.joinNewPDCluster()
	}

	m.running = true

	restored := m.data
	if restored == w.pd || 2*w.countPDMembers(restored, pdPort) <= len(pdHosts) {
		return
	}

	if err := w.pd.RestartFrom(restored); err != nil {
		w.oracle.report(p, invariantIdentity, "it started PD on its usual port without the metadata: %v", err)
		return
	}

	for _, other := range w.pdMembers {
		if other.data == restored {
			other.data = w.pd
		}
	}

	w.isPDRestored = true
	w.logf("PD serves the restored cluster")

	// A store whose record is back sends heartbeats if it runs. One without a record waits for powerOn.
	for _, id := range w.storeIDs {
		if _, known := w.pd.Store(id); known && w.beating[id] {
			w.pd.Revive(id)
		}
	}
}

// joinNewPDCluster returns the cluster that an empty member joins: that of a member which runs on the
// temporary port, or else a new one.
func (w *world) joinNewPDCluster() *pdtest.PD {
	var urls []string

	for _, id := range pdHosts {
		if m := w.pdMembers[id]; m.running && m.port == temporaryPDPort {
			return m.data
		}

		urls = append(urls, fmt.Sprintf("http://%s:%s", hostOf(id), temporaryPDPort))
	}

	return w.pd.StartEmpty(urls...)
}

// checkPDMembersRun verifies that a pd restore which succeeds, or finds nothing to do, leaves all members running.
func (o *oracle) checkPDMembersRun(p *process) {
	w := o.world
	if p.line.command() != "pd restore" || w.pdMembers == nil || w.countPDMembers(w.pd, pdPort) == len(pdHosts) {
		return
	}

	isRestoring := func(other *process) bool { return other.line.command() == "pd restore" && !other.ended && !other.dead }
	if w.isPDLost() || slices.ContainsFunc(w.processes, isRestoring) {
		return
	}

	switch {
	case p.exitCode == 0:
		o.report(p, invariantSuccess, "it exited with 0, but has not started all PD members")
	case strings.Contains(p.output(), "nothing to restore"):
		o.report(p, invariantProgress, "it has nothing to restore, but a PD member is still stopped")
	}
}
