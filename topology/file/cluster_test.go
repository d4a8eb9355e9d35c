package file

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const tlsMeta = "user: tidb\ntidb_version: v8.5.1\ntopology:\n  global: {enable_tls: true}\n  tikv_servers:\n  - host: a\n"

func tiupHome(t *testing.T) string {
	t.Helper()
	home := t.TempDir()
	clusters := filepath.Join(home, "storage", "cluster", "clusters")
	write(t, filepath.Join(clusters, "prod", "meta.yaml"), tlsMeta)
	write(t, filepath.Join(clusters, "stage", "meta.yaml"), "topology: {pd_servers: [{host: p}]}\n")
	write(t, filepath.Join(clusters, "stage", ".scale-out.yaml"), "")
	write(t, filepath.Join(clusters, "destroyed", "backup", "meta.yaml"), "")
	write(t, filepath.Join(clusters, ".hidden", "meta.yaml"), "")
	t.Setenv("TIUP_HOME", home)

	return home
}

func TestLoadCluster(t *testing.T) {
	dir := filepath.Join(tiupHome(t), "storage", "cluster", "clusters", "prod")
	c, err := LoadCluster("prod")
	if err != nil {
		t.Fatal(err)
	}

	if c.Path != filepath.Join(dir, "meta.yaml") || c.SSHKey != filepath.Join(dir, "ssh", "id_rsa") ||
		c.CheckScaleOut() != nil {
		t.Errorf("%+v", c)
	}

	tls := filepath.Join(dir, "tls")
	if c.TLS.CA != filepath.Join(tls, "ca.crt") || c.TLS.Cert != filepath.Join(tls, "client.crt") ||
		c.TLS.Key != filepath.Join(tls, "client.pem") {
		t.Errorf("TLS %+v", c.TLS)
	}

	if c.Topology.ClusterName != "prod" || c.Topology.Version != "v8.5.1" {
		t.Errorf("topology %+v", c.Topology)
	}

	backup, err := c.Write([]byte(tlsMeta+"    offline: true\n"), now)
	if err != nil || backup != filepath.Join(dir, "backup", "meta-2026-03-04T05:06:07.089Z.yaml") ||
		text(t, backup) != tlsMeta {
		t.Errorf("backup %s, %v", backup, err)
	}

	if c.Topology.ClusterName != "prod" || !c.Topology.Instances[0].Offline {
		t.Errorf("topology after the write: %+v", c.Topology)
	}

	stage, err := LoadCluster("stage")

	var pending *ScaleOutError
	if err != nil || !errors.As(stage.CheckScaleOut(), &pending) || pending.Cluster != "stage" || stage.TLS.CA != "" {
		t.Errorf("stage: %+v, %v", stage, err)
	}
}

func TestUnknownCluster(t *testing.T) {
	tiupHome(t)

	for name, hint := range map[string]string{
		"prd":       "did you mean prod?",
		"elsewhere": "clusters of this tiup: prod, stage",
		"../prod":   "clusters of this tiup: prod, stage",
		"..":        "clusters of this tiup: prod, stage",
		"destroyed": "clusters of this tiup: prod, stage",
		"":          "clusters of this tiup: prod, stage",
	} {
		_, err := LoadCluster(name)
		var unknown *unknownCluster
		if !errors.As(err, &unknown) || unknown.Hint() != hint {
			t.Errorf("%q: %v", name, err)
		}
	}

	t.Setenv("TIUP_HOME", t.TempDir())
	_, err := LoadCluster("prod")

	var unknown *unknownCluster
	if !errors.As(err, &unknown) || !strings.HasPrefix(unknown.Hint(), "tiup has no clusters here") {
		t.Errorf("error %v", err)
	}
}

// TestTiupHome: clusters are found through TIUP_HOME, else in ~/.tiup, but not in the data
// directory that tiup gives to each component.
func TestTiupHome(t *testing.T) {
	byHome, user := t.TempDir(), t.TempDir()
	write(t, filepath.Join(byHome, "storage", "cluster", "clusters", "by-home", "meta.yaml"), "")
	write(t, filepath.Join(user, ".tiup", "storage", "cluster", "clusters", "by-user", "meta.yaml"), "")

	check := func(want ...string) {
		t.Helper()

		if got, err := ClusterNames(); err != nil || !slices.Equal(got, want) {
			t.Errorf("clusters %q, %v; want %q", got, err, want)
		}
	}

	t.Setenv("HOME", user)
	t.Setenv("TIUP_HOME", byHome)
	t.Setenv("TIUP_COMPONENT_DATA_DIR", filepath.Join(byHome, "storage", "ebb"))
	check("by-home")
	t.Setenv("TIUP_HOME", "")
	check("by-user")

	if err := os.RemoveAll(user); err != nil {
		t.Fatal(err)
	}

	check()
}

