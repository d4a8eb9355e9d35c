package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/pd/backup"
	"ebb/internal/pd/metadata"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
)

// isClockProblem reports whether a finding of a restore depends on the time.
func isClockProblem(f finding.Finding) bool {
	return f.Risk == metadata.RiskBackupTime || f.Risk == metadata.RiskTimestampJump || f.Risk == riskPDClock
}

// newRestoreAt computes the keys to write from a current reading of PD's clock, which is truncated to a second.
//
// The restored timestamps start at that clock, so they go backwards if it was set back since the loss of PD. The
// only evidence is that the clock has fallen behind the local one, or has lost its lead over the backup host.
// ebb cannot tell which clock is wrong, so the finding is inconclusive.
func (r *restorer) newRestoreAt(clock time.Time) (*metadata.Restore, error) {
	restore, err := metadata.NewRestore(r.backup, clock.Add(time.Second), r.opts.Risks...)
	if err != nil {
		return nil, err
	}

	lead := max(r.backup.ClockLead, 0)

	lag := r.env.Now().Add(lead).Sub(clock)
	if lag <= backup.MaxClockSkew {
		return restore, nil
	}

	accept := advice.FlagAcceptRisk + " " + riskPDClock
	f := finding.Finding{
		Name:     riskPDClock,
		Result:   finding.Inconclusive,
		Summary:  "the clocks of PD and of this machine differ: PD's is " + humanize.Age(lag) + " behind",
		Evidence: []string{"if PD's clock was set back, PD can allocate timestamps twice, which corrupts data"},
		Remediation: advice.Text("correct the wrong clock (NTP), and run the same command again; " +
			"if PD's clock is correct, add " + accept),
		Risk:     riskPDClock,
		Accepted: slices.Contains(r.opts.Risks, riskPDClock),
	}

	if lead > backup.MaxClockSkew {
		f.Summary = fmt.Sprintf("PD's clock may have been set back by %s: it was %s ahead of the backup host",
			humanize.Age(lag), humanize.Age(lead))
		f.Remediation = advice.Text("check the clocks of the PD hosts (NTP); if the clock of the backup host was slow, " +
			"or once PD has been down for more than " + humanize.Age(lag) + ", add " + accept)
	}

	restore.Findings = append(restore.Findings, f)

	return restore, nil
}

// refuseFindings returns a refusal for the first finding that forbids writing the backup, or nil.
func refuseFindings(findings []finding.Finding) error {
	verdict := finding.Verdict(findings)

	for _, f := range findings {
		switch {
		case f.Blocks():
			return refuse(errors.New(f.Summary), "%v", f.Hint())
		case verdict == finding.Inconclusive && f.Result == verdict && !f.Accepted:
			return refuseInconclusive(errors.New(f.Summary), "%v", f.Hint())
		}
	}

	return nil
}

// clockResolution is the largest difference from the local time that a reading of PD's clock cannot prove.
const clockResolution = 2 * time.Second

// observeClock reads PD's clock for now.
func (r *restorer) observeClock(ctx context.Context) {
	var clock time.Time

	if clock, r.clockErr = r.readClock(ctx); r.clockErr != nil {
		return
	}

	if lead := clock.Sub(r.env.Now()); lead.Abs() > clockResolution {
		r.clockLead = lead
	}
}

// now returns the time on PD's clock, or the local time if that clock could not be read.
func (r *restorer) now() time.Time { return r.env.Now().Add(r.clockLead) }

// checkClocks adds the findings that depend on PD's clock to the plan. If the clock cannot be read yet, it
// adds a warning: writeBackup repeats the check before it writes anything.
func (r *restorer) checkClocks() {
	var restore *metadata.Restore

	err := r.clockErr
	if err == nil {
		restore, err = r.newRestoreAt(r.now())
	}

	if err != nil {
		r.addWarning(riskPDClock, "ebb could not read PD's clock, and will check it before it writes the backup: "+err.Error(),
			advice.Text(backup.ClockAdvice))

		return
	}

	r.plan.Findings = append(r.plan.Findings, lists.Where(restore.Findings, isClockProblem)...)

	if r.clockLead > backup.MaxClockSkew {
		r.addWarning(riskPDClock, backup.DescribeSkew(r.env, r.now()), advice.Text(backup.ClockAdvice))
	}
}

// readClock returns the time on the first host of PD, where no PD has to be running. Without a login, it
// returns the time of the new PDs, or else that of the PDs of the topology.
func (r *restorer) readClock(ctx context.Context) (time.Time, error) {
	if r.hosts == nil {
		pd, _, err := r.readTenant(ctx, r.newEndpoints())
		if err != nil && r.loginErr != nil {
			pd, _, err = r.readTenant(ctx, r.sess.Topology.PDEndpoints())
		}

		if err != nil {
			return time.Time{}, err
		}

		return pd.Clock(ctx)
	}

	out, err := r.runOn(ctx, r.pds[0], argv{"date", "+%s"})
	if err != nil {
		return time.Time{}, fmt.Errorf("%s: %w", r.pds[0].ManageHost, err)
	}

	seconds, err := strconv.ParseInt(strings.TrimSpace(out), 10, 64)
	if err != nil {
		return time.Time{}, fmt.Errorf("%s: unexpected output of date: %.200q", r.pds[0].ManageHost, out)
	}

	return time.Unix(seconds, 0), nil
}
