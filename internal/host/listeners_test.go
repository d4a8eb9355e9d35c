package host

import (
	"slices"
	"testing"

	"ebb/topology"
)

func TestListenerThatIsListedTwiceCountsOnce(t *testing.T) {
	facts := Facts{Lines: map[string][]string{"listener": {"00000000:4EC0 11", "00000000:4ED4 12", "00000000:4EC0 11"}}}
	in := &topology.Instance{Host: "10.0.1.1", Ports: []int{20160, 20180}}

	if !facts.readListeners(in) || !slices.Equal(facts.Ports, in.Ports) {
		t.Errorf("ports = %v, want %v", facts.Ports, in.Ports)
	}
}
