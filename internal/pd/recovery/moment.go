package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/google/renameio/v2"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/pd/backup"
	"ebb/internal/pd/metadata"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/text/shellword"
)

// latestMoment is the value of RestoreOptions.Until that explicitly selects all changes.
const latestMoment = "latest"

// parseMoment parses RestoreOptions.Until. now is the time on PD's clock. It returns the zero time for all changes.
func parseMoment(text string, now time.Time) (time.Time, error) {
	if text == "" || text == latestMoment {
		return time.Time{}, nil
	}

	const hint = `use 2026-12-21T14:05:00+08:00, "2026-12-21 14:05:00" in local time, or "10m ago"`

	if d, err := time.ParseDuration(strings.TrimPrefix(strings.TrimSuffix(text, " ago"), "-")); err == nil && d > 0 {
		return now.Add(-d), nil
	}

	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04"} {
		moment, err := time.ParseInLocation(layout, strings.Replace(text, " ", "T", 1), now.Location())

		switch {
		case err != nil, moment.IsZero():
		case moment.After(now):
			return time.Time{}, failure.InvalidInput.New(fmt.Sprintf("%s %s is in the future: the time is now %s",
				advice.FlagUntil, text, metadata.FormatTime(now)), hint)
		default:
			return moment, nil
		}
	}

	return time.Time{}, failure.InvalidInput.New(fmt.Sprintf("%s %q is not a valid time", advice.FlagUntil, text), hint)
}

// unfinishedRestore is stored on this machine while a restore to an earlier moment runs. Without it, a
// second run of "10m ago" would select a later moment, which can include the change that is to be undone.
type unfinishedRestore struct {
	Until   string    `json:"until"` // as the user wrote it
	Moment  time.Time `json:"moment"`
	Started time.Time `json:"started"`
}

// unfinishedLifetime limits the effect of a restore that was abandoned, or finished from another machine.
const unfinishedLifetime = 24 * time.Hour

func (r *restorer) unfinishedPath(clusterID uint64) string {
	return filepath.Join(r.env.StateDir, fmt.Sprintf("restore-%d.json", clusterID))
}

// resumeMoment returns the moment of an interrupted restore if this run repeats it, and otherwise until.
func (r *restorer) resumeMoment(clusterID uint64, until time.Time) (time.Time, error) {
	var saved unfinishedRestore

	path := r.unfinishedPath(clusterID)

	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return until, nil
	}

	if err == nil {
		err = state.Unmarshal(text, &saved)
	}

	switch {
	case err != nil:
		return until, refuseInconclusive(fmt.Errorf("read the moment of an interrupted restore from %s: %w", path, err),
			"delete the file, and specify the moment with "+advice.FlagUntil)

	case r.env.Now().Sub(saved.Started) > unfinishedLifetime:
		return until, nil

	case r.opts.Until == saved.Until:
		r.env.Notef("resuming the restore to %s", metadata.FormatTime(saved.Moment))
		return saved.Moment, nil

	case r.opts.Until == "":
		return until, refuse(fmt.Errorf("a restore to %s was interrupted", metadata.FormatTime(saved.Moment)),
			"to resume: %s; to restore all changes instead: %s",
			r.commandFor(metadata.FormatTime(saved.Moment)), r.commandFor(latestMoment))
	}

	return until, nil
}

// saveMoment stores the moment for resumeMoment. A restore of all changes needs none.
func (r *restorer) saveMoment() error {
	if r.until.IsZero() {
		return r.deleteMoment()
	}

	text, err := state.Marshal(unfinishedRestore{Until: r.opts.Until, Moment: r.until, Started: r.env.Now()})
	if err != nil {
		return err
	}

	return renameio.WriteFile(r.unfinishedPath(r.restore.ClusterID), text, 0o600)
}

