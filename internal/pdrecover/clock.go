package pdrecover

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"ebb/internal/advice"
	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/metadata"
	"ebb/internal/session"
)

// maxClockSkew is how much the clocks of PD and of this machine may differ without a warning.
const maxClockSkew = 10 * time.Second

const checkPDClocks = "check the clocks of the PD hosts (NTP), because PD's timestamps depend on them"

// describeSkew returns a warning if the time on PD's clock is far from the local time, and otherwise "".
// Backups and restores use only PD's clock, so this is the only sign that it is wrong.
func describeSkew(env *session.Env, clock time.Time) string {
	skew := clock.Sub(env.Now()).Abs()
	if skew <= maxClockSkew {
		return ""
	}

	return fmt.Sprintf("the clocks of PD and of this machine differ by %s; ebb uses PD's clock", humanize.Age(skew))
}

// warnOfSkew prints the result of describeSkew for a session that has reached PD.
func warnOfSkew(sess *session.Session) {
	if text := describeSkew(&sess.Env, sess.Now()); text != "" {
		sess.Env.Warnf("%s", text)
		sess.Env.Hintf("%s", checkPDClocks)
	}
}

// isClockProblem reports whether a finding of a restore depends on the time.
func isClockProblem(f finding.Finding) bool {
	return f.Risk == metadata.RiskBackupTime || f.Risk == metadata.RiskTimestampJump
}

// newRestoreAt computes the keys to write from a reading of PD's clock, which is truncated to a second.
func (r *restorer) newRestoreAt(clock time.Time) (*metadata.Restore, error) {
	return metadata.NewRestore(r.backup, clock.Add(time.Second), r.opts.Risks...)
}

// checkClocks adds the findings that depend on PD's clock to the plan. If the clock cannot be read yet, it
// adds a warning: writeBackup repeats the check before it writes anything.
func (r *restorer) checkClocks(ctx context.Context) {
	var restore *metadata.Restore

	clock, err := r.readClock(ctx)
	if err == nil {
		restore, err = r.newRestoreAt(clock)
	}

	if err != nil {
		r.addWarning("pd-clock", "ebb could not read PD's clock, and will check it before it writes the backup: "+err.Error(),
			advice.Text(checkPDClocks))

		return
	}

	r.plan.Findings = append(r.plan.Findings, lists.Where(restore.Findings, isClockProblem)...)

	if text := describeSkew(r.env, clock); text != "" {
		r.addWarning("pd-clock", text, advice.Text(checkPDClocks))
	}
}

// readClock returns the time on the first host of PD, where no PD has to be running. Without a login, it
// returns the time of the new PDs.
func (r *restorer) readClock(ctx context.Context) (time.Time, error) {
	if r.hosts == nil {
		pd, _, err := r.readTenant(ctx, r.newEndpoints())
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
