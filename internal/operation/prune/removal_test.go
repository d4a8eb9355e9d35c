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
	"ebb/topology"
)

// confirmRemoval returns the deletion of a directory of a TiKV that a person has confirmed.
func confirmRemoval(h hosttest.Local, role topology.DirRole, path string) *removal {
	dir := topology.Directory{Path: path, Role: role, Component: topology.RoleTiKV}
	return &removal{root: dir, proofs: []ownership.Proof{h.Confirm(dir)}}
}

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

	h.WriteFile(odd+"/backup", strings.Repeat("x", 1<<20))

	database := ownership.EntriesArg(topology.Entries{Dir: odd, Trees: "db"})

	dirs := h.Inspect(hosttest.DeployedIn(odd, link), host.InspectSizes, database, "="+odd, "="+root+"/none").Dirs
	if d := dirs[odd]; !d.Exists || d.Resolved != odd || d.Bytes>>20 != 1 || !d.HasData {
		t.Errorf("directory: %+v", d)
	}

	if !dirs[link].Exists || dirs[link].Resolved != outside || dirs[root+"/none"].Exists {
		t.Errorf("%+v", dirs)
	}

	do := func(dir, moveTo string) error {
		r := confirmRemoval(h, topology.DataDir, dir)
		r.moveTo = moveTo
		_, err := h.Run(t.Context(), r.command())

		return err
	}
	if do(odd, outside) == nil {
		t.Error("renamed onto something that exists")
	}

	if err := os.Symlink(t.TempDir(), root+"/planted"); err != nil || do(odd, root+"/planted") == nil {
		t.Errorf("moved files through a link: %v", err)
	}

	linked := topology.DirsFor(topology.RoleTiKV, topology.DataDir, link)

	evidence, err := ownership.Inspect(t.Context(), h, ownership.Request{Dirs: linked})
	if err != nil {
		t.Fatal(err)
	}

	if _, err := evidence.Check(ownership.Claim{Confirmed: []string{link}}).Prove(linked[0]); err == nil {
		t.Error("a link has a proof")
	}

	if _, err := os.Stat(filepath.Join(outside, "db", "IDENTITY")); err != nil {
		t.Fatalf("what the link leads to: %v", err)
	}

	renamed := odd + ".ebb"
	if err := do(odd, renamed); err != nil {
		t.Error(err)
	}

	if err := do(renamed, ""); err != nil {
		t.Error(err)
	}

	if _, err := os.Stat(renamed); err == nil {
		t.Error("the empty directory remains")
	}

	if left, err := os.ReadDir(odd); len(left) != 1 || left[0].Name() != "backup" {
		t.Errorf("the directory has %v, want only the backup: %v", left, err)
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
		"a further database": func(h hosttest.Local, dir string) { h.WriteFile(dir+"/db/db/IDENTITY", "other") },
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
		r := confirmRemoval(h, topology.DataDir, dir)
		modify(h, dir)

		_, err := h.Run(t.Context(), r.command())
		if _, gone := os.Stat(dir + "/db/IDENTITY"); err == nil || gone != nil {
			t.Errorf("%s: removal returned %v; the data: %v", name, err, gone)
		}
	}

	unproven := removal{root: topology.Directory{Path: t.TempDir()}, proofs: []ownership.Proof{{}}}
	if _, err := hosttest.NewLocal(t, "").Run(t.Context(), unproven.command()); err == nil {
		t.Error("removal ran without a proof")
	}
}

// A mount point is emptied. A mount in the entries of a directory prevents their removal.
func TestRealMounts(t *testing.T) {
	if out, err := exec.Command("unshare", "-rm", "true").CombinedOutput(); err != nil {
		t.Skipf("no mounts of our own: %v %s", err, out)
	}

	for _, tt := range []struct {
		at      string
		emptied bool
	}{{at: "", emptied: true}, {at: "/raft"}, {at: "/db"}, {at: "/db/titandb/a b"}} {
		h, disk := hosttest.NewLocal(t, ""), t.TempDir()
		h.WriteFile(disk+"/LOCK", "")
		dir := filepath.Join(t.TempDir(), "tikv 1")

		const mount = `mkdir -p "$2" && mount --bind "$1" "$2" && shift 2 && exec "$@"`
		h.Prefix = []string{"unshare", "-rm", "sh", "-c", mount, "sh", disk, dir + tt.at}

		_, err := h.Run(t.Context(), confirmRemoval(h, topology.DataDir, dir).command())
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
	r := confirmRemoval(h, topology.DataDir, dir+"/data")
	h.WriteFile(h.Bin+"/touch", "#!/bin/sh\nwhile [ -e $0 ]; do sleep 0.05; done")
	h.WriteFile(h.Bin+"/timeout", "#!/bin/sh\nshift; PATH=${PATH#*:} exec timeout 0.01 \"$@\"")

	_, err := h.Run(t.Context(), r.command())

	if _, gone := os.Stat(dir + "/data/db"); err == nil || gone != nil {
		t.Errorf("%v; the data: %v", err, gone)
	}
}

// A directory without files of a store needs no proof, so files that appear there later must stay.
func TestRemovalWithoutEvidenceDeletesNoFiles(t *testing.T) {
	h := hosttest.NewLocal(t, "")
	dir, _ := filepath.EvalSymlinks(t.TempDir())

	r := confirmRemoval(h, topology.WALDir, dir)
	h.WriteFile(dir+"/000012.log", "")

	_, err := h.Run(t.Context(), r.command())
	if _, gone := os.Stat(dir + "/000012.log"); err == nil || gone != nil {
		t.Errorf("removal returned %v; the file: %v", err, gone)
	}
}
