// Package ownershiptest provides the files that tiup, TiKV and TiFlash leave on a host, for tests.
package ownershiptest

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"ebb/internal/x/lists"
	"ebb/sshexec"
	"ebb/topology"
)

// Store describes a store that was deployed and started.
type Store struct {
	ClusterID, ID uint64
	// Address is the address in PD. For TiFlash, ProxyAddress is PD's peer_address; for TiKV it is "".
	Address, ProxyAddress string
	// PD is the endpoint that the store is configured with, as "host:port".
	PD                         string
	DeployDir, DataDir, LogDir string
	// Created is the time of the first start.
	Created time.Time
}

// File is a regular file.
type File struct {
	Content  string
	Modified time.Time
}

// Files are the files of a host, by absolute path. A key that ends with a slash is an empty directory.
type Files map[string]File

// Files returns the files that the store has left on its host after one start.
func (s Store) Files() Files {
	database, address := s.database(), s.Address
	files := map[string]string{
		s.DeployDir + "/scripts/run_tikv.sh": fmt.Sprintf(tikvScript, s.Address, s.PD, s.DataDir, s.LogDir),
	}

	if s.ProxyAddress != "" {
		address = s.ProxyAddress
		files = map[string]string{
			s.DeployDir + "/scripts/run_tiflash.sh": "exec bin/tiflash/tiflash server --config-file conf/tiflash.toml\n",
			s.DeployDir + "/conf/tiflash.toml":      fmt.Sprintf(tiflashConfig, s.Address, s.LogDir, s.PD, s.DataDir),

			// The engine has logs of its own, and names them on standard error (TiFlash 8.5, BaseDaemon.cpp).
			s.LogDir + "/tiflash.log":        "",
			s.LogDir + "/tiflash_error.log":  "",
			s.LogDir + "/tiflash_stderr.log": fmt.Sprintf(tiflashStderr, s.LogDir),

			// The proxy has a configuration of its own (tiup 1.16, pkg/cluster/spec/tiflash.go).
			s.DeployDir + "/conf/tiflash-learner.toml": fmt.Sprintf("[storage]\ndata-dir = %q\n", database),
		}
	}

	files[database+"/db/IDENTITY"] = fmt.Sprintf("%08x-0000-4000-8000-%012x", uint32(s.ClusterID), s.ID)
	files[database+"/db/CURRENT"] = "MANIFEST-000005\n"
	files[database+"/last_tikv.toml"] = fmt.Sprintf(lastConfig, s.LogFile(), address, database, s.PD)
	files[s.LogFile()] = s.Start(s.Created)

	result := Files{}
	for name, content := range files {
		result[name] = File{content, s.Created}
	}

	return result
}

func (s Store) database() string {
	if s.ProxyAddress != "" {
		return s.DataDir + "/flash"
	}

	return s.DataDir
}

// LogFile returns the path of the log that has the starts of the store.
func (s Store) LogFile() string {
	if s.ProxyAddress != "" {
		return s.LogDir + "/tiflash_tikv.log"
	}

	return s.LogDir + "/tikv.log"
}

// Start returns the log lines of a successful start.
func (s Store) Start(at time.Time) string {
	return s.connect(at) + s.putStore(at) +
		logLine(at, "INFO", "start raft store thread", fmt.Sprintf("[store_id=%d]", s.ID)) +
		logLine(at, "INFO", "resolve store address ok", "[addr=10.0.0.99:20160] [store_id=99]") +
		logLine(at, "INFO", "TiKV is ready to serve", "[thread_id=1]")
}

// Mismatch returns the log lines of a start that fails because the data belongs to another cluster.
func (s Store) Mismatch(at time.Time, dataClusterID uint64) string {
	message := fmt.Sprintf(`failed to bootstrap raft_server id: "cluster ID mismatch, local %d != remote %d"`,
		dataClusterID, s.ClusterID)

	return s.connect(at) + logLine(at, "FATAL", message, "[thread_id=1]")
}

