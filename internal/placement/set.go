package placement

import (
	"bytes"
	"iter"
	"math/bits"
)

// storeSet is a set of stores, with one bit for each position in the model. It is a string
// without zero bytes at its end, so that equal sets are equal map keys, and "" is the empty set.
type storeSet string

// setOf returns the set of the stores at these positions.
func setOf(positions ...int) storeSet {
	set := make([]byte, 0, 32)
	for _, at := range positions {
		for len(set) <= at/8 {
			set = append(set, 0)
		}

		set[at/8] |= 1 << (at % 8)
	}

	return storeSet(set)
}

func (s storeSet) has(at int) bool {
	return at >= 0 && s.byteAt(at/8)&(1<<(at%8)) != 0
}

func (s storeSet) byteAt(i int) byte {
	if i >= len(s) {
		return 0
	}

	return s[i]
}

// all yields the positions in ascending order.
func (s storeSet) all() iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range len(s) {
			for rest := s[i]; rest != 0; rest &= rest - 1 {
				if !yield(8*i + bits.TrailingZeros8(rest)) {
					return
				}
			}
		}
	}
}

func (s storeSet) size() (n int) {
	for i := range len(s) {
		n += bits.OnesCount8(s[i])
	}

	return n
}

// meets reports whether the sets have a store in common.
func (s storeSet) meets(other storeSet) bool {
	for i := range min(len(s), len(other)) {
		if s[i]&other[i] != 0 {
			return true
		}
	}

	return false
}

func (s storeSet) with(other storeSet) storeSet {
	return s.combine(other, func(a, b byte) byte { return a | b })
}

func (s storeSet) without(other storeSet) storeSet {
	if !s.meets(other) {
		return s
	}

	return s.combine(other, func(a, b byte) byte { return a &^ b })
}

func (s storeSet) combine(other storeSet, op func(a, b byte) byte) storeSet {
	set := make([]byte, 0, 32)
	for i := range max(len(s), len(other)) {
		set = append(set, op(s.byteAt(i), other.byteAt(i)))
	}

	return storeSet(bytes.TrimRight(set, "\x00"))
}

// where returns the stores of the set for which keep is true.
func (s storeSet) where(keep func(at int) bool) storeSet {
	set := []byte(s)
	for at := range s.all() {
		if !keep(at) {
			set[at/8] &^= 1 << (at % 8)
		}
	}

	return storeSet(bytes.TrimRight(set, "\x00"))
}

// those returns the elements for which keep is true.
func those[T any](list []T, keep func(T) bool) []T {
	kept := make([]T, 0, len(list))
	for _, v := range list {
		if keep(v) {
			kept = append(kept, v)
		}
	}

	return kept
}
