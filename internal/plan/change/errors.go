package change

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// RefusedError reports that a preflight check has failed or was inconclusive. Findings also includes the
// checks that passed.
type RefusedError struct {
	Command  string
	Findings []finding.Finding
}

func (e *RefusedError) Error() string {
	var names []string
	for _, f := range e.blockingFindings() {
		names = lists.AppendNew(names, f.Name)
	}

	text := strings.Join(names, ", ")
	if !e.IsInconclusive() {
		return fmt.Sprintf("%s: refused by %s", e.Command, text)
	}

	if len(e.Findings) == 1 {
		text += ": " + e.Findings[0].Summary
	}

	return fmt.Sprintf("%s: inconclusive: could not check %s", e.Command, text)
}

// IsInconclusive reports whether no check has failed, but at least one was inconclusive.
func (e *RefusedError) IsInconclusive() bool {
	return finding.Verdict(e.Findings) == finding.Inconclusive
}

// Reason returns the summary and first evidence of the first blocking finding, for output that omits the
// plan.
func (e *RefusedError) Reason() string {
	f := e.blockingFindings()[0]
	if len(f.Evidence) > 0 {
		return f.Summary + ": " + f.Evidence[0]
	}

	return f.Summary
}

// Remediation returns the advice for the finding of [RefusedError.Reason].
func (e *RefusedError) Remediation() advice.Advice { return e.blockingFindings()[0].Hint() }

// ForStore returns a refusal with only the findings that concern the given store or the whole cluster, or nil
// if none of them blocks. e may be nil.
func (e *RefusedError) ForStore(id cluster.StoreID) error {
	if e == nil {
		return nil
	}

	return CheckFindings(e.Command, lists.Where(e.Findings, func(f finding.Finding) bool {
		return f.Stores == nil || slices.Contains(f.Stores, id)
	}))
}

// blockingFindings returns the findings that caused the refusal.
func (e *RefusedError) blockingFindings() []finding.Finding {
	verdict := finding.Verdict(e.Findings)
	return lists.Without(e.Findings, func(f finding.Finding) bool {
		return f.Result != verdict || f.Accepted
	})
}

// Hints returns the distinct remediations of the findings that caused the refusal.
func (e *RefusedError) Hints() (fixes []advice.Advice) {
	for _, f := range e.blockingFindings() {
		fixes = advice.AppendNew(fixes, f.Hint())
	}

	return fixes
}

// Hint returns the result of [RefusedError.Hints] as one line, for advice.FromError.
func (e *RefusedError) Hint() advice.Advice { return advice.Join(e.Hints(), "; ") }

// PartialError reports that a plan was only partly applied.
type PartialError struct {
	Command  string
	Outcomes []Outcome
	// Err is the reason why the remaining steps did not complete.
	Err error
}

func (e *PartialError) Error() string {
	done, partly, unknown, all := 0, 0, 0, len(e.Outcomes)
	for i := range e.Outcomes {
		switch o := &e.Outcomes[i]; {
		case o.Result == Done, o.Result == AlreadyDone:
			done++
		case o.Result == Unknown:
			unknown++
		case o.Result == Skipped:
			all--
		case o.partlyApplied:
			partly++
		}
	}

	text := fmt.Sprintf("%s: %d of %s completed", e.Command, done, humanize.Plural(all, "step"))
	for _, rest := range []struct {
		count int
		label string
	}{{partly, "partly applied"}, {unknown, "with an unknown outcome"}, {all - done - partly - unknown, "remaining"}} {
		if rest.count > 0 {
			text += fmt.Sprintf(", %d %s", rest.count, rest.label)
		}
	}

	why := e.Err.Error()
	if errors.Is(e.Err, context.Canceled) {
		why = "interrupted"
	}

	return text + ": " + why
}

func (e *PartialError) Unwrap() error { return e.Err }

// Hint returns how to resume.
func (e *PartialError) Hint() advice.Advice {
	if persistent, ok := errors.AsType[*PersistentError](e.Err); ok {
		return persistent.Hint()
	}

	return advice.Text("to resume, run the same command again; completed steps are skipped")
}

// PersistentError is the failure of a step that will fail again until the operator acts.
type PersistentError struct {
	Err error
	// Remediation replaces the advice to run the same command again.
	Remediation advice.Advice
}

func (e *PersistentError) Error() string { return e.Err.Error() }
func (e *PersistentError) Unwrap() error { return e.Err }

// Hint returns the remediation.
func (e *PersistentError) Hint() advice.Advice { return e.Remediation.Inline() }

// ClusterChangedError reports that the cluster has changed since the plan was made. Changes describes each
// difference.
type ClusterChangedError struct {
	Command string
	Changes []string
}

func (e *ClusterChangedError) Error() string {
	return fmt.Sprintf("%s: the cluster changed after the plan was made: %s", e.Command, strings.Join(e.Changes, "; "))
}

// Hint returns how to get a new plan.
func (e *ClusterChangedError) Hint() advice.Advice {
	return advice.Text("run the command again to create a new plan")
}
