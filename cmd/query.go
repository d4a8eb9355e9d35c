package cmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"

	"github.com/spf13/cobra"

	"ebb/internal/ui"
	"ebb/jq"
)

// queryOptions are the flags of the verbs that print what PD says as it says it.
type queryOptions struct {
	outputOptions
	args []string
	// array names the list that is printed, "regions" or "stores"; "" for a single object.
	array string
}

func (q *queryOptions) register(c *cobra.Command) {
	q.outputOptions.register(c)
	c.PreRunE = nil // compile knows the arguments of the program
	c.Flags().StringArrayVar(&q.args, "arg", nil,
		"set $NAME of the jq program to a string, as in `NAME VALUE`; can be repeated")
}

// prepare reads the command line of a verb that prints a noun, and opens the cluster. id is 0
// if all are to be printed.
func (q *queryOptions) prepare(
	env *Env, where *clusterChoice, noun string, args []string,
) (t *target, id uint64, err error) {
	args, id, err = splitID(noun, args)
	if err != nil {
		return nil, 0, err
	}

	if id == 0 {
		q.array = strings.ToLower(noun) + "s"
	}

	if err := q.compile(); err != nil {
		return nil, 0, err
	}

	t, err = where.open(env, args)

	return t, id, err
}

// compile reads the jq program, if there is one.
func (q *queryOptions) compile() error {
	if q.format != outputText && q.format != outputJSON {
		return &usageError{
			fmt.Errorf("unknown output format %q", q.format),
			"leave it out: this always prints JSON; -o json makes errors JSON too",
		}
	}

	args, err := q.arguments()
	switch {
	case err != nil:
		return err
	case q.filter == "" && len(args) > 0:
		return &usageError{errors.New("--arg without --jq"), "an argument is for a jq program: give one with --jq"}
	case q.filter == "":
		return q.validateRaw()
	}

	q.program, err = jq.Compile(q.filter, jq.Options{Args: args, Array: q.array, Raw: q.raw})
	if err != nil {
		return &usageError{err: err}
	}

	return nil
}

func (q *queryOptions) arguments() (map[string]string, error) {
	args := make(map[string]string, len(q.args))
	for _, pair := range q.args {
		name, value, ok := strings.Cut(pair, "=")
		if !ok || name == "" {
			return nil, &usageError{fmt.Errorf("--arg %s: no value", pair), "give a name and a value: --arg store 4"}
		}

		args[name] = value
	}

	return args, nil
}

// joinArgs makes one word of the name and the value behind --arg, as jq takes
// them: a flag has one value. Names of variables contain no "=".
func joinArgs(words []string) []string {
	out := make([]string, 0, len(words))
	for i := 0; i < len(words); i++ {
		if words[i] == "--" {
			return append(out, words[i:]...)
		}

		if words[i] == "--arg" && i+2 < len(words) && !strings.Contains(words[i+1], "=") {
			out = append(out, words[i], words[i+1]+"="+words[i+2])
			i += 2
			continue
		}

		out = append(out, words[i])
	}

	return out
}

// printList prints {ARRAY: [...], "count": N} of the elements that come in batches,
// or what the jq program makes of it.
func (q *queryOptions) printList(ctx context.Context, env *Env, batches iter.Seq2[[][]byte, error]) (err error) {
	out := newLineWriter(env.Streams.Out)
	switch {
	case q.program == nil:
		err = out.list(q.array, batches)
	case q.program.Streams():
		err = out.results(q.program.RunElements(ctx, batches))
	default:
		err = out.results(q.program.RunElements(ctx, limited(q.array, batches)))
	}

	if err = cmp.Or(err, out.flush()); err != nil && out.began {
		return fmt.Errorf("the output is incomplete: %w", err)
	}

	return err
}

// printObject prints one object, or what the jq program makes of it.
func (q *queryOptions) printObject(ctx context.Context, env *Env, object []byte) (err error) {
	out := newLineWriter(env.Streams.Out)

	if q.program != nil {
		err = out.results(q.program.Run(ctx, object))
	} else {
		err = out.line(layOut(object, "", out.tty))
	}

	return cmp.Or(err, out.flush())
}

// wholeLimit bounds the documents that a jq program gets whole, in bytes. As values
// they take about ten times that.
const wholeLimit = 64 << 20

// limited ends batches of more than wholeLimit with an error.
func limited(array string, batches iter.Seq2[[][]byte, error]) iter.Seq2[[][]byte, error] {
	tooLarge := &usageError{
		fmt.Errorf("the jq program needs the whole document, which is larger than %d MiB", wholeLimit>>20),
		fmt.Sprintf("begin the program with .%s[] and read nothing beside it, or leave out --jq and pipe the output into jq",
			array),
	}

	return func(yield func([][]byte, error) bool) {
		size := 0
		for batch, err := range batches {
			for _, element := range batch {
				size += len(element)
			}

			if size > wholeLimit {
				yield(nil, tooLarge)
				return
			}

			if !yield(batch, err) {
				return
			}
		}
	}
}

// lineWriter writes whole lines, many at a time: half of an id would be another id
// if ebb is killed. On a terminal each line comes at once.
type lineWriter struct {
	w     io.Writer
	tty   bool
	lines []byte
	began bool
}

func newLineWriter(o *ui.Output) *lineWriter { return &lineWriter{w: o, tty: o.IsTerminal()} }

func (l *lineWriter) line(text []byte) error {
	l.began = true
	l.lines = append(append(l.lines, text...), '\n')
	if len(l.lines) < 64<<10 && !l.tty {
		return nil
	}

	return l.flush()
}

func (l *lineWriter) flush() error {
	_, err := l.w.Write(l.lines)
	l.lines = l.lines[:0]

	if err != nil {
		return fmt.Errorf("write output: %w", err)
	}

	return nil
}

func (l *lineWriter) results(results iter.Seq2[[]byte, error]) error {
	for line, err := range results {
		if err != nil {
			return err
		}

		if err := l.line(line); err != nil {
			return err
		}
	}

	return nil
}

// list writes a document: on a terminal as pd-ctl lays it out, else with an element
// on each line. The count comes last, because it is not known before. An error
// leaves the document without its end, so that no reader takes it for whole.
func (l *lineWriter) list(array string, batches iter.Seq2[[][]byte, error]) error {
	head, margin, tail := `{%q:[`, "", `],"count":%d}`
	if l.tty {
		head, margin, tail = "{\n  %q: [", "    ", "  ],\n  \"count\": %d\n}"
	}

	last := fmt.Appendf(nil, head, array) // held back, because a comma may have to follow

	n := 0
	for batch, err := range batches {
		if err != nil {
			return err
		}

		for _, element := range batch {
			if n++; n > 1 {
				last = append(last, ',')
			}

			if err := l.line(last); err != nil {
				return err
			}

			last = append(append(last[:0], margin...), layOut(element, margin, l.tty)...)
		}
	}

	if n == 0 {
		return l.line(fmt.Appendf(nil, `{%q:[],"count":0}`, array))
	}

	if err := l.line(last); err != nil {
		return err
	}

	return l.line(fmt.Appendf(nil, tail, n))
}

// layOut spreads an object over lines, or puts it on one; margin is in front of all
// lines but the first.
func layOut(object []byte, margin string, wide bool) []byte {
	if !wide && !bytes.Contains(object, []byte("\n")) {
		return object // as PD prints lists
	}

	var b bytes.Buffer
	var err error

	if wide {
		err = json.Indent(&b, object, margin, "  ")
	} else {
		err = json.Compact(&b, object)
	}

	if err != nil {
		return object // not reached: pdclient has read it
	}

	return b.Bytes()
}
