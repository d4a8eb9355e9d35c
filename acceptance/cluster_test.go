package acceptance

import (
	"database/sql"
	_ "embed"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

const (
	// clusterDir contains tiup's files for the cluster, whose name is lab.
	clusterDir = homeDir + "/.tiup/storage/cluster/clusters/lab"
	// readyFile exists while the cluster is ready for a scenario. It contains the release and the use of TLS.
	readyFile = sandboxDir + "/ready"

	// tiupTimeouts are the flags that tiup needs on a busy machine.
	tiupTimeouts = "--ssh-timeout 60 --wait-timeout 300"

	tidbAddress       = subnet + ".1:4000"
	prometheusAddress = subnet + ".2:9090"
)

//go:embed testdata/topology.yaml
var topologyTemplate string

// A cluster is the view of one scenario on the cluster that the scenarios share. A method that returns no error
// fails the test instead.
type cluster struct {
	t          *testing.T
	transcript *os.File
	hasTLS     bool

	id     uint64
	client *http.Client
	db     *sql.DB
	writer *writer

	// settings are PD's settings at the start of the scenario.
	settings map[string]string
	// unrelatedFiles are the files that the scenario has added to each host.
	unrelatedFiles map[host][]string
}

// startScenario returns a healthy cluster under SQL load, with one TiKV store in each of the zones z1, z2 and z3.
// The scenario must leave it in that shape. The final checks run when the test ends.
func startScenario(t *testing.T) *cluster {
	t.Helper()

	c := &cluster{t: t}
	c.prepare()

	return c
}

// startTLSScenario is like startScenario, but the components use TLS.
func startTLSScenario(t *testing.T) *cluster {
	t.Helper()

	c := &cluster{t: t, hasTLS: true}
	c.prepare()

	return c
}

func (c *cluster) prepare() {
	c.t.Helper()

	var err error
	c.transcript, err = os.Create(filepath.Join(*outputDir, c.t.Name()+".log"))
	c.must(err)
	c.must(os.RemoveAll(c.logArchive())) // It would pass for a failure of this run.
	c.unrelatedFiles = make(map[host][]string)

	started := time.Now()
	c.t.Cleanup(func() {
		if c.t.Failed() {
			c.must(removeCgroup("control"))
			c.saveLogs()
		}

		report.addResult(c.t, time.Since(started), c.writer)
		c.transcript.Close()
	})

	kind := fmt.Sprintf("%s tls=%t", *version, c.hasTLS)
	if ready, _ := os.ReadFile(readyFile); string(ready) == kind {
		c.must(os.Remove(readyFile))
		c.connect()
	} else {
		c.deploy()
	}

	started = time.Now()
	report.versions = c.readVersions()
	c.settings = c.readSettings()
	c.writer = c.startWriter()

	c.t.Cleanup(func() {
		if c.t.Failed() {
			c.checkRowsAfterFailure()
			return
		}

		c.runFinalChecks()
		earlierKeys = append(earlierKeys, c.writer.acknowledgedKeys()...)
		c.discardRemovedStores()
		c.must(os.WriteFile(readyFile, []byte(kind), 0o644))
	})
}

// deploy replaces the hosts and the cluster, and loads the data.
func (c *cluster) deploy() {
	for _, h := range c.hosts() {
		h.destroy()
	}

	c.must(runScript("rm -rf --one-file-system %s %s %s %s/.local %[4]s/backups", readyFile, hostsDir, clusterDir, homeDir))
	earlierKeys = nil

	for range 6 {
		c.newHost()
	}

	topology := strings.NewReplacer("$SUBNET", subnet, "$TLS", strconv.FormatBool(c.hasTLS)).Replace(topologyTemplate)
	c.must(os.WriteFile(homeDir+"/topology.yaml", []byte(topology), 0o644))
	c.run("tiup cluster deploy lab %s topology.yaml -u root -i %s --yes %s", *version, sshKey, tiupTimeouts)

	// The first start of a cluster with TLS occasionally times out.
	if c.start("tiup cluster start lab %s", tiupTimeouts).wait() != 0 {
		c.run("tiup cluster start lab %s", tiupTimeouts)
	}

	c.connect()
	c.pd("POST", "/stores/limit", object{"rate": storeLimit}, nil)
	c.eventually("every Region has its replicas", c.checkReplicas)
	c.loadData()
}

func (c *cluster) connect() {
	c.connectPD()
	c.connectTiDB()
}

// discardRemovedStores destroys the hosts that have left the cluster, and deletes their records in PD.
func (c *cluster) discardRemovedStores() {
	inUse := c.pdHosts()

	for _, s := range c.stores() {
		if s.state != "Tombstone" {
			inUse = append(inUse, s.host)
		}
	}

	for _, h := range c.hosts() {
		if !slices.Contains(inUse, h) {
			h.destroy()
		}
	}

	c.pd("DELETE", "/stores/remove-tombstone", nil, nil)
}

func (c *cluster) logArchive() string { return filepath.Join(*outputDir, c.t.Name()+".tar.gz") }

// saveLogs archives the logs of ebb, tiup and the hosts.
func (c *cluster) saveLogs() {
	archive := c.logArchive()

	// tar fails for a log that is missing or growing, and still writes the archive.
	runScript("exec >%q; cd %s; tar -cz hosts/*/console.log hosts/*/root/deploy/*/log home/.tiup/logs home/.local/state/ebb/logs",
		archive, sandboxDir)
	c.t.Logf("see %s and %s", c.transcript.Name(), archive)
}

// topologyStores returns the sorted addresses of the stores in tiup's topology.
func (c *cluster) topologyStores() []string {
	text, err := output(controlCommand("tiup cluster display lab -R tikv,tiflash --format json"))
	c.must(err)

	var display struct {
		Instances []struct{ ID, Host, Role string }
	}
	c.must(json.Unmarshal([]byte(text), &display))

	var addresses []string

	for _, instance := range display.Instances {
		if instance.Role == "tiflash" {
			instance.ID = instance.Host + ":3930" // PD knows TiFlash by its flash_service_port.
		}

		addresses = append(addresses, instance.ID)
	}

	slices.Sort(addresses)

	return addresses
}

// isMonitored reports whether the running Prometheus has a target on the host.
func (h host) isMonitored() bool {
	var config struct{ Data struct{ YAML string } }
	h.c.must(h.c.request("GET", "http://"+prometheusAddress+"/api/v1/status/config", nil, &config))

	return strings.Contains(config.Data.YAML, h.ip()+":")
}

func (c *cluster) logf(format string, args ...any) {
	c.t.Helper()

	line := time.Now().Format("15:04:05 ") + fmt.Sprintf(format, args...)
	fmt.Fprintln(c.t.Output(), line)
	fmt.Fprintf(c.transcript, "\n%s\n", line)
}

func (c *cluster) must(err error) {
	c.t.Helper()

	if err != nil {
		c.t.Fatal(err)
	}
}

// eventually waits until a check passes.
func (c *cluster) eventually(what string, check func() error) {
	c.t.Helper()
	c.logf("wait until %s", what)
	c.must(retry(waitTimeout, check))
}

func (c *cluster) waitUntil(what string, isMet func() bool) {
	c.t.Helper()

	c.eventually(what, func() error {
		if !isMet() {
			return fmt.Errorf("timed out waiting until %s", what)
		}

		return nil
	})
}
