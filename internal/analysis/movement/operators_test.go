package movement

import (
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

func TestOperatorIsFutileOnlyIfItWaitsForDeadStore(t *testing.T) {
	dead := cluster.Store{ID: 7, LastHeartbeat: noon.Add(-time.Hour)}
	unconfirmed := dead
	unconfirmed.Doubt = cluster.DoubtResponds

	move := cluster.Operator{Brief: "mv peer: store [4] to [7]"}
	steps := []string{"add learner peer 90 on store 7", "remove peer on store 4"}

	for _, test := range []struct {
		name     string
		store    cluster.Store
		operator cluster.Operator
		want     bool
	}{
		{"dead target", dead, move, true},
		{"Tombstone target", cluster.Store{ID: 7, State: cluster.Tombstone}, move, true},
		{"live target", cluster.Store{ID: 7, LastHeartbeat: noon}, move, false},
		{"silent target that responds", unconfirmed, move, false},
		{"dead source", dead, cluster.Operator{Brief: "mv peer: store [7] to [4]"}, false},
		{"leader transfer", dead, cluster.Operator{Brief: "transfer leader: store 4 to 7"}, false},
		{"the step is running", dead, cluster.Operator{Brief: move.Brief, Steps: steps}, true},
		{"the step is done", dead, cluster.Operator{Brief: move.Brief, Steps: steps, CurrentStep: 1}, false},
	} {
		futile := FindOperatorsOnDeadStores([]cluster.Operator{test.operator}, cluster.Stores{7: &test.store}, noon)
		if got := len(futile) > 0; got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