func (r *restorer) deleteMoment() error {
	if err := os.Remove(r.unfinishedPath(r.restore.ClusterID)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	return nil
}

// commandFor returns the command line that restores the same backups up to another moment.
func (r *restorer) commandFor(until string) advice.Advice {
	var args []string

	if r.opts.File != "" {
		args = append(args, advice.FlagBackup, r.opts.File)
	} else if r.opts.Dir != "" {
		args = append(args, advice.FlagDir, r.opts.Dir)
	}

	if r.opts.PortOffset != DefaultPortOffset {
		args = append(args, advice.FlagPortOffset, strconv.Itoa(r.opts.PortOffset))
	}

	command := advice.PDRestore.On(r.sess.ClusterArgs)
	if id := r.sess.Options.ClusterID; id != 0 {
		command = command.With(advice.ClusterID(id))
	}

	return advice.New("%v %s", command, shellword.Join(append(args, advice.FlagUntil, until)...))
}

// findPoint reads the state to restore. clusterID is 0 if this machine does not know the cluster.
func (r *restorer) findPoint(clusterID uint64) (point *metadata.Point, err error) {
	if r.until, err = parseMoment(r.opts.Until, r.now()); err != nil {
		return nil, err
	}

	var files []string

	if r.opts.File == "" {
		if files, err = findBackups(cmp.Or(r.opts.Dir, backup.DefaultDir(r.env)), clusterID); err != nil {
			return nil, err
		}

		clusterID = metadata.ClusterOf(files[0])
	} else {
		// Later files only raise the IDs and timestamps further, so they are optional.
		files, _ = metadata.List(filepath.Dir(r.opts.File), 0)
		clusterID = metadata.ReadClusterID(r.opts.File)
	}

	if r.until, err = r.resumeMoment(clusterID, r.until); err != nil {
		return nil, err
	}

	point, err = metadata.FindPoint(files, r.opts.File, r.until)
	if missing, ok := errors.AsType[*metadata.MomentError](err); ok {
		return nil, r.explainMoment(missing)
	}

	return point, err
}

// explainMoment adds the commands for the nearest moments that can be restored.
func (r *restorer) explainMoment(err *metadata.MomentError) error {
	var ways []advice.Advice

	if !err.Before.IsZero() {
		ways = append(ways, advice.New("to restore the last moment before that: %v", r.commandFor(metadata.FormatTime(err.Before))))
	}

	if !err.After.IsZero() {
		ways = append(ways, advice.New("to restore the first moment after that: %v", r.commandFor(metadata.FormatTime(err.After))))
	}

	hint := advice.Join(ways, "; ").Or(advice.Text("choose another backup with " + advice.FlagBackup))

	if err.IsTooEarly {
		return failure.InvalidInput.Wrap(err, "%v", hint)
	}

	return refuse(err, "%s", hint)
}

// maxListedChanges is the number of later changes that are listed without RestoreOptions.Verbose.
const maxListedChanges = 30

// reportLaterChanges lists the changes that the restore omits, and adds warnings for them and for damaged files.
func (r *restorer) reportLaterChanges(p *metadata.Point) {
	for _, damage := range p.Damage {
		r.addWarning("damaged-backup", damage.Error(),
			advice.Text("check for missing changes to stores, placement rules and settings"))
	}

	switch {
	case r.until.IsZero():
	case r.clockErr != nil:
		r.env.Notef("the times of a backup are from PD's clock, which ebb could not read. "+
			"If that clock differs from yours, adjust %s", advice.FlagUntil)
	default:
		r.env.Notef("the times of a backup and of %s are from PD's clock", advice.FlagUntil)
	}

	moment, end := metadata.FormatTime(p.Moment), metadata.FormatTime(p.End)

	if len(p.Later) == 0 {
		r.env.Notef("the backup is known to be complete up to %s. It has no changes after the restored moment", end)
		return
	}

	r.env.Notef("the backup is known to be complete up to %s. These changes will not be restored:", end)

	for i, c := range p.Later {
		if i == maxListedChanges && !r.opts.Verbose {
			r.env.Notef("and %d more (-v lists them)", len(p.Later)-i)
			break
		}

		r.env.Notef("%s %s", metadata.FormatTime(c.Before), c.Text)
	}

	r.env.Notef("to restore the state just before a change, pass its time to %s", advice.FlagUntil)
	r.addWarning("later-changes",
		fmt.Sprintf("the restore will omit %s after %s", humanize.CountWithNoun(len(p.Later), "change"), moment),
		advice.New("repeat the changes that you want to keep before you run %v", advice.PDResume.On(r.sess.ClusterArgs)))
}
