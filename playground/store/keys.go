package store

import "github.com/tikv/pd/pkg/codec"

// firstTable is the id of the first simulated table. TiDB gives ids below 100
// or so to system tables, so tools that map keys to tables see user tables.
const firstTable = 101

// tableKey is the boundary at which TiDB splits off a new table.
func tableKey(table int64) []byte {
	return codec.EncodeBytes(codec.GenerateTableKey(table))
}

// recordKey is the first key of a table's rows, where its TiFlash rule begins.
func recordKey(table int64) []byte {
	return codec.EncodeBytes(append(codec.GenerateTableKey(table), "_r"...))
}

// keyBetween returns a key strictly between start and end, or nil if there is
// none to be found cheaply. An empty end is the end of the key space.
func keyBetween(start, end []byte) []byte {
	for _, next := range []byte{0x7f, 0x3f, 0} {
		mid := append(append([]byte(nil), start...), next)
		if len(end) == 0 || string(mid) < string(end) {
			return mid
		}
	}
	return nil
}
