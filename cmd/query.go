package cmd

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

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
		Short: "Print Regions as JSON, as pd-ctl does",
		Long: `Print all Regions, one Region, or those of a store. The JSON is PD's own. A list is
printed as {"regions":[...],"count":N}.

With --jq, each result is one line. A program that begins with .regions[] and reads
nothing else, such as those for pd-ctl, runs while Regions arrive, in constant memory.
Other programs get the whole document, up to 64 MiB.

All Regions are read in pages, in the order of their keys. This is no snapshot: a Region
that splits or merges meanwhile is printed once, as PD had it last. If keys belong to no
Region, or an answer breaks off, the output ends with an error.` +
			readExitStatus(ExitInconclusive),
		Example: `  ebb region -u http://10.0.1.4:2379 1042
  ebb region prod --jq '.regions[] | select(any(.peers[]; .store_id == 4)) | .id'
  ebb region prod --store 4 --jq '.regions[].id'
  ebb region prod --arg s 4 --jq '.regions[] | select(.down_peers and .leader.store_id == ($s | tonumber)) | .id'
  ebb region prod --jq 'limit(3; .regions[])'`,
	})

	c.Flags().Uint64Var(&q.store, "store", 0,
		"Regions with a peer on the store `ID`, also when PD has no record of it")

	return c
}

func newStoreCommand(env *Env) *cobra.Command {
	q := &queryOptions{noun: "store"}

	return q.command(env, &cobra.Command{
		Use:   "store [CLUSTER] [ID]",
		Short: "Print stores as JSON, as pd-ctl does",
		Long: `Print all stores or one of them. The JSON is PD's own. The list is printed as
{"stores":[...],"count":N}. With --jq, each result is one line.

Unlike pd-ctl, the list includes Tombstone stores. To leave them out, use
select(.store.state_name != "Tombstone").` +
			readExitStatus(),
		Example: `  ebb store -u http://10.0.1.4:2379 4
  ebb store prod --jq '.stores[] | {id: .store.id, state: .store.state_name, regions: .status.region_count}'
  ebb store prod -r --jq '.stores[].store.address'`,
	})
}

func (q *queryOptions) command(env *Env, c *cobra.Command) *cobra.Command {
	q.registerCluster(c)
	q.outputOptions.register(c)
	c.Flags().StringArrayVar(&q.args, "arg", nil,
		"set $NAME of the jq program to a string, as in `NAME VALUE`; can be repeated")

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
				fmt.Errorf("%q is no id of a %s", args[last], q.noun),
				"an id is a number above 0, behind the name of the cluster; ebb display -N takes addresses",
			)
		}

		args = args[:last]
	}

	if id != 0 && q.store != 0 {
		return failure.InvalidInput.New(
			"an ID and --store cannot be given together",
			"take one of them, and select the rest with --jq",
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
				"give a name and a value: --arg store 4",
			)
		}

		args[name] = value
	}

	if q.filter == "" && len(args) > 0 {
		return failure.InvalidInput.New("--arg without --jq", "an argument is for a jq program: give one with --jq")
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
			fmt.Errorf("store %d: PD does not know it: %w", id, err),
			"PD can have removed a Tombstone store; list the ids with: ebb display "+sess.Flags,
		)
	case errors.Is(err, pdclient.ErrPanicked) && q.noun == "Region":
		return failure.WithHint(
			fmt.Errorf("read Region %d: this version of PD panics over a Region without leader", id),
			fmt.Sprintf("look through all of them: ebb region %s --jq '.regions[] | select(.id == %d)'", sess.Flags, id),
		)
	case err != nil:
		return err
	case text == nil:
		return failure.WithHint(
			fmt.Errorf("read Region %d: PD does not know it", id),
			"another Region can have merged with it; after a change of the PD leader, try again in a minute",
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
				"begin the program with ."+array+"[] and read nothing beside it, "+
					"or leave out --jq and pipe the output into jq",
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
