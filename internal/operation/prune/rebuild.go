package prune

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/reconcile"
	"ebb/internal/host"
	"ebb/internal/host/ownership"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// This file has the work of force-remove --rebuild on a host. It uses the proofs and the script of --keep-data.

// A Rebuild moves the data of a failed TiKV aside, and starts its unit on the empty directories.
type Rebuild struct {
	Findings []finding.Finding
	// Steps is empty if a new TiKV is already running. Before they run, the caller must verify that no Region needs
	// the store.
	Steps []change.Step
	// CheckStart checks that the new store can start. It is nil if Steps is empty.
	CheckStart func(context.Context) []finding.Finding
}

// PlanRebuild inspects the host of the only store of a pass, which must be in the topology. willFence is set if the
// unit will be stopped and masked before the steps run. Recommended commands repeat overrides.
func PlanRebuild(ctx context.Context, p *reconcile.Pass, overrides []string, willFence bool) (Rebuild, error) {
	planner, err := newPlanner(ctx, p)
	if err != nil {
		return Rebuild{}, err
	}

	planner.Overrides = overrides
	planner.Scopes[keyOf(p.Stores[0])] = deletionScope{IsRebuild: true, KeepData: true, IsUnlimited: true}
	planner.Select(p.Stores.Nodes())

	planner.counts = &peerCounts{StoreList: planner.Cluster.ReadStores(ctx)}
	td := planner.Teardowns[0]
	rebuild := Rebuild{Steps: td.planRebuild(ctx, willFence)}
	rebuild.Findings = td.Findings

	if len(rebuild.Steps) > 0 {
		rebuild.CheckStart = td.checkStart
	}

	return rebuild, errors.Join(planner.counts.Err, ctx.Err())
}

// selectOnlyData takes everything that holds no data out of the deletion plan.
func (td *teardown) selectOnlyData() {
	plan := &td.deletionPlan
	plan.Deletions = lists.Where(plan.Deletions, topology.Directory.HoldsData)
	plan.Refused = lists.Where(plan.Refused, topology.Refusal.HoldsData)
	plan.ExporterUnits = nil
}

func (td *teardown) planRebuild(ctx context.Context, willFence bool) []change.Step {
	runner, err := td.inspect(ctx)
	if err == nil {
		td.movedTo, err = td.findMoveTargets(ctx, runner)
	}

	if err != nil {
		td.reportUninspected(err)
		return nil
	}

	isFenced := willFence || td.facts.Unit.IsMasked()

	// The files of a TiKV that has not registered yet prove nothing, so they stay as they are.
	if !isFenced && td.facts.Unit.IsActive() && !td.ownership.HasOwnDatabase() {
		td.checkListedMounts()
		return nil
	}

	td.checkHost(nil)
	td.checkUnitFile()

	if slices.ContainsFunc(td.Findings, isObstacle) {
		td.adviseManualMove()
		return nil
	}

	var steps []change.Step

	if !td.ownership.HasReplacement() {
		steps = lists.Map(td.removals(), td.moveStep)
	}

	if slices.ContainsFunc(steps, func(s change.Step) bool { return !s.Done }) {
		td.checkDisks(ctx, runner)
		td.warnOfMovedLinks()

		if !isFenced {
			td.refuse("unit", "its unit is not masked, so the old store can start",
				advice.New("fence it, and then run the command again: %v", td.Command(advice.Fence)))
		}
	}

	return append(steps, td.startStep())
}

// checkUnitFile refuses if ebb has no unit file with which to start the new store.
func (td *teardown) checkUnitFile() {
	if !td.facts.Unit.RunsPath(td.Instance.DeployDir + "/scripts/") {
		td.refuse("unit", "no unit file of "+td.Instance.Unit+" starts the store",
			advice.Text("restore the unit file with tiup cluster reload --skip-restart -N "+td.Node+", then run the command again"))
	}
}

// adviseManualMove replaces the advice of a prune for the files that ebb may not move.
func (td *teardown) adviseManualMove() {
	for i, f := range td.Findings {
		isRefusedPath := f.Name == "paths" && td.deletionPlan.Refused != nil
		needsAdvice := f.Name == CheckOwnership || f.Remediation.IsZero() || isRefusedPath

		if isObstacle(f) && needsAdvice {
			td.Findings[i].Remediation = advice.OneOf(
				advice.New("if the files are those of store %d, fence it, move them aside yourself, and run the command again: %v",
					td.StoreID, td.Command(advice.Fence)),
				advice.Text("if they are those of a new store, start "+td.Instance.Unit+", and run the command again"))
		}
	}
}

// warnOfMovedLinks warns of each link to another directory that moves with the data.
func (td *teardown) warnOfMovedLinks() {
	for _, link := range lists.Where(slices.Sorted(maps.Keys(td.Links)), td.deletionPlan.Covers) {
		td.AddFinding(finding.Warning, "paths",
			fmt.Sprintf("the link %s will move with the old data, so the new store will not use %s", link, topology.DisplayPath(td.Links[link])),
			advice.Text("verify that "+path.Dir(link)+" has room for that data"))
	}
}

