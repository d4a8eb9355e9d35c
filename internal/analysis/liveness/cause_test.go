package liveness

import (
	"strings"
	"testing"
)

// The messages are those of a real TiKV 7.5.7.
func TestCause(t *testing.T) {
	const badFile = "invalid auto generated configuration file "

	for _, tt := range []struct {
		process Process
		data    DataState
		fix     Fix
		summary string
	}{
		{
			Process{LastError: badFile + "conf/tikv.toml, err invalid type: string \"4\", expected usize for key `server.grpc-concurrency` at line 28 column 20"},
			DataNotInvolved, FixConfig, "`server.grpc-concurrency` at line 28",
		},
		{
			Process{LastError: `invalid configuration: "[src/server/config.rs:384]: server.end-point-recursion-limit is too small"`},
			DataNotInvolved, FixConfig, `: "server.end-point-recursion-limit is too small"`,
		},
		{Process{LastError: badFile + "/data/last_tikv.toml, err expected an equals"}, DataNotInvolved, FixLastConfig, ""},
		{Process{LastError: badFile + "conf/tikv.toml, err Permission denied (os error 13)"}, DataNotInvolved, FixOwner, ""},
		{Process{LastError: "invalid configuration: Cannot find raft data set."}, DataUnknown, FixMounts, ""},
		{Process{LastError: `failed to build server: BindFail("0.0.0.0", 20160)`}, DataNotInvolved, FixPort, ""},
		{Process{LastError: "run_tikv.sh: line 15: /deploy/bin/tikv-server: Permission denied"}, DataNotInvolved, FixProgram, ""},
		{Process{LastError: "Corruption: While creating a new Db, wal_dir contains existing log file: : 20260131.log"}, DataUnknown, FixMounts, ""},
		{Process{LastError: "Corruption: CURRENT file does not end with newline"}, DataLost, "", "damaged"},
		{Process{LastError: "cluster ID mismatch, local 7 != remote 8"}, DataForeign, FixPD, ""},
		{Process{LastError: "couldn't find the OPTIONS file"}, DataUnknown, "", `"couldn't find the OPTIONS file"`},
		{Process{OutOfMemory: true, Signal: SignalKill}, DataNotInvolved, FixMemory, "memory"},
		{Process{Signal: SignalKill}, DataNotInvolved, FixMemory, "SIGKILL"},
		{Process{Signal: 11}, DataUnknown, "", "SIGSEGV"},
		{Process{ExitStatus: 3}, DataUnknown, "", "status 3"},
	} {
		if got := tt.process.Cause(); got.Data != tt.data || got.Fix != tt.fix || !strings.Contains(got.Summary, tt.summary) {
			t.Errorf("%+v: got %+v", tt.process, got)
		}
	}
}

func TestEveryKnownErrorHasARemedy(t *testing.T) {
	for _, known := range knownErrors {
		if hostRemedies[known.Fix] == nil && !known.IsDamage() {
			t.Errorf("%v has no remedy on a host", known.pattern)
		}
	}
}

func TestFindLastError(t *testing.T) {
	const note = "note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace\n"

	for stderr, want := range map[string]string{
		"thread 'main' panicked at 'old', a.rs:1:1\n" + note + "thread 'main' panicked at 'it's new', a.rs:1:1\n" + note: "it's new",
		"thread 'main' panicked at src/main.rs:188:17:\nfirst\nsecond\n" + note:                                          "first second",
		"thread 'main' panicked at 'bad', a.rs:1:1\nstack backtrace:\n   0: main\n             at a.rs:1\n":              "bad",
		"thread 'main' panicked at 'old', a.rs:1:1\n" + note + "failed to initialize log\n":                              "failed to initialize log",
		"error: Found argument '--x'\n\nFor more information try --help\n":                                               "error: Found argument '--x'",
		"an old error\ndeprecated configuration, log-level has been moved to log.level\n":                                "",
	} {
		if got := FindLastError(strings.Split(stderr, "\n")); got != want {
			t.Errorf("%q: got %q, want %q", stderr, got, want)
		}
	}
}
