package acceptance

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
)

const (
	tikvDeployDir = "/deploy/tikv-20160"
	tikvConfig    = tikvDeployDir + "/conf/tikv.toml"
	tikvDropIn    = "/etc/systemd/system/tikv-20160.service.d"

	// wrongType and outOfRange make the configuration invalid.
	wrongType  = `sed -i '/^\[server\]/a grpc-concurrency = "4"' ` + tikvConfig
	outOfRange = `sed -i '/^\[server\]/a end-point-recursion-limit = 10' ` + tikvConfig
)

// A fault keeps a TiKV from starting, and leaves its data intact.
type fault struct {
	name string
	// inject runs on the host while the unit is stopped.
	inject string
	// cause and advice are regular expressions for the summary and the remediation of the diagnosis.
	cause, advice string
	// fix follows the advice on the host. Without it, the tiup command of the advice runs.
	fix string
}

var faults = []fault{
	{
		name: "a value of the wrong type", inject: wrongType,
		cause: "grpc-concurrency. at line", advice: "tiup cluster reload lab",
	},
	{
		name: "a value out of range", inject: outOfRange,
		cause: "end-point-recursion-limit is too small", advice: "correct the file in " + tikvDeployDir,
		fix: "sed -i /end-point-recursion-limit/d " + tikvConfig,
	},
	{
		name:   "a taken port",
		inject: "systemd-run --unit intruder systemd-socket-activate --accept --listen 20160 true",
		cause:  "listen on its port", advice: "stop the other process",
		fix: "systemctl stop intruder",
	},
	{
		// The unit has neither a memory controller nor the right to fill this machine, so a loop stands in for the kernel.
		name:   "SIGKILL during each start",
		inject: "systemd-run --unit killer sh -c 'while sleep 0.2; do pkill -KILL -x tikv-server; done'",
		cause:  `(\d+ attempts|\d+ restarts).*SIGKILL`, advice: "free memory",
		fix: "systemctl stop killer",
	},
	{
		name: "a log that belongs to root", inject: "chown root: " + tikvDeployDir + "/log/tikv.log",
		cause: "permission denied", advice: "owner of the store's directories and logs",
		fix: "chown -R tidb: " + tikvDeployDir + "/log",
	},
	{
		name:   "too few open files",
		inject: fmt.Sprintf(`mkdir -p %s; printf '[Service]\nLimitNOFILE=1024\n' >%[1]s/zz-limit.conf; systemctl daemon-reload`, tikvDropIn),
		cause:  "too few open files", advice: "LimitNOFILE",
		fix: "rm -r " + tikvDropIn + "; systemctl daemon-reload; systemctl restart " + tikvUnit,
	},
	{
		name: "a damaged last_tikv.toml", inject: "echo damaged >/data/tikv-20160/last_tikv.toml",
		cause: "last_tikv.toml is invalid", advice: "move last_tikv.toml",
		fix: "mv /data/tikv-20160/last_tikv.toml /root",
	},
	{
		name: "a program that cannot run", inject: "chmod -x " + tikvDeployDir + "/bin/tikv-server",
		cause: "its program cannot run", advice: "restore the program",
		fix: "chmod +x " + tikvDeployDir + "/bin/tikv-server",
	},
}

// breakProcess makes the store fail at each start, and waits until the diagnosis has a cause that matches.
func (s store) breakProcess(inject, cause string) (remediation string) {
	c := s.c
	c.t.Helper()

	s.host.crash(tikvUnit)
	s.host.run(inject + " && systemctl start " + tikvUnit)
	s.waitUntilSilent()
	s.waitForElections()

	return c.waitForCause(cause)
}

// waitForCause waits until the summary of a failing process matches a pattern, and returns its remediation.
func (c *cluster) waitForCause(pattern string) (remediation string) {
	c.t.Helper()

	var cause struct{ Summary, Remediation string }

	c.logf("wait until the diagnosis has the cause %s", pattern)
	c.must(retry(8*time.Minute, func() error { // on a busy machine, few starts log their error
		diagnosis := c.start(`ebb diagnose lab --jq '(.causes | map(select(.name == "process-failure"))[0]) + {type: "cause"}'`)
		diagnosis.wait()
		diagnosis.decode("cause", &cause)

		if !regexp.MustCompile(pattern).MatchString(cause.Summary) {
			return fmt.Errorf("got the cause %q, want %s", cause.Summary, pattern)
		}

		return nil
	}))

	return cause.Remediation
}

