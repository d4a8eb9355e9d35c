package clitest

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// pages are the documents whose commands are run.
var pages = []string{"../../README.md", "../../docs/*.md", "../../docs/guides/*.md"}

// testedElsewhere maps the prefixes of commands that this test skips to the tests that run them.
var testedElsewhere = map[string]string{
	"make demo":        ".ci/run",
	"make test":        ".ci/run",
	"tmux":             "the shell",
	"make install":     ".ci/package",
	"make dist":        "make dist-test",
	"sudo dpkg":        "make dist-test checks the package",
	"sudo rpm":         "make dist-test checks the package",
	"go install":       ".ci/package",
	"cd /tmp/play":     "the shell",
	"export PATH":      "the shell",
	"ebb playground":   "example_quick_start in playground/e2e",
	"pd-ctl":           "example_rate in playground/e2e",
	"mirror":           "make dist-test checks the archive",
	"ebb pd restore":   "example_all_pds_gone in playground/e2e",
	"ebb pd defrag":    "TestPDDefragRecoversFullDatabase in playground/e2e",
	"bin/pd-server":    "nothing: PD's own way, for one surviving data directory",
	"pd-recover":       "nothing: as above",
	"ebb force-remove": "forceremove_dead_host in playground/e2e",
	"cluster ":         "nothing: tiup's own commands",
}

// TestReadme runs the commands in the documents, section by section, against the cluster that they
// describe.
func TestReadme(t *testing.T) {
	for path, text := range documents(t) {
		for _, section := range strings.Split(text, "\n## ") {
			heading, body, _ := strings.Cut(section, "\n")
			var commands []string
			for line := range strings.Lines(body) {
				command, ok := strings.CutPrefix(strings.TrimSpace(line), "$ ")
				command = strings.TrimPrefix(command, "tiup ") // tiup ebb is ebb
				command, _, _ = strings.Cut(strings.TrimPrefix(command, "nohup "), " >scale-in.log")
				begins := func(with string) bool { return strings.HasPrefix(command, with) }
				if ok && !slices.ContainsFunc(slices.Collect(maps.Keys(testedElsewhere)), begins) {
					commands = append(commands, command)
				}
			}

			if len(commands) > 0 {
				t.Run(filepath.Base(path)+"/"+heading, func(t *testing.T) { newReader(t).run(t, commands) })
			}
		}
	}
}

// documents returns the pages by their path.
func documents(t *testing.T) map[string]string {
	t.Helper()

	texts := make(map[string]string)
	for _, pattern := range pages {
		files, err := filepath.Glob(pattern)
		if err != nil || len(files) == 0 {
			t.Fatal(pattern, err)
		}

		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}

			texts[file] = string(text)
		}
	}

	return texts
}

// A reader has the cluster prod in tiup, and topology.yaml of the same cluster.
type reader struct {
	pd  *pdtest.PD
	dir string
}

// readerHosts stands in for the network of the documents.
const readerHosts = "127.77.1."

func newReader(t *testing.T) *reader {
	r := &reader{pdtest.New(t, pdtest.V8_5), t.TempDir()}
	var nodes strings.Builder
	nodes.WriteString("global:\n  user: root\npd_servers:\n  - host: " + readerHosts + "1\ntikv_servers:\n")

	for id := cluster.StoreID(1); id <= 7; id++ {
		host := readerHosts + (id + 2).String() // store 5 is on 10.0.1.7
		r.pd.AddStores(id)
		r.pd.EditStore(id, func(s *cluster.Store) { s.Address = host + ":20160" })
		nodes.WriteString("  - host: " + host + "\n")
	}

	r.pd.AddRegions(10, 1, 2, 5)

	meta := "user: root\ntidb_version: v8.5.0\ntopology:\n  " + strings.TrimSpace(strings.ReplaceAll(nodes.String(),
		"\n", "\n  ")) + "\n"

	for name, content := range map[string]string{
		"topology.yaml": nodes.String(), "tiup/storage/cluster/clusters/prod/meta.yaml": meta,
	} {
		path := filepath.Join(r.dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}

		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	t.Chdir(r.dir)
	t.Setenv("TIUP_HOME", filepath.Join(r.dir, "tiup"))

	return r
}

func (r *reader) run(t *testing.T, commands []string) {
	if strings.HasPrefix(commands[0], "ebb audit") {
		commands = append([]string{"ebb scale-in prod -N 5 --wait"}, commands...) // records the samples for the report
	}

	for _, command := range commands {
		t.Run(command, func(t *testing.T) { r.runOne(t, command) })
	}
}

// finish moves the regions off the store that is being scaled in, and makes it Tombstone.
func (r *reader) finish() {
	for id := cluster.StoreID(5); id <= 7; id++ {
		if s, listed := r.pd.Store(id); listed && s.State == cluster.Offline {
			r.pd.MoveRegions(id, 10)
		}
	}

	r.pd.EndScaleIns()
}

func (r *reader) runOne(t *testing.T, command string) {
	words, err := splitCommand(strings.NewReplacer("10.0.1.", readerHosts, "/var/lib/ebb",
		filepath.Join(r.dir, "backups")).Replace(command))
	if err != nil || words[0] != "ebb" {
		t.Fatalf("no command of ebb: %v", err)
	}

	args := words[1:]
	if slices.Contains(args, "topology.yaml") { // the documents use the file for a cluster that tiup does not manage
		t.Setenv("TIUP_HOME", t.TempDir())
	}

	if slices.Contains([]string{"cancel-offline", "tune", "watch", "prune"}, args[0]) {
		r.pd.EditStore(5, func(s *cluster.Store) { s.State = cluster.Offline })
	}

	if args[0] == "watch" || args[0] == "prune" {
		r.finish()
	}

	streams := ui.NewTestStreams("")
	streams.Setenv("HOME", r.dir)

	env := cmd.NewEnv(streams.Streams)
	env.Dial = dialLoopback

	if c, _, err := cmd.NewCommandTree().Find(args); err == nil && c.Flags().Lookup("yes") != nil {
		args = append(args, "--yes") // the reader confirms
	}

	watchJSON(t, env)
	env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer {
		return newEmptyMachine()
	}

	env.NewPD = func(config pdclient.Config) (*pdclient.Client, error) {
		config.Endpoints = r.pd.URLs()
		return pdclient.New(config)
	}

	var slept atomic.Int64
	env.Now = func() time.Time { return time.Now().Add(time.Duration(slept.Load())) }

	env.Sleep = func(ctx context.Context, d time.Duration) error {
		slept.Add(int64(d))
		r.finish()
		return ctx.Err()
	}

	if code := cmd.Run(t.Context(), env, args); code != cmd.ExitDone {
		t.Errorf("exit %d\n%s", code, streams.ErrBuf)
	}
}
