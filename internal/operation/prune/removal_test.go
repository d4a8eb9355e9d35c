package prune

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ebb/internal/host"
	"ebb/internal/host/hosttest"
	"ebb/internal/host/ownership"
	"ebb/internal/plan/change"
)

// This test runs the inspection and removal scripts on real directories.
func TestRealDirectories(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	h := hosttest.NewLocal(t, fmt.Sprintf(hosttest.ShowUnit, 0))

	odd, outside, link := filepath.Join(root, "a b$c'd*"), filepath.Join(root, "outside"), filepath.Join(root, "link")
	for _, dir := range []string{odd, outside} {
		h.WriteFile(filepath.Join(dir, "db", "IDENTITY"), strings.Repeat("x", 1<<20))
	}

	if err := os.Symlink(outside, link); err != nil {
		t.Fatal(err)
	}

	dirs := h.Inspect(hosttest.DeployedIn(odd, link), host.InspectSizes, "="+odd, "="+root+"/none").Dirs
	if d := dirs[odd]; !d.Exists || d.Resolved != odd || d.Bytes < 1<<20 || !d.HasData {
		t.Errorf("directory: %+v", d)
	}

	if !dirs[link].Exists || dirs[link].Resolved != outside || dirs[root+"/none"].Exists {
		t.Errorf("%+v", dirs)
	}

	do := func(kind change.Kind, dir, to string) error {
		_, err := h.Run(t.Context(), removalCommand(kind, h.Confirm(dir), to))
		return err
	}
	if do(change.StepRename, odd, outside) == nil {
		t.Error("renamed onto something that exists")
	}

	evidence, err := ownership.Inspect(t.Context(), h, []string{link})
	if err != nil {
		t.Fatal(err)
	}

	if _, err := evidence.Check(ownership.Claim{Confirmed: []string{link}}).Prove(link); err == nil {
		t.Error("a link has a proof")
	}

	if _, err := os.Stat(filepath.Join(outside, "db", "IDENTITY")); err != nil {
		t.Fatalf("what the link leads to: %v", err)
	}

	renamed := odd + ".ebb"
	if err := do(change.StepRename, odd, renamed); err != nil {
		t.Error(err)
	}

	if do(change.StepEmpty, renamed, "") == nil {
		t.Error("a disk that is not mounted counts as emptied")
	}

	if err := do(change.StepDeleteDir, renamed, ""); err != nil {
		t.Error(err)
	}

}

// The removal script verifies on the host that the directory is still the one that was inspected.
func TestRemovalVerifiesTheProof(t *testing.T) {
	moveBehindLink := func(dir string) { // the stamp stays the same
		if err := errors.Join(os.Rename(dir, dir+".moved"), os.Symlink(dir+".moved", dir)); err != nil {
			t.Fatal(err)
		}
	}

	for name, modify := range map[string]func(h hosttest.Local, dir string){
		"another database":   func(h hosttest.Local, dir string) { h.WriteFile(dir+"/db/IDENTITY", "other") },
		"a further database": func(h hosttest.Local, dir string) { h.WriteFile(dir+"/x/db/IDENTITY", "other") },
		"another directory": func(h hosttest.Local, dir string) {
			_ = os.Rename(dir, dir+".old")
			h.WriteFile(dir+"/db/IDENTITY", "own")
		},
		"a link to the directory": func(_ hosttest.Local, dir string) { moveBehindLink(dir) },
		"a link to its parent":    func(_ hosttest.Local, dir string) { moveBehindLink(filepath.Dir(dir)) },
	} {
		h := hosttest.NewLocal(t, "")
		root, _ := filepath.EvalSymlinks(t.TempDir())
		dir := root + "/disk/data"

		h.WriteFile(dir+"/db/IDENTITY", "own")
		proof := h.Confirm(dir)
		modify(h, dir)

		_, err := h.Run(t.Context(), removalCommand(change.StepDeleteDir, proof, ""))
		if _, gone := os.Stat(dir + "/db/IDENTITY"); err == nil || gone != nil {
			t.Errorf("%s: removal returned %v; the data: %v", name, err, gone)
		}
	}

	if _, err := hosttest.NewLocal(t, "").Run(t.Context(), removalCommand(change.StepDeleteDir, ownership.Proof{}, "")); err == nil {
		t.Error("removal ran without a proof")
	}
}

