package state

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"ebb/internal/text/validate"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// diskPrefix is the prefix of the Disk keys. The store ID follows.
const diskPrefix = Prefix + "disk/"

// Disk records where the data of a store was found on its host. It is kept until the host is clean. A Disk
// never permits a deletion by itself: it only provides the directories to inspect and the fingerprints to
// compare.
type Disk struct {
	StoreID cluster.StoreID `json:"store_id"`
	Address string          `json:"address"`
	// DataDirs are all data directories that the store is known to have had.
	DataDirs []string `json:"data_dirs,omitempty"`
	// Fingerprints identify its databases; see ownership.Fingerprints.
	Fingerprints []string `json:"fingerprints,omitempty"`
	// OldCopy are the directories to which a rebuild has moved the data.
	OldCopy []string `json:"old_copy,omitempty"`
}

// Disks are the Disk records of a cluster, by store ID.
type Disks map[cluster.StoreID]Disk

// Of returns the record of a store, or the zero Disk. For ID 0, which is a node that PD has no record
// of, it returns that of the latest store with the address.
func (d Disks) Of(id cluster.StoreID, address string) Disk {
	found := d[id]

	for _, other := range d {
		if id == 0 && other.Address == address && other.StoreID > found.StoreID {
			found = other
		}
	}

	return found
}

// OldCopyOf returns the directories to which a rebuild has moved the data of a store. Anyone can write the record,
// and the operator will delete these directories, so it returns only those that have the name of the store's copy.
func (d Disks) OldCopyOf(clusterID uint64, id cluster.StoreID) []string {
	return lists.Where(d[id].OldCopy, func(dir string) bool { return OldCopyOwner(clusterID, dir) == id })
}

// OldCopyName returns the end of the name of each directory to which a rebuild moves data. Unlike the time of the last
// heartbeat, it does not change with PD's leader, so a repetition continues in the same directories.
func OldCopyName(clusterID uint64, id cluster.StoreID) string {
	return fmt.Sprintf("ebb-%d-%d", clusterID, id)
}

// OldCopyOwner returns the store with whose [OldCopyName] a path ends, or 0.
func OldCopyOwner(clusterID uint64, dir string) cluster.StoreID {
	id, err := strconv.ParseUint(dir[strings.LastIndex(dir, "-")+1:], 10, 64)
	if err != nil || !strings.HasSuffix(dir, OldCopyName(clusterID, cluster.StoreID(id))) {
		return 0
	}

	return cluster.StoreID(id)
}

// Validate checks a value that was read from the key with the given suffix.
func (d *Disk) Validate(id string) error {
	if d.StoreID == 0 || id != d.StoreID.String() {
		return ErrKeyMismatch
	}

	for _, dir := range slices.Concat(d.DataDirs, d.OldCopy) {
		if err := validate.Path(dir); err != nil {
			return err
		}
	}

	return ValidateAddresses(d.Address)
}

// ReadDisks reads all Disk records.
func ReadDisks(ctx context.Context, keys Keys) (Disks, error) {
	all := make(Disks)
	err := Read(ctx, keys, diskPrefix, func(_ string, d Disk) { all[d.StoreID] = d })

	return all, err
}

// Write replaces the record of the store.
func (d *Disk) Write(ctx context.Context, keys Keys) error {
	return Write(ctx, keys, diskPrefix+d.StoreID.String(), d)
}

// DeleteDisk deletes the record of a store.
func DeleteDisk(ctx context.Context, keys Keys, id cluster.StoreID) error {
	return Delete(ctx, keys, diskPrefix+id.String())
}
