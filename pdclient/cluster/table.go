package cluster

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
)

// A Keyspace identifies one of the independent key ranges of a cluster with API V2. The zero value is the
// data outside all keyspaces, which is not the same as keyspace 0.
type Keyspace struct {
	ID    uint32
	Valid bool
}

// A Table identifies a table or partition of TiDB. IDs are unique only within a keyspace. The zero value
// means no table.
type Table struct {
	Keyspace Keyspace
	ID       int64
}

const keyspaceSeparator = " in keyspace "

// String returns "45" or "45 in keyspace 7".
func (t Table) String() string {
	if !t.Keyspace.Valid {
		return strconv.FormatInt(t.ID, 10)
	}

	return fmt.Sprint(t.ID, keyspaceSeparator, t.Keyspace.ID)
}

// MarshalText returns the result of String.
func (t Table) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText parses the result of String.
func (t *Table) UnmarshalText(text []byte) error {
	id, keyspace, _ := strings.Cut(string(text), keyspaceSeparator)

	parsed, err := ParseTable(id, keyspace)
	if err != nil {
		return err
	}

	*t = parsed

	return nil
}

// ParseTable parses the decimal IDs of a table and its keyspace. keyspace is "" outside all keyspaces.
func ParseTable(id, keyspace string) (Table, error) {
	table, err := strconv.ParseInt(id, 10, 64)
	if err != nil {
		return Table{}, fmt.Errorf("parse table ID: %w", err)
	}

	if keyspace == "" {
		return Table{ID: table}, nil
	}

	space, err := strconv.ParseUint(keyspace, 10, 24)
	if err != nil {
		return Table{}, fmt.Errorf("parse keyspace ID: %w", err)
	}

	return Table{Keyspace{uint32(space), true}, table}, nil
}

// maxTableID is the largest ID of a table with data (tidb meta, MaxInt48).
const maxTableID = 1<<48 - 1

// TableOfKey returns the table of a Region key. In TiDB, keys begin with "t" and the table ID as a 64-bit
// big-endian number with the sign bit flipped; rows and indexes continue with "_" (tidb tablecodec). In a
// keyspace, "x" and three bytes of its ID come first (PD pkg/codec/codec.go). ok is false for other keys:
// metadata of TiDB, the data of other clients, and the ends of the key space.
func TableOfKey(key []byte) (t Table, ok bool) {
	const keyspacePrefix, tablePrefix = 4, 9

	raw := decodeKey(key)
	if len(raw) >= keyspacePrefix && raw[0] == 'x' {
		t.Keyspace = Keyspace{binary.BigEndian.Uint32(raw) & (1<<24 - 1), true}
		raw = raw[keyspacePrefix:]
	}

	if len(raw) < tablePrefix || raw[0] != 't' || len(raw) > tablePrefix && raw[tablePrefix] != '_' {
		return Table{}, false
	}

	t.ID = int64(binary.BigEndian.Uint64(raw[1:]) ^ 1<<63)
	if t.ID <= 0 || t.ID > maxTableID {
		return Table{}, false
	}

	return t, true
}

// decodeKey decodes a Region key, or returns nil if it is not encoded. The encoding has groups of eight
// bytes, each followed by 0xFF minus the number of padding bytes (tidb util/codec EncodeBytes).
func decodeKey(key []byte) (raw []byte) {
	const group = 8

	for ; len(key) > group; key = key[group+1:] {
		padding := int(0xFF - key[group])
		if padding > group {
			return nil
		}

		raw = append(raw, key[:group-padding]...)
		if padding > 0 {
			return raw
		}
	}

	return nil
}

// TableInfo is the result of looking up a table ID in TiDB.
type TableInfo struct {
	Name string `json:"name,omitempty"` // database.table

	// Gone is set if the table was dropped. Its placement rule remains until TiDB's GC runs.
	Gone bool `json:"gone,omitempty"`
}
