package cmd

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/spf13/cobra"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/jq"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// queryOptions implements ebb region, ebb store and ebb operator, which print PD's JSON unchanged.
type queryOptions struct {
	selection
	outputOptions
	noun  string   // what the ID argument identifies
	array string   // the field that holds the list, or "" if the list is the whole document
	args  []string // variables of the jq program, as NAME=VALUE
	store uint64
}

// A printFunc prints the object with an ID, or the list if id is 0.
type printFunc func(ctx context.Context, out *lineWriter, sess *session.Session, id uint64) error

func newRegionCommand(env *Env) *cobra.Command {
	q := &queryOptions{noun: "Region", array: "regions"}
	c := q.command(env, q.printRegions, &cobra.Command{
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
	q := &queryOptions{noun: "store", array: "stores"}

	return q.command(env, q.printStores, &cobra.Command{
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

func newOperatorCommand(env *Env) *cobra.Command {
	q := &queryOptions{noun: "Region"}

	return q.command(env, q.printOperators, &cobra.Command{
		Use:   "operator [CLUSTER] [REGION]",
		Short: "Print PD's running operators as JSON, like pd-ctl",
		Long: `Print the operators that PD is running, in PD's JSON format: an array with one
string for each operator, as from pd-ctl operator show. With --jq, each result
is printed on one line.

With the ID of a Region, print the operator of that Region as one string that
starts with its status. PD reports an operator for ten minutes after its end.
If the Region has none, the output is null.

To find out why operators are slow or missing, run ebb diagnose.` +
			readExitStatus(),
		Example: `  # Print all running operators
  ebb operator prod

  # Print the operator of Region 1042
  ebb operator -u http://10.0.1.4:2379 1042

  # Print the operators that move a peer off store 4, without quotes
  ebb operator prod -r --jq '.[] | select(contains("mv peer: store [4]"))'`,
	})
}

// command adds the shared flags to c, and makes it print its result with printResult.
func (q *queryOptions) command(env *Env, printResult printFunc, c *cobra.Command) *cobra.Command {
	q.registerCluster(c)
	q.outputOptions.register(c)
	c.Flags().StringArrayVar(&q.args, "arg", nil,
		"each `NAME VALUE` pair defines the string variable $NAME in the jq program (repeatable)")

	c.Args = clusterAndID
	c.PreRunE = nil // run compiles the jq program itself, with --arg
	c.RunE = func(c *cobra.Command, args []string) error { return q.run(c.Context(), env, args, printResult) }

	return c
}

func (q *queryOptions) run(ctx context.Context, env *Env, args []string, printResult printFunc) (err error) {
	var id uint64

	// A numeric argument is an ID. Anything else is a cluster name.
	if last := len(args) - 1; last == 1 || last == 0 && strings.Trim(args[0], "0123456789") == "" {
		if id, err = strconv.ParseUint(args[last], 10, 64); id == 0 || err != nil {
			return failure.InvalidInput.Wrap(
				fmt.Errorf("%q is not a valid %s ID", args[last], q.noun),
				"put a positive number after the cluster name; to look up an address, use %v",
				advice.Display.On(q.adviceArgs(env, args[:last])).WithNodes("ADDRESS"),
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

	if err := q.compile(); err != nil {
		return err
	}

	sess, err := q.open(env, args)
	if err != nil {
		return err
	}

	sess.WarnIfRestored(ctx)

	out := newLineWriter(env.Streams.Out)

	if err = out.finish(printResult(ctx, out, sess, id)); err != nil && out.hasOutput {
		return fmt.Errorf("the output is incomplete: %w", err)
	}

	return err
}

// compile validates the output flags and compiles the jq program, if there is one.
func (q *queryOptions) compile() error {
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

	return q.validate(jq.Options{Args: args, Array: q.array})
}

func (q *queryOptions) printStores(ctx context.Context, out *lineWriter, sess *session.Session, id uint64) error {
	if id == 0 {
		return q.printList(ctx, out, sess.PD.RawStores(ctx))
	}

	text, err := sess.PD.RawStore(ctx, cluster.StoreID(id))

	switch {
	case errors.Is(err, pdclient.ErrNotFound):
		return failure.WithHint(
			fmt.Errorf("store %d not found in PD: %w", id, err),
			"PD may have removed its Tombstone record; to list the store IDs: %v", advice.Display.On(sess.ClusterArgs),
		)
	case err != nil:
		return err
	}

	return q.printDocument(ctx, out, text)
}

func (q *queryOptions) printRegions(ctx context.Context, out *lineWriter, sess *session.Session, id uint64) error {
	if id == 0 {
		return q.printList(ctx, out, sess.PD.RawRegions(ctx, cluster.StoreID(q.store)))
	}

	text, err := sess.PD.RawRegion(ctx, cluster.RegionID(id))

	switch {
	case errors.Is(err, pdclient.ErrPanicked):
		return failure.WithHint(
			fmt.Errorf("read Region %d: this version of PD panics on a Region that has no leader", id),
			"search the full list instead: %v",
			advice.Region.On(sess.ClusterArgs).With(advice.JQ(fmt.Sprintf(".regions[] | select(.id == %d)", id))),
		)
	case err != nil:
		return err
	case text == nil:
		return failure.WithHint(
			fmt.Errorf("read Region %d: not found in PD", id),
			"it may have been merged into another Region; if the PD leader has just changed, retry in a minute",
		)
	}

	return q.printDocument(ctx, out, text)
}

// printOperators prints operators as strings, which all versions of PD return. The objects that PD 8.0 and later can
// return instead lack the steps and the times.
func (q *queryOptions) printOperators(ctx context.Context, out *lineWriter, sess *session.Session, id uint64) error {
	var document any

	if id == 0 {
		running, err := sess.PD.Operators(ctx)
		if err != nil {
			return err
		}

		document = lists.Map(running, func(op cluster.Operator) string { return op.Text })
	} else {
		op, ok, err := sess.PD.Operator(ctx, cluster.RegionID(id))

		switch {
		case err != nil:
			return err
		case ok:
			document = op.Text
		default:
			sess.Env.Notef("PD has had no operator for Region %d in the last ten minutes, or since its leader changed", id)
		}
	}

	text, err := json.Marshal(document) // it encodes a nil slice as []
	if err != nil {
		return err
	}

	return q.printDocument(ctx, out, text)
}

// printDocument prints a JSON document, filtered by the jq program if there is one.
func (q *queryOptions) printDocument(ctx context.Context, out *lineWriter, text []byte) error {
	if q.program != nil {
		return out.writeLines(q.program.Run(ctx, text))
	}

	return out.writeLine(out.formatJSON(text))
}

// printList streams {ARRAY: [...], "count": N}, filtered by the jq program if there is one. The count
// comes last because it is not known in advance. After an error the document is left unterminated, so that
// no consumer mistakes it for complete.
func (q *queryOptions) printList(ctx context.Context, out *lineWriter, elements iter.Seq2[[]byte, error]) error {
	if q.program != nil {
		err := out.writeLines(q.program.RunElements(ctx, elements))
		if errors.Is(err, jq.ErrTooLarge) {
			return failure.InvalidInput.Wrap(
				err,
				"start the program with .%s[] and read no other field, "+
					"or omit --jq and pipe the output into jq", q.array,
			)
		}

		return err
	}

	last := []byte(`{"` + q.array + `":[`) // held back, because a comma may have to follow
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
