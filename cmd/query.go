package cmd

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/jq"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// queryOptions implements ebb region and ebb store, which print PD's JSON unchanged.
type queryOptions struct {
	selection
	outputOptions
	noun  string
	args  []string // variables of the jq program, as NAME=VALUE
	store uint64
}

func newRegionCommand(env *Env) *cobra.Command {
	q := &queryOptions{noun: "Region"}
	c := q.command(env, &cobra.Command{
		Use:   "region [CLUSTER] [ID]",
		Short: "Print Regions as JSON, like pd-ctl",
		Long: `Print all Regions, one Region, or the Regions of one store, in PD's JSON format.
A list is printed as {"regions":[...],"count":N}.

With --jq, each result is printed on one line. A jq program that starts with
.regions[] and reads no other field is streamed and uses constant memory. This
covers the usual pd-ctl filters. Other programs load the whole document, up to
64 MiB.

ebb reads the full list in pages, in key order, so the output is not a
consistent snapshot. A Region that splits or merges during the scan is printed
once, as PD last reported it. If a key range has no Region, or a response is
truncated, the output ends with an error.` +
			readExitStatus(ExitInconclusive),
		Example: `  # Print Region 1042
  ebb region -u http://10.0.1.4:2379 1042

  # List the IDs of the Regions with a peer on store 4
  ebb region prod --jq '.regions[] | select(any(.peers[]; .store_id == 4)) | .id'
  ebb region prod --store 4 --jq '.regions[].id'

  # List the Regions that have a down peer and their leader on store 4
  ebb region prod --arg s 4 --jq '.regions[] | select(.down_peers and .leader.store_id == ($s | tonumber)) | .id'

  # Print the first three Regions
  ebb region prod --jq 'limit(3; .regions[])'`,
	})

	c.Flags().Uint64Var(&q.store, "store", 0,
		"print the Regions with a peer on store `ID`, even if PD has no record of the store")

	return c
}

func newStoreCommand(env *Env) *cobra.Command {
	q := &queryOptions{noun: "store"}

	return q.command(env, &cobra.Command{
		Use:   "store [CLUSTER] [ID]",
		Short: "Print stores as JSON, like pd-ctl",
		Long: `Print all stores or one store, in PD's JSON format. A list is printed as
{"stores":[...],"count":N}. With --jq, each result is printed on one line.

Unlike pd-ctl, ebb includes Tombstone stores in the list. To exclude them, use
select(.store.state_name != "Tombstone").` +
			readExitStatus(),
		Example: `  # Print store 4
  ebb store -u http://10.0.1.4:2379 4

  # Print the ID, state and Region count of each store
  ebb store prod --jq '.stores[] | {id: .store.id, state: .store.state_name, regions: .status.region_count}'

  # Print the address of each store, without quotes
  ebb store prod -r --jq '.stores[].store.address'`,
	})
}

func (q *queryOptions) command(env *Env, c *cobra.Command) *cobra.Command {
	q.registerCluster(c)
	q.outputOptions.register(c)
	c.Flags().StringArrayVar(&q.args, "arg", nil,
		"pass `NAME VALUE` to the jq program as the string variable $NAME (repeatable)")

	c.Args = clusterAndID
	c.PreRunE = nil // run compiles the jq program itself, with --arg
	c.RunE = func(c *cobra.Command, args []string) error { return q.run(c.Context(), env, args) }

	return c
}

