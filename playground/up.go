package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"

	"github.com/spf13/cobra"

	"ebb/internal/state"
	"ebb/playground/layout"
	"ebb/playground/local"
	"ebb/playground/store"
)

const upLong = `Run the storage layer of a TiDB cluster on this machine: a real PD, and simulated
TiKV and TiFlash stores that obey its operators and can be broken on purpose.

It runs until Ctrl-C, or, with --background, until "ebb-playground stop". Nothing
stays behind then, but for the directory if --dir named one.

Every store has a host with a loopback address of its own, to log in to over SSH as
with tiup: with directories, systemd units and a process that can be stopped. As
root, or where the kernel lets users have namespaces, the rest of this machine is
read-only there. Elsewhere it is not, and the units are those of a user, as with
tiup's systemd_mode: user.

Exit status: 0 done, 1 failed, 4 wrong usage, 130 interrupted.`

const upExample = `  # five TiKV stores in three zones, one TiFlash store, one PD
  ebb-playground

  # three PD members, in the background, for a script
  ebb-playground --pd-count 3 --background -o json

  # the shape of a cluster of your own: 10.0.1.11 is then 127.41.7.11, or the like
  ebb-playground --topology topology.yaml

  # a large cluster
  ebb-playground --stores 90 --regions 30000 --hosts=false`

const readyText = `Playground "{{.Name}}" is ready: {{len .TiKV}} TiKV, {{len .TiFlash}} TiFlash, {{.Regions}} Regions.

  PD        {{join .PD ","}} ({{.PDVersion}})
  topology  {{.Topology}}
  logs      {{.Dir}}

See the cluster:
  ebb display {{.Cluster}}
Scale in a store:
  ebb scale-in {{.Cluster}} -N {{index .TiKV 0}} --wait
{{- if .Key}}
Delete the data of a Tombstone store:
  ebb prune {{.Cluster}} -i {{.Key}} --known-hosts {{.KnownHosts}}
Log in to a host:
  ssh -i {{.Key}} -o UserKnownHostsFile={{.KnownHosts}} -p {{.SSHPort}} {{.User}}@HOST
{{- end}}
Break something:
  ebb playground fault --help
Stop it:
  ebb playground stop --name {{.Name}}
`

// logName is the file of a playground's own log, in its directory.
const logName = "playground.log"

// launch contains the options for starting a playground.
type launch struct {
	local.Config

	name       string
	background bool
	detached   bool // set in the child process of --background
	output     format
}

func newUpCmd() *cobra.Command {
	l := &launch{output: "text"}

	cmd := &cobra.Command{
		Use:     "ebb-playground",
		Long:    upLong,
		Example: upExample,
		Args:    cobra.MatchAll(cobra.NoArgs, l.validate),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if l.background && !l.detached {
				return startDetached(cmd.Context())
			}

			return l.run(cmd.Context())
		},
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	l.AddFlags(flags)

	flags.StringVar(&l.name, "name", "playground", "`name` of the playground, to run several")
	flags.StringVar(&l.Dir, "dir", "", "`directory` for data, logs and topology.yaml (default a temporary one)")
	flags.BoolVar(&l.background, "background", false, "return when the playground is ready and leave it running")
	flags.BoolVar(&l.detached, "detached", false, "")
	flags.Lookup("detached").Hidden = true
	l.output.addFlag(cmd)

	for _, shape := range []string{"stores", "tiflash", "zones", "replicas", "pd-count", "hosts"} {
		cmd.MarkFlagsMutuallyExclusive("topology", shape)
	}

	return cmd
}

var validName = regexp.MustCompile(`^\w[\w.-]{0,63}$`)

// validate checks the flags.
func (l *launch) validate(cmd *cobra.Command, _ []string) error {
	switch {
	case !validName.MatchString(l.name):
		return fmt.Errorf("check --name %q: want letters, digits, '-', '_' and '.'", l.name)
	case l.Regions < 1:
		return fmt.Errorf("check --regions %d: want 1 or more", l.Regions)
	case !(l.Speed > 0 && l.Speed <= 1000):
		return fmt.Errorf("check --speed %g: want more than 0, up to 1000", l.Speed)
	case l.StoreLimit < 0:
		return fmt.Errorf("check --store-limit %g: want 0 or more", l.StoreLimit)

	}

	return cmp.Or(cmd.ValidateFlagGroups(), l.Shape.Validate())
}

// run runs a playground in this process until ctx ends.
func (l *launch) run(ctx context.Context) (err error) {
	entry, err := register(l.name)
	if err != nil {
		return err
	}
	defer entry.Close()
	defer func() { err = errors.Join(err, os.Remove(entry.Name())) }()

	if l.Dir == "" {
		if l.Dir, err = os.MkdirTemp("", "ebb-playground-"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(l.Dir)) }()
	}

	logFile, err := l.claimDir()
	if err != nil {
		return err
	}
	defer logFile.Close()

	l.Log = slog.New(slog.NewTextHandler(logFile, nil))
	fmt.Fprintf(os.Stderr, "starting playground %q\n", l.name)

	playground, err := local.Start(ctx, l.Config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, playground.Close()) }()

	go serve(ctx, playground)

	if err := l.announce(playground, entry, logFile); err != nil {
		return err
	}

	<-ctx.Done()

	return nil
}

// claimDir creates the directory with the log in it. It refuses one that is not empty.
func (l *launch) claimDir() (logFile *os.File, err error) {
	if l.Dir, err = filepath.Abs(l.Dir); err != nil {
		return nil, err
	}

	log := filepath.Join(l.Dir, logName)
	if _, err := os.Stat(log); err == nil {
		return nil, fmt.Errorf("use directory %s: another playground has used it, and none can be resumed\n"+
			"hint: name another directory, or remove this one", l.Dir)
	}

	if there, _ := os.ReadDir(l.Dir); len(there) > 0 {
		return nil, fmt.Errorf("use directory %s: it is not empty\nhint: name another one, which need not exist", l.Dir)
	}

	if err := os.MkdirAll(l.Dir, 0o755); err != nil {
		return nil, err
	}

	return os.Create(log)
}

// announce writes the registry entry and reports to the user that the playground is ready.
func (l *launch) announce(p *local.Playground, entry, logFile *os.File) error {
	ready := instance{
		Name: l.name, PID: os.Getpid(), Dir: l.Dir, Topology: p.Topology(), Regions: l.Regions,
		PD: p.PD.Endpoints(), PDVersion: p.PDVersion, Control: p.Network.Addr().String(), TLS: p.Certs,
	}

	for _, s := range p.Fleet.Stores() {
		if s.Engine == store.TiKV {
			ready.TiKV = append(ready.TiKV, s.Address)
		} else {
			ready.TiFlash = append(ready.TiFlash, s.Address)
		}
	}

	if set := p.Hosts; set != nil {
		ready.User, ready.SSHPort = layout.User, layout.SSHPort
		ready.Key, ready.KnownHosts = set.KeyFile(), set.KnownHosts()
	}

	err := errors.Join(
		// ebb caches the cluster ID of a topology path. Clear the entry of any earlier playground.
		state.SetClusterOf(stateDir(), p.Topology(), 0),
		json.NewEncoder(entry).Encode(ready),
		l.output.print(ready, readyText),
	)
	if err != nil || !l.detached {
		return err
	}

	return redirectOutput(logFile)
}
