package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/playground/hosts"
	"ebb/playground/layout"
	"ebb/playground/pd"
	"ebb/playground/store"
)

const faultLong = `Break something in a running playground, or mend it.

STORE is a store id, or an address as PD or tiup show it. REGION is a Region id.
MEMBER is the name of a PD member, such as pd-1. HOST is an address, such as
127.41.1.11, or a name, such as tikv-1.`

const faultExample = `  # a TiKV dies; twenty seconds later PD calls the store Disconnected
  ebb-playground fault stop 4

  # PD takes this store for well, but the other stores do not reach it
  ebb-playground fault cut-off 127.41.1.11:20160
  ebb-playground fault cut-off 127.41.1.11:20160 --undo

  # ten Regions get a peer on a store that PD has no record of
  ebb-playground fault orphan --count 10 --replace

  # the power of a host fails, with its SSH server and all that runs there
  ebb-playground fault host-down tikv-1`

// Order is the command line of a fault, which the process of the playground carries out.
type Order struct {
	Fault int // index in faults
	Args  []string

	Undo     bool
	Count    int
	Orphan   store.Orphan
	Slowness store.Slowness
	Takes    time.Duration
	Password string
}

// flags returns the flags of all faults. Each fault names those that it takes.
func (o *Order) flags() *pflag.FlagSet {
	flags := new(pflag.FlagSet)
	flags.BoolVar(&o.Undo, "undo", false, "mend it")
	flags.IntVar(&o.Count, "count", 1, "`number` of Regions")
	flags.Uint64Var(&o.Orphan.Store, "store", 99, "the `id` that PD does not know")
	flags.Uint64Var(&o.Orphan.Region, "region", 0, "this `Region` instead of the first that qualify")
	flags.BoolVar(&o.Orphan.Replace, "replace", false, "in the place of a peer, not beside the others")
	flags.BoolVar(&o.Orphan.Learner, "learner", false, "as a learner, not a voter")
	flags.BoolVar(&o.Orphan.Alive, "alive", false, "the process behind the id still runs and votes")
	flags.Float64Var(&o.Slowness.Factor, "factor", 1, "`factor` by which snapshots and operators take longer")
	flags.Uint64Var(&o.Slowness.Score, "score", 1, "slow `score`, 1 to 100; PD evicts leaders at 80")
	flags.BoolVar(&o.Slowness.Busy, "busy", false, "report is_busy, so that PD sends no new peers")
	flags.DurationVar(&o.Takes, "takes", 12*time.Second, "`duration` of each sudo; 0s for none")
	flags.StringVar(&o.Password, "password", "playground", "the `password`; empty for none")

	return flags
}

func newFaultCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "fault",
		Short:   "Break something in a running playground, or mend it",
		Long:    faultLong,
		Example: faultExample,
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	addNameFlag(cmd)

	order := new(Order)
	flags := order.flags()

	for i, f := range faults {
		sub := &cobra.Command{
			Use:   f.use,
			Short: f.short,
			Args:  f.checkArgs,
			RunE: func(sub *cobra.Command, args []string) error {
				order.Fault, order.Args = i, args

				var note string
				if err := call(sub, "Fault", order, &note); err != nil {
					return err
				}

				fmt.Fprintln(os.Stderr, cmp.Or(note, "done"))

				return nil
			},
		}

		for name := range strings.FieldsSeq(f.flags) {
			sub.Flags().AddFlag(flags.Lookup(name))
		}

		cmd.AddCommand(sub)
	}

	return cmd
}

// fault is one way to break a playground.
type fault struct {
	// use is its name and the kinds of its arguments. One in brackets may be left out, and one
	// with dots may be repeated.
	use   string
	flags string // names, see Order.flags
	short string
	do    func(t *target) error
}

// kinds returns what the arguments are, such as STORE.
func (f fault) kinds() []string { return strings.Fields(f.use)[1:] }

func (f fault) checkArgs(cmd *cobra.Command, args []string) error {
	least, most := len(f.kinds())-strings.Count(f.use, "["), len(f.kinds())
	if strings.HasSuffix(f.use, "...") {
		return cobra.MinimumNArgs(least)(cmd, args)
	}

	return cobra.RangeArgs(least, most)(cmd, args)
}

// target is an Order with its arguments looked up, and the playground that it is for.
type target struct {
	Order
	*Remote

	fleet *store.Fleet
	pd    *pd.Cluster

	stores   []uint64
	store    uint64 // the last of them; 0 for none
	region   uint64
	host     *hosts.Host
	fraction float64
	size     size
	text     string // an argument of any other kind

	note string // what the user cannot know of the outcome
}

// Fault carries out an order, and answers with what there is to say about it.
func (r *Remote) Fault(order Order, note *string) error {
	f := faults[order.Fault]
	t := &target{Order: order, Remote: r, fleet: r.playground.Fleet(), pd: r.playground.Members()}

	for i, arg := range order.Args {
		kind := strings.Trim(f.kinds()[min(i, len(f.kinds())-1)], "[].")

		if err := t.take(kind, arg); err != nil {
			return fmt.Errorf("read %s %q: %w", kind, arg, err)
		}
	}

	err := f.do(t)
	*note = strings.TrimSpace(t.note)

	return err
}

// take looks up one argument.
func (t *target) take(kind, arg string) (err error) {
	switch kind {
	case "STORE":
		t.store, err = t.findStore(arg)
		t.stores = append(t.stores, t.store)
	case "REGION":
		t.region, err = strconv.ParseUint(arg, 10, 64)
	case "HOST":
		t.host, err = t.playground.Hosts().Find(arg)
	case "FRACTION":
		if t.fraction, err = strconv.ParseFloat(arg, 64); err != nil || !(t.fraction >= 0 && t.fraction <= 1) {
			err = errors.New("want a number from 0 to 1")
		}
	case "SIZE":
		err = t.size.Set(arg)
	default:
		t.text = arg
	}

	return err
}

// findStore returns the id of a store that is named by id or address.
func (t *target) findStore(text string) (uint64, error) {
	for _, s := range slices.Backward(t.fleet.Stores()) { // of two at one address the newer one is there
		inTiup := s.Engine == store.TiFlash && text == fmt.Sprintf("%s:%d", s.Host, layout.TiFlashTCPPort)

		if text == s.Address || inTiup {
			return s.ID, nil
		}
	}

	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, errors.New("no such store\nhint: ebb playground status")
	}

	return id, nil
}

// eachStore changes the stores one after the other.
func (t *target) eachStore(change func(id uint64) error) error {
	for _, id := range t.stores {
		if err := change(id); err != nil {
			return err
		}
	}

	return nil
}

// noteStore tells which store came of a fault, and why it does not start.
func (t *target) noteStore(id uint64, err error) error {
	if err != nil {
		return err
	}

	s, err := t.fleet.Store(id)
	outcome := "is registered with PD"

	if s.Refused > 0 {
		reason, _, _ := strings.Cut(s.LastError, ": id:") // PD describes both stores behind that
		outcome = "ends at every start: " + reason
	}

	t.note += fmt.Sprintf("store %d (%s) %s\n", id, s.Address, outcome)

	return err
}

// noteRegions tells which Regions a fault has chosen.
func (t *target) noteRegions(ids []uint64, err error) error {
	t.note = fmt.Sprint("Regions ", ids)

	return err
}