func (q *queryOptions) run(ctx context.Context, env *Env, args []string) (err error) {
	var id uint64

	// A numeric argument is an ID. Anything else is a cluster name.
	if last := len(args) - 1; last == 1 || last == 0 && strings.Trim(args[0], "0123456789") == "" {
		if id, err = strconv.ParseUint(args[last], 10, 64); id == 0 || err != nil {
			return failure.InvalidInput.Wrap(
				fmt.Errorf("%q is not a valid %s ID", args[last], q.noun),
				"put a positive number after the cluster name; to look up an address, use "+
					advice.Display.On(q.adviceArgs(env, args[:last])).WithNodes("ADDRESS").String(),
			)
		}

		args = args[:last]
	}

	if id != 0 && q.store != 0 {
		return failure.InvalidInput.New(
			"an ID cannot be used with --store",
			"use one of them, and filter the result with --jq",
		)
	}

	array := strings.ToLower(q.noun) + "s"
	if err := q.compile(array); err != nil {
		return err
	}

	sess, err := q.open(env, args)
	if err != nil {
		return err
	}

	sess.WarnIfRestored(ctx)

	out := newLineWriter(env.Streams.Out)

	switch {
	case id != 0:
		err = q.printOne(ctx, out, sess, id)
	case q.noun == "store":
		err = q.printList(ctx, out, array, sess.PD.RawStores(ctx))
	default:
		err = q.printList(ctx, out, array, sess.PD.RawRegions(ctx, cluster.StoreID(q.store)))
	}

	if err = out.finish(err); err != nil && out.hasOutput {
		return fmt.Errorf("the output is incomplete: %w", err)
	}

	return err
}

// compile validates the output flags and compiles the jq program, if there is one.
func (q *queryOptions) compile(array string) error {
	args := make(map[string]string)

	for _, pair := range q.args {
		name, value, ok := strings.Cut(pair, "=")
		if !ok || name == "" {
			return failure.InvalidInput.Wrap(
				fmt.Errorf("--arg %s: no value", pair),
				"specify a name and a value, such as --arg store 4",
			)
		}

		args[name] = value
	}

	if q.filter == "" && len(args) > 0 {
		return failure.InvalidInput.New("--arg requires --jq", "add --jq PROGRAM, or remove --arg")
	}

	return q.validate(jq.Options{Args: args, Array: array})
}

// printOne prints one store or Region, filtered by the jq program if there is one.
func (q *queryOptions) printOne(ctx context.Context, out *lineWriter, sess *session.Session, id uint64) (err error) {
	var text []byte

	if q.noun == "store" {
		text, err = sess.PD.RawStore(ctx, cluster.StoreID(id))
	} else {
		text, err = sess.PD.RawRegion(ctx, cluster.RegionID(id))
	}

	switch {
	case errors.Is(err, pdclient.ErrNotFound):
		return failure.WithHint(
			fmt.Errorf("store %d not found in PD: %w", id, err),
			"PD may have removed its Tombstone record; to list the store IDs: "+advice.Display.On(sess.ClusterArgs).String(),
		)
	case errors.Is(err, pdclient.ErrPanicked) && q.noun == "Region":
		return failure.WithHint(
			fmt.Errorf("read Region %d: this version of PD panics on a Region that has no leader", id),
			"search the full list instead: "+
				advice.Region.On(sess.ClusterArgs).With(advice.JQ(fmt.Sprintf(".regions[] | select(.id == %d)", id))).String(),
		)
	case err != nil:
		return err
	case text == nil:
		return failure.WithHint(
			fmt.Errorf("read Region %d: not found in PD", id),
			"it may have been merged into another Region; if the PD leader has just changed, retry in a minute",
		)
	case q.program != nil:
		return out.writeLines(q.program.Run(ctx, text))
	}

	return out.writeLine(out.formatJSON(text))
}

// printList streams {ARRAY: [...], "count": N}, filtered by the jq program if there is one. The count
// comes last because it is not known in advance. After an error the document is left unterminated, so that
// no consumer mistakes it for complete.
func (q *queryOptions) printList(
	ctx context.Context, out *lineWriter, array string, elements iter.Seq2[[]byte, error],
) error {
	if q.program != nil {
		err := out.writeLines(q.program.RunElements(ctx, elements))
		if errors.Is(err, jq.ErrTooLarge) {
			return failure.InvalidInput.Wrap(
				err,
				"start the program with ."+array+"[] and read no other field, "+
					"or omit --jq and pipe the output into jq",
			)
		}

		return err
	}

	last := []byte(`{"` + array + `":[`) // held back, because a comma may have to follow
	n := 0

	for text, err := range elements {
		n++
		if n > 1 {
			last = append(last, ',')
		}

		if err != nil {
			return err
		}

		if err := out.writeLine(last); err != nil {
			return err
		}

		last = append(last[:0], out.formatJSON(text)...)
	}

	if n > 0 {
		last = append(last, '\n')
	}

	return out.writeLine(fmt.Appendf(last, `],"count":%d}`, n))
}
