// Package pdkeys names and decodes the keys of PD's etcd that a restore writes and that other commands read: the
// cluster ID, PD's saved clock, and the marks of a restore.
package pdkeys

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"time"

	"ebb/pdclient"
)

const (
	// ClusterIDKey is the key of PD's cluster ID.
	ClusterIDKey = "/pd/cluster_id"
	// SchedulingKey holds the scheduling settings from before a restore halted scheduling. It stays in
	// etcd until scheduling is resumed, so that this can be done from any machine.
	SchedulingKey = "/ebb/scheduling"
	// RestoredKey identifies the backup that was restored.
	RestoredKey = "/ebb/restored"
)

// TimestampKey returns the key at which PD saves the upper bound of its timestamps.
func TimestampKey(clusterID uint64) string { return fmt.Sprintf("/pd/%d/timestamp", clusterID) }

// Timestamp decodes a time that PD has saved. It returns the Unix epoch for a missing or invalid value.
func Timestamp(saved []byte) time.Time { return time.Unix(0, int64(DecodeUint64(saved))) }

// SavedClock returns the latest time that PD or a TSO server has saved, or the Unix epoch if none can be
// read.
func SavedClock(ctx context.Context, etcd *pdclient.Etcd) time.Time {
	id, _ := etcd.Value(ctx, ClusterIDKey)
	latest, _ := etcd.Value(ctx, TimestampKey(DecodeUint64(id)))

	_ = etcd.List(ctx, "/ms/", func(key string, value []byte) {
		if strings.HasSuffix(key, "/timestamp") && DecodeUint64(value) > DecodeUint64(latest) {
			latest = value
		}
	})

	return Timestamp(latest)
}

// DecodeUint64 decodes a big-endian number. It returns 0 unless value has 8 bytes.
func DecodeUint64(value []byte) uint64 {
	if len(value) != 8 {
		return 0
	}

	return binary.BigEndian.Uint64(value)
}