// TestScaleOutLock: the lock counts through symbolic links, and when the file is written.
// It does not count for other files.
func TestScaleOutLock(t *testing.T) {
	home := tiupHome(t)
	dir := filepath.Join(home, "storage", "cluster", "clusters", "prod")

	link := filepath.Join(t.TempDir(), "inventory.yaml")
	if err := os.Symlink(filepath.Join(dir, "meta.yaml"), link); err != nil {
		t.Fatal(err)
	}

	byName, err := LoadCluster("prod")
	if err != nil {
		t.Fatal(err)
	}

	own := load(t, write(t, filepath.Join(t.TempDir(), "clusters", "prod", "topology.yaml"), sample))
	copied := load(t, write(t, filepath.Join(t.TempDir(), "meta.yaml"), tlsMeta))

	files := map[string]*File{"name": byName, "path": load(t, filepath.Join(dir, "meta.yaml")), "link": load(t, link)}
	for name, f := range files {
		if err := errors.Join(f.CheckScaleOut(), f.Follow()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}

	for _, of := range []string{dir, filepath.Dir(own.Path), filepath.Dir(copied.Path)} {
		write(t, filepath.Join(of, ".scale-out.yaml"), "")
	}

	for name, f := range files {
		_, werr := f.Write([]byte(tlsMeta+"    offline: true\n"), now)
		for _, err := range []error{f.CheckScaleOut(), f.Follow(), werr} {
			var pending *ScaleOutError
			if !errors.As(err, &pending) || pending.Cluster != "prod" ||
				pending.Lock != filepath.Join(dir, ".scale-out.yaml") {
				t.Errorf("%s: %v", name, err)
			} else if want := "tiup cluster scale-out prod --stage2"; !strings.Contains(pending.Hint(), want) {
				t.Errorf("%s: hint %q", name, pending.Hint())
			}
		}
	}

	if got := text(t, filepath.Join(dir, "meta.yaml")); got != tlsMeta || len(names(t, dir)) != 2 {
		t.Errorf("written all the same: %q, %q", got, names(t, dir))
	}

	for _, f := range []*File{own, copied} {
		if err := errors.Join(f.CheckScaleOut(), f.Follow()); err != nil {
			t.Errorf("%s: %v", f.Path, err)
		}
	}

	if err := os.Remove(filepath.Join(dir, ".scale-out.yaml")); err != nil {
		t.Fatal(err)
	}

	// The backup is where tiup keeps its own, also when the file was given by path.
	backup, err := files["link"].Write([]byte(tlsMeta+"    offline: true\n"), now)
	if err != nil || filepath.Dir(backup) != filepath.Join(dir, "backup") {
		t.Errorf("backup %s, %v", backup, err)
	}
}

func TestScaleOutLockUnknown(t *testing.T) {
	dir := filepath.Join(tiupHome(t), "storage", "cluster", "clusters", "prod")
	f := load(t, filepath.Join(dir, "meta.yaml"))
	// A directory that cannot be read: it is unknown whether the lock is there.
	f.clusterDir = f.Path

	var pending *ScaleOutError
	if err := f.CheckScaleOut(); err == nil || errors.As(err, &pending) {
		t.Errorf("error %v", err)
	}
}

func TestFollow(t *testing.T) {
	path := write(t, filepath.Join(t.TempDir(), "t.yaml"), sample)
	f := load(t, path)

	held, err := load(t, path).lock()
	if err != nil {
		t.Fatal(err)
	}

	if err := f.Follow(); !errors.Is(err, ErrLocked) {
		t.Errorf("locked: %v", err)
	}

	if err := held.Close(); err != nil {
		t.Fatal(err)
	}

	if err := f.Follow(); err != nil {
		t.Error(err)
	}

	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}

	if err := f.Follow(); !errors.Is(err, ErrChanged) {
		t.Errorf("removed: %v", err)
	}
}

func TestFollowOthers(t *testing.T) {
	for changed, follows := range map[string]bool{
		edited: true,
		"tikv_servers:\n  - host: b # without a\n": true,
		sample + "  - host: c\n":                   false,
		sample + "    port: 20161\n":               false,
		"global: {user: other}\n" + sample:         false,
		"tikv_servers: [":                          false,
	} {
		path := write(t, filepath.Join(t.TempDir(), "t.yaml"), sample)
		f := load(t, path)
		write(t, path, changed)

		switch err := f.Follow(); {
		case follows && (err != nil || string(f.Data) != changed):
			t.Errorf("%q: %v, now %q", changed, err, f.Data)
		case !follows &&
			(!errors.Is(err, ErrChanged) || strings.Contains(err.Error(), "\n") || string(f.Data) != sample):
			t.Errorf("%q: %v, now %q", changed, err, f.Data)
		}
	}
}

func TestTenants(t *testing.T) {
	home := tiupHome(t)
	storage := filepath.Join(home, "storage")

	dm := write(t, filepath.Join(storage, "dm", "clusters", "sync", "meta.yaml"),
		"topology: {master_servers: [{host: a}]}\n")

	write(t, filepath.Join(storage, "dm", "clusters", "README"), "")
	write(t, filepath.Join(storage, "other", "clusters", "x", "meta.yaml"), "")
	clusters := filepath.Join(storage, "cluster", "clusters")

	want := []string{
		filepath.Join(clusters, "prod", "meta.yaml"),
		filepath.Join(clusters, "stage", "meta.yaml"), filepath.Join(clusters, "stage", ".scale-out.yaml"), dm,
	}

	if got, err := Tenants(); err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v; want %q", got, err, want)
	}

	t.Setenv("TIUP_HOME", t.TempDir())

	if got, err := Tenants(); err != nil || len(got) > 0 {
		t.Errorf("without a topology: %q, %v", got, err)
	}

	if f := load(t, dm); len(f.Topology.Instances) > 0 || len(f.Topology.Unknown) != 1 {
		t.Errorf("DM: %+v", f.Topology)
	}
}
