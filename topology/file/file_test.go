package file

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"
)

const (
	sample = "topology:\n  global: {enable_tls: true}\n  tikv_servers:\n  - host: a # one\n  - host: b\n"
	edited = sample + "    offline: true\n"
	prod   = "storage/cluster/clusters/prod/"
)

var now = time.Date(2026, 3, 4, 5, 6, 7, 89_000_000, time.UTC)

func must(t *testing.T, errs ...error) {
	t.Helper()

	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// chdirTempHome makes an empty directory the working directory and tiup's home.
func chdirTempHome(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("TIUP_HOME", ".")
}

func write(t *testing.T, path, text string) {
	must(t, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o640))
}

func load(t *testing.T, name string) *File {
	f, err := LoadCluster(name)
	must(t, err)

	return f
}

// wantFiles checks the name and the text of each file in the current directory.
func wantFiles(t *testing.T, want ...string) {
	t.Helper()

	var got []string

	names, _ := filepath.Glob("*")
	for _, name := range names {
		data, _ := os.ReadFile(name)
		got = append(got, name, string(data))
	}

	if !slices.Equal(got, want) {
		t.Errorf("the files are %q, want %q", got, want)
	}
}

func TestWriteKeepsBackupModeOwnerAndLink(t *testing.T) {
	chdirTempHome(t)
	write(t, "t.yaml", sample)
	must(t, os.Symlink("t.yaml", "link"))
	_ = os.Chown("t.yaml", 1234, 2345) // only root can

	var before, after syscall.Stat_t

	f := load(t, "link")
	must(t, syscall.Stat("t.yaml", &before), f.RefreshForWrite())

	backup, err := f.Write([]byte(edited), now)
	must(t, err)
	wantFiles(t, "link", edited, "t-2026-03-04T05:06:07.089Z.yaml.bak", sample, "t.yaml", edited)

	for _, path := range []string{"t.yaml", backup} {
		must(t, syscall.Stat(path, &after))

		if after.Mode != before.Mode || after.Uid != before.Uid || after.Gid != before.Gid {
			t.Errorf("%s is %+v, was %+v", path, after, before)
		}
	}

	if second, err := f.Write([]byte(edited), now); err != nil || second == backup {
		t.Errorf("the second backup is %s: %v", second, err)
	}

	if _, err := f.Write([]byte("tikv_servers: ["), now.Add(1)); err == nil || !f.Topology.Instances[1].Offline {
		t.Error("what is no topology was written")
	}
}

// Write refuses a file that has changed. Follow accepts only offline marks and removed nodes.
func TestChangedFile(t *testing.T) {
	for text, want := range map[string]error{
		edited: nil,
		"topology: {global: {enable_tls: true}, tikv_servers: [{host: b}]}": nil,

		sample + "  - host: c\n":     ErrChanged,
		sample + "    port: 20161\n": ErrChanged,
		sample + "user: other\n":     ErrChanged,
		"tikv_servers: [":            ErrChanged,
	} {
		chdirTempHome(t)
		write(t, "t.yaml", sample)

		f := load(t, "t.yaml")
		write(t, "t.yaml", text)

		if _, err := f.Write([]byte(edited), now); !errors.Is(err, ErrChanged) {
			t.Errorf("%q: written: %v", text, err)
		}

		if err := f.RefreshForWrite(); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", text, err, want)
		}

		wantFiles(t, "t.yaml", text)
		must(t, os.Remove("t.yaml"))

		if err := f.RefreshForWrite(); !errors.Is(err, ErrChanged) {
			t.Errorf("removed: %v", err)
		}
	}
}

// Of several writers that have read the same text, only one succeeds.
func TestConcurrentWriters(t *testing.T) {
	chdirTempHome(t)
	write(t, "t.yaml", sample)

	if err := load(t, "t.yaml").withLock(load(t, "t.yaml").RefreshForWrite); !errors.Is(err, ErrLocked) {
		t.Errorf("locked twice: %v", err)
	}

	var wg sync.WaitGroup

	for i, f := range []*File{load(t, "t.yaml"), load(t, "t.yaml"), load(t, "t.yaml"), load(t, "t.yaml")} {
		wg.Go(func() { f.Write([]byte(edited), now.Add(time.Duration(i))) })
	}

	wg.Wait()

	if backups, _ := filepath.Glob("*.bak"); len(backups) != 1 {
		t.Errorf("writers: %q", backups)
	}
}

