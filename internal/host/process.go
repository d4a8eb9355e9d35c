package host

import (
	"cmp"
	"context"
	_ "embed" // for the script
	"encoding/json"
	"regexp"
	"strconv"
	"strings"
	"time"

	"ebb/internal/analysis/liveness"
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
		LogDir:    d.Instance.LogDir,
		UserUnits: d.HasUserUnits(),
		State:     v.Unit["LoadState"],
		Since:     v.parseTime(v.Unit["StateChangeTimestamp"], now),
		PID:       parseInt(v.Unit["MainPID"]),
		Restarts:  parseInt(v.Unit["NRestarts"]), // systemd 235 and later
		Result:    v.Unit["Result"],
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

	v.readLog(&p, now)

	// A process that still exists after logging a disk probe timeout is blocked on the disk.
	gaveUp := p.Running && !p.Since.After(p.LastTry) && strings.Contains(p.LastError, "disk probe timed out")
	p.DiskHangs = gaveUp || strings.Contains(v.Value("stuck"), "D")
	p.DiskTimedOut = v.HasDiskTimedOut()

	return p
}

// readLog counts the failed starts since the store was last ready.
func (v *Facts) readLog(p *liveness.Process, now time.Time) {
	for _, line := range v.Lines["log"] {
		entry := parseLog(line)
		at := v.parseTime(entry.Time, now)

		switch {
		case strings.Contains(entry.Message, "TiKV is ready to serve"):
			p.Ready, p.Tries, p.LastError = at, 0, ""

		case entry.Level == "FATAL":
			p.Tries++
			if p.Tries == 1 {
				p.FirstTry = at
			}

			p.LastTry, p.LastError = at, entry.Message
		}
	}

	v.readExceptions(p, now)
	v.readStderr(p, now)

	if p.IsErrorOutdated(now) {
		p.OutdatedError = p.LastError
		p.LastError, p.Tries, p.FirstTry, p.LastTry = "", 0, time.Time{}, time.Time{}
	}
}

// minRestartDelay is the shortest time between the output of two starts. tiup's units have RestartSec=15s.
const minRestartDelay = 10 * time.Second

// readStderr reports the last line of standard error, unless the log has the reason of the latest start. A start
// that fails before it has opened its logs, as on a read-only data disk, writes only there (TiKV 8.5, setup.rs).
func (v *Facts) readStderr(p *liveness.Process, now time.Time) {
	line := v.Value("stderr") // only reported if newer than the log
	isFromLaterStart := !p.Running && v.parseTime(v.Value("stderr-time"), now).Sub(p.LastTry) >= minRestartDelay

	if line != "" && (p.LastError == "" || isFromLaterStart && liveness.Supersedes(line, p.LastError)) {
		p.LastError, p.Tries, p.FirstTry = line, 0, time.Time{}
	}
}

// maxExitDelay is the longest time from a fatal exception to the last change in the state of the unit. The process
// shuts down or dumps its core, and systemd starts it again 15 seconds later.
const maxExitDelay = 2 * time.Minute

// exceptionWrapping matches the code before the reason of an exception, and the stack trace after it.
var exceptionWrapping = regexp.MustCompile(`(?s)^.*?DB::\w*Exception: |, (e\.what\(\) = |[Ss]tack trace:).*`)

// readExceptions reports the exception that has ended the engine of a TiFlash, unless its proxy has failed since.
// TiFlash logs the exceptions that it survives in the same way (6.5 to 8.5, Exception.cpp), so only the last one
// before the end of a process counts, with its earlier occurrences. An exception that nothing catches during the start
// has the source position <unknown> (seen in 8.5.1).
func (v *Facts) readExceptions(p *liveness.Process, now time.Time) {
	var reason string
	var last time.Time

	occurrences := map[string][]time.Time{}

	for _, line := range v.Lines["exception"] {
		entry := parseLog(line)
		at := v.parseTime(entry.Time, now)

		hasSurvived := p.Running && !at.Before(p.Since)
		if hasSurvived || at.Before(p.Ready) {
			continue
		}

		reason, last = exceptionWrapping.ReplaceAllString(entry.Message, ""), at
		occurrences[reason] = append(occurrences[reason], at)
	}

	explainsExit := p.Since.Sub(last) <= maxExitDelay && p.Result != "oom-kill"
	if !explainsExit || !last.After(p.LastTry) {
		return
	}

	p.LastError, p.LastTry = reason, last
	p.Tries, p.FirstTry = len(occurrences[reason]), occurrences[reason][0]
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

type logEntry struct{ Time, Level, Message string }

// parseLog parses a TiKV log line in JSON or in the format "[time] [LEVEL] [file:line] [message] ...". The
// line may be truncated.
func parseLog(line string) (entry logEntry) {
	parts := strings.SplitN(line, "] [", 4)
	if json.Unmarshal([]byte(line), &entry) == nil || len(parts) < 4 {
		return entry
	}

	message := strings.TrimSuffix(parts[3], "]")
	if quoted, err := strconv.QuotedPrefix(message); err == nil {
		message, _ = strconv.Unquote(quoted)
	}

	return logEntry{Time: parts[0], Level: parts[1], Message: message}
}
