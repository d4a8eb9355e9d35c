package file

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"ebb/internal/cluster"
	"ebb/topology"
)

// The names of tiup's files. scaleOutLock is the only lock of tiup: it exists between the
// two stages of a scale-out and has the nodes that are being added. The second stage reads
// the meta.yaml when it begins and writes it when it ends, so an edit in between would be
// lost.
const (
	metaName     = "meta.yaml"
	clustersName = "clusters"
	scaleOutLock = ".scale-out.yaml"
)

// clusterName matches the names that tiup accepts. They cannot lead out of the directory.
var clusterName = regexp.MustCompile(`^[a-zA-Z0-9_-][a-zA-Z0-9_.-]*$`)

// unknownCluster is the error for a cluster that tiup does not have.
type unknownCluster struct{ text, hint string }

func (e *unknownCluster) Error() string { return e.text }

// Hint lists the clusters that tiup has.
func (e *unknownCluster) Hint() string { return e.hint }

// LoadCluster reads the meta.yaml of a cluster that tiup manages from this
// machine. tiup's home is $TIUP_HOME, which tiup also sets for the programs that it
// starts, or ~/.tiup. Where tiup has no such cluster, name can also be a file.
func LoadCluster(name string) (*File, error) {
	clusters, err := clustersDir()
	dir := filepath.Join(clusters, name)
	if err != nil || !clusterName.MatchString(name) || !exists(filepath.Join(dir, metaName)) {
		if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() {
			return Load(name)
		}

		return nil, noSuchCluster(name, clusters)
	}

	f, err := Load(filepath.Join(dir, metaName))
	if err != nil {
		return nil, err
	}

	f.Topology.ClusterName = name
	f.clusterDir = dir // even if the meta.yaml is a link
	f.SSHKey = filepath.Join(dir, "ssh", "id_rsa")
	if f.Topology.Global.EnableTLS {
		f.TLS.CA = filepath.Join(dir, "tls", "ca.crt")
		f.TLS.Cert = filepath.Join(dir, "tls", "client.crt")
		f.TLS.Key = filepath.Join(dir, "tls", "client.pem")
	}

	return f, nil
}

// noSuchCluster returns the error for a name that is neither a cluster in dir nor a file.
func noSuchCluster(name, dir string) error {
	names, err := ClusterNames()
	if err != nil {
		return err
	}

	why := "tiup has no meta.yaml of that name in " + dir
	if ext := filepath.Ext(name); ext == ".yaml" || ext == ".yml" {
		why = "there is no such file, and tiup has no cluster of that name"
	}

	hint := "tiup has no clusters here: name a topology file, or set TIUP_HOME"

	if near := topology.Nearest(name, names, 3); len(near) > 0 {
		hint = fmt.Sprintf("did you mean %s?", strings.Join(near, " or "))
	} else if len(names) > 0 {
		hint = "clusters of this tiup: " + strings.Join(names, ", ")
	}

	return &unknownCluster{fmt.Sprintf("find cluster %q: %s", name, why), hint}
}

// ClusterNames returns the clusters of tiup, sorted. There are none if tiup was never
// used.
func ClusterNames() ([]string, error) {
	dir, err := clustersDir()
	if err != nil {
		return nil, err
	}

	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list tiup clusters: %w", err)
	}

	var names []string
	for _, e := range entries {
		if clusterName.MatchString(e.Name()) && exists(filepath.Join(dir, e.Name(), metaName)) {
			names = append(names, e.Name())
		}
	}

	return names, nil
}

// Tenants returns the files of tiup that say what else runs on the hosts of its clusters:
// the meta.yaml of each cluster, including DM clusters, and the nodes that an unfinished
// scale-out is adding.
func Tenants() ([]string, error) {
	own, err := clustersDir()
	if err != nil {
		return nil, err
	}

	// The clusters of DM are in a directory beside those of cluster.
	dm := filepath.Join(filepath.Dir(filepath.Dir(own)), "dm", clustersName)

	var paths []string
	for _, dir := range []string{own, dm} {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("list tiup clusters: %w", err)
		}

		for _, e := range entries {
			for _, name := range []string{metaName, scaleOutLock} {
				// Include a file that cannot be read: the caller gets the error when it
				// opens it.
				path := filepath.Join(dir, e.Name(), name)
				_, err := os.Stat(path)
				if clusterName.MatchString(e.Name()) && !errors.Is(err, fs.ErrNotExist) &&
					!errors.Is(err, syscall.ENOTDIR) {
					paths = append(paths, path)
				}
			}
		}
	}

	return paths, nil
}

func clustersDir() (string, error) {
	tiupHome := os.Getenv("TIUP_HOME")
	if tiupHome == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("find tiup home: %w", err)
		}

		tiupHome = filepath.Join(home, ".tiup")
	}

	return filepath.Join(tiupHome, "storage", "cluster", clustersName), nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// ScaleOutError is returned while tiup is between the two stages of a scale-out.
type ScaleOutError struct{ Cluster, Lock string }

func (e *ScaleOutError) Error() string {
	return fmt.Sprintf("cluster %s: tiup is in the middle of a scale-out", e.Cluster)
}

// Hint says how to finish the scale-out.
func (e *ScaleOutError) Hint() string {
	return fmt.Sprintf("finish it first: tiup cluster scale-out %s --stage2; until then there is %s",
		cluster.ShellWord(e.Cluster), e.Lock)
}

// CheckScaleOut returns a *ScaleOutError if tiup holds its lock, and another error if that
// is unknown. Only the meta.yaml of a cluster can have a lock.
func (f *File) CheckScaleOut() error {
	if f.clusterDir == "" {
		return nil
	}

	lock := filepath.Join(f.clusterDir, scaleOutLock)
	switch _, err := os.Lstat(lock); {
	case err == nil:
		return &ScaleOutError{Cluster: filepath.Base(f.clusterDir), Lock: lock}
	case errors.Is(err, fs.ErrNotExist):
		return nil
	default:
		return fmt.Errorf("look for tiup's lock: %w", err)
	}
}