// The file and its backups are complete at any moment, even after a kill. The temporary files of a killed
// writer do not block the next one.
func TestKilledWriter(t *testing.T) {
	for os.Getenv("EBB_WRITE_UNTIL_KILLED") != "" {
		_, err := load(t, "t.yaml").Write([]byte(edited), time.Now())
		must(t, err)
	}

	chdirTempHome(t)
	write(t, "t.yaml", sample)

	wantWhole := func(name string) {
		if data, err := os.ReadFile(name); string(data) != sample && string(data) != edited {
			t.Fatalf("%s is %q: %v", name, data, err)
		}
	}

	self, _ := os.Executable()
	writer := exec.CommandContext(t.Context(), self, "-test.run=^TestKilledWriter$", "-test.timeout=1m")
	writer.Env = append(os.Environ(), "EBB_WRITE_UNTIL_KILLED=1")
	must(t, writer.Start())

	var backups []string

	for end := time.Now().Add(time.Minute); len(backups) < 30; backups, _ = filepath.Glob("*.bak") {
		if wantWhole("t.yaml"); time.Now().After(end) {
			t.Fatal("the writer has stopped")
		}
	}

	must(t, writer.Process.Kill())
	_ = writer.Wait()

	backups, _ = filepath.Glob("*.bak")
	for _, name := range append(backups, "t.yaml") {
		wantWhole(name)
	}

	_, err := load(t, "t.yaml").Write([]byte(sample), now)
	must(t, err)
}

// A file size limit simulates a full disk. It applies to the whole process, including the log of go test,
// so the test runs in a child process.
func TestDiskFull(t *testing.T) {
	if os.Getenv("EBB_DISK_FULL") == "" {
		t.Setenv("EBB_DISK_FULL", "1")

		self, _ := os.Executable()
		if out, err := exec.CommandContext(t.Context(), self, "-test.run=^TestDiskFull$").CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}

		return
	}

	chdirTempHome(t)
	write(t, "t.yaml", sample)

	var limit syscall.Rlimit

	f := load(t, "t.yaml")
	must(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &limit))
	must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: uint64(len(sample)), Max: limit.Max}))

	_, err := f.Write([]byte(edited), now)
	must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &limit))

	if !errors.Is(err, syscall.EFBIG) {
		t.Error(err)
	}

	wantFiles(t, "t.yaml", sample)
}

// tiup's lock and backup directory apply whether meta.yaml is loaded by cluster name or by path.
func TestTiupCluster(t *testing.T) {
	for _, name := range []string{"prod", prod + "meta.yaml", "link"} {
		chdirTempHome(t)
		write(t, prod+"meta.yaml", sample)
		write(t, prod+scaleOutLock, "")
		must(t, os.Symlink(prod+"meta.yaml", "link"))

		f := load(t, name)
		if _, err := f.Write([]byte(edited), now); !errors.Is(err, ErrScaleOut) {
			t.Errorf("%s: %v", name, err)
		}

		must(t, os.Remove(prod+scaleOutLock))

		backup, err := f.Write([]byte(edited), now)
		if backup != prod+"backup/meta-2026-03-04T05:06:07.089Z.yaml" || f.SSHKey != prod+"ssh/id_rsa" {
			t.Errorf("%s: backup %s, key %s, %v", name, backup, f.SSHKey, err)
		}

		if f.Topology.ClusterName != "prod" || name == "prod" && f.TLS.Key != prod+"tls/client.pem" {
			t.Errorf("%+v", f)
		}

		if f.clusterDir = f.Path; f.CheckScaleOut() == nil {
			t.Error("a directory that cannot be read has no lock")
		}
	}
}

// For tiup, the name of a cluster in another home means no cluster, or another one.
func TestClusterOutsideTiupHomeHasNoName(t *testing.T) {
	chdirTempHome(t)
	write(t, prod+"meta.yaml", sample)
	write(t, "copy/clusters/prod/meta.yaml", sample)

	if name := load(t, "copy/clusters/prod/meta.yaml").Topology.ClusterName; name != "" {
		t.Errorf("the copy has the name %q", name)
	}
}

func TestTenants(t *testing.T) {
	chdirTempHome(t)
	t.Setenv("TIUP_HOME", "")
	t.Setenv("HOME", ".")

	want := []string{
		".tiup/" + prod + "meta.yaml",
		".tiup/" + prod + scaleOutLock,
		".tiup/storage/dm/clusters/sync/meta.yaml",
	}

	for _, path := range append(want, ".tiup/storage/dm/clusters/README", ".tiup/"+prod+"../gone/backup/meta.yaml") {
		write(t, path, "")
	}

	if got, err := InventoryFiles(); err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v", got, err)
	}

	if got := fmt.Sprint(ClusterNames()); got != "[prod] <nil>" {
		t.Error(got)
	}
}
