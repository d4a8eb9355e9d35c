package backup

import (
	"fmt"
	"time"

	"ebb/internal/session"
	"ebb/internal/text/humanize"
)

// MaxClockSkew is how much the clocks of PD and of this machine may differ without a finding.
const MaxClockSkew = 10 * time.Second

// ClockAdvice is the advice for a clock of PD that may be wrong.
const ClockAdvice = "check the clocks of the PD hosts (NTP), because PD's timestamps depend on them"

// DescribeSkew returns a warning if the time on PD's clock is far from the local time, and otherwise "".
// Backups and restores use only PD's clock, so this is the only sign that it is wrong.
func DescribeSkew(env *session.Env, clock time.Time) string {
	skew := clock.Sub(env.Now()).Abs()
	if skew <= MaxClockSkew {
		return ""
	}

	return fmt.Sprintf("the clocks of PD and of this machine differ by %s; ebb uses PD's clock", humanize.Age(skew))
}

// warnOfSkew prints the result of DescribeSkew for a session that has reached PD.
func warnOfSkew(sess *session.Session) {
	if text := DescribeSkew(&sess.Env, sess.Now()); text != "" {
		sess.Env.Warnf("%s", text)
		sess.Env.Hintf("%s", ClockAdvice)
	}
}
