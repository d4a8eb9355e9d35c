package fence

import (
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

// Whatever the values come from, none adds a line to the input of the hook.
func TestHookInput(t *testing.T) {
	hook := Hook{Program: "/bin/true", Timeout: time.Minute}

	for _, name := range []string{"10.0.1.4\nport=10.0.1.1", "a\rb", "a\x00b", "a\u2028b", "a\x1b[2J", ""} {
		if hook.powerOff(t.Context(), name, &cluster.Store{Address: "a:1"}, nil) == nil ||
			hook.powerOff(t.Context(), "a", &cluster.Store{Address: name}, nil) == nil {
			t.Errorf("the hook was run with %q", name)
		}
	}
}
