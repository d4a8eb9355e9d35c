package clitest

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/pdclient/cluster"
	"ebb/sshexec"
)

// showUnit makes systemctl show further properties of the unit, which replace the real ones. They can contain $(commands).
func (r *rebuild) showUnit(properties string) {
	r.host.shell(`[ -e /run/systemctl ] || mv $(command -v systemctl) /run/systemctl
tool systemctl "/run/systemctl \"\$@\" || exit
case \$* in *MainPID*) [ -L $unit ] || printf '%s\n' $1 ;; esac"`, properties)
}

// crashLoop are the properties of a unit whose process has just exited.
const crashLoop = "ActiveState=activating MainPID=0 ExecMainCode=1 ExecMainStatus=1"

func (r *rebuild) expectUnmarked() {
	r.t.Helper()

	if s, _ := r.pd.Store(4); s.State != cluster.Up {
		r.t.Fatal("the store has left")
	}
}

func TestRebuildNeedsStoreThatCanStart(t *testing.T) {
	t.Parallel()

	for name, test := range map[string]struct{ fault, unit, want string }{
		"invalid setting":  {fault: `echo 'too-small = 1' >>$deploy/conf/tikv.toml`, want: "recursion-limit is too small"},
		"no configuration": {fault: `mv $deploy/conf/tikv.toml /run`, want: "tikv.toml is missing"},
		"empty program":    {fault: `: >$deploy/bin/tikv-server`, want: "prints no version"},
		"no log directory": {fault: `sed -i s,/log/,/gone/, $deploy/scripts/run_tikv.sh; cp -a $deploy/log /run`, want: "/gone is missing"},
		"taken port":       {fault: `stranger 20160`, unit: crashLoop, want: "another process listens on its port"},
		"few open files":   {unit: "LimitNOFILE=1024", want: "needs 123880 open files"},
		"no master key":    {fault: `printf '[security.encryption.master-key]\npath = "/no/key"\n' >>$deploy/conf/tikv.toml`, want: "/no/key is missing"},
		"foreign file in the Raft directory of 7.5": {fault: `echo 7.5.7 >/run/version`, want: "/nvme/raft/notes as existing data"},
		"old copy in the Raft directory of 7.5": {
			fault: `echo 7.5.7 >/run/version; rm /nvme/raft/notes; disk /nvme/raft`, want: "/nvme/raft is a mount point",
		},
		"log with the name of a date": {fault: `: >$data/db/20260131.log`, want: "/db/20260131.log as existing data"},
		"foreign file among tablets":  {fault: `mkdir $data/tablets; : >$data/tablets/notes`, want: "/tablets/notes as existing data"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRebuild(t)
			r.verifiesAdvice = false
			r.host.shell(test.fault)
			r.showUnit(test.unit)

			before := r.host.inventory()
			r.run(rebuildCommand+" --accept-risk=unverified-start", false, test.want)
			r.expectUnmarked()

			if !slices.Equal(before, r.host.inventory()) {
				t.Error("the checks have changed the host")
			}
		})
	}
}

func TestRebuildToleratesWhatTiKVTolerates(t *testing.T) {
	r := newRebuild(t)
	r.host.shell(`echo 'unknown-key = 1' >>$deploy/conf/tikv.toml; echo 7.5.7 >/run/version; rm /nvme/raft/notes; : >$data/db/notes`)
	r.run(rebuildCommand, true, " as store 9")
}

func TestRebuildWithUnverifiedStartIsARisk(t *testing.T) {
	r := newRebuild(t)
	r.host.shell(`sed -i s,bin/tikv-server,/opt/tikv, $deploy/scripts/run_tikv.sh`)
	r.refuse(rebuildCommand, "--accept-risk=unverified-start")
	r.complete(rebuildCommand + " --accept-risk=unverified-start")
}

func TestRebuildOfStoreThatPDRejectsIsARisk(t *testing.T) {
	r := newRebuild(t)
	r.host.shell(`sed -i 's/Corruption: bad block/label configuration is incorrect/' $deploy/log/tikv.log`)
	r.showUnit(crashLoop)
	r.refuse(rebuildCommand, "--accept-risk=unverified-start")
	r.expectUnmarked()
}

