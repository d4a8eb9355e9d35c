package session

import (
	"context"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/state"
	"ebb/internal/state/pdkeys"
	"ebb/pdclient/cluster"
)

// restoredText describes the condition of a cluster between ebb pd restore and ebb pd resume.
const restoredText = "PD was restored from a backup: scheduling is halted, and PD may still lack stores and Regions"

// restoreCheckTimeout bounds WarnIfRestored, which only adds a warning to the result of a command.
const restoreCheckTimeout = time.Second

// IsAwaitingResume reports whether scheduling is paused because PD was restored from a backup. It is false if
// that cannot be read. It sends a request only if the snapshot shows that scheduling is stopped.
func (c *Conn) IsAwaitingResume(ctx context.Context, snap *cluster.Snapshot) bool {
	if conf := snap.Schedule; conf == nil || !conf.HaltScheduling && conf.ReplicaScheduleLimit > 0 {
		return false
	}

	return c.hasSavedScheduling(ctx)
}

// hasSavedScheduling reports whether PD has the key that ebb pd resume deletes. It is false after an error.
func (c *Conn) hasSavedScheduling(ctx context.Context) bool {
	saved, _ := c.PD.Keys().Value(ctx, pdkeys.SchedulingKey)
	return saved != nil
}

// WarnIfRestored warns, once, if PD was restored and has not resumed. [Session.ReadOnce] does the same, so
// only a command that reads no snapshot needs it.
func (sess *Session) WarnIfRestored(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, restoreCheckTimeout)
	defer cancel()

	sess.setRestored(sess.hasSavedScheduling(ctx), false)
}

// setRestored records the condition, and warns when it begins, unless the command has a finding for it.
func (sess *Session) setRestored(isRestored, hasFinding bool) {
	if was := sess.isRestored.Swap(isRestored); isRestored && !was && !hasFinding && !sess.isReloaded {
		sess.Env.Warnf("%s", restoredText)
		sess.Env.Hintf("%s", sess.resumeHint())
	}
}

func (c *Conn) resumeHint() advice.Advice {
	return advice.New("when the stores are back, resume scheduling: %v", advice.PDResume.On(c.ClusterArgs))
}

// RestoreNotes returns the warning of [Session.WarnIfRestored] with its hint, for the notes of a JSON
// document. It returns nil if the session has not seen an unfinished restore.
func (c *Conn) RestoreNotes() []string {
	if !c.isRestored.Load() {
		return nil
	}

	return []string{restoredText + "; " + c.resumeHint().Line()}
}

// ReadAwaitsResume reads whether PD was restored, and ebb pd resume has not completed.
func (c *Conn) ReadAwaitsResume(ctx context.Context) (bool, error) {
	saved, err := state.Get(ctx, c.State, pdkeys.SchedulingKey)
	return saved != nil, err
}

// ReadRestoreMark returns a text that differs after each restore of PD. It is "" if PD was never restored.
func (c *Conn) ReadRestoreMark(ctx context.Context) (string, error) {
	mark, err := state.Get(ctx, c.State, pdkeys.RestoredKey)
	return string(mark), err
}
