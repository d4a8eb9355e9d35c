package defrag

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"ebb/internal/text/humanize"
	"ebb/pdclient"
)

// The values can have gigabytes, so their size is estimated from samples.
const (
	sampledPrefixes  = 50 // those with the most keys
	samplesPerPrefix = 8
	reportedPrefixes = 3
)

// prefixUsage is the space that the keys with a common prefix use.
type prefixUsage struct {
	prefix string
	keys   int
	bytes  int64
	// samples has every stride-th key. The stride doubles when there are too many samples.
	samples []string
	stride  int
}

func (u *prefixUsage) add(key string) {
	if u.keys%u.stride == 0 {
		u.samples = append(u.samples, key)
	}

	u.keys++

	if len(u.samples) == 2*samplesPerPrefix {
		for i := range samplesPerPrefix {
			u.samples[i] = u.samples[2*i]
		}

		u.samples, u.stride = u.samples[:samplesPerPrefix], 2*u.stride
	}
}

// prefixOf returns the directory of a key, at most three levels deep, such as "/tidb/cdc/default/". For a
// key without a directory, it returns the start of the key.
func prefixOf(key string) string {
	parts := strings.SplitAfterN(key, "/", 5)
	if len(parts) == 1 {
		return key[:min(len(key), 5)]
	}

	return strings.Join(parts[:len(parts)-1], "")
}

// describeContents names the key prefixes that use the most space.
func (d *defragmenter) describeContents(ctx context.Context, m Member) string {
	ctx, cancel := context.WithTimeout(ctx, d.settleTimeout())
	defer cancel()

	usages, err := estimateUsage(ctx, m.client.Etcd())
	if err != nil {
		return "ebb could not read which keys fill it: " + err.Error()
	}

	var parts []string
	for _, u := range usages[:min(len(usages), reportedPrefixes)] {
		parts = append(parts, fmt.Sprintf("%.80q (%s %s, about %s)",
			u.prefix, humanize.Count(u.keys), humanize.PluralWord(u.keys, "key", "keys"), formatBytes(u.bytes)))
	}

	return "the largest key prefixes are " + strings.Join(parts, ", ")
}

// estimateUsage returns the usage of the prefixes with the most keys, largest first.
func estimateUsage(ctx context.Context, etcd *pdclient.Etcd) ([]*prefixUsage, error) {
	byPrefix := make(map[string]*prefixUsage)

	err := etcd.KeyNames(ctx, func(key string) {
		prefix := prefixOf(key)
		if byPrefix[prefix] == nil {
			byPrefix[prefix] = &prefixUsage{prefix: prefix, stride: 1}
		}

		byPrefix[prefix].add(key)
	})
	if err != nil {
		return nil, err
	}

	usages := slices.SortedFunc(maps.Values(byPrefix), func(a, b *prefixUsage) int {
		return cmp.Or(cmp.Compare(b.keys, a.keys), cmp.Compare(a.prefix, b.prefix))
	})
	usages = usages[:min(len(usages), sampledPrefixes)]

	for _, u := range usages {
		for _, key := range u.samples {
			value, err := etcd.Value(ctx, key)
			if err != nil {
				return nil, err
			}

			u.bytes += int64(len(key) + len(value))
		}

		u.bytes = u.bytes * int64(u.keys) / int64(len(u.samples))
	}

	slices.SortStableFunc(usages, func(a, b *prefixUsage) int { return cmp.Compare(b.bytes, a.bytes) })

	return usages, nil
}
