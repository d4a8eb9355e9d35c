package state

import (
	"context"
	"errors"
	"path/filepath"
	"testing"

	"ebb/pdclient/cluster"
)

var errUnreadable = errors.New("unreadable")

type unreadableKeys struct{ Keys }

func (unreadableKeys) List(context.Context, string, func(string, []byte)) error { return errUnreadable }

// After a cancel without ebb, only the earlier record has the original limit.
func TestUndoRecordKeepsTheOriginalLimit(t *testing.T) {
	keys := &FileKeys{Path: filepath.Join(t.TempDir(), "state")}
	write := func(keys Keys, removePeer float64) error {
		undo := UndoRecord{StoreID: 4, Limit: &cluster.StoreLimit{AddPeer: 15, RemovePeer: removePeer}}
		return undo.Write(t.Context(), keys)
	}

	if err := write(keys, 20); err != nil {
		t.Fatal(err)
	}

	if err := write(unreadableKeys{keys}, cluster.LimitUnlimited); !errors.Is(err, errUnreadable) {
		t.Errorf("Write = %v, want the read error", err)
	}

	if err := write(keys, cluster.LimitUnlimited); err != nil {
		t.Fatal(err)
	}

	var got float64

	err := Read(t.Context(), keys, UndoPrefix, func(_ string, u UndoRecord) { got = u.Limit.RemovePeer })
	if err != nil || got != 20 {
		t.Errorf("remove-peer = %v, %v; want 20", got, err)
	}
}
