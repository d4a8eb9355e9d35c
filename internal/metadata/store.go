package metadata

import (
	"encoding/binary"
	"strings"
)

// Store is PD's record of a store, as far as a restore shows it.
type Store struct {
	ID      uint64
	Address string
	State   string // Up, Offline, Tombstone
	// Destroyed: it was removed by force.
	Destroyed bool
}

// The fields of metapb.Store in kvproto.
const (
	storeID        = 1
	storeAddress   = 2
	storeState     = 3
	storeDestroyed = 12
	storeNodeState = 13
)

// Stores are PD's records of stores, in the order of their ids.
func (b *Backup) Stores() []Store {
	var stores []Store
	for _, k := range b.Keys {
		if strings.HasPrefix(string(k.Key), root(b.ClusterID)+"raft/s/") {
			stores = append(stores, parseStore(k.Value))
		}
	}

	return stores
}

// parseStore reads a protocol buffer, in which the last value of a field counts.
func parseStore(record []byte) Store {
	s := Store{State: "Up"} // 0 is not written
	for len(record) > 0 {
		tag, size := binary.Uvarint(record)
		n, more := binary.Uvarint(record[max(size, 0):])
		if size <= 0 || more <= 0 {
			return Store{}
		}

		record = record[size+more:]
		var text []byte

		if isText := tag&7 == 2; isText {
			if n > uint64(len(record)) {
				return Store{}
			}

			text, record = record[:n], record[n:]
		}

		switch tag >> 3 {
		case storeID:
			s.ID = n
		case storeAddress:
			s.Address = string(text)
		case storeState:
			s.State = map[uint64]string{0: "Up", 1: "Offline", 2: "Tombstone"}[n]
		case storeDestroyed:
			s.Destroyed = n != 0
		}
	}

	return s
}

// serving is a record with the state Up, whatever it had.
func serving(record []byte) []byte {
	return append(record[:len(record):len(record)], storeState<<3, 0, storeNodeState<<3, 1)
}
