package limits

import (
	"errors"
	"time"

	"ebb/pdclient/cluster"
)

const (
	// Interval is the time between two reconciliations by a running process.
	Interval = 5 * time.Second
	// TTL is how long PD keeps a limit that a running process has set.
	TTL = 3 * time.Minute
	// RenewAfter is the age at which such a limit is set again.
	RenewAfter = time.Minute
)

// Stopped is the rate that stops a migration. PD's API rejects 0, and PD's scheduler treats 0 as unlimited.
// A few Regions still leave: those in flight, and those that the token bucket has room for.
const Stopped = 0.001

// Cause is why ebb changes a limit.
type Cause string

// The causes.
const (
	Paused   Cause = "pause"
	Cordoned Cause = "cordon"
	Tuned    Cause = "speed"
)

// causes lists the causes, the highest priority first.
var causes = []Cause{Paused, Cordoned, Tuned}

// Key names one of the two limits of a store.
type Key struct {
	Store cluster.StoreID   `json:"store_id"`
	Type  cluster.LimitType `json:"type"`
}

// Limit is a store limit that differs from the configured one.
type Limit struct {
	Key
	// Rate is in peers a minute.
	Rate  float64 `json:"rate"`
	Cause Cause   `json:"cause"`
	// Until is when PD drops the limit, on PD's clock.
	Until time.Time `json:"until"`
}

// IsLowered reports whether the limit slows PD down.
func (l Limit) IsLowered() bool { return l.Cause != Tuned }

// ErrNoTTL is returned by [CheckSupported] for a PD on which a lowered limit stays until it is restored.
var ErrNoTTL = errors.New("store limits cannot expire in this PD version, so ebb lowers none")

// CheckSupported returns an error if ebb cannot lower a limit with a TTL. ebb never lowers one without a TTL: after
// a crash, that limit would block repairs for good.
func CheckSupported(snap *cluster.Snapshot) error {
	switch {
	case isVersion2(snap):
		return errors.New("with store-limit-version v2, PD has no store limits that ebb can lower")
	case snap.Unread[cluster.FieldPDVersion] != nil:
		return errors.New("ebb could not read PD's version, which determines whether store limits can expire")
	case !cluster.ParseRelease(snap.PDVersion).HasLimitTTL():
		return ErrNoTTL
	}

	return nil
}

// isVersion2 reports whether PD runs with store-limit-version v2, in which it neither lists nor applies limits.
func isVersion2(snap *cluster.Snapshot) bool {
	return snap.Schedule != nil && snap.Schedule.StoreLimitVersion == "v2"
}

// FormatTime formats t in the zone of now.
func FormatTime(t, now time.Time) string {
	return t.In(now.Location()).Format("Mon 2006-01-02 15:04 MST")
}
