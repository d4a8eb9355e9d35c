package e2e

import (
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Stand-ins for the programs that the trial calls besides ebb. mysql knows how many rows
// there are, and loses one when there is a file "lose". tiup breaks the playground, which
// cannot answer an unsafe recovery: a store that PD does not know takes the place of the
// one that PD would make Tombstone.
var standIns = map[string]string{
	"mysql": `sql=$(cat)
case $sql in
*schemata*) cat databases ;;
*tikv_store_status*) ebb display play -r --jq '.nodes[].store.address // empty' ;;
*"CREATE TABLE"*) echo 0 >rows ;;
INSERT*) echo $(($(cat rows) + $(printf %s "$sql" | grep -o REPEAT | wc -l))) >rows ;;
SELECT*) echo $(($(cat rows) - $(ls lose 2>/dev/null | wc -l))) ;;
esac
`,
	"tiup": `case $* in
"cluster exec play -N "*" --sudo --command systemctl kill --signal=KILL tikv-"*" && systemctl stop tikv-"*)
	echo "$5:${8##*-}" >killed
	ebb playground fault stop "$(cat killed)" ;;
"ctl:v"*" pd -u http://"*":2379 unsafe remove-failed-stores "[1-9])
	pd=${4#http://}
	exec 3<>"/dev/tcp/${pd%:*}/${pd##*:}" # PD must not remove the peers first
	printf 'POST /pd/api/v1/config HTTP/1.0\r\nContent-Length: 35\r\n\r\n{"schedule.halt-scheduling":"true"}' >&3
	grep -q '200 OK' <&3
	ebb playground fault start "$(cat killed)"
	ebb playground fault orphan --count 10 --replace
	until ebb orphans play --jq '.stores[].store_id' | grep -q 99; do sleep 0.2; done ;;
*) echo "tiup: unexpected: $*" >&2; exit 1 ;;
esac
`,
}

// trialTopology is the topology in the head of the script, with seven stores.
func trialTopology(t *testing.T, script string) string {
	t.Helper()
	_, text, found := strings.Cut(script, "\n#   global: ")
	text, _, _ = strings.Cut(text, "\n#\n")
	last := text[strings.LastIndex(text, "\n")+1:]
	if !found || !strings.Contains(last, "20161") {
		t.Fatalf("the head of the trial has no topology with a store at port 20161: %q", text)
	}

	for _, i := range []string{"2", "3", "4", "5", "6"} {
		text += "\n" + strings.NewReplacer("20161", "2016"+i, "20181", "2018"+i).Replace(last)
	}

	return "global: " + strings.ReplaceAll(text, "\n#   ", "\n") + "\n"
}

// TestExampleTrial runs the trial on clusters that it refuses, then on one that loses a
// row, then to its end.
func TestExampleTrial(t *testing.T) {
	file, script := exampleFile(t, "runbooks/trial.sh"), readExample(t, "runbooks/trial.sh")
	t.Parallel()
	dir, path := playgroundProgram(t)

	write := func(name, text string, mode os.FileMode) {
		t.Helper()

		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), mode)); err != nil {
			t.Fatal(err)
		}
	}

	for name, script := range standIns {
		write(name, "#!/bin/bash\nset -e\n"+script, 0o755)
	}

	run := func(answer, name string, args ...string) (int, string) {
		t.Helper()
		cmd := exec.Command(name, args...)
		cmd.Dir, cmd.Stdin = dir, strings.NewReader(answer)

		cmd.Env = append(os.Environ(), "PATH="+path, "HOME="+dir, "XDG_STATE_HOME="+filepath.Join(dir, "state"),
			"TIUP_HOME="+dir)

		out, err := cmd.CombinedOutput()
		if err != nil && !errors.As(err, new(*exec.ExitError)) {
			t.Fatal(err)
		}

		return cmd.ProcessState.ExitCode(), string(out)
	}

	write("trial.yaml", trialTopology(t, string(script)), 0o644)
	name := "trial-" + filepath.Base(dir)
	t.Cleanup(func() { run("", filepath.Join(dir, "ebb"), "playground", "stop", "--name", name) })

	if code, out := run("", filepath.Join(dir, "ebb"), "playground", "--background", "--name", name, "--dir", "cluster",
		"--topology", "trial.yaml", "--regions", "100", "--speed", "10", "--store-limit", "10000"); code != 0 {
		t.Fatalf("playground: %d\n%s", code, out)
	}

	topology, err := os.ReadFile(filepath.Join(dir, "cluster", "topology.yaml"))
	if err != nil {
		t.Fatal(err)
	}

	key, err := os.ReadFile(filepath.Join(dir, "cluster", "ssh", "id_ed25519"))
	if err != nil {
		t.Fatal(err)
	}

	write("storage/cluster/clusters/play/meta.yaml",
		"user: tidb\ntidb_version: v8.1.0\ntopology:\n  "+strings.ReplaceAll(string(topology), "\n", "\n  "), 0o644)

	write("storage/cluster/clusters/play/ssh/id_rsa", string(key), 0o600)

	// PD may balance a region onto a store that has just died, and then waits for it for
	// 17 minutes.
	_, pd := run("", filepath.Join(dir, "ebb"), "display", "play", "-r", "--jq",
		`.nodes[] | select(.role == "pd") | .id`)

	answer, err := http.Post("http://"+strings.TrimSpace(pd)+"/pd/api/v1/config", "application/json",
		strings.NewReader(`{"schedule.region-schedule-limit": 0}`))
	if err != nil || answer.StatusCode != http.StatusOK {
		t.Fatalf("%v, %v", answer, err)
	}

	answer.Body.Close()

	want := func(code int, says, answer string) {
		t.Helper()
		got, out := run(answer, file, "play", "-u", "root")
		t.Log(out) // with the time of each step

		if got != code || !regexp.MustCompile(says).MatchString(out) {
			reports, _ := filepath.Glob(filepath.Join(dir, "ebb-trial-*.txt"))
			var report []byte
			if len(reports) > 0 {
				report, _ = os.ReadFile(reports[len(reports)-1])
			}

			t.Fatalf("exit status %d, want %d and %q\n%s\n%s", got, code, says, out, report)
		}
	}

	write("databases", "shop\n", 0o644)
	want(3, "has databases of its own: shop", "play\n")
	write("databases", "", 0o644)
	want(3, "not the name of the cluster", "prod\n")
	want(3, "not the name of the cluster", "")

	write("lose", "", 0o644)
	want(1, "FAILED  scale in .*: only 9999 of 10000 rows", "play\n")

	if err := os.Remove(filepath.Join(dir, "lose")); err != nil {
		t.Fatal(err)
	}

	want(0,
		"(?s)remove the dead .*remove orphan peers .ebb removed 10.*prune .*Every step passed, and all 16000 rows were there",
		"play\n")

	reports, err := filepath.Glob(filepath.Join(dir, "ebb-trial-*.txt"))
	if err != nil || len(reports) != 2 {
		t.Fatalf("%d reports, want 2: %v", len(reports), err)
	}

	report, err := os.ReadFile(reports[1])
	if err != nil || !strings.Contains(string(report), `"type":"version"`) ||
		!strings.Contains(string(report), `"verb":"prune"`) {
		t.Errorf("the report lacks the version, or the last plan: %v\n%s", err, report)
	}

	if _, out := run("", filepath.Join(dir, "ebb"), "display", "play", "--jq",
		`[.nodes[] | select(.role == "tikv" and .status == "Up")] | length`); out != "4\n" {
		t.Errorf("%s TiKV stores are left, want 4", out)
	}
}