// The second check runs while the unit is masked, and systemd no longer shows its user.
func TestRebuildRunsProgramAsUserOfUnit(t *testing.T) {
	r := newRebuild(t)
	r.host.shell(`: >/run/needs-user; echo User=tidb >>$unit; tool runuser 'export USER=$2; shift 3; exec "$@"'`)
	r.showUnit("User=tidb")
	r.complete(rebuildCommand)
}

func TestRebuildChecksStartAgainBeforeMark(t *testing.T) {
	r := newRebuild(t)
	r.host.beforeRun = func(_ context.Context, c sshexec.Cmd) error {
		if c.Name == "mask-unit" {
			r.host.shell(`echo 'too-small = 1' >>$deploy/conf/tikv.toml`)
		}

		return nil
	}

	r.refuse(rebuildCommand, "recursion-limit is too small")
	r.expectUnmarked()
}

func TestRebuildOnlyWarnsAfterMark(t *testing.T) {
	r := newRebuild(t)
	r.interrupt("rename", 1, false)
	r.host.shell(`echo 'too-small = 1' >>$deploy/conf/tikv.toml`)

	if output := r.complete(rebuildCommand); !strings.Contains(output, "recursion-limit is too small") {
		t.Error("the plan has no warning")
	}
}

func TestRebuildPlanBeginsWithReason(t *testing.T) {
	r := newRebuild(t)
	r.showUnit(crashLoop)
	r.run(rebuildCommand+` --dry-run --jq "first="+first(.plan.findings[]?|select(.result=="warning")).name`, true, "first=process-failure")
}

func TestScaleInPlanBeginsWithReason(t *testing.T) {
	r := newRebuild(t)
	r.addStore(5, "127.9.8.5", 20160)
	r.showUnit(crashLoop)
	r.run(`scale-in -N 4 --dry-run --jq "first="+first(.plan.findings[]?|select(.result=="warning")).name`, true, "first=process-failure")
}

// A real TiKV can exit before it has written its FATAL line. Its data can then be intact.
func TestDiagnoseOffersNoRebuildWithoutEvidence(t *testing.T) {
	r := newRebuild(t)
	r.host.shell(`sed -i /FATAL/d $deploy/log/tikv.log`)
	r.showUnit(crashLoop)

	if output := r.run("diagnose", false, "exits with status 1"); strings.Contains(output, "force-remove") || strings.Contains(output, "ebb scale-in") {
		t.Error("the diagnosis offers a replacement")
	}
}

func TestRebuildShowsErrorOfNewStore(t *testing.T) {
	const reason = "the moon is full"

	r := newRebuild(t)
	r.isRegistrationHeld = true

	var failedAt time.Duration

	r.onSleep = func() {
		if r.runTiKV(); r.newFiles != nil && failedAt == 0 {
			failedAt = time.Duration(r.elapsed.Load())
			r.host.shell(`echo "[$(date '+%Y/%m/%d %T').000 +00:00] [FATAL] [server.rs:1] [\"$1\"]" >>$deploy/log/tikv.log`, reason)
			r.showUnit(crashLoop)
		}
	}

	r.run(rebuildCommand, false, reason)

	if waited := time.Duration(r.elapsed.Load()) - failedAt; waited > time.Minute {
		t.Errorf("the error was shown after %v of simulated time", waited)
	}

	if output := r.run("diagnose --jq .headline", false, reason); strings.Contains(output, "unreachable") {
		t.Error("the host is reachable")
	}

	r.showUnit("")
	r.isRegistrationHeld = false
	r.complete(rebuildCommand)
}

// Tables and logs share one counter, so an old store has a write-ahead log whose name resembles a date.
func TestRebuildMovesLogOfOldDatabase(t *testing.T) {
	const log = "/db/20481533.log"

	r := newRebuild(t)
	r.host.shell(`own $data` + log)
	r.complete(rebuildCommand)

	if r.host.has(finishData+log) || !r.host.has(r.oldCopyOf(4)+log) {
		t.Error("the log is not in the old copy")
	}
}
