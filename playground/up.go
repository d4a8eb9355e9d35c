package main

import (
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
TiKV and TiFlash stores that execute its operators and support fault injection.

The playground runs until Ctrl-C or, with --background, until "ebb playground
stop". It then deletes its files, unless you chose the directory with --dir.

Each store has a simulated host with its own loopback address, an SSH server,
directories, systemd units and a process. If you are root or the kernel allows
user namespaces, the rest of this machine is read-only on those hosts.
Otherwise it is writable, and the units are user units, as with tiup's
systemd_mode: user.

Exit status: 0 done, 1 failed, 4 invalid usage, 130 interrupted.`

const upExample = `  # five TiKV stores in three zones, one TiFlash store, one PD
  ebb-playground

  # three PD members, in the background, for a script
  ebb-playground --pd-count 3 --background -o json

  # the layout of your own cluster; 10.0.1.11 becomes, for example, 127.41.7.11
  ebb-playground --topology topology.yaml

  # a large cluster
  ebb-playground --stores 90 --regions 30000 --hosts=false`

const readyText = `Playground "{{.Name}}" is ready: {{len .TiKV}} TiKV, {{len .TiFlash}} TiFlash, {{.Regions}} Regions.

  PD        {{join .PD ","}} ({{.PDVersion}})
  topology  {{.Topology}}
  logs      {{.Dir}}

Show the cluster:
  ebb display {{.Cluster}}
Scale in a store:
  ebb scale-in {{.Cluster}} -N {{index .TiKV 0}} --wait
{{- if .Key}}
Delete the data of a Tombstone store:
  ebb prune {{.Cluster}} -i {{.Key}} --known-hosts {{.KnownHosts}}
Log in to a host:
  ssh -i {{.Key}} -o UserKnownHostsFile={{.KnownHosts}} -p {{.SSHPort}} {{.User}}@HOST
{{- end}}
Inject a fault:
  ebb playground fault --help
Stop the playground:
  ebb playground stop --name {{.Name}}
`

// logName is the file of a playground's own log, in its directory.
const logName = "playground.log"

// upOptions contains the options for starting a playground.
type upOptions struct {
	local.Config

	name       string
	background bool
	detached   bool // set in the child process of --background
	output     format
}

func newUpCmd() *cobra.Command {
	o := &upOptions{output: "text"}

	cmd := &cobra.Command{
		Use:     "ebb-playground",
		Long:    upLong,
		Example: upExample,
		Args:    cobra.MatchAll(cobra.NoArgs, o.validate),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.background && !o.detached {
				return startDetached(cmd.Context())
			}

			return o.run(cmd.Context())
		},
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	o.AddFlags(flags)

	flags.StringVar(&o.name, "name", "playground", "`name` of the playground; must be unique")
	flags.StringVar(&o.Dir, "dir", "", "`directory` for data, logs and topology.yaml (default: temporary)")
	flags.BoolVar(&o.background, "background", false, "return when the playground is ready and leave it running")
	flags.BoolVar(&o.detached, "detached", false, "")
	flags.Lookup("detached").Hidden = true
	o.output.addFlag(cmd)

	for _, shape := range []string{"stores", "tiflash", "zones", "replicas", "pd-count", "hosts"} {
		cmd.MarkFlagsMutuallyExclusive("topology", shape)
	}

	return cmd
}

var validName = regexp.MustCompile(`^\w[\w.-]{0,63}$`)

// validate checks the flags.
func (o *upOptions) validate(cmd *cobra.Command, _ []string) error {
	switch {
	case !validName.MatchString(o.name):
		return fmt.Errorf("invalid --name %q: use only letters, digits, '-', '_' and '.'", o.name)
	case o.Regions < 1:
		return fmt.Errorf("invalid --regions %d: must be at least 1", o.Regions)
	case !(o.Speed > 0 && o.Speed <= 1000):
		return fmt.Errorf("invalid --speed %g: must be greater than 0 and at most 1000", o.Speed)
	case o.StoreLimit < 0:
		return fmt.Errorf("invalid --store-limit %g: must not be negative", o.StoreLimit)

	}

	if err := cmd.ValidateFlagGroups(); err != nil {
		return err
	}

	return o.Shape.Validate()
}

// run runs a playground in this process until ctx ends.
func (o *upOptions) run(ctx context.Context) (err error) {
	entry, err := register(o.name)
	if err != nil {
		return err
	}
	defer entry.Close()
	defer func() { err = errors.Join(err, os.Remove(entry.Name())) }()

	if o.Dir == "" {
		if o.Dir, err = os.MkdirTemp("", "ebb-playground-"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(o.Dir)) }()
	}

	logFile, err := o.claimDir()
	if err != nil {
		return err
	}
	defer logFile.Close()

	o.Log = slog.New(slog.NewTextHandler(logFile, nil))
	fmt.Fprintf(os.Stderr, "starting playground %q\n", o.name)

	playground, err := local.Start(ctx, o.Config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, playground.Close()) }()

	go serve(ctx, playground)

	if err := o.announce(playground, entry, logFile); err != nil {
		return err
	}

	<-ctx.Done()

	return nil
}

// claimDir creates the directory with the log in it. It refuses one that is not empty.
func (o *upOptions) claimDir() (logFile *os.File, err error) {
	if o.Dir, err = filepath.Abs(o.Dir); err != nil {
		return nil, err
	}

	log := filepath.Join(o.Dir, logName)
	if _, err := os.Stat(log); err == nil {
		return nil, fmt.Errorf("use directory %s: another playground has used it, and a playground cannot be restarted\n"+
			"hint: choose another --dir, or delete this directory", o.Dir)
	}

	if there, _ := os.ReadDir(o.Dir); len(there) > 0 {
		return nil, fmt.Errorf("use directory %s: it is not empty\nhint: pass a new or empty directory to --dir", o.Dir)
	}

	if err := os.MkdirAll(o.Dir, 0o755); err != nil {
		return nil, err
	}

	return os.Create(log)
}

// announce writes the registry entry and reports to the user that the playground is ready.
func (o *upOptions) announce(p *local.Playground, entry, logFile *os.File) error {
	ready := instance{
		Name: o.name, PID: os.Getpid(), Dir: o.Dir, Topology: p.Topology(), Regions: o.Regions,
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
		o.output.print(ready, readyText),
	)
	if err != nil || !o.detached {
		return err
	}

	return redirectOutput(logFile)
}
