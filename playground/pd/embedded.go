package pd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pingcap/log"
	"github.com/spf13/pflag"
	"github.com/tikv/pd/pkg/utils/logutil"
	"github.com/tikv/pd/server"
	"github.com/tikv/pd/server/config"
	"github.com/tikv/pd/server/join"

	"ebb/playground/wait"
)

// embedded is a PD member that runs inside this process.
type embedded struct {
	endpoint endpoint
	server   *server.Server

	cancel context.CancelFunc
}

// startEmbedded starts the member at e. It returns once etcd has a quorum, so
// the members of a new cluster must be started concurrently.
func startEmbedded(ctx context.Context, e endpoint) (*embedded, error) {
	cfg, err := embeddedConfig(e)
	if err == nil {
		err = join.PrepareJoinCluster(cfg)
	}
	if err != nil {
		return nil, err
	}
	// The member outlives ctx, which only bounds the start.
	serverCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))

	srv, err := server.CreateServer(serverCtx, cfg, nil, newAPI)
	if err != nil {
		cancel()
		return nil, err
	}
	started := make(chan error, 1)
	go func() { started <- srv.Run() }()
	select {
	case err = <-started:
	case <-ctx.Done():
		// PD checks its context while it waits for etcd.
		cancel()
		stopErr := wait.Call("PD to abort its start", stopTimeout, func() error { return <-started })
		err = errors.Join(fmt.Errorf("wait for etcd's quorum: %w", context.Cause(ctx)), stopErr)
	}
	if err != nil {
		cancel()
		if m := srv.GetMember(); m != nil && m.Etcd() != nil {
			m.Etcd().Close()
		}
		return nil, err
	}
	return &embedded{endpoint: e, server: srv, cancel: cancel}, nil
}

// processLogMu keeps two members that start concurrently from racing for PD's
// process-wide logger.
var processLogMu sync.Mutex

// embeddedConfig reads the member's file the way pd-server does.
func embeddedConfig(e endpoint) (*config.Config, error) {
	processLogMu.Lock()
	defer processLogMu.Unlock()
	if err := prepareProcess(); err != nil {
		return nil, err
	}
	flags := pflag.NewFlagSet("pd-server", pflag.ContinueOnError)
	flags.String("config", e.configFile, "")
	cfg := config.NewConfig()
	if err := cfg.Parse(flags); err != nil {
		return nil, err
	}
	if err := logutil.SetupLogger(cfg.Log, &cfg.Logger, &cfg.LogProps, cfg.Security.RedactInfoLog); err != nil {
		return nil, err
	}
	log.ReplaceGlobals(cfg.Logger, cfg.LogProps)
	return cfg, nil
}

// shutDown calls kill, in which etcd closes its database.
func (m *embedded) shutDown() error { return m.kill() }

// kill simulates a crash as closely as possible: peers see their connections break, and the leader lease
// expires instead of being revoked.
func (m *embedded) kill() error {
	pdMember := m.server.GetMember()
	// Close the etcd clients first, so that PD cannot revoke its lease or delete the leader key, and does
	// not wait ten seconds for either.
	failures := []error{pdMember.Client().Close(), m.server.GetClient().Close()}
	etcd := pdMember.Etcd()
	for _, listener := range etcd.Clients {
		failures = append(failures, listener.Close())
	}
	failures = append(failures, breakConnections(m.endpoint))
	// A request that etcd has already accepted panics if it reads the database after HardStop has closed it
	// (concurrentReadTx.UnsafeRange, etcd 3.4). etcd offers no way to wait for such requests.
	time.Sleep(requestDrainTime)
	// Stop would first transfer etcd's leadership.
	etcd.Server.HardStop()
	m.cancel()
	m.server.Close()
	if err := errors.Join(failures...); err != nil {
		return fmt.Errorf("kill PD member %q: %w", m.endpoint.name, err)
	}
	return nil
}

// setFrozen drops the member's Raft messages in both directions. etcd handles none while it waits for its disk.
func (m *embedded) setFrozen(frozen bool) error {
	if etcd := m.server.GetMember().Etcd().Server; frozen {
		etcd.PauseSending()
	} else {
		etcd.ResumeSending()
	}

	return nil
}

func (m *embedded) isAlive() bool { return !m.server.IsClosed() }

// requestDrainTime is ample for the requests of a member to end once their connections are broken.
const requestDrainTime = 300 * time.Millisecond
