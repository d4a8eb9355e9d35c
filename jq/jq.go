// Package jq runs jq programs over JSON documents with gojq. A program that goes through
// the elements of an array once runs while they arrive, in constant memory. Numbers keep
// all digits, because ids can exceed the 53 bits of a float.
package jq

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/clipperhouse/displaywidth"
	"github.com/go-json-experiment/json/jsontext"
	"github.com/itchyny/gojq"
)

// Options for running a program.
type Options struct {
	// Args are variables of the program: strings, available as $NAME and in $ARGS.named.
	Args map[string]string
	// Array is the field with the elements for RunElements, such as "regions".
	Array string
	// Raw returns strings without quotes, like jq -r.
	Raw bool
}

// Program is a compiled jq program. It is safe for concurrent use.
type Program struct {
	options Options
	code    *gojq.Code
	values  []any // of the variables
	streams bool
	members []string // of each element that the program reads; nil for all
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
		streams: streams(query, "."+o.Array),
		members: members(query, "."+o.Array),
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

// syntaxError adds the line of the program to an error, with a caret under the mistake.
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

// Run runs the program over one JSON document and returns its results as compact
// JSON. Nothing follows an error.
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

// wholeLimit bounds the documents that a program gets whole, in bytes. As values they take about
// ten times that.
const wholeLimit = 64 << 20

// ErrTooLarge is for a program that cannot run while the elements arrive, when there are too many.
var ErrTooLarge = errors.New("the jq program needs the whole document, which is larger than 64 MiB")

// RunElements runs the program over a document {ARRAY: [...], "count": N}, of which it
// gets only the JSON of the elements, in order. The results are the same as those of Run.
//
// An error of the sequence ends the run. A goroutine reads the sequence a little ahead of
// the program. RunElements waits for it, so the sequence should end when ctx does.
func (p *Program) RunElements(
	ctx context.Context, elements iter.Seq2[[]byte, error],
) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		ctx, cancel := context.WithCancelCause(ctx)
		array := &arriving{batches: make(chan []any, 4), fail: cancel}

		go p.read(ctx, elements, array.batches)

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

// read sends the values of elements, and last their error if there is one. It sends them in
// batches, since it would be woken for each one.
func (p *Program) read(ctx context.Context, elements iter.Seq2[[]byte, error], to chan<- []any) {
	defer close(to)

	var batch []any

	d, size := newDecoder(), 0

	for text, err := range elements {
		var value any

		size += len(text)
		if size > wholeLimit && !p.streams {
			err = ErrTooLarge
		} else if err == nil {
			value, err = d.decode(text, p.members)
		}

		if err = cmp.Or(err, ctx.Err()); err != nil {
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

// arriving is an array whose elements are still being read. It is a gojq.Iter, which a
// program can go through once, like an array. Nothing else works with it.
type arriving struct {
	batches chan []any
	values  []any                   // the rest of a batch
	fail    context.CancelCauseFunc // ends the program, which cannot catch it
}

func (a *arriving) Next() (any, bool) {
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
	quick := &quickContext{Context: ctx}
	defer context.AfterFunc(ctx, func() { quick.ended.Store(true) })()

	results := p.code.RunWithContext(quick, input, p.values...)

	for {
		value, ok := results.Next()
		err, _ := value.(error)
		halt, halted := errors.AsType[*gojq.HaltError](err)

		switch {
		case ctx.Err() != nil: // the program takes an incomplete array for a complete one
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

// quickContext has no Done channel until the context has ended. gojq checks the channel
// before each step, which would otherwise take a fifth of the time.
type quickContext struct {
	context.Context
	ended atomic.Bool
}

func (c *quickContext) Done() <-chan struct{} {
	if !c.ended.Load() {
		return nil
	}

	return c.Context.Done()
}

// decoder keeps some names of members by their JSON, since all elements have the same.
type decoder struct {
	jsontext.Decoder
	names map[string]string
}

func newDecoder() *decoder { return &decoder{names: map[string]string{}} }

// decode parses JSON into values for gojq, in half the time of encoding/json. An object gets only
// the named members; nil means all.
func (d *decoder) decode(text []byte, members []string) (any, error) {
	d.Reset(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	return readValue(d, members)
}

func readValue(d *decoder, members []string) (value any, err error) {
	token, err := d.ReadToken()

	switch token.Kind() {
	case jsontext.KindString:
		return token.String(), nil

	case jsontext.KindTrue, jsontext.KindFalse:
		return token.Bool(), nil

	case jsontext.KindNumber:
		if n, err := token.Int(); err == nil {
			return int(n), nil
		}

		return json.Number(token.String()), nil

	case jsontext.KindBeginArray:
		array := []any{}
		for err == nil && d.PeekKind() != jsontext.KindEndArray {
			value, err = readValue(d, nil)
			array = append(array, value)
		}

		value = array

	case jsontext.KindBeginObject:
		value, err = readMembers(d, members)

	default:
		return nil, err
	}

	if err == nil {
		_, err = d.ReadToken()
	}

	return value, err
}

func readMembers(d *decoder, members []string) (map[string]any, error) {
	object := map[string]any{}

	for d.PeekKind() != jsontext.KindEndObject {
		text, err := d.ReadValue()
		if err != nil {
			return nil, err
		}

		name, known := d.names[string(text)]
		if !known {
			plain, _ := jsontext.AppendUnquote(nil, text) // it replaces what is no UTF-8
			name = string(plain)
			if len(d.names) < 1000 {
				d.names[string(text)] = name
			}
		}

		if members == nil || slices.Contains(members, name) {
			object[name], err = readValue(d, nil)
		} else {
			_, err = d.ReadValue() // faster than SkipValue
		}

		if err != nil {
			return nil, err
		}
	}

	return object, nil
}