// A deletion that fails leaves the evidence, so the next run can prove the directory again.
func TestRemovalDeletesEvidenceLast(t *testing.T) {
	h := hosttest.NewLocal(t, "")
	root, _ := filepath.EvalSymlinks(t.TempDir())
	dir := root + "/deploy"

	evidence := []string{"data/db/IDENTITY", "data/last_tikv.toml", "log/tikv.log", "scripts/run_tikv.sh", "conf/tiflash.toml"}
	for _, name := range append(evidence, "data/db/000021.sst", "conf/tikv.toml", "scripts/run_tiflash.sh") {
		h.WriteFile(dir+"/"+name, "x")
	}

	proof := h.Confirm(dir)
	h.WriteFile(h.Bin+"/find", "#!/bin/sh\nPATH=${PATH#*:} find \"$@\"\ncase $* in *-delete) exit 1 ;; esac")

	if _, err := h.Run(t.Context(), removalCommand(change.StepDeleteDir, proof, "")); err == nil {
		t.Fatal("removal ignored a failure")
	}

	// A directory in which only one of these remained would have no proof.
	for _, name := range []string{"data/db/000021.sst", "conf/tikv.toml", "scripts/run_tiflash.sh"} {
		if _, err := os.Stat(dir + "/" + name); err == nil {
			t.Errorf("the first pass left %s", name)
		}
	}

	for _, name := range evidence {
		if _, err := os.Stat(dir + "/" + name); err != nil {
			t.Error(err)
		}
	}
}

// db/IDENTITY is recorded before the removal. last_tikv.toml alone would be no proof without PD's record.
func TestRemovalDeletesIdentityAfterConfig(t *testing.T) {
	h := hosttest.NewLocal(t, "")
	root, _ := filepath.EvalSymlinks(t.TempDir())
	dir := root + "/data"

	h.WriteFile(dir+"/db/IDENTITY", "x")
	h.WriteFile(dir+"/last_tikv.toml", "x")

	proof := h.Confirm(dir)
	h.WriteFile(h.Bin+"/find", "#!/bin/sh\nPATH=${PATH#*:} find \"$@\" && [ -e data/last_tikv.toml ]")

	if _, err := h.Run(t.Context(), removalCommand(change.StepDeleteDir, proof, "")); err == nil {
		t.Fatal("removal ignored a failure")
	}

	if _, err := os.Stat(dir + "/last_tikv.toml"); err == nil {
		t.Error("the removal ended before it reached the evidence")
	}

	if _, err := os.Stat(dir + "/db/IDENTITY"); err != nil {
		t.Error(err)
	}
}

// A mount point is emptied. A mount below a directory prevents its removal.
func TestRealMounts(t *testing.T) {
	if out, err := exec.Command("unshare", "-rm", "true").CombinedOutput(); err != nil {
		t.Skipf("no mounts of our own: %v %s", err, out)
	}

	for _, tt := range []struct {
		kind    change.Kind
		at      string
		emptied bool
	}{{change.StepEmpty, "", true},
		{change.StepEmpty, "/raft", false},
		{change.StepDeleteDir, "", false},
		{change.StepDeleteDir, "/raft", false}} {
		h, disk := hosttest.NewLocal(t, ""), t.TempDir()
		h.WriteFile(disk+"/IDENTITY", "")
		dir := filepath.Join(t.TempDir(), "tikv 1")

		const mount = `mkdir -p "$2" && mount --bind "$1" "$2" && shift 2 && exec "$@"`
		h.Prefix = []string{"unshare", "-rm", "sh", "-c", mount, "sh", disk, dir + tt.at}

		_, err := h.Run(t.Context(), removalCommand(tt.kind, h.Confirm(dir), ""))
		if files, _ := os.ReadDir(disk); (err == nil) != tt.emptied || (len(files) == 0) != tt.emptied {
			t.Errorf("%+v: %v; on the disk: %v", tt, err, files)
		}
	}
}

// A frozen disk is still readable. The deletion must not start there, because it could not be killed.
func TestRemovalOnAFrozenDisk(t *testing.T) {
	h := hosttest.NewLocal(t, "")
	dir, _ := filepath.EvalSymlinks(t.TempDir())

	h.WriteFile(dir+"/data/db", "")
	proof := h.Confirm(dir + "/data")
	h.WriteFile(h.Bin+"/touch", "#!/bin/sh\nwhile [ -e $0 ]; do sleep 0.05; done")
	h.WriteFile(h.Bin+"/timeout", "#!/bin/sh\nshift; PATH=${PATH#*:} exec timeout 0.01 \"$@\"")

	_, err := h.Run(t.Context(), removalCommand(change.StepDeleteDir, proof, ""))

	if _, gone := os.Stat(dir + "/data/db"); err == nil || gone != nil {
		t.Errorf("%v; the data: %v", err, gone)
	}
}
