package recovery

import (
	"ebb/internal/analysis/advice"
	"ebb/internal/pd/metadata"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// ManualSteps are the steps of a restore as shell commands, for an operator to run.
type ManualSteps struct {
	// User is the account that runs the commands on the hosts.
	User  string
	Steps []ManualStep
}

// ManualStep is a step that must finish on all hosts before the next one starts.
type ManualStep struct {
	Text string
	// IsLocal is set for the step that ebb runs on this machine. It has no scripts.
	IsLocal bool
	Scripts []HostScript
}

// HostScript is a script for a POSIX shell, and the hosts to run it on.
type HostScript struct {
	Hosts  []string
	Script string
}

// reportManualSteps reports the steps from first on as [ManualSteps].
func (r *restorer) reportManualSteps(first int) {
	manual := ManualSteps{User: "root"}
	if r.sess.HasUserUnits() {
		manual.User = r.sess.Topology.User
	}

	if first == stepStop {
		manual.Steps = append(manual.Steps, r.newManualStep(
			"mount PD's disk. A host that prints more than 0 still has PD's data: start PD there instead",
			(*restorer).countData))
	}

	for _, step := range restoreSteps[first:] {
		manual.Steps = append(manual.Steps, r.newManualStep(step.text, step.commands))
	}

	r.opts.ShowManualSteps(manual)
}

// newManualStep groups the hosts that have the same commands.
func (r *restorer) newManualStep(text string, commands func(*restorer, *topology.Instance) []argv) ManualStep {
	if commands == nil {
		if !r.until.IsZero() {
			text += ", with " + advice.FlagUntil + " " + metadata.FormatTime(r.until)
		}

		return ManualStep{Text: text, IsLocal: true}
	}

	script := func(pd *topology.Instance) string {
		return humanize.Join(commands(r, pd), " &&\n") // a PD must not start if its port was not changed
	}

	step := ManualStep{Text: text}

	for _, group := range lists.Groups(r.pds, script) {
		hosts := lists.Map(group, func(pd *topology.Instance) string { return pd.ManageHost })
		step.Scripts = append(step.Scripts, HostScript{Hosts: hosts, Script: script(group[0])})
	}

	return step
}
