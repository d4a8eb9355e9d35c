package jq

import (
	"context"
	"iter"
	"slices"
	"sync"
)

// RunElements runs the program over a document {ARRAY: [...], "count": N}, of which it
// gets only the elements of the array: batches of JSON, in order. The results are the same
// as those of Run.
//
// An error of the sequence ends the run. A goroutine reads the sequence a little ahead of
// the program. RunElements waits for it, so the sequence should end when ctx does.
func (p *Program) RunElements(ctx context.Context, batches iter.Seq2[[][]byte, error]) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		var reader sync.WaitGroup
		defer reader.Wait()

		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)

		chunks := make(chan chunk, 1)

		reader.Go(func() {
			defer close(chunks)

			for c := range decodeChunks(batches, p.members) {
				select {
				case chunks <- c:
				case <-ctx.Done():
					return
				}
			}
		})

		array := &arriving{chunks: chunks, fail: cancel}
		document := map[string]any{p.array: array}
		if !p.streams {
			all := slices.AppendSeq([]any{}, array.rest)
			document = map[string]any{p.array: all, "count": len(all)}
		}

		p.run(ctx, document, yield)
	}
}

// chunk has decoded elements, or the error that follows them.
type chunk struct {
	elements []any
	err      error
}

// chunkSize limits the memory: there are up to three chunks at a time, and a region takes
// about 4 KiB.
const chunkSize = 256

// decodeChunks ends after the first chunk with an error.
func decodeChunks(batches iter.Seq2[[][]byte, error], members []string) iter.Seq[chunk] {
	d := newDecoder()
	return func(yield func(chunk) bool) {
		for batch, err := range batches {
			for part := range slices.Chunk(batch, chunkSize) {
				if c := d.decodeChunk(part, members); !yield(c) || c.err != nil {
					return
				}
			}

			if err != nil {
				yield(chunk{err: err})
				return
			}
		}
	}
}

func (d *decoder) decodeChunk(texts [][]byte, members []string) (c chunk) {
	for _, text := range texts {
		element, err := d.decode(text, members)
		if err != nil {
			return chunk{c.elements, err}
		}

		c.elements = append(c.elements, element)
	}

	return c
}

// arriving is an array whose elements are still being read. It is a gojq.Iter, which a
// program can go through once, like an array. Nothing else works with it.
type arriving struct {
	chunks <-chan chunk
	now    chunk
	fail   context.CancelCauseFunc // ends the program, which cannot catch it
}

// Next makes arriving a gojq.Iter.
func (a *arriving) Next() (element any, ok bool) {
	for len(a.now.elements) == 0 {
		if a.now.err != nil {
			a.fail(a.now.err)
			return nil, false
		}

		if a.now, ok = <-a.chunks; !ok {
			return nil, false
		}
	}

	element, a.now.elements = a.now.elements[0], a.now.elements[1:]

	return element, true
}

func (a *arriving) rest(yield func(any) bool) {
	for element, ok := a.Next(); ok && yield(element); element, ok = a.Next() {
	}
}
