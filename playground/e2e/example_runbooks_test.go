package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"ebb/playground/store"
)

// runbook runs a script of examples/ in a directory of its own, without a person at a
// terminal, and returns its exit status and all that it said.
func (b *bench) runbook(file string, args ...string) (int, string) {
	b.Helper()
	dir := filepath.Join(b.state, "at-work")
	b.must(os.MkdirAll(dir, 0o755))
	cmd := b.bash(dir, append([]string{file, "-t", b.Topology()}, args...)...)
	out, err := cmd.CombinedOutput()

	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		b.Fatal(err)
	}

	return cmd.ProcessState.ExitCode(), string(out)
}

// wantRunbook fails the test unless a script ends with a status and says the texts.
func (b *bench) wantRunbook(code int, says []string, file string, args ...string) {
	b.Helper()

	got, out := b.runbook(file, args...)
	for _, text := range says {
		if !strings.Contains(out, text) {
			b.Errorf("%s %q does not say %q", filepath.Base(file), args, text)
		}
	}

	if got != code || b.Failed() {
		b.Fatalf("%s %q ended with %d, want %d\n%s", filepath.Base(file), args, got, code, out)
	}
}

func (b *bench) login() []string {
	return []string{"-i", b.Hosts().KeyFile(), "-k", b.Hosts().KnownHosts()}
}

func TestExampleDeadHost(t *testing.T) {
	file := exampleFile(t, "runbooks/dead-host.sh")
	b := newHostedBench(t, setup{tikv: 5, direct: true})
	dead, alive := b.tikv()[4], b.tikv()[0]
	before := b.picture()

	var cluster struct {
		ID uint64 `json:"id"`
	}

	b.read("/cluster", &cluster)
	id := strconv.FormatUint(cluster.ID, 10)
	b.wantRunbook(4, []string{"STOPPED"}, file, append(b.login(), "-C", "1", alive.Address)...)
	b.wantRunbook(3, []string{"STOPPED", "ebb scale-in"}, file, append(b.login(), "-C", id, alive.Address)...)

	b.wantRunbook(3, []string{"STOPPED", "Regions would lose their majority"}, file,
		append(b.login(), "-n", alive.Address, dead.Address, b.tikv()[1].Address)...)

	b.wantSame(before, b.picture())

	b.must(b.hostOf(dead).Down())
	b.awaitSilent(dead)
	before = b.picture()
	b.wantRunbook(4, []string{"no terminal"}, file, append(b.login(), dead.Address)...)
	sure := append(b.login(), "-C", id, dead.Address)
	// It is unknown whether it is off, and no operator has said so.
	b.wantRunbook(5, []string{"STOPPED", "-U"}, file, sure...)
	b.wantSame(before, b.picture())
	b.wantRunbook(0, []string{"Done"}, file, append([]string{"-U"}, sure...)...)
	b.wantEmptied(dead.ID)

	if strings.Contains(b.topologyText(), dead.Host) {
		t.Error("the topology still has the store")
	}
}

// Several nights of cron: a person is alerted only when one is needed, and what a person has
// cancelled by day does not begin again.
func TestExampleEveryNight(t *testing.T) {
	file := exampleFile(t, "runbooks/every-night.sh")
	b := newHostedBench(t, setup{tikv: 5, direct: true})
	id := func(i int) string { return strconv.FormatUint(b.tikv()[i].ID, 10) }
	first, second, third, gone := id(4), id(3), id(2), b.tikv()[3]

	dir := t.TempDir()
	alert := filepath.Join(dir, "alert")
	b.must(os.WriteFile(alert, []byte("#!/bin/sh\necho \"ALERT $1\"\n"), 0o700))

	night := func(code int, alerts bool, args ...string) {
		t.Helper()

		got, out := b.runbook(file, slices.Concat(b.login(), []string{"-a", alert, "-l", dir + "/log"}, args)...)
		if got != code || strings.Contains(out, "ALERT ebb: scale-in of stores") != alerts {
			log, _ := os.ReadFile(dir + "/log")
			t.Fatalf("%q ended with %d, want %d, with an alert: %v\n%s%s", args, got, code, alerts, out, log)
		}
	}

	night(0, false, "-n", first)
	night(3, true, first, second, third)

	b.must(b.Fleet().IgnoreOperators(store.Obedience{Ignore: true}))
	night(7, false, "-T", "2s", first)
	b.wantCode(b.run("cancel-offline", "-N", first, "--yes"), 0)
	night(11, true, first)

	b.must(b.Fleet().IgnoreOperators(store.Obedience{}))
	night(0, false, second)
	night(0, false, second)

	if strings.Contains(b.topologyText(), gone.Host) {
		t.Error("the topology still has the store")
	}
}

