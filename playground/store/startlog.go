package store

import (
	"errors"
	"fmt"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
)

// startLog is what TiKV 8.5.7, and the proxy in TiFlash 8.5, log at the end of a start:
// where in their source, and in which words.
var startLog = map[string]struct{ ready, refused, failure string }{
	TiKV:    {"server.rs:422", "server.rs:1106", "failed to start raft_server"},
	TiFlash: {"server.rs:390", "run.rs:1386", "failed to start node"},
}

// What TiKV 8.5 logs at each start when its disk is full, and when the newest file of its Raft log is
// gone.
const (
	fullDiskMessage   = `failed to start raft_server: Engine(Other("[components/raftstore/src/store/fsm/store.rs:1331]: \"failed to get snapshot after 5 times\""))`
	damagedLogMessage = `failed to start raft_server: Engine(Other("[components/raftstore/src/store/fsm/store.rs:1331]: ` +
		`\"[components/raftstore/src/store/entry_storage.rs:655]: [region 40] 43 validate state fail: Other(\\\"[components/raftstore/src/store/entry_storage.rs:318]: ` +
		`max(commit index, recorded commit index) > last index, region 40, raft state hard_state { term: 7 vote: 43 commit: 1052 } last_index: 870, ` +
		`apply state applied_index: 1052 commit_index: 1052 commit_term: 7 truncated_state { index: 820 term: 6 }\\\")\""))`
)

// logLine is a line in the format of their logs. These messages have spaces, for which
// the format wants them quoted.
func logLine(level, site, message string) string {
	return fmt.Sprintf("[%s] [%s] [%s] [%q] [thread_id=1]\n", time.Now().Format("2006/01/02 15:04:05.000 -07:00"), level, site, message)
}

func readyLine(engine string) string {
	return logLine("INFO", startLog[engine].ready, "TiKV is ready to serve")
}

// fatalLine is the last line of a process that fails. Of PD's refusals, TiKV has an error of its
// own for a Tombstone store, and passes on PD's words for all others.
func fatalLine(engine string, err error) string {
	log, message := startLog[engine], err.Error()

	switch refused, ok := errors.AsType[*refusalError](err); {
	case ok && refused.why.GetType() == pdpb.ErrorType_STORE_TOMBSTONE:
		message = fmt.Sprintf("%s: StoreTombstone(%q)", log.failure, message)
	case ok:
		message = fmt.Sprintf("%s: Other(%q)", log.failure, "[components/pd_client/src/util.rs:953]: "+message)
	}

	return logLine("FATAL", log.refused, message)
}
