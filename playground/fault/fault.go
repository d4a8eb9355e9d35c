// Package fault defines the faults that can be injected into a playground. The command line and the
// end-to-end tests share it.
package fault

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/playground/hosts"
	"ebb/playground/layout"
	"ebb/playground/local"
	"ebb/playground/store"
)

const faultLong = `Inject a fault into a running playground, or undo one.

STORE is a store ID, or an address in PD or tiup. REGION is a Region ID.
MEMBER is the name of a PD member, such as pd-1. HOST is an address, such as
127.41.1.11, or a name, such as tikv-1.`

const faultExample = `  # kill a TiKV store; PD reports it as Disconnected after 20 seconds
  ebb-playground fault stop 4

  # disconnect a store from the other stores, while PD still reports it as Up
  ebb-playground fault cut-off 127.41.1.11:20160
  ebb-playground fault cut-off 127.41.1.11:20160 --undo

  # give ten Regions a peer on a store that PD has no record of
  ebb-playground fault orphan --count 10 --replace

  # power off a host, including its SSH server and all its processes
  ebb-playground fault host-down tikv-1`

// Request is a parsed fault command. It is sent to the playground process, which executes it.
type Request struct {
	Fault int // index in faults
	Args  []string

	Undo   bool
	Count  int
	Orphan store.Orphan
	Takes  time.Duration
}

// flags returns the flags of all faults. Each fault lists the ones that it accepts.
func (o *Request) flags() *pflag.FlagSet {
	flags := new(pflag.FlagSet)
	flags.BoolVar(&o.Undo, "undo", false, "undo the fault")
	flags.IntVar(&o.Count, "count", 1, "`number` of Regions")
	flags.DurationVar(&o.Takes, "takes", 12*time.Second, "`duration` of the delay; 0s removes it")

	flags.Uint64Var(&o.Orphan.Store, "store", 99, "store `ID` of the peer: unknown to PD, or a stopped store")
	flags.Uint64Var(&o.Orphan.Region, "region", 0, "Region `ID` (default: the first suitable Regions)")
	flags.BoolVar(&o.Orphan.Replace, "replace", false, "replace an existing peer instead of adding one")
	flags.BoolVar(&o.Orphan.Learner, "learner", false, "add a learner instead of a voter")
	flags.BoolVar(&o.Orphan.Alive, "alive", false, "keep the peer's process running and voting")

	return flags
}

// NewCommand returns the "fault" command. Its subcommands pass their parsed arguments to send.
func NewCommand(send func(*cobra.Command, Request) error) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "fault",
		Short:   "Inject a fault into a running playground, or undo one",
		Long:    faultLong,
		Example: faultExample,
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}

	var order Request
	flags := order.flags()

	for i, f := range faults {
		kinds := len(f.argKinds())
		sub := &cobra.Command{
			Use:   f.use,
			Short: f.short,
			Args:  cobra.RangeArgs(kinds-strings.Count(f.use, "["), kinds),
			RunE: func(sub *cobra.Command, args []string) error {
				order.Fault, order.Args = i, args
				return send(sub, order)
			},
		}
		if strings.HasSuffix(f.use, "...") {
			sub.Args = cobra.MinimumNArgs(1)
		}

		for name := range strings.FieldsSeq(f.flags) {
			sub.Flags().AddFlag(flags.Lookup(name))
		}

		cmd.AddCommand(sub)
	}

	return cmd
}

// fault defines one subcommand of "fault".
type fault struct {
	// use is the name followed by the argument kinds. An argument in brackets is optional, and one
	// followed by dots may be repeated.
	use    string
	flags  string // names, see Order.flags
	short  string
	inject func(t *injection) error
}

// argKinds returns the kinds of the arguments, such as STORE.
func (f fault) argKinds() []string { return strings.Fields(f.use)[1:] }

// injection contains the resolved arguments of a fault and the playground to inject it into.
type injection struct {
	Request
	*local.Playground
	ctx context.Context //nolint:containedctx // of the one call of Do

	store    uint64 // 0 for none
	region   uint64
	host     *hosts.Host
	fraction float64
	size     int64  // bytes
	text     string // an argument of any other kind

	note string // output for the user, such as the IDs that the fault chose
}

// Inject injects the fault into p and returns a message for the user.
func (o Request) Inject(ctx context.Context, p *local.Playground) (note string, err error) {
	f := faults[o.Fault]
	kinds := f.argKinds()
	t := &injection{Request: o, Playground: p, ctx: ctx}

	for rest := o.Args; ; rest = rest[1:] { // repeat the fault for each additional store
		for i := range min(len(kinds), len(rest)) {
			if err := t.resolveArg(strings.Trim(kinds[i], "[]."), rest[i]); err != nil {
				return "", fmt.Errorf("invalid argument %q: %w", rest[i], err)
			}
		}

		if err := f.inject(t); err != nil || len(rest) <= len(kinds) {
			return cmp.Or(t.note, "done\n"), err
		}
	}
}

// resolveArg resolves one argument and stores it in the field for its kind.
func (t *injection) resolveArg(kind, arg string) (err error) {
	switch kind {
	case "STORE":
		t.store, err = t.findStore(arg)
	case "REGION":
		t.region, err = strconv.ParseUint(arg, 10, 64)
	case "HOST":
		t.host, err = t.Hosts.Find(arg)
	case "SIZE":
		t.size, err = units.RAMInBytes(arg)
	case "FRACTION":
		t.fraction, err = strconv.ParseFloat(arg, 64)
		if err != nil || !(t.fraction >= 0 && t.fraction <= 1) {
			err = errors.New("must be a number from 0 to 1")
		}
	default:
		t.text = arg
	}

	return err
}

// findStore resolves a store ID or address.
func (t *injection) findStore(text string) (uint64, error) {
	for _, s := range slices.Backward(t.Fleet.Stores()) { // if two stores share an address, prefer the newer one
		inTiup := s.Engine == store.TiFlash && text == fmt.Sprint(s.Host, ":", layout.TiFlashTCPPort)
		if text == s.Address || text == fmt.Sprint(s.ID) || inTiup {
			return s.ID, nil
		}
	}

	return 0, errors.New("no such store\nhint: ebb playground status")
}

// noteStore adds a line to the output that reports whether the store started, and if not, why.
func (t *injection) noteStore(id uint64, err error) error {
	if err != nil {
		return err
	}

	s, err := t.Fleet.Store(id)

	outcome := "is registered with PD"
	if s.Refused > 0 {
		reason, _, _ := strings.Cut(s.LastError, ": id:") // the rest is PD's dump of both stores
		outcome = "fails to start: " + reason
	}

	t.note += fmt.Sprintf("store %d (%s) %s\n", id, s.Address, outcome)
	return err
}

// noteRegions sets the output to the IDs of the affected Regions.
func (t *injection) noteRegions(ids []uint64, err error) error {
	t.note = fmt.Sprintln("Regions", ids)
	return err
}