func TestExampleAllPDsGone(t *testing.T) {
	file, unit := exampleFile(t, "runbooks/all-pds-gone.sh"), readExample(t, "runbooks/ebb-pd-backup.service")
	b := newHostedBench(t, setup{tikv: 4, members: 3, direct: true})
	dir := t.TempDir()
	args := append(b.login(), "-d", dir)
	b.wantRunbook(4, []string{"STOPPED", "no backup"}, file, append([]string{"-y"}, args...)...)
	_, command, _ := strings.Cut(string(unit), "ExecStart=/usr/local/bin/ebb ")
	command, _, _ = strings.Cut(command, "\n")
	backup := b.startRaw(strings.Fields(strings.NewReplacer("prod", "-t "+b.Topology(), "/var/lib/ebb", dir).Replace(command))...)
	b.awaitBackup(dir)
	before := b.pdAnswers()
	b.wantRunbook(0, []string{"PD has this cluster", "Nothing was changed"}, file, append([]string{"-n"}, args...)...)
	b.wantRunbook(3, []string{"STOPPED", "nothing to restore"}, file, append([]string{"-y"}, args...)...)
	b.wantAnswers(before)

	b.must(b.Members().Close())
	b.wantRunbook(3, []string{"STOPPED", "PD's data is in"}, file, append([]string{"-y"}, args...)...)
	b.losePD()
	b.wantRunbook(0, []string{"PD schedules again", "Done"}, file, append([]string{"-y"}, args...)...)
	b.wantAnswers(before)
	backup.signal(syscall.SIGTERM)
	b.wantCode(backup.wait(), 0)
}

func TestExampleCleanOrphans(t *testing.T) {
	file := exampleFile(t, "runbooks/clean-orphans.sh")
	b := newBench(t, setup{direct: true})
	b.config(map[string]any{"schedule.halt-scheduling": "true"})
	b.wantRunbook(0, []string{"Nothing to do"}, file, "-y")

	regions := b.Fleet().Regions(store.RegionFilter{})
	for _, r := range regions[:3] {
		b.give(r.ID, store.Orphan{Store: lost, Replace: true})
	}

	b.awaitOrphans(3)
	b.wantRunbook(0, []string{"Nothing was changed"}, file, "-n")
	b.awaitOrphans(3)
	// One that may not go: two of the three voters are lost.
	b.give(regions[3].ID, store.Orphan{Store: lost, Replace: true}, store.Orphan{Store: lostToo, Replace: true})
	b.awaitOrphans(5)
	b.wantRunbook(8, []string{"STOPPED", "refuse"}, file, "-y")
	b.awaitOrphans(2)
	b.wantRunbook(3, []string{"none is safe to remove"}, file, "-y")
	b.must(b.Fleet().HealRegion(regions[3].ID))
}

// awaitOrphans waits until PD knows of so many peers on stores that it does not know.
func (b *bench) awaitOrphans(count int) {
	b.Helper()
	b.await("PD knows of the orphans", func() bool {
		found := 0
		for _, r := range b.pdRegions() {
			for _, id := range r.stores() {
				if id >= lost {
					found++
				}
			}
		}

		return found == count
	})
}

// playgroundProgram returns a new directory with ebb and ebb-playground, and a PATH that
// begins there.
func playgroundProgram(t *testing.T) (dir, path string) {
	t.Helper()

	dir = tempDir(t)

	err := errors.Join(
		buildPlayground(),
		os.Symlink(filepath.Join(binaries, "ebb-playground"), filepath.Join(dir, "ebb-playground")),
		os.Symlink(program, filepath.Join(dir, "ebb")),
	)
	if err != nil {
		t.Fatal(err)
	}

	return dir, dir + ":" + os.Getenv("PATH")
}

// TestExampleSmokeTest runs it on a playground program that is built for it, and then
// on an ebb that says yes to everything.
func TestExampleSmokeTest(t *testing.T) {
	file := exampleFile(t, "runbooks/smoke-test.sh")
	t.Parallel()
	dir, path := playgroundProgram(t)
	ebb := filepath.Join(dir, "ebb")

	smoke := func(args ...string) (string, error) {
		cmd := exec.Command(file, args...)
		cmd.Env = append(os.Environ(), "PATH="+path)
		out, err := cmd.CombinedOutput()

		return string(out), err
	}

	if out, err := smoke("-n"); err != nil || !strings.Contains(out, "nothing was run") {
		t.Errorf("dry run: %v\n%s", err, out)
	}

	if out, err := smoke(); err != nil || !strings.Contains(out, "passed") {
		t.Errorf("%v\n%s", err, out)
	}

	if err := os.Remove(ebb); err != nil {
		t.Fatal(err)
	}

	if err := os.WriteFile(ebb, []byte("#!/bin/sh\n[ \"$1\" != playground ] || exec "+program+" \"$@\"\necho yes\n"),
		0o755); err != nil {
		t.Fatal(err)
	}

	var exit *exec.ExitError
	if out, err := smoke(); !errors.As(err, &exit) || exit.ExitCode() != 1 || !strings.Contains(out, "FAILED") {
		t.Errorf("with an ebb that says yes to everything: %v\n%s", err, out)
	}
}

// TestExampleScripts has every script read by shellcheck, asks each runbook for its
// usage, and makes it a mistake.
func TestExampleScripts(t *testing.T) {
	shellcheck, err := exec.LookPath("shellcheck")
	if err != nil {
		t.Skip(err)
	}

	for _, name := range exampleFiles(t) {
		if filepath.Ext(name) != ".sh" {
			continue
		}

		path := filepath.Join(examples, name)
		if out, err := exec.Command(shellcheck, path).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", name, err, out)
		}

		if filepath.Dir(name) != "runbooks" {
			continue
		}

		if out, err := exec.Command(path, "-h").Output(); err != nil ||
			!strings.HasPrefix(string(out), "usage: "+filepath.Base(name)) {
			t.Errorf("%s -h: %v\n%s", name, err, out)
		}

		var exit *exec.ExitError
		if err := exec.Command(path, "-Z").Run(); !errors.As(err, &exit) || exit.ExitCode() != 4 {
			t.Errorf("%s -Z: %v, want exit status 4", name, err)
		}
	}
}