// Duplicate returns the log lines of a start that PD rejects because the store holder has the address.
func (s Store) Duplicate(at time.Time, holder uint64) string {
	message := fmt.Sprintf(`failed to start raft_server: duplicated store address: id:%d address:%q , `+
		`already registered by id:%d address:%[2]q`, s.ID, s.Address, holder)

	return s.connect(at) + s.putStore(at) + logLine(at, "FATAL", message, "[thread_id=1]")
}

func (s Store) putStore(at time.Time) string {
	return logLine(at, "INFO", "put store to PD", fmt.Sprintf(`[store="id: %d address: \"%s\""]`, s.ID, s.Address))
}

func (s Store) connect(at time.Time) string {
	config := fmt.Sprintf(`{"log-level":"info","storage":{"data-dir":%q},"pd":{"endpoints":[%q]}}`, s.database(), s.PD)

	return logLine(at, "INFO", "Welcome to TiKV", "[thread_id=1]") +
		logLine(at, "INFO", "connect to PD cluster", fmt.Sprintf("[cluster_id=%d] [thread_id=1]", s.ClusterID)) +
		logLine(at, "INFO", "using config", fmt.Sprintf("[config=%q]", config))
}

func logLine(at time.Time, level, message, fields string) string {
	return fmt.Sprintf("[%s] [%s] [server.rs:1] [%q] %s\n",
		at.Format("2006/01/02 15:04:05.000 -07:00"), level, message, fields)
}

const tikvScript = `#!/bin/bash
exec bin/tikv-server \
    --addr "0.0.0.0:20160" \
    --advertise-addr "%s" \
    --pd "%s" \
    --data-dir "%s" \
    --config conf/tikv.toml \
    --log-file "%[4]s/tikv.log" 2>> "%[4]s/tikv_stderr.log"
`

const tiflashConfig = `[flash]
service_addr = %q
[logger]
log = "%s/tiflash.log"
[raft]
pd_addr = %q
[storage.main]
dir = [%q]
`

const lastConfig = `log-level = "info"
[log.file]
filename = %q
[server]
addr = "0.0.0.0:20160"
advertise-addr = %q
[storage]
data-dir = %q
[pd]
endpoints = [%q]
`

// Exporters returns the files of the exporters of a host.
func Exporters(deployDir string) Files {
	return Files{deployDir + "/scripts/run_node_exporter.sh": {Content: "exec bin/node_exporter/node_exporter\n"}}
}

// Has reports whether there is a file or directory at or below a path.
func (f Files) Has(dir string) bool { return len(f.Below(dir)) > 0 }

// Below returns the keys at or below a path, in sorted order.
func (f Files) Below(dir string) (names []string) {
	for name := range f {
		if name == dir || strings.HasPrefix(name, dir+"/") {
			names = append(names, name)
		}
	}

	slices.Sort(names)

	return names
}

// Remove removes everything at or below a path.
func (f Files) Remove(dir string) {
	for _, name := range f.Below(dir) {
		delete(f, name)
	}
}

// Write creates the files in the real file system.
func (f Files) Write() error {
	for name, file := range f {
		if err := os.MkdirAll(filepath.Dir(name), 0o750); err != nil {
			return err
		}

		if strings.HasSuffix(name, "/") {
			continue
		}

		err := os.WriteFile(name, []byte(file.Content), 0o600)
		if err := errors.Join(err, os.Chtimes(name, file.Modified, file.Modified)); err != nil {
			return err
		}
	}

	return nil
}

// IsInspection reports whether a command is the one that ownership.Inspect runs.
func IsInspection(c sshexec.Cmd) bool {
	return len(c.Argv) > 4 && strings.Contains(c.Argv[2], "ebb-collects-evidence")
}

var (
	// deployedFile matches the files that are read in each directory, and databaseFile those in the entries of a store.
	deployedFile = regexp.MustCompile(`^/(last_tikv\.toml|scripts/run_\w+\.sh|conf/[-\w]+\.toml)$`)
	databaseFile = regexp.MustCompile(`/(last_tikv\.toml|db/IDENTITY)$`)
)

