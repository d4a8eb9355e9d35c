package host

import (
	"cmp"
	"context"
	"math"
	"regexp"
	"strings"
	"time"

	"ebb/internal/analysis/liveness"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// InspectProcess inspects the host of an instance to find out why PD receives no heartbeats from it.
func InspectProcess(
	ctx context.Context, h Runner, t *topology.Topology, in *topology.Instance, now time.Time,
) (liveness.Process, error) {
	hostCluster := Cluster{Topology: t}
	d := hostCluster.DeploymentOf(&topology.Node{Instance: in})

	v, err := d.Inspect(ctx, h, InspectFailure)
	if err != nil {
		return liveness.Process{}, err
	}

	return d.Process(v, now), nil
}

// Process derives the state of the store's process from facts. Timestamps are converted to the local
// clock, whose current time is now.
func (d *Deployment) Process(v *Facts, now time.Time) liveness.Process {
	p := liveness.Process{
		Name:      d.Instance.ManageHost,
		Unit:      d.Instance.Unit,
		Node:      d.Instance.ID,
		Cluster:   d.Cluster.Topology.ClusterName,
		DeployDir: d.Instance.DeployDir,
		LogDir:    d.Instance.LogDir,
		UserUnits: d.HasUserUnits(),
		State:     v.Unit["LoadState"],
		Since:     v.parseTime(v.Unit["StateChangeTimestamp"], now),
		PID:       parseInt(v.Unit["MainPID"]),
		Unmounted: v.UnmountedDisk(d.OwnDirs),
		Stopped:   strings.ContainsAny(v.Value("stuck"), "Tt"),
	}

	p.Running = p.PID != 0

	// systemd can report a killed process as the main one, and none for a process that has survived.
	if v.Unit.IsMasked() {
		what, _ := v.Running()
		p.Running = what != ""
	}

	if p.State == "loaded" {
		p.State = v.Unit["ActiveState"]
	}

	for _, dir := range d.Instance.Directories() {
		if dir.HoldsData() || dir.Role == topology.LogDir {
			p.ReadOnly = cmp.Or(p.ReadOnly, v.ReadOnlyMount(cmp.Or(v.Dirs[dir.Path].Resolved, dir.Path)))
		}
	}

	for _, line := range v.Lines["full"] {
		if fields := strings.SplitN(line, " ", 3); len(fields) == 3 {
			p.FullFree, p.FullSize, p.Full = parseKiB(fields[0]), parseKiB(fields[1]), fields[2]
		}
	}

	v.readExit(&p)
	v.readStarts(&p, now)

	// A process that still exists after logging a disk probe timeout is blocked on the disk.
	gaveUp := p.Running && !p.Since.After(p.LastTry) && strings.Contains(p.LastError, "disk probe timed out")
	p.DiskHangs = gaveUp || strings.Contains(v.Value("stuck"), "D")
	p.DiskTimedOut = v.HasDiskTimedOut()

	return p
}

// readExit sets how the latest start has ended. ExecMainCode is 1 after an exit, and 2 or 3 after a signal (waitid(2)).
// The signal of a stopped unit is the one that has stopped it.
func (v *Facts) readExit(p *liveness.Process) {
	p.OutOfMemory = !p.Running && v.Unit["Result"] == "oom-kill"

	switch status := parseInt(v.Unit["ExecMainStatus"]); {
	case p.Running, p.IsDown():
	case parseInt(v.Unit["ExecMainCode"]) > 1:
		p.Signal = status
	default:
		p.ExitStatus = status
	}
}

const (
	// minRestartDelay is the shortest time between the output of two starts. tiup's units have RestartSec=15s.
	minRestartDelay = 10 * time.Second
	// maxLoopGap is the longest time from an error, or from a short run, to the next start of the same crash loop.
	maxLoopGap = 3 * time.Minute
	// startGrace is how much longer than the failed starts a process must run before their error is outdated.
	startGrace = time.Minute
)

// A crashLoop is the series of starts since the store was ready, or was started by hand.
type crashLoop struct {
	// starts are the times of the starts that the logs show, including earlier loops.
	starts []time.Time
	// latest is the time of the latest start, or zero if it is unknown.
	latest time.Time
	// restarts is the number of automatic restarts since the last start by hand. It can include those of earlier loops.
	restarts int
	// wasKilled is set if a signal has ended the latest start.
	wasKilled bool
}

// startsAfter returns the starts that are later than a time.
func (l *crashLoop) startsAfter(at time.Time) []time.Time {
	return lists.Where(l.starts, func(start time.Time) bool { return start.After(at) })
}

// includes reports whether an error that was written at a time explains the latest start. On a busy host, TiKV
// loses nine of ten FATAL lines, so many starts can lie between them.
func (l *crashLoop) includes(at time.Time) bool {
	if !at.Before(l.latest) {
		return true
	}

	later := l.startsAfter(at)

	for _, start := range append(later, l.latest) {
		if start.Sub(at) > maxLoopGap {
			return false
		}

		at = start
	}

	return !l.wasKilled && max(1, len(later)) <= l.restarts
}

// readStarts sets the fields of p that describe its starts.
func (v *Facts) readStarts(p *liveness.Process, now time.Time) {
	loop := crashLoop{
		latest:    v.parseTime(v.Unit["ExecMainStartTimestamp"], now),
		restarts:  math.MaxInt32,
		wasKilled: p.Signal != 0 || p.OutOfMemory,
	}

	if p.Running {
		loop.latest = p.Since
	}

	if count, ok := v.Unit["NRestarts"]; ok { // systemd 235 and later
		loop.restarts, p.Restarts = parseInt(count), parseInt(count)
	}

	failures := v.readLog(p, &loop, now)
	if exceptions := v.readExceptions(p, now); exceptions != nil {
		failures = exceptions
	}

	if !loop.includes(p.LastTry) {
		p.LastError = ""
	}

	tries := loop.startsAfter(p.Ready)
	if len(failures) > len(tries) { // a higher log level hides the starts
		tries = failures
	}

	if v.readStderr(p, &loop, now) { // such starts do not reach the log
		tries = nil
	}

	if tries = tries[max(0, len(tries)-1-loop.restarts):]; len(tries) > 0 {
		p.Tries, p.FirstTry, p.Restarts = len(tries), tries[0], len(tries)-1
	}

	var period time.Duration // of the loop

	if n := len(tries); n > 1 {
		period = tries[n-1].Sub(tries[n-2])
	}

	if p.Running && now.Sub(p.Since) > period+startGrace { // this start has left the loop
		p.Restarts = 0
	}

	p.IsErrorEarlier = p.LastError != "" && p.LastTry.Before(loop.latest)

	if isErrorOutdated(p, &loop, now) {
		p.OutdatedError, p.LastError, p.IsErrorEarlier = p.LastError, "", false
	}
}

// isErrorOutdated reports whether p.LastError no longer describes the process.
func isErrorOutdated(p *liveness.Process, loop *crashLoop, now time.Time) bool {
	isFixable := !p.Cause().IsPermanent()

	if !p.Running || !p.IsErrorEarlier {
		return p.IsDown() && isFixable
	}

	var lifetime time.Duration // of the start that has failed

	if earlier := len(loop.starts) - len(loop.startsAfter(p.LastTry)); earlier > 0 && loop.starts[earlier-1].After(p.Ready) {
		lifetime = p.LastTry.Sub(loop.starts[earlier-1])
	}

	return (isFixable && p.Restarts <= 1) || now.Sub(p.Since) > lifetime+startGrace
}

// readLog reads the starts and their results, and returns the times of the failures since the store was ready.
func (v *Facts) readLog(p *liveness.Process, loop *crashLoop, now time.Time) (failures []time.Time) {
	var lastingReady time.Time // a start that fails soon after it is ready does not end the loop

	for _, line := range v.Lines["log"] {
		entry := liveness.ParseLog(line)
		at := v.parseTime(entry.Time, now)

		switch {
		case entry.Level == "FATAL":
			p.LastTry, p.LastError, failures = at, entry.Message, append(failures, at)
		case strings.Contains(entry.Message, "TiKV is ready to serve"):
			p.Ready, p.LastError, failures = at, "", nil
		case strings.HasPrefix(entry.Message, "Welcome to "):
			if !p.Running || at.Sub(p.Ready) > maxLoopGap {
				lastingReady = p.Ready
			}

			p.Ready, loop.starts = lastingReady, append(loop.starts, at)
		}
	}

	return failures
}

// readStderr takes the end of standard error for the last error, unless the log has the reason of the latest start, and
// reports whether it did. A start that fails before it has opened its logs writes only there (TiKV 8.5, setup.rs).
func (v *Facts) readStderr(p *liveness.Process, loop *crashLoop, now time.Time) bool {
	words := liveness.FindLastError(v.Lines["stderr"]) // only reported if newer than the log
	at := v.parseTime(v.Value("stderr-time"), now)
	hasSurvived := p.Running && !at.Before(loop.latest)

	if words == "" || hasSurvived || !loop.includes(at) {
		return false
	}

	// An unknown line can be noise from the exit, so it does not hide a permanent error.
	isNoise := liveness.FindKnownError(words) == "" && p.Cause().IsPermanent()
	if p.LastError != "" && (at.Sub(p.LastTry) < minRestartDelay || isNoise) {
		return false
	}

	p.LastTry, p.LastError = at, words

	return true
}

// maxExitDelay is the longest time from a fatal exception to the last change in the state of the unit. The process
// shuts down or dumps its core, and systemd starts it again 15 seconds later.
const maxExitDelay = 2 * time.Minute

// exceptionWrapping matches the code before the reason of an exception, and the stack trace after it.
var exceptionWrapping = regexp.MustCompile(`(?s)^.*?DB::\w*Exception: |, (e\.what\(\) = |[Ss]tack trace:).*`)

// readExceptions reports the exception that has ended the engine of a TiFlash, unless its proxy has failed since, and
// returns the times of its occurrences.
//
// TiFlash logs the exceptions that it survives in the same way (6.5 to 8.5, Exception.cpp), so only the last one
// before the end of a process counts, with its earlier occurrences. An exception that nothing catches during the start
// has the source position <unknown> (seen in 8.5.1).
func (v *Facts) readExceptions(p *liveness.Process, now time.Time) []time.Time {
	var reason string
	var last time.Time

	occurrences := map[string][]time.Time{}

	for _, line := range v.Lines["exception"] {
		entry := liveness.ParseLog(line)
		at := v.parseTime(entry.Time, now)

		hasSurvived := p.Running && !at.Before(p.Since)
		if hasSurvived || at.Before(p.Ready) {
			continue
		}

		reason, last = exceptionWrapping.ReplaceAllString(entry.Message, ""), at
		occurrences[reason] = append(occurrences[reason], at)
	}

	explainsExit := p.Since.Sub(last) <= maxExitDelay && !p.OutOfMemory && p.Signal != liveness.SignalKill
	if !explainsExit || !last.After(p.LastTry) {
		return nil
	}

	p.LastError, p.LastTry = reason, last

	return occurrences[reason]
}

var localTime = regexp.MustCompile(`\d+-\d+-\d+ \d+:\d+:\d+`)

// parseTime converts a timestamp of the host to the local clock by its distance from the host's current
// time, so time zones and clock skew do not matter. It returns the zero time on errors.
func (v *Facts) parseTime(text string, now time.Time) time.Time {
	at, err := time.Parse(time.DateTime, localTime.FindString(strings.ReplaceAll(text, "/", "-")))

	there, noClock := time.Parse(time.DateTime, v.Value("now"))
	if err != nil || noClock != nil {
		return time.Time{}
	}

	return now.Add(at.Sub(there))
}