func (td *teardown) hasFilesToMove(r removal) bool {
	return slices.ContainsFunc(td.dirsIn(r.root.Path), td.ownership.HasFiles)
}

// A diskMove is the part of a removal that is on one mount.
type diskMove struct {
	// dir is the root of the removal, or a mount point below it.
	dir, target string
	entries     []topology.Entries
}

// splitByDisk returns the parts of the removals, with a separate one for each mount point below a root.
func (td *teardown) splitByDisk(removals []removal) (moves []diskMove) {
	for _, r := range removals {
		rest := entriesOf(td.dirsIn(r.root.Path))
		mounts := lists.Where(subdirsOf(r.root.Path, rest), func(dir string) bool { return r.moveToOnMount[dir] != "" })

		for _, dir := range slices.Backward(append([]string{r.root.Path}, mounts...)) { // the innermost mount is first
			isInside := func(e topology.Entries) bool { return host.IsWithin(e.Dir, dir) }
			moves = append(moves, diskMove{dir: dir, target: r.targetOf(dir), entries: lists.Where(rest, isInside)})
			rest = lists.Without(rest, isInside)
		}
	}

	return moves
}

// diskScript prints the device number, the size and the free space in KiB, and the mount point, of the file system of
// the directory $1. It fails unless $1 and $2 are writable.
const diskScript = `for dir; do
  [ -w "$dir" ] || { echo "$dir is not writable" >&2; exit 1; }
done
stat -c %d -- "$1" && df -Pk -- "$1" | awk 'NR == 2 { print $2, $4, $6 }'`

// diskUsage describes the file system of a [diskMove].
type diskUsage struct {
	// device is the same for all bind mounts of the file system.
	device, mount    string
	sizeKiB, freeKiB uint64
	// dataBytes is the size of the entries that move.
	dataBytes uint64
}

func (td *teardown) measureDisk(ctx context.Context, runner host.Runner, move diskMove) (diskUsage, error) {
	facts, err := td.Inspect(ctx, runner, host.InspectSizes, append(lists.Map(move.entries, ownership.EntriesArg), "="+move.dir)...)
	if err != nil {
		return diskUsage{}, err
	}

	command := td.Script("inspect-disk", "", diskScript, move.dir, path.Dir(move.target))
	command.ReadOnly = true

	out, err := runner.Run(ctx, command)
	if err != nil {
		return diskUsage{}, err
	}

	disk := diskUsage{dataBytes: facts.Dirs[move.dir].Bytes}
	_, err = fmt.Sscan(out, &disk.device, &disk.sizeKiB, &disk.freeKiB, &disk.mount)

	return disk, err
}

// defaultLowSpaceRatio is PD's default (8.5, schedule/config/config.go).
const defaultLowSpaceRatio = 0.8

// roomOn returns how many bytes the new store can write to a file system before PD considers it low on space.
func (td *teardown) roomOn(disk diskUsage) uint64 {
	ratio := defaultLowSpaceRatio
	if config := td.Cluster.Snap.Schedule; config != nil {
		ratio = config.LowSpaceRatio
	}

	// PD applies the ratio to the capacity that TiKV reports, which raftstore.capacity can make less than the disk.
	capacity := disk.sizeKiB << 10
	if old := td.Cluster.Snap.Store(td.StoreID); old != nil && old.Capacity.Bytes > 0 {
		capacity = min(capacity, old.Capacity.Bytes)
	}

	reserve := (1 - ratio) * float64(capacity)

	return uint64(max(0, float64(disk.freeKiB<<10)-reserve))
}

// checkDisks checks that the moves are permitted, and that each file system has room for a second copy of its data.
func (td *teardown) checkDisks(ctx context.Context, runner host.Runner) {
	needed := make(map[string]uint64)

	for _, move := range td.splitByDisk(lists.Where(td.removals(), td.hasFilesToMove)) {
		disk, err := td.measureDisk(ctx, runner, move)
		if err != nil {
			td.AddFinding(finding.Inconclusive, "paths", "could not verify that "+move.dir+" can be moved", td.AdviseOnLogin(err), err.Error())
			return
		}

		needed[disk.device] += disk.dataBytes
		room := td.roomOn(disk)

		if needed[disk.device] > room {
			td.refuse(finding.RiskLowSpace,
				fmt.Sprintf("the new copy of %s needs %s, but %s has room for %s within low-space-ratio",
					move.dir, humanize.FormatBytes(needed[disk.device]), disk.mount, humanize.FormatBytes(room)),
				advice.Text("free space there; otherwise PD can stop copying Regions until you delete the old copy"))
			td.Findings[len(td.Findings)-1].Risk = finding.RiskLowSpace
		}
	}
}

