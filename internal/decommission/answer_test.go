package decommission

import (
	"context"
	"slices"
	"testing"

	"ebb/internal/cluster"
)

func TestAskMachine(t *testing.T) {
	const ssh, store, status = "10.0.0.4:22", "10.0.0.4:20160", "10.0.0.4:20180"
	for _, tt := range []struct {
		name  string
		ports map[string]PortState
		want  cluster.Answer
		why   []string
	}{
		{
			"off",
			map[string]PortState{ssh: PortSilent, store: PortSilent},
			cluster.No,
			[]string{ssh + " does not answer", store + " does not answer"},
		},
		{
			"only SSH accepts",
			map[string]PortState{ssh: PortOpen, store: PortSilent, status: PortClosed},
			cluster.Yes,
			[]string{ssh + " accepts connections"},
		},
		{
			"up, and nothing runs",
			map[string]PortState{ssh: PortClosed, store: PortSilent},
			cluster.Yes,
			[]string{ssh + " refuses connections"},
		},
		{
			"one name is not found",
			map[string]PortState{ssh: PortSilent, store: PortUnknown},
			cluster.CannotTell,
			[]string{"could not ask " + store},
		},
		{
			"one name is not found, another answers",
			map[string]PortState{ssh: PortUnknown, store: PortClosed},
			cluster.Yes,
			[]string{store + " refuses connections"},
		},
		{"no address", nil, cluster.CannotTell, []string{"no address of the machine is known"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var addresses []string
			for _, address := range []string{ssh, store, status} {
				if _, known := tt.ports[address]; known {
					addresses = append(addresses, address)
				}
			}

			got := AskMachine(t.Context(), func(_ context.Context, address string) PortState { return tt.ports[address] }, addresses, nil)
			if got.Answer != tt.want || !slices.Equal(got.Why, tt.why) {
				t.Errorf("AskMachine() = %s, %q, want %s, %q", got.Answer, got.Why, tt.want, tt.why)
			}
		})
	}
}

// Where no store answers that lives, the silence of a machine proves nothing.
func TestAskMachineFromElsewhere(t *testing.T) {
	for other, want := range map[PortState]cluster.Answer{
		PortOpen:    cluster.No,
		PortClosed:  cluster.No,
		PortSilent:  cluster.CannotTell,
		PortUnknown: cluster.CannotTell,
	} {
		ports := map[string]PortState{"10.0.0.4:22": PortSilent, "10.0.0.1:20160": other}
		got := AskMachine(t.Context(), func(_ context.Context, address string) PortState { return ports[address] },
			[]string{"10.0.0.4:22"}, []string{"10.0.0.1:20160"})
		if got.Answer != want {
			t.Errorf("a live store is %v: %s, %q", other, got.Answer, got.Why)
		}
	}
}
