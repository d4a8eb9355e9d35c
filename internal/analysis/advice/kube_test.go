package advice

import "testing"

func TestAdviceUnderKubeRun(t *testing.T) {
	const run = "ebb kube run basic -n tidb --"

	for _, test := range []struct {
		advice Advice
		want   string
	}{
		{Diagnose.On(run, 4).Advice(), run + " diagnose -N 4"},
		{OrphansApply.On(run).With(IncludeWait).Advice(), run + " orphans apply --include-wait"},
		{CancelOffline.On(run, 4).Advice(), "if the spec keeps the pod: " + run + " cancel-offline -N 4"},
		{CheckFirst(ScaleIn.On(run, 4)), "check the scale-in with: " + run + " check -N 4"},
		{CheckFirst(ForceRemove.On(run, 4)), kubeSteps},
		{Prune.On(run).Advice(), kubeSteps},
		{PDHealth.On(run).Advice(), kubeSteps},
		{Tiup(run, Text("tiup cluster start")), kubeSteps},
		{Tiup("prod", Text("tiup cluster start")), "tiup cluster start"},
	} {
		if got := test.advice.String(); got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}
