package recovery

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ebb/internal/session"
	"ebb/topology"
)

// pdHost is the deployment of one PD in a temporary directory whose name is full of syntax of the
// shell, sed and awk.
type pdHost struct {
	*restorer
	t        *testing.T
	root     string
	instance *topology.Instance
}

func newPDHost(t *testing.T) *pdHost {
	root := t.TempDir()
	dir := root + `/it's "a" $(>pwned) #&\n=[*]`

	topo, err := topology.Parse("t.yaml", fmt.Appendf(nil,
		"pd_servers: [{host: 'fd00::2379', name: pd-1, deploy_dir: %q}, {host: b}]", dir))
	if err != nil {
		t.Fatal(err)
	}

	r := &restorer{sess: &session.Session{Conn: new(session.Conn), View: session.View{Topology: topo}}, pds: topo.WithRole(topology.RolePD), token: "ebb-1"}
	r.opts.PortOffset = 10000
	h := &pdHost{r, t, root, r.pds[0]}

	h.write("bin/systemctl", `echo "$1" >>"${0%/*}/../calls"`)
	h.write(pdConfig, "initial-cluster-token = \"earlier\"\n[log]\n")
	h.write(pdRunScript, `printf '%s\n' \
    --advertise-client-urls="http://[fd00::2379]:2379" \
    --advertise-peer-urls="http://[fd00::2379]:2380" \
    --join="http://b:2379"
`)

	return h
}

func (h *pdHost) write(name, text string) {
	path := filepath.Join(h.instance.DeployDir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		h.t.Fatal(err)
	}

	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		h.t.Fatal(err)
	}
}

func (h *pdHost) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(h.instance.DeployDir, name))
	return string(text)
}

// runInShell runs commands in a shell, in the form that a dry run prints.
func (h *pdHost) runInShell(commands ...argv) (string, error) {
	var lines []string
	for _, command := range commands {
		lines = append(lines, command.String())
	}

	shell := exec.CommandContext(h.t.Context(), "sh")
	shell.Dir, shell.Stdin = h.root, strings.NewReader(strings.Join(lines, " &&\n"))
	shell.Env = []string{"PATH=" + h.instance.DeployDir + "/bin:" + os.Getenv("PATH")}
	out, err := shell.CombinedOutput()

	return string(out), err
}

func TestPDRestoreCommandsTreatPathsAsData(t *testing.T) {
	t.Parallel()

	h := newPDHost(t)
	h.write("data/"+pdDatabase, "old")

	start := argv{"sh", filepath.Join(h.instance.DeployDir, pdRunScript)}
	flags := `--advertise-client-urls=http://[fd00::2379]:%d
--advertise-peer-urls=http://[fd00::2379]:2380
--initial-cluster=pd-1=http://[fd00::2379]:2380,pd-b-2379=http://b:2380
`

	// An interrupted step is repeated.
	out, err := h.runInShell(slices.Concat(h.startEmpty(h.instance), h.startEmpty(h.instance), []argv{start})...)
	if want := fmt.Sprintf(flags, 12379); err != nil || out != want {
		t.Errorf("the empty PD starts with\n%s%v\nwant\n%s", out, err, want)
	}

	out, err = h.runInShell(append(h.startRestored(h.instance), start)...)
	if want := fmt.Sprintf(flags, 2379); err != nil || out != want {
		t.Errorf("the restored PD starts with\n%s%v\nwant\n%s", out, err, want)
	}

	if got, want := h.read(pdConfig), "initial-cluster-token = \"ebb-1\"\n[log]\n"; got != want {
		t.Errorf("the configuration is %q, want %q", got, want)
	}

	var kept string

	entries, _ := os.ReadDir(h.instance.DataDirs[0])
	for _, entry := range entries {
		kept += h.read(filepath.Join("data", entry.Name(), pdDatabase))
	}

	if kept != "old" {
		t.Errorf("the old data was not set aside: the data directory has %v", entries)
	}

	if entries, _ := os.ReadDir(h.root); len(entries) != 1 {
		t.Errorf("a path was run as a command: the working directory has %v", entries)
	}
}

func TestPDRestoreRefusesWhatIsNotThisPD(t *testing.T) {
	t.Parallel()

	for want, file := range map[string][2]string{
		"is not a PD data directory":      {"data/db/CURRENT", "of a TiKV"},
		"has no client URL with the port": {pdRunScript, "--client-urls=http://0.0.0.0:2479\n"},
	} {
		h := newPDHost(t)
		h.write(file[0], file[1])

		if out, err := h.runInShell(h.startEmpty(h.instance)...); err == nil || !strings.Contains(out, want) {
			t.Errorf("got %q, %v; want a failure with %q", out, err, want)
		}

		if h.read(file[0]) != file[1] || h.read("calls") != "" {
			t.Errorf("%s was changed, or PD was started", file[0])
		}
	}
}

// A majority of restored hosts lets PD start on its own port, so one host must not pose as several.
func TestPDRestoreCountsEachHostOnce(t *testing.T) {
	var found pdData

	pd := &topology.Instance{ManageHost: "a", DataDirs: []string{"/data"}}
	if err := found.add(pd, strings.Repeat("data\nrestored\n", 3)); err != nil || len(found.copies) != 1 || found.restored != 1 {
		t.Errorf("got %+v, %v; want one restored copy", found, err)
	}

	for _, out := range []string{"welcome\n", "unmounted /data\x1b[2J\n"} {
		if err := found.add(pd, out); err == nil {
			t.Errorf("output %q was accepted", out)
		}
	}
}
