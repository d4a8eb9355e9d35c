package prune

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/host"
	"ebb/internal/host/ownership"
	"ebb/internal/text/validate"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// errNoDeployDir is returned for a store that does not have tiup's directory layout.
var errNoDeployDir = errors.New("PD has no record of its deploy directory")

const (
	// diskAttempts is how often a job tries to read a disk. It is low because each attempt leaves blocked processes
	// on a host whose disk hangs.
	diskAttempts   = 3
	diskRetryDelay = 30 * time.Second
)

// inspectWithRetries is like inspect, but a job that has to clean the host repeats it after a timeout of the disk.
func (td *teardown) inspectWithRetries(ctx context.Context) (host.Runner, error) {
	mayRetry := td.planner.Approved && td.cleanup() != job.CleanupNever

	for attempt := 1; ; attempt++ {
		runner, err := td.inspect(ctx)
		if !errors.Is(err, ownership.ErrDiskTimeout) || !mayRetry || attempt == diskAttempts {
			return runner, err
		}

		if td.Cluster.Sleep(ctx, diskRetryDelay) != nil {
			return runner, err
		}
	}
}

// inspect gathers the facts and the ownership evidence for everything that is to be removed. It returns a
// non-nil runner if the login succeeded, even with an error.
func (td *teardown) inspect(ctx context.Context) (host.Runner, error) {
	if td.successor != nil {
		return nil, fmt.Errorf("%s now uses its address", td.successor)
	}

	h, err := td.Connect(ctx)
	if err != nil {
		return nil, err
	}

	if td.Instance.Unit == "" {
		if err := td.findInstance(ctx, h); err != nil {
			return h, err
		}
	}

	// A hung disk would delay the next steps by minutes. Neither a dead store nor a removal without deletions waits for it.
	if td.cleanup() == job.CleanupNever || td.isDead() {
		facts, err := td.Inspect(ctx, h, host.InspectProcesses)
		if err != nil {
			return h, err
		}

		if facts.HasDiskTimedOut() {
			return h, ownership.ErrDiskTimeout
		}
	}

	now := td.planner.counts.StoreList
	if now.Stores == nil { // checkDrained is inconclusive in this case
		now = td.Cluster.SnapshotStores()
	}

	if err := td.inspectOwnership(ctx, h, now); err != nil {
		return h, err
	}

	args := slices.Clone(td.deletionPlan.ExporterUnits)

	for _, root := range td.DeletedDirs() {
		args = append(args, lists.Map(entriesOf(td.dirsIn(root)), ownership.EntriesArg)...)
		args = append(args, "="+root)
	}

	for _, dir := range slices.Concat(td.deletionPlan.Others, td.dataDirs(), td.recordedOldCopies(), td.Instance.MasterKeyFiles) {
		args = append(args, "="+dir)
	}

	td.facts, err = td.Inspect(ctx, h, host.InspectSizes, args...)

	return h, err
}

// isDead reports whether the store has not left, and cannot vote.
func (td *teardown) isDead() bool {
	s := td.Cluster.Snap.Store(td.StoreID)
	return !s.Gone() && !td.Cluster.Snap.Can(s, cluster.Vote)
}

// findScript prints the unit and the data directories of the store deployed in $1. It reads TiKV's start
// script and TiFlash's configuration.
const findScript = `for f in /etc/systemd/system/*.service "$HOME"/.config/systemd/user/*.service; do
  [ ! -f "$f" ] || ! grep '^ExecStart=' "$f" | grep -qF -- "$1/scripts/" || printf 'unit\t%s\n' "${f##*/}"
done
for f in "$1"/scripts/run_*.sh; do
  [ ! -f "$f" ] || sed -n 's/.*--data-dir[= ]*"\{0,1\}\([^" ]*\).*/data\t\1/p' "$f"
done
[ ! -f "$1/conf/tiflash.toml" ] || sed -n -e 's/^path *= *"\(.*\)".*/data\t\1/p' \
  -e '/^ *dir *= *\[/{s/[][" ]//g;s/^dir=/data\t/p}' "$1/conf/tiflash.toml"
[ ! -d "$1" ] || ls "$1"/scripts/run_*.sh >/dev/null 2>&1 || echo unknown
echo end`

// findInstance discovers the unit and the data directories of a store outside the topology. If the host
// has no unit for the store, it assumes tiup's default name.
func (td *teardown) findInstance(ctx context.Context, h host.Runner) error {
	if td.Instance.DeployDir == "" {
		return errNoDeployDir
	}

	find := td.Script("find-files", "", findScript, td.Instance.DeployDir)
	find.ReadOnly = true

	out, err := h.Run(ctx, find)
	if err != nil {
		return err
	}

	if !strings.HasSuffix(out, "end\n") {
		return fmt.Errorf("find %s on its host: incomplete response: %q", td.Instance.ID, out)
	}

	td.Instance.Unit = td.DefaultUnit()

	for line := range strings.Lines(out) {
		switch kind, value, _ := strings.Cut(strings.TrimSpace(line), "\t"); kind {
		case "unit":
			if validate.Unit(value) == nil {
				td.Instance.Unit = value
			}

		case "unknown":
			td.refuse("paths",
				td.Instance.DeployDir+" contains no tiup scripts, so ebb cannot locate the data", advice.Advice{})

		case "data":
			for dir := range strings.SplitSeq(value, ",") {
				if dir = path.Clean(dir); validate.Path(dir) == nil {
					td.Instance.DataDirs = append(td.Instance.DataDirs, dir)
				}
			}
		}
	}

	td.selectDeletions()

	return nil
}
