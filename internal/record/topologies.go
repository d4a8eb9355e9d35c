package record

import (
	"context"
	"fmt"
	"path/filepath"
)

// topologies is the file that says to which cluster each topology of this machine belongs.
func topologies(dir string) *File { return &File{Path: filepath.Join(dir, "topologies.json")} }

// realPath returns the same path for all names of a file.
func realPath(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}

	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		path = resolved
	}

	return path
}

// ClusterOf returns the id of the cluster that a topology belongs to; 0 if there is none.
func ClusterOf(dir, topology string) (id uint64, err error) {
	err = Read(context.Background(), topologies(dir), realPath(topology), func(rest string, known uint64) {
		if rest == "" {
			id = known
		}
	})
	if err != nil {
		return 0, fmt.Errorf("find out the cluster of %s: %w", topology, err)
	}

	return id, nil
}

// SetClusterOf remembers the cluster that a topology belongs to. With id 0, the topology
// belongs to none.
func SetClusterOf(dir, topology string, id uint64) error {
	known, err := ClusterOf(dir, topology)
	if err == nil && known != id {
		err = Write(context.Background(), topologies(dir), realPath(topology), id)
	}

	if err != nil {
		return fmt.Errorf("remember the cluster of %s: %w", topology, err)
	}

	return nil
}
