package state

import (
	"context"
	"slices"

	"ebb/internal/text/validate"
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

	return validateAddresses(d.Address)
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
