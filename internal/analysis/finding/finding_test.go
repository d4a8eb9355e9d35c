package finding_test

import (
	"testing"

	"ebb/internal/analysis/finding"
	"ebb/pdclient/cluster"
)

func TestKeyCovers(t *testing.T) {
	t.Parallel()

	key := func(variant string, stores ...cluster.StoreID) finding.Key {
		f := finding.Finding{Name: "fault-tolerance", Variant: variant, Concerns: stores}
		return f.Key()
	}

	accepted := key("zone", 6, 4, 5)

	for _, tt := range []struct {
		name  string
		later finding.Key
		want  bool
	}{
		{"same stores", key("zone", 4, 5, 6), true},
		{"one of the stores", key("zone", 5), true},
		{"a further store", key("zone", 5, 7), false},
		{"another variant", key("host", 5), false},
	} {
		if got := accepted.Covers(tt.later); got != tt.want {
			t.Errorf("%s: %v covers %v = %t, want %t", tt.name, accepted, tt.later, got, tt.want)
		}
	}
}
