package tiup

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
)

func TestFindCommand(t *testing.T) {
	for line, want := range map[string]string{
		"/a b/tiup-cluster scale-out prod new.yaml":    "tiup cluster scale-out (PID 7)",
		"tiup-cluster --ssh system scale-in -N a prod": "tiup cluster scale-in (PID 7)",
		"tiup-cluster meta restore prod file":          "tiup cluster meta restore (PID 7)",
		"tiup-cluster replay fX3":                      "tiup cluster replay (PID 7)",
		"tiup-cluster meta backup prod":                "<nil>",
		"tiup-cluster exec --command stop prod":        "<nil>",
		"tiup-cluster display prod":                    "<nil>",
		"tiup-cluster reload prod2":                    "<nil>",
		"tiup-cluster":                                 "<nil>",
		"tiup-dm reload prod":                          "<nil>",
	} {
		if got := fmt.Sprint(FindCommand(parsePS("  7 "+line+"\n"), "/clusters/prod")); got != want {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}

func TestListProcesses(t *testing.T) {
	must := func(err error) {
		t.Helper()

		if err != nil {
			t.Fatal(err)
		}
	}

	home := t.TempDir()
	ours := filepath.Join(home, "clusters", "listed")
	other := filepath.Join(t.TempDir(), "clusters", "listed")

	must(os.MkdirAll(ours, 0o700))
	must(os.MkdirAll(other, 0o700))
	must(os.Symlink("/bin/bash", home+"/tiup-cluster"))

	cmd := exec.CommandContext(t.Context(), home+"/tiup-cluster", "-c", "echo; read x; :", "reload", "listed")
	cmd.Env = []string{"TIUP_COMPONENT_DATA_DIR=" + home}

	stdin, err := cmd.StdinPipe()
	must(err)
	stdout, err := cmd.StdoutPipe()
	must(err)
	must(cmd.Start())
	_, err = stdout.Read(make([]byte, 1))
	must(err)

	processes, err := ListProcesses(t.Context())
	must(err)
	must(stdin.Close())
	must(cmd.Wait())

	processes = slices.DeleteFunc(processes, func(p Process) bool { return p.PID != cmd.Process.Pid })

	if FindCommand(processes, ours) == nil {
		t.Errorf("no command in %v", processes)
	}

	if got := FindCommand(processes, other); got != nil && runtime.GOOS == "linux" {
		t.Errorf("%v counts for a cluster of the same name in another tiup home", got)
	}
}