// For each fault, ebb names the cause and its fix, and offers no replacement. After the fix, the same store serves again.
func TestFixBeforeReplacing(t *testing.T) {
	c := startScenario(t)
	s := c.storeIn("z3")

	for _, f := range faults {
		c.logf("inject %s", f.name)

		remediation := s.breakProcess(f.inject, f.cause)
		if !regexp.MustCompile(f.advice).MatchString(remediation) {
			t.Errorf("%s: got the advice %q, want %s", f.name, remediation, f.advice)
		}

		diagnosis := c.start("ebb diagnose lab").expectExit(exitRefused).text()
		if strings.Contains(diagnosis, "force-remove") || strings.Contains(diagnosis, "ebb scale-in") {
			t.Errorf("%s: the diagnosis offers a replacement:\n%s", f.name, diagnosis)
		}

		if f.fix == "" {
			c.run("%s --yes", regexp.MustCompile(`tiup cluster reload [^;\n]*`).FindString(remediation))
		} else {
			s.host.run(f.fix)
		}

		s.waitForState("Up")
		c.eventually("every Region has its replicas", c.checkReplicas)
	}
}

// replaceWithSeparateRaftDir replaces the store of a zone with one on a new host, whose Raft log is in /nvme/raft.
func (c *cluster) replaceWithSeparateRaftDir(zone string) store {
	c.t.Helper()

	old, h := c.storeIn(zone), c.newHost()
	h.run("mkdir -p -m 777 /nvme/raft")
	s := h.addStore(zone, "raft-engine.dir: /nvme/raft")
	old.prune()

	return s
}

// A rebuild destroys no store whose successor could not start, and refuses none that would work.
func TestRebuildChecksStart(t *testing.T) {
	const oldWAL = "/db/20481533.log"

	c := startScenario(t)
	s := c.replaceWithSeparateRaftDir("z3")
	h := s.host

	rebuild := fmt.Sprintf("ebb force-remove lab -N %d --rebuild --yes --cluster-id %d", s.id, c.id)
	expectRefusal := func(reason string) {
		t.Helper()

		if refusal := c.start("%s", rebuild).expectExit(exitRefused).text(); !strings.Contains(refusal, reason) {
			t.Fatalf("the refusal lacks %q:\n%s", reason, refusal)
		}

		s.expectState("Disconnected", "Down")
	}

	s.breakProcess(wrongType, "grpc-concurrency")
	expectRefusal("grpc-concurrency")
	h.run("sed -i /grpc-concurrency/d " + tikvConfig + " && " + outOfRange)
	expectRefusal("end-point-recursion-limit is too small")

	// None of these keeps a new store from starting.
	h.run(`set -e
		echo damaged >/data/tikv-20160/last_tikv.toml
		sed -i 's/^end-point-recursion-limit/unknown-key/' ` + tikvConfig + `
		install -o tidb /data/tikv-20160/db/CURRENT /data/tikv-20160` + oldWAL)
	c.run("%s --dry-run", rebuild)
	h.run("rm -r /nvme/raft; chown tidb: /nvme")
	c.run("%s --dry-run", rebuild)

	h.run(`printf '[security.encryption]\ndata-encryption-method = "aes128-ctr"\nmaster-key = {type = "file", path = "/key"}\n' >>` + tikvConfig)
	expectRefusal("/key is missing")

	// Only the start itself shows that this key is invalid.
	h.run("echo short >/key; chmod a+r /key")

	if failed := c.start("%s", rebuild).expectExit(exitPartial).text(); !strings.Contains(failed, "Encryption failed") {
		t.Fatalf("the rebuild does not show the error of the new store:\n%s", failed)
	}

	c.waitForCause("new store .*Encryption failed")
	c.start("ebb diagnose lab").expectExit(exitRefused) // for the transcript
	h.run(`sed -i '/^\[security.encryption/,$d' ` + tikvConfig)

	finished := c.run("%s", rebuild)
	s.expectState("Tombstone")
	h.adoptStore()
	h.expectFiles(tikvData, "/data/tikv-20160.ebb-*"+oldWAL)
	h.expectNoFiles("/data/tikv-20160"+oldWAL, "/nonexistent")
	h.run(regexp.MustCompile(`rm -rf .*`).FindString(finished.text()))
}
