// Package jq runs jq programs over JSON documents with gojq. A program that goes through
// the elements of an array once runs while they arrive, in constant memory. Numbers keep
// all digits, because ids can exceed the 53 bits of a float.
package jq

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync/atomic"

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
	code    *gojq.Code
	args    []any
	array   string
	raw     bool
	streams bool
	members []string // see members
}

// Compile compiles a program. It has no access to the environment or to other inputs.
func Compile(source string, o Options) (*Program, error) {
	query, err := gojq.Parse(source)
	if err != nil {
		return nil, syntaxError(source, err)
	}

	p := &Program{
		array:   o.Array,
		raw:     o.Raw,
		streams: o.Array != "" && streams(query, o.Array),
		members: members(query, o.Array),
	}

	var names []string

	named := map[string]any{}
	for _, name := range slices.Sorted(maps.Keys(o.Args)) {
		names = append(names, "$"+name)
		p.args = append(p.args, o.Args[name])
		named[name] = o.Args[name]
	}

	names = append(names, "$ARGS")

	p.args = append(p.args, map[string]any{"positional": []any{}, "named": named})
	if p.code, err = gojq.Compile(query, gojq.WithVariables(names)); err != nil {
		return nil, syntaxError(source, err)
	}

	return p, nil
}

// Streams reports whether RunElements runs the program while elements arrive. Otherwise it
// reads all of them into memory first.
func (p *Program) Streams() bool { return p.streams }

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

func (p *Program) run(ctx context.Context, input any, yield func([]byte, error) bool) {
	quick := &quickContext{Context: ctx}
	defer context.AfterFunc(ctx, func() { quick.ended.Store(true) })()

	results := p.code.RunWithContext(quick, input, p.args...)
	for {
		value, ok := results.Next()

		if ctx.Err() != nil { // the program takes an incomplete array for a complete one
			yield(nil, context.Cause(ctx))
			return
		}

		if !ok {
			return
		}

		if err, failed := value.(error); failed {
			if !isPlainHalt(err) {
				yield(nil, fmt.Errorf("run jq program: %w", err))
			}

			return
		}

		if !yield(p.format(value), nil) {
			return
		}
	}
}

// isPlainHalt reports whether a program has ended with halt, which is no failure.
func isPlainHalt(err error) bool {
	halt, halted := errors.AsType[*gojq.HaltError](err)
	return halted && halt.Value() == nil
}

func (p *Program) format(result any) []byte {
	if text, isText := result.(string); isText && p.raw {
		return []byte(text)
	}

	line, _ := gojq.Marshal(result) // cannot fail for the result of a program

	return line
}

// quickContext has no Done channel until the context has ended. gojq checks the channel
// before each step, which would otherwise take a fifth of the time.
type quickContext struct {
	context.Context
	ended atomic.Bool
}

func (c *quickContext) Done() <-chan struct{} {
	if c.ended.Load() {
		return c.Context.Done()
	}

	return nil
}
