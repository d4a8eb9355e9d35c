package backup

import (
	"cmp"
	"context"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/pd/metadata"
	"ebb/internal/session"
	"ebb/pdclient"
)

// RecordOptions are the options of [Record].
type RecordOptions struct {
	// Dir and Keep are as in [Save].
	Dir  string
	Keep time.Duration
	// Every is the time between two snapshots.
	Every time.Duration
	// Open opens the cluster. It is called for each snapshot, because the PD members can change.
	Open func() (*session.Session, error)
	// Use is called with the session that is recorded, which need not be the one that was opened last.
	Use func(*session.Session)
	// Saved is called for each snapshot.
	Saved func(metadata.Contents) error
}

// Record saves snapshots of PD's metadata and the changes between them until ctx ends. It returns an error
// only if the cluster cannot be opened at the start, or if another process records it in the same directory.
func Record(ctx context.Context, opts RecordOptions) error {
	sess, err := opts.Open()
	if err != nil {
		return err
	}

	env, isFirst, hasSaved := &sess.Env, true, false

	recorder := metadata.Recorder{
		Dir: cmp.Or(opts.Dir, DefaultDir(env)), Every: opts.Every, Keep: opts.Keep,
		Now: func() time.Time { return sess.Now() }, Sleep: env.Sleep,
		Warnf: func(format string, args ...any) { warnWithHints(env, format, args...) },
		Saved: func(saved metadata.Contents) error {
			if !hasSaved {
				hasSaved = true
				rememberDir(env, opts.Dir)
				warnOfSkew(sess)
			}

			return opts.Saved(saved)
		},
		Connect: func() *pdclient.Client {
			if isFirst {
				isFirst = false
			} else if reopened, err := opts.Open(); err != nil { // it has the current members and certificates
				env.Warnf("%v; using the known PD members", err)
			} else if !hasSaved || isSameCluster(ctx, reopened, sess) { // an empty PD has a temporary cluster ID
				sess = reopened
			}

			opts.Use(sess)

			return sess.PD
		},
	}

	if err := recorder.Run(ctx); err != nil {
		return failure.Locked.Wrap(err, "stop the other process, or choose another directory with "+advice.FlagDir)
	}

	return nil
}

// reconnectTimeout bounds the first request of a new connection, during which the recorder saves nothing. It leaves
// time to try another member if the first drops packets.
const reconnectTimeout = 5 * time.Second

// isSameCluster reports whether a new connection reaches the cluster of the current one.
func isSameCluster(ctx context.Context, reopened, current *session.Session) bool {
	ctx, cancel := context.WithTimeout(ctx, reconnectTimeout)
	defer cancel()
	defer reopened.PD.Close()

	_, err := reopened.PD.Members(ctx)

	return err == nil && reopened.ClusterID() == current.ClusterID()
}

// warnWithHints prints a warning, and the hints of the errors among its arguments.
func warnWithHints(env *session.Env, format string, args ...any) {
	env.Warnf(format, args...)

	for _, arg := range args {
		if err, ok := arg.(error); ok {
			for _, hint := range failure.Hints(err) {
				env.Hintf("%s", hint)
			}
		}
	}
}