func (td *teardown) moveStep(r removal) change.Step {
	r.keepsDirs, r.links = true, nil // the new store uses the same paths

	s := change.Step{
		Kind:    change.StepMoveData,
		StoreID: td.StoreID,
		Host:    td.SSHAddress,
		Path:    r.root.Path,
		NewPath: r.moveTo,
		Bytes:   td.facts.Dirs[r.root.Path].Bytes,
		Kept:    td.keptIn(r.root.Path),
		Done:    !td.hasFilesToMove(r),
		Recheck: td.recheckFenced,
	}
	s.Text = fmt.Sprintf("move the store's files in %s (%s) to %s", s.Path, humanize.FormatBytes(s.Bytes), s.NewPath)

	s.Do = func(ctx context.Context) (string, error) {
		if _, err := td.run.runner.Run(ctx, r.command()); err != nil {
			return "", &change.PartialStepError{Err: fmt.Errorf("%s: %w", s.Text, err)}
		}

		return "", nil
	}

	return s
}

// recheckHost returns an error if PD has a newer store at the address, or if the host has changed since its inspection.
func (td *teardown) recheckHost(ctx context.Context) error {
	now := td.Cluster.ReadStores(ctx)
	if err := errors.Join(now.Err, td.CheckAddressFree(now.Stores, td.facts.Value("started"))); err != nil {
		return err
	}

	return td.prepareHost(ctx, now)
}

// recheckFenced is like recheckHost, and also requires that the unit is masked and that no process of the store exists.
func (td *teardown) recheckFenced(ctx context.Context) error {
	if err := td.recheckHost(ctx); err != nil {
		return err
	}

	now, err := td.Inspect(ctx, td.run.runner, host.InspectProcesses)
	if err != nil {
		return err
	}

	if running, isKilled := now.Running(); running != "" || isKilled || !now.Unit.IsMasked() {
		return &change.PersistentError{
			Err:         fmt.Errorf("move the data of %s: %s is not stopped and masked", td, td.Instance.Unit),
			Remediation: advice.New("fence it, and then run the command again: %v", td.Command(advice.Fence)),
		}
	}

	return nil
}

// startUnitScript undoes the fence of the unit $1, and starts it. One rename replaces the mask with the saved unit file.
// The moves reach the disks first, so that a power failure cannot leave an enabled unit with the old data.
const startUnitScript = `unit=$1 file=$units/$1
shift
for dir; do
  [ ! -d "$dir" ] || sync -- "$dir"
done
[ -f "$file" ] || mv -T -- "$file.ebb-fenced" "$file" || exit
ctl daemon-reload && ctl enable -- "$unit" && ctl start -- "$unit"`

func (td *teardown) startStep() change.Step {
	unit := td.Instance.Unit
	command := td.Script("start-unit", "start "+unit, startUnitScript, append([]string{unit}, td.OwnDirs...)...)

	return change.Step{
		Kind:    change.StepStartUnit,
		StoreID: td.StoreID,
		Host:    td.SSHAddress,
		Unit:    unit,
		Text:    "unmask, enable and start " + unit + " on " + td.SSHAddress + ", as a new, empty store",
		Undo:    change.NoUndo,
		Recheck: td.recheckHost,
		Do: func(ctx context.Context) (string, error) {
			if err := td.saveOldCopy(ctx); err != nil {
				return "", err
			}

			if _, err := td.run.runner.Run(ctx, command); err != nil {
				return "", &change.PartialStepError{Err: fmt.Errorf("start %s: %w", unit, err)}
			}

			return "", nil
		},
	}
}

// findMoveTargets returns the directories to which this run, or an interrupted one, has moved the data.
func (td *teardown) findMoveTargets(ctx context.Context, runner host.Runner) ([]string, error) {
	targets := lists.Map(td.splitByDisk(td.removals()), func(move diskMove) string { return move.target })

	// The target of a link has no removal once it is empty.
	for _, dir := range lists.Where(td.directories(), topology.Directory.HoldsData) {
		targets = lists.AppendNew(targets, td.moveTarget(dir.Path))
	}

	now, err := td.Inspect(ctx, runner, host.InspectFiles, lists.Map(targets, func(dir string) string { return "=" + dir })...)
	if err != nil {
		return nil, err
	}

	return lists.Where(targets, func(dir string) bool { return now.Dirs[dir].Exists }), nil
}

// saveOldCopy records where the data is, because a repetition does not plan the moves again.
func (td *teardown) saveOldCopy(ctx context.Context) error {
	disks, err := state.ReadDisks(ctx, td.Cluster.State)
	if err != nil {
		return err
	}

	disk := disks[td.StoreID]
	disk.StoreID, disk.Address = td.StoreID, td.Address

	if disk.OldCopy, err = td.findMoveTargets(ctx, td.run.runner); err != nil {
		return err
	}

	return disk.Write(ctx, td.Cluster.State)
}
