package liveness

import (
	"fmt"
	"testing"
	"time"
)

func TestOnlyEmptyDiskProvesReplacement(t *testing.T) {
	rejection := func(refused, registered int) string {
		return fmt.Sprintf(`duplicated store address: id:%d address:"h:1", already registered by id:%d address:"h:1"`,
			refused, registered)
	}

	for _, test := range []struct {
		name    string
		process Process
		want    bool
	}{
		{"a new store has the address", Process{LastError: rejection(9, 5)}, true},
		{"the new ID starts with the old one", Process{LastError: rejection(51, 5)}, true},
		{"the disk is only unmounted", Process{LastError: rejection(9, 5), Unmounted: "/data"}, false},
		{"the store itself is rejected", Process{LastError: rejection(5, 9)}, false},
		{"another store is registered", Process{LastError: rejection(9, 51)}, false},
		{"another error", Process{LastError: "panic"}, false},
	} {
		if got := test.process.IsReplaced(5); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestOnlyTransientErrorBecomesOutdated(t *testing.T) {
	const transient, permanent = "No space left on device", "Corruption"

	running := func(line string, tries int, age time.Duration) Process {
		return Process{State: "active", Running: true, LastError: line, Tries: tries, Since: noon.Add(-age)}
	}

	for _, test := range []struct {
		name    string
		process Process
		want    bool
	}{
		{"stopped", Process{State: "inactive", LastError: transient}, true},
		{"runs after one failure", running(transient, 1, 0), true},
		{"runs for a minute in a crash loop", running(transient, 2, time.Minute), false},
		{"runs for longer", running(transient, 2, time.Minute+time.Second), true},
		{"stopped with damaged data", Process{State: "inactive", LastError: permanent}, false},
		{"runs with damaged data", running(permanent, 1, time.Hour), false},
	} {
		if got := test.process.IsErrorOutdated(noon); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
