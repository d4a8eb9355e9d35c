package clitest

import (
	"context"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/host"
	"ebb/internal/host/hosttest"
	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

// A host without power answers no packet. The clock is virtual, and advances only while ebb waits.
func TestOnlyDisplayHurriesPastDeadHost(t *testing.T) {
	// The goroutines of package signal must start outside the bubble.
	_, stop := signal.NotifyContext(t.Context(), os.Interrupt)
	defer stop()

	topology := filepath.Join(t.TempDir(), "topology.yaml")
	if err := os.WriteFile(topology, []byte(finishTopology+"tidb_servers:\n  - host: "+finishHost+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	synctest.Test(t, func(t *testing.T) {
		pd := pdtest.New(t, pdtest.V8_5, pdtest.InMemory("http://"+finishPD))
		for id := cluster.StoreID(1); id <= 4; id++ {
			pd.AddStores(id)
			pd.EditStore(id, func(s *cluster.Store) {
				s.Address, s.StatusAddress = "127.9.8."+id.String()+":20160", "127.9.8."+id.String()+":20180"
			})
		}

		pd.AddRegions(3, 1, 2, 3, 4)
		pd.Silence(4, time.Hour)

		if waited, output := runBesideDeadHost(t, pd, "display", topology); waited >= time.Second || !strings.Contains(output, "no response within") {
			t.Errorf("display has waited for %v, and printed:\n%s", waited, output)
		}

		if waited, _ := runBesideDeadHost(t, pd, "diagnose", topology); waited < 4*time.Second {
			t.Errorf("diagnose has waited for only %v", waited)
		}
	})
}

func runBesideDeadHost(t *testing.T, pd *pdtest.PD, args ...string) (waited time.Duration, stderr string) {
	streams := ui.NewTestStreams("")
	streams.Setenv("HOME", t.TempDir())

	env := cmd.NewEnv(streams.Streams)
	env.NewPD = func(config pdclient.Config) (*pdclient.Client, error) {
		config.Transport = pd
		return pdclient.New(config)
	}

	env.Dial = func(ctx context.Context, _, address string) (net.Conn, error) {
		if cluster.HostOf(address) != finishHost {
			return nil, syscall.ECONNREFUSED
		}

		<-ctx.Done()

		return nil, ctx.Err()
	}

	env.Hosts = func(_ *session.Session, opts *session.SSHOptions) session.Dialer {
		return &hosttest.Pool{LogIn: func(context.Context, string, bool) (host.Runner, error) {
			time.Sleep(opts.ConnectTimeout)
			return nil, sshexec.ErrUnreachable
		}}
	}

	start := time.Now()
	cmd.Run(t.Context(), env, args)

	return time.Since(start), streams.ErrBuf.String()
}
