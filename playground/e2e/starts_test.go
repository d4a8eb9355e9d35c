package e2e

import (
	"fmt"
	"testing"
)

// The ways in which a TiKV does not start, with the last line of its log (TiKV 8.5).
var failedStarts = []struct{ log, summary, next string }{
	{
		"the maximum number of open file descriptors is too small, got 1024, expect greater or equal to 82920",
		"too few open files",
		"LimitNOFILE",
	},
	{
		"failed to create raft engine: Other(\"IO Error: Too many open files (os error 24)\")",
		"too many open files",
		"LimitNOFILE",
	},
	{
		"failed to create kv engine: Engine(Status { code: IoError, state: \"IO error: No space left on device: While appending to file: /data/db/000123.log\" })",
		"no space left on device",
		"free space",
	},
	{"disk probe timed out", "disk probe timed out", "check the disk"},
	{"failed to open log file: Read-only file system (os error 30)", "read-only file system", "repair the disk"},
	{
		"failed to create raft engine: Other(\"IO Error: Input/output error (os error 5)\")",
		"input/output error",
		"check the disk",
	},
	{
		"cluster ID mismatch, local 7 != remote 8, you are trying to connect to another cluster, please reconnect to the correct PD",
		"cluster ID mismatch",
		"--pd",
	},
	{"lock /data/db failed, maybe another instance is using this directory.", "another process uses", "ss -tlnp"},
	{`failed to build server: BindFail("0.0.0.0", 20160)`, "cannot listen on its port", "ss -tlnp"},
	{"failed to bind status server: Address already in use (os error 98)", "another process uses its port", "ss -tlnp"},
	{"failed to create dir /data/snap: Permission denied (os error 13)", "permission denied", "the owner of the store's directories"},
	{"version should compatible with version 8.5.0, got 7.5.0", "its version is older", "upgrade TiKV"},
	{"label configuration is incorrect, need to specify the key: zone", "location-labels", "edit-config"},
	{
		"data dir have been changed, former data dir is /data, current data dir is /data2, please check if it is expected.",
		"its directories were changed",
		"their previous values",
	},
	{"thread 'main' has an unheard-of problem", "an unheard-of problem", "log/tikv.log"},
	{
		"panic_mark_file /data/panic_mark_file exists, there must be something wrong with the db. Do not remove the panic_mark_file and force the TiKV node to restart.",
		"its data is damaged",
		"ebb scale-in",
	},
}

// ebb inspects the host of a store that fails to start, and the first line gives the reason.
func TestStoresThatDoNotStart(t *testing.T) {
	runOnPlayground(t, "--hosts", func(h *harness) {
		for _, start := range failedStarts {
			h.fault("fail-start", "5", start.log)
			h.waitDisconnected("5")

			h.eventually("diagnose", "|", fmt.Sprintf(
				`(.headline | contains("fails to start") and contains(%q)) and (cause("process-failure").remediation | contains(%q))`,
				start.summary, start.next))
		}

		h.scaleInAndWait("5") // the last one is for ebb to mend
	})
}
