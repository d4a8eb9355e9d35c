package state

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
)

// binding is the record of one topology file.
type binding struct {
	ClusterID uint64 `json:"cluster_id,string"`
}

// topologies returns the local file that maps topology files to cluster IDs, and the key for a topology,
// which is its canonical path.
func topologies(dir, topology string) (*FileKeys, string) {
	key, _ := filepath.Abs(topology)
	resolved, _ := filepath.EvalSymlinks(key)

	return &FileKeys{filepath.Join(dir, "topologies.json")}, cmp.Or(resolved, key, topology)
}

// ClusterOf returns the ID of the cluster that a topology file is bound to, or 0. dir is the local state
// directory.
func ClusterOf(dir, topology string) (uint64, error) {
	var bound binding

	file, key := topologies(dir, topology)

	keys, err := file.read()
	if keys[key] != nil {
		err = Unmarshal(keys[key], &bound)
	}

	if err != nil {
		return 0, fmt.Errorf("look up the cluster of %s: %w", topology, err)
	}

	return bound.ClusterID, nil
}

// SetClusterOf binds a topology file to a cluster. An id of 0 removes the binding.
func SetClusterOf(dir, topology string, id uint64) error {
	if before, err := ClusterOf(dir, topology); err == nil && before == id {
		return nil
	}

	file, key := topologies(dir, topology)

	return Write(context.Background(), file, key, binding{id})
}
