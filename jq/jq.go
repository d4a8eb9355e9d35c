// Package jq runs jq programs on JSON documents, using gojq. A program that iterates once over an array
// can be streamed: it runs in constant memory while the elements are read. Numbers keep all their digits,
// because IDs can exceed the 53 bits of a float64.
package jq

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"

	"github.com/clipperhouse/displaywidth"
	"github.com/itchyny/gojq"
)

// Options configure a program. The zero value is valid.
type Options struct {
	// Args are variables of the program: strings, available as $NAME and in $ARGS.named.
	Args map[string]string
	// Array is the name of the field that holds the elements in [Program.RunElements], such as "regions".
	Array string
	// Raw returns strings without quotes, like jq -r.
	Raw bool
}

// Program is a compiled jq program. It is safe for concurrent use.
type Program struct {
	options Options
	code    *gojq.Code
	values  []any // values of the variables, in the order of their declaration
	streams bool
	members []string // members of each element that the program reads; nil means all
}

// Compile compiles a program. It has no access to the environment or to other inputs.
func Compile(source string, o Options) (*Program, error) {
	query, err := gojq.Parse(source)
	if err != nil {
		return nil, syntaxError(source, err)
	}

	named := map[string]any{}
	names := []string{"$ARGS"}
	p := &Program{
		options: o,
		values:  []any{map[string]any{"positional": []any{}, "named": named}},
		streams: canStream(query, "."+o.Array),
		members: usedMembers(query, "."+o.Array),
	}

	for name, value := range o.Args {
		named[name] = value
		names = append(names, "$"+name)
		p.values = append(p.values, value)
	}

	if p.code, err = gojq.Compile(query, gojq.WithVariables(names)); err != nil {
		return nil, syntaxError(source, err)
	}

	return p, nil
}

// syntaxError adds the offending line of the program to err, with a caret under the error position.
func syntaxError(source string, err error) error {
	err = fmt.Errorf("compile jq program: %w", err)

	parse, ok := errors.AsType[*gojq.ParseError](err)
	if !ok {
		return err
	}

	source = strings.ReplaceAll(source, "\t", " ") // a tab has no fixed width
	offset := max(parse.Offset-len(parse.Token), 0)
	start := strings.LastIndexByte(source[:offset], '\n') + 1
	line, _, _ := strings.Cut(source[start:], "\n")
	indent := strings.Repeat(" ", displaywidth.String(source[start:offset]))

	return errors.Join(err, errors.New("  "+line), errors.New("  "+indent+"^"))
}

// Run runs the program on one JSON document and yields its results as compact JSON. The sequence ends
// after an error.
func (p *Program) Run(ctx context.Context, document []byte) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		input, err := newDecoder().decode(document, nil)
		if err != nil {
			yield(nil, fmt.Errorf("run jq program: read document: %w", err))
			return
		}

		p.run(ctx, input, yield)
	}
}

// maxBufferedBytes limits the size of a document that is not streamed. The decoded values need about ten
// times as much memory.
const maxBufferedBytes = 64 << 20

// ErrTooLarge is returned by [Program.RunElements] if a program cannot be streamed and the elements exceed
// 64 MiB.
var ErrTooLarge = errors.New("the jq program needs the whole document, which is larger than 64 MiB")

// RunElements runs the program on the document {ARRAY: [...], "count": N}, given the JSON of each element
// in order. The results are the same as those of [Program.Run].
//
// An error in elements ends the run. A goroutine reads elements ahead of the program, and RunElements
// waits for that goroutine, so elements should end when ctx does.
func (p *Program) RunElements(
	ctx context.Context, elements iter.Seq2[[]byte, error],
) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		ctx, cancel := context.WithCancelCause(ctx)
		array := &arrayStream{batches: make(chan []any, 4), fail: cancel}

		go p.readElements(ctx, elements, array.batches)

		defer func() {
			cancel(nil)

			for range array.batches { // wait until the reader has ended
			}
		}()

		document := map[string]any{p.options.Array: array}

		if !p.streams {
			all := []any{}
			for value, ok := array.Next(); ok; value, ok = array.Next() {
				all = append(all, value)
			}

			document = map[string]any{p.options.Array: all, "count": len(all)}
		}

		p.run(ctx, document, yield)
	}
}

// readElements decodes elements and sends them in batches, which avoids a goroutine switch for each
// element. An error is sent as the last value.
func (p *Program) readElements(ctx context.Context, elements iter.Seq2[[]byte, error], to chan<- []any) {
	defer close(to)

	var batch []any

	d, size := newDecoder(), 0

	for text, err := range elements {
		var value any

		size += len(text)
		if size > maxBufferedBytes && !p.streams {
			err = ErrTooLarge
		} else if err == nil {
			value, err = d.decode(text, p.members)
		}

		if err == nil {
			err = ctx.Err()
		}

		if err != nil {
			batch = append(batch, err)
			break
		}

		batch = append(batch, value)
		if len(batch) == 128 {
			to <- batch
			batch = nil
		}
	}

	to <- batch
}

// arrayStream is an array whose elements are still being read. It implements gojq.Iter, so a program can
// iterate over it once. It supports no other operation.
type arrayStream struct {
	batches chan []any
	values  []any                   // the rest of the current batch
	fail    context.CancelCauseFunc // aborts the program, bypassing try and catch
}

func (a *arrayStream) Next() (any, bool) {
	if len(a.values) == 0 {
		a.values = <-a.batches
		if len(a.values) == 0 { // only the last batch can be empty
			return nil, false
		}
	}

	value := a.values[0]
	a.values = a.values[1:]

	if err, failed := value.(error); failed {
		a.fail(err)
		return nil, false
	}

	return value, true
}

func (p *Program) run(ctx context.Context, input any, yield func([]byte, error) bool) {
	quick := &lazyContext{Context: ctx}
	defer context.AfterFunc(ctx, func() { quick.ended.Store(true) })()

	results := p.code.RunWithContext(quick, input, p.values...)

	for {
		value, ok := results.Next()
		err, _ := value.(error)
		halt, halted := errors.AsType[*gojq.HaltError](err)

		switch {
		case ctx.Err() != nil: // the results could be those of a truncated array
			yield(nil, context.Cause(ctx))
			return

		case !ok, halted && halt.Value() == nil:
			return

		case err != nil:
			yield(nil, fmt.Errorf("run jq program: %w", err))
			return
		}

		line, _ := gojq.Marshal(value) // cannot fail for the result of a program
		if text, isText := value.(string); isText && p.options.Raw {
			line = []byte(text)
		}

		if !yield(line, nil) {
			return
		}
	}
}

// lazyContext returns a nil Done channel until the context has ended. gojq polls the channel before each
// instruction, which would otherwise take a fifth of the run time.
type lazyContext struct {
	context.Context
	ended atomic.Bool
}

func (c *lazyContext) Done() <-chan struct{} {
	if !c.ended.Load() {
		return nil
	}

	return c.Context.Done()
}
