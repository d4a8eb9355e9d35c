package simulation

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/host"
	"ebb/internal/host/hosttest"
	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/sshexec"
)

// This file and package advicetest are the only parts of the simulation that use package cmd.

// simulatedSystem is everything outside of one ebb process.
type simulatedSystem interface {
	ui.Prompter
	http.RoundTripper // reaches PD

	Now() time.Time
	Sleep(ctx context.Context, d time.Duration) error
	Dial(ctx context.Context, network, address string) (net.Conn, error)
	// Connect logs in to "host:port".
	Connect(ctx context.Context, address string) (simulatedHost, error)
}

// simulatedHost is an SSH connection.
type simulatedHost interface {
	Run(ctx context.Context, c sshexec.Cmd) (string, error)
}

// runSimulated runs one command line as actor (user@host) and returns its exit code.
func runSimulated(ctx context.Context, system simulatedSystem, streams *ui.Streams, actor string, args []string) int {
	env := cmd.NewEnv(streams)
	env.Actor, env.Prompter = actor, system
	env.Now, env.Sleep, env.Dial = system.Now, system.Sleep, system.Dial
	env.Lookup = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
	env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer {
		return &hosttest.Pool{LogIn: simulatedDialer{system}.Host}
	}
	env.NewPD = func(config pdclient.Config) (*pdclient.Client, error) {
		config.Transport = system
		if config.Logger != nil {
			config.Logger = slog.New(infoHandler{config.Logger.Handler()})
		}

		return pdclient.New(config)
	}

	return int(cmd.Run(ctx, env, args))
}

// infoHandler drops the debug records of the PD client, one for each read. The oracle does not read the log.
type infoHandler struct{ slog.Handler }

func (h infoHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo && h.Handler.Enabled(ctx, level)
}

type simulatedDialer struct{ system simulatedSystem }

func (d simulatedDialer) Host(ctx context.Context, address string, _ bool) (host.Runner, error) {
	return d.system.Connect(ctx, address)
}