func encode(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// Inspect returns the output of an inspection on a host with these files, whose clock shows now.
// It is for tests that are too many to start a shell. These files have no links.
func (f Files) Inspect(c sshexec.Cmd, now time.Time) string {
	var out strings.Builder

	fmt.Fprintln(&out, "now", now.Unix())

	for _, arg := range c.Argv[5:] {
		switch arg[0] {
		case '/':
			f.printDir(&out, arg)
		case '%':
			f.printEntries(&out, arg)
		}
	}

	return out.String() + "end\n"
}

func (f Files) printDir(out io.Writer, dir string) {
	fmt.Fprintln(out, "dir", encode(dir), f.stamp(dir))

	for _, name := range f.Below(dir) {
		switch {
		case deployedFile.MatchString(strings.TrimPrefix(name, dir)):
			f.printFile(out, name)
		case path.Dir(name) == dir && strings.HasSuffix(name, "tikv.log"):
			fmt.Fprintln(out, "log", encode(dir), encode(splitStarts(f[name].Content)))
		}
	}
}

func (f Files) printFile(out io.Writer, name string) {
	fmt.Fprintln(out, "file", encode(name), f[name].Modified.Unix(), encode(f[name].Content))
}

func (f Files) printEntries(out io.Writer, arg string) {
	entries := parseEntries(arg)
	if !f.Has(entries.Dir) {
		return
	}

	state, others := "empty", ""

	for _, name := range f.Below(entries.Dir) {
		entry := strings.SplitAfter(strings.TrimPrefix(name, entries.Dir+"/"), "/")[0]

		switch {
		case entry == "":
		case !entries.Covers(name):
			others += entry + "\x00"
		case databaseFile.MatchString(name):
			state = "used"
			f.printFile(out, name)
		case !strings.HasSuffix(name, "/"):
			state = "used"
		}
	}

	fmt.Fprintln(out, "entries", encode(arg), state, encode(others))
}

// parseEntries reverses ownership.EntriesArg.
func parseEntries(arg string) topology.Entries {
	parts := strings.Split(strings.TrimPrefix(arg, "%"), "/")
	n := len(parts) - 2

	return topology.Entries{Dir: strings.Join(parts[:n], "/"), Files: parts[n], Trees: parts[n+1]}
}

func (f Files) stamp(dir string) string {
	if !f.Has(dir) {
		return "-"
	}

	return "exists:" + f[dir+"/db/IDENTITY"].Content + f[dir+"/flash/db/IDENTITY"].Content
}

// RunRemoval executes the instructions of prune's removal script. It calls beforeChange once, after the verifications.
func (f Files) RunRemoval(c sshexec.Cmd, beforeChange func()) error {
	beforeChange = sync.OnceFunc(beforeChange)
	errChanged := fmt.Errorf("exit status 1: %s has changed since it was inspected", c.Argv[4])

	for words := range slices.Chunk(c.Argv[5:], 3) {
		switch instruction, subject, value := words[0], words[1], words[2]; instruction {
		case "verify_stamp":
			if f.stamp(subject) != value {
				return errChanged
			}

		case "verify_empty":
			if entries := parseEntries(subject); slices.ContainsFunc(f.Below(entries.Dir), entries.Covers) {
				return errChanged
			}

		case "delete", "move":
			beforeChange()

			entries := parseEntries(subject)
			for _, name := range lists.Where(f.Below(entries.Dir), entries.Covers) {
				if instruction == "move" {
					f[value+strings.TrimPrefix(name, entries.Dir)] = f[name]
				}

				delete(f, name)
			}

		case "remove_if_empty":
			delete(f, subject+"/")
		}
	}

	return nil
}

// splitStarts marks the starts and the configuration lines in a log, as the real script does.
func splitStarts(log string) string {
	var out strings.Builder

	for line := range strings.Lines(log) {
		switch {
		case strings.Contains(line, `"connect to PD cluster"`):
			out.WriteString("start\n")
		case strings.Contains(line, `"using config"`):
			out.WriteString("config ")
		}

		out.WriteString(line)
	}

	return out.String()
}

// tiflashStderr is what each start of TiFlash 8.5.1 writes to standard error. Its argument is the log directory.
const tiflashStderr = `Logging information to %[1]s/tiflash.log
Logging errors to %[1]s/tiflash_error.log
deprecated configuration, log-file has been moved to log.file.filename
override log.file.filename with log-file, "%[1]s/tiflash_tikv.log"
`
