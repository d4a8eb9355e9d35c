package pdhealth

import (
	"fmt"

	"ebb/internal/text/humanize"
)

// nearQuota is the share of the quota from which ebb warns.
const nearQuota = 0.8

// Database is the space that etcd uses on one member, in bytes. A value that could not be read is 0.
type Database struct {
	// Size is the size of the database file, which etcd compares with the quota.
	Size int64 `json:"size_bytes,omitempty"`
	// InUse is the part of the file that holds keys and their history. Defragmentation frees the rest.
	InUse int64 `json:"in_use_bytes,omitempty"`
	// Quota is the file size at which PD stops accepting writes.
	Quota int64 `json:"quota_bytes,omitempty"`
}

// IsNearQuota reports whether the file has reached 80% of a known quota.
func (d Database) IsNearQuota() bool {
	return d.Quota > 0 && float64(d.Size) >= nearQuota*float64(d.Quota)
}

// Fragmentation returns the share of the file that is free, from 0 to 1.
func (d Database) Fragmentation() float64 {
	if d.InUse == 0 || d.InUse >= d.Size {
		return 0
	}

	return float64(d.Size-d.InUse) / float64(d.Size)
}

// DescribeQuota returns text such as "85% of its quota (6.8 GiB of 8 GiB)". The quota must be known.
func (d Database) DescribeQuota() string {
	return fmt.Sprintf("%s of its quota (%s of %s)", humanize.Percent(float64(d.Size)/float64(d.Quota)),
		humanize.FormatBytes(uint64(d.Size)), humanize.FormatBytes(uint64(d.Quota)))
}

// QuotaConsequence is the evidence of each warning about the quota.
const QuotaConsequence = "at the quota, PD stops accepting writes and allocating timestamps, which stops TiDB"
