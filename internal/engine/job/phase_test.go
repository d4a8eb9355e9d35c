package job_test

import (
	"slices"
	"testing"

	"ebb/internal/engine/job"
)

func TestPhaseReachesOnlyItsOwnPath(t *testing.T) {
	reached := map[string][]string{
		"Up":        {"Up"},
		"Offline":   {"Up", "Offline"},
		"Tombstone": {"Up", "Offline", "Tombstone"},
		"Removed":   {"Up", "Offline", "Tombstone", "Removed"},
		"Cancelled": {"Up", "Cancelled"},
		"Fenced":    {"Up", "Fenced"},
	}

	parse := func(name string) (p job.Phase) {
		if err := p.UnmarshalText([]byte(name)); err != nil || p.String() != name {
			t.Fatalf("UnmarshalText(%q) = %v, %v", name, p, err)
		}

		return p
	}

	for name, earlier := range reached {
		for other := range reached {
			if got, want := parse(name).HasReached(parse(other)), slices.Contains(earlier, other); got != want {
				t.Errorf("%s.HasReached(%s) = %v, want %v", name, other, got, want)
			}
		}
	}
}
