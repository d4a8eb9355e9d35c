package advice

import "testing"

func TestAdviceUnderKubeRun(t *testing.T) {
	const prefix = "ebb kube run basic -n tidb --"

	run := ClusterArgs{Words: prefix, IsKube: true}

	for _, test := range []struct {
		advice Advice
		want   string
	}{
		{Diagnose.On(run, 4).Advice(), prefix + " diagnose -N 4"},
		{OrphansApply.On(run).With(IncludeWait).Advice(), prefix + " orphans apply --include-wait"},
		{CancelOffline.On(run, 4).Advice(), "if the spec keeps the pod: " + prefix + " cancel-offline -N 4"},
		{CheckFirst(ScaleIn.On(run, 4)), "check the scale-in with: " + prefix + " check -N 4"},
		{CheckFirst(ForceRemove.On(run, 4)), kubeSteps},
		{Prune.On(run).Advice(), kubeSteps},
		{PDHealth.On(run).Advice(), kubeSteps},
		{Tiup(run, Text("tiup cluster start")), kubeSteps},
		{Tiup(ClusterArgs{Words: "prod"}, Text("tiup cluster start")), "tiup cluster start"},
	} {
		if got := test.advice.String(); got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}
