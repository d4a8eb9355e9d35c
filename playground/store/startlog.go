package store

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
)

// startLog contains the messages and source positions in which the start of TiKV 8.5.7
// differs from the start of the proxy in TiFlash 8.5.
var startLog = map[string]struct{ welcome, ready, refused, failure string }{
	TiKV: {
		welcome: "Welcome to TiKV",
		ready:   "server.rs:422",
		refused: "server.rs:1106",
		failure: "failed to start raft_server",
	},
	TiFlash: {
		welcome: "Welcome To RaftStore Proxy",
		ready:   "server.rs:390",
		refused: "run.rs:1386",
		failure: "failed to start node",
	},
}

// loggedStores is the number of other stores that a store mentions in its log after a start.
const loggedStores = 3

// TiKV 8.5 logs these messages at each start if its disk is full or its newest Raft log file is missing.
const (
	fullDiskMessage   = `failed to start raft_server: Engine(Other("[components/raftstore/src/store/fsm/store.rs:1331]: \"failed to get snapshot after 5 times\""))`
	damagedLogMessage = `failed to start raft_server: Engine(Other("[components/raftstore/src/store/fsm/store.rs:1331]: ` +
		`\"[components/raftstore/src/store/entry_storage.rs:655]: [region 40] 43 validate state fail: Other(\\\"[components/raftstore/src/store/entry_storage.rs:318]: ` +
		`max(commit index, recorded commit index) > last index, region 40, raft state hard_state { term: 7 vote: 43 commit: 1052 } last_index: 870, ` +
		`apply state applied_index: 1052 commit_index: 1052 commit_term: 7 truncated_state { index: 820 term: 6 }\\\")\""))`
)

// isRaftstoreFailure reports whether TiKV fails with message only after PD has accepted the
// store. The other injected failures occur before TiKV logs its store ID.
func isRaftstoreFailure(message string) bool {
	return message == fullDiskMessage || message == damagedLogMessage
}

// logLine returns a line in TiKV's text log format. Each field is a result of logField.
func logLine(level, site, message string, fields ...string) string {
	return fmt.Sprintf("[%s] [%s] [%s] [%s] %s[thread_id=1]\n",
		time.Now().Format("2006/01/02 15:04:05.000 -07:00"), level, site, quoteLogValue(message), strings.Join(fields, ""))
}

// engineLine is like logLine, for the logs of TiFlash's engine. The process on the host removes the first word.
func engineLine(level, site, message string) string { return "engine " + logLine(level, site, message) }

func logField(key string, value any) string {
	return fmt.Sprintf("[%s=%s] ", key, quoteLogValue(fmt.Sprint(value)))
}

// quoteLogValue quotes text if TiKV does (8.5, components/tikv_util/src/logger/formatter.rs).
func quoteLogValue(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || strings.ContainsRune(`"=[]`, r) }) {
		return strconv.Quote(text)
	}

	return text
}

// logConfig logs the lines that TiKV writes before it opens its data directory
// (8.5, components/server/src/common.rs). The cluster ID in them is PD's, not the disk's.
func (p *process) logConfig() {
	if p.link == nil {
		return
	}

	if p.store.spec.Engine == TiFlash {
		p.writeLog(engineLine("INFO", "BaseDaemon.cpp:1174", "Welcome to TiFlash"))
	}

	p.writeLog(logLine("INFO", "lib.rs:86", startLog[p.store.spec.Engine].welcome) +
		logLine("INFO", "lib.rs:91", "Release Version:   "+p.meta.GetVersion()) +
		logLine("INFO", "common.rs:326", "connect to PD cluster", logField("cluster_id", p.fleet.pd.clusterID())) +
		logLine("INFO", "common.rs:122", "using config", logField("config", p.link.config)))
}

// putStoreLines returns the lines that a store logs after it has read its ID from the disk
// and before it registers with PD (TiKV 8.5, src/server/raft_server.rs).
func putStoreLines(engine string, meta *metapb.Store) string {
	store := fmt.Sprintf("id: %d address: %q version: %q peer_address: %q status_address: %q git_hash: %q start_timestamp: %d deploy_path: %q",
		meta.GetId(), meta.GetAddress(), meta.GetVersion(), meta.GetPeerAddress(), meta.GetStatusAddress(),
		meta.GetGitHash(), meta.GetStartTimestamp(), meta.GetDeployPath())
	line := logLine("INFO", "raft_server.rs:197", "put store to PD", logField("store", store))

	if engine == TiFlash {
		return logLine("INFO", "run.rs:1252", fmt.Sprintf("set store %d to engine-store", meta.GetId())) + line
	}

	return line
}

// raftstoreLines returns the lines that a store logs after PD has accepted it.
func raftstoreLines(id uint64) string {
	return logLine("INFO", "raft_server.rs:338", "initializing replication mode", logField("store_id", id), logField("status", "None")) +
		logLine("INFO", "raft_server.rs:476", "start raft store thread", logField("store_id", id))
}

// logOtherStores logs connections to other stores. As in TiKV, these lines have a store_id
// field that is not the ID of this store.
func (p *process) logOtherStores() {
	if p.link == nil {
		return
	}

	logged := 0

	for _, other := range p.fleet.Stores() {
		if other.ID != p.store.id && logged < loggedStores {
			p.writeLog(logLine("INFO", "raft_client.rs:847", "resolve store address ok",
				logField("addr", other.peerAddress()), logField("store_id", other.ID)))

			logged++
		}
	}
}

func readyLine(engine string) string {
	return logLine("INFO", startLog[engine].ready, "TiKV is ready to serve")
}

// fatalLine returns the last log line of a failed process. TiKV has a dedicated error for a Tombstone
// store, and wraps all other errors from PD. Any other failure of TiFlash is an exception of its engine, which has
// the level ERROR and no source position, and is not in the log of the proxy (seen in TiFlash 8.5.1).
func fatalLine(engine string, err error) string {
	log, message := startLog[engine], err.Error()

	switch refused, ok := errors.AsType[*refusalError](err); {
	case ok && refused.cause.GetType() == pdpb.ErrorType_STORE_TOMBSTONE:
		message = fmt.Sprintf("%s: StoreTombstone(%q)", log.failure, message)
	case ok:
		message = fmt.Sprintf("%s: Other(%q)", log.failure, "[components/pd_client/src/util.rs:953]: "+message)
	case engine == TiFlash:
		return engineLine("ERROR", "<unknown>",
			"DB::Exception: "+message+", stack trace:\n\n       0x1b5dd5e\t<unknown symbol> [tiflash+28695902]")
	}

	return logLine("FATAL", log.refused, message)
}
